//! Runs the configured command that restarts the engine (`engineRecovery.command`) on a thread of
//! its own when the reconciler asks for it.
//!
//! The time of each run is written to the data directory first, so that the command's rate limit
//! holds even if the command restarts the agent too.

use std::path::PathBuf;
use std::{fs, io};

use crate::agent::AgentContext;
use crate::config::Config;
use crate::domain::engine::recovery::RecoveryRateLimit;
use crate::domain::protocol::Event;
use crate::domain::time::{BootInstant, Millis};
use crate::limits::ENGINE_RECOVERY_TIMEOUT_MS;
use crate::os::{atomic_file, boot, clock, command};

/// The configured command that restarts the container engine.
#[derive(Clone, Debug)]
pub struct RecoveryCommand {
    program: String,
    arguments: Vec<String>,
    min_interval: Millis,
    /// The file that records when the engine restart command last ran, as a boot ID and a
    /// boot-clock time.
    last_run_file: PathBuf,
}

impl RecoveryCommand {
    /// Returns the command that restarts the engine, or `None` if none is configured.
    pub fn from_config(config: &Config) -> Option<Self> {
        let (program, arguments) = config.engine_recovery.command.value.split_first()?;
        Some(Self {
            program: program.clone(),
            arguments: arguments.to_vec(),
            min_interval: Millis(config.engine_recovery.min_interval_ms.value),
            last_run_file: config.data_dir.value.join("engine-recovery"),
        })
    }

    pub fn rate_limit(&self) -> RecoveryRateLimit {
        RecoveryRateLimit { min_interval: self.min_interval, last_run: self.last_run() }
    }

    fn last_run(&self) -> Option<BootInstant> {
        let text = fs::read_to_string(&self.last_run_file).ok()?;
        text.strip_prefix(&boot::boot_id().ok()?)?.trim().parse().ok().map(BootInstant)
    }

    /// Starts the command that restarts the engine, without blocking. Its result is sent to the
    /// reconciler together with `requested_at`.
    pub fn start(&self, context: &AgentContext, requested_at: BootInstant) {
        let command = self.clone();
        let spawned = context.spawn("engine-recovery", move |context| {
            let result = command.run(Millis(ENGINE_RECOVERY_TIMEOUT_MS));
            context.send(Event::EngineRecoveryDone(requested_at, result));
        });
        if let Err(error) = spawned {
            let error = format!("failed to start a thread: {error}");
            context.try_send(Event::EngineRecoveryDone(requested_at, Err(error)));
        }
    }

    fn record_run(&self) -> io::Result<()> {
        let line = format!("{} {}\n", boot::boot_id()?, clock::boot_ms());
        atomic_file::replace(&self.last_run_file, 0o600, &mut |to| to.write_all(line.as_bytes()))
    }

    fn run(&self, timeout: Millis) -> Result<(), String> {
        let (program, file) = (&self.program, self.last_run_file.display());
        self.record_run().map_err(|error| format!("failed to write {file}: {error}"))?;
        command::run(program, &self.arguments, timeout.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "test.sh system"]
    fn reports_the_result_and_records_the_run_for_the_next_agent() {
        let directory = tempfile::tempdir().unwrap();
        let shell = |script: &str| RecoveryCommand {
            program: "sh".to_owned(),
            arguments: vec!["-c".to_owned(), script.to_owned()],
            min_interval: Millis(1),
            last_run_file: directory.path().join("last"),
        };
        let (before, long) = (Some(BootInstant(clock::boot_ms())), Millis(60_000));
        assert_eq!(shell("").rate_limit().last_run, None);
        assert_eq!(shell("exit 3").run(long).unwrap_err(), "sh ended with exit status: 3");
        assert!(shell("").rate_limit().last_run >= before);
        assert_eq!(shell("true").run(long), Ok(()));
        assert_eq!(shell("sleep 600").run(Millis(1)).unwrap_err(), "sh timed out after 1ms");
    }
}
