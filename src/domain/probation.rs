//! Updates on probation. The container that an update took the place of is kept, stopped, until the
//! new one has proved itself: by 30 s of RUNNING, healthy where a check is declared, or as a job by
//! an exit with 0. A crash, a refused start or an unhealthy verdict before that brings the old one
//! back, and the update is tried again later.

use super::backoff;
use super::declared::{Port, PullPolicy, RestartPolicy};
use super::judge::exit_from_details;
use super::last_output::FailureOutput;
use super::lifecycle::{Context, Slot, Workload};
use super::names::ContainerId;
use super::observed::{ContainerDetails, Observation};
use super::record::{BootScopedInstant, Desired, Exit, FailedUpdate, Retry, RollbackTarget};
use super::restart;
use super::time::{BootInstant, Millis};
use crate::limits;

impl Workload {
    // --- what is known of it -------------------------------------------------------------------

    /// The current container has not proved itself, and there is one to return to.
    pub fn is_verifying_rollout(&self) -> bool {
        self.record.previous.is_some()
    }

    /// A failure of the current container now brings the one before it back.
    pub fn can_roll_back(&self) -> bool {
        self.is_verifying_rollout() && self.record.desired == Desired::Running
    }

    /// What is on probation is no other version, but the same one made anew by a rebuild.
    pub fn is_verifying_rebuild(&self) -> bool {
        let (current, previous) = (&self.record.current, &self.record.previous);
        let pair = current.as_ref().zip(previous.as_ref());
        pair.is_some_and(|(current, previous)| current.spec_hash == previous.container.spec_hash)
    }

    /// The current container was never seen to run, and does not.
    pub fn never_ran(&self) -> bool {
        let current = self.record.current.as_ref();
        let ran = current.is_some_and(|current| current.run.is_some() || current.stable);
        !ran && !self.may_be_running(Slot::Current)
    }

    /// It comes to an end with exit 0.
    pub fn is_job(&self) -> bool {
        self.record.manifest.spec.restart.policy != RestartPolicy::Always
    }

    /// The failed update to the present generation.
    pub fn failed_update(&self) -> Option<&FailedUpdate> {
        let failed = self.record.failed_update.as_ref();
        failed.filter(|failed| failed.generation == self.record.generation)
    }

    /// The update to the present generation failed and is not tried at the moment.
    pub fn update_in_backoff(&self) -> bool {
        self.failed_update().is_some_and(|failed| failed.retry != Retry::Now)
    }

    /// When a failed update is tried again.
    pub fn update_retry_at(&self) -> Option<BootInstant> {
        match &self.failed_update()?.retry {
            Retry::At(at) => Some(at.instant),
            Retry::Never | Retry::Now => None,
        }
    }

    /// What an update should return to: the current container, or the one before it. One that ended
    /// by itself before it ever proved itself is no better than anything new.
    pub fn has_rollback_candidate(&self) -> bool {
        let Some(current) = &self.record.current else { return false };
        let last_exit = self.record.last_exit.as_ref();
        let Some(details) = self.observed.details() else {
            let worked = current.stable || last_exit.is_some_and(|exit| exit.interrupted);
            return self.is_verifying_rollout() || worked && self.can_be_recreated();
        };
        if self.recreate_on_restart && !self.is_verifying_rollout() && !self.can_be_recreated() {
            return false;
        }
        let was_interrupted = last_exit.is_some_and(|exit| {
            exit.interrupted
                && exit.container == details.id
                && exit.started_at_ns == details.started_at_ns
        });
        self.is_verifying_rollout() || details.state.is_live() || current.stable || was_interrupted
    }

    /// What is declared now is what the previous container was made from, its image may stay, and
    /// it only ended because it was replaced.
    pub fn previous_matches_desired(&self) -> bool {
        let Some(previous) = &self.record.previous else { return false };
        let can_reuse_image =
            self.record.manifest.spec.pull != PullPolicy::Always && !self.rebuild_pending();
        can_reuse_image
            && previous.container.spec_hash == self.desired_hash
            && previous.last_exit.as_ref().is_some_and(|exit| exit.interrupted)
    }

    /// Host ports that an update needs and that the container in place does not hold.
    pub(super) fn ports_to_check(&self) -> Vec<Port> {
        if !self.needs_update() {
            return Vec::new();
        }
        let details = self.observed.details().filter(|details| details.state.is_live());
        let in_use: Vec<_> =
            details.iter().flat_map(|r| &r.ports).filter_map(|p| host_port(p)).collect();
        let desired = self.record.manifest.spec.ports.iter();
        let is_new = |port: &&Port| {
            port.host_port.is_some_and(|number| !in_use.contains(&(number, port.protocol.as_str())))
        };
        desired.filter(is_new).cloned().collect()
    }

    // --- there ---------------------------------------------------------------------------------

