//! Reclassifies container exits as interruptions when the agent is told to stop within seconds of
//! them.
//!
//! In a system shutdown, containers may get their signal just before the agent does. Their exits
//! would otherwise count as crashes, or as the success of a job.

use crate::domain::message::Message;
use crate::domain::record::{Errors, Exit, NextStart, Retry, RunHistory};
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::Workload;

/// A workload's restart and error state before a container exit, kept so that the exit's effects
/// can be undone.
#[derive(Clone, PartialEq, Debug)]
pub struct ExitUndo {
    at: BootInstant,
    runs: RunHistory,
    errors: Errors,
    backoff_exponent: u32,
    /// True if the container exit made an update fail.
    fails_update: bool,
}

impl Workload {
    /// Saves the restart and error state before a container exit is counted, in case a shutdown
    /// follows.
    pub(in crate::domain::workload) fn save_exit_undo(&mut self, context: Context) {
        let before = ExitUndo {
            at: context.now.instant,
            runs: self.record.runs.clone(),
            errors: self.record.errors.clone(),
            backoff_exponent: self.record.backoff.exponent,
            fails_update: false,
        };
        self.restart.recent_exits.retain(|before| is_recent(before.at, context));
        self.restart.recent_exits.push(before);
    }

    /// Like [`Self::save_exit_undo`], for a container exit that makes an update fail.
    pub(in crate::domain::workload) fn save_update_exit_undo(&mut self, context: Context) {
        self.save_exit_undo(context);
        if let Some(before) = self.restart.recent_exits.last_mut() {
            before.fails_update = true;
        }
    }

    /// Treats container exits just before a shutdown as interruptions: they do not count as
    /// failures, and the workload runs again. Returns true if there was such an exit.
    ///
    /// A job that already succeeded must not run twice just because the agent restarts. So if
    /// `engine_is_up`, the job still counts as done, unless the next agent process finds that the
    /// device rebooted. Likewise, a failed update stays failed unless the device rebooted.
    pub fn on_shutdown(&mut self, engine_is_up: bool, context: Context) -> bool {
        self.restart.shutting_down = true;
        let mut recent = std::mem::take(&mut self.restart.recent_exits);
        recent.retain(|before| is_recent(before.at, context));
        let rollback = recent.iter().rposition(|before| before.fails_update);
        let rollback = rollback.filter(|_| engine_is_up && self.update_in_backoff());
        if let Some(before) = recent.get(rollback.map_or(0, |index| index + 1)) {
            self.undo_exits(before.clone(), engine_is_up);
        }
        if rollback.is_some()
            && let Some(failed) = &mut self.record.edit().errors.failed_update
        {
            failed.maybe_shutdown = true;
        }
        !recent.is_empty()
    }

    /// Decides, when the agent starts, about an update that failed just before the last shutdown.
    /// After a reboot, the attempt does not count and the update continues.
    pub(super) fn resolve_update_failed_at_shutdown(&mut self, is_same_boot: bool) {
        if !self.record.errors.failed_update.as_ref().is_some_and(|it| it.maybe_shutdown) {
            return;
        }
        let errors = &mut self.record.edit().errors;
        let Some(failed) = &mut errors.failed_update else { return };
        failed.maybe_shutdown = false;
        if is_same_boot {
            return;
        }
        (failed.attempts, failed.retry) = (failed.attempts.saturating_sub(1), Retry::Now);
        if failed.attempts == 0 {
            (errors.failed_update, errors.current) = (None, Message::default());
        }
    }

    /// Restores the restart and error state from `before` the recent container exits.
    fn undo_exits(&mut self, before: ExitUndo, engine_is_up: bool) {
        let is_done = self.has_finished();
        let record = self.record.edit();
        if let Some(exit) = &mut record.runs.last_exit
            && exit.code() == Some(0)
            && is_done
            && engine_is_up
        {
            exit.maybe_shutdown = true;
            return;
        }
        let last_exit = record.runs.last_exit.take().map(|exit| Exit { interrupted: true, ..exit });
        let boot = record.runs.boot.take();
        record.runs = RunHistory { boot, last_exit, next_start: NextStart::Fresh, ..before.runs };
        record.errors = before.errors;
        record.backoff.exponent = before.backoff_exponent;
        record.backoff.until = None;
    }
}

fn is_recent(at: BootInstant, context: Context) -> bool {
    context.now.instant.since(at) <= context.timing.shutdown_exit
}
