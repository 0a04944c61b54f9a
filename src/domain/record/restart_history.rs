//! Tracks a workload's recent restarts to detect a crash loop (`STUCK_IN_RESTART`).

use crate::domain::ids::BootId;
use crate::domain::time::{BootInstant, Millis};
use crate::limits::{CRASH_LOOP_RESTARTS, CRASH_LOOP_WINDOW_MS};

/// The times of a workload's recent restarts, oldest first. The history is reset after a reboot,
/// because boot-clock times are only comparable within one boot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RestartHistory {
    boot: Option<BootId>,
    restarts: Vec<BootInstant>,
}

impl RestartHistory {
    /// Restores a stored restart history, keeping only the newest entries if there are too many.
    pub fn from_stored(boot: BootId, mut restarts: Vec<BootInstant>) -> Self {
        let excess = restarts.len().saturating_sub(CRASH_LOOP_RESTARTS);
        restarts.drain(..excess);
        Self { boot: Some(boot), restarts }
    }

    /// Returns the boot ID and restart times to persist, or `None` if no restart was recorded.
    pub fn to_stored(&self) -> Option<(&BootId, &[BootInstant])> {
        self.boot.as_ref().map(|boot| (boot, self.restarts.as_slice()))
    }

    /// Records a restart. Returns true if the workload has now restarted often enough to count as a
    /// crash loop.
    pub fn record(&mut self, boot: &BootId, now: BootInstant) -> bool {
        if self.boot.as_ref() != Some(boot) {
            *self = Self { boot: Some(boot.clone()), restarts: Vec::new() };
        }
        if self.restarts.len() >= CRASH_LOOP_RESTARTS {
            self.restarts.remove(0);
        }
        self.restarts.push(now);
        let first = self.restarts.first().copied().unwrap_or(now);
        self.restarts.len() >= CRASH_LOOP_RESTARTS
            && now.since(first) <= Millis(CRASH_LOOP_WINDOW_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records restarts at the given seconds and returns the 1-based positions of those that were
    /// flagged as a crash loop.
    fn flagged_restarts(seconds: impl IntoIterator<Item = u64>) -> Vec<usize> {
        let (mut history, boot) = (RestartHistory::default(), BootId::new("boot-1"));
        let notes = seconds.into_iter().map(|s| history.record(&boot, BootInstant(s * 1_000)));
        let notes: Vec<bool> = notes.collect();
        (1..).zip(notes).filter(|(_, stuck)| *stuck).map(|(n, _)| n).collect()
    }

    #[test]
    fn ten_restarts_in_ten_minutes_are_a_crash_loop() {
        assert_eq!(
            flagged_restarts((1..=10).map(|n| n * 60)),
            [10],
            "the first and tenth restarts are 540 s apart"
        );
        assert_eq!(flagged_restarts((1..=30).map(|n| n * 67)), [0; 0]);
        assert_eq!(flagged_restarts([0, 1, 2, 3, 4, 5, 6, 7, 8, 600]), [10]);
        assert_eq!(flagged_restarts([0, 1, 2, 3, 4, 5, 6, 7, 8, 601, 602]), [0; 0]);
    }

    #[test]
    fn history_is_bounded_and_resets_on_reboot() {
        let mut history = RestartHistory::default();
        for n in 0..1_000 {
            history.record(&BootId::new("boot-1"), BootInstant(n));
        }
        assert_eq!(history.to_stored().unwrap().1.len(), CRASH_LOOP_RESTARTS);
        assert!(!history.record(&BootId::new("boot-2"), BootInstant(1)));
        assert_eq!(history.to_stored(), Some((&BootId::new("boot-2"), &[BootInstant(1)][..])));
        let long =
            RestartHistory::from_stored(BootId::new("boot-1"), (0..100).map(BootInstant).collect());
        assert_eq!(long.to_stored().unwrap().1, (90..100).map(BootInstant).collect::<Vec<_>>());
    }
}
