//! Verifies updates and rolls back those that fail.
//!
//! An update keeps the old container, stopped, until the new one is stable: running for 30 s, and
//! healthy if the manifest has a health check. A job is also stable once it exits with code 0. If
//! the new container crashes, fails to start or turns unhealthy before then, the old one is
//! restored and the update is retried later.

use std::num::NonZeroU64;

use crate::domain::ids::ContainerId;
use crate::domain::message::Message;
use crate::domain::record::container::{Exit, RollbackTarget};
use crate::domain::record::{
    Backoff, BootScopedInstant, Desired, FailedUpdate, FailureOutput, Retry,
};
use crate::domain::runtime::container::{ContainerDetails, Observation};
use crate::domain::spec::workload::{Port, PullPolicy, RestartPolicy};
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::restart::backoff;
use crate::domain::workload::restart::exit::exit_from_details;
use crate::domain::workload::{Slot, Workload};

impl Workload {
    // --- queries ---

    /// Returns true if the current container comes from an update that is not stable yet and can
    /// still be rolled back.
    pub fn is_verifying_rollout(&self) -> bool {
        self.record.previous.is_some()
    }

    /// Returns true if a failure of the current container would now trigger a rollback.
    pub fn can_roll_back(&self) -> bool {
        self.is_verifying_rollout() && self.record.desired == Desired::Running
    }

    /// Returns true if the container being verified comes from a rebuild of the same spec, and not
    /// from an update.
    pub fn is_verifying_rebuild(&self) -> bool {
        let (current, previous) = (&self.record.current, &self.record.previous);
        let pair = current.as_ref().zip(previous.as_ref());
        pair.is_some_and(|(current, previous)| current.spec_hash == previous.container.spec_hash)
    }

    /// Returns true if the current container is not running and has never been observed running.
    pub fn never_ran(&self) -> bool {
        let current = self.record.current.as_ref();
        let ran = current.is_some_and(|current| current.run.is_some() || current.stable);
        !ran && !self.may_be_running(Slot::Current)
    }

    /// Returns true if the workload is a job, which is finished when it exits with code 0.
    pub fn is_job(&self) -> bool {
        self.record.manifest.spec.restart.policy != RestartPolicy::Always
    }

    /// Returns the failed update, if it was an update to the current generation.
    pub fn failed_update(&self) -> Option<&FailedUpdate> {
        let failed = self.record.errors.failed_update.as_ref();
        failed.filter(|failed| failed.generation == self.record.generation)
    }

    /// Returns true if the update to the current generation failed and is not being retried at the
    /// moment.
    pub fn update_in_backoff(&self) -> bool {
        self.failed_update().is_some_and(|failed| failed.retry != Retry::Now)
    }

    /// Returns when the failed update is retried, if a retry is scheduled.
    pub fn update_retry_at(&self) -> Option<BootInstant> {
        match &self.failed_update()?.retry {
            Retry::At(at) => Some(at.instant),
            Retry::Never | Retry::Now => None,
        }
    }

    /// Returns true if an update would have something to roll back to: the current container or an
    /// existing rollback target. A container that exited on its own before it ever became stable
    /// does not qualify.
    pub fn has_rollback_candidate(&self) -> bool {
        let Some(current) = &self.record.current else { return false };
        let last_exit = self.record.runs.last_exit.as_ref();
        let Some(details) = self.observed.current.details() else {
            let worked = current.stable || last_exit.is_some_and(Exit::forces_restart);
            return self.is_verifying_rollout() || worked && self.can_be_recreated();
        };
        if self.recreate_on_restart && !self.is_verifying_rollout() && !self.can_be_recreated() {
            return false;
        }
        let was_interrupted = self.exit_of(details).is_some_and(Exit::forces_restart);
        self.is_verifying_rollout() || details.state.is_live() || current.stable || was_interrupted
    }

    /// Returns true if the previous container can be reused for the desired spec: it was created
    /// from that spec, no fresh image is required, and it only stopped because it was replaced.
    pub fn previous_matches_desired(&self) -> bool {
        let Some(previous) = &self.record.previous else { return false };
        let can_reuse_image =
            self.record.manifest.spec.pull != PullPolicy::Always && !self.rebuild_pending();
        can_reuse_image
            && previous.container.spec_hash == self.desired_hash
            && previous.last_exit.as_ref().is_some_and(Exit::forces_restart)
    }

