//! Tests of the HTTP API over a real socket, with a fake backend in place of the agent.

mod access;
pub mod cluster;
pub mod dashboard_access;
pub mod http;
mod metrics;
mod openapi;
mod request_validation;
mod routes;
mod streams;
mod tls;
mod workload_selection;
