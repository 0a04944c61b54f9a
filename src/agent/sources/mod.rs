//! Threads that watch workload sources and send their contents to the monitor.

pub(crate) mod directory;
