//! The hardened HTTP front end. It shields tiny_http, which has no timeouts, trusts any declared
//! length, and aborts the process on some.
//!
//! A single acceptor thread accepts connections, reads request heads and rejects bad requests. Only
//! a complete, authorized request gets its own thread, which reads the body and proxies a freshly
//! built request to tiny_http. The connection then returns to the acceptor.

pub(super) mod acceptor;
pub mod handoff;
pub mod pool;
mod proxy;
pub mod request;
pub(crate) mod tiny_http;
