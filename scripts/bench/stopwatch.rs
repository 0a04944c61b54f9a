//! Clocks for the benchmarks.

use std::time::{Duration, Instant};

use crossbeam_channel::never;
use nix::time::{ClockId, clock_gettime};

/// Returns the current monotonic time.
#[expect(
    clippy::disallowed_methods,
    reason = "benchmarks need a finer resolution than the agent's clock"
)]
pub fn now() -> Instant {
    Instant::now()
}

/// Returns the seconds elapsed since `started`.
pub fn seconds_since(started: Instant) -> f64 {
    (now() - started).as_secs_f64()
}

/// Sleeps for `time`.
pub fn pause(time: Duration) {
    let _ = never::<()>().recv_timeout(time);
}

/// Polls `check` until it returns a value. Fails after two minutes with an error that names `what`.
pub fn wait_until<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> crate::Result<T> {
    let started = now();
    while seconds_since(started) < 120.0 {
        match check() {
            Some(value) => return Ok(value),
            None => pause(Duration::from_millis(50)),
        }
    }
    Err(format!("timed out waiting for {what}").into())
}

/// Returns the CPU time used by this thread. Other load on the machine affects it only through the
/// CPU caches.
pub fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(Duration::ZERO, Duration::from)
}
