//! Collects the agent's metrics and renders them for Prometheus and statsd.

pub mod collect;
pub mod prometheus;
pub mod statsd;
