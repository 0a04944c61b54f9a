//! Limits of containers. A container is not made anew for them: they are changed on one that runs,
//! and one that does not run is given them before its next run.

use super::backoff;
use super::declared::Resources;
use super::fault::{EngineError, EngineErrorKind};
use super::last_output::FailureOutput;
use super::lifecycle::{Context, Slot, Workload};
use super::observed::ContainerState;
use super::record::{BootScopedInstant, ContainerRecord, FailedUpdate, Retry};
use super::time::BootInstant;

/// The limits that a container was given.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AppliedResources {
    /// Those that it was known to have last.
    pub limits: Resources,
    /// They are not those that it was made with. Podman forgets that with the end of a run, so they
    /// are given again before each one.
    pub resized: bool,
    /// These were sent, and what came of that is not known.
    pub unconfirmed: Option<Resources>,
    /// The engine refused to leave or to change them: none are sent before this, but with a start.
    pub retry_at: Option<BootInstant>,
}

impl AppliedResources {
    /// To a container that is made with them.
    pub fn at_creation(limits: Resources) -> Self {
        Self { limits, ..Self::default() }
    }
}

/// Other limits for a container.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ResourceUpdate {
    /// Those that it may have now. What is set neither there nor in `to` is left alone: not every
    /// kernel counts memory, and asked to lift a limit it fails.
    pub from: Resources,
    /// Those that it is to have; what is not set is lifted.
    pub to: Resources,
}

impl ResourceUpdate {
    fn new(applied: &AppliedResources, to: Resources) -> Self {
        let Resources { cpus_milli, memory_bytes, memory_reservation_bytes, .. } = applied.limits;
        let (known, sent) = (&applied.limits, applied.unconfirmed.clone().unwrap_or_default());
        let from = Resources {
            cpus_milli: cpus_milli.or(sent.cpus_milli),
            memory_bytes: memory_bytes.or(sent.memory_bytes),
            memory_reservation_bytes: memory_reservation_bytes.or(sent.memory_reservation_bytes),
            memory_swap_bytes: known.memory_swap_bytes.or(sent.memory_swap_bytes),
            cpuset: known.cpuset.clone().or(sent.cpuset),
            cpu_bind: false,
            pids: known.pids.or(sent.pids),
        };
        Self { from, to }
    }

    /// Whether `of` is set before or after it.
    pub fn touches<T>(&self, field: impl Fn(&Resources) -> Option<T>) -> bool {
        field(&self.from).is_some() || field(&self.to).is_some()
    }
}

impl Workload {
    /// The limits that the container `made` should have: those of another version, and those that
    /// stay because the engine refused what is declared, are its own.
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

    /// The limits that the workload should have now.
    pub fn limits(&self) -> Resources {
        match self.container(Slot::Current) {
            Some(container) => self.desired_limits_for(container),
            None => self.with_assigned_cpus(&self.record.manifest.spec.resources),
        }
    }

    /// `sent` is about to be sent for the container in `slot`: until an answer comes nobody knows
    /// which ones it has.
    pub fn mark_limits_unconfirmed(&mut self, slot: Slot, sent: Resources) {
        if let Some(container) = self.container_mut(slot) {
            (container.resources.resized, container.resources.unconfirmed) = (true, Some(sent));
            self.dirty = true;
        }
    }

    /// Somebody else changed the limits of the current container: it is given its own again.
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

