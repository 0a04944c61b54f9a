//! Defines the [`Backend`] trait through which the API reads from and controls the agent. Tests
//! implement it with a fake.

pub mod counters;
pub mod role;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use crate::domain::ids::{ContainerId, TaskId, Uid};
use crate::domain::protocol::request::{Request, WorkloadAction};
use crate::domain::protocol::response::{Applied, AppliedRegistry, Rejection};
use crate::domain::reconciler::capacity::Capacity;
use crate::domain::record::journal_entry::Entry;
use crate::domain::record::one_off::OneOffRun;
use crate::domain::runtime::error::EngineError;
use crate::domain::runtime::inventory::{StoredImage, StoredVolume};
use crate::domain::runtime::streams::{Attach, Input, LogItem, Output};
use crate::domain::spec::workload::ValidationError;
use crate::domain::status::node::NodeStatus;
use crate::domain::status::task::Task;
use crate::domain::status::transition::Transition;
use crate::domain::status::workload::WorkloadStatus;
use crate::domain::time::Now;
use crate::os::cancel::Cancel;
use counters::Counters;
use role::Role;

/// Reads the output of a command running in a container. Each call returns the next output, or
/// `None` if none arrives within the given timeout. Dropping the reader kills the command.
pub type ExecOutput = Box<dyn FnMut(Duration) -> Result<Option<Output>, EngineError> + Send>;

/// Sends input to a command running in a container. Blocks until the command reads the input or
/// exits.
pub type ExecInput = Box<dyn FnMut(Input) -> io::Result<()> + Send>;

/// An iterator over the lines of a container's log. Items after an error are not meaningful.
pub type LogEntries = Box<dyn Iterator<Item = io::Result<LogItem>> + Send>;

/// Selects which lines of a container's log to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogSelection {
    /// Whether to keep reading new lines until the container exits.
    pub follow: bool,
    /// Number of existing lines to read from the end of the log, or `None` for all of them.
    pub tail: Option<u64>,
}

/// The operations that the API needs from the agent. Reading published status never blocks on the
/// monitor, the thread that runs the reconciler.
pub trait Backend: Send + Sync {
    /// Returns the status of all workloads, sorted by `application/name`.
    fn workloads(&self) -> Vec<Arc<WorkloadStatus>>;
    /// Returns the status of the workload with this UID, if it exists.
    fn workload(&self, uid: &Uid) -> Option<Arc<WorkloadStatus>>;
    /// Returns a workload's CPU and memory usage, if the stats sampler has measured it.
    fn usage(&self, uid: &Uid) -> Option<Usage>;
    /// Returns the number of published changes to the desired state. A read always reflects at
    /// least the revision returned by an earlier request.
    fn revision(&self) -> u64;
    /// Returns the current status of the agent and its container engine.
    fn status(&self) -> Arc<NodeStatus>;
    /// Returns the facts about the agent that do not change while it runs.
    fn identity(&self) -> &Identity;
    /// Returns a background task, or `None` if the ID is unknown or the task finished long ago.
    fn task(&self, id: TaskId) -> Option<Arc<Task>>;
    /// Applies the manifests in `files` atomically and waits until they are persisted. Returns the
    /// changes to workloads and registries, and the new revision.
    ///
    /// # Errors
    /// On error nothing was changed, except that after [`BackendError::Timeout`] the change may
    /// still be applied.
    fn apply(
        &self,
        files: &[ManifestFile],
        options: ApplyOptions,
    ) -> Result<(Vec<Applied>, Vec<AppliedRegistry>, u64), BackendError>;
    /// Changes a workload's resource limits by applying `manifest`, which must differ from the
    /// manifest of `expected_generation` only in its limits. If the engine rejects the new limits,
    /// the previous manifest is restored.
    ///
    /// # Errors
    /// Fails if the workload is no longer at `expected_generation`, or for the same reasons as
    /// [`Backend::apply`].
    fn set_resources(
        &self,
        uid: &Uid,
        of: u64,
        manifest: &ManifestFile,
    ) -> Result<(Vec<Applied>, u64), BackendError>;
    /// Creates the single workload in `files` as a one-off run (`bargee run`). A client that missed
    /// the response can retry with the same `id` without creating a duplicate. Without an `id`,
    /// every call creates a new workload.
    fn run_one_off(
        &self,
        files: &[ManifestFile],
        errand: OneOffRun,
        id: Option<u128>,
    ) -> Result<(Vec<Applied>, u64), BackendError>;
    /// Requests an action (start, stop, ...) on one workload. Returns the ID of the task that
    /// performs it and the new revision.
    fn request_action(
        &self,
        uid: &Uid,
        verb: WorkloadAction,
    ) -> Result<(TaskId, u64), BackendError>;
    /// Requests an action on a workload and on all workloads that depend on it, dependents first.
    /// Returns the task ID and the new revision.
    fn request_cascading_action(
        &self,
        uid: &Uid,
        verb: WorkloadAction,
    ) -> Result<(TaskId, u64), BackendError>;
    /// Returns the entries of the write-ahead journal in sequence order.
    fn journal(&self) -> Vec<Arc<Entry>>;
    /// Scans the store and returns the workloads whose rows are missing or fail their checksum.
    /// Fails if the store does not respond.
    fn damaged_rows(&self) -> Result<Vec<Uid>, BackendError>;
    /// Sends the agent a request that concerns the agent itself, such as quiesce or resume. Returns
    /// a sentence that describes the result.
    fn submit_request(&self, request: Request) -> Result<String, BackendError>;
    /// Lists all images on the device, each with the workloads and containers that use it.
    fn images(&self) -> Result<Vec<WithUsers<StoredImage>>, BackendError>;
    /// Lists the named volumes managed by bargee, each with the workloads and containers that use
    /// it.
    fn volumes(&self) -> Result<Vec<WithUsers<StoredVolume>>, BackendError>;
    /// Removes an image and returns a sentence that describes the result. Fails if the image does
    /// not exist or is in use.
    fn remove_image(&self, name: &str) -> Result<String, BackendError>;
    /// Removes unused images that the agent itself pulled. A dry run only reports them.
    ///
    /// # Errors
    /// Fails only while finding the unused images, in which case nothing was removed.
    fn prune_images(&self, dry_run: bool) -> Result<PruneResult, BackendError>;
    /// Starts pulling an image in the background. Returns the task ID and the revision.
    fn pull_image(&self, image: &str) -> Result<(TaskId, u64), BackendError>;
    /// Loads the images in an archive into the engine and returns them.
    fn load_images(&self, archive: &mut dyn Read) -> Result<Vec<StoredImage>, BackendError>;
    /// Removes a named volume and returns a sentence that describes the result. Fails if the volume
    /// does not exist or is in use.
    fn remove_volume(&self, name: &str) -> Result<String, BackendError>;
    /// Opens a container's log. Triggering `cancel` interrupts a read that is waiting for new
    /// lines.
    fn logs(
        &self,
        container: &ContainerId,
        part: LogSelection,
        over: &Cancel,
    ) -> Result<LogEntries, EngineError>;
    /// Opens a container's entire log, with stdout and stderr multiplexed as
    /// [`frames`](crate::os::frames).
    fn output(
        &self,
        container: &ContainerId,
        follow: bool,
        over: &Cancel,
    ) -> Result<Box<dyn Read + Send>, EngineError>;
    /// Starts a command in a container. Returns its output and, if the command has stdin or a
    /// terminal, a handle for sending input.
    fn exec(
        &self,
        container: &ContainerId,
        command: &[String],
        attach: Attach,
    ) -> Result<(ExecOutput, Option<ExecInput>), EngineError>;
    /// Returns the workload state transitions with a sequence number above `since`, oldest first.
    /// Waits up to `wait` for the first one, and returns an empty list early if the agent is
    /// stopping.
    fn transitions(&self, since: u64, wait: Duration) -> Vec<(u64, Arc<Transition>)>;
    /// Returns an upper bound on the sequence numbers given to state transitions so far.
    fn last_transition(&self) -> u64;
    /// Returns the counters and histograms that the agent collects for metrics.
    fn counters(&self) -> Counters;
    /// Generates a new API token that replaces all existing tokens of `role`.
    ///
    /// # Errors
    /// Fails if no listener uses tokens or the token file cannot be written.
    fn rotate_token(&self, rights: Role) -> Result<String, BackendError>;
    /// Returns the effective configuration as `(key, value)` pairs, in the order of the
    /// documentation.
    fn config(&self) -> Vec<(&'static str, String)>;
    /// Returns the current time on both the boot clock and the wall clock.
    fn now(&self) -> Now;
    /// Returns true once the agent is shutting down, at which point streaming responses must end.
    fn is_stopping(&self) -> bool;
}

/// An image or volume, together with the workloads and containers that use it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WithUsers<T> {
    pub item: T,
    /// Size on disk in bytes, or `None` if measuring it would take too long.
    pub size_bytes: Option<u64>,
    /// Names of the workloads and containers that use this image or volume.
    pub users: BTreeSet<String>,
}

