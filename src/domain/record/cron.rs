//! The progress of a scheduled job through its schedule.

use super::{Exit, WorkloadRecord};

/// The persisted state of a workload with `spec.cron`. It changes only when a run begins or ends.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CronState {
    /// The scheduled times up to this one, in Unix milliseconds, need no run anymore. `None` until
    /// the schedule has begun, which takes a clock that is set.
    pub covered_until_ms: Option<u64>,
    /// True from when a run is due or requested until it has ended, including its retries.
    pub is_run_due: bool,
    /// How the last run ended. Unlike the container's last exit, it outlasts an update.
    pub last_run: Option<Exit>,
}

impl WorkloadRecord {
    /// Returns the state of the workload's schedule for modification, if it is a scheduled job.
    pub fn cron_mut(&mut self) -> Option<&mut CronState> {
        self.manifest.spec.cron.as_ref()?;
        Some(self.runs.cron.get_or_insert_default())
    }

    /// Makes a scheduled job run, unless a run is already under way.
    pub fn request_cron_run(&mut self) {
        if let Some(cron) = self.cron_mut() {
            cron.is_run_due = true;
        }
    }
}
