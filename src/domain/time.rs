//! Time types for the pure core. All durations and deadlines use the boot clock. The wall clock is
//! only used for display, for update windows and scheduled jobs, and to work out how late a
//! container's exit was observed.
//!
//! The boot clock keeps counting during suspend and is not adjusted by NTP, so setting the date
//! from 1970 to today does not move any deadline.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use crate::util::duration;

/// A point in time on the boot clock, in milliseconds since boot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct BootInstant(pub u64);

/// A duration in milliseconds.
#[derive(
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Debug,
    Default,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct Millis(pub u64);

/// The boot clock and the wall clock, read together before the reconciler handles events.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// The boot clock, which is used for all durations.
    pub instant: BootInstant,
    /// The wall clock in Unix milliseconds. It may jump at any time.
    pub wall_ms: u64,
}

impl BootInstant {
    /// Returns the time elapsed since `earlier`, or zero if `earlier` is in the future.
    pub fn since(self, earlier: BootInstant) -> Millis {
        Millis(self.0.saturating_sub(earlier.0))
    }
}

impl Now {
    /// Returns how far the wall clock has jumped since `earlier`, in milliseconds. A negative value
    /// is a jump backward. Both times must be from the same boot.
    pub fn clock_jump_since(self, earlier: Now) -> i64 {
        let passed = |later: u64, earlier: u64| i128::from(later) - i128::from(earlier);
        let jump =
            passed(self.wall_ms, earlier.wall_ms) - passed(self.instant.0, earlier.instant.0);
        i64::try_from(jump).unwrap_or(if jump < 0 { i64::MIN } else { i64::MAX })
    }
}

impl Add<Millis> for BootInstant {
    type Output = BootInstant;
    fn add(self, duration: Millis) -> BootInstant {
        BootInstant(self.0.saturating_add(duration.0))
    }
}

impl Sub<Millis> for BootInstant {
    type Output = BootInstant;
    fn sub(self, duration: Millis) -> BootInstant {
        BootInstant(self.0.saturating_sub(duration.0))
    }
}

impl Millis {
    /// Creates a duration of `n` seconds.
    pub const fn seconds(n: u64) -> Millis {
        Millis(n.saturating_mul(1_000))
    }

    /// Formats the duration in the largest unit that divides it evenly, such as `15m`, `90s`, `1h`
    /// or `1500ms`.
    pub fn to_compact_string(self) -> String {
        let units = [(3_600_000, "h"), (60_000, "m"), (1_000, "s")];
        let largest = units.into_iter().find(|(scale, _)| self.0.is_multiple_of(*scale));
        match largest.filter(|_| self.0 > 0) {
            Some((scale, unit)) => format!("{}{unit}", self.0 / scale),
            None => format!("{}ms", self.0),
        }
    }

    /// Parses a positive duration such as `500ms` or `1h30m`. A bare number means seconds.
    pub fn parse(text: &str) -> Option<Millis> {
        duration::parse_ms(text).filter(|ms| *ms > 0).map(Millis)
    }
}

impl From<Millis> for Duration {
    fn from(duration: Millis) -> Self {
        Self::from_millis(duration.0)
    }
}

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&duration::format_ms(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_durations_with_and_without_unit() {
        let good = [("500ms", 500), ("60s", 60_000), ("60", 60_000), ("5m", 300_000)];
        for (text, ms) in good.into_iter().chain([("1m30s", 90_000)]) {
            assert_eq!(Millis::parse(text), Some(Millis(ms)), "{text}");
        }
        for bad in ["", "0", "0s", "s", "-1s", "1.5s", "1w", "1 s", "99999999999999999999s"] {
            assert_eq!(Millis::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn clock_jump_excludes_elapsed_time() {
        let now = |tick, wall_ms| Now { instant: BootInstant(tick), wall_ms };
        assert_eq!(now(5_000, 9_000).clock_jump_since(now(1_000, 5_000)), 0);
        assert_eq!(now(5_000, 90_000).clock_jump_since(now(1_000, 5_000)), 81_000);
        assert_eq!(now(5_000, 0).clock_jump_since(now(1_000, 5_000)), -9_000);
        assert_eq!(now(0, u64::MAX).clock_jump_since(now(u64::MAX, 0)), i64::MAX);
    }

    #[test]
    fn arithmetic_saturates() {
        assert_eq!(BootInstant(u64::MAX) + Millis(1), BootInstant(u64::MAX));
        assert_eq!(BootInstant(1) - Millis(2), BootInstant(0));
        assert_eq!(BootInstant(1).since(BootInstant(5)), Millis(0));
    }
}
