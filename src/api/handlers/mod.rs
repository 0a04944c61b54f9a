//! Request handlers, one module per resource.

pub mod attach;
pub mod audit;
pub mod catalog;
pub mod cluster;
pub mod control_plane;
#[cfg(feature = "dashboard")]
pub mod dashboard;
pub mod debug;
pub mod deploy;
pub mod events;
pub mod exec;
pub mod history;
pub mod inventory;
pub mod journal;
pub mod logs;
pub mod node;
pub mod output;
pub mod provision;
pub mod registries;
pub mod secrets;
pub mod setup;
pub mod system;
#[cfg(feature = "dashboard")]
pub mod ui;
pub mod workloads;
