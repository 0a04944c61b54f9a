//! The HTTP API over a real socket, with a fake backend.

mod access;
pub mod http;
mod metrics;
mod openapi;
mod request_validation;
mod routes;
mod streams;
mod workload_selection;