    /// `limits`, on the processors that the workload is to run on.
    pub(super) fn with_assigned_cpus(&self, limits: &Resources) -> Resources {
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

    /// The limits that the container in `slot` lacks; `None`: it has what it should have.
    pub fn pending_resize(&self, slot: Slot) -> Option<ResourceUpdate> {
        let container = self.container(slot)?;
        let desired = self.desired_limits_for(container);
        let differs =
            container.resources.limits != desired || container.resources.unconfirmed.is_some();
        differs.then(|| ResourceUpdate::new(&container.resources, desired))
    }

    /// The limits that the container in `slot` has to be given before a run.
    pub(super) fn limits_for_start(&self, slot: Slot) -> Option<ResourceUpdate> {
        let container = self.container(slot)?;
        let reapply =
            || ResourceUpdate::new(&container.resources, self.desired_limits_for(container));
        self.pending_resize(slot).or_else(|| container.resources.resized.then(reapply))
    }

    /// The current container is to be given other limits now.
    pub(super) fn should_resize(&self, now: BootInstant) -> bool {
        let current = self.record.current.as_ref();
        let in_backoff =
            current.and_then(|container| container.resources.retry_at).is_some_and(|at| at > now);
        !in_backoff && !self.is_being_stopped() && self.needs_resize()
    }

    /// When that may be again, after the engine refused them.
    pub(super) fn resize_retry_at(&self) -> Option<BootInstant> {
        self.record.current.as_ref()?.resources.retry_at.filter(|_| self.needs_resize())
    }

    /// The current container runs with other limits than it should have.
    pub(super) fn needs_resize(&self) -> bool {
        let state = self.observed.details().map(|details| &details.state);
        let is_running = matches!(state, Some(ContainerState::Running | ContainerState::Paused));
        is_running && self.pending_resize(Slot::Current).is_some()
    }

    /// The container has the limits that were sent, if any were.
    pub fn on_resize_applied(&mut self, slot: Slot, sent: Option<ResourceUpdate>) {
        let Some(ResourceUpdate { to: limits, .. }) = sent else { return };
        let desired_hash = self.desired_hash.clone();
        let Some(container) = self.container_mut(slot) else { return };
        container.resources =
            AppliedResources { limits, resized: true, unconfirmed: None, retry_at: None };
        let uses_desired_spec = slot == Slot::Current && container.spec_hash == desired_hash;
        if uses_desired_spec && self.failed_update().is_some() && !self.update_in_backoff() {
            // It was these that were refused before.
            self.record.failed_update = None;
            self.record.error_message.clear();
        }
        self.dirty = true;
        self.update_observed_generation();
    }

    /// The engine does not take `sent`. The container goes on with the limits that it had, which
    /// are given once more: a part of the others may have been taken.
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
            // Others are wanted by now.
            return;
        }
        self.dirty = true;
        let desired = &self.record.manifest.spec.resources;
        let without_cpuset =
            |of: &Resources| Resources { cpuset: None, cpu_bind: false, ..of.clone() };
        let is_user_requested =
            desired.cpuset.is_some() || without_cpuset(&old_limits) != without_cpuset(desired);
        if !uses_desired_spec || self.update_in_backoff() || !is_user_requested {
            // Nor those that it had, or the processors of others are in the way: nobody declared
            // that, and it goes on as it is for a while.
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
        // This stays when they are taken back, and `bargee set` knows its own refusal by it.
        let generation = self.record.generation;
        self.record.last_error = format!("generation {generation} was refused: {cause}");
        let attempts = self.failed_update().map_or(0, |failed| failed.attempts).saturating_add(1);
        let instant = context.now.instant + backoff::update_delay(attempts);
        let at = BootScopedInstant { boot: context.boot.clone(), instant };
        self.record.failed_update = Some(FailedUpdate {
            generation,
            reason: cause,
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

    /// The generation that the live container matches follows, remade or kept.
    pub fn update_observed_generation(&mut self) {
        let resize_pending = self.needs_resize() || self.update_in_backoff();
        if self.record.pre_resize_manifest.is_some() && self.pending_resize(Slot::Current).is_none()
        {
            // They were taken, unless what there is has its own because they were not.
            self.record.pre_resize_manifest.take_if(|_| !resize_pending);
        }
        let record = &mut self.record;
        let running = self.observed.details().is_some_and(|r| r.started_at_ns != 0);
        let matches = record.current.as_ref().is_some_and(|c| c.spec_hash == self.desired_hash);
        if running && matches && !resize_pending && record.observed_generation != record.generation
        {
            record.observed_generation = record.generation;
            self.dirty = true;
        }
    }
}
