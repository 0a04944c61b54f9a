//! The traits through which the API reads from and controls the agent. Tests implement them with a
//! fake.

pub mod counters;
pub mod role;
pub mod usage_history;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::Receiver;

use self::counters::Counters;
use self::role::Role;
use self::usage_history::UsageHistory;
use super::wire::{Accepted, ImageLayers, JoinErrorReason, MessageResponse, Settings, SetupResult};
use crate::domain::ids::{ContainerId, TaskId, Uid, WorkloadKey};
use crate::domain::protocol::{
    Applied, AppliedItem, AppliedRegistry, Change, Found, ImageChoice, Rejection, Request,
};
use crate::domain::record::history::HistoryEntry;
use crate::domain::record::{Entry, OneOffRun};
use crate::domain::resources::Capacity;
use crate::domain::runtime::{
    Attach, EngineError, EngineResult, ExecCommand, Input, LogItem, Output, Size, StoredImage,
    StoredVolume, UserName,
};
use crate::domain::spec::{ItemKind, SecretKey, ValidationError, WorkloadManifest};
use crate::domain::status::{
    ControllerError, ItemStatus, NodeStatus, Task, Transition, WorkloadStatus,
};
use crate::domain::time::{Millis, Now};
use crate::os::cancel::Cancel;

/// Everything that the API needs from the agent.
pub trait Backend: StatusReader + Commands + Inventory + Streams + Send + Sync {}

impl<T: StatusReader + Commands + Inventory + Streams + Send + Sync> Backend for T {}

/// Reads the agent's published state. Never blocks on the monitor thread, which runs the
/// reconciler.
pub trait StatusReader {
    /// Returns the status of all workloads, sorted by `application/name`.
    fn workloads(&self) -> Vec<Arc<WorkloadStatus>>;
    /// Returns the status of the workload with this UID, if it exists.
    fn workload(&self, uid: &Uid) -> Option<Arc<WorkloadStatus>>;
    /// Returns a workload's CPU and memory usage, if the stats sampler has measured it.
    fn usage(&self, uid: &Uid) -> Option<Usage>;
    /// Returns a workload's CPU and memory usage in the last hour, or `None` if the workload has not
    /// run since the agent started.
    fn usage_history(&self, uid: &Uid) -> Option<UsageHistory>;
    /// Returns the number of changes to the desired state that the agent has published (the
    /// revision). The number is never lower than one that an earlier API request returned.
    fn revision(&self) -> u64;
    /// Returns the current status of the agent and its container engine.
    fn status(&self) -> Arc<NodeStatus>;
    /// Returns the facts about the agent that do not change while it runs.
    fn identity(&self) -> &Identity;
    /// Returns a background task, such as a workload stop or an image pull. Returns `None` if the
    /// ID is unknown or the task has finished and is no longer retained.
    fn task(&self, id: TaskId) -> Option<Arc<Task>>;
    /// Returns the entries in the journal of unfinished container operations, in sequence order.
    fn journal(&self) -> Vec<Arc<Entry>>;
    /// Returns the counters and histograms that the agent collects for metrics.
    fn counters(&self) -> Counters;
    /// Returns the agent's effective configuration, with the settings in the order in which the
    /// documentation lists them.
    fn config(&self) -> Settings;
    /// Returns the current time on both the boot clock and the wall clock.
    fn now(&self) -> Now;
    /// Returns how long the monitor thread, which runs the reconciler, has been stuck. Returns
    /// `None` if its delay is below the threshold for a stall.
    fn monitor_stall(&self) -> Option<Millis>;
}

