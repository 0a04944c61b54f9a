//! A fake API backend that returns the responses configured by a test and records the requests it
//! receives.

mod statuses;

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bargee::api::auth::AccessControl;
use bargee::api::backend::SetupRequest;
use bargee::api::backend::counters::Counters;
use bargee::api::backend::role::Role;
use bargee::api::backend::usage_history::UsageHistory;
use bargee::api::backend::{
    ApplyOptions, Attached, Backend, BackendError, BackendResult, Changes, Commands, Exec,
    Identity, Inventory, LogEntries, LogRequest, ManifestFile, NumberedTransition, PendingAttach,
    PruneResult, StatusReader, Streams, Usage, WithUsers,
};
use bargee::api::wire::SetupResult;
use bargee::api::wire::{Accepted, MessageResponse, Settings};
use bargee::api::{self, ClusterOptions, Server, ServerOptions};
use bargee::domain::ids::{ContainerId, TaskId, Uid, WorkloadKey};
use bargee::domain::message::Message;
use bargee::domain::protocol::catalog::CatalogRequest;
use bargee::domain::protocol::{Applied, AppliedItem, Request, WorkloadAction};
use bargee::domain::record::history::HistoryEntry;
use bargee::domain::record::{Entry, OneOffRun};
use bargee::domain::resources::Capacity;
use bargee::domain::runtime::{
    Attach, EngineError, EngineErrorKind, EngineInfo, ExecCommand, LogItem, Output, Size,
    StoredImage, StoredVolume,
};
use bargee::domain::spec::{ItemKind, WorkloadManifest};
use bargee::domain::status::{
    ItemStatus, NodeStatus, State, Task, TaskAction, TaskState, Transition, WorkloadStatus,
};
use bargee::domain::time::{BootInstant, Millis, Now};
use bargee::limits;
use bargee::os::cancel::Cancel;
use crossbeam_channel::{Receiver, Sender};
use parking_lot::{Condvar, Mutex};

use super::certificates::Certificates;

pub use statuses::{
    crashed, downloading, modified, restarting, rolled_back, stopped, transition, view,
};

/// The fake backend's fixed time, on both the boot clock and the wall clock.
pub const NOW: Now = Now { instant: BootInstant(100_000), wall_ms: 1_796_040_184_000 };

/// A fake agent that implements the API's [`Backend`] trait.
pub struct FakeBackend {
    identity: Identity,
    state: Mutex<FakeState>,
    changed: Condvar,
}

/// The fake backend's configured responses and recorded requests.
#[derive(Default)]
pub struct FakeState {
    pub views: Vec<Arc<WorkloadStatus>>,
    pub status: NodeStatus,
    /// The results that the fake backend returns for successive manifest `apply` calls. The last
    /// one is repeated.
    pub apply_results: VecDeque<Result<Vec<Applied>, BackendError>>,
    /// The changes to models and knowledge bases that the fake backend reports for every `apply`
    /// call.
    pub applied_items: Vec<AppliedItem>,
    /// The workload manifests to put in the result of every `apply` call. Tests set this field,
    /// because the fake backend does not parse the submitted files.
    pub applied_manifests: Vec<Arc<WorkloadManifest>>,
    /// The manifest history to return for any workload, as shown by `bargee history`.
    pub history: Vec<HistoryEntry>,
    /// The workloads whose rows in the store are damaged.
    pub damaged_rows: Vec<Uid>,
    /// The manifest files and options of every `apply` call that the fake backend received.
    pub applied: Vec<(Vec<ManifestFile>, ApplyOptions)>,
    /// The arguments of every request to run a one-off job (`bargee run`). The fake backend answers
    /// these requests from `apply_results`.
    pub runs: Vec<(Vec<ManifestFile>, OneOffRun, Option<u128>)>,
    pub streams: FakeStreams,
    /// If set, the fake backend fails every workload action, such as stop or restart, with this
    /// error.
    pub action_error: Option<BackendError>,
    /// The workload actions that the fake backend accepted, each with the workload's UID.
    pub actions: Vec<(String, WorkloadAction)>,
    /// The workload actions that the fake backend accepted with a request to apply them to
    /// dependent workloads too.
    pub cascades: Vec<WorkloadAction>,
    /// The states that the fake backend reports for each task on successive polls. The last one is
    /// repeated.
    pub tasks: BTreeMap<u64, VecDeque<TaskState>>,
    /// The message that the fake backend reports for every workload action task.
    pub task_message: Message,
    /// If true, a remove request immediately deletes the workload from the fake backend's workload
    /// list (`views`).
    pub removes_at_once: bool,
    /// When the engine last returned its container list.
    pub last_list: Option<BootInstant>,
    pub transitions: Vec<Arc<Transition>>,
    pub journal: Vec<Arc<Entry>>,
    /// If set, the fake backend fails every `submit` call (journal replay, adopt and so on) with
    /// this error.
    pub request_error: Option<BackendError>,
    /// The requests that the fake backend accepted through `submit`, such as adopting containers.
    pub requests: Vec<Request>,
    pub inventory: FakeInventory,
    /// The number of reads of workload state transitions that the fake backend answers with
    /// nothing. Each one advances the boot clock by the heartbeat interval of an event stream.
    pub empty_polls: usize,
    /// How far `empty_polls` has advanced the boot clock, in milliseconds.
    pub elapsed_ms: u64,
    /// The channels that [`FakeBackend::set`] makes ready.
    pub subscribers: Vec<Sender<()>>,
    pub stopping: bool,
    /// Whether the fake backend panics when asked to list the workloads.
    pub panics: bool,
}

