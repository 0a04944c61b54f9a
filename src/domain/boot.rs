//! What a boot of the device changes for a workload.

use super::declared::Rerun;
use super::lifecycle::{Context, Workload};
use super::record::NextStart;
use super::restart;

impl Workload {
    /// The first look at the row. Once after a boot what was given up gets a fresh set of tries,
    /// and a job that Succeeded is done, or runs again if its owner wants that.
    pub fn restore(&mut self, context: Context) {
        let record = &mut self.record;
        let is_same_boot = record.boot.as_ref().is_none_or(|boot| boot == context.boot);
        let maybe_shutdown = record.last_exit.as_mut().is_some_and(|exit| {
            let maybe_shutdown = std::mem::take(&mut exit.maybe_shutdown);
            exit.interrupted |= maybe_shutdown && !is_same_boot;
            maybe_shutdown
        });
        self.dirty |= maybe_shutdown;
        if is_same_boot {
            return;
        }
        record.rejections = 0;
        if maybe_shutdown {
            record.next_start = NextStart::Fresh;
            return;
        }
        let run = record.current.as_ref().and_then(|current| current.run.as_ref());
        let last_started_at_ns = run.map(|run| run.started_at_ns);
        let Some(exit) = &mut record.last_exit else { return };
        if last_started_at_ns.is_some_and(|began| began != exit.started_at_ns) {
            // It has run again since: how that ended is yet to be seen.
            return;
        }
        if exit.code != Some(0)
            || restart::should_restart(record.manifest.spec.restart.policy, exit)
        {
            return;
        }
        match record.manifest.spec.rerun {
            Rerun::Boot => {
                // As long as it was not asked to run, the next agent of this boot does the same.
                exit.interrupted = true;
                record.next_start = NextStart::Fresh;
            }
            Rerun::Never => {
                // That it is done holds for this boot too, whatever is declared later.
                record.boot = Some(context.boot.clone());
                self.dirty = true;
            }
        }
    }
}
