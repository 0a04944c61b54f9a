//! What passes came to, for whoever tells of it.

use super::Reconciler;

/// What passes came to since somebody asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PassStats {
    /// Workloads that were due.
    pub due: u64,
    /// Decisions that were carried out.
    pub actions: u64,
}

impl Reconciler {
    /// What the passes since the last call came to.
    pub fn take_pass_stats(&mut self) -> PassStats {
        std::mem::take(&mut self.pass_stats)
    }
}
