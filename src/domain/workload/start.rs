//! Prepares the creation and the start of a workload's containers, and handles the results.

use std::sync::Arc;

use crate::domain::ids::{ContainerId, ContainerName, WorkloadKey};
use crate::domain::protocol::OperationKind;
use crate::domain::record::{ContainerRecord, ResourceUpdate};
use crate::domain::runtime::{
    ContainerDetails, ContainerState, EngineError, EngineErrorKind, Observation, PullErrorReason,
};
use crate::domain::spec::{SecretKey, WorkloadManifest};
use crate::domain::status::Blocker;
use crate::domain::time::Millis;
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// The reconciler's next step after the engine failed to create a workload's container.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FollowUp {
    /// The image is missing and must be pulled.
    Pull,
    /// The engine's containers must be listed, because one may exist that is missing from the
    /// workload's record.
    Relist,
}

impl Workload {
    /// Returns the external condition that keeps the workload from starting, if any.
    pub fn blocked_on(&self) -> Option<&Blocker> {
        self.blocked_on.as_deref()
    }

    /// Returns true if the workload is waiting for a host path, a volume or the value of a secret,
    /// or for the device's policy to allow its container.
    pub fn awaits_host_path(&self) -> bool {
        matches!(
            self.blocked_on(),
            Some(
                Blocker::HostPath(_)
                    | Blocker::Volume(_)
                    | Blocker::DataInUse(_)
                    | Blocker::Policy(_)
                    | Blocker::Secret(_)
            )
        )
    }

    /// Records the external condition that keeps the workload from starting, or that it has cleared.
    pub fn block(&mut self, condition: Option<Blocker>) {
        self.blocked_on = condition.map(Box::new);
    }

    /// Records that all host paths which the container needs exist.
    pub fn on_host_paths_found(&mut self) {
        self.blocked_on = None;
    }

    /// Records the container that is about to be created, and returns its description. A name that
    /// is already reserved is used again.
    pub fn prepare_create(
        &mut self,
        new_name: impl FnOnce(&WorkloadKey) -> ContainerName,
        gpus: Box<[String]>,
        context: Context,
    ) -> ContainerRecord {
        let reserved = self.record.next.as_ref().map(|next| next.name.clone());
        let name = reserved.unwrap_or_else(|| new_name(self.key()));
        let new = ContainerRecord { gpus, ..self.new_container_record(name) };
        if let Some(next) = &mut self.record.edit_without_saving().next {
            // The image and limits are saved with the container's ID. An agent that crashes before
            // then removes the container when it replays the journal.
            next.image_id.clone_from(&new.image_id);
            next.resources = new.resources.clone();
            next.gpus.clone_from(&new.gpus);
            if next.generation != new.generation
                && let Some(next) = self.edit_container(Slot::Next)
            {
                next.generation = new.generation;
            }
        } else {
            self.record.edit().next = Some(Box::new(new.clone()));
            // The container name was just generated, so no container can have it yet.
            self.set_observation(Slot::Next, Observation::Absent);
        }
        self.record_boot(context);
        self.keep_journal_entry(&new.name);
        new
    }

    /// Returns the manifest to create the next container from, including its assigned CPUs and
    /// `gpus`.
    pub fn manifest_for_create(&self, gpus: &[String]) -> Arc<WorkloadManifest> {
        let mut manifest = self.next_manifest().with_gpus(gpus);
        if self.assigned_cpus.is_some() || self.held_limits(self.next_hash()).is_some() {
            Arc::make_mut(&mut manifest).spec.resources = self.next_limits();
        }
        manifest
    }

    /// Records that the engine has created the workload's new container.
    pub fn on_created(&mut self, id: ContainerId) {
        let Some(next) = self.edit_container(Slot::Next) else { return };
        next.id = Some(id.clone());
        let name = next.name.clone();
        self.confirm_create(Slot::Next, name);
        self.names.conflict = false;
        self.restart.may_be_damaged = false;
        self.forget_pull_failure();
        self.blocked_on = None;
        let details = ContainerDetails::new(id.clone(), ContainerState::Created);
        self.set_observation(Slot::Next, Observation::Present(Box::new(details)));
        self.promote_if_created();
        // If the container shares another container's namespace, inspect it, because only
        // its labels identify which namespace it joined. A scheduled job must learn its image.
        let needs_inspect = !self.namespace_owners.is_empty() || self.cron().is_some();
        if let Some(slot) = self.slot_of(&id).filter(|_| needs_inspect) {
            self.mark_stale(slot);
        }
    }

