//! Integration tests. They are one binary so that `support` is compiled and linked only once.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::print_stderr, clippy::print_stdout, reason = "failing tests print diagnostics")]

mod agent;
mod api;
mod architecture;
mod browser;
mod catalog;
mod cli;
mod cluster;
mod conformance;
mod crash;
mod e2e;
mod formats;
mod fuzz_corpus;
mod iofog;
mod registry;
mod soak;
mod support;
mod testbed;
