//! Checks host paths and host ports before a container is created.

pub(crate) mod paths;
pub mod ports;