/// Sends requests to the agent and waits for its response. A change is persisted before the call
/// returns. On error nothing has changed, except that a request may still take effect after
/// [`BackendError::Timeout`].
pub trait Commands {
    /// Applies the manifests in `files` atomically.
    fn apply(&self, files: &[ManifestFile], options: ApplyOptions) -> BackendResult<Changes>;
    /// Changes a workload's resource limits by applying `file`, which must differ from the manifest
    /// of `current` only in its limits. Fails if the workload has a newer generation than
    /// `current`. If the engine rejects the new limits, the previous manifest is restored.
    fn set_resources(&self, current: &WorkloadStatus, file: ManifestFile)
    -> BackendResult<Changes>;
    /// Creates the single workload in `files` to run once, for `bargee run`. A client that missed
    /// the response can retry with the same `id` without creating a duplicate. Without an `id`,
    /// every call creates a new workload.
    fn run_one_off(
        &self,
        files: &[ManifestFile],
        one_off: OneOffRun,
        id: Option<u128>,
    ) -> BackendResult<Changes>;
    /// Like [`Commands::run_one_off`], for a workload with `spec.stdin` or `spec.tty`. The agent
    /// attaches to the container before it starts. `size` is the initial size of its terminal.
    fn run_attached(
        &self,
        files: &[ManifestFile],
        one_off: OneOffRun,
        size: Size,
    ) -> BackendResult<PendingAttach>;
    /// Submits a request that continues as a background task: a workload action or an image pull.
    fn start_task(&self, request: Request) -> BackendResult<Accepted>;
    /// Sends the reconciler a request that completes at once, such as pausing or resuming
    /// reconciliation.
    fn submit(&self, request: Request) -> BackendResult<MessageResponse>;
    /// Removes the models or knowledge bases (as `kind` selects) that no workload uses, and returns
    /// them. A dry run only returns them.
    fn prune_items(&self, kind: ItemKind, dry_run: bool) -> BackendResult<Vec<ItemStatus>>;
    /// Scans the store and returns the workloads whose rows are missing or fail their checksum.
    fn find_damaged_rows(&self) -> BackendResult<Vec<Uid>>;
    /// Reads a workload's most recent manifests from the store, oldest first.
    fn history(&self, uid: &Uid) -> BackendResult<Vec<HistoryEntry>>;
    /// Provisions the node with an ioFog Controller, and returns a message for the user. Waits for
    /// the Controller, which may use up the provisioning key even if the call fails.
    fn provision(&self, request: &ProvisionRequest) -> BackendResult<String>;
    /// Removes the workloads that came from the ioFog Controller and the node's credential for that
    /// Controller, and returns a message for the user. Also succeeds if the node has no Controller
    /// or cannot reach it.
    fn deprovision(&self) -> BackendResult<String>;
    /// Changes the agent's place in a cluster. A join waits for a coordinator. Call
    /// [`Self::restart_after_setup`] after responding, also if this fails.
    fn set_up_cluster(&self, request: SetupRequest<'_>) -> BackendResult<SetupResult>;
    /// Restarts the agent if [`Self::set_up_cluster`] has changed its roles.
    fn restart_after_setup(&self);
    /// Generates a new API token that replaces all existing tokens of the access level `role`.
    /// Fails if no listener uses tokens or the token file cannot be written.
    fn rotate_token(&self, role: Role) -> BackendResult<String>;
}

/// A change of the agent's place in a cluster.
pub enum SetupRequest<'a> {
    /// Create a cluster with these public addresses, and become its coordinator.
    Init(Vec<String>),
    /// Load this backup into the cluster store, and become the cluster's coordinator.
    Restore(&'a mut dyn Read),
    /// Join a cluster with this token.
    Join(String),
    /// Delete the node's identity, and make the cluster's workloads local.
    Leave,
}

/// Manages the images and volumes on the device. Every call waits for the container engine.
pub trait Inventory {
    /// Lists all images on the device.
    fn images(&self) -> BackendResult<Vec<WithUsers<StoredImage>>>;
    /// Lists the named volumes managed by bargee.
    ///
    /// With `engine_name`, returns only that volume of the engine, even if bargee never used it.
    fn volumes(&self, engine_name: Option<&str>) -> BackendResult<Vec<WithUsers<StoredVolume>>>;
    /// Returns the references by digest under which the image with this ID was pulled.
    fn repo_digests(&self, id: &str) -> BackendResult<Vec<String>>;
    /// Removes an image. Fails if the image does not exist or is in use.
    fn remove_image(&self, name: &str) -> BackendResult<()>;
    /// Removes unused images that the agent itself pulled. A dry run only reports them. Fails only
    /// while finding the unused images, in which case nothing was removed.
    fn prune_images(&self, dry_run: bool) -> BackendResult<PruneResult>;
    /// Returns the workloads that keep an image which `images.trust` would now refuse, with its ID.
    fn untrusted_workloads(&self) -> Vec<(WorkloadKey, String)>;
    /// Loads the images in an archive into the engine and returns them. With `trust`, they may run
    /// whatever `images.trust` says. With `name`, the archive has one image, and may leave out the
    /// layers that [`Self::image_layers`] reports.
    fn load_images(
        &self,
        archive: &mut dyn Read,
        name: Option<&str>,
        trust: bool,
    ) -> BackendResult<Vec<StoredImage>>;
    /// Returns the device's platform, and the layers that an upload of `image` may leave out.
    fn image_layers(&self, image: &str) -> BackendResult<ImageLayers>;
    /// Removes a named volume with its data. Fails if the volume does not exist or is in use.
    fn remove_volume(&self, name: &str) -> BackendResult<()>;
}

/// The agent's data sources for streaming API responses: container logs, exec commands and workload
/// state transitions.
pub trait Streams {
    /// Opens a container's log.
    fn logs(&self, request: LogRequest) -> EngineResult<LogEntries>;
    /// Opens a container's log with stdout and stderr multiplexed in Docker's stdcopy format.
    fn framed_logs(&self, request: LogRequest) -> EngineResult<Box<dyn Read + Send>>;
    /// Returns the ID of a workload's most recently removed container, if the agent kept that
    /// container's log for `bargee logs --previous`.
    fn container_with_kept_log(&self, workload: &Uid) -> Option<ContainerId>;
    /// Starts a command in a container.
    fn exec(&self, id: &ContainerId, command: &ExecCommand, attach: Attach) -> EngineResult<Exec>;
    /// Returns the workload state transitions with a sequence number above `since`, oldest first.
    /// Waits up to `wait` for the first one, and returns an empty list early if the agent is
    /// stopping.
    fn transitions(&self, since: u64, wait: Duration) -> Vec<NumberedTransition>;
    /// Returns a new channel that becomes ready when a status has changed or a state transition has
    /// been added since the channel was last read. Drop the channel to unsubscribe.
    fn subscribe(&self) -> Receiver<()>;
    /// Returns an upper bound on the sequence numbers given to state transitions so far.
    fn last_transition(&self) -> u64;
    /// Returns true once the agent is shutting down, at which point streaming responses must end.
    fn is_stopping(&self) -> bool;
}

/// The result of a request to the agent.
pub type BackendResult<T> = Result<T, BackendError>;

/// The name of an applied secret, and whether it was created, updated or left as it was.
pub type AppliedSecret = (SecretKey, Change);

/// The changes that applying manifests made, or would make in a dry run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Changes {
    /// The change to each workload, in the order of the manifests.
    pub workloads: Vec<Applied>,
    /// The change that applying the manifests made to each image registry.
    pub registries: Vec<AppliedRegistry>,
    /// The change that applying the manifests made to each model and knowledge base.
    pub items: Vec<AppliedItem>,
    /// The change that applying the manifests made to each secret.
    pub secrets: Vec<AppliedSecret>,
    /// The revision (count of changes) of the desired state that includes the applied manifests.
    pub revision: u64,
    /// The workload manifests parsed from the files of a [`Commands::apply`] request. Empty in the
    /// result of any other request.
    pub manifests: Vec<Arc<WorkloadManifest>>,
    /// The state of the engine that a [`Commands::apply`] request was compared with.
    pub found: Found,
}

