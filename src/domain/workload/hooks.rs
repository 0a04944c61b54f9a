//! Decides when a workload's hooks run, and what follows from their outcomes.
//!
//! A run of hooks is not an engine operation, so the workload can be inspected and stopped
//! meanwhile. Only the result of `postStart` hooks is stored. A restarted agent therefore repeats
//! any hooks that had not ended, and never skips them.

use crate::domain::ids::{ContainerId, OperationId};
use crate::domain::message::Message;
use crate::domain::protocol::{HookOutcome, HookRun};
use crate::domain::record::{PostStartResult, Run};
use crate::domain::runtime::ContainerState;
use crate::domain::spec::HookPhase::{self, PostStart, PreStop};
use crate::domain::spec::Hooks;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::{Dispatch, Slot, Workload};
use crate::limits;

/// The hooks that are running, and those that a stop waits for.
#[derive(Debug, Default)]
pub(super) struct HookState {
    running: Option<Box<RunningHooks>>,
    interruptions: Option<Box<Interruptions>>,
    /// The latest stop that began with `preStop` hooks.
    pub(super) stop: Option<Box<HookedStop>>,
}

/// One execution of a container, from start to exit.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Execution {
    container: ContainerId,
    started_at_ns: u64,
}

#[derive(Debug)]
struct RunningHooks {
    id: OperationId,
    phase: HookPhase,
    execution: Execution,
    timeout: Millis,
    deadline: BootInstant,
}

/// How often the `postStart` hooks of one execution were interrupted.
#[derive(Debug)]
struct Interruptions {
    execution: Execution,
    count: u32,
    retry_at: BootInstant,
}

/// A container stop whose signal follows `preStop` hooks.
#[derive(Debug)]
pub(super) struct HookedStop {
    execution: Execution,
    /// When the hooks ended or must end. `None` once the stop signal was sent.
    signal_at: Option<BootInstant>,
    /// The time between the stop signal and SIGKILL.
    grace: Millis,
    /// When SIGKILL must be sent, even if the grace period has not ended.
    kill_by: BootInstant,
}

impl HookedStop {
    /// Makes the stop end by `latest`. Ends the hooks if they could leave too little grace.
    pub(super) fn shorten(&mut self, latest: BootInstant) {
        self.kill_by = self.kill_by.min(latest);
        if self.signal_at.is_some_and(|at| at + self.grace > latest) {
            self.signal_at = Some(BootInstant(0));
        }
    }
}

impl Workload {
    /// Returns the `spec.hooks` of the container in `slot`, if it has hooks for `phase`.
    fn hooks_for(&self, slot: Slot, phase: HookPhase) -> Option<&Hooks> {
        let spec = &self.manifest_of(slot)?.spec;
        spec.hooks.as_deref().filter(|_| !spec.hooks_of(phase).is_empty())
    }

    fn execution(&self, slot: Slot) -> Option<Execution> {
        let details = self.details(slot).filter(|it| it.state == ContainerState::Running)?;
        Some(Execution { container: details.id.clone(), started_at_ns: details.started_at_ns })
    }

    /// Returns since when `run` of the current container is past its `postStart` hooks, if it is.
    pub(super) fn started_since(&self, run: &Run) -> Option<BootInstant> {
        match run.post_start.as_deref() {
            Some(PostStartResult::Succeeded(at)) => Some(*at),
            Some(PostStartResult::Failed(_)) => None,
            None => self.hooks_for(Slot::Current, PostStart).is_none().then_some(run.since.instant),
        }
    }

    /// Returns true if the current container is running, but its `postStart` hooks have not
    /// succeeded.
    pub fn awaits_post_start(&self) -> bool {
        self.is_in_state(Slot::Current, &ContainerState::Running)
            && self.record.current_run().is_some_and(|run| self.started_since(run).is_none())
    }

    /// Returns the error if a `postStart` hook has failed since the current container last started.
    pub fn post_start_error(&self) -> Option<&Message> {
        match self.record.current_run()?.post_start.as_deref()? {
            PostStartResult::Failed(error) => Some(error),
            PostStartResult::Succeeded(_) => None,
        }
    }

