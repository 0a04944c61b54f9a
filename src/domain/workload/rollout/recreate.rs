//! Restarts that create a new container. They are needed on engines that cannot start an exited
//! container again, such as containerd's CRI, and on other engines if the second start of a
//! container would differ from its first.
//!
//! The old container is stopped and queued for removal before the new one is created. To remember
//! what to create in the meantime, the workload's record keeps a *revision*: a `ContainerRecord`
//! without a container ID.

use std::sync::Arc;

use crate::domain::ids::{ContainerName, SpecHash};
use crate::domain::record::{
    AppliedResources, Backoff, ContainerRecord, RollbackTarget, WorkloadRecord,
};
use crate::domain::runtime::{ContainerState, Observation};
use crate::domain::spec::hash::is_comparable;
use crate::domain::spec::{Resources, WorkloadManifest};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

impl Workload {
    /// Returns true if the workload has no current container on the engine.
    pub fn has_no_container(&self) -> bool {
        self.record.current.as_ref().is_none_or(|current| current.id.is_none())
    }

    /// Returns the saved spec from which to recreate the workload's container, if the exited
    /// container has been removed.
    pub fn revision_to_recreate(&self) -> Option<&ContainerRecord> {
        self.record.current.as_ref().filter(|current| current.id.is_none())
    }

    /// Returns true if the next container to be created has the same spec as the workload's removed
    /// one, and is not an update.
    pub fn recreates_same_revision(&self) -> bool {
        self.revision_to_recreate().is_some() && (self.is_pulling() || !self.needs_update())
    }

    /// Returns the saved spec of the workload's removed container, if the next container to be
    /// created recreates it.
    pub(in crate::domain::workload) fn next_revision(&self) -> Option<&ContainerRecord> {
        self.revision_to_recreate().filter(|_| self.recreates_same_revision())
    }

    /// Returns the spec hash of the next container to be created.
    pub fn next_hash(&self) -> &SpecHash {
        self.next_revision().map_or(&self.desired_hash, |revision| &revision.spec_hash)
    }

    /// Returns the manifest for the next container: the desired one, unless an older revision is
    /// being recreated in its place.
    pub fn next_manifest(&self) -> &Arc<WorkloadManifest> {
        let older = self.next_revision().filter(|revision| revision.spec_hash != self.desired_hash);
        older.and_then(|revision| revision.manifest.as_ref()).unwrap_or(&self.record.manifest)
    }

    /// Returns the record for the workload's new container, which will be created under `name`.
    pub fn new_container_record(&self, name: ContainerName) -> ContainerRecord {
        let record = &self.record;
        let limits = self.next_limits();
        let takes_over = record.observed_generation == 0
            && record.manifest.takes_over_snapshot_data()
            && !record.pulls_image();
        let keeps_image = record.revision.digest.is_some()
            || self.has_no_container()
                && (takes_over || record.observed_generation == record.generation);
        let fresh = ContainerRecord {
            // A container that has a digest, or that replaces a lost one or another replica, keeps
            // the image even if its tag has moved.
            image_id: record.revision.image_id.clone().filter(|_| keeps_image),
            resources: AppliedResources::at_creation(limits),
            ..ContainerRecord::new(name, record.generation, self.next_hash().clone())
        };
        let Some(revision) = self.next_revision() else {
            return fresh;
        };
        let is_old_revision = revision.spec_hash != self.desired_hash;
        ContainerRecord {
            generation: if is_old_revision { revision.generation } else { record.generation },
            stable: revision.stable,
            manifest: revision.manifest.clone(),
            digest: revision.digest.clone(),
            image: revision.image.clone(),
            repo_digest: revision.repo_digest.clone(),
            image_id: revision.known_image_id().map(str::to_owned),
            ..fresh
        }
    }

    /// Returns true if the current container failed to start and must be recreated, because the
    /// engine cannot start it a second time.
    pub fn must_recreate_after_failed_start(&self, context: Context) -> bool {
        context.engine.recreate_on_restart && self.failed_to_start(Slot::Current)
    }

    fn failed_to_start(&self, slot: Slot) -> bool {
        self.container_id(slot).is_some_and(|id| self.restart.failed_to_start.as_ref() == Some(id))
    }

