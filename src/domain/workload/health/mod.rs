//! Decides how a workload reacts to health check results. A result applies only to the container ID
//! and start time for which it was obtained, so a restarted container begins without a result.

pub mod scheduler;

use std::sync::Arc;

use crate::domain::ids::ContainerId;
use crate::domain::message::Message;
use crate::domain::record::{Desired, Run, RunHealth, StopRequest};
use crate::domain::runtime::{
    ContainerDetails, ContainerState, Health, HealthResult, ProbeResult, ProbeTarget,
};
use crate::domain::spec::{
    Check, CrashLoopPolicy, HealthCheck, OnUnhealthy, RestartPolicy, Spec, WorkloadManifest,
};
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

impl Spec {
    /// Returns the health check defined in the manifest, unless it is absent or disabled.
    pub fn check(&self) -> Option<&Check> {
        match &self.health_check {
            Some(HealthCheck::On(check)) => Some(check),
            Some(HealthCheck::Off) | None => None,
        }
    }

    /// Returns true if an unhealthy container should be restarted. That is never the case with the
    /// restart policy `never`.
    fn restarts_unhealthy(&self) -> bool {
        let check = self.check().is_some_and(|check| check.on_unhealthy == OnUnhealthy::Restart);
        check && self.restart.policy != RestartPolicy::Never
    }
}

/// The health probe that the agent runs for the workload, on engines that do not run probes.
#[derive(Debug, Default)]
pub(super) struct ProbeState {
    /// The container, with its start time, that the agent's health prober was told to probe.
    target: Option<Box<ProbeTarget>>,
    /// The latest result from the agent's health prober.
    result: Option<Box<ProbeResult>>,
}

impl Workload {
    /// Returns the health of the running container, whether its check comes from the manifest or
    /// from the image.
    pub fn health(&self) -> Option<&HealthResult> {
        let details = self.details(Slot::Current)?;
        details.health.as_ref().filter(|_| details.state == ContainerState::Running)
    }

    /// Returns the manifest of one of the workload's containers, if it has a health check that the
    /// agent must run itself. `slot` says which container, such as the current one or its
    /// replacement.
    fn manifest_to_probe(&self, slot: Slot, context: Context) -> Option<&Arc<WorkloadManifest>> {
        self.manifest_of(slot)
            .filter(|manifest| context.engine.agent_runs_probes && manifest.spec.check().is_some())
    }

    /// Returns true if the agent, and not the engine, runs the health check of the given container
    /// of the workload. `slot` says which container, such as the current one or its replacement.
    pub(super) fn is_probed(&self, slot: Slot, context: Context) -> bool {
        self.manifest_to_probe(slot, context).is_some()
    }

    /// Returns the running container whose health the agent should probe, if any.
    fn desired_probe_target(&self, context: Context) -> Option<ProbeTarget> {
        let manifest = self.manifest_to_probe(Slot::Current, context)?;
        let run = self.active_run(context)?;
        Some(ProbeTarget {
            container: self.container_id(Slot::Current)?.clone(),
            started_at_ns: run.started_at_ns,
            since: run.since.instant,
            manifest: manifest.clone(),
        })
    }

    /// Returns the container, with its start time, that the agent's health prober was told to
    /// probe.
    pub fn probe_target(&self) -> Option<&ProbeTarget> {
        self.probe.target.as_deref()
    }

    /// Selects the running container whose health the agent should probe. Returns true if the
    /// container or its start time has changed, in which case the caller must tell the health
    /// prober.
    pub fn update_probe_target(&mut self, context: Context) -> bool {
        let target = self.desired_probe_target(context).map(Box::new);
        std::mem::replace(&mut self.probe.target, target) != self.probe.target
    }

    /// Stores a probe result, and returns true if it is a reason to inspect the container.
    pub fn on_probe_result(&mut self, result: ProbeResult, context: Context) -> bool {
        let is_new = self.health() != Some(&result.health) || self.awaits_probe_result(context);
        self.probe.result = Some(Box::new(result));
        is_new
    }

    /// Fills in the health of an inspected container whose health check the agent runs. Uses the
    /// latest probe result, or else the health that a previous agent process recorded.
    pub(super) fn add_probe_result(
        &self,
        slot: Slot,
        details: &mut ContainerDetails,
        context: Context,
    ) {
        if details.state != ContainerState::Running || !self.is_probed(slot, context) {
            return;
        }
        let probed = self.probe_result_for(&details.id, details.started_at_ns);
        let health = self.known_health(slot, details).unwrap_or(Health::Starting);
        let recorded = || HealthResult { health, last_failure: Message::default() };
        details.health = Some(probed.map_or_else(recorded, |result| result.health.clone()));
    }

    /// Returns this agent process's latest health probe result for the container with this ID and
    /// start time.
    fn probe_result_for(&self, id: &ContainerId, started_at_ns: u64) -> Option<&ProbeResult> {
        let result = self.probe.result.as_deref();
        result.filter(|result| result.container == *id && result.started_at_ns == started_at_ns)
    }

