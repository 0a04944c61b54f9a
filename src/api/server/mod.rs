//! The hardened HTTP front end. It shields tiny_http, which has no timeouts, trusts any declared
//! body length, and aborts the process on some lengths.
//!
//! A single acceptor thread accepts connections, reads request heads and rejects bad requests. Only
//! a complete, authorized request gets its own thread, which reads the body and either streams the
//! response or forwards the request to tiny_http. The connection then returns to the acceptor.

pub mod acceptor;
pub mod handoff;
pub mod pool;
pub mod remote_streams;
mod request;
pub mod tiny_http;
