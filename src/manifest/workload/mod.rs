//! Decodes and renders the fields of a workload manifest.

pub(crate) mod capabilities;
pub(crate) mod decode;
pub(crate) mod depends;
pub(crate) mod devices;
pub(crate) mod env;
pub(crate) mod health;
pub(crate) mod hosts;
pub(crate) mod kernel;
pub(crate) mod ports;
pub(crate) mod render;
pub(crate) mod security;
pub(crate) mod volumes;
