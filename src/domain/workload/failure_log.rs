//! Logs a workload's failures and crash loops, each one once. The status only keeps the last
//! failure, so the log is the only record for anyone who investigates days later.

use super::Workload;
use crate::domain::status::reason::crash_loop_description;

use crate::domain::protocol::Level;
use crate::domain::record::{FailedUpdate, Retry};
use crate::domain::spec::CrashLoopPolicy;
use crate::domain::timing::Context;

/// The part of a workload's failure state that has already been logged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LoggedState {
    /// Number of the workload's failures since the agent started, as of the last log line.
    failures: u64,
    /// Whether the workload was in a crash loop when its state was last logged.
    crash_looping: bool,
}

impl LoggedState {
    /// Returns a workload's initial logging state, with no failures logged. A crash loop that began
    /// before the agent started is not logged again.
    pub fn new(crash_looping: bool) -> Self {
        Self { failures: 0, crash_looping }
    }
}

impl Workload {
    /// Returns log lines for any failure or crash-loop change of the workload since the last call.
    pub fn take_log_lines(&mut self, context: Context) -> Vec<(Level, String)> {
        let now = LoggedState {
            failures: self.restart.failures,
            crash_looping: self.record.runs.crash_looping,
        };
        let before = std::mem::replace(&mut self.restart.logged, now);
        let mut lines = Vec::new();
        if before.failures != now.failures {
            lines.push((Level::Warn, self.failure_log_line(context)));
        }
        if before.crash_looping != now.crash_looping {
            let level = if now.crash_looping { Level::Warn } else { Level::Info };
            lines.push((level, self.crash_loop_log_line()));
        }
        lines
    }

    fn failure_log_line(&self, context: Context) -> String {
        let key = &self.record.manifest.key;
        let error = self.record.errors.last.full();
        let generation = self.record.generation;
        let is_new = |failed: &&FailedUpdate| failed.at_ms == self.record.errors.last_at_ms;
        if let Some(FailedUpdate { reason, .. }) = self.kept_update().filter(is_new) {
            let reason = reason.full();
            return format!(
                "{key}: update to generation {generation} failed and is kept: {reason}"
            );
        }
        let rolled_back = self.failed_update().filter(|_| self.kept_update().is_none());
        let Some(failed) = rolled_back.filter(|failed| failed.reason.full() == error) else {
            return format!("{key}: {error}");
        };
        let next = match &failed.retry {
            Retry::Never => {
                "not retrying until the manifest changes or a rebuild is requested".to_owned()
            }
            Retry::At(at) => {
                let wait = at.instant.since(context.now.instant).to_compact_string();
                format!("attempt {} in {wait}", failed.attempts + 1)
            }
            Retry::Now => format!("starting attempt {} now", failed.attempts + 1),
        };
        format!(
            "{key}: update to generation {generation} failed and was rolled back: {error}; {next}"
        )
    }

    fn crash_loop_log_line(&self) -> String {
        let key = &self.record.manifest.key;
        if !self.record.runs.crash_looping {
            return format!("{key}: no longer STUCK_IN_RESTART");
        }
        let restart = self.record.manifest.spec.restart;
        let next = match restart.crash_loop_policy {
            CrashLoopPolicy::Retry => {
                format!("waiting {} before each further restart", restart.max_delay)
            }
            CrashLoopPolicy::GiveUp => {
                "the container will not be restarted after its next exit".to_owned()
            }
        };
        format!("{key}: STUCK_IN_RESTART, {}; {next}", crash_loop_description())
    }
}