    /// The successor stands for the workload from now on. What it takes the place of is kept,
    /// unless that has not proved itself either: then the one before it is.
    pub(super) fn promote(&mut self) {
        // Nothing leads back to what never ran, as where a store that failed knows of no discard.
        let keep_for_rollback = !self.is_verifying_rollout() && !self.never_ran();
        let Some(next) = self.record.next.take() else { return };
        let observation = std::mem::take(&mut self.next_observed);
        let old_observation = std::mem::replace(&mut self.observed, observation);
        self.stale[Slot::Current as usize] = false;
        self.stale[Slot::Next as usize] = false;
        let last_exit = self.record.last_exit.take();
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
        self.record.stop_request = None;
        self.record.restarts_completed = self.record.restarts_requested;
        self.stop_deadline = None;
        self.dirty = true;
    }

    /// The current container has proved itself: nothing leads back any more.
    pub(super) fn mark_stable(&mut self) {
        let Some(current) = &mut self.record.current else { return };
        // Written, though it costs a row for each start that lasts: an agent that died would else
        // take what ended meanwhile for something that never worked, and give it up for an update.
        current.stable = true;
        let is_desired = current.spec_hash == self.desired_hash;
        if is_desired && self.record.failed_update.take().is_some() {
            self.record.error_message.clear();
        }
        if let Some(previous) = self.record.previous.take() {
            let observation = self.take_previous_observation();
            self.retire(previous.container, observation);
        }
        self.dirty = true;
    }

    /// The previous container is gone: nothing leads back any more.
    pub(super) fn clear_rollback_target(&mut self) {
        self.record.previous = None;
        self.take_previous_observation();
        self.dirty = true;
    }

    fn take_previous_observation(&mut self) -> Observation {
        let stale = self.stale[Slot::Previous as usize];
        let observation =
            if stale { Observation::Unknown } else { std::mem::take(&mut self.previous_observed) };
        self.set_observation(Slot::Previous, Observation::Unknown);
        self.previous_deadline = None;
        observation
    }

    // --- and back ------------------------------------------------------------------------------

    /// The previous container stands for the workload again, as it was left; the current one goes.
    pub fn roll_back(&mut self) {
        let Some(previous) = self.record.previous.take() else { return };
        // A run of it that somebody else began is looked at as that of the current one.
        let may_be_running = self.may_be_running(Slot::Previous);
        let observation = self.take_previous_observation();
        let observation = if may_be_running { Observation::Unknown } else { observation };
        self.retire_slot(Slot::Current);
        self.record.last_exit = previous.last_exit;
        if let (Some(exit), Some(details)) = (&mut self.record.last_exit, observation.details())
            && exit.interrupted
        {
            // Whatever somebody did with it in between was not its own end.
            exit.started_at_ns = details.started_at_ns;
        }
        self.record.observed_generation = previous.observed_generation;
        self.record.current = Some(previous.container);
        self.set_observation(Slot::Current, observation);
        self.record.stop_request = None;
        self.stop_deadline = None;
        self.record.next_start = Default::default();
        self.record.backoff_until = None;
        self.record.backoff_exponent = 0;
        self.record.rejections = 0;
        self.record.failure_count = 0;
        self.blocked_on = None;
        self.dirty = true;
    }

    /// The update or rebuild failed: its container goes, the old one is started again where it was
    /// stopped.
    pub fn fail_update(&mut self, reason: String, rejected: bool, context: Context) {
        self.fail_rebuild();
        let failed = self.record.next.as_ref().and_then(|next| next.id.clone());
        self.retire_slot(Slot::Next);
        if !self.may_be_running(Slot::Current) {
            // The one that was to be replaced has not proved itself either.
            self.roll_back();
        }
        self.record_failed_update(reason, rejected, failed, context);
    }

