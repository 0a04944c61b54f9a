//! Threads that watch sources of workload manifests, such as the manifests directory, and send
//! their contents to the reconciler.

pub(crate) mod directory;
