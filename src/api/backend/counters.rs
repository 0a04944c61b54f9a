//! The counters and histograms that the agent accumulates for its metrics.

use crate::domain::alerts::DeliveryStatus;
use crate::domain::time::BootInstant;
use crate::limits::BUCKETS_US;

/// Counters and histograms that the agent accumulates while it runs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Number of deploys: how often a workload was created or got a new generation of its spec.
    pub deploys: u64,
    /// Number of unfinished container operations in the journal that were resolved by replaying
    /// them.
    pub replayed: u64,
    /// When this agent process first saw the oldest entry in the journal of unfinished container
    /// operations.
    pub oldest_entry: Option<BootInstant>,
    /// When the engine last returned its container list. This time is not part of the node status,
    /// because an idle agent would then have to republish that status after every list call.
    pub last_list: Option<BootInstant>,
    /// Durations of engine operations, including container lists.
    pub engine_calls: Histogram,
    /// Durations of the reconciler's steps, each of which handles one event.
    pub steps: Histogram,
    /// The delivery of alerts, or `None` if no webhook is configured.
    pub alerts: Option<DeliveryStatus>,
}

/// A histogram of durations.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Histogram {
    /// Cumulative number of observations at or below each histogram bucket's upper bound.
    pub bucket_counts: [u64; BUCKETS_US.len()],
    /// Number of durations recorded in the histogram.
    pub count: u64,
    /// Sum of all durations recorded in the histogram, in microseconds.
    pub sum_us: u64,
}

impl Histogram {
    /// Records one duration in the histogram, in microseconds.
    pub fn add(&mut self, micros: u64) {
        let buckets = self.bucket_counts.iter_mut().zip(BUCKETS_US);
        buckets.for_each(|(count, upper_bound)| *count += u64::from(micros <= upper_bound));
        self.count += 1;
        self.sum_us = self.sum_us.saturating_add(micros);
    }
}