/// A workload state transition with its position in the event stream.
#[derive(Clone, Debug)]
pub struct NumberedTransition {
    /// The state transition's sequence number, which keeps increasing over the life of the store.
    pub seq: u64,
    /// The workload's change of state.
    pub transition: Arc<Transition>,
}

/// A command that is running in a container.
pub struct Exec {
    /// The stdout, stderr and exit code of a command running in a container.
    pub output: ExecOutput,
    /// The input of a command running in a container, if it has stdin or a terminal.
    pub input: Option<ExecInput>,
}

/// A `bargee run -i` or `-t` job whose container has not started yet. Dropping this value prevents
/// the container from starting.
pub struct PendingAttach {
    /// The UID of the workload that was created for the `bargee run` job.
    pub uid: Uid,
    /// Waits for the job's container to start and returns the connection to it. Returns `None` if
    /// the container does not start within the given timeout.
    pub wait: Box<dyn Fn(Duration) -> Option<EngineResult<Attached>>>,
}

/// A connection to the main process of a container that has just started.
pub struct Attached {
    /// The ID of the attached container.
    pub container: ContainerId,
    /// Whether the container has stdin and a terminal.
    pub streams: Attach,
    /// The container's output. It ends when the container exits or the connection breaks.
    pub output: Box<dyn Iterator<Item = Output> + Send>,
    /// Writes to the container's stdin and resizes its terminal.
    pub input: ExecInput,
    /// Closes the connection to the container, which ends any blocked read of `output` or write to
    /// `input`.
    pub close: Box<dyn FnOnce() + Send>,
}

