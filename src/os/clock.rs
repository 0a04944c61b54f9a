//! Reads the boot clock and the wall clock. The rest of the program gets the time only through this
//! module.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::time::{ClockId, clock_gettime};

use super::ffi;

/// 2025-01-01 in Unix milliseconds. This predates bargee, so an earlier system time must be wrong.
pub const EARLIEST_PLAUSIBLE_TIME_MS: u64 = 1_735_689_600_000;

/// Returns the milliseconds since boot, including time spent suspended. This clock cannot be set,
/// so use it to measure durations.
pub fn boot_ms() -> u64 {
    millis(read(ClockId::CLOCK_BOOTTIME))
}

/// Returns the deadline that is `wait` from now, in milliseconds since boot.
pub fn boot_ms_after(wait: Duration) -> u64 {
    boot_ms().saturating_add(millis(wait))
}

/// Returns the microseconds since boot, for timing operations that take less than a millisecond.
pub fn boot_us() -> u64 {
    read(ClockId::CLOCK_BOOTTIME).as_micros().try_into().unwrap_or(u64::MAX)
}

/// Returns the milliseconds since boot, excluding time spent suspended. Timeouts on channels and
/// sockets run on this clock.
pub fn monotonic_ms() -> u64 {
    millis(read(ClockId::CLOCK_MONOTONIC))
}

/// Returns the Unix time in milliseconds. The wall clock can jump at any moment, so use it for
/// display and never to measure durations.
#[expect(
    clippy::disallowed_methods,
    reason = "on 32-bit ARM, `clock_gettime` fails if the clock is set to a date after 2038"
)]
pub fn wall_ms() -> u64 {
    millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Returns true if the wall clock can be believed. Without a hardware clock, a device boots in 1970
/// or at the time of its last shutdown, and only NTP corrects that.
pub fn is_wall_clock_set() -> bool {
    wall_ms() >= EARLIEST_PLAUSIBLE_TIME_MS
        && (ffi::is_clock_synchronized() || Path::new("/sys/class/rtc/rtc0").exists())
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

fn read(clock: ClockId) -> Duration {
    clock_gettime(clock).expect("Linux has supported these clocks since 2.6.39").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_clock_is_monotonic() {
        let earlier = boot_ms();
        assert!(boot_ms() >= earlier);
        assert!(earlier > 0);
        assert!(boot_us() / 1_000 >= earlier);
    }
}
