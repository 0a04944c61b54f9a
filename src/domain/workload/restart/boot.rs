//! Adjusts a workload's stored state when the agent starts after a reboot of the device.

use std::num::NonZeroU64;

use super::policy;
use crate::domain::record::NextStart;
use crate::domain::spec::Rerun;
use crate::domain::timing::Context;
use crate::domain::workload::Workload;

impl Workload {
    /// Prepares a record that was just loaded from the store. After a reboot, a workload whose
    /// retries were exhausted gets a fresh set of attempts, and a job that succeeded either stays
    /// done or runs again, depending on `spec.rerun`.
    pub fn restore(&mut self, context: Context) {
        let is_same_boot = !self.has_rebooted(context);
        let record = &mut self.record;
        let maybe_shutdown = record.runs.last_exit.as_mut().is_some_and(|exit| {
            let maybe_shutdown = std::mem::take(&mut exit.maybe_shutdown);
            exit.interrupted |= maybe_shutdown && !is_same_boot;
            maybe_shutdown
        });
        self.persist.dirty |= maybe_shutdown;
        if is_same_boot {
            return;
        }
        record.backoff.rejections = 0;
        if maybe_shutdown {
            record.runs.next_start = NextStart::Fresh;
            return;
        }
        let run = record.current.as_ref().and_then(|current| current.run.as_ref());
        let Some(exit) = &mut record.runs.last_exit else { return };
        if run.is_some_and(|run| NonZeroU64::new(run.started_at_ns) != exit.started_at_ns) {
            // The container was started again after its recorded exit, and the agent has not yet
            // observed how that execution ended.
            return;
        }
        if exit.code() != Some(0)
            || policy::should_restart(record.manifest.spec.restart.policy, exit)
        {
            return;
        }
        match record.manifest.spec.rerun {
            Rerun::Boot => {
                // The job's stored boot ID is only updated when the job starts. If the agent
                // restarts before then, it detects the reboot again and still reruns the job.
                exit.start_requested = true;
                record.runs.next_start = NextStart::Fresh;
            }
            Rerun::Never => {
                // Record that the job also counts as done for this boot, so that a later manifest
                // change does not rerun it.
                record.runs.boot = Some(context.boot.clone());
                self.persist.dirty = true;
            }
        }
    }
}
