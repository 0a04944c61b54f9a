//! Detects jumps of the wall clock, which the reconciler uses only for display, update windows and
//! scheduled jobs. A jump is logged, and a forward jump retries the starts that may have failed
//! because the clock was wrong.

use super::Reconciler;
use crate::domain::time::Now;
use crate::limits;

impl Reconciler {
    /// Updates the reconciler's boot and wall clocks, and handles a jump of the wall clock.
    pub(super) fn update_clock(&mut self, now: Now) {
        let jump_ms = now.clock_jump_since(self.cx.env.now);
        self.cx.env.now = now;
        if jump_ms.unsigned_abs() < limits::CLOCK_JUMP_MS {
            return;
        }
        let direction = if jump_ms > 0 { "forward" } else { "back" };
        let amount = format_duration(jump_ms.unsigned_abs());
        let text = format!(
            "the wall clock jumped {direction} by {amount}; earlier timestamps use the old time, \
             and timers are not affected"
        );
        self.cx.out.info(text);
        self.recheck_windows();
        self.cx.workloads.mark_if(|workload| workload.cron().is_some());
        if jump_ms > 0 {
            // Retry failed workload starts after the clock jumps forward. Their image pulls may
            // have failed because registry TLS certificates are not valid yet while the clock says
            // 1970.
            self.cx.workloads.retry_failed_starts(|_| true);
        }
    }

    /// Records that the wall clock shows the real time, so that update windows can open.
    pub(super) fn on_clock_set(&mut self) {
        self.cx.env.is_clock_set = true;
        self.recheck_windows();
    }

    fn recheck_windows(&mut self) {
        self.cx.workloads.mark_if(|workload| workload.is_window_closed());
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
