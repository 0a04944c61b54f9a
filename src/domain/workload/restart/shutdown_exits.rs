//! Reclassifies container exits as interruptions when the agent is told to stop within seconds of
//! them.
//!
//! In a system shutdown, containers may get their signal just before the agent does. Their exits
//! would otherwise count as crashes, or as the success of a job.

use crate::domain::record::{Errors, Exit, NextStart, RunHistory};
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
        };
        self.restart.recent_exits.retain(|before| is_recent(before.at, context));
        self.restart.recent_exits.push(before);
    }

    /// Treats container exits just before a shutdown as interruptions: they do not count as
    /// failures, and the workload runs again. Returns true if there was such an exit.
    ///
    /// A job that already succeeded must not run twice just because the agent restarts. So if
    /// `engine_is_up`, the job still counts as done, unless the next agent process finds that the
    /// device rebooted.
    pub fn on_shutdown(&mut self, engine_is_up: bool, context: Context) -> bool {
        self.restart.shutting_down = true;
        let mut recent = std::mem::take(&mut self.restart.recent_exits).into_iter();
        let Some(before) = recent.find(|before| is_recent(before.at, context)) else {
            return false;
        };
        let is_done = self.has_finished();
        let record = self.record_mut();
        if let Some(exit) = &mut record.runs.last_exit
            && exit.code() == Some(0)
            && is_done
            && engine_is_up
        {
            exit.maybe_shutdown = true;
            return true;
        }
        let last_exit = record.runs.last_exit.take().map(|exit| Exit { interrupted: true, ..exit });
        let boot = record.runs.boot.take();
        record.runs = RunHistory { boot, last_exit, next_start: NextStart::Fresh, ..before.runs };
        record.errors = before.errors;
        record.backoff.exponent = before.backoff_exponent;
        record.backoff.until = None;
        true
    }
}

fn is_recent(at: BootInstant, context: Context) -> bool {
    context.now.instant.since(at) <= context.timing.shutdown_exit
}