/// The fake backend's responses and recorded requests for images and volumes.
#[derive(Default)]
pub struct FakeInventory {
    pub images: Vec<WithUsers<StoredImage>>,
    pub volumes: Vec<WithUsers<StoredVolume>>,
    /// If set, the fake backend fails every removal of an image or volume with this error.
    pub removal_error: Option<BackendError>,
    /// The images and volumes that were removed through the fake backend.
    pub removed: Vec<String>,
    /// The result that the fake backend returns for every image prune.
    pub pruned: PruneResult,
    /// The `dry_run` flag of each image prune request.
    pub prunes: Vec<bool>,
    /// The statuses that the fake backend reports for the image pull task on successive polls. The
    /// last one is repeated.
    pub pull_polls: VecDeque<Task>,
    /// The images for which a pull was requested.
    pub pulled: Vec<String>,
    /// The size in bytes of each image archive loaded into the fake backend. An empty archive is
    /// rejected and not recorded.
    pub loaded: Vec<usize>,
}

/// The fake backend's responses and recorded requests for logs and exec.
#[derive(Default)]
pub struct FakeStreams {
    /// The container output, in Docker's multiplexed stream format, that the fake backend returns
    /// for successive `framed_logs` calls.
    pub outputs: VecDeque<Vec<u8>>,
    /// The number of container log requests (`framed_logs`) that the fake backend fails before one
    /// succeeds.
    pub output_failures: u32,
    /// A channel that supplies container log data until its sender is dropped. An empty message
    /// simulates a broken log stream.
    pub log: Option<Receiver<Vec<u8>>>,
    /// The timestamps and log lines of each container in the fake backend, used when the `log`
    /// channel is not set.
    pub stored_logs: BTreeMap<String, Vec<(u64, String)>>,
    /// Whether the fake backend fails a followed container log after its last line.
    pub logs_break: bool,
    /// The container ID, follow flag and tail length of every `logs` call that the fake backend
    /// received.
    pub logs: Vec<(String, bool, Option<u64>)>,
    /// A channel that supplies the output of the next exec command. `None` simulates a container
    /// that has exited.
    pub command: Option<Receiver<Result<Output, EngineError>>>,
    /// The container ID and command of every `exec` call that the fake backend received.
    pub commands: Vec<(String, ExecCommand)>,
    /// A channel that supplies the container output for the next `bargee run -i` or `-t` request.
    /// `None` simulates a container that does not start.
    pub attached: Option<Receiver<Output>>,
}

impl FakeState {
    fn next_apply(&mut self) -> BackendResult<Changes> {
        let last = self.apply_results.len() < 2;
        let result =
            if last { self.apply_results.front().cloned() } else { self.apply_results.pop_front() };
        let workloads = result.transpose()?.unwrap_or_default();
        Ok(Changes {
            secrets: Vec::new(),
            workloads,
            registries: Vec::new(),
            items: self.applied_items.clone(),
            found: Default::default(),
            revision: 43,
            manifests: self.applied_manifests.clone(),
        })
    }
}

