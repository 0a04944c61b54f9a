//! Persisted state: the records of workloads and their containers, journal entries and node
//! settings that survive an agent restart.

mod assignment;
pub mod container;
mod cron;
pub mod history;
mod journal_entry;
pub mod managed_images;
mod migration;
mod one_off;
mod quiesce;
mod release;
mod resources;
mod restart_history;
mod revision;
mod snapshot;

pub use assignment::{AppliedAssignment, AppliedChange};
pub use container::{
    ContainerRecord, Exit, ExitReason, NextStart, PostStartResult, RollbackTarget, Run, RunHealth,
    StopRequest,
};
pub use cron::CronState;
pub use journal_entry::{Entry, Intent, Seq};
pub use managed_images::ManagedImages;
pub use migration::EngineMigration;
pub use one_off::OneOffRun;
pub use quiesce::Quiesce;
pub use release::{MemberChange, OldLimits, ReleaseMember, ReleaseStage, UndoTarget};
pub use resources::{AppliedResources, ResourceUpdate};
pub use restart_history::RestartHistory;
pub use revision::DesiredRevision;
pub use snapshot::{DataSnapshot, SnapshotStage};

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::domain::ids::{BootId, ContainerId, Origin, Source, Uid};
use crate::domain::message::Message;
use crate::domain::spec::{Digest, WorkloadManifest};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;

/// The desired state of a workload.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum Desired {
    /// The workload should be running, or, if it is a job, run to completion.
    Running,
    /// The workload should be kept but not running.
    Stopped,
    /// The workload and its containers should be removed.
    Deleted,
}

impl Desired {
    /// Returns the desired state's name in the API: `running`, `stopped` or `deleted`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Stopped => "stopped",
            Self::Deleted => "deleted",
        }
    }

    /// Parses a desired state from the name that [`Desired::as_str`] returns.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Running, Self::Stopped, Self::Deleted].into_iter().find(|d| d.as_str() == text)
    }
}

/// Everything that the store keeps about one workload.
///
/// The agent keeps every record in memory, so large fields that are usually `None` are boxed.
#[derive(Clone, PartialEq, Debug)]
pub struct WorkloadRecord {
    /// The workload's unique ID, which does not change on updates.
    pub uid: Uid,
    /// Where the workload's manifest came from.
    pub source: Source,
    /// The file in the manifests directory that defines the workload, if any.
    pub origin: Option<Origin>,
    /// The assignment that the node last applied, if the workload's source is the cluster.
    pub assignment: Option<Box<AppliedAssignment>>,
    /// The workload's desired manifest, which its running container may not match yet.
    pub manifest: Arc<WorkloadManifest>,
    /// The properties of the desired container that are not in the manifest.
    pub revision: DesiredRevision,
    /// Set if the workload is a one-off run started by `bargee run`.
    pub one_off: Option<OneOffRun>,
    /// Starts at 1, and increases with each change to the manifest, new image or rebuild.
    pub generation: u64,
    /// The manifest generation that the running container matches, or 0 if there is none yet.
    pub observed_generation: u64,
    /// Whether the user wants the workload running, stopped or deleted.
    pub desired: Desired,
    /// True if the workload's removal no longer waits for its dependents, because it has already
    /// begun or was forced.
    pub removal_unblocked: bool,
    /// True if the user asked to delete the workload's anonymous volumes along with the workload.
    /// For the control plane, this includes its named volumes.
    pub remove_volumes: bool,
    /// The paths at which the workload's containers have had anonymous volumes. A path stays here
    /// when a new image no longer declares it, because its volume stays too.
    pub anonymous_volumes: BTreeSet<String>,
    /// When the workload was first accepted, in Unix milliseconds.
    pub created_at_ms: u64,
    /// False if the workload was first accepted by an agent that did not have `restart.recreate`.
    pub postdates_recreate: bool,

