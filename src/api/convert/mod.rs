//! Converts the status types of the domain to the JSON types of the API.

pub mod catalog;
pub mod cluster;
pub mod controller;
pub mod dependencies;
pub mod deploy;
pub mod event;
pub mod inventory;
pub(crate) mod message;
pub mod node;
mod problems;
mod state;
pub mod system;
pub mod task;
pub mod workload;
