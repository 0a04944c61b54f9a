//! Why a workload changed its state, in one word.

use super::event::Event;
use super::record::Desired;
use super::view::{State, WorkloadStatus};

/// What led to a transition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransitionReason {
    /// The agent started, and this is what its store says.
    AgentStart,
    /// The agent stops.
    AgentStop,
    /// A manifest that is new or differs.
    SpecChanged,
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

const NAMES: [(TransitionReason, &str); 9] = [
    (TransitionReason::AgentStart, "agentStart"),
    (TransitionReason::AgentStop, "agentStop"),
    (TransitionReason::SpecChanged, "declared"),
    (TransitionReason::Request, "request"),
    (TransitionReason::Dependency, "dependency"),
    (TransitionReason::Exit, "exit"),
    (TransitionReason::Health, "health"),
    (TransitionReason::Timer, "timer"),
    (TransitionReason::Engine, "engine"),
];

impl TransitionReason {
    /// As it stands in the API and in the store.
    pub fn as_str(self) -> &'static str {
        NAMES.iter().find(|(cause, _)| *cause == self).map_or("", |(_, word)| word)
    }

    /// The inverse of [`Cause::as_str`].
    pub fn parse(text: &str) -> Option<Self> {
        NAMES.iter().find(|(_, word)| *word == text).map(|(cause, _)| *cause)
    }

    /// What is known by `event` alone. `declares`: a declaration waits for the store.
    pub(super) fn from_event(event: &Event, has_pending_request: bool) -> Self {
        match event {
            Event::Deadline => Self::Timer,
            Event::Stopping | Event::Drain(_) => Self::AgentStop,
            Event::Request(..) => Self::Request,
            Event::Committed(..) if has_pending_request => Self::Request,
            Event::ProbeResult(..) => Self::Health,
            _ => Self::Engine,
        }
    }

    /// The same, with what is known by how the workload was and is.
    pub(super) fn refine(self, before: Option<&WorkloadStatus>, after: &WorkloadStatus) -> Self {
        let is_waiting_on_others = |status: &WorkloadStatus| {
            !status.unmet_dependencies.is_empty() || !status.blocking_dependents.is_empty()
        };
        let is_updating = after.desired == Desired::Running
            && after.observed_generation < after.generation
            && after.failed_update.is_none();
        match before {
            _ if matches!(self, Self::AgentStart | Self::AgentStop) => self,
            None => Self::SpecChanged,
            Some(before) if before.generation != after.generation => Self::SpecChanged,
            Some(before) if before.desired != after.desired => Self::Request,
            Some(_) if self == Self::Request => self,
            Some(before) if before.state == after.state => Self::Health,
            Some(before) if before.state == State::RunningOk && after.pid == 0 => Self::Exit,
            Some(_) if after.state == State::StoppingRequestedAtRuntime && is_updating => {
                Self::SpecChanged
            }
            Some(before) if is_waiting_on_others(before) || is_waiting_on_others(after) => {
                Self::Dependency
            }
            Some(_) => self,
        }
    }
}
