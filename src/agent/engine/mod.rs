//! Finds the container engine, follows its events, and migrates workloads when the configured
//! engine changes.

pub(crate) mod detect;
pub(crate) mod events;
pub(crate) mod migration;
pub(crate) mod previous;
pub mod recovery;
pub(crate) mod volume_names;
