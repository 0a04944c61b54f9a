//! Reads HTTP requests and writes responses, with limits on size and time.

pub mod body;
#[cfg(feature = "dashboard")]
pub(crate) mod cache;
pub(crate) mod connection;
pub(crate) mod decode;
pub mod head;
pub mod query;
pub(crate) mod response;
