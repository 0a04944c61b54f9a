//! Collects the agent's metrics and renders them for Prometheus and statsd.

mod cluster;
pub mod collect;
mod family;
pub mod prometheus;
pub mod statsd;
