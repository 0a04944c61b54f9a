//! Health: what follows from the verdict of a check. A verdict is of one run, (container id, start
//! time), and every run begins without one.

use std::sync::Arc;

use super::declared::{CrashLoopPolicy, RestartPolicy, Spec, WorkloadManifest};
use super::health_check::{Check, Health, HealthCheck, HealthResult, OnUnhealthy};
use super::lifecycle::{Context, Slot, Workload};
use super::names::ContainerId;
use super::observed::{ContainerDetails, ContainerState};
use super::probes::{ProbeResult, ProbeTarget};
use super::record::{Desired, Run, StopRequest, WorkloadRecord};
use super::spec_hash::is_comparable;
use super::time::{BootInstant, Millis};

/// How a run fares by its check. Ticks are those of the boot in which the run was first seen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunHealth {
    /// The last verdict.
    pub health: Health,
    /// Since when, as far as was seen.
    pub since: BootInstant,
    /// It was healthy for long enough before that.
    pub was_stable: bool,
}

impl RunHealth {
    /// What `reading` makes of what was known of the same run. One that has ended says nothing
    /// more: engines leave the last verdict, or call it unhealthy.
    pub fn after_inspect(
        known: Option<&Self>,
        details: &ContainerDetails,
        now: BootInstant,
        stable: Millis,
    ) -> Option<Self> {
        let result = details.health.as_ref().filter(|_| details.state == ContainerState::Running);
        let Some(result) = result else { return known.cloned() };
        if let Some(same) = known.filter(|known| known.health == result.health) {
            return Some(same.clone());
        }
        let stable_reached = known.is_some_and(|known| known.is_stable(now, stable));
        Some(Self { health: result.health, since: now, was_stable: stable_reached })
    }

    /// Returns true if the run has been healthy for `stable` without a break, now or earlier.
    pub(super) fn is_stable(&self, now: BootInstant, stable: Millis) -> bool {
        let lasted = now.since(self.since) >= stable;
        self.was_stable || self.health == Health::Healthy && lasted
    }
}

impl Spec {
    /// The check that is declared and runs.
    pub fn check(&self) -> Option<&Check> {
        match &self.health_check {
            Some(HealthCheck::On(check)) => Some(check),
            Some(HealthCheck::Off) | None => None,
        }
    }

    /// Being unhealthy is followed by a restart, unless nothing is restarted at all.
    fn restarts_unhealthy(&self) -> bool {
        let check = self.check().is_some_and(|c| c.on_unhealthy == OnUnhealthy::Restart);
        check && self.restart.policy != RestartPolicy::Never
    }
}

impl Workload {
    /// What the check says of the current run, whoever declared it.
    pub fn health(&self) -> Option<&HealthResult> {
        let running =
            self.observed.details().filter(|details| details.state == ContainerState::Running);
        running.and_then(|details| details.health.as_ref())
    }

    /// What the container in `slot` was made from, with a check that the agent has to run.
    fn manifest_to_probe(&self, slot: Slot) -> Option<&Arc<WorkloadManifest>> {
        let container = self.container(slot).filter(|_| self.agent_runs_probes)?;
        let uses_desired_spec =
            container.spec_hash == self.desired_hash || !is_comparable(&container.spec_hash);
        let manifest = &self.record.manifest;
        let manifest = if uses_desired_spec { Some(manifest) } else { container.manifest.as_ref() };
        manifest.filter(|manifest| manifest.spec.check().is_some())
    }

    /// The agent runs the check of the container in `slot`.
    pub(super) fn is_probed(&self, slot: Slot) -> bool {
        self.manifest_to_probe(slot).is_some()
    }

    /// The run that is to be probed.
    pub(super) fn desired_probe_target(&self, context: Context) -> Option<ProbeTarget> {
        let manifest = self.manifest_to_probe(Slot::Current)?;
        let run = self.active_run(context)?;
        Some(ProbeTarget {
            container: self.record.current.as_ref()?.id.clone()?,
            started_at_ns: run.started_at_ns,
            since: run.since.instant,
            manifest: manifest.clone(),
        })
    }

    /// Adds to a reading what the agent's own probes say of that run: what they came to, or what
    /// was recorded of it by an agent before this one.
    pub(super) fn add_probe_result(&self, slot: Slot, details: &mut ContainerDetails) {
        if details.state != ContainerState::Running || !self.is_probed(slot) {
            return;
        }
        let probed = self.probe_result_for(&details.id, details.started_at_ns);
        let probed = probed.map(|judged| judged.health.clone());
        let recorded = || {
            let health = self.known_health(slot, details)?;
            Some(HealthResult { health, last_failure: String::new() })
        };
        let starting = || HealthResult { health: Health::Starting, last_failure: String::new() };
        details.health = Some(probed.or_else(recorded).unwrap_or_else(starting));
    }

