//! One-off runs (`bargee run`): jobs that a client waits for and that behave like shell commands. A
//! job that cannot be started finishes with an exit code that says so, and a job that exceeds its
//! timeout is stopped.

use crate::domain::protocol::WorkloadAction;
use crate::domain::record::{Desired, Exit, ExitReason};
use crate::domain::runtime::{ContainerState, EngineError, EngineErrorKind};
use crate::domain::status::State;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// Exit code of a `bargee run` job that exceeded its timeout, the same as `timeout(1)` uses.
const EXIT_TIMED_OUT: i32 = 124;
/// Exit code of a `bargee run` job that failed to start for a reason other than its command, the
/// same as `docker run` uses.
const EXIT_NOT_STARTED: i32 = 125;

impl Workload {
    /// Returns when a `bargee run` job will exceed its timeout. Returns `None` if a stop, restart
    /// or rebuild is already pending, because that takes precedence.
    pub(super) fn timeout_at(&self, context: Context) -> Option<BootInstant> {
        let one_off = self.record.one_off.filter(|one_off| !one_off.timed_out)?;
        let is_stopping = self.stop_is_recorded(Slot::Current)
            || self.needs_update()
            || self.record.requests.restart.is_pending();
        Some(self.running_since(context)? + one_off.timeout.filter(|_| !is_stopping)?)
    }

    /// Marks a `bargee run` job as timed out once its timeout has passed. The flag is persisted
    /// before the container is stopped.
    pub(super) fn check_timeout(&mut self, context: Context) {
        if self.timeout_at(context).is_some_and(|at| at <= context.now.instant)
            && let Some(one_off) = &mut self.record.edit().one_off
        {
            one_off.timed_out = true;
        }
    }

    /// Returns true if a `bargee run` job has timed out and its container is still running.
    pub fn must_stop_for_timeout(&self) -> bool {
        self.is_in_state(Slot::Current, &ContainerState::Running)
            && self.record.one_off.is_some_and(|one_off| one_off.timed_out)
    }

    /// Returns `exit` unchanged, unless the workload is a `bargee run` job that timed out. A
    /// timeout overrides any other reason for the exit.
    pub(super) fn override_if_timed_out(&self, exit: Exit) -> Exit {
        let one_off = self.record.one_off.filter(|one_off| one_off.timed_out);
        let Some(timeout) = one_off.and_then(|one_off| one_off.timeout) else { return exit };
        let error = format!("the command timed out after {timeout} and was stopped");
        let reason = ExitReason::Exited { code: EXIT_TIMED_OUT, error };
        Exit { reason, interrupted: false, ..exit }
    }

    /// Returns true if the workload has run before. In that case everything it needs to start once
    /// existed, so anything that is missing now is likely to come back.
    pub fn ran_before(&self) -> bool {
        let exit = self.record.runs.last_exit.as_ref();
        self.record.current_run().is_some() || exit.is_some_and(|exit| exit.started_at_ns.is_some())
    }

    /// Finishes a `bargee run` job with a failure exit code if `error` is permanent or no start
    /// attempts are left. Returns true if it did.
    pub(super) fn finish_failed_one_off(&mut self, slot: Slot, error: &EngineError) -> bool {
        let is_final = matches!(
            error.kind,
            EngineErrorKind::InvalidSpec
                | EngineErrorKind::Pull(_)
                | EngineErrorKind::HostPath
                | EngineErrorKind::VolumeNotFound
                | EngineErrorKind::SecretMissing
                | EngineErrorKind::DataInUse
                | EngineErrorKind::PolicyViolation
        );
        let is_last = is_final || self.record.backoff.failures >= limits::MAX_ONE_OFF_ATTEMPTS;
        if self.record.one_off.is_none() || !is_last {
            return false;
        }
        let container = self.container_id(slot).cloned();
        let code = if error.exit_code == 0 { EXIT_NOT_STARTED } else { error.exit_code };
        let reason = ExitReason::Exited { code, error: error.to_string() };
        self.record.edit().runs.last_exit = Some(Exit::new(container, None, reason));
        self.record.edit().backoff.failures = 0;
        self.record.edit().backoff.rejections = 0;
        self.persist.flush_now = true;
        true
    }

    /// Returns true if the workload is a `bargee run` job that has finished, whether or not its
    /// container ever started.
    pub fn is_finished_one_off(&self) -> bool {
        self.record.one_off.is_some() && self.has_finished()
    }

    /// Records that an interactive `bargee run` job has lost its connection to the CLI. Called when
    /// the agent starts, because no connection survives an agent restart.
    pub fn on_client_lost(&mut self) {
        let spec = &self.record.manifest.spec;
        self.has_lost_client = (spec.stdin || spec.tty) && !self.is_from_cluster();
    }

    /// Returns when the agent should clean up an abandoned `bargee run` job, and whether to stop or
    /// remove it. An interactive job that has lost its CLI connection is cleaned up at once,
    /// because it would wait for input forever.
    pub fn one_off_cleanup(&self) -> Option<(BootInstant, WorkloadAction)> {
        let auto_remove = self.record.one_off?.auto_remove;
        if self.has_lost_client && self.record.desired == Desired::Running && !self.has_finished() {
            let action = if auto_remove { WorkloadAction::Remove } else { WorkloadAction::Stop };
            return Some((BootInstant(0), action));
        }
        Some((self.auto_remove_at()?, WorkloadAction::Remove))
    }

    /// Returns when the agent removes a finished `bargee run` job, in case the waiting client does
    /// not remove it first. A job of the cluster is removed by the cluster's leader instead.
    pub(super) fn auto_remove_at(&self) -> Option<BootInstant> {
        self.record.one_off.filter(|one_off| one_off.auto_remove && !self.is_from_cluster())?;
        let status = self.status.as_ref().filter(|_| self.record.desired != Desired::Deleted)?;
        let is_finished = match status.state {
            State::SucceededOk | State::StoppedOk => true,
            State::FailedExecFailed | State::FailedLost => self.has_finished(),
            _ => false,
        };
        is_finished.then(|| status.state_since + Millis(limits::ONE_OFF_RETENTION_MS))
    }
}