impl FakeBackend {
    pub fn new() -> Arc<Self> {
        let identity = Identity {
            node: "gate-1".into(),
            store_id: "5707e".into(),
            version: "9.9.9",
            token: TOKEN.into(),
            boot_id: "b007".into(),
            capacity: Capacity {
                cpus: vec![0, 1, 2, 3],
                memory_bytes: 400 << 20,
                ..Capacity::default()
            },
        };
        let status = NodeStatus {
            engine_up: true,
            engine: EngineInfo {
                name: "docker".into(),
                version: "20.10.24".into(),
                api_version: "1.41".into(),
                ..EngineInfo::default()
            },
            stream_up: true,
            listed: true,
            ..NodeStatus::default()
        };
        let stored_logs = [("c-web".to_owned(), Vec::new())].into();
        let streams = FakeStreams { stored_logs, ..FakeStreams::default() };
        let state = Mutex::new(FakeState { status, streams, ..FakeState::default() });
        Arc::new(Self { identity, state, changed: Condvar::new() })
    }

    /// Sets the clock to `elapsed_ms` and replaces the workloads. A running workload's uptime
    /// counts from the first call in which it runs.
    pub fn publish_at(&self, elapsed_ms: u64, mut views: Vec<WorkloadStatus>) {
        self.set(|state| {
            for view in views.iter_mut().filter(|view| view.state == State::RunningOk) {
                let before = state.views.iter().find(|before| before.uid == view.uid);
                let since = before.and_then(|before| before.rollout.running_since);
                view.rollout.running_since = since.or(Some(NOW.instant + Millis(elapsed_ms)));
            }
            state.elapsed_ms = elapsed_ms;
            state.views = views.into_iter().map(Arc::new).collect();
        });
    }

    /// Runs `change` on the fake backend's state, then wakes any call that is waiting for workload
    /// state transitions, and all subscribers.
    pub fn set<T>(&self, change: impl FnOnce(&mut FakeState) -> T) -> T {
        let changed = change(&mut self.state.lock());
        self.changed.notify_all();
        for subscriber in &self.state.lock().subscribers {
            let _ = subscriber.try_send(());
        }
        changed
    }

    /// Adds workloads to the fake backend.
    pub fn with(self: Arc<Self>, views: impl IntoIterator<Item = WorkloadStatus>) -> Arc<Self> {
        self.set(|state| state.views.extend(views.into_iter().map(Arc::new)));
        self
    }

    fn remove(&self, kind: &str, name: &str) -> BackendResult<()> {
        let mut state = self.state.lock();
        if let Some(error) = &state.inventory.removal_error {
            return Err(error.clone());
        }
        state.inventory.removed.push(format!("{kind} {name}"));
        Ok(())
    }
}

impl StatusReader for FakeBackend {
    fn workloads(&self) -> Vec<Arc<WorkloadStatus>> {
        let state = self.state.lock();
        assert!(!state.panics, "panic injected by the test");
        state.views.clone()
    }

    fn workload(&self, uid: &Uid) -> Option<Arc<WorkloadStatus>> {
        self.workloads().into_iter().find(|view| view.uid == *uid)
    }

    fn usage_history(&self, _: &Uid) -> Option<UsageHistory> {
        None
    }

    fn usage(&self, uid: &Uid) -> Option<Usage> {
        // The fake backend reports CPU and memory usage only for the test workload `WEB`.
        let sampled = uid.as_str().starts_with("11111111");
        sampled.then_some(Usage {
            cpu_percent: Some(12.345_678),
            cpu_seconds: Some(1.5),
            memory_bytes: Some(3 << 20),
        })
    }

    fn revision(&self) -> u64 {
        42
    }

