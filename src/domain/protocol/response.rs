//! Responses of the reconciler to API requests, and its reasons for rejecting one.

use crate::domain::ids::{DnsLabel, TaskId, Uid, WorkloadKey};
use crate::domain::spec::ItemKey;
use crate::domain::status::ItemStatus;

/// The reconciler's response to an API request.
#[derive(Clone, PartialEq, Debug)]
pub enum Response {
    /// The result of an apply, for each workload, registry, model and knowledge base.
    Applied(Vec<Applied>, Vec<AppliedRegistry>, Vec<AppliedItem>),
    /// The models and knowledge bases that a prune removed, or that a dry run would remove.
    PrunedItems(Vec<ItemStatus>),
    /// The result of a request that concerns the agent itself, as a one-sentence message.
    Done(String),
    /// A workload action was accepted, and this task will carry it out.
    Accepted(TaskId),
    /// The request was rejected.
    Rejected(Rejection),
}

/// The response to an API request that needs no store commit, or the reason for rejecting it.
pub(crate) type Outcome = Result<Response, Rejection>;

/// The effect of an apply, or of a dry run, on one workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Applied {
    /// The workload's `application/name`.
    pub key: WorkloadKey,
    /// The workload's unique ID, which stays the same across updates.
    pub uid: Uid,
    /// The workload's generation after the apply.
    pub generation: u64,
    /// Whether the workload was created, changed, removed or left as it was.
    pub change: Change,
}

/// The effect of an apply, or of a dry run, on one registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppliedRegistry {
    /// The name in the registry's manifest, which may differ from its host.
    pub name: DnsLabel,
    /// Whether the registry was created, updated or left as it was.
    pub change: Change,
}

/// The effect of an apply, or of a dry run, on one model or knowledge base.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppliedItem {
    /// The kind and name of the model or knowledge base.
    pub key: ItemKey,
    /// Whether the model or knowledge base was created, updated, retried or left as it was.
    pub change: Change,
}

/// The kind of change that an apply made, or that a dry run would make.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// The workload or registry is new.
    Created,
    /// The applied manifest changes the workload in a way that replaces its container.
    Replaced,
    /// The applied manifest changes the workload or registry without replacing a container.
    UpdatedInPlace,
    /// The manifest is identical to the stored one.
    Unchanged,
    /// The manifest is unchanged, but the workload's desired state was set back to running, or the
    /// failed download of a model or knowledge base is retried.
    Started,
    /// The manifest is unchanged, but the workload is restarted because a mount source or device
    /// was replaced on the host.
    Restarted,
    /// The workload is being removed.
    Removed,
}

/// Why the reconciler rejected an API request.
#[derive(Clone, PartialEq, Debug)]
pub enum Rejection {
    /// The workload does not exist, or no longer exists.
    NotFound(String),
    /// The manifest is invalid in combination with the other workloads.
    Manifest(String),
    /// The device's `policy` forbids the manifest.
    Policy(String),
    /// The request conflicts with the workload's state, or another source, such as the manifests
    /// directory, manages the workload.
    Conflict(String),
    /// The request would remove many instances of a cluster workload, and does not allow that.
    Removal(String),
    /// Too many requests are already queued.
    Busy(String),
    /// The store failed to persist the request, so nothing changed.
    Store(String),
    /// The agent is shutting down.
    ShuttingDown(String),
}

impl Rejection {
    /// Returns the explanation for the user.
    pub fn message(&self) -> &str {
        let (Self::NotFound(text)
        | Self::Manifest(text)
        | Self::Policy(text)
        | Self::Conflict(text)
        | Self::Removal(text)
        | Self::Busy(text)
        | Self::Store(text)
        | Self::ShuttingDown(text)) = self;
        text
    }
}
