//! Requests to run a container's hooks, and their outcomes.

use std::sync::Arc;

use crate::domain::ids::{ContainerId, OperationId, Uid};
use crate::domain::message::Message;
use crate::domain::spec::{HookPhase, WorkloadManifest};

/// A request to run the hooks of one phase in order, until one fails. The reconciler enforces the
/// time limit, by canceling the run.
#[derive(Clone, PartialEq, Debug)]
pub struct HookRun {
    /// Matches the outcome and a cancellation to the run.
    pub id: OperationId,
    /// The container's workload.
    pub uid: Uid,
    /// The container to run the hooks in.
    pub container: ContainerId,
    /// The container's own manifest, which may be older than the desired one.
    pub manifest: Arc<WorkloadManifest>,
    /// Which of the manifest's hooks to run.
    pub phase: HookPhase,
}

/// How a [`HookRun`] ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HookOutcome {
    /// Every hook exited with code 0.
    Succeeded,
    /// A hook exited with another code, or could not be started.
    Failed(Message),
    /// A hook has no result of its own, for example because its container exited or the engine
    /// went down.
    Interrupted(Message),
}
