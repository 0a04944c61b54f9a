//! Why a workload changed its state, in one word.

use super::event::Event;
use super::record::Desired;
use super::view::{State, View};

/// What led to a transition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The agent started, and this is what its store says.
    AgentStart,
    /// The agent stops.
    AgentStop,
    /// A manifest that is new or differs.
    Declared,
    /// Somebody asked for it, as with a stop.
    Request,
    /// A workload that it depends on, or that depends on it.
    Dependency,
    /// Its process ended, and nobody had asked for that.
    Exit,
    /// Its health check.
    Health,
    /// A wait was over.
    Timer,
    /// What the engine did or said.
    Engine,
}

const WORDS: [(Cause, &str); 9] = [
    (Cause::AgentStart, "agentStart"),
    (Cause::AgentStop, "agentStop"),
    (Cause::Declared, "declared"),
    (Cause::Request, "request"),
    (Cause::Dependency, "dependency"),
    (Cause::Exit, "exit"),
    (Cause::Health, "health"),
    (Cause::Timer, "timer"),
    (Cause::Engine, "engine"),
];

impl Cause {
    /// As it stands in the API and in the store.
    pub fn as_str(self) -> &'static str {
        WORDS.iter().find(|(cause, _)| *cause == self).map_or("", |(_, word)| word)
    }

    /// The inverse of [`Cause::as_str`].
    pub fn parse(text: &str) -> Option<Self> {
        WORDS.iter().find(|(_, word)| *word == text).map(|(cause, _)| *cause)
    }

    /// What is known by `event` alone. `declares`: a declaration waits for the store.
    pub(super) fn of_event(event: &Event, declares: bool) -> Self {
        match event {
            Event::Deadline => Self::Timer,
            Event::Stopping | Event::Drain(_) => Self::AgentStop,
            Event::Ask(..) => Self::Request,
            Event::Committed(..) if declares => Self::Request,
            Event::Judged(..) => Self::Health,
            _ => Self::Engine,
        }
    }

    /// The same, with what is known by how the workload was and is.
    pub(super) fn refined(self, before: Option<&View>, after: &View) -> Self {
        let waits = |view: &View| !view.waits_for.is_empty() || !view.held_by.is_empty();
        let is_updated = after.desired == Desired::Running
            && after.observed_generation < after.generation
            && after.failed_update.is_none();
        match before {
            _ if matches!(self, Self::AgentStart | Self::AgentStop) => self,
            None => Self::Declared,
            Some(before) if before.generation != after.generation => Self::Declared,
            Some(before) if before.desired != after.desired => Self::Request,
            Some(_) if self == Self::Request => self,
            Some(before) if before.state == after.state => Self::Health,
            Some(before) if before.state == State::RunningOk && after.pid == 0 => Self::Exit,
            Some(_) if after.state == State::StoppingRequestedAtRuntime && is_updated => {
                Self::Declared
            }
            Some(before) if waits(before) || waits(after) => Self::Dependency,
            Some(_) => self,
        }
    }
}