    /// What this agent's probes of that run came to.
    fn probe_result_for(&self, id: &ContainerId, started_at_ns: u64) -> Option<&ProbeResult> {
        let result = self.probe_result.as_ref();
        result.filter(|j| (&j.container, j.started_at_ns) == (id, started_at_ns))
    }

    /// The current container is on probation, and this agent has yet to find out how it fares: what
    /// one before it recorded may have changed while there was none. It is good enough where the
    /// next version is wanted already: that takes its place whatever is found.
    pub(super) fn awaits_probe_result(&self) -> bool {
        let current = self.record.current.as_ref();
        let container_run =
            current.and_then(|container| container.id.as_ref().zip(container.run.as_ref()));
        self.is_verifying_rollout()
            && !self.needs_update()
            && self.is_probed(Slot::Current)
            && container_run
                .is_none_or(|(id, run)| self.probe_result_for(id, run.started_at_ns).is_none())
    }

    fn is_unhealthy(&self) -> bool {
        self.health().is_some_and(|result| result.health == Health::Unhealthy)
    }

    /// How `run` fares by a check that is declared. That of an image counts for nothing: nobody
    /// who declared the workload asked for it. Where something else is declared by now, it may have
    /// been declared with what runs: without being healthy, that proves nothing.
    pub(super) fn relevant_health<'a>(&self, run: &'a Run) -> Option<&'a RunHealth> {
        let has_check = self.record.manifest.spec.check().is_some();
        run.health.as_ref().filter(|_| has_check || !self.is_on_desired_revision())
    }

    /// Since when `run` is all that it should be: it runs, and is healthy where a check is
    /// declared. `None`: it is not.
    pub(super) fn ready_since(&self, run: &Run) -> Option<BootInstant> {
        match self.relevant_health(run) {
            None => Some(run.since.instant),
            Some(checked) => (checked.health == Health::Healthy).then_some(checked.since),
        }
    }

    /// The health of the run that `reading` shows, as it was known before.
    pub(super) fn known_health(&self, slot: Slot, details: &ContainerDetails) -> Option<Health> {
        let run = self.container(slot)?.run.as_ref()?;
        let known = run.health.as_ref().filter(|_| run.started_at_ns == details.started_at_ns);
        known.map(|known| known.health)
    }

    /// Notes what a declared check complains of, once for each time that it begins to.
    pub(super) fn record_health_change(&mut self, before: Option<Health>, context: Context) {
        let became_unhealthy = self.is_unhealthy() && before != Some(Health::Unhealthy);
        let has_check = self.record.manifest.spec.check().is_some();
        let should_run = self.record.desired == Desired::Running;
        // On its way out anything may fail.
        if became_unhealthy && has_check && should_run && !self.stop_is_recorded(Slot::Current) {
            let message = self.health().and_then(HealthResult::error_message).unwrap_or_default();
            self.record_error(message, context);
        }
    }

    /// It is about to be stopped for its health. What began while something else was wanted of it
    /// was not noted then.
    pub fn record_unhealthy_stop(&mut self, context: Context) {
        let message = self.health().and_then(HealthResult::error_message);
        if let Some(message) = message.filter(|new| *new != self.record.error_message) {
            self.record_error(message, context);
        }
    }

    /// The current run is to end because of its health: its verdict says so, or a stop that was
    /// recorded for it, and that an agent before this one may not have sent.
    pub fn must_stop_for_health(&self) -> bool {
        if self.record.desired != Desired::Running {
            return false;
        }
        if self.stop_is_recorded(Slot::Current) {
            let is_for_health =
                self.record.stop_request.as_ref().is_some_and(|stop| stop.unhealthy);
            return is_for_health && self.may_be_running(Slot::Current);
        }
        let spec = &self.record.manifest.spec;
        if !self.is_unhealthy() || spec.check().is_none() {
            return false;
        }
        // It would be left alone when it has ended.
        let gave_up =
            self.record.crash_looping && spec.restart.crash_loop_policy == CrashLoopPolicy::GiveUp;
        // On probation it gives way to the one before it, whatever would follow later.
        self.can_roll_back() || spec.restarts_unhealthy() && !gave_up
    }

    /// A stop of the current run is for its health, and not for an update.
    pub fn stop_is_for_health(&self) -> bool {
        let replaced = self.needs_update() && !self.pulling;
        self.must_stop_for_health() && !replaced
    }

    /// The end that `stop` led to is a restart for health: nobody asked for another by now.
    pub(super) fn is_health_restart(&self, stop: &StopRequest, context: Context) -> bool {
        let WorkloadRecord {
            desired,
            boot,
            restarts_requested: restarts_asked,
            restarts_completed: restarts_done,
            ..
        } = &self.record;
        let this_boot = boot.as_ref().is_none_or(|boot| boot == context.boot);
        let restart_requested = restarts_asked != restarts_done;
        stop.unhealthy && *desired == Desired::Running && this_boot && !restart_requested
    }
}
