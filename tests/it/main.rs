//! Integration tests. They are one binary so that `support` is compiled and linked only once.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::print_stderr, clippy::print_stdout, reason = "failing tests print diagnostics")]

mod cli;
mod conformance;
mod containerd;
mod crash;
mod engines;
mod formats;
mod fuzz_corpus;
mod health;
mod registries;
mod scripted;
mod support;
