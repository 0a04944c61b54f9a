//! Reads the boot clock and the wall clock. The rest of the program gets the time only through this
//! module.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::time::{ClockId, clock_gettime};

use super::ffi;
use crate::limits;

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

/// Returns true if the wall clock can be believed. Without a hardware clock that has a battery, a
/// device boots in 1970 or at the time of its last shutdown.
pub fn is_wall_clock_set() -> bool {
    let now_ms = wall_ms();
    now_ms >= limits::EARLIEST_PLAUSIBLE_TIME_MS
        && (ffi::is_clock_synchronized()
            || Path::new(limits::CLOCK_SET_FILE).exists()
            || hardware_clock_agrees(Path::new("/sys/class/rtc"), now_ms))
}

/// Returns true if one of the hardware clocks in `directory` shows about `now_ms`. One that has
/// lost power cannot be read, or is years behind.
fn hardware_clock_agrees(directory: &Path, now_ms: u64) -> bool {
    /// The clocks drift apart by seconds per day.
    const TOLERANCE_SECONDS: u64 = 15 * 60;
    let clocks = fs::read_dir(directory).into_iter().flatten().flatten();
    let times =
        clocks.filter_map(|clock| fs::read_to_string(clock.path().join("since_epoch")).ok());
    let mut seconds = times.filter_map(|text| text.trim().parse::<u64>().ok());
    seconds.any(|seconds| seconds.abs_diff(now_ms / 1_000) <= TOLERANCE_SECONDS)
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

fn read(clock: ClockId) -> Duration {
    clock_gettime(clock).expect("Linux has supported these clocks since 2.6.39").into()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn hardware_clock_counts_only_if_it_shows_the_wall_clock_time() {
        let directory = tempfile::tempdir().unwrap();
        let agrees_with = |name: &str, seconds: &str| {
            let clock = directory.path().join(name);
            fs::create_dir(&clock).unwrap();
            let mut file = fs::File::create(clock.join("since_epoch")).unwrap();
            file.write_all(seconds.as_bytes()).unwrap();
            hardware_clock_agrees(directory.path(), 1_800_000_000_000)
        };
        assert!(!agrees_with("rtc0", "946684800\n"));
        assert!(!agrees_with("rtc1", "1800003600\n"));
        assert!(agrees_with("rtc2", "1800000060\n"));
    }

    #[test]
    fn boot_clock_is_monotonic() {
        let earlier = boot_ms();
        assert!(boot_ms() >= earlier);
        assert!(earlier > 0);
        assert!(boot_us() / 1_000 >= earlier);
    }
}
