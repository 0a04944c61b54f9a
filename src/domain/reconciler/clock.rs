//! Detects jumps of the wall clock, which the reconciler uses only for display. A jump is logged,
//! and a forward jump retries the starts that may have failed because the clock was wrong.

use super::Reconciler;
use crate::domain::ids::Uid;
use crate::domain::protocol::effect::Level;
use crate::domain::time::Now;
use crate::domain::workload::Workload;
use crate::limits;

impl Reconciler {
    /// Updates the reconciler's boot and wall clocks, and handles a jump of the wall clock.
    pub(super) fn update_clock(&mut self, now: Now) {
        let jump_ms = now.clock_jump_since(self.now);
        self.now = now;
        if jump_ms.unsigned_abs() < limits::CLOCK_JUMP_MS {
            return;
        }
        let (direction, amount) =
            (if jump_ms > 0 { "forward" } else { "back" }, format_duration(jump_ms.unsigned_abs()));
        let text = format!(
            "the wall clock jumped {direction} by {amount}; earlier timestamps use the old time, \
             and timers are not affected"
        );
        self.log(Level::Info, text);
        if jump_ms > 0 {
            // Pulls may have failed because no registry certificate is valid while the clock says
            // 1970.
            self.retry_failed_starts(|_| true);
        }
    }

    /// Cancels the backoff of the workloads that failed to start and match `is_affected`, so that
    /// they retry immediately.
    pub(super) fn retry_failed_starts(&mut self, is_affected: impl Fn(&Workload) -> bool) {
        let mut due: Vec<Uid> = Vec::new();
        for (uid, workload) in &mut self.workloads {
            let is_retrying =
                workload.record().backoff.failures > 0 && workload.record().backoff.rejections == 0;
            if is_retrying
                && is_affected(workload)
                && workload.committed_record_mut().backoff.until.take().is_some()
            {
                workload.persist.dirty = true;
                due.push(uid.clone());
            }
        }
        for uid in due {
            self.mark(&uid);
        }
    }
}

fn format_duration(ms: u64) -> String {
    let seconds = ms / 1_000;
    match seconds {
        0..=599 => format!("{seconds} s"),
        600..=172_799 => format!("{} min", seconds / 60),
        _ => format!("{} days", seconds / 86_400),
    }
}
