//! The durable part of a workload: what the store keeps and a restarted agent goes on from.

use std::sync::Arc;

use super::declared::WorkloadManifest;
use super::diary::RestartHistory;
use super::errand::OneOffRun;
use super::given::AppliedResources;
use super::health::RunHealth;
use super::last_output::FailureOutput;
use super::names::{BootId, ContainerId, ContainerName, Source, SpecHash, Uid};
use super::time::BootInstant;

/// The state a workload is wanted in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Desired {
    /// It runs, or has run to its end.
    Running,
    /// It does not run, and is kept.
    Stopped,
    /// It and its containers are gone.
    Deleted,
}

impl Desired {
    /// As it stands in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Stopped => "stopped",
            Self::Deleted => "deleted",
        }
    }

    /// The inverse of [`Desired::as_str`].
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Running, Self::Stopped, Self::Deleted].into_iter().find(|d| d.as_str() == text)
    }
}

/// One row of the store.
#[derive(Clone, PartialEq, Debug)]
pub struct WorkloadRecord {
    /// Identity, kept over updates.
    pub uid: Uid,
    /// Who declared it.
    pub source: Source,
    /// The file that declares it, where one of the manifests directory does.
    pub origin: Option<Origin>,
    /// What was declared.
    pub manifest: Arc<WorkloadManifest>,
    /// How it is run, where somebody waits for it.
    pub one_off: Option<OneOffRun>,
    /// Counts up with each change of the manifest, from 1.
    pub generation: u64,
    /// The generation that the live container matches; 0: none yet.
    pub observed_generation: u64,
    /// The state it is wanted in.
    pub desired: Desired,
    /// Its removal waits for nobody: it has begun, or somebody said so.
    pub removal_unblocked: bool,
    /// Unix time in milliseconds at which it was accepted.
    pub created_at_ms: u64,

    /// The container that stands for the workload. On an engine whose containers run once, that is
    /// without an id from the removal of one that has ended until the next one is made.
    pub current: Option<ContainerRecord>,
    /// The container being made: the first one, or the successor in an update.
    pub next: Option<ContainerRecord>,
    /// What was declared before limits were changed on what runs, until the engine took them.
    pub pre_resize_manifest: Option<Arc<WorkloadManifest>>,
    /// What to return to while `current` has not proved itself.
    pub previous: Option<RollbackTarget>,
    /// Containers that are to go: replaced ones, failed successors, twins.
    pub retired: Vec<ContainerRecord>,
    /// The update that failed, until a newer generation or until it has proved itself after all.
    pub failed_update: Option<FailedUpdate>,

    /// A stop that bargee asked for, recorded before it is sent.
    pub stop_request: Option<StopRequest>,
    /// The last exit of `current` that was judged.
    pub last_exit: Option<Exit>,
    /// How the next run of this workload is to be counted.
    pub next_start: NextStart,
    /// `restart` verbs accepted.
    pub restarts_requested: u64,
    /// `restart` verbs carried out.
    pub restarts_completed: u64,
    /// `rebuild` verbs accepted.
    pub rebuilds_requested: u64,
    /// `rebuild` verbs carried out, or given up.
    pub rebuilds_completed: u64,

    /// Restarts after an exit, as shown.
    pub restart_count: u64,
    /// Tries in a row that never came to RUNNING.
    pub failure_count: u32,
    /// Short runs and failed starts in a row: the exponent of the backoff.
    pub backoff_exponent: u32,
    /// Refusals as wrong in a row.
    pub rejections: u32,
    /// The latest restarts after an exit.
    pub restart_history: RestartHistory,
    /// They were too many in too short a time: STUCK_IN_RESTART.
    pub crash_looping: bool,
    /// No try before this.
    pub backoff_until: Option<BootScopedInstant>,
    /// Present failure, `""` if none.
    pub error_message: String,
    /// Last failure ever.
    pub last_error: String,
    /// Unix time in milliseconds of the last failure; 0: none.
    pub last_error_at_ms: u64,
    /// The boot under which it was last asked to run.
    pub boot: Option<BootId>,
    /// Since when its containers have been missing because the engine is another one.
    pub engine_lost_since: Option<BootScopedInstant>,
}

impl WorkloadRecord {
    /// All containers of the workload, those included that are only reserved.
    pub fn containers(&self) -> impl Iterator<Item = &ContainerRecord> {
        let previous = self.previous.iter().map(|previous| &previous.container);
        let created = self.current.iter().chain(previous).filter(|one| one.id.is_some());
        created.chain(&self.next).chain(&self.retired)
    }

    /// The row of a workload that was just accepted: generation 1, wanted running, nothing made.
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
            manifest,
            one_off: None,
            generation: 1,
            observed_generation: 0,
            desired: Desired::Running,
            removal_unblocked: false,
            created_at_ms,
            current: None,
            next: None,
            pre_resize_manifest: None,
            previous: None,
            retired: Vec::new(),
            failed_update: None,
            stop_request: None,
            last_exit: None,
            next_start: NextStart::Fresh,
            restarts_requested: 0,
            restarts_completed: 0,
            rebuilds_requested: 0,
            rebuilds_completed: 0,
            restart_count: 0,
            failure_count: 0,
            backoff_exponent: 0,
            rejections: 0,
            restart_history: RestartHistory::default(),
            crash_looping: false,
            backoff_until: None,
            error_message: String::new(),
            last_error: String::new(),
            last_error_at_ms: 0,
            boot: None,
            engine_lost_since: None,
        }
    }
}

