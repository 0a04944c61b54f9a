//! Published state: the immutable snapshots of workloads, tasks and the node that the API serves.

pub mod condition;
pub(crate) mod dependency;
pub mod inventory;
pub mod node;
pub mod reason;
pub mod state;
pub mod task;
pub mod transition;
pub mod workload;