    /// Returns the host ports that an update needs and that the running container does not already
    /// use.
    pub(crate) fn ports_to_check(&self) -> Vec<Port> {
        if !self.needs_update() {
            return Vec::new();
        }
        let details = self.observed.current.details().filter(|details| details.state.is_live());
        let in_use: Vec<_> =
            details.iter().flat_map(|r| &r.ports).filter_map(|p| host_port(p)).collect();
        let desired = self.record.manifest.spec.ports.iter();
        let is_new = |port: &&Port| {
            port.host_port.is_some_and(|number| !in_use.contains(&(number, port.protocol.as_str())))
        };
        desired.filter(is_new).cloned().collect()
    }

    // --- promotion ---

    /// Makes the new container the current one. The old container becomes the rollback target,
    /// unless it was itself still being verified; then the existing target is kept.
    pub(crate) fn promote(&mut self) {
        // A container that never ran is no rollback target. It can still be here if a failed store
        // write lost its retirement.
        let keep_for_rollback = !self.is_verifying_rollout() && !self.never_ran();
        let Some(next) = self.record.next.take() else { return };
        let observation = std::mem::take(&mut self.observed.next);
        let old_observation = std::mem::replace(&mut self.observed.current, observation);
        self.observed.stale[Slot::Current as usize] = false;
        self.observed.stale[Slot::Next as usize] = false;
        let last_exit = self.record.runs.last_exit.take();
        self.complete_rebuild(next.rebuild);
        if let Some(old) = self.record.current.replace(next) {
            if old.id.is_none() {
                self.inherit_revision(old);
            } else if keep_for_rollback {
                let observed_generation = self.record.observed_generation;
                self.record.previous =
                    Some(RollbackTarget { container: old, last_exit, observed_generation });
                self.set_observation(Slot::Previous, old_observation);
            } else {
                self.retire(old, old_observation);
            }
        }
        self.record.requests.stop = None;
        self.record.requests.restart.complete();
        self.stop.deadline = None;
        self.persist.dirty = true;
    }

    /// Marks the current container as stable and retires the rollback target, which completes an
    /// update.
    pub(crate) fn mark_stable(&mut self) {
        let Some(current) = &mut self.record.current else { return };
        // Persist the flag, although that costs one write per stable start. Otherwise, after an
        // agent crash, a container that exited in the meantime would look as if it had never worked
        // and would not be kept for rollback.
        current.stable = true;
        let is_desired = current.spec_hash == self.desired_hash;
        if is_desired && self.record.errors.failed_update.take().is_some() {
            self.record.errors.current = Message::default();
        }
        if let Some(previous) = self.record.previous.take() {
            let observation = self.take_previous_observation();
            self.retire(previous.container, observation);
        }
        self.persist.dirty = true;
    }

    /// Forgets the rollback target because its container no longer exists.
    pub(crate) fn clear_rollback_target(&mut self) {
        self.record.previous = None;
        self.take_previous_observation();
        self.persist.dirty = true;
    }

    fn take_previous_observation(&mut self) -> Observation {
        let stale = self.observed.stale[Slot::Previous as usize];
        let observation =
            if stale { Observation::Unknown } else { std::mem::take(&mut self.observed.previous) };
        self.set_observation(Slot::Previous, Observation::Unknown);
        self.stop.previous_deadline = None;
        observation
    }

    // --- rollback ---

