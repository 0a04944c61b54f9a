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
#[cfg_attr(test, derive(schemars::JsonSchema))]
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

/// Why a workload is in its state, as the one word that is reported as `reason`.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum Reason {
    /// The agent has not inspected the container since it started.
    NotInspected,
    /// The container is about to start, or waits for other starts to finish.
    Queued,
    /// A dependency is not met; see `dependencies`.
    WaitingForDependency,
    /// A stop, removal or update waits for dependent workloads.
    WaitingForDependents,
    /// A previous workload with this name, network or anonymous volumes is not removed yet.
    WaitingForRemoval,
    /// Another workload has not released a host port yet.
    WaitingForHostPort,
    /// Too few GPUs are free, or another workload has not released one yet.
    WaitingForGpu,
    /// An update is copying the mounts in `update.snapshot`, or checking the space for the copy.
    TakingSnapshot,
    /// A rollback is restoring the mounts in `update.snapshot`.
    RestoringSnapshot,
    /// A snapshot could not be restored, so no container starts; the restore is retried.
    SnapshotRestoreFailed,
    /// A mount source, device or secret file is missing on the host, or does not respond.
    HostPathUnavailable,
    /// A mount source or device was replaced on the host, and the container still has the old one.
    StaleMount,
    /// An external volume does not exist.
    VolumeNotFound,
    /// A secret that the workload refers to does not exist. A container that runs keeps running.
    SecretMissing,
    /// A process outside bargee writes to the workload's data, or runs in its Compose project.
    DataInUse,
    /// The device's `policy` forbids the container's access to the host.
    PolicyViolation,
    /// The workload's container was created by an agent with a different database.
    ForeignContainer,
    /// The engine was replaced and does not have the workload's container.
    EngineReplaced,
    /// A model or knowledge base is not downloaded and mounted yet.
    WaitingForCatalogItem,
    /// An update is postponed until `update.window` opens, or until the clock is set.
    WaitingForUpdateWindow,
    /// The update of a dependency, or of the holder of a host port, waits for its window.
    WaitingForOtherUpdate,
    /// Another workload of the same release is not ready to be updated, or is being rolled back.
    WaitingForRelease,
    /// A model or knowledge base is not defined, or could not be downloaded or mounted.
    CatalogItemFailed,
    /// The workload has `stopAfterDisconnect`, and its node cannot confirm that it is still
    /// assigned.
    WaitingForCluster,
    /// The pull waits for other pulls to finish.
    ImagePullQueued,
    /// The image is being pulled.
    PullingImage,
    /// The pull failed and will be retried; see `pullError`.
    ImagePullBackOff,
    /// The device's `images.trust` refuses the image. A previous generation keeps running.
    ImageNotTrusted,
    /// The engine is creating the container.
    ContainerCreating,
    /// The engine is starting the container.
    ContainerStarting,
    /// The container has started, and is not ready until its `postStart` hooks have succeeded.
    RunningPostStartHook,
    /// A `postStart` hook failed, so the container is or was stopped.
    PostStartHookError,
    /// The container's `preStop` hooks are running, and the stop signal follows them.
    RunningPreStopHook,
    /// Another kind of attempt failed and will be retried.
    StartBackOff,
    /// The engine rejected the spec repeatedly, and the agent gave up.
    SpecRejected,
    /// The container is running.
    Running,
    /// The health check fails, or the container was stopped for that.
    Unhealthy,
    /// A new container is being prepared for an update or rebuild.
    Updating,
    /// The new container is running, and its update can still fail.
    VerifyingRollout,
    /// The update failed, and the previous generation is running.
    RolledBack,
    /// The update failed, and its new version is running because it was not rolled back.
    UpdateFailed,
    /// The container exited and is restarted without delay.
    Restarting,
    /// The container exited and is restarted at `nextAttemptAt`.
    CrashLoopBackOff,
    /// The container is in a crash loop, and the agent gave up.
    BackoffLimitExceeded,
    /// The kernel killed the container because it ran out of memory.
    #[serde(rename = "OOMKilled")]
    OomKilled,
    /// A scheduled job waits for its next run, and its last one has not failed.
    Scheduled,
    /// A scheduled job does not run, because the device's clock is not set.
    WaitingForClock,
    /// The container exited with code 0 and is not restarted.
    Completed,
    /// The container exited with another code and is not restarted.
    Error,
    /// The container or its process disappeared.
    ContainerLost,
    /// The container was paused outside bargee.
    Paused,
    /// The engine reports a state that bargee does not know.
    ContainerStatusUnknown,
    /// The container is being stopped or removed.
    Terminating,
    /// The workload was stopped on request.
    Stopped,
    /// The engine failed to remove the container. The removal is retried.
    RemovalFailed,
    /// An engine call that the workload needs keeps failing. It is retried.
    EngineError,
    /// The instance's node is down. The container may still be running.
    AgentDisconnected,
    /// The cluster workload has no placement, or no node fits it.
    NotScheduled,
    /// The node runs the instance, but the cluster has no record of it.
    Unassigned,
    /// The instance's node has not applied the latest change yet.
    WaitingForNode,
    /// The instance's node rejected the latest generation.
    RejectedByNode,
    /// A reason that this version of bargee does not know.
    #[default]
    #[serde(other)]
    #[cfg_attr(test, schemars(skip))]
    Unknown,
}

display_as_serialized!(Reason);