    fn status(&self) -> Arc<NodeStatus> {
        Arc::new(self.state.lock().status.clone())
    }

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn task(&self, id: TaskId) -> Option<Arc<Task>> {
        let mut inner = self.state.lock();
        if id == PULL {
            let is_last = inner.inventory.pull_polls.len() == 1;
            let polls = &mut inner.inventory.pull_polls;
            let look = if is_last { polls.front().cloned() } else { polls.pop_front() };
            return look.map(Arc::new);
        }
        let message = inner.task_message.clone();
        let (uid, action) = inner.actions.get(usize::try_from(id.0).ok()?.checked_sub(1)?)?.clone();
        let key = inner
            .views
            .iter()
            .find(|view| view.uid.as_str() == uid)
            .map_or_else(String::new, |view| view.manifest.key.to_string());
        let states = inner.tasks.get_mut(&id.0)?;
        let state = if states.len() > 1 { states.pop_front()? } else { *states.front()? };
        let action = action.task_action();
        let uid = Some(Uid::new(uid));
        let (progress, trouble) = (None, None);
        Some(Arc::new(Task {
            id,
            action,
            uid,
            key,
            state,
            message,
            progress,
            pace: None,
            pull_error_reason: trouble,
        }))
    }

    fn journal(&self) -> Vec<Arc<Entry>> {
        self.state.lock().journal.clone()
    }

    fn counters(&self) -> Counters {
        let mut counters =
            Counters { last_list: self.state.lock().last_list, ..Counters::default() };
        counters.steps.add(50);
        counters.alerts = Some(Default::default());
        counters
    }

    fn config(&self) -> Settings {
        Settings(vec![("node".into(), "gate-1".into()), ("engine".into(), "docker".into())])
    }

    fn now(&self) -> Now {
        Now { instant: BootInstant(NOW.instant.0 + self.state.lock().elapsed_ms), ..NOW }
    }

    fn monitor_stall(&self) -> Option<Millis> {
        None
    }
}

impl Commands for FakeBackend {
    fn apply(&self, files: &[ManifestFile], options: ApplyOptions) -> BackendResult<Changes> {
        let mut state = self.state.lock();
        state.applied.push((files.to_vec(), options));
        state.next_apply()
    }

    fn set_resources(
        &self,
        current: &WorkloadStatus,
        file: ManifestFile,
    ) -> BackendResult<Changes> {
        let changes = self.apply(&[file], ApplyOptions::default())?;
        for changed in &changes.workloads {
            assert!(changed.uid == current.uid && changed.generation >= current.generation);
        }
        Ok(changes)
    }

    fn run_one_off(
        &self,
        files: &[ManifestFile],
        one_off: OneOffRun,
        id: Option<u128>,
    ) -> BackendResult<Changes> {
        let mut state = self.state.lock();
        state.runs.push((files.to_vec(), one_off, id));
        state.next_apply()
    }

    fn run_attached(
        &self,
        files: &[ManifestFile],
        one_off: OneOffRun,
        _: Size,
    ) -> BackendResult<PendingAttach> {
        let uid = self.run_one_off(files, one_off, None)?.workloads.remove(0).uid;
        let output = self.state.lock().streams.attached.take();
        let wait = move |_| {
            let (output, (end, ended)) = (output.clone()?, crossbeam_channel::bounded::<()>(0));
            let next = move || {
                crossbeam_channel::select! {
                    recv(output) -> chunk => chunk.ok(),
                    recv(ended) -> _ => None,
                }
            };
            Some(Ok(Attached {
                container: ContainerId::new("c-job"),
                streams: Attach::default(),
                output: Box::new(std::iter::from_fn(next)),
                input: Box::new(|_| Ok(())),
                close: Box::new(move || drop(end)),
            }))
        };
        Ok(PendingAttach { uid, wait: Box::new(wait) })
    }

    fn start_task(&self, request: Request) -> BackendResult<Accepted> {
        let mut state = self.state.lock();
        if let Request::Pull(image) = &request {
            state.inventory.pulled.push(image.name.to_string());
            return Ok(Accepted { task: PULL.0, revision: 45 });
        }
        if let Request::Catalog(_) = request {
            state.requests.push(request);
            return Ok(Accepted { task: PULL.0, revision: 45 });
        }
        if let Some(error) = &state.action_error {
            return Err(error.clone());
        }
        let (Request::Action(action, uid) | Request::Cascade(action, uid)) = &request else {
            panic!("{request:?} does not start a task");
        };
        if matches!(request, Request::Cascade(..)) {
            state.cascades.push(action.clone());
        }
        state.actions.push((uid.to_string(), action.clone()));
        if state.removes_at_once && action.task_action() == TaskAction::Remove {
            state.views.retain(|view| view.uid != *uid);
        }
        let task = state.actions.len() as u64;
        state.tasks.entry(task).or_insert_with(|| [TaskState::Done].into());
        Ok(Accepted { task, revision: 44 })
    }

