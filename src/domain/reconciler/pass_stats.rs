//! Counts the work done by reconcile passes, for the summary log line.

use std::mem;

use super::Reconciler;

/// The work done by reconcile passes since the counters were last read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PassStats {
    /// The number of workloads that were reconciled because they were due.
    pub due: u64,
    /// The number of decisions that were executed.
    pub actions: u64,
}

impl Reconciler {
    /// Returns the statistics of the reconcile passes since the last call, and resets them.
    pub fn take_pass_stats(&mut self) -> PassStats {
        mem::take(&mut self.pass_stats)
    }
}
