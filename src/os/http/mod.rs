//! HTTP client support for Unix sockets and remote agents, including uploads and the multiplexed
//! streams of Docker.

pub mod proxy;
pub mod remote;
pub mod stdcopy;
#[cfg(test)]
pub(crate) mod stub;
pub mod tunnel;
pub mod unix;
pub(crate) mod upload;
