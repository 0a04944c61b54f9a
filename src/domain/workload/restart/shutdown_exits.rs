//! Reclassifies container exits as interruptions when the agent is told to stop within seconds of
//! them.
//!
//! In a system shutdown, containers may get their signal just before the agent does. Their exits
//! would otherwise count as crashes, or as the success of a job.

use crate::domain::record::Errors;
use crate::domain::record::container::NextStart;
use crate::domain::record::restart_history::RestartHistory;
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::Workload;

/// A workload's restart and error state before a container exit, kept so that the exit's effects
/// can be undone.
#[derive(Clone, PartialEq, Debug)]
pub struct ExitUndo {
    at: BootInstant,
    restart_count: u64,
    backoff_exponent: u32,
    errors: Errors,
    restart_history: RestartHistory,
    crash_looping: bool,
}

impl Workload {
    /// Saves the restart and error state before a container exit is counted, in case a shutdown
    /// follows.
    pub(in crate::domain::workload) fn save_exit_undo(&mut self, context: Context) {
        let record = &self.record;
        let before = ExitUndo {
            at: context.now.instant,
            restart_count: record.runs.restart_count,
            backoff_exponent: record.backoff.exponent,
            errors: record.errors.clone(),
            restart_history: record.runs.restart_history.clone(),
            crash_looping: record.runs.crash_looping,
        };
        self.restart.recent_exits.retain(|before| is_recent(before.at, context));
        self.restart.recent_exits.push(before);
    }

    /// Treats exits just before a shutdown as interruptions: they are not counted, and the workload
    /// runs again. Returns true if there was such an exit.
    ///
    /// A job that already succeeded must not run twice just because the agent restarts. So if
    /// `engine_is_up`, its success stands unless the next agent finds that the device rebooted.
    pub fn on_shutdown(&mut self, engine_is_up: bool, context: Context) -> bool {
        self.restart.shutting_down = true;
        let mut recent = std::mem::take(&mut self.restart.recent_exits).into_iter();
        let Some(before) = recent.find(|before| is_recent(before.at, context)) else {
            return false;
        };
        let is_done = self.has_finished();
        let record = &mut self.record;
        if let Some(exit) = &mut record.runs.last_exit
            && exit.code() == Some(0)
            && is_done
            && engine_is_up
        {
            exit.maybe_shutdown = true;
            self.persist.dirty = true;
            return true;
        }
        record.runs.restart_count = before.restart_count;
        record.backoff.exponent = before.backoff_exponent;
        record.errors = before.errors;
        record.runs.restart_history = before.restart_history;
        record.runs.crash_looping = before.crash_looping;
        record.backoff.until = None;
        record.runs.next_start = NextStart::Fresh;
        if let Some(exit) = &mut record.runs.last_exit {
            exit.interrupted = true;
        }
        self.persist.dirty = true;
        true
    }
}

fn is_recent(at: BootInstant, context: Context) -> bool {
    context.now.instant.since(at) <= context.timing.shutdown_exit
}