    /// Returns true if the container in `slot` must be recreated, because a second start would
    /// behave differently from the start of a new container. Returns false if the container's
    /// manifest is no longer known.
    pub fn restart_would_differ(&self, slot: Slot, context: Context) -> bool {
        let Some((container, manifest)) = self.container(slot).zip(self.manifest_of(slot)) else {
            return false;
        };
        let (spec, failed) = (&manifest.spec, self.failed_to_start(slot));
        let has_run = container.run.is_some()
            || self.details(slot).is_some_and(|details| details.started_at_ns != 0);
        // A tmpfs loses its mode when its container is restarted. The first start creates a missing
        // mount point with mode 0755, even if that start fails later. On further starts, runc gives
        // the tmpfs the mode of that mount point.
        let loses_tmpfs_mode = !spec.security_context.tmpfs.is_empty();
        // Some engines fix device numbers and auto-assigned host ports when they create a
        // container. Both can go stale: device numbers change after replugging or a reboot, and
        // another process can take the port.
        let has_stale_binding = context.engine.binds_host_at_create
            && (!spec.security_context.devices.is_empty()
                || failed && spec.ports.iter().any(|port| port.host_port.is_none()));
        // A directory of links to devices may have other links by now.
        let has_stale_links = self.details(slot).is_some_and(|details| details.has_linked_devices);
        let differs =
            (has_run || failed) && (loses_tmpfs_mode || has_stale_binding || has_stale_links);
        // A scheduled job's container may wait for days. A reboot ends its pod on containerd, and a
        // power cut can destroy files that the engine has not synced.
        let predates_boot = self.cron().is_some() && !has_run && self.has_rebooted(context);
        let keeps_failing = slot == Slot::Current && self.has_failed_too_many_restarts();
        (differs || predates_boot || keeps_failing || self.has_lost_namespace(slot))
            && self.revision_of(container).is_some()
    }

    /// Returns true if the next start of the workload must use a new container.
    pub(in crate::domain::workload) fn recreates_on_restart(&self, context: Context) -> bool {
        context.engine.recreate_on_restart || self.restart_would_differ(Slot::Current, context)
    }

    /// Returns true if a rollback would create a new container instead of restarting the old one.
    pub fn recreates_on_rollback(&self, context: Context) -> bool {
        let previous = self.record.previous.as_ref();
        context.engine.recreate_on_restart
            || previous.is_some_and(|previous| previous.container.id.is_none())
    }

    /// Returns true if an update saves the old revision for a rollback instead of keeping the old
    /// container.
    pub fn updates_without_old_container(&self, context: Context) -> bool {
        context.engine.recreate_on_restart
            || self.revision_to_recreate().is_some()
            || self.is_absent(Slot::Current)
    }

    /// Returns the record of `container` without its ID, from which it can be recreated, or `None`
    /// if its manifest is no longer known.
    pub(super) fn revision_of(&self, container: &ContainerRecord) -> Option<ContainerRecord> {
        // A spec hash from an older agent version cannot be compared, so use the generation to
        // recognize the desired revision.
        let has_legacy_hash =
            !is_comparable(&container.spec_hash) && container.generation >= self.record.generation;
        let is_desired = has_legacy_hash || container.spec_hash == self.desired_hash;
        if !is_desired && container.manifest.is_none() {
            return None;
        }
        let hash = if is_desired { &self.desired_hash } else { &container.spec_hash };
        Some(ContainerRecord { id: None, spec_hash: hash.clone(), ..container.clone() })
    }

    /// Returns true if an update does not keep the current container, but the container's manifest
    /// is known, so it can be recreated after removal.
    pub(super) fn can_be_recreated(&self, context: Context) -> bool {
        let is_removed = self.updates_without_old_container(context) || self.removes_first();
        let current = self.record.current.as_ref().filter(|_| is_removed);
        current.is_some_and(|current| self.revision_of(current).is_some())
    }

