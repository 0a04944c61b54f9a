//! Waits for a reason to shut the agent down: a signal (optionally followed by a drain, which stops
//! all workloads), an engine migration, or an unexpected exit of the monitor thread.

use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, select};

use crate::agent::AgentError;
use crate::agent::monitor::message::Message;
use crate::config::{Config, ShutdownPolicy};
use crate::domain::protocol::effect::DrainOutcome;
use crate::domain::protocol::event::Event;
use crate::domain::time::Millis;
use crate::limits;

/// The reason why the agent's threads shut down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExitReason {
    /// The agent process exits.
    Shutdown,
    /// The agent re-executes itself immediately and continues on the new container engine.
    EngineMigrated,
    /// The engine migration failed. The agent re-executes itself and continues on the old engine.
    MigrationFailed,
}

/// Returns `Shutdown` if a stop signal is pending, and `exit_reason` otherwise. A user who told the
/// agent to stop does not want it to re-execute itself.
pub fn override_if_signaled(exit_reason: ExitReason, signals: &Receiver<i32>) -> ExitReason {
    if signals.try_recv().is_ok() { ExitReason::Shutdown } else { exit_reason }
}

/// The result of a drain, which stops all workloads before the agent exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DrainResult {
    /// All workloads have stopped.
    Complete,
    /// The drain gave up, and some workloads may still be running.
    Incomplete,
    /// A signal interrupted the drain.
    Interrupted,
}

/// The channels on which the main thread waits for a reason to shut down.
pub struct ShutdownSignals<'a> {
    /// Receives SIGTERM and SIGINT.
    pub signals: &'a Receiver<i32>,
    /// Disconnects when the monitor thread exits. Nothing is ever sent on this channel.
    pub monitor: &'a Receiver<()>,
    /// Receives the outcome of a drain.
    pub drained: &'a Receiver<DrainOutcome>,
    /// Receives a value when it is time to switch container engines: true if the running workloads
    /// must be stopped first. Never receives anything if no migration is pending.
    pub engine_switch: &'a Receiver<bool>,
}

impl ShutdownSignals<'_> {
    /// Blocks until the agent should exit, including the drain if the shutdown policy requires one.
    /// Meanwhile, calls `reload` for each signal received on `reloads`. Fails if the monitor thread
    /// exits unexpectedly.
    pub fn wait(
        &self,
        config: &Config,
        inbox: &Sender<Message>,
        (reloads, reload): (&Receiver<i32>, &mut dyn FnMut()),
    ) -> Result<ExitReason, AgentError> {
        let grace_period = config.shutdown_per_container.value;
        let signal = loop {
            select! {
                recv(self.signals) -> signal => break signal.unwrap_or(0),
                recv(reloads) -> _ => reload(),
                recv(self.monitor) -> _ => return Err(AgentError::MonitorExited),
                recv(self.engine_switch) -> stops => {
                    let stops = stops.map_err(|_| AgentError::MonitorExited)?;
                    // Switch only if everything has stopped. A workload that still runs on the old
                    // engine must not be started a second time on the new one.
                    let drained = if stops { self.drain(grace_period, inbox)? } else { DrainResult::Complete };
                    return Ok(match drained {
                        DrainResult::Complete => ExitReason::EngineMigrated,
                        DrainResult::Incomplete => ExitReason::MigrationFailed,
                        DrainResult::Interrupted => ExitReason::Shutdown,
                    });
                }
            }
        };
        match config.shutdown_policy.value {
            ShutdownPolicy::LeaveRunning => {
                log::info!("received signal {signal}; shutting down and leaving workloads running");
                Ok(ExitReason::Shutdown)
            }
            ShutdownPolicy::Drain => {
                log::info!("received signal {signal}; stopping workloads, then shutting down");
                self.drain(grace_period, inbox).map(|_| ExitReason::Shutdown)
            }
        }
    }

    /// Asks the reconciler to stop all workloads and waits for the result.
    fn drain(
        &self,
        grace_period: Option<Duration>,
        inbox: &Sender<Message>,
    ) -> Result<DrainResult, AgentError> {
        let grace_period = grace_period.map(|grace_period| {
            Millis(u64::try_from(grace_period.as_millis()).unwrap_or(u64::MAX))
        });
        let message = Message::Event(Event::Drain(grace_period));
        let wait = Duration::from_millis(limits::DRAIN_BLOCKED_MS);
        if inbox.send_timeout(message, wait).is_err() {
            log::warn!("failed to drain workloads: the monitor thread is not accepting messages");
            return Ok(DrainResult::Incomplete);
        }
        // The reconciler enforces the drain deadline itself. This timeout only covers a reconciler
        // that hangs.
        let timeout_ms = limits::DRAIN_MS + limits::DRAIN_KILL_MS + limits::DRAIN_BLOCKED_MS;
        select! {
            recv(self.drained) -> all => match all {
                Ok(DrainOutcome::Complete) => Ok(DrainResult::Complete),
                Ok(DrainOutcome::Incomplete) => Ok(DrainResult::Incomplete),
                Err(_) => Err(AgentError::MonitorExited),
            },
            recv(self.signals) -> signal => {
                let signal = signal.unwrap_or(0);
                log::warn!("received signal {signal}; aborting the drain and leaving the remaining \
                         workloads running");
                Ok(DrainResult::Interrupted)
            }
            recv(self.monitor) -> _ => Err(AgentError::MonitorExited),
            default(Duration::from_millis(timeout_ms)) => {
                log::warn!("timed out waiting for the drain to finish");
                Ok(DrainResult::Incomplete)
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
