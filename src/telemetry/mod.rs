//! Logging and error reporting.

pub mod log;
pub mod sentry;