    /// Returns true if the current container predates a pending or failed update and its manifest
    /// is known, so that the old version can be recreated if the container is lost.
    pub fn keeps_old_revision(&self) -> bool {
        let Some(current) = &self.record.current else { return false };
        current.spec_hash != self.desired_hash && self.revision_of(current).is_some()
    }

    /// Queues the exited current container for removal, and keeps its spec so that an identical
    /// container can be created.
    pub fn retire_for_restart(&mut self, context: Context) {
        let is_damaged = self.is_in_state(Slot::Current, &ContainerState::Damaged);
        self.retire_current(
            is_damaged || self.recreates_on_restart(context) || self.keeps_old_revision(),
        );
    }

    /// Queues the current container for removal. With `keep_revision`, the next container gets the
    /// same manifest and image.
    pub(in crate::domain::workload) fn retire_current(&mut self, keep_revision: bool) {
        let Some(current) = &self.record.current else { return };
        let revision = self.revision_of(current).filter(|_| keep_revision);
        let is_absent = self.is_absent(Slot::Current);
        self.retire_slot(Slot::Current);
        if is_absent && let Some(gone) = self.record.edit().retired.last_mut() {
            // The engine no longer knows the container's ID, so use the container's name to find
            // anything that is left to remove.
            gone.id = None;
        }
        self.record.edit().current = revision;
        self.set_observation(Slot::Current, Observation::Absent);
    }

    /// Queues the workload's exited container for removal, so that a container with the new spec
    /// can be created. The old spec is saved for rollback if the old container had become stable.
    /// Otherwise any earlier rollback target is kept.
    pub fn retire_for_update(&mut self, context: Context) {
        let Some(current) = &self.record.current else { return };
        let revision = self.revision_of(current).filter(|_| self.has_rollback_candidate(context));
        let last_exit = self.record.edit().runs.last_exit.take();
        if let Some(container) = revision.filter(|_| !self.is_verifying_rollout()) {
            let observed_generation = self.record.observed_generation;
            self.record.edit().previous =
                Some(Box::new(RollbackTarget { container, last_exit, observed_generation }));
        }
        self.retire_slot(Slot::Current);
        self.clear_stop();
        self.complete_restart();
        // The old revision's backoff does not apply to the new revision.
        self.record.edit().backoff = Backoff::default();
        self.rollout.reset_checks();
    }

    /// Copies the stable flag, manifest and image from `revision`, the saved record of a removed
    /// container, to the current container if that was recreated from it.
    pub(in crate::domain::workload) fn inherit_revision(&mut self, revision: ContainerRecord) {
        let Some(current) = self.edit_container(Slot::Current) else { return };
        if current.spec_hash == revision.spec_hash {
            current.stable |= revision.stable;
            current.manifest = revision.manifest;
            current.digest = revision.digest;
            current.image = revision.image;
            current.repo_digest = revision.repo_digest;
        }
    }
}

impl WorkloadRecord {
    /// Drops the record of the workload's current or rollback container if the container no longer
    /// exists and no manifest is saved to recreate it from. Returns the spec hash of the desired
    /// manifest.
    pub(crate) fn drop_unrecoverable_revisions(&mut self) -> SpecHash {
        let desired_hash = self.desired_hash();
        self.upgrade_spec_hash(&desired_hash);
        let is_lost = |container: &ContainerRecord| {
            container.id.is_none()
                && container.manifest.is_none()
                && container.spec_hash != desired_hash
        };
        self.current.take_if(|current| is_lost(current));
        self.previous.take_if(|previous| is_lost(&previous.container));
        desired_hash
    }

    /// Replaces a spec hash computed by an older agent version with the current one, if the
    /// container matches the desired manifest. This keeps an agent upgrade from recreating
    /// containers.
    fn upgrade_spec_hash(&mut self, desired_hash: &SpecHash) {
        let is_up_to_date = self.observed_generation == self.generation;
        let limits = &self.manifest.spec.resources;
        if let Some(current) = &mut self.current
            && !is_comparable(&current.spec_hash)
            && (is_up_to_date || current.generation >= self.generation)
        {
            current.spec_hash = desired_hash.clone();
            current.resources =
                AppliedResources::at_creation(Resources { cpu_bind: false, ..limits.clone() });
        }
    }
}
