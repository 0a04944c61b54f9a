//! What the API needs of the agent. The agent implements it; tests implement it without one.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use super::access::Role;
use super::metrics::Counters;
use crate::domain::declared::ValidationError;
use crate::domain::effect::{Applied, AppliedRegistry, Rejection};
use crate::domain::errand::OneOffRun;
use crate::domain::event::{Request, WorkloadAction};
use crate::domain::fault::EngineError;
use crate::domain::intent::Entry;
use crate::domain::machine::capacity::Capacity;
use crate::domain::names::{ContainerId, Uid};
use crate::domain::output::{Attach, Input, LogItem, Output};
use crate::domain::stock::{StoredImage, StoredVolume};
use crate::domain::time::Now;
use crate::domain::view::{NodeStatus, Task, TaskId, Transition, WorkloadStatus};
use crate::os::cancel::Cancel;

/// A command that runs in a container: what comes next, or `None` if nothing does for so long. It
/// is killed when this is dropped.
pub type ExecOutput = Box<dyn FnMut(Duration) -> Result<Option<Output>, EngineError> + Send>;

/// Gives such a command its input. It waits while that does not read, until it has ended.
pub type ExecInput = Box<dyn FnMut(Input) -> io::Result<()> + Send>;

/// The lines of a log. An error is the last thing that makes sense.
pub type LogEntries = Box<dyn Iterator<Item = io::Result<LogItem>> + Send>;

/// Which lines of a log are wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogSelection {
    /// Those too that are written later, until the container ends.
    pub follow: bool,
    /// Only the last ones; `None`: all.
    pub tail: Option<u64>,
}

/// The agent, as the API sees it. Reads never wait for the monitor.
pub trait Backend: Send + Sync {
    /// All workloads, by key.
    fn workloads(&self) -> Vec<Arc<WorkloadStatus>>;
    /// One of them.
    fn workload(&self, uid: &Uid) -> Option<Arc<WorkloadStatus>>;
    /// CPU and memory of a workload, if they were sampled.
    fn usage(&self, uid: &Uid) -> Option<Usage>;
    /// Counts declarations that are published; every read is at least the revision answered before.
    fn revision(&self) -> u64;
    /// The agent itself.
    fn status(&self) -> Arc<NodeStatus>;
    /// What does not change while the agent runs.
    fn identity(&self) -> &Identity;
    /// A task, unless it is unknown or long settled.
    fn task(&self, id: TaskId) -> Option<Arc<Task>>;
    /// Declares the workloads of these files, all or none. Waits until they are durable.
    ///
    /// # Errors
    /// Nothing was changed, unless it is [`AskError::Late`].
    fn apply(
        &self,
        files: &[ManifestFile],
        options: ApplyOptions,
    ) -> Result<(Vec<Applied>, Vec<AppliedRegistry>, u64), BackendError>;
    /// Declares `manifest` in the place of the generation `of` of a workload, from which it differs
    /// in limits alone. If the engine refuses these, the other one is declared again.
    ///
    /// # Errors
    /// As for `apply`; another generation is declared by now.
    fn set_resources(
        &self,
        uid: &Uid,
        of: u64,
        manifest: &ManifestFile,
    ) -> Result<(Vec<Applied>, u64), BackendError>;
    /// Declares the one workload of these files, which somebody waits for. Who has not heard the
    /// answer asks again with the same `id`; without one it is another workload each time.
    ///
    /// # Errors
    /// As for `apply`.
    fn run_one_off(
        &self,
        files: &[ManifestFile],
        errand: OneOffRun,
        id: Option<u128>,
    ) -> Result<(Vec<Applied>, u64), BackendError>;
    /// Changes one workload: the task that carries it out, and the revision.
    ///
    /// # Errors
    /// As for `apply`.
    fn request_action(
        &self,
        uid: &Uid,
        verb: WorkloadAction,
    ) -> Result<(TaskId, u64), BackendError>;
    /// The same with all workloads that depend on it, those first.
    ///
    /// # Errors
    /// As for `apply`.
    fn request_cascading_action(
        &self,
        uid: &Uid,
        verb: WorkloadAction,
    ) -> Result<(TaskId, u64), BackendError>;
    /// The journal, in order.
    fn journal(&self) -> Vec<Arc<Entry>>;
    /// Reads the store: the workloads whose rows are missing or fail their checksums.
    ///
    /// # Errors
    /// The store does not answer.
    fn damaged_rows(&self) -> Result<Vec<Uid>, BackendError>;
    /// Passes a request that is about the agent itself to it: what was done, as one sentence.
    ///
    /// # Errors
    /// As for `apply`.
    fn submit_request(&self, request: Request) -> Result<String, BackendError>;
    /// All images on the device.
    ///
    /// # Errors
    /// The engine's.
    fn images(&self) -> Result<Vec<WithUsers<StoredImage>>, BackendError>;
    /// All named volumes of bargee's.
    ///
    /// # Errors
    /// The engine's.
    fn volumes(&self) -> Result<Vec<WithUsers<StoredVolume>>, BackendError>;
    /// Removes an image that nobody needs: what was done, as one sentence.
    ///
    /// # Errors
    /// There is none, somebody needs it, and the engine's.
    fn remove_image(&self, name: &str) -> Result<String, BackendError>;
    /// Removes the images that the agent pulled and that nobody needs; a dry run only says which.
    ///
    /// # Errors
    /// Those of looking; then nothing was removed.
    fn prune_images(&self, dry_run: bool) -> Result<PruneResult, BackendError>;
    /// Pulls an image in the background: the task, and the revision.
    ///
    /// # Errors
    /// As for `apply`.
    fn pull_image(&self, image: &str) -> Result<(TaskId, u64), BackendError>;
    /// Brings the images of an archive onto the device: what there is of them then.
    ///
    /// # Errors
    /// The engine's.
    fn load_images(&self, archive: &mut dyn Read) -> Result<Vec<StoredImage>, BackendError>;
    /// The same as `remove_image` with a volume.
    ///
    /// # Errors
    /// As for `remove_image`.
    fn remove_volume(&self, name: &str) -> Result<String, BackendError>;
    /// The log of a container. `over` ends a read that waits.
    ///
    /// # Errors
    /// The engine's.
    fn logs(
        &self,
        container: &ContainerId,
        part: LogSelection,
        over: &Cancel,
    ) -> Result<LogEntries, EngineError>;
    /// The same, all of it and with both streams apart, in [`frames`](crate::os::frames).
    ///
    /// # Errors
    /// The engine's.
    fn output(
        &self,
        container: &ContainerId,
        follow: bool,
        over: &Cancel,
    ) -> Result<Box<dyn Read + Send>, EngineError>;
    /// Runs a command in a container; with the way to it, if it has a standard input or a terminal.
    ///
    /// # Errors
    /// The engine's.
    fn exec(
        &self,
        container: &ContainerId,
        command: &[String],
        attach: Attach,
    ) -> Result<(ExecOutput, Option<ExecInput>), EngineError>;
    /// Transitions with a number above `since`, oldest first. Waits up to `wait` for the first one;
    /// returns early and empty when the agent stops.
    fn transitions(&self, since: u64, wait: Duration) -> Vec<(u64, Arc<Transition>)>;
    /// The highest number that a transition may have had.
    fn last_transition(&self) -> u64;
    /// What the agent has counted.
    fn counters(&self) -> Counters;
    /// Makes a token in the place of all that have these rights.
    ///
    /// # Errors
    /// There is no listener that needs one, or its file cannot be written.
    fn rotate_token(&self, rights: Role) -> Result<String, BackendError>;
    /// The settled configuration as `(key, value)`, in the order of the documentation.
    fn config(&self) -> Vec<(&'static str, String)>;
    /// Both clocks.
    fn now(&self) -> Now;
    /// The agent is stopping: streams end.
    fn is_stopping(&self) -> bool;
}

/// Something on the device, and who needs it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WithUsers<T> {
    /// What it is.
    pub item: T,
    /// How large it is; `None`: that would take too long to find out.
    pub size_bytes: Option<u64>,
    /// Names of workloads and containers.
    pub users: BTreeSet<String>,
}

