//! HTTP client support for Unix sockets, including uploads and the multiplexed streams of Docker.

pub mod stdcopy;
#[cfg(test)]
pub(crate) mod stub;
pub mod unix;
pub(crate) mod upload;
