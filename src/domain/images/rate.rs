//! Estimates the rate of a download from its progress reports.

use crate::domain::time::BootInstant;

/// The rate is the average over one to two such periods.
const PERIOD_MS: u64 = 10_000;
/// A shorter time says too little about the rate, because the first bytes come in a burst.
const MIN_SPAN_MS: u64 = 1_000;

/// The recent rate of one download.
#[derive(Debug, Default)]
pub(super) struct RateEstimate(Option<Samples>);

#[derive(Clone, Copy, Debug)]
struct Samples {
    previous_period: Sample,
    current_period: Sample,
    latest: Sample,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: BootInstant,
    bytes: u64,
}

impl RateEstimate {
    /// Records that the download has `bytes` in total. The first report only sets the baseline,
    /// because a resumed download starts with the bytes of earlier attempts.
    pub fn record(&mut self, at: BootInstant, bytes: u64) {
        let latest = Sample { at, bytes };
        self.0 = Some(match self.0.filter(|old| old.latest.bytes <= bytes) {
            None => Samples { previous_period: latest, current_period: latest, latest },
            Some(old) if at.since(old.current_period.at).0 < PERIOD_MS => Samples { latest, ..old },
            Some(old) => {
                Samples { previous_period: old.current_period, current_period: latest, latest }
            }
        });
    }

    /// Returns the rate at the latest report, or 0 if it is not known yet.
    pub fn bytes_per_second(&self) -> u64 {
        let Some(Samples { previous_period: first, latest, .. }) = self.0 else { return 0 };
        match latest.at.since(first.at).0 {
            0..MIN_SPAN_MS => 0,
            span_ms => (latest.bytes - first.bytes).saturating_mul(1_000) / span_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_ignores_resumed_bytes_follows_the_link_and_restarts_with_the_download() {
        let mut estimate = RateEstimate::default();
        let mut record = |ms, bytes| {
            estimate.record(BootInstant(ms), bytes);
            estimate.bytes_per_second()
        };
        assert_eq!(record(0, 1_000_000), 0);
        assert_eq!(record(500, 1_005_000), 0);
        assert_eq!(record(2_000, 1_010_000), 5_000);
        let slower = (1..=20).map(|s| record(2_000 + s * 1_000, 1_010_000 + s * 100));
        assert_eq!(slower.collect::<Vec<_>>().last(), Some(&100));
        assert_eq!(record(23_000, 0), 0);
        assert_eq!(record(24_000, 700), 700);
    }
}