/// What came of a prune.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PruneResult {
    /// Images that went, or would go.
    pub removed: Vec<StoredImage>,
    /// Why others did not, a sentence each.
    pub failed: Vec<String>,
}

/// What does not change while the agent runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// Name of the device.
    pub node: String,
    /// Identity of the store.
    pub store_id: String,
    /// bargee's version.
    pub version: &'static str,
    /// The token of this process, which its journal entries carry: random, another at each start.
    pub token: String,
    /// What the device has for its workloads.
    pub capacity: Capacity,
}

/// CPU and memory of a workload.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Usage {
    /// Percent of one core over the last period; absent until there were two samples.
    pub cpu_percent: Option<f64>,
    /// Processor time of this run.
    pub cpu_seconds: Option<f64>,
    /// Bytes; absent where the kernel does not count them.
    pub memory_bytes: Option<u64>,
}

/// What an apply is to do beside declaring.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ApplyOptions {
    /// Only say what would change.
    pub dry_run: bool,
    /// Remove what was deployed in the applications named and is not declared any more.
    pub prune: bool,
    /// Want those running that are wanted stopped.
    pub start: bool,
    /// They may reserve more memory together than the device has for them.
    pub overcommit: bool,
}

/// One file of an apply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestFile {
    /// As the caller names it.
    pub name: String,
    /// Its text.
    pub text: String,
}

/// Why an ask was not carried out.
#[derive(Clone, PartialEq, Debug)]
pub enum BackendError {
    /// The manifests are wrong.
    Invalid(Vec<ValidationError>),
    /// The agent refused.
    Rejected(Rejection),
    /// The engine refused, or did not answer.
    Engine(EngineError),
    /// No answer in time; it may still be carried out.
    Timeout,
    /// The agent is starting or stopping.
    Unavailable(String),
}

impl From<EngineError> for BackendError {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}
