//! Published state: the immutable snapshots of workloads, tasks and the node that the API serves.

pub(crate) mod blocker;
mod catalog;
mod cluster;
mod condition;
pub(crate) mod dependency;
pub mod inventory;
mod managed;
pub(crate) mod node;
pub mod reason;
pub mod state;
pub mod task;
pub mod transition;
pub mod workload;

pub use blocker::{Blocker, BlockingDependents, GpuWait, PortWait, SnapshotWait, WindowWait};
pub use catalog::{CatalogWait, ItemContent, ItemError, ItemErrorReason, ItemState, ItemStatus};
pub use cluster::{
    AssignmentRejection, ClusterConnection, ClusterInstanceStatus, ClusterNodeStatus, JoinStatus,
    LeaseProblem, UpdateState,
};
pub use condition::{ConditionType, Conditions};
pub use managed::{
    ControllerConnection, ControllerError, ControllerErrorReason, ControllerState,
    ManagedRejection, ManagedStatus,
};
pub use node::{
    JournalCounts, LastPull, ManifestDirStatus, NodeStatus, RegistryStatus, ReplayProgress,
};
pub use reason::{Pull, PullStage, StatusReason, StopCause, UpdateStep};
pub use state::{Reason, RuntimeState, State};
pub use task::{Task, TaskAction, TaskState};
pub use transition::{Transition, TransitionReason};
pub use workload::{
    ContainerStatus, CronStatus, FailureStatus, PollProblem, PreviousRun, PullPace, PullPhase,
    PullProgress, PullStatus, PullTraffic, RejectedResize, RolloutPhase, RolloutStatus, WaitStatus,
    WorkloadStatus,
};