/// Reads the output of a command running in a container. Each call waits for the next output, and
/// returns `None` if it is canceled or should be repeated. Dropping the reader kills the command.
pub type ExecOutput = Box<dyn FnMut(&Cancel) -> EngineResult<Option<Output>> + Send>;

/// Sends input to a command running in a container. Blocks until the command reads the input or
/// exits.
pub type ExecInput = Box<dyn FnMut(Input) -> io::Result<()> + Send>;

/// An iterator over the lines of a container's log. Items after an error are not meaningful.
pub type LogEntries = Box<dyn Iterator<Item = io::Result<LogItem>> + Send>;

/// Selects which lines of a container's log to read.
#[derive(Clone, Copy, Debug)]
pub struct LogRequest<'a> {
    /// The container whose log is read.
    pub container: &'a ContainerId,
    /// Whether to keep reading new log lines until the container exits.
    pub follow: bool,
    /// Number of existing lines to read from the end of the log, or `None` for all of them.
    pub tail: Option<u64>,
    /// Interrupts a read that is waiting for new log lines.
    pub cancel: &'a Cancel,
}

/// An image or volume, together with the workloads and containers that use it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WithUsers<T> {
    /// The image or volume being listed.
    pub item: T,
    /// The size of the image or volume on disk in bytes, or `None` if measuring it would take too
    /// long.
    pub size_bytes: Option<u64>,
    /// Names of the workloads and containers that use this image or volume.
    pub users: BTreeSet<UserName>,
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
    /// A random token that identifies this agent process in the entries that it writes to the
    /// journal of container operations. Regenerated at each start.
    pub token: String,
    /// The kernel's ID of the device's current boot.
    pub boot_id: String,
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
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ApplyOptions {
    /// Only report what applying the manifests would change.
    pub dry_run: bool,
    /// Remove previously deployed workloads that belong to the applications in the manifests but
    /// are no longer listed in them.
    pub prune: bool,
    /// The workloads that `prune` does not remove.
    pub keep: BTreeSet<WorkloadKey>,
    /// The workloads that get a new container even if nothing has changed. Not supported in a
    /// cluster.
    pub recreate: BTreeSet<WorkloadKey>,
    /// With `start`, also run the jobs that have succeeded again. Not supported in a cluster.
    pub rerun: bool,
    /// Also start stopped workloads. On a single device, also retry failed workloads and updates.
    pub start: bool,
    /// Make the updates within each application succeed or fail together, as a cluster always does.
    pub atomic: bool,
    /// Allow the workloads' total memory reservation to exceed the device's capacity.
    pub overcommit: bool,
    /// Which image a workload gets if its tag has moved. Not supported in a cluster.
    pub image_choice: ImageChoice,
}

/// One manifest file in an apply request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestFile {
    /// The manifest file's name as given by the client, for use in error messages.
    pub name: String,
    /// The manifest file's YAML or JSON content.
    pub text: String,
}

/// A validated request to provision the node with an ioFog Controller.
pub struct ProvisionRequest {
    /// The Controller's scheme, host and port, in canonical form.
    pub url: String,
    /// The one-time provisioning key.
    pub key: String,
    /// CA certificates in PEM format that are trusted in addition to the system's trust store.
    pub ca: Option<String>,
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
    /// A request to the ioFog Controller failed.
    Controller(ControllerError),
    /// The device failed to join a cluster. Holds the reason and the message.
    Join(JoinErrorReason, String),
    /// The request's body is invalid, for the given reason.
    InvalidBody(String),
    /// The agent did not respond in time. The request may still take effect.
    Timeout,
    /// The agent cannot serve the request, for example because it is starting or stopping.
    Unavailable(String),
}

impl From<Rejection> for BackendError {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<EngineError> for BackendError {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}
