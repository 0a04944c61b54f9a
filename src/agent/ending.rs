//! How the agent comes to its end: a signal, with or without a drain before it, or a bug.

use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, select};

use super::AgentError;
use super::inbox::Message;
use crate::config::{Config, ShutdownPolicy};
use crate::domain::event::Event;
use crate::domain::time::Millis;
use crate::limits;

/// Why the threads end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExitReason {
    /// The agent ends.
    Shutdown,
    /// It is started again at once, and goes on with another engine.
    EngineMigrated,
    /// The same with the engine of before, which could not be left.
    MigrationFailed,
}

/// What becomes of `end` if a signal came since somebody last waited for one: who told the agent to
/// end does not want it started again.
pub fn override_if_signaled(exit_reason: ExitReason, signals: &Receiver<i32>) -> ExitReason {
    if signals.try_recv().is_ok() { ExitReason::Shutdown } else { exit_reason }
}

/// How a drain came to its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DrainResult {
    /// Nothing runs any more.
    Complete,
    /// It gave up, and something may still run.
    Incomplete,
    /// A signal cut it short.
    Interrupted,
}

/// What the main thread waits for.
pub struct ShutdownSignals<'a> {
    /// SIGTERM and SIGINT.
    pub signals: &'a Receiver<i32>,
    /// Closes when the monitor ends. Nothing is ever sent.
    pub monitor: &'a Receiver<()>,
    /// A drain is over; whether it stopped all.
    pub drained: &'a Receiver<bool>,
    /// The engine is to be left: whether what runs there is stopped first. Nothing is ever sent
    /// where the engine stays.
    pub engine_switch: &'a Receiver<bool>,
}

impl ShutdownSignals<'_> {
    /// Waits until the agent is to end, and for the drain where the configuration wants one.
    /// Until then each of `reloads` is followed by `reload`.
    ///
    /// # Errors
    /// The monitor ended by itself.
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
                    // What still runs there must not be started a second time on another one.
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

    /// Has the workloads stopped, and waits for that.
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
        // The machine ends it in time. This is for one that hangs.
        let timeout_ms = limits::DRAIN_MS + limits::DRAIN_KILL_MS + limits::DRAIN_BLOCKED_MS;
        select! {
            recv(self.drained) -> all => match all {
                Ok(true) => Ok(DrainResult::Complete),
                Ok(false) => Ok(DrainResult::Incomplete),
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
