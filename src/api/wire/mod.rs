//! The JSON request and response types of the API, shared by the agent and the CLI.
//!
//! Fields that are empty, unknown, or zero by default are omitted rather than guessed.
//!
//! The schemas in `docs/openapi.yaml` are generated from these types. Their doc comments are
//! published there, so write them for clients of the API, and name fields as they appear in JSON.

mod access;
mod catalog;
pub mod cluster;
mod common;
pub mod config;
mod controller;
mod debug;
mod deploy;
mod enums;
mod error;
mod event;
mod exec;
mod history;
mod inventory;
mod journal;
mod membership;
mod node;
#[cfg(test)]
mod openapi;
mod output;
mod rollout;
mod secret;
mod setup;
mod summary;
mod system;
mod task;
mod ui;
mod workload;

pub use crate::domain::status::state::RuntimeState;
pub use access::{ApiTokenInfo, AuditEntry};
pub use catalog::CatalogItem;
pub use cluster::{
    ClusterAccepted, ClusterCondition, ClusterConfirmation, ClusterExport, ClusterInfo,
    ClusterInstance, ClusterMembership, ClusterNode, ClusterResources, ConfirmedChange,
    DrainedInstance, NodeClaim, NodePatch, Pool, ResourceCheck,
};
pub use common::{List, MessageResponse};
pub use config::Settings;
pub use controller::{ControllerFailure, ControllerStatus, ProvisionBody, RejectedMicroservice};
pub use debug::{AgentMemory, StackSample, ThreadSamples};
pub use deploy::{
    Applied, AppliedRegistry, AppliedWorkload, ApplyBody, ApplyFile, FieldChange, InstanceCounts,
    NodesChanged,
};
pub use enums::{
    Action, AgentHealth, Change, ClusterRole, ClusterRolloutPhase, ControllerErrorReason,
    ControllerState, DependencyCondition, DeployReason, DeployStatus, DesiredState, DrainPhase,
    Health, ItemState, JoinTokenState, MissingReason, NodeState, PollProblem, ProblemType, Reason,
    RolloutPhase, RolloutReason, State, Substate, TaskState, TransitionReason,
};
pub use error::{ErrorBody, ErrorDetail, ManifestError, NameMatch};
pub use event::Transition;
pub use exec::{ExecBody, ExecControl, ExecResult, ExecSession};
pub use history::HistoryEntry;
pub use inventory::{Image, ImageLayers, PrunedImages, UPLOADED_CONFIG, Volume};
pub use journal::{ClusterJournalEntry, JournalEntry};
pub use membership::{ClusterCa, ClusterPatch, CreatedJoinToken, JoinTokenBody, JoinTokenInfo};
pub use node::{NodeResources, NodeUsage, NodeWorkload};
pub use output::OutputEvent;
pub use rollout::{ClusterRelease, ClusterRollout, MissingNode, RolloutFailure};
pub use secret::Secret;
pub use setup::{InitBody, JoinBody, JoinErrorReason, JoinFailure, SetupResult};
pub use summary::{Severity, StatusSummary, plain_state};
pub use system::{
    Condition, Engine, HealthResponse, JournalCounts, ManifestsDirectory, Problem, QuiescePeriod,
    RecoveryProgress, Registry, Status, TaskQueue, Token, Version,
};
pub use task::{Accepted, Task};
pub use ui::{Login, LoginCode, Session};
pub use workload::{
    Cron, Dependency, DeployResult, FailedUpdate, LastExit, PullProgress, RejectedResize, Rollout,
    Workload,
};
