//! Logging, error reporting and the alert webhook.

mod client;
pub mod log;
pub mod sentry;
pub mod webhook;