    fn submit(&self, request: Request) -> BackendResult<MessageResponse> {
        let mut state = self.state.lock();
        if let Some(error) = &state.request_error {
            return Err(error.clone());
        }
        state.requests.push(request);
        Ok(MessageResponse::new(format!("act {} was carried out", state.requests.len())))
    }

    fn prune_items(&self, kind: ItemKind, dry_run: bool) -> BackendResult<Vec<ItemStatus>> {
        self.submit(Request::Catalog(CatalogRequest::Prune { kind, dry_run }))?;
        let node = self.status();
        Ok(node.catalog.iter().filter(|status| status.item.key.kind == kind).cloned().collect())
    }

    fn find_damaged_rows(&self) -> Result<Vec<Uid>, BackendError> {
        Ok(self.state.lock().damaged_rows.clone())
    }

    fn history(&self, _: &Uid) -> BackendResult<Vec<HistoryEntry>> {
        Ok(self.state.lock().history.clone())
    }

    fn provision(&self, request: &api::backend::ProvisionRequest) -> BackendResult<String> {
        let done = format!("provisioned with {} and key {}", request.url, request.key);
        self.state.lock().request_error.clone().map_or(Ok(done), Err)
    }

    fn deprovision(&self) -> BackendResult<String> {
        Ok("deprovisioned".to_owned())
    }

    fn set_up_cluster(&self, request: SetupRequest<'_>) -> BackendResult<SetupResult> {
        let message = match request {
            SetupRequest::Init(addresses) => format!("init {}", addresses.join(" ")),
            SetupRequest::Restore(_) => "restore".to_owned(),
            SetupRequest::Join(token) => format!("join with {} bytes", token.trim().len()),
            SetupRequest::Leave => "leave".to_owned(),
        };
        let done = SetupResult { message, node: "n1".to_owned(), ..SetupResult::default() };
        self.state.lock().request_error.clone().map_or(Ok(done), Err)
    }

    fn restart_after_setup(&self) {}

    fn rotate_token(&self, role: Role) -> Result<String, BackendError> {
        Ok(if role == Role::ReadOnly { "new-read" } else { "new-full" }.to_owned())
    }
}

impl Inventory for FakeBackend {
    fn images(&self) -> Result<Vec<WithUsers<StoredImage>>, BackendError> {
        Ok(self.state.lock().inventory.images.clone())
    }

    fn volumes(&self, name: Option<&str>) -> Result<Vec<WithUsers<StoredVolume>>, BackendError> {
        // Like the agent, list a volume of Docker Compose only if the request names it.
        let mut volumes = self.state.lock().inventory.volumes.clone();
        volumes.retain(|it| {
            name.map_or(!it.item.name.starts_with("compose_"), |name| it.item.name == name)
        });
        Ok(volumes)
    }

    fn remove_image(&self, name: &str) -> Result<(), BackendError> {
        self.remove("image", name)
    }

    fn prune_images(&self, dry_run: bool) -> Result<PruneResult, BackendError> {
        let mut state = self.state.lock();
        state.inventory.prunes.push(dry_run);
        Ok(state.inventory.pruned.clone())
    }

    /// Only the image `sha256:old` has a digest.
    fn repo_digests(&self, id: &str) -> BackendResult<Vec<String>> {
        let name = format!("app@{}", bargee::domain::spec::Digest::of(b"old"));
        Ok(Vec::from_iter((id == "sha256:old").then_some(name)))
    }

    fn untrusted_workloads(&self) -> Vec<(WorkloadKey, String)> {
        Vec::new()
    }

    fn image_layers(&self, _: &str) -> BackendResult<bargee::api::wire::ImageLayers> {
        Ok(bargee::api::wire::ImageLayers { platform: "linux/arm64".into(), ..Default::default() })
    }

