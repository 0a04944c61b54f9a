//! The states in which a workload is reported. `docs/states.md` lists them.

use serde::{Deserialize, Serialize};

use crate::util::text::display_as_serialized;

/// A workload's `State(Substate)`, which is shown to users and used to evaluate dependencies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// The workload was accepted, and its container has not been inspected yet.
    PendingInitial,
    /// The workload cannot start because something it needs is missing.
    PendingWaitingToStart,
    /// The image is being pulled, the container is being created or started, or the workload is
    /// backing off between attempts.
    PendingStarting,
    /// The engine rejected the container's spec as invalid.
    PendingStartingFailed,
    /// The engine reports the container as running.
    RunningOk,
    /// The engine reports the container as stopping.
    StoppingStopping,
    /// The workload's stop or removal is waiting for the workloads that depend on it.
    StoppingWaitingToStop,
    /// The agent has asked the engine to stop or remove the container.
    StoppingRequestedAtRuntime,
    /// The engine failed to remove the container. The removal is retried.
    StoppingDeleteFailed,
    /// The workload was stopped on request.
    StoppedOk,
    /// The container exited with code 0, and the restart policy does not restart it.
    SucceededOk,
    /// The container exited with a non-zero code and is not restarted, or it is in a crash loop.
    FailedExecFailed,
    /// The container is in a state that the agent does not manage, such as paused.
    FailedUnknown,
    /// The container vanished, and the restart policy does not recreate it.
    FailedLost,
    /// The workload was removed. This state only appears in events.
    Removed,
}

impl State {
    /// Every workload state, for code that has to iterate over them.
    pub const ALL: [Self; 15] = [
        Self::PendingInitial,
        Self::PendingWaitingToStart,
        Self::PendingStarting,
        Self::PendingStartingFailed,
        Self::RunningOk,
        Self::StoppingStopping,
        Self::StoppingWaitingToStop,
        Self::StoppingRequestedAtRuntime,
        Self::StoppingDeleteFailed,
        Self::StoppedOk,
        Self::SucceededOk,
        Self::FailedExecFailed,
        Self::FailedUnknown,
        Self::FailedLost,
        Self::Removed,
    ];

    /// Formats the workload state as `State(Substate)`, or as just the state if there is no
    /// substate.
    pub fn text(self) -> String {
        match self.parts() {
            (state, "") => state.to_owned(),
            (state, substate) => format!("{state}({substate})"),
        }
    }

    /// Returns the state as one word for messages, close to the STATUS column of `bargee ps`.
    pub fn plain_name(self) -> &'static str {
        match self {
            Self::PendingInitial => "Pending",
            Self::PendingWaitingToStart | Self::StoppingWaitingToStop => "Waiting",
            Self::PendingStarting => "Starting",
            Self::PendingStartingFailed => "StartFailed",
            Self::RunningOk => "Running",
            Self::StoppingStopping | Self::StoppingRequestedAtRuntime => "Terminating",
            Self::StoppingDeleteFailed => "RemovalFailed",
            Self::StoppedOk => "Stopped",
            Self::SucceededOk => "Completed",
            Self::FailedExecFailed => "Error",
            Self::FailedUnknown => "Unknown",
            Self::FailedLost => "ContainerLost",
            Self::Removed => "Removed",
        }
    }

    /// Parses a workload state that was formatted by [`State::text`].
    pub fn parse(text: &str) -> Option<Self> {
        let parts = text.strip_suffix(')').and_then(|text| text.split_once('('));
        Self::ALL.into_iter().find(|state| state.parts() == parts.unwrap_or((text, "")))
    }

    /// Returns true if the workload's process has exited or was stopped, and is not restarted.
    pub fn has_ended(self) -> bool {
        matches!(
            self,
            Self::SucceededOk | Self::StoppedOk | Self::FailedExecFailed | Self::FailedLost
        )
    }

    /// Returns true for every substate of `Stopping`.
    pub fn is_stopping(self) -> bool {
        matches!(
            self,
            Self::StoppingStopping
                | Self::StoppingWaitingToStop
                | Self::StoppingRequestedAtRuntime
                | Self::StoppingDeleteFailed
        )
    }

    /// Returns the state and substate names, such as `("Pending", "Starting")`.
    pub fn parts(self) -> (&'static str, &'static str) {
        match self {
            Self::PendingInitial => ("Pending", "Initial"),
            Self::PendingWaitingToStart => ("Pending", "WaitingToStart"),
            Self::PendingStarting => ("Pending", "Starting"),
            Self::PendingStartingFailed => ("Pending", "StartingFailed"),
            Self::RunningOk => ("Running", "Ok"),
            Self::StoppingStopping => ("Stopping", "Stopping"),
            Self::StoppingWaitingToStop => ("Stopping", "WaitingToStop"),
            Self::StoppingRequestedAtRuntime => ("Stopping", "RequestedAtRuntime"),
            Self::StoppingDeleteFailed => ("Stopping", "DeleteFailed"),
            Self::StoppedOk => ("Stopped", "Ok"),
            Self::SucceededOk => ("Succeeded", "Ok"),
            Self::FailedExecFailed => ("Failed", "ExecFailed"),
            Self::FailedUnknown => ("Failed", "Unknown"),
            Self::FailedLost => ("Failed", "Lost"),
            Self::Removed => ("Removed", ""),
        }
    }
}

/// The state of a workload's container, reported as `runtimeState`.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[expect(missing_docs, reason = "the names are the words of the API; docs/states.md explains them")]
pub enum RuntimeState {
    Queued,
    Pulling,
    Creating,
    Created,
    Starting,
    Running,
    Updating,
    Restarting,
    Exiting,
    StuckInRestart,
    Failed,
    Deleting,
    Stopping,
    Stopped,
    #[default]
    #[serde(other)]
    Unknown,
}

display_as_serialized!(RuntimeState);
