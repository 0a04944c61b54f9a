//! Tracks how many threads of each pool are busy, to detect a pool that makes no progress.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::domain::protocol::Pool;
use crate::domain::time::Millis;
use crate::limits;
use crate::os::clock;

/// The activity of the pools that all workloads share.
#[derive(Debug)]
pub struct PoolActivity {
    workers: usize,
    /// The number of busy threads of each pool, and when that number last changed on the boot
    /// clock.
    busy: Mutex<BTreeMap<Pool, (usize, u64)>>,
}

impl PoolActivity {
    /// Creates the tracker for an agent with this number of `workers`.
    pub fn new(workers: usize) -> Self {
        Self { workers, busy: Mutex::default() }
    }

    /// Counts the calling thread of `pool` as busy while it runs `job`.
    pub fn track<T>(&self, pool: Pool, job: impl FnOnce() -> T) -> T {
        self.add(pool, 1);
        let result = job();
        self.add(pool, -1);
        result
    }

    fn add(&self, pool: Pool, change: isize) {
        let mut busy = self.busy.lock();
        let (count, changed_at_ms) = busy.entry(pool).or_default();
        (*count, *changed_at_ms) = (count.saturating_add_signed(change), clock::boot_ms());
    }

    /// Returns the pools in which every thread has been running the same job for `limit`.
    pub fn stalled(&self, limit: Millis) -> Vec<Pool> {
        let size = |pool| match pool {
            Pool::Workers => self.workers,
            Pool::Starts => limits::MAX_CONCURRENT_STARTS,
            Pool::ManifestScan => 1,
        };
        let mut busy = self.busy.lock().clone();
        busy.retain(|pool, (count, changed_at_ms)| {
            *count >= size(*pool) && *changed_at_ms + limit.0 <= clock::boot_ms()
        });
        busy.into_keys().collect()
    }
}