    /// Returns the container that is being stopped and has not been sent its stop signal because
    /// of `preStop` hooks, and when the signal is due.
    pub fn delayed_stop_signal(&self) -> Option<(Slot, BootInstant)> {
        let stop = self.hooks.stop.as_deref()?;
        let slot = self.slot_of(&stop.execution.container)?;
        let at = stop.signal_at?;
        (self.execution(slot)? == stop.execution).then_some((slot, at))
    }

    /// Delays the signal of the stop that [`Self::prepare_stop`] has just begun, if the container
    /// has `preStop` hooks, and returns true if so. `limit` may shorten their timeout.
    pub fn delay_stop_signal(
        &mut self,
        slot: Slot,
        limit: Option<Millis>,
        now: BootInstant,
    ) -> bool {
        let Some(timeout) = self.hooks_for(slot, PreStop).map(|it| it.pre_stop_timeout) else {
            return false;
        };
        let Some(execution) = self.execution(slot) else { return false };
        // A stop begins again if its container is rolled back meanwhile.
        if let Some(stop) = self.hooks.stop.as_mut().filter(|stop| stop.execution == execution) {
            stop.signal_at = None;
            return false;
        }
        // A duplicate container does not interrupt the hooks of another one.
        if self.delayed_stop_signal().is_some() {
            return false;
        }
        let grace = self.stop_deadline_mut(slot).unwrap_or(now).since(now);
        let mut timeout = timeout.min(limit.unwrap_or(timeout));
        let mut kill_by = BootInstant(u64::MAX);
        if self.stop_after_disconnect().is_some() {
            // The leader waits for only one grace period before it starts a replacement.
            (timeout, kill_by) = (timeout.min(Millis(grace.0 / 2)), now + grace);
        }
        *self.stop_deadline_mut(slot) = Some(kill_by.min(now + timeout + grace));
        let signal_at = Some(now + timeout);
        self.hooks.stop = Some(Box::new(HookedStop { execution, signal_at, grace, kill_by }));
        true
    }

    /// Records that the delayed stop signal is about to be sent, and returns the container's ID.
    pub fn prepare_delayed_signal(&mut self, slot: Slot, now: BootInstant) -> Option<ContainerId> {
        let stop = self.hooks.stop.as_mut()?;
        stop.signal_at = None;
        let (id, deadline) = (stop.execution.container.clone(), stop.kill_by.min(now + stop.grace));
        *self.stop_deadline_mut(slot) = Some(deadline);
        Some(id)
    }

    /// Returns the hooks that should be running: their container, their phase and their time limit.
    fn wanted_hooks(&self, now: BootInstant) -> Option<(Slot, HookPhase, Millis)> {
        if let Some((slot, at)) = self.delayed_stop_signal() {
            return (at > now).then(|| (slot, PreStop, at.since(now)));
        }
        let timeout = self.hooks_for(Slot::Current, PostStart)?.post_start_timeout;
        let has_result = self.record.current_run()?.post_start.is_some();
        let is_wanted = self.awaits_post_start() && !has_result && !self.is_being_stopped();
        is_wanted.then_some((Slot::Current, PostStart, timeout))
    }

    /// Starts a run of hooks if one is due. While `is_suspended`, only a stop runs hooks.
    pub fn begin_hooks(
        &mut self,
        is_suspended: bool,
        new_id: impl FnOnce() -> OperationId,
        now: BootInstant,
    ) -> Option<HookRun> {
        let (slot, phase, timeout) = self.wanted_hooks(now)?;
        let may_begin = match phase {
            PostStart => {
                let must_wait = self.hooks.interruptions.as_ref().is_some_and(|it| {
                    it.retry_at > now && self.execution(slot).as_ref() == Some(&it.execution)
                });
                !is_suspended && !must_wait
            }
            // A hook may end the container, so the stop must be durable first.
            PreStop => self.in_flight().is_none_or(|op| op.dispatch == Dispatch::Sent),
        };
        if !may_begin || self.hooks.running.is_some() {
            return None;
        }
        let (execution, manifest) = (self.execution(slot)?, self.manifest_of(slot)?.clone());
        let (id, container, deadline) = (new_id(), execution.container.clone(), now + timeout);
        self.hooks.running =
            Some(Box::new(RunningHooks { id, phase, execution, timeout, deadline }));
        Some(HookRun { id, uid: self.uid().clone(), container, manifest, phase })
    }

