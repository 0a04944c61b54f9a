//! Performs the I/O of `update.snapshot`, and lists and removes the copies that it leaves.
//!
//! Each step runs on a thread of its own and has no timeout, because it can take hours and must not
//! delay other workloads. A workload has at most one step in flight.

pub(super) mod journal;
pub(super) mod worker;

mod job;
mod reserve;
mod restore;
mod store_directory;
mod take;
#[cfg(test)]
mod tests;

/// The directory for copies at the top of a mount that does not hold the data directory.
pub(super) const STORE_NAME: &str = ".bargee-snapshots";
