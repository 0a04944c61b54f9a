//! The manifests directory as a workload source.

pub mod diff;
