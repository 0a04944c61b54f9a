//! The I/O for an ioFog Controller: the HTTP client, provisioning, the WebSockets of logs and exec
//! sessions, and the files in the data directory.
//!
//! `domain::iofog` decides which requests to send, and `agent::iofog` connects the two.

mod client;
mod files;
mod identity;
mod provision;
mod session;

pub(crate) use client::Client;
pub(crate) use files::ControllerFiles;
pub(crate) use identity::Identity;
pub(crate) use provision::{ProvisionError, deprovision, provision};
pub(crate) use session::{Incoming, SessionSocket};
