//! Read-only functions of one workload: the next action to take, and the status to publish.

pub mod drain;
pub mod plan;
pub mod status_builder;
