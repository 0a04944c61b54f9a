//! The reason attached to each state transition of a workload.

use serde::{Deserialize, Serialize};

use super::state::State;
use super::workload::{PullTraffic, WorkloadStatus};
use crate::domain::ids::{BootId, ContainerId, Uid};
use crate::domain::message::Message;
use crate::domain::runtime::Health;
use crate::domain::time::BootInstant;

/// Why a workload changed state. The serde names are part of the stored format.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum TransitionReason {
    /// The agent started and loaded the workload's state from its store.
    AgentStart,
    /// The agent is shutting down.
    AgentStop,
    /// The workload's manifest is new or changed.
    #[serde(rename = "declared")]
    SpecChanged,
    /// An API request, such as a stop, caused the transition.
    Request,
    /// A dependency or a dependent of the workload changed.
    Dependency,
    /// The container's process exited without being asked to stop.
    Exit,
    /// The result of the container's health check changed.
    Health,
    /// A timer, such as a backoff, expired.
    Timer,
    /// The container engine reported a change or completed an operation.
    Engine,
}

impl TransitionReason {
    /// Returns a more specific reason for a state transition by comparing the workload's old status
    /// with its new status.
    pub(crate) fn refine(self, before: Option<&WorkloadStatus>, after: &WorkloadStatus) -> Self {
        let is_waiting_on_others = |status: &WorkloadStatus| {
            !status.waits.unmet_dependencies.is_empty()
                || !status.waits.blocking_dependents.is_empty()
        };
        match before {
            _ if matches!(self, Self::AgentStart | Self::AgentStop) => self,
            None => Self::SpecChanged,
            Some(before) if before.generation != after.generation => Self::SpecChanged,
            Some(before) if before.desired != after.desired => Self::Request,
            Some(_) if self == Self::Request => self,
            Some(before) if before.state == after.state && before.health == after.health => self,
            Some(before) if before.state == after.state => Self::Health,
            Some(before) if before.state == State::RunningOk && after.container.pid == 0 => {
                Self::Exit
            }
            Some(_) if after.state == State::StoppingRequestedAtRuntime && after.is_updating() => {
                Self::SpecChanged
            }
            Some(before) if is_waiting_on_others(before) || is_waiting_on_others(after) => {
                Self::Dependency
            }
            Some(_) => self,
        }
    }
}

/// A change of a workload's state or health, an exit, or the end of a pull, as returned by
/// `GET /v1/events`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transition {
    /// When the transition happened, in Unix milliseconds.
    pub at_ms: u64,
    /// When the transition happened, on the boot clock.
    pub at: BootInstant,
    /// ID of the device boot during which the state transition happened. The boot-clock time `at`
    /// is only meaningful within that boot.
    pub boot: BootId,
    /// The kind of event that caused the state change.
    pub reason: TransitionReason,
    /// The unique ID of the workload that changed state.
    pub uid: Uid,
    /// The workload's `application/name`.
    pub key: String,
    /// The workload's desired generation at the time of the transition.
    pub generation: u64,
    /// The workload's state before the transition, or `None` for a new workload.
    pub from: Option<State>,
    /// The workload's state after the transition.
    pub to: State,
    /// The workload's health after the state transition.
    pub health: Option<Health>,
    /// The workload's status message after the transition.
    pub message: Message,
    /// The exit code, if the event reports that the container exited without being asked to.
    pub exit_code: Option<i32>,
    /// The container that the transition concerns, if any.
    pub container: Option<ContainerId>,
    /// The traffic of the pull whose end this event reports. Zero in other events.
    pub traffic: PullTraffic,
}
