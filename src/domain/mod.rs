//! The pure core of the agent: all decisions, as functions from values to values. This code may not
//! use clocks, threads, channels, files, sockets, randomness or logging, and a test enforces that.

pub(crate) mod admission;
pub mod alerts;
pub(crate) mod catalog;
pub mod cluster;
pub mod coordinator;
pub mod dependencies;
pub mod deploy_result;
pub mod engine;
pub(crate) mod gc;
pub mod ids;
pub(crate) mod images;
pub mod iofog;
pub(crate) mod journal;
pub mod message;
pub(crate) mod mode;
pub(crate) mod operations;
pub(crate) mod persistence;
pub(crate) mod ports;
pub mod protocol;
pub mod reconcile;
pub mod reconciler;
pub mod record;
pub(crate) mod releases;
pub mod report;
pub mod resources;
pub mod runtime;
pub mod sources;
pub mod spec;
pub(crate) mod state;
pub mod status;
pub(crate) mod tasks;
pub mod time;
pub mod timing;
pub mod workload;
