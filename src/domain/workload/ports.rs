//! Tells which host ports a workload should have and which ones its containers have now.

use crate::domain::record::{BootScopedInstant, ContainerRecord, Desired};
use crate::domain::spec::Port;
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::{InFlightKind, Slot, UpdateFailure, Workload};

impl Workload {
    /// Returns the ports of the desired manifest, or none if the workload is stopped, is being
    /// removed or pruned, or is a job that has finished.
    pub fn claimed_ports(&self) -> &[Port] {
        let is_done = self.has_finished() && !self.needs_update() && self.cron().is_none();
        let should_run = self.record.desired == Desired::Running
            && !is_done
            && !self.is_stopped_by_release()
            && !self.is_pruned();
        if should_run { &self.record.manifest.spec.ports } else { &[] }
    }

    /// Returns true if the manifest has ports that the workload does not claim at the moment.
    pub fn has_released_ports(&self) -> bool {
        self.claimed_ports().len() < self.record.manifest.spec.ports.len()
    }

    /// Returns the ports that the container in `slot` publishes when it runs.
    pub fn ports_of(&self, slot: Slot) -> &[Port] {
        self.ports_in(self.container(slot))
    }

    /// Returns the ports of the workload's current revision, even if that revision has no container
    /// at the moment.
    pub fn current_ports(&self) -> &[Port] {
        self.ports_in(self.record.current.as_ref())
    }

    /// Returns the ports that the workload would need after a rollback.
    pub fn rollback_ports(&self) -> &[Port] {
        self.ports_in(self.record.previous.as_ref().map(|previous| &previous.container))
    }

    fn ports_in<'a>(&'a self, container: Option<&'a ContainerRecord>) -> &'a [Port] {
        let manifest = container.and_then(|container| self.manifest_for(container));
        manifest.map_or(&[], |manifest| &manifest.spec.ports)
    }

    /// Returns true if a container of the workload that is running or being started has `port`.
    pub fn binds(&self, port: &Port) -> bool {
        let is_bound_in = |slot| {
            let is_starting = self.in_flight_kind() == Some(InFlightKind::Start(slot));
            let exists = self.container_id(slot).is_some();
            port.overlaps_any(self.ports_of(slot))
                && (is_starting || exists && self.may_be_running(slot))
        };
        // The agent keeps no manifest for a container that is queued for removal. If one still
        // runs, it is a duplicate or comes from an update that is being rolled back, so assume that
        // it has the ports of the desired manifest.
        let is_bound_by_retired =
            self.retired_may_be_running() && port.overlaps_any(&self.record.manifest.spec.ports);
        !self.is_engine_lost()
            && (is_bound_in(Slot::Current) || is_bound_in(Slot::Next) || is_bound_by_retired)
    }

    /// Returns true if the workload keeps running its old revision, because its update failed and
    /// the retry is not due at `now`.
    pub fn is_rolled_back_at(&self, now: BootInstant) -> bool {
        self.record.desired == Desired::Running
            && self.update_in_backoff()
            && !self.current_has_desired_spec()
            && self.update_retry_at().is_none_or(|at| at > now)
    }

    /// Fails the workload's update because another workload keeps a host port that it needs. The
    /// update is retried at `retry_at`, together with the update of that workload.
    pub fn fail_handover(&mut self, text: String, retry_at: Option<BootInstant>, context: Context) {
        let failure = UpdateFailure::Retryable(text.into());
        if self.needs_update() {
            self.fail_update(failure, context);
        } else {
            self.fail_verification(failure, context);
        }
        if let Some(instant) = retry_at {
            self.schedule_retry(BootScopedInstant { boot: context.boot.clone(), instant });
        }
    }
}
