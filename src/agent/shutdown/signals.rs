//! Waits for a reason to shut the agent down: a signal (optionally followed by a drain, which stops
//! all workloads), an engine migration, or an unexpected exit of the monitor thread.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, select};

use crate::agent::AgentError;
use crate::agent::monitor::message::Message;
use crate::config::{Config, ShutdownPolicy};
use crate::domain::engine::migration::MigrationDecision;
use crate::domain::protocol::{DrainOutcome, Event};
use crate::domain::time::Millis;
use crate::limits;
use crate::os::clock;
use crate::os::service_manager::ServiceManager;

/// How long the upgrade marker is valid. An interrupted installer leaves the marker behind, and the
/// init system may still carry out the restart that it requested.
const UPGRADE_MARKER_VALID_SECONDS: u64 = 300;

/// The reason why the agent's threads shut down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExitReason {
    /// The agent process exits without re-executing itself.
    Shutdown,
    /// The agent re-executes itself immediately and continues on the new container engine.
    EngineMigrated,
    /// The engine migration failed. The agent re-executes itself and continues on the old engine.
    MigrationFailed,
    /// The agent re-executes itself, because its cluster roles have changed.
    RolesChanged,
}

/// Returns `Shutdown` if a stop signal is pending, and `exit_reason` otherwise. A user who told the
/// agent to stop does not want it to re-execute itself.
pub fn override_if_signaled(exit_reason: ExitReason, signals: &Receiver<i32>) -> ExitReason {
    if signals.try_recv().is_ok() { ExitReason::Shutdown } else { exit_reason }
}

/// Returns true if an installer has recently announced that it is restarting the agent.
fn is_upgrading(config: &Config) -> bool {
    let now = i64::try_from(clock::wall_ms() / 1_000).unwrap_or(i64::MAX);
    fs::metadata(config.paths.upgrade_marker())
        .is_ok_and(|marker| marker.mtime().abs_diff(now) < UPGRADE_MARKER_VALID_SECONDS)
}

/// The channels on which the main thread waits for a reason to shut down.
pub struct ShutdownSignals<'a> {
    /// Receives the signals that stop the agent: SIGTERM, SIGINT and, on a coordinator, SIGQUIT.
    pub stops: &'a Receiver<i32>,
    /// Receives SIGHUP, which reloads the configuration.
    pub reloads: &'a Receiver<i32>,
    /// Receives the outcome of a drain (stopping all workloads), and disconnects when the monitor
    /// thread exits.
    pub drained: &'a Receiver<DrainOutcome>,
    /// Receives the decision to switch container engines, with or without stopping all workloads
    /// first.
    pub engine_switch: &'a Receiver<MigrationDecision>,
    /// Disconnects when the coordinator's thread exits.
    pub coordinator_exited: &'a Receiver<()>,
    /// Receives a message when the agent must restart, because its cluster roles have changed.
    pub roles_changed: &'a Receiver<()>,
    pub inbox: &'a Sender<Message>,
    pub service_manager: &'a ServiceManager,
}

impl ShutdownSignals<'_> {
    /// Blocks until the agent should exit, and stops all workloads first if the shutdown policy
    /// requires it and no upgrade is in progress. Meanwhile, calls `reload` for each SIGHUP. Fails
    /// if the monitor thread or the coordinator's thread exits unexpectedly.
    pub fn wait(
        &self,
        config: &Config,
        mut reload: impl FnMut(),
    ) -> Result<ExitReason, AgentError> {
        let signal = loop {
            select! {
                recv(self.stops) -> signal => break signal.unwrap_or(0),
                recv(self.reloads) -> _ => reload(),
                // The channel that reports the outcome of stopping all workloads is ready, but no
                // such stop was requested. The monitor thread must therefore have exited and
                // dropped the sender.
                recv(self.drained) -> _ => return Err(AgentError::MonitorExited),
                recv(self.coordinator_exited) -> _ => return Err(AgentError::CoordinatorExited),
                recv(self.roles_changed) -> _ => {
                    log::info!("restarting with the new cluster roles; workloads keep running");
                    return Ok(ExitReason::RolesChanged);
                }
                recv(self.engine_switch) -> decision => return match decision {
                    Ok(MigrationDecision::SwitchWithoutDrain) => Ok(ExitReason::EngineMigrated),
                    Ok(_) => self.drain_for_migration(config),
                    Err(_) => Err(AgentError::MonitorExited),
                },
            }
        };
        self.service_manager.notify_stopping();
        if !config.cluster.runs_workloads() {
            log::info!("received signal {signal}; shutting down");
        } else if is_upgrading(config) {
            log::info!("received signal {signal} during an upgrade; leaving workloads running");
        } else if config.shutdown_policy.value == ShutdownPolicy::Drain {
            log::info!("received signal {signal}; stopping workloads, then shutting down");
            self.drain(config)?;
        } else {
            log::info!("received signal {signal}; shutting down and leaving workloads running");
        }
        Ok(ExitReason::Shutdown)
    }

    /// Stops all workloads, and allows the switch to the new container engine only if every one has
    /// stopped. A workload that still runs on the old engine must not be started a second time on
    /// the new one.
    fn drain_for_migration(&self, config: &Config) -> Result<ExitReason, AgentError> {
        Ok(match self.drain(config)? {
            Some(DrainOutcome::Complete) => ExitReason::EngineMigrated,
            Some(DrainOutcome::Incomplete) => ExitReason::MigrationFailed,
            None => ExitReason::Shutdown,
        })
    }

    /// Asks the reconciler to stop all workloads and waits for the outcome. Returns `None` if
    /// SIGTERM or SIGINT interrupts the wait.
    fn drain(&self, config: &Config) -> Result<Option<DrainOutcome>, AgentError> {
        let to_millis = |time: Duration| Millis(time.as_millis().try_into().unwrap_or(u64::MAX));
        let event = Event::Drain(config.shutdown_per_container.value.map(to_millis));
        let wait = Duration::from_millis(limits::DRAIN_BLOCKED_MS);
        if self.inbox.send_timeout(Message::Event(Box::new(event)), wait).is_err() {
            log::warn!("failed to drain workloads: the monitor thread is not accepting messages");
            return Ok(Some(DrainOutcome::Incomplete));
        }
        // The reconciler itself enforces the deadline for stopping all workloads. The main thread's
        // timeout only covers a reconciler that hangs.
        let timeout_ms =
            limits::DRAIN_TIMEOUT_MS + limits::DRAIN_KILL_MS + limits::DRAIN_BLOCKED_MS;
        select! {
            recv(self.drained) -> outcome => outcome.map(Some).or(Err(AgentError::MonitorExited)),
            recv(self.stops) -> signal => {
                let signal = signal.unwrap_or(0);
                log::warn!("received signal {signal}; aborting the drain and leaving the remaining \
                            workloads running");
                Ok(None)
            }
            default(Duration::from_millis(timeout_ms)) => {
                log::warn!("timed out waiting for the drain to finish");
                Ok(Some(DrainOutcome::Incomplete))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crossbeam_channel::bounded;

    use super::*;

    #[test]
    fn pending_signal_prevents_re_exec() {
        let (signal, signals) = bounded(1);
        for exit_reason in [ExitReason::EngineMigrated, ExitReason::MigrationFailed] {
            assert_eq!(override_if_signaled(exit_reason, &signals), exit_reason);
            signal.send(15).unwrap();
            assert_eq!(override_if_signaled(exit_reason, &signals), ExitReason::Shutdown);
        }
    }
}
