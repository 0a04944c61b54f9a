//! Gives access to a workload's record and tracks whether it must be written to the store.

use std::ops::Deref;
use std::sync::Arc;

use crate::domain::record::WorkloadRecord;
use crate::domain::workload::Workload;

/// A workload's record that marks itself as dirty when it is changed.
///
/// There is no `DerefMut`, so that code such as `if let Some(x) = &mut record.x` cannot cause a
/// write by accident.
#[derive(Debug)]
pub(super) struct TrackedRecord {
    record: WorkloadRecord,
    /// True if the record has changes that are not written to the store yet.
    dirty: bool,
}

impl TrackedRecord {
    /// Wraps a record that is already in the store.
    pub(super) fn new(record: WorkloadRecord) -> Self {
        Self { record, dirty: false }
    }

    /// Returns the record for modification, and marks it as dirty. Check first that there is
    /// something to change, because an idle agent must write nothing.
    pub(super) fn edit(&mut self) -> &mut WorkloadRecord {
        self.dirty = true;
        &mut self.record
    }

    /// Returns the record for modification without marking it as dirty, so that the change is only
    /// written along with a later one. The caller must say why a restarted agent does not need it.
    pub(super) fn edit_without_saving(&mut self) -> &mut WorkloadRecord {
        &mut self.record
    }

    /// Cancels the write of any changes, because the record is being deleted from the store.
    pub(super) fn cancel_write(&mut self) {
        self.dirty = false;
    }
}

impl Deref for TrackedRecord {
    type Target = WorkloadRecord;

    fn deref(&self) -> &WorkloadRecord {
        &self.record
    }
}

/// When a workload's record may or must be written.
#[derive(Debug, Default)]
pub(super) struct PersistState {
    /// True if the workload has finished and its record must be written to the store immediately.
    /// Otherwise the job would run again after a power cut.
    pub(super) flush_now: bool,
    /// True while a change to the workload's desired state is being committed. No engine operation
    /// or record write starts until then.
    pub(super) commit_pending: bool,
}

impl Workload {
    /// Returns the part of the workload's state that is persisted.
    pub fn record(&self) -> &WorkloadRecord {
        &self.record
    }

    /// Returns the workload's persisted record for modification without marking it as unsaved. The
    /// caller must commit the change to the store, or have done so already.
    pub fn committed_record_mut(&mut self) -> &mut WorkloadRecord {
        &mut self.record.record
    }

    /// Returns true if the workload's record has changes that are not written to the store yet.
    pub fn is_dirty(&self) -> bool {
        self.record.dirty
    }

    /// Makes the next flush to the store write the workload's record, for example because its last
    /// write failed.
    pub fn mark_dirty(&mut self) {
        self.record.dirty = true;
    }

    /// Returns true if the workload's record must be written to the store without waiting for the
    /// next periodic flush, and clears that request.
    pub fn take_flush_request(&mut self) -> bool {
        std::mem::take(&mut self.persist.flush_now)
    }

    /// Returns a copy of the workload's record for the store. The record then counts as written.
    pub fn begin_write(&mut self) -> Arc<WorkloadRecord> {
        self.record.dirty = false;
        Arc::new(self.record().clone())
    }

    /// Returns true while a change to the desired state is being committed.
    pub fn has_pending_commit(&self) -> bool {
        self.persist.commit_pending
    }

    /// Suspends engine operations and record writes while a new desired state is committed.
    pub fn begin_commit(&mut self) {
        self.persist.commit_pending = true;
    }

    /// Records that the commit of a new desired state has succeeded or failed.
    pub fn end_commit(&mut self) {
        self.persist.commit_pending = false;
    }
}
