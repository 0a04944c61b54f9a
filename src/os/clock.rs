//! Reads the boot clock and the wall clock. The rest of the program gets the time only through this
//! module.

use std::time::Duration;

use nix::sys::time::TimeSpec;
use nix::time::{ClockId, clock_gettime};

/// Returns the milliseconds since boot, including time spent suspended. This clock cannot be set,
/// so use it to measure durations.
pub fn boot_ms() -> u64 {
    read_ms(ClockId::CLOCK_BOOTTIME)
}

/// Returns the deadline that is `wait` from now, in milliseconds since boot.
pub fn boot_ms_after(wait: Duration) -> u64 {
    boot_ms().saturating_add(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX))
}

/// Returns the microseconds since boot, for timing operations that take less than a millisecond.
pub fn boot_us() -> u64 {
    let time = read(ClockId::CLOCK_BOOTTIME);
    let seconds = u64::try_from(time.tv_sec()).unwrap_or(0);
    let micros = u64::try_from(time.tv_nsec()).unwrap_or(0) / 1_000;
    seconds.saturating_mul(1_000_000).saturating_add(micros)
}

/// Returns the milliseconds since boot, excluding time spent suspended. Timeouts on channels and
/// sockets run on this clock.
pub fn monotonic_ms() -> u64 {
    read_ms(ClockId::CLOCK_MONOTONIC)
}

/// Returns the Unix time in milliseconds. The wall clock can jump at any moment, so use it for
/// display and never to measure durations.
pub fn wall_ms() -> u64 {
    read_ms(ClockId::CLOCK_REALTIME)
}

fn read_ms(clock: ClockId) -> u64 {
    let time = read(clock);
    let seconds = u64::try_from(time.tv_sec()).unwrap_or(0);
    let millis = u64::try_from(time.tv_nsec()).unwrap_or(0) / 1_000_000;
    seconds.saturating_mul(1_000).saturating_add(millis)
}

fn read(clock: ClockId) -> TimeSpec {
    clock_gettime(clock).expect("Linux supports CLOCK_BOOTTIME and CLOCK_REALTIME since 2.6.39")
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