    /// The workload's active container. If the engine cannot restart containers, the agent removes
    /// an exited container and creates a new one; in between, this record has no container ID.
    pub current: Option<ContainerRecord>,
    /// The container that is being created: the workload's first one, or the replacement in an
    /// update.
    pub next: Option<Box<ContainerRecord>>,
    /// The manifest from before a live change of resource limits. It is restored if the engine
    /// rejects the new limits.
    pub pre_resize_manifest: Option<Arc<WorkloadManifest>>,
    /// The old container, which the agent keeps during an update. If the new container fails before
    /// it has run long enough to complete the update, the agent rolls back to the old one.
    pub previous: Option<Box<RollbackTarget>>,
    /// Containers awaiting removal: replaced containers, containers of failed updates, and
    /// duplicates.
    pub retired: Vec<ContainerRecord>,
    /// The snapshot of the workload's data that its latest update took, until it is restored.
    pub snapshot: Option<Box<DataSnapshot>>,
    /// The versions that the cluster's rollout can still return to with their data, oldest first.
    pub undo_targets: Vec<UndoTarget>,
    /// The workload's part in a release that is under way or has failed.
    pub release: Option<Box<ReleaseMember>>,
    /// The requested stops and restarts, stored so that they survive an agent restart.
    pub requests: Requests,
    /// The last exit of the workload's container, and the history of its restarts.
    pub runs: RunHistory,
    /// The workload's consecutive failures, and the delay that they impose on its next start.
    pub backoff: Backoff,
    /// The errors that the workload's status reports.
    pub errors: Errors,
    /// Since when the workload's containers have been missing because the engine or its data root
    /// was replaced.
    pub engine_lost_since: Option<BootScopedInstant>,
}

impl WorkloadRecord {
    /// Returns all of the workload's containers, including those that only have a reserved name so
    /// far.
    pub fn containers(&self) -> impl Iterator<Item = &ContainerRecord> {
        let previous = self.previous.iter().map(|previous| &previous.container);
        let created = self.current.iter().chain(previous).filter(|one| one.id.is_some());
        created.chain(self.next.as_deref()).chain(&self.retired)
    }

    /// Returns the record of the latest execution (from start to exit) that the agent observed for
    /// the workload's current container.
    pub fn current_run(&self) -> Option<&Run> {
        self.current.as_ref()?.run.as_ref()
    }

    /// Creates the record of a newly accepted workload: generation 1, desired state running, and no
    /// containers.
    pub fn new(
        uid: Uid,
        source: Source,
        manifest: Arc<WorkloadManifest>,
        created_at_ms: u64,
    ) -> Self {
        Self {
            uid,
            source,
            origin: None,
            assignment: None,
            manifest,
            revision: DesiredRevision::default(),
            one_off: None,
            generation: 1,
            observed_generation: 0,
            desired: Desired::Running,
            removal_unblocked: false,
            remove_volumes: false,
            anonymous_volumes: BTreeSet::new(),
            created_at_ms,
            postdates_recreate: true,
            current: None,
            next: None,
            pre_resize_manifest: None,
            previous: None,
            retired: Vec::new(),
            snapshot: None,
            undo_targets: Vec::new(),
            release: None,
            requests: Requests::default(),
            runs: RunHistory::default(),
            backoff: Backoff::default(),
            errors: Errors::default(),
            engine_lost_since: None,
        }
    }
}

/// The stops and restarts that have been requested for a workload.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Requests {
    /// A container stop initiated by the agent, persisted before the stop signal is sent.
    pub stop: Option<StopRequest>,
    /// Counts the requests to stop the container and start it again.
    pub restart: RequestCount,
    /// The rebuilds of earlier versions of bargee. Only kept so that a stored row stays the same.
    pub legacy_rebuild: RequestCount,
}

/// Tracks how many restart requests a workload has received and completed. Requests are
/// numbered from 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestCount {
    /// The sequence number of the last restart request that was accepted.
    pub requested: u64,
    /// The sequence number of the last restart request that completed or failed.
    pub completed: u64,
}

impl RequestCount {
    /// Returns true if a restart request was accepted and has not completed.
    pub fn is_pending(self) -> bool {
        self.requested != self.completed
    }

    /// Marks all accepted restart requests that this counter tracks as completed.
    pub fn complete(&mut self) {
        self.completed = self.requested;
    }
}

/// The last exit of the workload's container, and the history of its restarts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RunHistory {
    /// The ID of the device boot during which the workload was last started.
    pub boot: Option<BootId>,
    /// The last exit of the current container that the agent has handled.
    pub last_exit: Option<Exit>,
    /// Whether the workload's next start counts as a restart.
    pub next_start: NextStart,
    /// Number of automatic restarts after an exit, reported as `restartCount`.
    pub restart_count: u64,
    /// Number of failed runs since the workload last succeeded, was changed or was started by a
    /// user. Only counted if the manifest sets `restart.maxRetries`.
    pub failed_runs: u32,
    /// The times of the most recent automatic restarts, used to detect a crash loop.
    pub restart_history: RestartHistory,
    /// True if the workload restarted too often in a short time, reported as `STUCK_IN_RESTART`.
    pub crash_looping: bool,
    /// True until the container has worked for long enough after a requested restart or a change of
    /// its resource limits, if a rollout waits for that.
    pub in_place_unverified: bool,
    /// The progress of a scheduled job through its schedule.
    pub cron: Option<Box<CronState>>,
}

