//! Detects a stalled monitor thread for the liveness check, without timers or extra wake-ups.

use parking_lot::Mutex;

use crate::domain::time::Millis;
use crate::os::clock;

/// Tracks how long the monitor thread has been busy, so that the liveness check can detect a stall.
/// Time during which the device is suspended is not counted.
#[derive(Debug, Default)]
pub struct Heartbeat {
    /// When the monitor thread last woke up or, while it waits, when it should wake up next. `None`
    /// while it waits without a deadline.
    due_ms: Mutex<Option<u64>>,
}

impl Heartbeat {
    /// Calls `wait`, which blocks the monitor thread for at most `timeout`. The liveness check
    /// counts the thread as idle during this call and as busy at all other times.
    pub fn idle<T>(&self, timeout: Option<Millis>, wait: impl FnOnce() -> T) -> T {
        *self.due_ms.lock() = timeout.map(|time| clock::monotonic_ms().saturating_add(time.0));
        let result = wait();
        *self.due_ms.lock() = Some(clock::monotonic_ms());
        result
    }

    /// Returns how long the monitor thread has been working on its current messages, or how far it
    /// has slept past its wake-up deadline.
    pub fn lag(&self) -> Millis {
        Millis(self.due_ms.lock().map_or(0, |due_ms| clock::monotonic_ms().saturating_sub(due_ms)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn work_and_missed_deadlines_count_as_lag_but_idle_time_does_not() {
        let heartbeat = Heartbeat::default();
        let lags_after_pause = || {
            let _ = crossbeam_channel::never::<()>().recv_timeout(Duration::from_millis(20));
            heartbeat.lag() > Millis(0)
        };
        assert!(heartbeat.idle(Some(Millis(1)), lags_after_pause));
        assert!(!heartbeat.idle(Some(Millis::seconds(3_600)), lags_after_pause));
        assert!(!heartbeat.idle(None, lags_after_pause));
        assert!(lags_after_pause());
    }
}
