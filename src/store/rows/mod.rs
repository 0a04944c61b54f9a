//! The stored form of domain types. Field names here are a file format and must not change.

pub(crate) mod common;
pub(crate) mod meta;
pub(crate) mod registry;
pub(crate) mod resources;
pub(crate) mod workload;
