//! Promotes the new container of an update, which makes it the workload's current container, and
//! verifies that it stays up.
//!
//! An update keeps the old container, stopped, until the new one is stable: running for
//! `update.verifyFor`, and healthy if the manifest has a health check. A job is also stable once it
//! exits with code 0. The update fails if the new container crashes, fails to start or turns
//! unhealthy before then.

use crate::domain::message::Message;
use crate::domain::record::{Fallback, RollbackTarget};
use crate::domain::runtime::{ContainerDetails, ContainerState, Observation};
use crate::domain::spec::{RestartPolicy, Spec};
use crate::domain::time::Millis;
use crate::domain::timing::Context;
use crate::domain::workload::restart::exit::exit_from_details;
use crate::domain::workload::{Slot, Workload};

impl Workload {
    /// Returns true if the current container comes from an update that is not stable yet, and
    /// the previous version is still kept.
    pub fn is_verifying_rollout(&self) -> bool {
        self.record.previous.is_some()
    }

    /// Returns the spec of the current container, or the desired spec if there is none. A newer
    /// manifest's `update` settings apply only to that manifest's container.
    pub fn current_spec(&self) -> &Spec {
        let own = self.record.current.as_ref().and_then(|current| self.manifest_for(current));
        &own.unwrap_or(&self.record.manifest).spec
    }

    /// Returns how long a container must be ready to complete an update or a rollback.
    pub fn verify_period(&self, context: Context) -> Millis {
        let desired = &self.record.manifest.spec;
        let spec = if self.is_verifying_rollout() { self.current_spec() } else { desired };
        spec.update.verify_for.unwrap_or(context.timing.stable)
    }

    /// Returns true if the current container is not running and has never been observed running.
    pub fn never_ran(&self) -> bool {
        let current = self.record.current.as_ref();
        let ran = current.is_some_and(|current| current.run.is_some() || current.stable);
        !ran && !self.may_be_running(Slot::Current)
    }

    /// Returns true if the workload is a job, which is finished when it exits with code 0.
    pub(super) fn is_job(&self) -> bool {
        self.record.manifest.spec.restart.policy != RestartPolicy::Always
    }

    /// Makes a newly created container the workload's current one if it exists on the engine and
    /// the workload has no other. A workload's first container does not have to run before that.
    pub(in crate::domain::workload) fn promote_if_created(&mut self) {
        if self.details(Slot::Next).is_some() && self.has_no_container() {
            self.promote();
        }
    }

    /// Makes an update's new container the current one once the container is running or has
    /// succeeded as a job. Fails the update if the container exited in any other way.
    pub(in crate::domain::workload) fn evaluate_next(&mut self, context: Context) {
        let Some(details) = self.details(Slot::Next) else { return };
        if details.state == ContainerState::Running {
            return self.promote();
        }
        if details.state != ContainerState::Exited || details.started_at_ns == 0 {
            return;
        }
        let is_kept =
            self.forbids_rollback(&self.record.manifest.spec) && !self.is_superseded(Slot::Next);
        if details.exit_code == 0 && self.is_job() || is_kept {
            self.promote();
            self.classify_exit(context);
        } else if self.was_interrupted(context) || !self.was_seen_running(details) {
            // The container was interrupted, or exited while no agent was watching. This is not a
            // failed update, so it is started again.
            self.observed.missed_events = false;
        } else if !self.is_superseded(Slot::Next) {
            let failure = self.exit_failure(&exit_from_details(details), context);
            self.save_update_exit_undo(context);
            self.fail_update(failure, context);
        }
    }

    /// Completes the update of a scheduled job without starting its new container.
    pub fn promote_unstarted(&mut self) {
        self.promote();
        self.accept_scheduled_container();
    }

    /// Makes an update's new container the current one, and keeps the old container for rollback.
    /// If the old container came from an update that was not stable yet, the earlier rollback
    /// target is kept instead.
    fn promote(&mut self) {
        // An old container that never ran is not kept for rollback. It can still be the current
        // container if the store write that queued it for removal failed.
        let keep_for_rollback = !self.is_verifying_rollout() && !self.never_ran();
        let Some(next) = self.record.next.clone() else { return };
        self.record.edit().next = None;
        let observation = self.set_observation(Slot::Next, Observation::Unknown);
        let old_observation = self.set_observation(Slot::Current, observation);
        let last_exit = self.record.edit().runs.last_exit.take();
        if let Some(old) = self.record.edit().current.replace(*next) {
            if old.id.is_none() {
                self.inherit_revision(old);
            } else if keep_for_rollback {
                let observed_generation = self.record.observed_generation;
                let target = RollbackTarget { container: old, last_exit, observed_generation };
                self.record.edit().previous = Some(Box::new(target));
                self.set_observation(Slot::Previous, old_observation);
            } else {
                self.retire(old, old_observation);
            }
        }
        self.clear_stop();
        self.complete_restart();
    }

    /// Marks the current container as stable and queues the container kept for rollback for
    /// removal, which completes an update.
    /// A member of a release keeps that container until all members are stable.
    pub(in crate::domain::workload) fn mark_stable(&mut self) {
        // New limits are verified with their release.
        let is_desired = self.current_has_desired_spec() && !self.is_resized_by_release();
        let Some(current) = self.edit_container(Slot::Current) else { return };
        // Persist the container's stable flag, although that costs one write per stable start.
        // Otherwise, after an agent crash, a container that exited in the meantime would look as if
        // it had never worked and would not be kept for rollback.
        current.stable = true;
        if self.is_verifying_rollback()
            && let Some(failed) = &mut self.record.edit().errors.failed_update
        {
            failed.fallback = Fallback::Previous;
        }
        if is_desired && self.record.edit().errors.failed_update.take().is_some() {
            self.record.edit().errors.current = Message::default();
        }
        if !self.is_in_open_release() {
            self.retire_previous();
        }
    }

    /// Completes an update whose container is already stable, once no release holds it open.
    pub(in crate::domain::workload) fn complete_held_update(&mut self) {
        if self.is_verifying_rollout()
            && self.record.current.as_ref().is_some_and(|current| current.stable)
            && !self.is_in_open_release()
            && !self.is_returning_to_previous()
            && !self.is_busy()
        {
            self.retire_previous();
        }
    }

    fn retire_previous(&mut self) {
        self.save_undo_target();
        if let Some(previous) = self.record.edit().previous.take() {
            let observation = self.take_previous_observation();
            self.retire(previous.container, observation);
        }
    }

    pub(super) fn take_previous_observation(&mut self) -> Observation {
        self.stop.previous_deadline = None;
        self.take_observation(Slot::Previous)
    }

    /// Returns true if this agent process started the container or observed it running. If not, the
    /// previous agent may have died together with the engine, which would explain the container's
    /// exit.
    fn was_seen_running(&self, details: &ContainerDetails) -> bool {
        self.observed.last_seen_running.as_ref() == Some(&details.id)
    }

    /// Returns true if an update's new container, which is not stable yet, exited while no agent
    /// was watching. Such an exit does not count as a failed update.
    pub fn exited_unobserved(&self, details: &ContainerDetails) -> bool {
        let succeeded = details.exit_code == 0 && self.is_job();
        self.is_verifying_rollout() && !succeeded && !self.was_seen_running(details)
    }
}
