//! What the log is told of a workload: its failures, and that it is stuck in restarts. Who looks
//! for the cause days later has nothing else: the status holds the last failure only.

use super::declared::CrashLoopPolicy;
use super::effect::Level;
use super::lifecycle::{Context, Workload};
use super::record::Retry;
use super::stuck;

/// What of a workload the log was told.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LoggedState {
    /// Failures since the agent started.
    failures: u64,
    /// That it is stuck in restarts.
    crash_looping: bool,
}

impl LoggedState {
    /// Nothing yet, of a workload that `stuck` says is stuck already.
    pub fn new(crash_looping: bool) -> Self {
        Self { failures: 0, crash_looping }
    }
}

impl Workload {
    /// Lines for the log that are due now.
    pub fn take_log_lines(&mut self, context: Context) -> Vec<(Level, String)> {
        let now = LoggedState { failures: self.failures, crash_looping: self.record.crash_looping };
        let before = std::mem::replace(&mut self.logged, now);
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
        let error = &self.record.last_error;
        let Some(failed) = self.failed_update().filter(|failed| failed.reason == *error) else {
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
        let generation = failed.generation;
        format!(
            "{key}: update to generation {generation} failed and was rolled back: {error}; {next}"
        )
    }

    fn crash_loop_log_line(&self) -> String {
        let key = &self.record.manifest.key;
        if !self.record.crash_looping {
            return format!("{key}: no longer STUCK_IN_RESTART");
        }
        let restart = self.record.manifest.spec.restart;
        let next = match restart.crash_loop_policy {
            CrashLoopPolicy::Retry => {
                format!("waiting {} before each further restart", restart.max_delay)
            }
            CrashLoopPolicy::GiveUp => "it will not be restarted after its next exit".to_owned(),
        };
        format!("{key}: STUCK_IN_RESTART, {}; {next}", stuck::crash_loop_description())
    }
}
