//! Handles container exits: classifies them, applies the restart policy and backoff, and detects
//! crash loops.

pub mod backoff;
pub(crate) mod boot;
pub mod crash_loop;
pub mod exit;
pub mod policy;
mod recreate;
pub mod shutdown_exits;
pub(crate) mod stable;

use crate::domain::ids::ContainerId;
use crate::domain::record::{Exit, FailureOutput};
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::Workload;
use crate::domain::workload::failure_log::LoggedState;
use crate::domain::workload::restart::shutdown_exits::ExitUndo;
use crate::domain::workload::restart::stable::StableUndo;
use crate::limits;

/// In-memory state for classifying container exits and counting failures.
#[derive(Debug, Default)]
pub struct RestartState {
    /// True once the agent has been told to shut down. Every container exit discovered from then on
    /// counts as part of the shutdown.
    pub shutting_down: bool,
    /// The workload's restart and error state before each container exit of the last few seconds,
    /// kept to undo the exit's effects if a shutdown follows.
    pub(super) recent_exits: Vec<ExitUndo>,
    /// The restart backoff from before the current container was marked stable, kept in case the
    /// container had already exited.
    pub(super) stable_undo: Option<StableUndo>,
    /// Number of failures recorded since the agent started. Tasks compare it with its earlier value
    /// to detect new failures.
    pub failures: u64,
    /// The failures and crash-loop state that have already been logged.
    pub(super) logged: LoggedState,
    /// The container whose start failed, if any.
    pub(super) failed_to_start: Option<ContainerId>,
    /// True if the files of the container may have caused the last failed start.
    pub(super) start_failure_may_be_in_container: bool,
    /// True if `restart.recreate` does not apply until the container has exited again.
    pub(super) skips_recreate: bool,
    /// The last lines of the container that `restart.recreate` has replaced.
    pub(super) replaced_output: Option<FailureOutput>,
    /// The start time of the current container's run during which the engine last sent an OOM
    /// event, in Unix nanoseconds.
    pub(super) oom_run_started_at_ns: Option<u64>,
    /// An exit that the agent did not request, until its event has been published. The record's
    /// last exit cannot serve, because a rollback replaces it with that of the old container.
    pub(in crate::domain::workload) unpublished_exit: Option<Box<Exit>>,
    /// True if the workload's containers are from an earlier boot and none has run since, so a
    /// power cut may have damaged their files.
    pub(super) may_be_damaged: bool,
}

impl Workload {
    /// Returns the in-memory state for classifying exits and counting failures.
    pub fn restart_state(&self) -> &RestartState {
        &self.restart
    }

    /// Returns true if the workload will not be started again automatically, because of its restart
    /// policy, repeated rejections by the engine, or a crash loop.
    pub fn will_not_restart(&self, context: Context) -> bool {
        self.has_finished() || self.retries_exhausted() || self.gave_up_on_crash_loop(context)
    }

    /// Returns true if the workload is down after a failure and will not be started again
    /// automatically.
    pub fn has_failed(&self, context: Context) -> bool {
        let exit = self.record.runs.last_exit.as_ref();
        let has_succeeded = self.has_finished() && exit.is_some_and(Exit::succeeded);
        let is_scheduled = self.is_between_runs() && !self.retries_exhausted();
        self.will_not_restart(context) && !has_succeeded && !is_scheduled && !self.is_alive()
    }

    /// Returns true if the workload has exited and its restart policy does not restart it, as with
    /// a completed job. A scheduled job has finished whenever no run is due.
    pub fn has_finished(&self) -> bool {
        if self.cron().is_some() {
            return self.is_between_runs();
        }
        self.record.runs.last_exit.as_ref().is_some_and(|exit| !self.restarts_after(exit))
    }

    /// Returns true if the workload's restart policy and retry limit allow a restart after `exit`.
    fn restarts_after(&self, exit: &Exit) -> bool {
        let restart = self.record.manifest.spec.restart;
        let has_retries = restart.max_retries.is_none_or(|max| self.record.runs.failed_runs <= max);
        policy::should_restart(restart.policy, exit) && (has_retries || exit.forces_restart())
    }

    /// Returns true if the engine has rejected the container five times in a row, after which the
    /// agent stops retrying.
    pub fn retries_exhausted(&self) -> bool {
        self.record.backoff.rejections >= limits::MAX_REJECTIONS
    }

    /// Returns when the workload's backoff ends, if that is in the future and the backoff began in
    /// this boot.
    pub fn backoff_deadline(&self, context: Context) -> Option<BootInstant> {
        let wait = self.record.backoff.until.as_ref()?;
        (wait.boot == *context.boot && wait.instant > context.now.instant).then_some(wait.instant)
    }
}
