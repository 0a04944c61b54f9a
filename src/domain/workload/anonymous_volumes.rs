//! Tracks a workload's anonymous volumes, and decides which of them are deleted with the workload.

use super::{Slot, Workload};
use crate::domain::ids::Source;
use crate::domain::record::Desired;
use crate::domain::runtime::ContainerDetails;
use crate::domain::runtime::anonymous_volume::{
    VolumeCleanup, VolumeOwner, has_compose_name, normalize,
};
use crate::domain::runtime::inventory::volume_prefix;
use crate::domain::spec::MountSource;

impl Workload {
    /// Returns true if the workload is a `bargee run --rm` job.
    pub fn is_auto_removed(&self) -> bool {
        self.record.one_off.is_some_and(|one_off| one_off.auto_remove)
    }

    /// Returns true if the workload is a `bargee run --rm` job that has anonymous volumes, or a
    /// container whose volumes are not known yet.
    pub fn may_have_temporary_volumes(&self) -> bool {
        let is_unknown = |slot| self.container(slot).is_some() && self.details(slot).is_none();
        self.is_auto_removed()
            && (!self.record.anonymous_volumes.is_empty()
                || is_unknown(Slot::Current)
                || is_unknown(Slot::Next))
    }

    /// Identifies the volumes that may be deleted with the workload: its anonymous volumes, and
    /// after `bargee controlplane delete --volumes` also its named volumes.
    pub fn volume_owner(&self) -> VolumeOwner {
        let owner = VolumeOwner::new(self.key(), self.is_auto_removed().then_some(self.uid()))
            .with_compose(&self.record.manifest, &self.record.anonymous_volumes);
        if self.record.source != Source::ControlPlane || !self.record.remove_volumes {
            return owner;
        }
        let prefix = volume_prefix(&self.key().application);
        let named =
            self.record.manifest.spec.mounts.iter().filter_map(|mount| match &mount.source {
                MountSource::Volume(name) => Some(format!("{prefix}{name}")),
                MountSource::Host { .. } => None,
            });
        owner.with_named(named.collect())
    }

    /// Returns true if the workload must not start for the first time before `alternate`, which has
    /// its alternate name, is gone. Until then, `alternate` may write to the volumes that the
    /// workload takes over. A pruned one is removed only after the release, so it only has to stop.
    pub fn takes_over_from(&self, alternate: &Self) -> bool {
        let manifest = &alternate.record.manifest;
        // A manifest from an older agent does not say which Compose service it belongs to.
        let may_be_same_service =
            manifest.spec.compose.is_none() && alternate.has_anonymous_volumes();
        let shares_volumes = self.record.manifest.is_alternate_of(manifest) || may_be_same_service;
        if !alternate.is_being_pruned() {
            return !self.ran_before()
                && (alternate.record.desired == Desired::Deleted || shares_volumes);
        }
        // The alternate stops only once this workload is ready to start.
        let stays_down =
            self.waits_for_release() || self.awaits_return() || self.is_stopped_by_release();
        shares_volumes
            && !stays_down
            && !self.is_alive()
            && (alternate.record.desired == Desired::Running || alternate.is_alive())
    }

    /// Returns true if a release prunes the workload, and its removal has not been requested yet.
    pub fn is_being_pruned(&self) -> bool {
        self.record.desired != Desired::Deleted
            && self.record.assignment.as_ref().map_or(self.is_pruned(), |it| it.pruned)
    }

    /// Returns true if the workload has an image's volume, or an anonymous one of a Compose file.
    pub fn has_anonymous_volumes(&self) -> bool {
        let prefix = volume_prefix(&self.key().application);
        !self.record.anonymous_volumes.is_empty()
            || self.record.manifest.spec.mounts.iter().any(|mount| {
                let name = mount.volume_name(&prefix);
                name.is_some_and(|name| has_compose_name(&name, &mount.target))
            })
    }

    /// Records the image `VOLUME` paths at which an inspected container has a volume.
    pub(super) fn record_anonymous_volumes(&mut self, details: &ContainerDetails) {
        for path in &details.anonymous_volumes {
            // A named volume of the manifest can have a name that looks like an anonymous one's.
            let mut mounts = self.record.manifest.spec.mounts.iter();
            let is_declared = mounts.any(|mount| normalize(&mount.target) == *path);
            if !is_declared && !self.record.anonymous_volumes.contains(path) {
                self.record.edit().anonymous_volumes.insert(path.clone());
            }
        }
    }

    /// Returns which anonymous volumes must still be deleted to finish the workload's removal.
    pub fn pending_volume_cleanup(&self) -> Option<VolumeCleanup> {
        let wanted = if self.record.remove_volumes || self.is_auto_removed() {
            Some(VolumeCleanup::All)
        } else {
            (!self.record.anonymous_volumes.is_empty()).then_some(VolumeCleanup::Empty)
        };
        wanted.filter(|_| wanted != self.cleanup.volumes_removed)
    }

    /// Records that the workload's volumes which `cleanup` selects were deleted, or that the agent
    /// has given up deleting them.
    pub fn on_volume_cleanup_done(&mut self, cleanup: VolumeCleanup) {
        self.cleanup.volumes_removed = Some(cleanup);
    }
}