    /// Rolls back: the previous container becomes the current one again with its saved state, and
    /// the current one is queued for removal.
    pub fn roll_back(&mut self) {
        let Some(previous) = self.record.previous.take() else { return };
        // If the previous container was started outside the agent, inspect it again as the current
        // container.
        let may_be_running = self.may_be_running(Slot::Previous);
        let observation = self.take_previous_observation();
        let observation = if may_be_running { Observation::Unknown } else { observation };
        self.retire_slot(Slot::Current);
        self.record.runs.last_exit = previous.last_exit;
        if let (Some(exit), Some(details)) =
            (&mut self.record.runs.last_exit, observation.details())
            && exit.forces_restart()
        {
            // The container may have been started and stopped externally in the meantime. Do not
            // count that as a crash.
            exit.started_at_ns = NonZeroU64::new(details.started_at_ns);
        }
        self.record.observed_generation = previous.observed_generation;
        self.record.current = Some(previous.container);
        self.set_observation(Slot::Current, observation);
        self.record.requests.stop = None;
        self.stop.deadline = None;
        self.record.runs.next_start = Default::default();
        self.record.backoff = Backoff::default();
        self.blocked_on = None;
        self.persist.dirty = true;
    }

    /// Handles an update or rebuild that failed before its container was promoted. The new
    /// container is removed, and the old one is started again if it was stopped.
    pub fn fail_update(&mut self, reason: impl Into<Message>, rejected: bool, context: Context) {
        self.fail_rebuild();
        let failed = self.record.next.as_ref().and_then(|next| next.id.clone());
        self.retire_slot(Slot::Next);
        if !self.may_be_running(Slot::Current) {
            // If the container being replaced was itself still being verified, roll back to the one
            // before it.
            self.roll_back();
        }
        self.record_failed_update(reason.into(), rejected, failed, context);
    }

    /// Rolls back because the current container failed while it was being verified. If the manifest
    /// has changed again since, only the error is recorded and no retry is scheduled.
    pub fn fail_verification(
        &mut self,
        reason: impl Into<Message>,
        rejected: bool,
        context: Context,
    ) {
        let current = self.record.current.as_ref();
        let is_desired = current.is_none_or(|current| current.spec_hash == self.desired_hash);
        let failed = current.and_then(|current| current.id.clone());
        match current {
            None => self.fail_rebuild(),
            Some(new) if self.recreate_on_restart && new.run.is_none() => {
                let rebuild = new.rebuild;
                self.fail_rebuild_if_latest(rebuild);
            }
            Some(_) => {}
        }
        self.roll_back();
        if is_desired {
            self.retire_slot(Slot::Next);
            self.record_failed_update(reason.into(), rejected, failed, context);
        } else {
            self.record_error(reason, context);
        }
    }

    /// Records a rollback that has already happened on the engine: the previous container is
    /// running and the current one is not.
    pub fn adopt_rollback(&mut self, context: Context) {
        if self.previous_matches_desired() {
            return self.roll_back();
        }
        let exit = self
            .observed
            .current
            .details()
            .map(|details| update_failure_message(&exit_from_details(details), context));
        let reason = exit.unwrap_or_else(|| "the container vanished".to_owned());
        self.fail_verification(reason, false, context);
    }

    /// Records a failed update and schedules its retry. `failed` is the update's container, if one
    /// was created.
    fn record_failed_update(
        &mut self,
        reason: Message,
        rejected: bool,
        failed: Option<ContainerId>,
        context: Context,
    ) {
        self.record_error(&reason, context);
        self.record.backoff.until = None;
        self.blocked_on = None;
        self.pull.active = false;
        // Pull again on the retry, because the registry may have a different image by then.
        self.pull.pulled_generation = 0;
        self.rollout.preflight_generation = None;
        let attempts = self.failed_update().map_or(0, |failed| failed.attempts).saturating_add(1);
        self.record.errors.failed_update = None;
        if !self.needs_update() || self.rebuild_pending() {
            // Schedule no retry if the existing container already matches the manifest, as after a
            // failed rebuild.
            return;
        }
        let instant = context.now.instant + backoff::update_delay(attempts);
        let retry = match rejected {
            true => Retry::Never,
            false => Retry::At(BootScopedInstant { boot: context.boot.clone(), instant }),
        };
        self.record.errors.failed_update = Some(FailedUpdate {
            generation: self.record.generation,
            reason,
            at_ms: context.now.wall_ms,
            attempts,
            retry,
            output: FailureOutput::for_container(failed),
        });
    }

