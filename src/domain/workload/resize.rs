//! Changes a container's resource limits in place, without recreating it. A running container is
//! resized immediately, and a stopped one before its next start.

use std::sync::Arc;

use crate::domain::message::Message;
use crate::domain::protocol::OperationKind;
use crate::domain::record::{AppliedResources, ContainerRecord, Fallback, ResourceUpdate};
use crate::domain::runtime::{ContainerState, EngineError, EngineErrorKind};
use crate::domain::spec::Resources;
use crate::domain::status::RejectedResize;
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::restart::backoff;
use crate::domain::workload::{InFlightKind, Slot, Workload};

impl Workload {
    /// Returns the resource limits that `container` should have. A container keeps its existing
    /// limits if it was created from a different spec than the desired one, or if the engine
    /// rejected the desired limits.
    fn desired_limits_for(&self, container: &ContainerRecord) -> Resources {
        let limits = if self.is_desired_spec(&container.spec_hash) {
            &self.record.manifest.spec.resources
        } else {
            &container.resources.limits
        };
        self.with_assigned_cpus(self.held_limits(&container.spec_hash).unwrap_or(limits))
    }

    /// Returns the resource limits with which the next container is created.
    pub(super) fn next_limits(&self) -> Resources {
        let held = self.held_limits(self.next_hash());
        self.with_assigned_cpus(held.unwrap_or(&self.next_manifest().spec.resources))
    }

    /// Returns the resource limits that the workload should have now.
    pub fn limits(&self) -> Resources {
        match self.container(Slot::Current) {
            Some(container) => self.desired_limits_for(container),
            None => self.with_assigned_cpus(&self.record.manifest.spec.resources),
        }
    }

    /// Records that the running container's resource limits are about to be changed in place, and
    /// returns the engine call to make.
    pub fn prepare_resize(&mut self) -> Option<OperationKind> {
        let update = self.pending_resize(Slot::Current)?;
        let id = self.details(Slot::Current)?.id.clone();
        self.mark_limits_unconfirmed(Slot::Current, update.to.clone());
        Some(OperationKind::Resize(id, Box::new(update)))
    }

    /// Returns the CPUs assigned to the workload, or `None` if it may use all CPUs.
    pub fn assigned_cpus(&self) -> Option<&str> {
        self.assigned_cpus.as_deref()
    }

    /// Assigns CPUs to the workload, and returns true if they differ from those it had.
    pub fn assign_cpus(&mut self, cpus: Option<Arc<str>>) -> bool {
        std::mem::replace(&mut self.assigned_cpus, cpus) != self.assigned_cpus
    }

    /// Records that the resource limits `sent` are about to be applied to one of the workload's
    /// containers. Its actual limits are unknown until the engine responds. `slot` says which
    /// container, such as the current one or its replacement.
    pub(super) fn mark_limits_unconfirmed(&mut self, slot: Slot, sent: Resources) {
        if let Some(container) = self.edit_container(slot) {
            container.resources.resized = true;
            container.resources.unconfirmed = Some(Box::new(sent));
        }
    }

    /// Forces the current container's limits to be applied again, because they were changed outside
    /// the agent.
    pub fn invalidate_limits(&mut self) {
        // Rewrite the workload's record in any case, because the resource limits in the stored row
        // may be the ones that are wrong.
        let Some(current) = &mut self.record.edit().current else { return };
        let any = Resources {
            cpus_milli: Some(0),
            memory_bytes: Some(0),
            memory_reservation_bytes: Some(0),
            cpuset: Some(String::new()),
            ..current.resources.limits.clone()
        };
        current.resources.retry_at = None;
        self.mark_limits_unconfirmed(Slot::Current, any);
    }

    /// Returns `limits` with the cpuset that the agent assigned to the workload, unless the
    /// manifest sets its own.
    pub(super) fn with_assigned_cpus(&self, limits: &Resources) -> Resources {
        let assigned =
            self.assigned_cpus().filter(|_| self.record.manifest.spec.resources.cpuset.is_none());
        let cpuset = assigned.or(limits.cpuset.as_deref()).map(str::to_owned);
        Resources { cpuset, cpu_bind: false, ..limits.clone() }
    }

    /// Returns the change of resource limits that one of the workload's containers needs, or `None`
    /// if it already has the right limits. `slot` says which container, such as the current one or
    /// its replacement.
    fn pending_resize(&self, slot: Slot) -> Option<ResourceUpdate> {
        let container = self.container(slot)?;
        let desired = self.desired_limits_for(container);
        let differs =
            container.resources.limits != desired || container.resources.unconfirmed.is_some();
        differs.then(|| ResourceUpdate::new(&container.resources, desired))
    }

    /// Returns the resource limits to apply before one of the workload's containers is started, if
    /// any. `slot` says which container, such as the current one or its replacement.
    pub(super) fn limits_for_start(&self, slot: Slot) -> Option<ResourceUpdate> {
        let container = self.container(slot)?;
        let reapply =
            || ResourceUpdate::new(&container.resources, self.desired_limits_for(container));
        self.pending_resize(slot).or_else(|| container.resources.resized.then(reapply))
    }

    /// Returns true if the current container's resource limits should be changed in place now.
    pub fn should_resize(&self, now: BootInstant) -> bool {
        let current = self.record.current.as_ref();
        let in_backoff =
            current.and_then(|container| container.resources.retry_at).is_some_and(|at| at > now)
                || self.is_call_in_backoff(InFlightKind::Resize, now);
        !in_backoff && !self.is_being_stopped() && self.needs_resize()
    }

