//! Long-running and large-scale tests, run by `scripts/test.sh --full`.

mod agent_crash;
mod arm;
mod idle;
mod many_workloads;
mod minimal;
mod openapi;
mod slow_disk;
pub mod storm;