    fn load_images(
        &self,
        archive: &mut dyn Read,
        _: Option<&str>,
        _: bool,
    ) -> Result<Vec<StoredImage>, BackendError> {
        let reject = |reason: String| {
            EngineError::new(EngineErrorKind::InvalidSpec, "load images", "", reason)
        };
        let mut first = [0; 4];
        archive.read_exact(&mut first).map_err(|error| reject(error.to_string()))?;
        if &first == b"junk" {
            return Err(reject("it is no archive".into()).into());
        }
        // A parser of image archives may read zero bytes, which must not be treated as the end of
        // the request body.
        assert_eq!(archive.read(&mut []).unwrap(), 0);
        let rest = io::copy(archive, &mut io::sink()).map_err(|error| reject(error.to_string()))?;
        let mut state = self.state.lock();
        state.inventory.loaded.push(usize::try_from(rest).unwrap() + first.len());
        Ok(state.inventory.images.iter().map(|held| held.item.clone()).collect())
    }

    fn remove_volume(&self, name: &str) -> Result<(), BackendError> {
        self.remove("volume", name)
    }
}

impl Streams for FakeBackend {
    fn logs(&self, request: LogRequest) -> Result<LogEntries, EngineError> {
        let LogRequest { container, follow, tail, cancel } = request;
        let mut state = self.state.lock();
        state.streams.logs.push((container.to_string(), follow, tail));
        if let Some(pieces) = state.streams.log.clone() {
            let (end, ended) = crossbeam_channel::bounded::<()>(0);
            cancel.begin(move || drop(end));
            let next = move || {
                crossbeam_channel::select! {
                    recv(pieces) -> piece => piece.ok(),
                    recv(ended) -> _ => Some(Vec::new()),
                }
            };
            let entry = |piece: Vec<u8>| match piece.is_empty() {
                true => Err(io::Error::other("the engine went away")),
                false => Ok(LogItem::Text(0, piece)),
            };
            return Ok(Box::new(std::iter::from_fn(next).map(entry)));
        }
        let gone = || {
            EngineError::new(
                EngineErrorKind::ContainerNotFound,
                "read the log of",
                container.as_str(),
                "it is gone",
            )
        };
        let lines = state.streams.stored_logs.get(container.as_str()).ok_or_else(gone)?.clone();
        let skip = tail.map_or(0, |tail| lines.len().saturating_sub(tail as usize));
        let lines =
            lines.into_iter().skip(skip).map(|(at, text)| Ok(LogItem::Text(at, text.into())));
        let breaks = state.streams.logs_break && follow;
        Ok(Box::new(lines.chain(breaks.then(|| Err(io::Error::other("the engine went away"))))))
    }

    fn framed_logs(&self, _: LogRequest) -> Result<Box<dyn Read + Send>, EngineError> {
        let mut state = self.state.lock();
        if let Some(left) = state.streams.output_failures.checked_sub(1) {
            state.streams.output_failures = left;
            return Err(EngineError::new(
                EngineErrorKind::Transient,
                "read the log of",
                "c-job",
                "not now",
            ));
        }
        let frames = state.streams.outputs.pop_front().unwrap_or_default();
        Ok(Box::new(io::Cursor::new(frames)))
    }

    fn container_with_kept_log(&self, _: &Uid) -> Option<ContainerId> {
        None
    }

    fn exec(
        &self,
        container: &ContainerId,
        command: &ExecCommand,
        _: Attach,
    ) -> Result<Exec, EngineError> {
        let mut state = self.state.lock();
        state.streams.commands.push((container.to_string(), command.clone()));
        let not_running = || {
            EngineError::new(EngineErrorKind::Conflict, "run a command in", "c-web", "it has ended")
        };
        let output = state.streams.command.clone().ok_or_else(not_running)?;
        let next = move |cancel: &Cancel| {
            let canceled = cancel.receiver();
            crossbeam_channel::select! {
                recv(output) -> item => item.ok().transpose(),
                recv(canceled) -> _ => Ok(None),
            }
        };
        Ok(Exec { output: Box::new(next), input: None })
    }

    fn transitions(&self, since: u64, wait: Duration) -> Vec<NumberedTransition> {
        let mut state = self.state.lock();
        let new_transitions = |state: &FakeState| {
            let numbered = (1..).zip(state.transitions.iter().cloned());
            let numbered = numbered.map(|(seq, transition)| NumberedTransition { seq, transition });
            numbered.filter(|item| item.seq > since).collect::<Vec<_>>()
        };
        if let Some(left) = state.empty_polls.checked_sub(1) {
            state.empty_polls = left;
            state.elapsed_ms += limits::EVENT_HEARTBEAT_MS;
            return Vec::new();
        }
        let quiet = |state: &mut FakeState| new_transitions(state).is_empty() && !state.stopping;
        self.changed.wait_while_for(&mut state, quiet, wait);
        if state.stopping { Vec::new() } else { new_transitions(&state) }
    }