    /// Returns when a change of resource limits that the engine rejected may be retried.
    pub(super) fn resize_retry_at(&self) -> Option<BootInstant> {
        self.record.current.as_ref()?.resources.retry_at.filter(|_| self.needs_resize())
    }

    /// Returns true if the current container is running with different resource limits than it
    /// should have.
    pub(super) fn needs_resize(&self) -> bool {
        let state = self.details(Slot::Current).map(|details| &details.state);
        let is_running = matches!(state, Some(ContainerState::Running | ContainerState::Paused));
        is_running && self.pending_resize(Slot::Current).is_some()
    }

    /// Records that the engine applied the resource limits `sent`, if there were any, to one of the
    /// workload's containers. `slot` says which container, such as the current one or its
    /// replacement.
    pub fn on_resize_applied(&mut self, slot: Slot, sent: Option<ResourceUpdate>) {
        let Some(ResourceUpdate { to: limits, .. }) = sent else { return };
        let desired_hash = self.desired_hash.clone();
        let Some(container) = self.edit_container(slot) else { return };
        container.resources =
            AppliedResources { limits, resized: true, unconfirmed: None, retry_at: None };
        let uses_desired_spec = slot == Slot::Current && container.spec_hash == desired_hash;
        let is_retry = self.fallback() == Some(Fallback::Previous) && !self.update_in_backoff();
        if uses_desired_spec && is_retry && !self.is_resized_by_release() {
            // The engine has now accepted the resource limits that it rejected earlier, so clear
            // the failed update that recorded the rejection.
            self.record.edit().errors.failed_update = None;
            self.record.edit().errors.current = Message::default();
        }
        self.update_observed_generation();
    }

    /// Handles a failed attempt to apply the resource update `sent` to the running container.
    pub fn on_resize_failed(
        &mut self,
        sent: Option<&ResourceUpdate>,
        error: &EngineError,
        context: Context,
    ) {
        match (error.kind, sent) {
            // The container is no longer running. It gets the new resource limits before its next
            // start.
            (EngineErrorKind::ContainerNotFound | EngineErrorKind::Conflict, _) => {
                self.mark_stale(Slot::Current)
            }
            (kind, _) if kind.is_result_unknown() => self.inspect_later(Slot::Current, context),
            (_, Some(sent)) => self.on_resize_rejected(sent, error, context),
            (_, None) => {}
        }
    }

    /// Records that the engine rejected the resource update `sent`. The container keeps its old
    /// limits, which are applied again because the update may have been partly applied.
    fn on_resize_rejected(&mut self, sent: &ResourceUpdate, error: &EngineError, context: Context) {
        let Some(container) = self.container(Slot::Current) else { return };
        if self.desired_limits_for(container) != sent.to {
            // The container's desired resource limits have changed since the rejected ones were
            // sent, so the rejection no longer matters.
            return;
        }
        let old_limits = &container.resources.limits;
        let desired = &self.record.manifest.spec.resources;
        let without_cpuset =
            |of: &Resources| Resources { cpuset: None, cpu_bind: false, ..of.clone() };
        let is_user_requested =
            desired.cpuset.is_some() || without_cpuset(old_limits) != without_cpuset(desired);
        if !self.is_desired_spec(&container.spec_hash) || !is_user_requested {
            // The engine rejected a change of resource limits that the agent made on its own,
            // either to restore the old limits or to move the container off other workloads'
            // dedicated CPUs. Leave the container as it is and retry in an hour.
            let at = context.now.instant + backoff::update_delay(u32::MAX);
            if let Some(container) = self.edit_container(Slot::Current) {
                container.resources.unconfirmed = None;
                container.resources.retry_at = Some(at);
            }
            return self.record_error(error.to_string(), context);
        }
        self.record_error(error.to_string(), context);
        // Include the workload's generation in the error, because undoing the rejected change of
        // resource limits creates a newer generation.
        let generation = self.record.generation;
        self.record.edit().errors.last =
            format!("generation {generation} was rejected: {error}").into();
        self.rollout.rejected_resize =
            Some(RejectedResize { generation, message: error.to_string() });
        self.record.edit().errors.failed_update =
            Some(Box::new(self.next_failed_update(&error.into(), None, context)));
    }

    /// Advances `observed_generation` once the container matches the desired generation, whether it
    /// was recreated or kept.
    pub(super) fn update_observed_generation(&mut self) {
        let resize_pending =
            self.needs_resize() || self.update_in_backoff() || self.has_old_limits();
        let is_resizing = self.record.pre_resize_manifest.is_some();
        if is_resizing && !resize_pending && self.pending_resize(Slot::Current).is_none() {
            // Drop the manifest that was saved for undoing a change of resource limits, now that
            // the new limits are applied. Keep that manifest if the engine rejected the new limits.
            self.record.edit().pre_resize_manifest = None;
        }
        let has_run = self.details(Slot::Current).is_some_and(|details| details.started_at_ns != 0);
        let is_behind = self.record.observed_generation != self.record.generation;
        let is_stable = self.record.current.as_ref().is_some_and(|current| current.stable);
        let is_deployed = has_run || is_stable && self.cron().is_some();
        if is_deployed && self.current_has_desired_spec() && !resize_pending && is_behind {
            self.record.edit().observed_generation = self.record.generation;
        }
    }
}