    /// The current container failed on probation: the one before it comes back. Of a generation
    /// that is not declared any more, nothing else is said.
    pub fn fail_verification(&mut self, reason: String, rejected: bool, context: Context) {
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
            self.record_failed_update(reason, rejected, failed, context);
        } else {
            self.record_error(reason, context);
        }
    }

    /// The previous container runs, and the current one does not.
    pub fn adopt_rollback(&mut self, context: Context) {
        if self.previous_matches_desired() {
            return self.roll_back();
        }
        let exit = self
            .observed
            .details()
            .map(|details| update_failure_message(&exit_from_details(details, false), context));
        let reason = exit.unwrap_or_else(|| "the container vanished".to_owned());
        self.fail_verification(reason, false, context);
    }

    /// `failed` is the container that did, if there was one.
    fn record_failed_update(
        &mut self,
        reason: String,
        rejected: bool,
        failed: Option<ContainerId>,
        context: Context,
    ) {
        self.record_error(reason.clone(), context);
        self.record.backoff_until = None;
        self.blocked_on = None;
        self.pulling = false;
        // The registry may have another image by then.
        self.pulled_generation = 0;
        self.preflight_generation = None;
        let attempts = self.failed_update().map_or(0, |failed| failed.attempts).saturating_add(1);
        self.record.failed_update = None;
        if !self.needs_update() || self.rebuild_pending() {
            // What there is may be all that is declared, only not anew.
            return;
        }
        let instant = context.now.instant + backoff::update_delay(attempts);
        let retry = match rejected {
            true => Retry::Never,
            false => Retry::At(BootScopedInstant { boot: context.boot.clone(), instant }),
        };
        self.record.failed_update = Some(FailedUpdate {
            generation: self.record.generation,
            reason,
            at_ms: context.now.wall_ms,
            attempts,
            retry,
            output: FailureOutput::for_container(failed),
        });
    }

    /// The wait of a failed update is over: it is tried again.
    pub fn retry_update(&mut self, context: Context) {
        let in_backoff = self.update_retry_at().is_none_or(|at| at > context.now.instant);
        if in_backoff || self.must_restore_before_retry() {
            return;
        }
        if let Some(failed) = &mut self.record.failed_update {
            failed.retry = Retry::Now;
            // Those of the version that is in place say nothing about this one.
            self.record.rejections = 0;
            self.pulled_generation = 0;
            self.dirty = true;
        }
    }

    /// The version that a failed update left in place is to be looked at or started first, so that
    /// it is not down for as long as another try is prepared. One that does not come back at once
    /// holds nothing up.
    fn must_restore_before_retry(&self) -> bool {
        let record = &self.record;
        if record.desired != Desired::Running || self.needs_inspect(Slot::Current) {
            return true;
        }
        let interrupted = record.last_exit.as_ref().is_some_and(|exit| exit.interrupted);
        let cannot_start = record.failure_count > 0 || self.blocked_on.is_some();
        interrupted && !cannot_start && !self.may_be_running(Slot::Current)
    }

    /// The wait of a failed update was counted by the clock of another boot: it waits as after its
    /// first failure, so that a device which is never on for an hour tries it too.
    pub fn reschedule_update_after_boot(&mut self, context: Context) {
        if let Some(FailedUpdate { retry: Retry::At(at), .. }) = &mut self.record.failed_update
            && at.boot != *context.boot
        {
            let instant = context.now.instant + Millis(limits::UPDATE_RETRY_DELAYS_MS[0]);
            *at = BootScopedInstant { boot: context.boot.clone(), instant };
            self.dirty = true;
        }
    }

    // --- judging -------------------------------------------------------------------------------

    /// This process knows of the run that ended. The agent before it may have died together with
    /// the engine, which then ended the container.
    pub(super) fn was_seen_running(&self, details: &ContainerDetails) -> bool {
        self.last_seen_running.as_ref() == Some(&details.id)
    }

    /// An exit of the current container that says nothing about it: it is on probation, and nobody
    /// saw it end.
    pub(super) fn exited_unobserved(&self, details: &ContainerDetails) -> bool {
        let succeeded = details.exit_code == 0 && self.is_job();
        self.is_verifying_rollout() && !succeeded && !self.was_seen_running(details)
    }

    /// The successor ended before it was seen running.
    pub(super) fn on_next_exited(&mut self, context: Context) {
        let Some(details) = self.next_observed.details() else { return };
        let reason = update_failure_message(&exit_from_details(details, false), context);
        self.save_exit_undo(context);
        self.fail_update(reason, false, context);
    }

    /// Judges a reading in which the current container runs on probation: the one place that says
    /// what a run has to show, beside an end of it ([`Workload::judge_on_probation`]).
    pub(super) fn verify_running(&mut self, context: Context) {
        if self.is_stable(context) {
            self.mark_stable();
        }
    }

    /// Whether `exit`, which is no interruption, ends the probation of the current container.
    pub(super) fn roll_back_if_failed(&mut self, exit: &Exit, context: Context) -> bool {
        let succeeded = exit.code == Some(0) && self.is_job() && !exit.unhealthy;
        if succeeded || !self.can_roll_back() {
            return false;
        }
        if exit.code.is_none() {
            self.set_observation(Slot::Current, Observation::Absent);
        }
        if exit.unhealthy {
            // What its check complained of was noted before it was stopped for that.
            self.fail_verification(self.record.error_message.clone(), false, context);
        } else {
            self.save_exit_undo(context);
            self.fail_verification(update_failure_message(exit, context), false, context);
        }
        true
    }
}

/// Number and protocol of the host's side of a port, told as `0.0.0.0:8080->80/tcp`.
fn host_port(published: &str) -> Option<(u16, &str)> {
    let (host, inner) = published.split_once("->")?;
    let (_, number) = host.rsplit_once(':')?;
    let (_, protocol) = inner.rsplit_once('/')?;
    Some((number.parse().ok()?, protocol))
}

/// Why an exit is the failure of an update.
fn update_failure_message(exit: &Exit, context: Context) -> String {
    let exited_early = || format!("exitCode=0 before it had run for {}", context.timing.stable);
    restart::crash_message(exit).unwrap_or_else(exited_early)
}