    /// Starts another attempt of a failed update once its backoff has expired.
    pub fn retry_update(&mut self, context: Context) {
        let in_backoff = self.update_retry_at().is_none_or(|at| at > context.now.instant);
        if in_backoff || self.must_restore_before_retry() {
            return;
        }
        if let Some(failed) = &mut self.record.errors.failed_update {
            failed.retry = Retry::Now;
            // Rejections of the old revision should not count against the new one.
            self.record.backoff.rejections = 0;
            self.pull.pulled_generation = 0;
            self.persist.dirty = true;
        }
    }

    /// Returns true if the revision restored by a rollback must be inspected or started before the
    /// update is retried, so that it is not down while the retry is prepared. A revision that
    /// cannot start right away does not delay the retry.
    fn must_restore_before_retry(&self) -> bool {
        let record = &self.record;
        if record.desired != Desired::Running || self.needs_inspect(Slot::Current) {
            return true;
        }
        let interrupted = record.runs.last_exit.as_ref().is_some_and(Exit::forces_restart);
        let cannot_start = record.backoff.failures > 0 || self.blocked_on.is_some();
        interrupted && !cannot_start && !self.may_be_running(Slot::Current)
    }

    /// Reschedules a failed update whose retry time is from an earlier boot. It gets the shortest
    /// backoff, so that a device that is never on for an hour still retries the update.
    pub fn reschedule_update_after_boot(&mut self, context: Context) {
        if let Some(FailedUpdate { retry: Retry::At(at), .. }) =
            &mut self.record.errors.failed_update
            && at.boot != *context.boot
        {
            *at = BootScopedInstant::after(backoff::update_delay(1), context);
            self.persist.dirty = true;
        }
    }

    // --- verification ---

    /// Returns true if this agent process started the container or observed it running. If not, the
    /// previous agent may have died together with the engine, which would explain the container's
    /// exit.
    pub(crate) fn was_seen_running(&self, details: &ContainerDetails) -> bool {
        self.observed.last_seen_running.as_ref() == Some(&details.id)
    }

    /// Returns true if a container that is being verified exited while no agent was watching. Such
    /// an exit does not count as a failed update.
    pub(crate) fn exited_unobserved(&self, details: &ContainerDetails) -> bool {
        let succeeded = details.exit_code == 0 && self.is_job();
        self.is_verifying_rollout() && !succeeded && !self.was_seen_running(details)
    }

    /// Fails the update because the new container exited before it was observed running.
    pub(crate) fn on_next_exited(&mut self, context: Context) {
        let Some(details) = self.observed.next.details() else { return };
        let reason = update_failure_message(&exit_from_details(details), context);
        self.save_exit_undo(context);
        self.fail_update(reason, false, context);
    }

    /// Marks a running container that is being verified as stable once it qualifies. Its exits are
    /// evaluated in [`Workload::roll_back_if_failed`].
    pub(crate) fn verify_running(&mut self, context: Context) {
        if self.is_stable(context) {
            self.mark_stable();
        }
    }

    /// Rolls back if `exit`, which is not an interruption, means that the update being verified has
    /// failed. Returns true if it rolled back.
    pub(crate) fn roll_back_if_failed(&mut self, exit: &Exit, context: Context) -> bool {
        let succeeded = exit.succeeded() && self.is_job();
        if succeeded || !self.can_roll_back() {
            return false;
        }
        if exit.code().is_none() {
            self.set_observation(Slot::Current, Observation::Absent);
        }
        if exit.unhealthy {
            // The health check failure was recorded before the container was stopped, so reuse that
            // message.
            self.fail_verification(self.record.errors.current.clone(), false, context);
        } else {
            self.save_exit_undo(context);
            self.fail_verification(update_failure_message(exit, context), false, context);
        }
        true
    }
}

/// Returns the host port and protocol of a published port in the form `0.0.0.0:8080->80/tcp`.
fn host_port(published: &str) -> Option<(u16, &str)> {
    let (host, inner) = published.split_once("->")?;
    let (_, number) = host.rsplit_once(':')?;
    let (_, protocol) = inner.rsplit_once('/')?;
    Some((number.parse().ok()?, protocol))
}

/// Describes why a container exit counts as a failed update.
fn update_failure_message(exit: &Exit, context: Context) -> String {
    let exited_early = || format!("exitCode=0 before it had run for {}", context.timing.stable);
    exit.failure_message().unwrap_or_else(exited_early)
}
