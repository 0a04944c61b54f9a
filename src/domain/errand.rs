//! What somebody runs and waits for (`bargee run`): a job that is tried as a shell tries a command.
//! What cannot be started has ended, with an exit code that says so; what runs for too long is
//! stopped.

use super::fault::{EngineError, EngineErrorKind};
use super::lifecycle::{Context, Slot, Workload};
use super::names::ContainerId;
use super::observed::ContainerState;
use super::record::{Desired, Exit};
use super::time::{BootInstant, Millis};
use super::view::State;
use crate::limits;

/// The exit code of what ran for too long, as `timeout` has it.
const EXIT_TIMED_OUT: i32 = 124;
/// That of what could not be started for another reason than its command, as `docker run` has it.
const EXIT_NOT_STARTED: i32 = 125;

/// How a workload is run that somebody waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OneOffRun {
    /// It goes once it is over, with who waits for it or a while later.
    pub auto_remove: bool,
    /// The longest that it may run.
    pub timeout: Option<Millis>,
    /// It ran for longer, and is stopped for that.
    pub timed_out: bool,
}

impl Workload {
    /// When it will have run for as long as it may. A stop that is on its way comes before that.
    pub(super) fn timeout_at(&self, context: Context) -> Option<BootInstant> {
        let one_off = self.record.one_off.filter(|one_off| !one_off.timed_out)?;
        let is_stopping = self.stop_is_recorded(Slot::Current)
            || self.rebuild_pending()
            || self.record.restarts_requested != self.record.restarts_completed;
        Some(self.running_since(context)? + one_off.timeout.filter(|_| !is_stopping)?)
    }

    /// Notes that it has run for too long, which is in its row before it is stopped for that.
    pub(super) fn check_timeout(&mut self, context: Context) {
        if self.timeout_at(context).is_some_and(|at| at <= context.now.instant)
            && let Some(one_off) = &mut self.record.one_off
        {
            one_off.timed_out = true;
            self.dirty = true;
        }
    }

    /// It runs, and has for too long.
    pub(super) fn must_stop_for_timeout(&self) -> bool {
        let is_running =
            self.observed.details().is_some_and(|details| details.state == ContainerState::Running);
        is_running && self.record.one_off.is_some_and(|one_off| one_off.timed_out)
    }

    /// `exit`, unless it ended for having run for too long: whatever else was the matter then.
    pub(super) fn override_if_timed_out(&self, exit: Exit) -> Exit {
        let one_off = self.record.one_off.filter(|one_off| one_off.timed_out);
        let Some(timeout) = one_off.and_then(|one_off| one_off.timeout) else { return exit };
        let error = format!("timed out after {timeout} and was stopped");
        Exit { code: Some(EXIT_TIMED_OUT), error, interrupted: false, ..exit }
    }

    /// It ran before, so that all it needs was there, and comes back.
    pub(super) fn ran_before(&self) -> bool {
        let run = self.record.current.as_ref().and_then(|current| current.run.as_ref());
        run.is_some() || self.record.last_exit.as_ref().is_some_and(|exit| exit.started_at_ns != 0)
    }

    /// Has it end with a try that failed, if no other one follows.
    pub(super) fn finish_failed_one_off(&mut self, slot: Slot, error: &EngineError) -> bool {
        let is_final = matches!(
            error.kind,
            EngineErrorKind::InvalidSpec | EngineErrorKind::Pull(_) | EngineErrorKind::HostPath
        );
        let is_last = is_final || self.record.failure_count >= limits::MAX_ONE_OFF_ATTEMPTS;
        if self.record.one_off.is_none() || !is_last {
            return false;
        }
        let container = self.container(slot).and_then(|record| record.id.clone());
        self.record.last_exit = Some(Exit {
            container: container.unwrap_or_else(|| ContainerId::new("")),
            started_at_ns: 0,
            code: Some(if error.exit_code == 0 { EXIT_NOT_STARTED } else { error.exit_code }),
            oom_killed: false,
            error: error.to_string(),
            interrupted: false,
            unhealthy: false,
            maybe_shutdown: false,
        });
        self.record.failure_count = 0;
        self.record.rejections = 0;
        self.flush_now = true;
        self.dirty = true;
        true
    }

    /// It is over, whether or not it ever ran.
    pub(super) fn is_finished_one_off(&self) -> bool {
        self.record.one_off.is_some() && self.has_finished()
    }

    /// When it goes by itself, if it is over and nobody takes it along.
    pub(super) fn auto_remove_at(&self) -> Option<BootInstant> {
        self.record.one_off.filter(|one_off| one_off.auto_remove)?;
        let status = self.status.as_ref().filter(|_| self.record.desired != Desired::Deleted)?;
        let is_finished = match status.state {
            State::SucceededOk | State::StoppedOk => true,
            State::FailedExecFailed | State::FailedLost => self.has_finished(),
            _ => false,
        };
        is_finished.then(|| status.state_since + Millis(limits::ONE_OFF_RETENTION_MS))
    }
}
