//! Replaces the container of a workload with a new revision, verifies it, and rolls back if it
//! fails.

pub mod failure_output;
pub(crate) mod rebuild;
pub mod recreate;
pub(crate) mod verify;
