//! The stats sampler: measures resource usage, checks that container processes exist, and exports
//! metrics.

pub(crate) mod stale_mounts;
pub(crate) mod statsd;
pub(crate) mod usage;

#[cfg(test)]
mod tests;
