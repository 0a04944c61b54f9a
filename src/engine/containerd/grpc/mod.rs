//! A minimal blocking gRPC client for Unix sockets. It drives the `h2` crate with poll(2) and needs
//! no async runtime.

pub(super) mod connection;
mod frames;
mod socket;
mod status;

pub(super) use status::{Code, Status};