    /// Forgets the running hooks if their container has exited or no longer waits for them, and
    /// returns the run to cancel.
    pub fn take_unwanted_hooks(&mut self, now: BootInstant) -> Option<OperationId> {
        let running = self.hooks.running.as_deref()?;
        let is_wanted = self.wanted_hooks(now).is_some_and(|(slot, phase, _)| {
            phase == running.phase && self.execution(slot).as_ref() == Some(&running.execution)
        });
        self.hooks.running.take_if(|_| !is_wanted).map(|running| running.id)
    }

    /// Returns the run of hooks that is in progress.
    pub fn running_hooks(&self) -> Option<OperationId> {
        self.hooks.running.as_ref().map(|running| running.id)
    }

    /// Returns when the running hooks time out.
    pub fn hooks_time_out_at(&self) -> Option<BootInstant> {
        self.hooks.running.as_ref().map(|running| running.deadline)
    }

    /// Returns the run of hooks that has exceeded its time limit, and the outcome to give it.
    pub fn overdue_hooks(&self, now: BootInstant) -> Option<(OperationId, HookOutcome)> {
        let running = self.hooks.running.as_deref().filter(|running| running.deadline <= now)?;
        let timeout = Millis::seconds(running.timeout.0.div_ceil(1_000));
        let text = format!("{} hooks timed out after {timeout}", running.phase.as_str());
        Some((running.id, HookOutcome::Failed(text.into())))
    }

    /// Returns the times at which hooks time out or are repeated.
    pub(super) fn hook_deadlines(&self) -> impl Iterator<Item = BootInstant> {
        let deadlines = [
            self.hooks_time_out_at(),
            self.hooks.interruptions.as_ref().map(|it| it.retry_at),
            self.delayed_stop_signal().map(|(_, at)| at),
        ];
        deadlines.into_iter().flatten()
    }

    /// Handles the outcome of the run `id`. Returns an error that must be logged, because it does
    /// not fail the workload.
    pub fn on_hooks_done(
        &mut self,
        id: OperationId,
        outcome: HookOutcome,
        context: Context,
    ) -> Option<Message> {
        let running = *self.hooks.running.take_if(|running| running.id == id)?;
        if running.phase == PostStart {
            self.on_post_start_done(running.execution, outcome, context);
            return None;
        }
        *self.hooks.stop.as_mut()?.signal_at.as_mut()? = context.now.instant;
        let HookOutcome::Failed(error) = outcome else { return None };
        // Keep the error that has caused the stop, because it matters more.
        if !self.stop_is_for_health() {
            let errors = &mut self.record.edit().errors;
            (errors.last, errors.last_at_ms) = (error.clone(), context.now.wall_ms);
        }
        Some(error)
    }

    fn on_post_start_done(&mut self, execution: Execution, outcome: HookOutcome, context: Context) {
        if self.execution(Slot::Current).as_ref() != Some(&execution) {
            return;
        }
        let now = context.now.instant;
        let earlier = self.hooks.interruptions.take().filter(|it| it.execution == execution);
        let count = earlier.map_or(0, |it| it.count) + 1;
        let result = match outcome {
            HookOutcome::Succeeded => PostStartResult::Succeeded(now),
            HookOutcome::Interrupted(_) if count < limits::MAX_HOOK_INTERRUPTIONS => {
                let retry_at = now + context.timing.retry;
                self.hooks.interruptions =
                    Some(Box::new(Interruptions { execution, count, retry_at }));
                return self.mark_stale(Slot::Current);
            }
            HookOutcome::Interrupted(error) | HookOutcome::Failed(error) => {
                // A hook also fails if its container is exiting. That exit explains more, so give
                // the engine time to report it.
                self.mark_stale(Slot::Current);
                self.postpone_until(now + Millis(limits::ENGINE_STATE_LAG_MS));
                PostStartResult::Failed(error)
            }
        };
        if let Some(run) = self.edit_container(Slot::Current).and_then(|it| it.run.as_mut()) {
            run.post_start = Some(Box::new(result));
            self.persist.flush_now = true;
        }
    }
}
