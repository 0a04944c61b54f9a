//! Lets a cluster undo an update together with its data, after the node has verified it.
//!
//! The replaced version is no rollback target, so a crash does not bring it back. It becomes one
//! again when it is assigned, and the ordinary return to the previous version does the rest.

use crate::domain::ids::SnapshotId;
use crate::domain::record::{
    ContainerRecord, DataSnapshot, RollbackTarget, SnapshotStage, UndoTarget,
};
use crate::domain::workload::{Slot, Workload};

impl Workload {
    fn keeps_undo_targets(&self) -> bool {
        self.record.assignment.as_ref().is_some_and(|assignment| assignment.keep_snapshot)
    }

    /// Remembers the version and snapshot of the rollback target, which is about to be removed, if
    /// the cluster may still assign that version again.
    pub(super) fn save_undo_target(&mut self) {
        let snapshot = self.held_snapshot().filter(|_| self.keeps_undo_targets());
        let snapshot = snapshot.map(|snapshot| snapshot.id.clone());
        let Some(previous) = &self.record.previous else { return };
        if let Some((snapshot, container)) = snapshot.zip(self.revision_of(&previous.container)) {
            let target = RollbackTarget { container, ..(**previous).clone() };
            self.record.edit().undo_targets.push(UndoTarget { target, snapshot });
        }
    }

    /// Makes a version that is assigned again the rollback target, and forgets the versions that
    /// cannot or need not be restored anymore.
    pub(in crate::domain::workload) fn check_undo_targets(&mut self) {
        let is_restoring = self.snapshot_in(SnapshotStage::Restoring).is_some();
        if self.record.undo_targets.is_empty() || self.is_busy() || is_restoring {
            return;
        }
        let known = self.record.snapshot.iter();
        let known = known.flat_map(|it| [Some(it.id.clone()), it.earlier.clone()]).flatten();
        let known: Vec<SnapshotId> = known.collect();
        let mut targets = self.record.undo_targets.clone();
        targets.retain(|undo| known.contains(&undo.snapshot));
        let is_assigned = |undo: &UndoTarget| undo.target.container.spec_hash == self.desired_hash;
        if let Some(index) = targets.iter().position(is_assigned) {
            // The later versions' snapshots have data that the restore sets aside.
            let assigned = targets.drain(index..).next();
            if let Some(undo) = assigned.filter(|_| !self.current_has_desired_spec()) {
                let earlier = known.into_iter().skip_while(|id| *id != undo.snapshot).nth(1);
                self.restore_undo_target(undo, earlier);
            }
        }
        if !self.keeps_undo_targets() {
            targets.clear();
        }
        if targets.len() != self.record.undo_targets.len() {
            self.record.edit().undo_targets = targets;
        }
    }

    fn restore_undo_target(&mut self, undo: UndoTarget, earlier: Option<SnapshotId>) {
        self.retire_slot(Slot::Previous);
        let UndoTarget { target, snapshot: id } = undo;
        let container =
            ContainerRecord { manifest: None, image: None, digest: None, ..target.container };
        let snapshot = DataSnapshot {
            id,
            stage: SnapshotStage::Held,
            container: container.name.clone(),
            started_at_ns: super::snapshot::started_at_ns(&container),
            earlier,
            replaces: None,
        };
        let record = self.record.edit();
        record.snapshot = Some(Box::new(snapshot));
        record.previous = Some(Box::new(RollbackTarget { container, ..target }));
        self.note_data_may_change();
    }
}
