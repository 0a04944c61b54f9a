//! The stored form of domain types. The serialized field names are part of the on-disk format and
//! must not change.

pub(crate) mod assignment;
pub(crate) mod catalog;
pub(crate) mod common;
pub(crate) mod meta;
pub(crate) mod registry;
mod release;
pub(crate) mod resources;
pub(crate) mod secret;
mod snapshot;
pub(crate) mod workload;
