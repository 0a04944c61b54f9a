//! Reads HTTP requests and writes responses, with limits on size and time.

pub mod body;
pub mod connection;
pub mod decode;
pub mod head;
pub mod query;
pub mod response;
