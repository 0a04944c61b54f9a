//! Limits the rate at which a coordinator reads from one node.

use crate::domain::time::BootInstant;
use crate::limits::{CLUSTER_NODE_BURST_BYTES, CLUSTER_NODE_BYTES_PER_MS};

/// A token bucket of bytes. It belongs to a node's key, so reconnecting does not refill it.
#[derive(Clone, Copy, Default)]
pub(super) struct Budget {
    /// The time at which the bucket is full again, measured in bytes at the allowed rate.
    full_at: u64,
}

impl Budget {
    /// Takes `bytes` from the bucket, even if it has fewer.
    pub fn spend(&mut self, bytes: usize, now: BootInstant) {
        self.full_at = self.full_at.max(now.0 * CLUSTER_NODE_BYTES_PER_MS) + bytes as u64;
    }

    /// Returns when reading may continue, or `None` if it may now.
    pub fn exhausted_until(self, now: BootInstant) -> Option<BootInstant> {
        let refilled_at = self.full_at.saturating_sub(CLUSTER_NODE_BURST_BYTES);
        Some(BootInstant(refilled_at.div_ceil(CLUSTER_NODE_BYTES_PER_MS))).filter(|at| *at > now)
    }

    /// Returns true if the budget is full, so that it can be forgotten.
    pub fn is_full(self, now: BootInstant) -> bool {
        self.full_at <= now.0 * CLUSTER_NODE_BYTES_PER_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_earns_no_more_than_one_burst() {
        let (mut budget, now) = (Budget::default(), BootInstant(1 << 40));
        budget.spend(CLUSTER_NODE_BURST_BYTES as usize, now);
        assert_eq!(budget.exhausted_until(now), None);
        budget.spend(5 * CLUSTER_NODE_BYTES_PER_MS as usize, now);
        let later = BootInstant(now.0 + 5);
        assert_eq!(budget.exhausted_until(now), Some(later));
        assert_eq!(budget.exhausted_until(later), None);
        assert!(!budget.is_full(later));
    }
}
