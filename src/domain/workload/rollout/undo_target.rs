//! Lets a cluster undo an update together with its data, after the node has verified it.
//!
//! The replaced version is no rollback target, so a crash does not bring it back. It becomes one
//! again when it is assigned, and the ordinary return to the previous version does the rest.
//!
//! A version is a cluster's manifest and image. The node's `nodeEnv` values are no part of it, so
//! changing them neither causes a restore nor prevents one.

use crate::domain::ids::SnapshotId;
use crate::domain::record::{
    ContainerRecord, DataSnapshot, RollbackTarget, SnapshotStage, UndoTarget,
};
use crate::domain::spec::hash::needs_new_container;
use crate::domain::spec::{Digest, WorkloadManifest};
use crate::domain::workload::{Slot, Workload};

/// A manifest, and the digest that the cluster has resolved its image to.
type Version<'a> = (&'a WorkloadManifest, Option<&'a Digest>);

impl Workload {
    fn keeps_undo_targets(&self) -> bool {
        self.record.assignment.as_ref().is_some_and(|assignment| assignment.keep_snapshot)
    }

    /// Returns the manifest and the image digest of `container`, if they are known.
    fn version_of<'a>(&'a self, container: &'a ContainerRecord) -> Option<Version<'a>> {
        match container.spec_hash == self.desired_hash {
            true => Some(self.assigned_version()),
            false => Some((container.manifest.as_deref()?, container.digest.as_ref())),
        }
    }

    fn assigned_version(&self) -> Version<'_> {
        (&*self.record.manifest, self.record.revision.digest.as_ref())
    }

    /// Returns true if `container` has the given version, with whichever `nodeEnv` values.
    fn has_version(&self, container: &ContainerRecord, (manifest, digest): Version) -> bool {
        let Some((own, own_digest)) = self.version_of(container) else { return false };
        let mut own = own.clone();
        for name in self.record.assignment.iter().flat_map(|it| &it.node_variables) {
            if let Some(value) = manifest.spec.env.get(name) {
                own.spec.env.insert(name.clone(), value.clone());
            }
        }
        own_digest == digest && !needs_new_container(&own, manifest)
    }

    /// Remembers the version and snapshot of the rollback target, which is about to be removed, if
    /// the cluster may still assign that version again.
    pub(super) fn save_undo_target(&mut self) {
        let snapshot = self.held_snapshot().filter(|_| self.keeps_undo_targets());
        let snapshot = snapshot.map(|snapshot| snapshot.id.clone());
        let Some(previous) = &self.record.previous else { return };
        let current = self.record.current.as_ref().and_then(|it| self.version_of(it));
        if let Some((snapshot, container)) = snapshot.zip(self.revision_of(&previous.container))
            && !current.is_some_and(|version| self.has_version(&container, version))
        {
            let target = RollbackTarget { container, ..(**previous).clone() };
            self.record.edit().undo_targets.push(UndoTarget { target, snapshot });
        }
    }

    /// Makes a version that is assigned again the rollback target, and forgets the versions that
    /// cannot or need not be restored anymore.
    pub(in crate::domain::workload) fn check_undo_targets(&mut self) {
        let is_restoring = self.snapshot_in(SnapshotStage::Restoring).is_some();
        if self.is_busy() || is_restoring {
            return;
        }
        self.return_with_new_values();
        if self.record.undo_targets.is_empty() {
            return;
        }
        let known = self.record.snapshot.iter();
        let known = known.flat_map(|it| [Some(it.id.clone()), it.earlier.clone()]).flatten();
        let known: Vec<SnapshotId> = known.collect();
        let mut targets = self.record.undo_targets.clone();
        targets.retain(|undo| known.contains(&undo.snapshot));
        let is_assigned = |undo: &UndoTarget| self.is_assigned(&undo.target.container);
        if let Some(index) = targets.iter().position(is_assigned) {
            // The later versions' snapshots have data that the restore sets aside.
            let assigned = targets.drain(index..).next();
            let is_back = self.record.current.as_ref().is_some_and(|it| self.is_assigned(it));
            if let Some(undo) = assigned.filter(|_| !is_back) {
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

    fn is_assigned(&self, container: &ContainerRecord) -> bool {
        container.spec_hash == self.desired_hash
            || self.has_version(container, self.assigned_version())
    }

    /// Gives the rollback target of an unverified update the node's current `nodeEnv` values, if
    /// its version is assigned again. It would otherwise start on the newer version's data.
    fn return_with_new_values(&mut self) {
        let record = &self.record;
        let has_values = record.assignment.as_ref().is_some_and(|it| !it.node_variables.is_empty());
        if has_values
            && let Some((previous, held)) = record.previous.as_deref().zip(self.held_snapshot())
            && previous.container.spec_hash != self.desired_hash
            && self.is_assigned(&previous.container)
            && record.current.as_ref().is_some_and(|current| !self.is_assigned(current))
        {
            let undo = UndoTarget { target: previous.clone(), snapshot: held.id.clone() };
            let earlier = held.earlier.clone();
            self.restore_undo_target(undo, earlier);
        }
    }

    fn restore_undo_target(&mut self, undo: UndoTarget, earlier: Option<SnapshotId>) {
        self.retire_slot(Slot::Previous);
        let UndoTarget { target, snapshot: id } = undo;
        let container = ContainerRecord {
            id: None,
            spec_hash: self.desired_hash.clone(),
            manifest: None,
            image: None,
            digest: None,
            ..target.container
        };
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
