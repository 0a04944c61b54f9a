//! Read-only functions of one workload: the next action to take, and the status to publish.

mod blocker;
pub mod decision;
pub mod drain;
mod namespace_owner;
pub mod plan;
mod snapshot;
pub mod status_builder;
pub mod stop;
mod update;