/// A file of the manifests directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Origin {
    /// Its name in the directory.
    pub file: Arc<str>,
    /// The source of the mount that the directory was on; empty: not known.
    pub mount: Arc<str>,
}

/// One container made, or to be made, for a workload. The name is reserved before the create.
#[derive(Clone, PartialEq, Debug)]
pub struct ContainerRecord {
    /// Its name on the engine.
    pub name: ContainerName,
    /// The engine's id, once known.
    pub id: Option<ContainerId>,
    /// Generation it is made from.
    pub generation: u64,
    /// The `rebuild` that it is made for or after, by `rebuilds_asked`.
    pub rebuild: u64,
    /// Hash of what it is made from.
    pub spec_hash: SpecHash,
    /// What was last seen of it, so that a restarted agent need not inspect what still runs.
    pub run: Option<Run>,
    /// It ran for 30 s without an end, or came to its end as a job.
    pub stable: bool,
    /// What it was made from, where something else is declared by now and it may have to be made
    /// anew.
    pub manifest: Option<Arc<WorkloadManifest>>,
    /// The image that it was made from, where another one is declared by now.
    pub image: Option<String>,
    /// The engine's id of the image that it is made anew from, whatever has the name of that by
    /// now; `None`: it goes by the name.
    pub image_id: Option<String>,
    /// The limits it was given.
    pub resources: AppliedResources,
}

impl ContainerRecord {
    /// The engine's id of its image, once it ran or a container of its version did.
    pub fn known_image_id(&self) -> Option<&str> {
        let observed = self.run.as_ref().map(|run| &*run.image_id).filter(|id| !id.is_empty());
        observed.or(self.image_id.as_deref())
    }
}

/// What an update took the place of, kept until the new one has proved itself: the container,
/// stopped; on an engine whose containers run once, what it is made anew from.
#[derive(Clone, PartialEq, Debug)]
pub struct RollbackTarget {
    /// The container, without an id if it has to be made anew.
    pub container: ContainerRecord,
    /// Its last exit that was judged.
    pub last_exit: Option<Exit>,
    /// The generation that it matched.
    pub observed_generation: u64,
}

/// One run of a container, as last read.
#[derive(Clone, PartialEq, Debug)]
pub struct Run {
    /// Start by the engine's clock, unix nanoseconds.
    pub started_at_ns: u64,
    /// When it was first seen running.
    pub since: BootScopedInstant,
    /// The same on the wall clock, unix milliseconds; 0: not known.
    pub since_ms: u64,
    /// Process id.
    pub pid: u32,
    /// Address on its network.
    pub ip: Option<String>,
    /// Ports as published.
    pub ports: Vec<String>,
    /// The engine's id of the image.
    pub image_id: String,
    /// The image's stop signal.
    pub stop_signal: Option<String>,
    /// How it fares by its check, if it has one.
    pub health: Option<RunHealth>,
}

/// A tick that is only comparable within its boot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BootScopedInstant {
    /// The boot.
    pub boot: BootId,
    /// The tick within it.
    pub instant: BootInstant,
}

/// A stop asked for by bargee.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StopRequest {
    /// The container that is stopped.
    pub container: ContainerId,
    /// The run that is stopped, by its start in unix nanoseconds.
    pub started_at_ns: u64,
    /// Because it is unhealthy: a restart like that after a crash.
    pub unhealthy: bool,
}

/// How the next run of a workload is to be counted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum NextStart {
    /// No restart: the first run, an update, an operator's start, an interruption.
    #[default]
    Fresh,
    /// A restart after an exit.
    Restart,
}

/// An exit that was judged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Exit {
    /// The container that exited.
    pub container: ContainerId,
    /// The run that exited, by its start in unix nanoseconds; 0: it never ran.
    pub started_at_ns: u64,
    /// Exit code; `None`: the container vanished.
    pub code: Option<i32>,
    /// The kernel killed it for memory.
    pub oom_killed: bool,
    /// The engine's words.
    pub error: String,
    /// An interruption: counts nothing, runs again.
    pub interrupted: bool,
    /// bargee ended it, because it was unhealthy.
    pub unhealthy: bool,
    /// It ended so shortly before the agent was told to stop that it may have been interrupted by a
    /// shutdown of the device. If the next agent finds another boot, it was.
    pub maybe_shutdown: bool,
}

/// An update that failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FailedUpdate {
    /// The generation that failed.
    pub generation: u64,
    /// Why.
    pub reason: String,
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// Tries of this generation that failed.
    pub attempts: u32,
    /// Whether there is another one.
    pub retry: Retry,
    /// What it wrote last.
    pub output: FailureOutput,
}

/// Whether an update that failed is tried again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Retry {
    /// Refused as wrong: not before a newer generation.
    Never,
    /// Not before this.
    At(BootScopedInstant),
    /// It is under way.
    Now,
}
