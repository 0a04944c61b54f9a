//! STUCK_IN_RESTART: many restarts in a short time are a warning and a pace, or are left alone, as
//! the manifest says.

use super::declared::CrashLoopPolicy;
use super::diary::RestartHistory;
use super::lifecycle::{BlockedOn, Context, Workload};
use super::record::WorkloadRecord;
use super::time::{BootInstant, Millis};
use crate::limits;

impl Workload {
    /// A run of the workload is a restart after an exit.
    pub(super) fn count_restart(&mut self, context: Context) {
        self.record.restart_count += 1;
        self.record.crash_looping |=
            self.record.restart_history.record(context.boot, context.now.instant);
    }

    /// Too many restarts, and the manifest says that it is left alone then. A reboot lets it run
    /// once more, and so does whatever interrupts it; a start that failed to, or that waits for a
    /// path of the host, is tried again.
    pub fn gave_up_on_crash_loop(&self, context: Context) -> bool {
        let WorkloadRecord {
            manifest, crash_looping: stuck, last_exit, boot, failure_count, ..
        } = &self.record;
        let exited = last_exit.as_ref().is_some_and(|exit| !exit.interrupted);
        let this_boot = boot.as_ref() == Some(context.boot);
        let is_starting =
            *failure_count > 0 || matches!(self.blocked_on, Some(BlockedOn::HostPath(_)));
        *stuck
            && exited
            && this_boot
            && !is_starting
            && manifest.spec.restart.crash_loop_policy == CrashLoopPolicy::GiveUp
    }

    /// When the present run will have lasted long enough to be stuck no longer.
    pub fn crash_loop_ends_at(&self, context: Context) -> Option<BootInstant> {
        let since = self.running_since(context).filter(|_| self.record.crash_looping);
        since.map(|since| since + Millis(limits::CRASH_LOOP_WINDOW_MS))
    }

    /// It has run for long enough.
    pub(super) fn expire_crash_loop(&mut self, context: Context) {
        if self.crash_loop_ends_at(context).is_some_and(|at| at <= context.now.instant) {
            self.record.clear_crash_loop();
            self.dirty = true;
        }
    }
}

impl WorkloadRecord {
    /// Restarts so far do not make it stuck any more.
    pub fn clear_crash_loop(&mut self) {
        self.crash_looping = false;
        self.restart_history = RestartHistory::default();
    }
}

/// What makes a workload stuck, in words.
pub fn crash_loop_description() -> String {
    let minutes = limits::CRASH_LOOP_WINDOW_MS / 60_000;
    format!("restarted {} times in {minutes} minutes", limits::CRASH_LOOP_RESTARTS)
}
