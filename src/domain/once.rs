//! Engines whose containers run once: what has ended is made anew, and none is made beside one that
//! runs. So what is kept is not a container but what it was made from, its *version*: a container
//! of the record without an id.

use std::sync::Arc;

use super::declared::{Image, Resources, WorkloadManifest};
use super::given::AppliedResources;
use super::lifecycle::{Slot, Workload};
use super::names::{ContainerName, SpecHash};
use super::observed::{Capabilities, Observation};
use super::plan::{Decision, plan_stop};
use super::record::{ContainerRecord, RollbackTarget, WorkloadRecord};
use super::spec_hash::{is_comparable, spec_hash};
use super::time::BootInstant;

impl Workload {
    // --- what is known -------------------------------------------------------------------------

    /// No container stands for the workload.
    pub fn has_no_container(&self) -> bool {
        self.record.current.as_ref().is_none_or(|current| current.id.is_none())
    }

    /// What a container that has ended is made anew from.
    pub fn revision_to_recreate(&self) -> Option<&ContainerRecord> {
        self.record.current.as_ref().filter(|current| current.id.is_none())
    }

    /// The next container is one of the version that was there before, and not of another one.
    pub fn recreates_same_revision(&self) -> bool {
        self.revision_to_recreate().is_some() && (self.pulling || !self.needs_update())
    }

    /// The hash of what the next container is made from.
    pub fn next_hash(&self) -> &SpecHash {
        let revision = self.revision_to_recreate().filter(|_| self.recreates_same_revision());
        revision.map_or(&self.desired_hash, |revision| &revision.spec_hash)
    }

    /// The manifest that the next container is made from: what is declared, unless it stands in for
    /// that.
    pub fn next_manifest(&self) -> &Arc<WorkloadManifest> {
        let revision = self.revision_to_recreate().filter(|revision| {
            let is_older = revision.spec_hash != self.desired_hash;
            is_older && self.recreates_same_revision()
        });
        revision.and_then(|revision| revision.manifest.as_ref()).unwrap_or(&self.record.manifest)
    }

    /// The image to pull: that of an update, where there is one to be made.
    pub fn image_to_pull(&self) -> Image {
        let update = self.needs_update();
        let manifest = if update { &self.record.manifest } else { self.next_manifest() };
        manifest.spec.image_ref()
    }

    /// The next container, under this name and not made yet.
    pub(super) fn new_container_record(&self, name: ContainerName) -> ContainerRecord {
        let record = &self.record;
        let fresh = ContainerRecord {
            name,
            id: None,
            generation: record.generation,
            rebuild: record.rebuilds_requested,
            spec_hash: self.next_hash().clone(),
            run: None,
            stable: false,
            manifest: None,
            image: None,
            image_id: None,
            resources: AppliedResources::at_creation(
                self.with_assigned_cpus(&self.next_manifest().spec.resources),
            ),
        };
        let Some(revision) = self.revision_to_recreate().filter(|_| self.recreates_same_revision())
        else {
            return fresh;
        };
        let is_old_revision = revision.spec_hash != self.desired_hash;
        ContainerRecord {
            generation: if is_old_revision { revision.generation } else { record.generation },
            rebuild: revision.rebuild,
            stable: revision.stable,
            manifest: revision.manifest.clone(),
            image: revision.image.clone(),
            image_id: revision.known_image_id().map(str::to_owned),
            ..fresh
        }
    }

    /// The current container could not be started, and there is no other way than another one.
    pub(super) fn must_recreate_after_failed_start(&self) -> bool {
        let current = self.container(Slot::Current).and_then(|current| current.id.as_ref());
        self.recreate_on_restart && current.is_some() && current == self.failed_to_start.as_ref()
    }

    /// `made` without its container, if what it was made from is known.
    fn revision_of(&self, made: &ContainerRecord) -> Option<ContainerRecord> {
        // By other rules, which an upgrade brought: it is what is declared all the same.
        let has_legacy_hash =
            !is_comparable(&made.spec_hash) && made.generation >= self.record.generation;
        let is_desired = has_legacy_hash || made.spec_hash == self.desired_hash;
        if !is_desired && made.manifest.is_none() {
            return None;
        }
        let hash = if is_desired { &self.desired_hash } else { &made.spec_hash };
        Some(ContainerRecord { id: None, spec_hash: hash.clone(), ..made.clone() })
    }

    /// The current container can be made anew once it is gone.
    pub(super) fn can_be_recreated(&self) -> bool {
        let current = self.record.current.as_ref().filter(|_| self.recreate_on_restart);
        current.is_some_and(|current| self.revision_of(current).is_some())
    }

    /// What is there fits the update to the present generation, which may go on.
    pub fn preflight_passed(&self) -> bool {
        self.preflight_generation == Some(self.record.generation)
    }

    // --- what changes --------------------------------------------------------------------------

    /// What the engine leaves to the agent is known.
    pub fn set_capabilities(&mut self, capabilities: Capabilities) {
        self.recreate_on_restart = capabilities.recreate_on_restart;
        self.agent_runs_probes = capabilities.agent_runs_probes;
    }

    /// The current container has ended and goes; one of its version is made in its place.
    pub fn retire_for_restart(&mut self) {
        let Some(current) = &self.record.current else { return };
        let revision = self.revision_of(current).filter(|_| self.recreate_on_restart);
        let is_absent = self.observed == Observation::Absent;
        self.retire_slot(Slot::Current);
        if is_absent && let Some(gone) = self.record.retired.last_mut() {
            // What the engine may have left of it goes by its name.
            gone.id = None;
        }
        self.record.current = revision;
        self.set_observation(Slot::Current, Observation::Absent);
        self.dirty = true;
    }