    /// Handles a failed container create, or the failure of a check that precedes it, such as of
    /// host paths.
    pub fn on_create_failed(&mut self, error: &EngineError, context: Context) -> Option<FollowUp> {
        match error.kind {
            kind if kind.is_result_unknown() => {
                self.block_if_hung_on_host_path(error);
                // The engine may still complete the container create, even while the container is
                // inspected.
                self.mark_create_unconfirmed();
                self.inspect_later(Slot::Next, context);
            }
            // The desired state changed during the container create, so the failure must not count
            // against the newer spec.
            _ if self.is_superseded(Slot::Next) => self.mark_stale(Slot::Next),
            EngineErrorKind::ImageNotFound => return self.on_image_not_found(context),
            EngineErrorKind::Pull(PullErrorReason::NotTrusted) => {
                self.fail_for_image(&error.object, error, context)
            }
            EngineErrorKind::NameConflict => return self.on_name_conflict(error, context),
            EngineErrorKind::HostPathSlow => self.wait_for_host_path(error, context),
            EngineErrorKind::HostPath
            | EngineErrorKind::VolumeNotFound
            | EngineErrorKind::PolicyViolation
            | EngineErrorKind::SecretMissing
            | EngineErrorKind::DataInUse => self.on_host_path_missing(error, context),
            // The create failed because the engine needs a restart, so an update waits for that
            // restart instead of failing.
            EngineErrorKind::RestartRequired if self.record.one_off.is_none() => {
                self.release_reserved_name()
            }
            EngineErrorKind::InvalidSpec => self.fail_before_create(error, context),
            // Some engines return an error even though they created the container, so inspect it.
            _ => {
                self.mark_stale(Slot::Next);
                self.on_attempt_failed(Slot::Next, error, context);
            }
        }
        None
    }

    /// Counts a failed attempt to start the workload that certainly did not create a container.
    pub(super) fn fail_before_create(&mut self, error: &EngineError, context: Context) {
        self.release_reserved_name();
        self.on_attempt_failed(Slot::Next, error, context);
    }

    /// Handles a host path or volume that is missing, in use or forbidden. A workload normally
    /// waits. An update fails instead, because the old revision can keep the service running.
    fn on_host_path_missing(&mut self, error: &EngineError, context: Context) {
        self.blocked_on = None;
        if self.record.one_off.is_some() && !self.ran_before() {
            return self.fail_before_create(error, context);
        }
        if self.needs_update() && !self.recreates_same_revision() {
            return self.fail_update(error.into(), context);
        }
        if self.can_roll_back() {
            return self.fail_verification(error.into(), context);
        }
        self.wait_for_host_path(error, context);
    }

    /// Shows the host path as the reason if an engine call was abandoned because the path hangs.
    fn block_if_hung_on_host_path(&mut self, error: &EngineError) {
        if error.kind == EngineErrorKind::Timeout && error.is_host_fault {
            self.block(Some(Blocker::HostPath(format!("{}: {}", error.object, error.message))));
        }
    }

    fn wait_for_host_path(&mut self, error: &EngineError, context: Context) {
        self.release_reserved_name();
        let secret = SecretKey::parse(&format!("{}/{}", self.key().application, error.object));
        self.block(Some(match (error.kind, secret) {
            (EngineErrorKind::SecretMissing, Ok(key)) => Blocker::Secret(key),
            (EngineErrorKind::VolumeNotFound, _) => Blocker::Volume(error.object.clone()),
            (EngineErrorKind::DataInUse, _) => Blocker::DataInUse(error.message.clone()),
            (EngineErrorKind::PolicyViolation, _) => Blocker::Policy(error.message.clone()),
            _ => Blocker::HostPath(format!("{}: {}", error.object, error.message)),
        }));
        self.postpone_until(context.now.instant + Millis(limits::HOST_PATH_POLL_INTERVAL_MS));
    }

    /// Records that one of the workload's containers is about to be started, and returns the engine
    /// call to make. `slot` says which container, such as the current one or its replacement.
    pub fn prepare_start(&mut self, slot: Slot, context: Context) -> Option<OperationKind> {
        let id = self.container_id(slot)?.clone();
        let manifest = self.manifest_of(slot).map(|it| it.with_gpus(self.gpus_of(slot)));
        self.note_data_may_change();
        self.record_boot(context);
        self.observed.start_event_received = false;
        self.observed.start_calls_ms = [context.now.wall_ms, self.observed.start_calls_ms[0]];
        self.observed.last_seen_running = Some(id.clone());
        let update = self.limits_for_start(slot);
        if let Some(update) = &update {
            self.mark_limits_unconfirmed(slot, update.to.clone());
        }
        Some(OperationKind::Start(id, manifest, update.map(Box::new)))
    }

    /// Returns true if `details` shows that starting the given container of the workload took
    /// effect. Engines have been seen to report success without starting the container. `slot` says
    /// which container, such as the current one or its replacement.
    pub fn has_started(&self, slot: Slot, details: &ContainerDetails) -> bool {
        let run = self.container(slot).and_then(|container| container.run.as_ref());
        details.state.is_live() || details.started_at_ns != run.map_or(0, |run| run.started_at_ns)
    }