    fn subscribe(&self) -> Receiver<()> {
        let (sender, changes) = crossbeam_channel::bounded(1);
        self.state.lock().subscribers.push(sender);
        changes
    }

    fn last_transition(&self) -> u64 {
        self.state.lock().transitions.len() as u64
    }

    fn is_stopping(&self) -> bool {
        self.state.lock().stopping
    }
}

/// An API server that runs on top of a fake backend.
pub struct TestServer {
    pub fake: Arc<FakeBackend>,
    pub socket: PathBuf,
    pub address: SocketAddr,
    pub access: Arc<AccessControl>,
    pub remote_streams: api::RemoteStreams,
    server: Option<Server>,
    /// The directory that holds the test API server's sockets, deleted on drop.
    _directory: tempfile::TempDir,
}

/// Serves the API for the fake backend `fake` on a temporary Unix socket and an ephemeral TCP port.
pub fn serve(fake: Arc<FakeBackend>) -> TestServer {
    serve_with(fake, Vec::new())
}

/// Serves the API for the fake backend `fake`, with the route groups in `public` accessible over
/// TCP without a token.
pub fn serve_with(fake: Arc<FakeBackend>, public: Vec<&'static str>) -> TestServer {
    start(fake, public, None, None)
}

/// Serves the API for the fake backend `fake`, with HTTPS on the TCP port.
pub fn serve_tls(fake: Arc<FakeBackend>, certificates: &Certificates) -> TestServer {
    start(fake, Vec::new(), Some(certificates.server_config()), None)
}

/// Serves the API for the fake backend `fake`, as a cluster node or coordinator.
pub fn serve_in_cluster(fake: Arc<FakeBackend>, cluster: ClusterOptions) -> TestServer {
    start(fake, Vec::new(), None, Some(cluster))
}

/// Serves the API for the fake backend `fake` with any combination of options.
pub fn start(
    fake: Arc<FakeBackend>,
    public: Vec<&'static str>,
    tls: Option<Arc<rustls::ServerConfig>>,
    cluster: Option<ClusterOptions>,
) -> TestServer {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("bargee.sock");
    let (local, network) =
        (UnixListener::bind(&socket).unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let address = network.local_addr().unwrap();
    let access = Arc::new(AccessControl::new(vec!["gate.example".to_owned()], public));
    access.set_tokens(Role::Admin, &[ADMIN_TOKEN.to_owned()]);
    access.set_tokens(Role::ReadOnly, &[READ_ONLY_TOKEN.to_owned()]);
    let private = directory.path().to_owned();
    let remote_streams = api::RemoteStreams::default();
    let setup = ServerOptions {
        local,
        network: Some(network),
        tls,
        private_dir: private,
        access: access.clone(),
        debug: false,
        cluster,
        remote_streams: remote_streams.clone(),
    };
    let server = api::serve(setup, Arc::clone(&fake) as Arc<dyn Backend>).unwrap();
    TestServer {
        fake,
        socket,
        address,
        access,
        remote_streams,
        server: Some(server),
        _directory: directory,
    }
}

impl TestServer {
    /// Stops the API server in the same order as the agent does, ending streaming responses first.
    pub fn stop(&mut self) {
        self.fake.set(|state| state.stopping = true);
        if let Some(server) = self.server.take() {
            server.stop();
        }
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The API bearer token with the admin role, for tests.
pub const ADMIN_TOKEN: &str = "may-do-all";
/// The API bearer token with the read-only role, for tests.
pub const READ_ONLY_TOKEN: &str = "may-only-read";
/// The task ID that the fake backend returns for every image pull.
pub const PULL: TaskId = TaskId(1_000);
/// The token that identifies the fake agent process in journal entries.
pub const TOKEN: &str = "70c3";
/// UID of the workload that most tests use.
pub const WEB: &str = "11111111-0000-4000-8000-000000000001";
/// UID of a second test workload.
pub const DB: &str = "22222222-0000-4000-8000-000000000002";
/// UID of a third test workload. Its first four digits equal those of the second test workload's
/// UID, `DB`.
pub const JOB: &str = "2222aaaa-0000-4000-8000-000000000003";
