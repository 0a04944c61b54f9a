//! Workload sources: where desired state comes from besides the API.

pub mod directory;
