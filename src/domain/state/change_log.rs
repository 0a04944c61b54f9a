//! Records which workloads may have changed, so that a value computed from many workloads can be
//! brought up to date without visiting all of them.

use std::collections::VecDeque;

use crate::domain::ids::Uid;

/// The number of changes that are always worth keeping and replaying, however few workloads exist.
const MIN_REPLAY: usize = 32;

/// A position in the [`ChangeLog`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ChangeCursor(u64);

/// The workloads that were most recently added, removed or borrowed mutably, oldest first.
#[derive(Debug, Default)]
pub(crate) struct ChangeLog {
    recent: VecDeque<Uid>,
    /// The position of the first entry in `recent`.
    first: u64,
}

impl ChangeLog {
    /// Records a change of one workload, in a table of `table_len` workloads.
    pub(super) fn record(&mut self, uid: &Uid, table_len: usize) {
        if self.recent.back() == Some(uid) {
            return;
        }
        if self.recent.len() >= table_len.max(MIN_REPLAY) {
            self.recent.pop_front();
            self.first += 1;
        }
        self.recent.push_back(uid.clone());
    }

    /// Records that any workload may have changed, which invalidates all cursors.
    pub(super) fn record_all(&mut self) {
        self.first += self.recent.len() as u64 + 1;
        self.recent.clear();
    }

    /// Returns a cursor for reading later changes. It points at the last entry rather than past it,
    /// because consecutive changes of one workload share an entry.
    pub fn cursor(&self) -> ChangeCursor {
        ChangeCursor(self.first + self.recent.len().saturating_sub(1) as u64)
    }

    /// Returns the workloads that may have changed since `cursor`. Returns `None` if they are no
    /// longer known, or if starting over, which visits `rebuild_cost` workloads, is cheaper.
    pub fn since(&self, cursor: ChangeCursor, rebuild_cost: usize) -> Option<Vec<Uid>> {
        let skipped = usize::try_from(cursor.0.checked_sub(self.first)?).ok()?;
        let changed = self.recent.range(skipped..);
        (changed.len() <= rebuild_cost.max(MIN_REPLAY)).then(|| changed.cloned().collect())
    }
}