    /// The current container has ended and gives way to what is declared. Its version is kept to be
    /// returned to, unless it has not proved itself: then the one before it is, if there is one.
    pub fn retire_for_update(&mut self) {
        let Some(current) = &self.record.current else { return };
        let revision = self.revision_of(current).filter(|_| self.has_rollback_candidate());
        let last_exit = self.record.last_exit.take();
        if let Some(container) = revision.filter(|_| !self.is_verifying_rollout()) {
            let observed_generation = self.record.observed_generation;
            self.record.previous =
                Some(RollbackTarget { container, last_exit, observed_generation });
        }
        self.retire_slot(Slot::Current);
        self.record.stop_request = None;
        self.stop_deadline = None;
        self.record.restarts_completed = self.record.restarts_requested;
        // What the old one waited for is not what the new one waits for.
        self.record.backoff_until = None;
        self.record.backoff_exponent = 0;
        self.record.rejections = 0;
        self.record.failure_count = 0;
        self.preflight_generation = None;
        self.dirty = true;
    }

    /// A container of the workload was found that its record does not know, and stands for it from
    /// now on.
    pub fn adopt_as_current(&mut self, found: ContainerRecord) {
        if self.recreate_on_restart && !self.may_be_running(Slot::Current) {
            self.retire_for_restart();
        }
        let hash = &found.spec_hash;
        let is_other = |revision: &ContainerRecord| revision.spec_hash != *hash;
        if self.revision_to_recreate().is_some_and(is_other) {
            self.retire_for_update();
        }
        let previous = self.record.previous.as_ref().map(|previous| &previous.container);
        let is_rollback_target = previous.is_some_and(|p| p.id.is_none() && p.spec_hash == *hash);
        if self.has_no_container() && is_rollback_target && *hash != self.desired_hash {
            self.roll_back();
        }
        let revision = self.revision_to_recreate().cloned();
        self.retire_slot(Slot::Current);
        let rebuild = revision.as_ref().map_or(found.rebuild, |revision| revision.rebuild);
        self.record.current = Some(ContainerRecord { rebuild, ..found });
        self.set_observation(Slot::Current, Observation::Unknown);
        if let Some(revision) = revision {
            self.inherit_revision(revision);
        }
        self.record.last_exit = None;
    }

    /// The new container is of this version.
    pub(super) fn inherit_revision(&mut self, revision: ContainerRecord) {
        let Some(current) = &mut self.record.current else { return };
        let created_for =
            |container: &ContainerRecord| (container.spec_hash.clone(), container.rebuild);
        if created_for(current) == created_for(&revision) {
            current.stable |= revision.stable;
            current.manifest = revision.manifest;
            current.image = revision.image;
        }
    }
}

impl WorkloadRecord {
    /// Forgets what there is no container of, and nothing that it could be made from. The hash of
    /// what is declared.
    pub(super) fn drop_unrecoverable_revisions(&mut self) -> SpecHash {
        let desired_hash = spec_hash(&self.manifest);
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

    /// Made by the rules of a version before, and as it is declared: it is called by those of now,
    /// so that an upgrade changes nothing of what runs.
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

    /// Something else is about to be declared: what was made from what is declared now keeps the
    /// name of its image, and where it may have to be made anew (`whole`) all of it.
    pub fn preserve_revisions(&mut self, new: &WorkloadManifest, keep_manifest: bool) {
        let old_image = &self.manifest.spec.image;
        let image = (new.spec.image != *old_image).then(|| old_image.clone());
        let (old, new) = (spec_hash(&self.manifest), spec_hash(new));
        let generation = self.generation;
        let previous = self.previous.as_mut().map(|previous| &mut previous.container);
        // What is being made may come to stand for the workload all the same.
        for container in self.current.iter_mut().chain(&mut self.next).chain(previous) {
            let has_legacy_hash =
                !is_comparable(&container.spec_hash) && container.generation >= generation;
            if container.spec_hash == new {
                (container.manifest, container.image) = (None, None);
            } else if (container.spec_hash == old || has_legacy_hash) && old != new {
                if keep_manifest && container.manifest.is_none() {
                    container.manifest = Some(self.manifest.clone());
                }
                container.image = container.image.take().or_else(|| image.clone());
            }
        }
    }
}

/// An update: pull, look whether all is there, stop the old container, and only then make the new
/// one. What was the old one made from is kept until the new one has proved itself.
pub(super) fn plan_update(workload: &Workload, now: BootInstant) -> Decision {
    let next_exists = workload.record.next.as_ref().is_some_and(|next| next.id.is_some());
    if next_exists {
        // Somebody else's, beside the one that stands for the workload.
        return plan_stop(workload, Slot::Next, now).unwrap_or(Decision::Retire(Slot::Next));
    }
    if workload.rebuild_pending() && workload.must_pull_before_create() {
        // Whatever ended stays as it is if nothing comes of it.
        return Decision::Pull;
    }
    if !workload.may_be_running(Slot::Current) && !workload.has_rollback_candidate() {
        // It never proved itself, and has ended: the new one is tried like a first one.
        return Decision::Retire(Slot::Current);
    }
    if workload.previous_matches_desired() {
        return plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RollBack);
    }
    if workload.must_pull_before_create() {
        return Decision::Pull;
    }
    if !workload.preflight_passed() {
        return Decision::Preflight;
    }
    plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RetireForUpdate)
}
