//! gRPC over a Unix socket, blocking: h2 driven by poll(2), without a runtime.

pub(super) mod connection;
mod frames;
mod socket;
mod status;

pub(super) use socket::SharedSocket;
pub(super) use status::{Code, Status};
