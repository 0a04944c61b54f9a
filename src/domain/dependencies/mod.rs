//! Validates dependencies between workloads.

pub mod cycle;
pub(crate) mod unsatisfiable;
