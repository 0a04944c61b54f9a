//! Gives a new container time to become healthy. A new version often migrates its data before it
//! serves requests, and stopping it halfway can leave data that no version can read.

use crate::domain::message::Message;
use crate::domain::record::Desired;
use crate::domain::runtime::{ContainerState, Health};
use crate::domain::spec::Spec;
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

/// In-memory state of a new container that has a progress deadline.
#[derive(Debug, Default)]
pub(super) struct ProgressState {
    /// When this agent process will have probed a container that an earlier one started. The
    /// container may have become healthy in between, so the deadline is no earlier than this.
    probed_by: Option<BootInstant>,
    /// True if the progress deadline has passed.
    is_overdue: bool,
}

impl Workload {
    /// Returns true if the workload can write to a volume, including an anonymous one, or to a bind
    /// mount.
    pub(super) fn has_writable_data(&self) -> bool {
        self.can_write_data(&self.record.manifest.spec)
    }

    fn can_write_data(&self, spec: &Spec) -> bool {
        spec.has_writable_mount() || !self.record.anonymous_volumes.is_empty()
    }

    /// Returns the progress deadline of the running container, if it is new and has not been
    /// healthy yet. The deadline counts from the container's latest start.
    fn progress_deadline(&self) -> Option<BootInstant> {
        let current = self.record.current.as_ref().filter(|current| !current.stable)?;
        let is_running = self.is_in_state(Slot::Current, &ContainerState::Running);
        let run = current.run.as_ref().filter(|_| is_running)?;
        self.relevant_health(run).filter(|health| !health.has_been_healthy())?;
        let is_replacement = current.generation > 1 || self.is_verifying_rollout();
        let spec = self.current_spec();
        let period = spec.progress_deadline(is_replacement && self.can_write_data(spec))?;
        Some(run.since.instant + period).max(self.rollout.progress.probed_by)
    }

    /// Returns until when the running container is left alone although it is not healthy yet.
    pub fn awaits_health_until(&self) -> Option<BootInstant> {
        self.progress_deadline().filter(|_| !self.rollout.progress.is_overdue)
    }

    /// Checks whether the progress deadline has passed, and records the failure of an update that
    /// is kept although its container is not healthy.
    pub(in crate::domain::workload) fn check_progress(&mut self, context: Context) {
        let now = context.now.instant;
        let is_inherited = self.observed.start_calls_ms[0] == 0;
        if is_inherited
            && self.progress_deadline().is_some()
            && self.is_probed(Slot::Current, context)
            && let Some(check) = self.record.manifest.spec.check()
        {
            self.rollout.progress.probed_by.get_or_insert(now + check.interval + check.timeout);
        }
        let is_stale = self.is_stale(Slot::Current);
        self.rollout.progress.is_overdue = self.progress_deadline().is_some_and(|at| at <= now)
            && (self.rollout.progress.is_overdue || !is_stale);
        let missed_deadline = self.rollout.progress.is_overdue
            && !self.is_verifying_rollout()
            && self.failed_update().is_none()
            && self.is_up_to_date();
        if (self.keeps_failed_update() || missed_deadline)
            && self.record.desired == Desired::Running
            && !is_stale
            && !self.stop_is_recorded(Slot::Current)
            && let Some(message) = self.health_failure()
        {
            self.record_error(message.clone(), context);
            self.keep_failed_update(message, context);
        }
    }

    /// Returns the error if the running container has failed a `postStart` hook or the manifest's
    /// health check, or has missed its progress deadline. The default deadline never shortens a
    /// `startPeriod`.
    pub fn health_failure(&self) -> Option<Message> {
        if let Some(error) = self.post_start_error().filter(|_| self.awaits_post_start()) {
            return Some(error.clone());
        }
        let spec = self.current_spec();
        let result = self.record.manifest.spec.check().and(self.health())?;
        let error = result.error_message();
        if self.progress_deadline().is_none() {
            return error;
        }
        let has_failed = self.rollout.progress.is_overdue
            && (result.health == Health::Unhealthy || spec.update.progress_deadline.is_some());
        let period = spec.progress_deadline(true).filter(|_| has_failed)?;
        let summary = format!(
            "not healthy within the progress deadline of {period} (raise update.progressDeadline \
             if it needs longer)"
        );
        Some(Message::from(summary).and(error.unwrap_or_default()))
    }
}
