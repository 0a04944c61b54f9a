//! How the agent comes to its end: a signal, with or without a drain before it, or a bug.

use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, select};

use super::AgentError;
use super::inbox::Mail;
use crate::config::{Settled, ShutdownPolicy};
use crate::domain::event::Event;
use crate::domain::time::Span;
use crate::limits;

/// Why the threads end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// The agent ends.
    Agent,
    /// It is started again at once, and goes on with another engine.
    Engine,
    /// The same with the engine of before, which could not be left.
    SameEngine,
}

/// What becomes of `end` if a signal came since somebody last waited for one: who told the agent to
/// end does not want it started again.
pub fn unless_told(end: End, signals: &Receiver<i32>) -> End {
    if signals.try_recv().is_ok() { End::Agent } else { end }
}

/// How a drain came to its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Drained {
    /// Nothing runs any more.
    All,
    /// It gave up, and something may still run.
    NotAll,
    /// A signal cut it short.
    Cut,
}

/// What the main thread waits for.
pub struct Ends<'a> {
    /// SIGTERM and SIGINT.
    pub signals: &'a Receiver<i32>,
    /// Closes when the monitor ends. Nothing is ever sent.
    pub monitor: &'a Receiver<()>,
    /// A drain is over; whether it stopped all.
    pub drained: &'a Receiver<bool>,
    /// The engine is to be left: whether what runs there is stopped first. Nothing is ever sent
    /// where the engine stays.
    pub leaving: &'a Receiver<bool>,
}

impl Ends<'_> {
    /// Waits until the agent is to end, and for the drain where the configuration wants one.
    /// Until then each of `reloads` is followed by `reload`.
    ///
    /// # Errors
    /// The monitor ended by itself.
    pub fn wait(
        &self,
        config: &Settled,
        inbox: &Sender<Mail>,
        (reloads, reload): (&Receiver<i32>, &mut dyn FnMut()),
    ) -> Result<End, AgentError> {
        let most = config.shutdown_per_container.value;
        let signal = loop {
            select! {
                recv(self.signals) -> signal => break signal.unwrap_or(0),
                recv(reloads) -> _ => reload(),
                recv(self.monitor) -> _ => return Err(AgentError::MonitorEnded),
                recv(self.leaving) -> stops => {
                    let stops = stops.map_err(|_| AgentError::MonitorEnded)?;
                    // What still runs there must not be started a second time on another one.
                    let drained = if stops { self.drain(most, inbox)? } else { Drained::All };
                    return Ok(match drained {
                        Drained::All => End::Engine,
                        Drained::NotAll => End::SameEngine,
                        Drained::Cut => End::Agent,
                    });
                }
            }
        };
        match config.shutdown_policy.value {
            ShutdownPolicy::LeaveRunning => {
                log::info!("signal {signal}: stopping, workloads are left running");
                Ok(End::Agent)
            }
            ShutdownPolicy::Drain => {
                log::info!("signal {signal}: stopping, after the workloads");
                self.drain(most, inbox).map(|_| End::Agent)
            }
        }
    }

    /// Has the workloads stopped, and waits for that.
    fn drain(&self, most: Option<Duration>, inbox: &Sender<Mail>) -> Result<Drained, AgentError> {
        let most = most.map(|most| Span(u64::try_from(most.as_millis()).unwrap_or(u64::MAX)));
        let mail = Mail::Event(Event::Drain(most));
        let wait = Duration::from_millis(limits::DRAIN_BLOCKED_MS);
        if inbox.send_timeout(mail, wait).is_err() {
            log::warn!("no drain: the monitor takes nothing any more");
            return Ok(Drained::NotAll);
        }
        // The machine ends it in time. This is for one that hangs.
        let by = limits::DRAIN_MS + limits::DRAIN_KILL_MS + limits::DRAIN_BLOCKED_MS;
        select! {
            recv(self.drained) -> all => match all {
                Ok(true) => Ok(Drained::All),
                Ok(false) => Ok(Drained::NotAll),
                Err(_) => Err(AgentError::MonitorEnded),
            },
            recv(self.signals) -> signal => {
                let signal = signal.unwrap_or(0);
                log::warn!("signal {signal}: the drain is cut short, what runs is left running");
                Ok(Drained::Cut)
            }
            recv(self.monitor) -> _ => Err(AgentError::MonitorEnded),
            default(Duration::from_millis(by)) => {
                log::warn!("the drain does not end, and is not waited for any longer");
                Ok(Drained::NotAll)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crossbeam_channel::bounded;

    use super::*;

    #[test]
    fn who_is_told_to_end_is_not_started_again() {
        let (signal, signals) = bounded(1);
        for end in [End::Engine, End::SameEngine] {
            assert_eq!(unless_told(end, &signals), end);
            signal.send(15).unwrap();
            assert_eq!(unless_told(end, &signals), End::Agent);
        }
    }
}
