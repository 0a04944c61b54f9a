//! Times a recurring exchange with the ioFog Controller: the change poll or the status report.

use crate::domain::status::ControllerError;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// When a recurring exchange with the ioFog Controller is due, and whether it is failing.
#[derive(Debug, Default)]
pub struct Schedule {
    /// When the last poll or status report ended, or `None` if the next one is due at once.
    ended_at: Option<BootInstant>,
    /// The number of consecutive failed polls or status reports.
    failures: u32,
    /// The error that users are shown until a poll or status report succeeds.
    pub error: Option<ControllerError>,
}

impl Schedule {
    /// Returns when the next poll or status report is due. The delay counts from the end of the
    /// last one, so that slow polls leave time for status reports and vice versa.
    pub fn due_at(&self, interval: Millis) -> BootInstant {
        let delay = self.failures.checked_sub(1).map_or(interval, |doublings| {
            let backoff = limits::IOFOG_RETRY_MIN_MS.saturating_mul(2u64.saturating_pow(doublings));
            Millis(backoff.min(limits::IOFOG_RETRY_MAX_MS))
        });
        self.ended_at.map_or(BootInstant(0), |ended_at| ended_at + delay)
    }

    /// Returns true if the last poll or status report failed.
    pub fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// Records a successful poll or status report.
    pub fn succeed(&mut self, now: BootInstant) {
        *self = Self { ended_at: Some(now), failures: 0, error: None };
    }

    /// Records a failed poll or status report, which lengthens the backoff.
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
