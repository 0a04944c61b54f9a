//! bargee keeps the containers on a small Linux device in their desired state.
//!
//! The modules are listed in reading order. `domain` is pure and makes the decisions. The modules
//! after it each handle one kind of input or output, and `agent` and `cli` put them together. See
//! `docs/architecture.md`.

pub mod limits;

pub mod domain;

pub mod yaml;

pub mod manifest;

pub mod engine;

pub mod store;

pub mod api;

pub mod os;

pub mod reports;

pub mod config;

pub mod agent;

pub mod cli;

#[cfg(feature = "testkit")]
pub mod testkit;
