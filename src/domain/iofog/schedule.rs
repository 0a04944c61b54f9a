//! Times a recurring exchange with the ioFog Controller: the change poll or the status report.

use crate::domain::status::ControllerError;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// When a recurring exchange with the ioFog Controller is due, and whether it is failing.
#[derive(Debug, Default)]
pub struct Schedule {
    /// When the last attempt ended, or `None` if the next attempt is due at once.
    ended_at: Option<BootInstant>,
    /// The number of consecutive failed attempts.
    failures: u32,
    /// The error that users are shown until an attempt succeeds.
    pub error: Option<ControllerError>,
}

impl Schedule {
    /// Returns when the next attempt is due. The delay counts from the end of the last attempt, so
    /// that a slow exchange leaves time for the other one.
    pub fn due_at(&self, interval: Millis) -> BootInstant {
        let delay = self.failures.checked_sub(1).map_or(interval, |doublings| {
            let backoff = limits::IOFOG_RETRY_MIN_MS.saturating_mul(2u64.saturating_pow(doublings));
            Millis(backoff.min(limits::IOFOG_RETRY_MAX_MS))
        });
        self.ended_at.map_or(BootInstant(0), |ended_at| ended_at + delay)
    }

    /// Returns true if the last attempt failed.
    pub fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// Records a successful attempt.
    pub fn succeed(&mut self, now: BootInstant) {
        *self = Self { ended_at: Some(now), failures: 0, error: None };
    }

    /// Records a failed attempt, which lengthens the backoff.
    pub fn fail(&mut self, now: BootInstant) {
        (self.ended_at, self.failures) = (Some(now), self.failures.saturating_add(1));
    }

    /// Ends the current backoff delay, if there is one.
    pub fn retry_now(&mut self) {
        if self.is_failing() {
            self.ended_at = None;
        }
    }
}