impl RunHistory {
    /// Clears the crash-loop flag and the restart history.
    pub fn clear_crash_loop(&mut self) {
        self.crash_looping = false;
        self.restart_history = RestartHistory::default();
    }
}

/// The consecutive failures of a workload, and the delay that they cause.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Backoff {
    /// The end of the backoff delay, before which the workload is not started.
    pub until: Option<BootScopedInstant>,
    /// Number of consecutive times that the container failed to start or exited before it was
    /// considered stable. The restart delay doubles each time.
    pub exponent: u32,
    /// Number of consecutive start attempts that did not result in a running container.
    pub failures: u32,
    /// Number of consecutive times that the engine rejected the container's spec as invalid.
    pub rejections: u32,
}

/// The errors that a workload's status reports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Errors {
    /// The workload's current error, or an empty string if there is none.
    pub current: Message,
    /// The container exit that caused the current error, or `None` if the error has another cause.
    /// Ignored while there is no current error.
    pub exit: Option<Box<Exit>>,
    /// The most recent error, kept after the workload has recovered.
    pub last: Message,
    /// When the workload's most recent error occurred, in Unix milliseconds, or 0 if there was
    /// none.
    pub last_at_ms: u64,
    /// The workload's last failed update. The agent keeps this record until the manifest changes
    /// again or a retry of the update succeeds.
    pub failed_update: Option<Box<FailedUpdate>>,
    /// The last digest whose container ran and failed its update. A poll does not deploy it again,
    /// even after the user has given up that update.
    pub failed_digest: Option<Digest>,
    /// The digests that `bargee rollback` has left. Polls ignore them until the tag has another.
    pub abandoned_digests: Box<[Digest]>,
}

/// A boot-clock time together with its boot ID. Such times are only comparable within the same
/// boot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BootScopedInstant {
    /// The ID of the device boot in which this timestamp was taken.
    pub boot: BootId,
    /// The time since the device booted.
    pub instant: BootInstant,
}

impl BootScopedInstant {
    /// Returns the time that is `delay` from now.
    pub fn after(delay: Millis, context: Context) -> Self {
        Self { boot: context.boot.clone(), instant: context.now.instant + delay }
    }
}

/// A failed update of a workload, and its retry state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FailedUpdate {
    /// The manifest generation that the failed update tried to roll out.
    pub generation: u64,
    /// Why the update failed.
    pub reason: Message,
    /// When the update failed, in Unix milliseconds.
    pub at_ms: u64,
    /// Number of failed attempts to roll out the update.
    pub attempts: u32,
    /// Whether and when the update is attempted again.
    pub retry: Retry,
    /// Which version the workload has fallen back to.
    pub fallback: Fallback,
    /// The last lines of output from the failed container.
    pub output: FailureOutput,
    /// True if the update's container exited just before the agent shut down. If the device then
    /// rebooted, the shutdown is taken as the cause and the attempt does not count.
    pub maybe_shutdown: bool,
}

/// Which version a workload falls back to after a failed update.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub enum Fallback {
    /// The previous version was restored, or was never stopped.
    #[default]
    Previous,
    /// The previous version was restored after the new one had run, and has not yet run for
    /// `update.verifyFor`.
    Unverified,
    /// The previous version crashed after the rollback. The update is applied again, and is not
    /// rolled back a second time.
    Crashed,
    /// The new version stays, although it has failed.
    Kept,
}

/// Whether and when a failed update is retried.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Retry {
    /// The update is retried only on request, because the engine rejected the spec as invalid, or
    /// the new container ran and failed and may not be safe to run again.
    Never,
    /// The update is retried at this time.
    At(BootScopedInstant),
    /// A retry of the update is in progress.
    Now,
}

/// The last lines of output from a container whose update failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FailureOutput {
    /// The agent still has to read the output of this container, whose update failed, before
    /// removing the container.
    Pending(ContainerId),
    /// The output that was read from the failed update's container. Empty if the container wrote
    /// nothing or its log was unreadable.
    Captured(Arc<str>),
}

impl FailureOutput {
    /// Returns the initial state of a failed update's saved output: still to be read if the update
    /// had a container, and empty otherwise.
    pub fn for_container(container: Option<ContainerId>) -> Self {
        container.map_or_else(|| Self::Captured(Arc::default()), Self::Pending)
    }

    /// Returns the saved output of the failed update's container, or an empty string if it has not
    /// been read yet.
    pub fn text(&self) -> Arc<str> {
        match self {
            Self::Pending(_) => Arc::default(),
            Self::Captured(text) => text.clone(),
        }
    }
}
