//! Decodes and renders the fields of a workload manifest.

mod capabilities;
pub(crate) mod catalog;
mod configs;
mod cron;
pub(crate) mod decode;
mod depends;
mod device_access;
mod devices;
pub(crate) mod env;
mod health;
mod hooks;
pub(crate) mod hosts;
mod kernel;
mod networks;
mod ports;
pub(crate) mod render;
mod security;
pub(crate) mod volumes;
mod window;
