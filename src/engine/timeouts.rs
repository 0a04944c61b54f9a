//! Defines the timeouts for calls to the container engine.

use std::time::Duration;

use crate::limits;

/// The timeouts for each kind of container engine call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timeouts {
    /// The timeout for connecting to the engine's socket.
    pub connect: Duration,
    /// The timeout for an engine call that only reads state.
    pub read: Duration,
    /// The timeout for an engine call that changes state.
    pub write: Duration,
    /// The maximum time that an image pull may go without progress. This is a fallback in case the
    /// caller does not cancel the pull.
    pub stall: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_millis(limits::ENGINE_CONNECT_MS),
            read: Duration::from_millis(limits::ENGINE_READ_MS),
            write: Duration::from_millis(limits::ENGINE_WRITE_MS),
            stall: Duration::from_millis(limits::ENGINE_PULL_MS),
        }
    }
}
