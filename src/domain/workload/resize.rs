//! Changes a container's resource limits in place, without recreating it. A running container is
//! resized immediately, and a stopped one before its next start.

use crate::domain::message::Message;
use crate::domain::record::container::ContainerRecord;
use crate::domain::record::resources::{AppliedResources, ResourceUpdate};
use crate::domain::record::{BootScopedInstant, FailedUpdate, FailureOutput, Retry};
use crate::domain::runtime::container::ContainerState;
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::spec::workload::Resources;
use crate::domain::status::workload::RejectedResize;
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::restart::backoff;
use crate::domain::workload::{Slot, Workload};

impl Workload {
    /// Returns the resource limits that `container` should have. It keeps its own limits if it
    /// belongs to another revision, or if the engine rejected the desired ones.
    fn desired_limits_for(&self, container: &ContainerRecord) -> Resources {
        let uses_desired_spec =
            container.spec_hash == self.desired_hash && !self.update_in_backoff();
        let limits = if uses_desired_spec {
            &self.record.manifest.spec.resources
        } else {
            &container.resources.limits
        };
        self.with_assigned_cpus(limits)
    }

    /// Returns the resource limits that the workload should have now.
    pub fn limits(&self) -> Resources {
        match self.container(Slot::Current) {
            Some(container) => self.desired_limits_for(container),
            None => self.with_assigned_cpus(&self.record.manifest.spec.resources),
        }
    }

    /// Records that the limits `sent` are about to be applied to the container in `slot`. Its
    /// actual limits are unknown until the engine responds.
    pub fn mark_limits_unconfirmed(&mut self, slot: Slot, sent: Resources) {
        if let Some(container) = self.container_mut(slot) {
            (container.resources.resized, container.resources.unconfirmed) = (true, Some(sent));
            self.persist.dirty = true;
        }
    }

    /// Forces the current container's limits to be applied again, because they were changed outside
    /// the agent.
    pub fn invalidate_limits(&mut self) {
        let Some(known) =
            self.record.current.as_ref().map(|container| container.resources.limits.clone())
        else {
            return;
        };
        let any = Resources {
            cpus_milli: Some(0),
            memory_bytes: Some(0),
            cpuset: Some(String::new()),
            ..known
        };
        self.mark_limits_unconfirmed(Slot::Current, any);
        if let Some(container) = &mut self.record.current {
            container.resources.retry_at = None;
        }
    }

    /// Returns `limits` with the cpuset that the agent assigned to the workload, unless the
    /// manifest sets its own.
    pub(crate) fn with_assigned_cpus(&self, limits: &Resources) -> Resources {
        let explicit_cpuset = &self.record.manifest.spec.resources.cpuset;
        let cores = self
            .dependencies
            .assigned_cpus
            .as_deref()
            .filter(|_| explicit_cpuset.is_none())
            .map(str::to_owned);
        Resources {
            cpuset: cores.or_else(|| limits.cpuset.clone()),
            cpu_bind: false,
            ..limits.clone()
        }
    }

    /// Returns the resource update that the container in `slot` needs, or `None` if it already has
    /// the right limits.
    pub fn pending_resize(&self, slot: Slot) -> Option<ResourceUpdate> {
        let container = self.container(slot)?;
        let desired = self.desired_limits_for(container);
        let differs =
            container.resources.limits != desired || container.resources.unconfirmed.is_some();
        differs.then(|| ResourceUpdate::new(&container.resources, desired))
    }

    /// Returns the resource update to apply before the container in `slot` is started, if any.
    pub(crate) fn limits_for_start(&self, slot: Slot) -> Option<ResourceUpdate> {
        let container = self.container(slot)?;
        let reapply =
            || ResourceUpdate::new(&container.resources, self.desired_limits_for(container));
        self.pending_resize(slot).or_else(|| container.resources.resized.then(reapply))
    }

    /// Returns true if the current container should be resized now.
    pub(crate) fn should_resize(&self, now: BootInstant) -> bool {
        let current = self.record.current.as_ref();
        let in_backoff =
            current.and_then(|container| container.resources.retry_at).is_some_and(|at| at > now);
        !in_backoff && !self.is_being_stopped() && self.needs_resize()
    }

    /// Returns when a resize that the engine rejected may be retried.
    pub(crate) fn resize_retry_at(&self) -> Option<BootInstant> {
        self.record.current.as_ref()?.resources.retry_at.filter(|_| self.needs_resize())
    }