    /// Returns true if an update's new container is not stable yet and this agent process has not
    /// probed its health. Health stored by an earlier agent process may be outdated. Returns false
    /// if another update is pending, because that replaces the container anyway.
    pub(super) fn awaits_probe_result(&self, context: Context) -> bool {
        let run = self.container_id(Slot::Current).zip(self.record.current_run());
        self.is_verifying_rollout()
            && !self.needs_update()
            && self.is_probed(Slot::Current, context)
            && run.is_none_or(|(id, run)| self.probe_result_for(id, run.started_at_ns).is_none())
    }

    fn is_unhealthy(&self) -> bool {
        self.health().is_some_and(|result| result.health == Health::Unhealthy)
    }

    /// Returns a container's health if the container must be healthy to count as stable. A health
    /// check that only the image defines is ignored, because the user did not ask for it. The
    /// health of a container from an older manifest always counts, because that manifest may have
    /// defined a check.
    pub(super) fn relevant_health<'a>(&self, run: &'a Run) -> Option<&'a RunHealth> {
        let has_check = self.record.manifest.spec.check().is_some();
        run.health.as_ref().filter(|_| has_check || !self.is_on_desired_revision())
    }

    /// Returns the time since which a started container has been ready: past its `postStart` hooks,
    /// and healthy if the manifest defines a health check. Returns `None` if it is not ready.
    pub(super) fn ready_since(&self, run: &Run) -> Option<BootInstant> {
        let started = self.started_since(run)?;
        match self.relevant_health(run) {
            None => Some(started),
            Some(checked) => {
                (checked.health == Health::Healthy).then_some(checked.since.max(started))
            }
        }
    }

    /// Returns the recorded health of an inspected container, unless the container has restarted
    /// since the health was recorded.
    pub(super) fn known_health(&self, slot: Slot, details: &ContainerDetails) -> Option<Health> {
        let run = self.container(slot)?.run.as_ref()?;
        let known = run.health.as_ref().filter(|_| run.started_at_ns == details.started_at_ns);
        known.map(|known| known.health)
    }

    /// Records an error each time a health check defined in the manifest turns unhealthy.
    pub(super) fn record_health_change(&mut self, before: Option<Health>, context: Context) {
        let became_unhealthy = self.is_unhealthy() && before != Some(Health::Unhealthy);
        let has_check = self.record.manifest.spec.check().is_some();
        let should_run = self.record.desired == Desired::Running;
        // Ignore health check failures of a container that is being stopped.
        if became_unhealthy && has_check && should_run && !self.stop_is_recorded(Slot::Current) {
            let message = self.health().and_then(HealthResult::error_message).unwrap_or_default();
            self.record_error(message, context);
        }
    }

    /// Records the health check failure just before an unhealthy container is stopped. The failure
    /// may not be recorded yet if it began while the workload had another desired state.
    pub(super) fn record_unhealthy_stop(&mut self, context: Context) {
        let is_new = |error: &Message| {
            *error != self.record.errors.current || self.post_start_error().is_some()
        };
        if let Some(message) = self.health_failure().filter(is_new) {
            self.record_error(message, context);
        }
    }

    /// Returns true if the current container must be stopped because it is unhealthy. That includes
    /// a persisted stop request for that reason, which a previous agent process may not have sent.
    pub fn must_stop_for_health(&self) -> bool {
        if self.record.desired != Desired::Running {
            return false;
        }
        if self.stop_is_recorded(Slot::Current) {
            let is_for_health =
                self.record.requests.stop.as_ref().is_some_and(|stop| stop.unhealthy);
            return is_for_health && self.may_be_running(Slot::Current);
        }
        let spec = &self.record.manifest.spec;
        if self.health_failure().is_none() {
            return false;
        }
        // Leave an unhealthy container running if the agent has given up on its crash loop, because
        // the agent would not start it again.
        let gave_up = self.record.runs.crash_looping
            && spec.restart.crash_loop_policy == CrashLoopPolicy::GiveUp;
        // While an update is being verified, an unhealthy container is rolled back regardless of
        // its restart settings. A container whose `postStart` hook failed never keeps running.
        self.can_roll_back()
            || self.post_start_error().is_some()
            || self.is_unhealthy() && spec.restarts_unhealthy() && !gave_up
    }

    /// Returns true if the current container is being stopped because it is unhealthy, and not
    /// because of an update.
    pub fn stop_is_for_health(&self) -> bool {
        let replaced = self.needs_update() && !self.is_pulling();
        self.must_stop_for_health() && !replaced
    }

    /// Returns true if the container exit that `stop` caused counts as a restart for a failed
    /// health check. Returns false if the user has requested a stop or restart since.
    pub(super) fn is_health_restart(&self, stop: &StopRequest, context: Context) -> bool {
        let record = &self.record;
        stop.unhealthy
            && record.desired == Desired::Running
            && !self.has_rebooted(context)
            && !record.requests.restart.is_pending()
    }
}