    /// Handles a container start that the engine reported as successful. `applied` has the resource
    /// limits that were sent with the start.
    pub fn on_started(
        &mut self,
        slot: Slot,
        details: ContainerDetails,
        applied: Option<ResourceUpdate>,
        context: Context,
    ) {
        let id = details.id.clone();
        if !self.has_started(slot, &details) {
            let text = "the engine reported a successful start, but the container did not run";
            let error =
                EngineError::new(EngineErrorKind::Transient, "start container", id.as_str(), text);
            self.observe(slot, details, context);
            return self.on_start_failed(slot, &error, context);
        }
        self.blocked_on = None;
        self.end_engine_restart_wait(slot);
        if slot == Slot::Current {
            self.verify_start_in_place();
        }
        self.observe(slot, details, context);
        // On engines that recreate containers to restart them, a container gets its resource limits
        // at creation. Later changes are applied while it runs.
        if let Some(slot) = self.slot_of(&id).filter(|_| !context.engine.recreate_on_restart) {
            self.on_resize_applied(slot, applied);
        }
    }

    /// Handles a failed start of one of the workload's containers. `slot` says which container,
    /// such as the current one or its replacement.
    pub fn on_start_failed(&mut self, slot: Slot, error: &EngineError, context: Context) {
        match error.kind {
            kind if kind.is_result_unknown() => {
                self.block_if_hung_on_host_path(error);
                return self.inspect_later(slot, context);
            }
            // The desired state changed during the container start, so the failure must not count
            // against the newer spec.
            _ if self.is_superseded(slot) => return self.mark_stale(slot),
            EngineErrorKind::HostPathSlow => return self.wait_for_host_path(error, context),
            EngineErrorKind::HostPath
            | EngineErrorKind::PolicyViolation
            | EngineErrorKind::SecretMissing
            | EngineErrorKind::DataInUse => {
                return self.on_host_path_missing(error, context);
            }
            // Host paths are checked before the start call, so they exist now.
            _ => self.on_host_paths_found(),
        }
        if error.kind == EngineErrorKind::ContainerNotFound {
            return self.mark_stale(slot);
        }
        if error.kind == EngineErrorKind::RestartRequired && self.record.one_off.is_none() {
            // The start failed because the engine needs a restart, so an update waits for that
            // restart instead of failing. The container did not run, so an earlier exit must not
            // fail the update either.
            self.observed.last_seen_running = None;
            return;
        }
        self.restart.failed_to_start = self.container_id(slot).cloned();
        // After a reboot, `replace_if_damaged` decides about the container instead.
        self.restart.start_failure_may_be_in_container =
            !error.is_host_fault && !self.restart.may_be_damaged;
        match error.kind {
            // The container's network was removed. Only a new container can be attached to a new
            // network.
            EngineErrorKind::NetworkNotFound
                if slot == Slot::Current && !context.engine.recreate_on_restart =>
            {
                self.retire_current(self.keeps_old_revision())
            }
            // The container is in a state that cannot be started, such as paused or partly removed.
            // Inspect it to find out which.
            EngineErrorKind::Conflict => self.mark_stale(slot),
            _ => {}
        }
        self.on_attempt_failed(slot, error, context);
    }

    /// Handles an image pull, create or start that failed with a definite error for one of the
    /// workload's containers. `slot` says which container, such as the current one or its
    /// replacement.
    pub(super) fn on_attempt_failed(&mut self, slot: Slot, error: &EngineError, context: Context) {
        let recreates = self.recreates_same_revision();
        if slot == Slot::Next && self.needs_update() && !recreates {
            return self.fail_update(error.into(), context);
        }
        if self.can_roll_back() && (slot == Slot::Current || self.has_no_container()) {
            return self.fail_verification(error.into(), context);
        }
        if self.awaits_host_path() {
            // The attempt failed for another reason, which the status must show.
            self.on_host_paths_found();
        }
        let backoff = &mut self.record.edit().backoff;
        let is_rejected = error.kind == EngineErrorKind::InvalidSpec;
        backoff.failures = backoff.failures.saturating_add(1);
        backoff.rejections = if is_rejected { backoff.rejections.saturating_add(1) } else { 0 };
        self.record_error(error.to_string(), context);
        self.keep_after_failed_start(context);
        if !self.finish_failed_one_off(slot, error) {
            self.back_off(context);
        }
    }

    /// Cancels the backoff after a failed container start, because the cause may be gone. Returns
    /// true if there was a backoff to cancel.
    pub fn retry_failed_start(&mut self) -> bool {
        let backoff = &self.record.backoff;
        let retries = backoff.failures > 0 && backoff.rejections == 0 && backoff.until.is_some();
        if retries {
            self.record.edit().backoff.until = None;
        }
        retries
    }
}