    /// Returns true if the current container is running with different resource limits than it
    /// should have.
    pub(crate) fn needs_resize(&self) -> bool {
        let state = self.observed.current.details().map(|details| &details.state);
        let is_running = matches!(state, Some(ContainerState::Running | ContainerState::Paused));
        is_running && self.pending_resize(Slot::Current).is_some()
    }

    /// Records that the engine applied the resource update `sent`, if there was one, to the
    /// container in `slot`.
    pub fn on_resize_applied(&mut self, slot: Slot, sent: Option<ResourceUpdate>) {
        let Some(ResourceUpdate { to: limits, .. }) = sent else { return };
        let desired_hash = self.desired_hash.clone();
        let Some(container) = self.container_mut(slot) else { return };
        container.resources =
            AppliedResources { limits, resized: true, unconfirmed: None, retry_at: None };
        let uses_desired_spec = slot == Slot::Current && container.spec_hash == desired_hash;
        if uses_desired_spec && self.failed_update().is_some() && !self.update_in_backoff() {
            // The recorded failed update was an earlier rejection of these same limits, which have
            // now been applied.
            self.record.errors.failed_update = None;
            self.record.errors.current = Message::default();
        }
        self.persist.dirty = true;
        self.update_observed_generation();
    }

    /// Records that the engine rejected the resource update `sent`. The container keeps its old
    /// limits, which are applied again because the update may have been partly applied.
    pub fn on_resize_rejected(
        &mut self,
        sent: &ResourceUpdate,
        error: &EngineError,
        context: Context,
    ) {
        let Some(container) = self.container(Slot::Current) else { return };
        let (uses_desired_spec, old_limits) =
            (container.spec_hash == self.desired_hash, container.resources.limits.clone());
        if self.desired_limits_for(container) != sent.to {
            // The desired limits have changed since this update was sent.
            return;
        }
        self.persist.dirty = true;
        let desired = &self.record.manifest.spec.resources;
        let without_cpuset =
            |of: &Resources| Resources { cpuset: None, cpu_bind: false, ..of.clone() };
        let is_user_requested =
            desired.cpuset.is_some() || without_cpuset(&old_limits) != without_cpuset(desired);
        if !uses_desired_spec || self.update_in_backoff() || !is_user_requested {
            // The user did not request this update: it either restored the container's old limits
            // or moved it off other workloads' dedicated CPUs. Leave the container as it is and
            // retry much later.
            let at = context.now.instant + backoff::update_delay(u32::MAX);
            if let Some(container) = self.container_mut(Slot::Current) {
                (container.resources.unconfirmed, container.resources.retry_at) = (None, Some(at));
            }
            return self.record_error(error.to_string(), context);
        }
        self.record_rejected_resize(error, context);
    }

    fn record_rejected_resize(&mut self, error: &EngineError, context: Context) {
        let cause = error.to_string();
        self.record_error(cause.clone(), context);
        // Name the generation, because the agent undoes the resize by creating another one.
        let generation = self.record.generation;
        self.record.errors.last = format!("generation {generation} was rejected: {cause}").into();
        self.rollout.rejected_resize = Some(RejectedResize { generation, message: cause.clone() });
        let attempts = self.failed_update().map_or(0, |failed| failed.attempts).saturating_add(1);
        let instant = context.now.instant + backoff::update_delay(attempts);
        let at = BootScopedInstant { boot: context.boot.clone(), instant };
        self.record.errors.failed_update = Some(FailedUpdate {
            generation,
            reason: cause.into(),
            at_ms: context.now.wall_ms,
            attempts,
            output: FailureOutput::for_container(None),
            retry: if error.kind == EngineErrorKind::InvalidSpec {
                Retry::Never
            } else {
                Retry::At(at)
            },
        });
    }

    /// Advances `observed_generation` once the container matches the desired generation, whether it
    /// was recreated or kept.
    pub fn update_observed_generation(&mut self) {
        let resize_pending = self.needs_resize() || self.update_in_backoff();
        if self.record.pre_resize_manifest.is_some() && self.pending_resize(Slot::Current).is_none()
        {
            // The resize succeeded, so drop the manifest saved for undoing it, unless the container
            // only kept its old limits because the new ones were rejected.
            self.record.pre_resize_manifest.take_if(|_| !resize_pending);
        }
        let record = &mut self.record;
        let running = self.observed.current.details().is_some_and(|r| r.started_at_ns != 0);
        let matches = record.current.as_ref().is_some_and(|c| c.spec_hash == self.desired_hash);
        if running && matches && !resize_pending && record.observed_generation != record.generation
        {
            record.observed_generation = record.generation;
            self.persist.dirty = true;
        }
    }
}
