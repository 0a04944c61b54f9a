//! bargee keeps the containers on a small Linux device in their desired state.
//!
//! Start reading at `domain`, which is pure and makes the decisions. Modules such as `api`,
//! `engine` and `store` each handle one kind of input or output, and `agent` and `cli` put them
//! together. See `docs/architecture.md`.

// Code that only a missing feature uses is still compiled; see `util::feature`. The default build
// reports the code that is really unused.
#![cfg_attr(not(feature = "default"), allow(dead_code, unused_imports))]

pub mod agent;
pub mod api;
pub mod catalog;
pub mod cli;
pub mod cluster;
pub mod compose;
pub mod config;
pub mod delta;
pub mod domain;
pub mod engine;
#[cfg(feature = "iofog")]
mod iofog;
pub mod limits;
pub mod manifest;
pub mod os;
pub mod registry;
pub mod store;
pub mod telemetry;
pub mod util;
pub mod yaml;

#[cfg(feature = "testkit")]
pub mod testkit;
