//! Converts the status types of the domain to the JSON types of the API.

pub mod dependencies;
pub mod workload;
