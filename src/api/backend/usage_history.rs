//! A workload's CPU and memory usage in the last hour, in a fixed amount of memory.

use crate::domain::time::BootInstant;
use crate::limits::{USAGE_HISTORY_POINTS, USAGE_HISTORY_STEP_MS};

/// The peak CPU and memory usage of a workload in each interval of the last hour, oldest first.
#[derive(Clone, Debug)]
pub struct UsageHistory {
    cpu_percent: [Point; USAGE_HISTORY_POINTS],
    memory_bytes: [Point; USAGE_HISTORY_POINTS],
    /// The number of the newest interval, counted from the device's boot.
    interval: u64,
}

/// A value in two bytes: the exponent and the first 8 fraction bits of an `f32`, which is exact to
/// 0.4%. Zero stands for no sample, so points are ordered like the `Option` that they encode.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Point(u16);

impl Point {
    const MISSING: Self = Self(0);
    const DROPPED_BITS: u32 = 15;

    fn new(value: Option<f32>) -> Self {
        let encode = |value: f32| Self((value.to_bits() >> Self::DROPPED_BITS) as u16 + 1);
        value.filter(|value| value.is_finite()).map_or(Self::MISSING, encode)
    }

    fn value(self) -> Option<f64> {
        Some(f32::from_bits(u32::from(self.0.checked_sub(1)?) << Self::DROPPED_BITS).into())
    }
}

impl Default for UsageHistory {
    fn default() -> Self {
        let empty = [Point::MISSING; USAGE_HISTORY_POINTS];
        Self { cpu_percent: empty, memory_bytes: empty, interval: 0 }
    }
}

impl UsageHistory {
    /// Advances the history to `now` and adds a sample. `None` leaves a gap.
    pub fn record(&mut self, now: BootInstant, cpu_percent: Option<f64>, memory: Option<u64>) {
        let interval = self.interval.max(now.0 / USAGE_HISTORY_STEP_MS);
        let elapsed = (interval - self.interval).min(USAGE_HISTORY_POINTS as u64) as usize;
        self.interval = interval;
        for (points, value) in [
            (&mut self.cpu_percent, cpu_percent.map(|percent| percent as f32)),
            (&mut self.memory_bytes, memory.map(|bytes| bytes as f32)),
        ] {
            points[..elapsed].fill(Point::MISSING);
            points.rotate_left(elapsed);
            let [.., newest] = points;
            *newest = Point::new(value).max(*newest);
        }
    }

    /// Returns the CPU usage in percent of one core, with `None` where the workload did not run.
    pub fn cpu_percent(&self) -> [Option<f64>; USAGE_HISTORY_POINTS] {
        self.cpu_percent.map(Point::value)
    }

    /// Returns the memory usage in bytes, with `None` where the workload did not run.
    pub fn memory_bytes(&self) -> [Option<f64>; USAGE_HISTORY_POINTS] {
        self.memory_bytes.map(Point::value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(interval: usize) -> BootInstant {
        BootInstant(interval as u64 * USAGE_HISTORY_STEP_MS)
    }

    #[test]
    fn keeps_the_peak_of_each_interval_and_leaves_gaps() {
        let mut history = UsageHistory::default();
        for (interval, cpu) in
            [(1, Some(8.0)), (1, Some(2.0)), (1, None), (2, None), (4, Some(0.0))]
        {
            history.record(at(interval), cpu, None);
        }
        assert!(history.cpu_percent().ends_with(&[None, Some(8.0), None, None, Some(0.0)]));
    }

    #[test]
    fn forgets_samples_after_an_hour() {
        let mut history = UsageHistory::default();
        history.record(at(0), None, Some(5 << 30));
        history.record(at(USAGE_HISTORY_POINTS - 1), None, None);
        assert_eq!(history.memory_bytes()[0], Some((5_u64 << 30) as f64));
        history.record(at(USAGE_HISTORY_POINTS), None, Some(1));
        assert_eq!(history.memory_bytes()[0], None);
        history.record(at(1_000_000), None, None);
        assert_eq!(history.memory_bytes(), [None; USAGE_HISTORY_POINTS]);
    }
}
