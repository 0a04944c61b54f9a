//! Handles crash loops (`STUCK_IN_RESTART`). After many restarts in a short time, the agent either
//! warns and slows down the restarts or stops restarting, depending on the manifest.

use crate::domain::spec::CrashLoopPolicy;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::Workload;
use crate::limits;

impl Workload {
    /// Counts an automatic restart, and flags a crash loop if there were too many recently.
    pub(in crate::domain::workload) fn count_restart(&mut self, context: Context) {
        let runs = &mut self.record.edit().runs;
        runs.restart_count += 1;
        runs.crash_looping |= runs.restart_history.record(context.boot, context.now.instant);
    }

    /// Returns true if the workload is in a crash loop and its manifest says to stop restarting it.
    /// After a reboot or another interruption, the agent starts the workload once more, and keeps
    /// trying if that start fails or must wait for a host path.
    pub fn gave_up_on_crash_loop(&self, context: Context) -> bool {
        let runs = &self.record.runs;
        let is_starting = self.record.backoff.failures > 0 || self.awaits_host_path();
        runs.crash_looping
            && runs.last_exit.as_ref().is_some_and(|exit| !exit.forces_restart())
            && runs.boot.as_ref() == Some(context.boot)
            && !is_starting
            && self.record.manifest.spec.restart.crash_loop_policy == CrashLoopPolicy::GiveUp
    }

    /// Returns when the container will have run long enough to no longer count as being in a crash
    /// loop.
    pub fn crash_loop_ends_at(&self, context: Context) -> Option<BootInstant> {
        let since = self.running_since(context).filter(|_| self.record.runs.crash_looping);
        since.map(|since| since + Millis(limits::CRASH_LOOP_WINDOW_MS))
    }

    /// Clears the crash-loop state once the container has run long enough.
    pub(in crate::domain::workload) fn expire_crash_loop(&mut self, context: Context) {
        if self.crash_loop_ends_at(context).is_some_and(|at| at <= context.now.instant) {
            self.record.edit().runs.clear_crash_loop();
        }
    }
}
