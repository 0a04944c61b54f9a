//! The pure core of the agent: all decisions, as functions from values to values. This code may not
//! use clocks, threads, channels, files, sockets, randomness or logging, and a test enforces that.

pub mod dependencies;
pub mod engine;
pub mod ids;
pub mod message;
pub(crate) mod persistence;
pub mod protocol;
pub mod reconcile;
pub mod reconciler;
pub mod record;
pub mod resources;
pub mod runtime;
pub mod sources;
pub mod spec;
pub(crate) mod state;
pub mod status;
pub mod time;
pub mod timing;
pub mod workload;