/// The result of pruning unused images.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PruneResult {
    /// Images that were removed, or would be removed in a dry run.
    pub removed: Vec<StoredImage>,
    /// One error message for each image that could not be removed.
    pub failed: Vec<String>,
}

/// Facts about the agent that do not change while it runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// Name of the device.
    pub node: String,
    /// Unique ID of the agent's store.
    pub store_id: String,
    /// Version of bargee.
    pub version: &'static str,
    /// Random token, regenerated at each start, that identifies this process in the journal entries
    /// it writes.
    pub token: String,
    /// The CPUs and memory that the device has available for workloads.
    pub capacity: Capacity,
}

/// CPU and memory usage of a workload.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Usage {
    /// CPU usage over the last sampling period, in percent of one core. `None` until two samples
    /// exist.
    pub cpu_percent: Option<f64>,
    /// CPU time used since the container last started, in seconds.
    pub cpu_seconds: Option<f64>,
    /// Memory in use, in bytes. `None` if the kernel does not account for it.
    pub memory_bytes: Option<u64>,
}

/// Options for applying manifests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ApplyOptions {
    /// Only report what would change.
    pub dry_run: bool,
    /// Remove previously deployed workloads that belong to the applications in the manifests but
    /// are no longer listed in them.
    pub prune: bool,
    /// Also start workloads in the manifests whose desired state is currently stopped.
    pub start: bool,
    /// Allow the workloads' total memory reservation to exceed the device's capacity.
    pub overcommit: bool,
}

/// One manifest file in an apply request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestFile {
    /// File name as given by the client, for use in error messages.
    pub name: String,
    pub text: String,
}

/// The reason why the agent did not complete an API request.
#[derive(Clone, PartialEq, Debug)]
pub enum BackendError {
    /// The manifests failed validation.
    Invalid(Vec<ValidationError>),
    /// The agent rejected the request.
    Rejected(Rejection),
    /// The container engine rejected the call or did not respond.
    Engine(EngineError),
    /// The agent did not respond in time. The request may still take effect.
    Timeout,
    /// The agent is starting or stopping.
    Unavailable(String),
}

impl From<EngineError> for BackendError {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}
