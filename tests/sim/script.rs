//! The script of a simulation: a list of actions, each with a delay after the previous one. The
//! script holds everything that was generated from the seed, so it can be shrunk and pasted into a
//! regression test.

use std::fmt;

use bargee::domain::runtime::EngineErrorKind;
use bargee::domain::spec::{Condition, OnUpdate};

/// The complete input of one simulation.
#[derive(Clone, Debug)]
pub struct Script {
    /// The seed for the random latencies during the simulation.
    pub seed: u64,
    pub engine: EngineProfile,
    /// The maximum normal latency of an engine call, a commit or an event, in milliseconds.
    pub max_latency_ms: u64,
    pub actions: Vec<(u64, Action)>,
}

/// The kind of container engine that is simulated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EngineProfile {
    Docker,
    LiveRestore,
    Podman,
    Cri,
}

/// One step of a simulation script: a user request, a process event or an injected fault.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    /// Applies these test workloads. `prune` and `start` are the flags of `bargee deploy`.
    Apply {
        workloads: Vec<TestWorkload>,
        prune: bool,
        start: bool,
    },
    /// From now on, each deploy that does not prune has the flag `--atomic`.
    DeployAtomically,
    /// Applies the last manifest of the test workload with this number again.
    Reapply(u8),
    /// Requests an action, such as stop or restart, on the test workload with this number.
    Request(u8, UserAction),
    /// Requests an action, such as stop or remove, on the test workload with this number and on all
    /// its dependents.
    Cascade(u8, UserAction),
    ReplayJournal,
    /// Asks the agent to drop the entry at this index from its journal of pending operations.
    DropEntry(u8),
    Confirm,
    /// Pauses reconciliation for this many milliseconds.
    Quiesce(u64),
    Resume,
    /// Replaces the contents of the manifests directory with these numbered files.
    Files(Vec<(u8, ManifestFile)>),
    /// Removes the directory of manifest files that the simulated agent watches.
    NoDirectory,

    /// The process of the n-th running container exits with this code.
    Exit(u8, i32),
    /// The process of the n-th running container disappears without the engine noticing.
    LoseProcess(u8),
    /// The n-th running container that has a health check becomes healthy (`true`) or unhealthy.
    Health(u8, bool),
    /// The n-th running container ignores all signals, even SIGKILL, for this many milliseconds.
    IgnoreSignals(u8, u64),

    External(ExternalChange, u8),
    /// The n-th application network is removed outside the agent.
    RemoveNetwork(u8),
    /// The n-th image is removed outside the agent.
    RemoveImage(u8),
    /// The user pulls the n-th test image with `bargee image pull`.
    PullImage(u8),
    /// The usage of the engine's disk becomes this many percent.
    FillDisk(u8),
    /// Mounts (`true`) or unmounts the host disk that some workloads need for a bind mount.
    MountDisk(bool),

    KillEngine,
    /// The engine stops and comes back with a different data root: an empty one the first time, and
    /// the previous one after that.
    SwapDataRoot,
    StartEngine,
    /// Injects a fault into an engine call of this kind, after letting this many such calls pass.
    InjectFault(CallKind, u8, CallFault),
    /// Every engine call of this kind fails with this error for this many milliseconds.
    FailCalls(CallKind, EngineErrorKind, u64),
    CloseStream,
    /// The engine's event stream stays open but delivers no more events.
    SilenceStream,
    /// This many of the next engine events are dropped.
    DropEvents(u8),
    /// This many of the next engine events are delivered twice.
    DuplicateEvents(u8),
    /// Engine events are delayed by this many milliseconds from now on.
    DelayEvents(u64),
    /// This many of the next container lists each omit one container.
    IncompleteLists(u8),
    /// Every attempt to remove the n-th container fails from now on.
    BlockRemoval(u8),

    StoreFails(FailingWrites),
    /// The store completes no commit for this many milliseconds.
    StallStore(u64),
    /// Injects a fault into a store commit, after letting this many commits pass.
    FailCommit(u8, CommitFault),

    /// Kills the agent and starts a new one. `commit_durable` says whether a commit in progress
    /// becomes durable.
    KillAgent {
        commit_durable: bool,
        restart_delay_ms: u64,
    },
    /// Kills the agent just before or after its n-th outgoing engine call or commit from now, and
    /// starts a new one this many milliseconds later.
    CrashPoint(u8, Side, u64),
    /// Stops the agent gracefully and starts a new one this many milliseconds later.
    StopAgent(u64),
    /// Makes the agent stop its workloads and exit, and starts a new agent this many milliseconds
    /// later.
    Drain(u64),
    /// Cuts the power. `commit_durable` says whether a commit in progress becomes durable. The
    /// delays say when the agent and the engine start after the reboot.
    PowerCut {
        commit_durable: bool,
        agent_delay_ms: u64,
        engine_delay_ms: u64,
    },
    /// The wall clock jumps by this many seconds.
    WallClockJump(i64),
}

impl Action {
    /// Returns an action that applies `workloads` without the `prune` and `start` flags.
    pub fn apply(workloads: Vec<TestWorkload>) -> Self {
        Self::Apply { workloads, prune: false, start: false }
    }

    /// Returns true if the action applies a workload that has dependencies.
    pub fn has_dependencies(&self) -> bool {
        let any_dependency = |workloads: &Vec<TestWorkload>| {
            workloads.iter().any(|workload| workload.depends_on != DEFAULTS.depends_on)
        };
        match self {
            Self::Apply { workloads, .. } => any_dependency(workloads),
            Self::Files(files) => files.iter().any(|(_, file)| match file {
                ManifestFile::Valid(workloads) => any_dependency(workloads),
                _ => false,
            }),
            _ => false,
        }
    }

    /// Returns true if the action delays or disrupts engine events, engine calls, store commits or
    /// reconciliation. The invariant checkers then allow the agent more time to react to a change.
    pub fn can_delay_agent(&self) -> bool {
        use Action::*;
        let delays_events = matches!(
            self,
            LoseProcess(_)
                | IgnoreSignals(..)
                | SilenceStream
                | CloseStream
                | DropEvents(_)
                | DelayEvents(_)
        );
        let delays_calls =
            matches!(self, IncompleteLists(_) | StallStore(_) | InjectFault(..) | StoreFails(_));
        delays_events || delays_calls || matches!(self, FailCalls(..) | FailCommit(..) | Quiesce(_))
    }
}

/// A compact description of a workload, from which the simulator builds its manifest.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TestWorkload {
    pub key: u8,
    pub image: Image,
    pub version: u8,
    pub policy: Policy,
    /// If true, the agent stops restarting the workload when it is crash-looping.
    pub give_up: bool,
    /// If true, the workload's restart delays are only tenths of a second.
    pub fast_restart: bool,
    /// The value of the test workload's metadata label, which also selects its resource limits.
    /// Both can change without a new container.
    pub label: u8,
    pub pull: TestPullPolicy,
    /// If true, the workload bind-mounts a host disk that must be mounted.
    pub needs_disk: bool,
    pub schedule: u8,
    /// If true, the workload runs again after each boot even if it has already succeeded.
    pub rerun: bool,
    pub check: CheckMode,
    pub depends_on: TestDependencies,
    /// The host port that the workload publishes, or 0 for none.
    pub port: u16,
    /// If true, the workload has a tmpfs, so each restart needs a new container.
    pub tmpfs: bool,
    /// If true, the workload has the update strategy `remove-first`.
    pub remove_first: bool,
    /// If true, the workload has `update.onFailure: keep` and a short `update.verifyFor`.
    pub keeps_updates: bool,
}

/// The dependencies of a test workload; there are at most two.
pub type TestDependencies = [Option<TestDependency>; 2];

/// A dependency of a test workload: the other workload's number, the condition that it must reach,
/// and what happens when it is updated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TestDependency(pub u8, pub Condition, pub OnUpdate);

impl fmt::Debug for TestDependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(key, condition, on_update) = self;
        write!(f, "TestDependency({key}, Condition::{condition:?}, OnUpdate::{on_update:?})")
    }
}

/// The default values of a test workload.
pub const DEFAULTS: TestWorkload = TestWorkload {
    key: 0,
    image: Image::App,
    version: 0,
    policy: Policy::Always,
    give_up: false,
    fast_restart: false,
    label: 0,
    pull: TestPullPolicy::Missing,
    needs_disk: false,
    schedule: 0,
    rerun: false,
    check: CheckMode::Disabled,
    depends_on: [None; 2],
    port: 0,
    tmpfs: false,
    remove_first: false,
    keeps_updates: false,
};

/// Prints a Rust expression that can be pasted into a test, with only the fields that differ from
/// [`DEFAULTS`].
impl fmt::Debug for TestWorkload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TestWorkload {
            key,
            image,
            version,
            policy,
            give_up: hold,
            fast_restart: hasty,
            label,
            pull,
            ..
        } = *self;
        let TestWorkload { needs_disk: disk, schedule, rerun, check, depends_on: needs, .. } =
            *self;
        write!(f, "TestWorkload {{ key: {key}, ")?;
        let mut write_field = |differs: bool, field: String| match differs {
            true => write!(f, "{field}, "),
            false => Ok(()),
        };
        write_field(image != DEFAULTS.image, format!("image: {image:?}"))?;
        write_field(version != DEFAULTS.version, format!("version: {version}"))?;
        write_field(policy != DEFAULTS.policy, format!("policy: {policy:?}"))?;
        write_field(hold != DEFAULTS.give_up, format!("give_up: {hold}"))?;
        write_field(hasty != DEFAULTS.fast_restart, format!("fast_restart: {hasty}"))?;
        write_field(label != DEFAULTS.label, format!("label: {label}"))?;
        write_field(pull != DEFAULTS.pull, format!("pull: {pull:?}"))?;
        write_field(disk != DEFAULTS.needs_disk, format!("needs_disk: {disk}"))?;
        write_field(schedule != DEFAULTS.schedule, format!("schedule: {schedule}"))?;
        write_field(rerun != DEFAULTS.rerun, format!("rerun: {rerun}"))?;
        write_field(check != DEFAULTS.check, format!("check: CheckMode::{check:?}"))?;
        write_field(needs != DEFAULTS.depends_on, format!("depends_on: {needs:?}"))?;
        write_field(self.port != DEFAULTS.port, format!("port: {}", self.port))?;
        write_field(self.tmpfs, "tmpfs: true".to_owned())?;
        write_field(self.remove_first, "remove_first: true".to_owned())?;
        write_field(self.keeps_updates, "keeps_updates: true".to_owned())?;
        f.write_str("..DEFAULTS }")
    }
}

/// The image of a test workload, which determines how its process behaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Image {
    /// The test image's process runs until it is stopped.
    App,
    /// The test image's process runs until it is stopped, and the image comes from a different
    /// registry than the others.
    OtherRegistry,
    /// The test image's process exits with code 0 after 2.5 s.
    Job,
    /// The test image's process exits with code 1 after 0.7 s.
    Crash,
    /// The test image's process exits with code 1 immediately, before the agent can inspect it.
    InstantCrash,
    /// The test image's process exits with code 1 after 3 s.
    DelayedCrash,
    /// The test image's process exits with code 1 one second before its container would count as
    /// stable.
    AlmostStable,
    /// The container becomes unhealthy soon after each start, if it has a health check.
    Unhealthy,
    /// The test image's process takes five seconds to stop.
    SlowToStop,
    /// The test image's process ignores every signal except SIGKILL.
    IgnoresSigterm,
    /// The engine rejects every attempt to create a container from this image.
    CreateRejected,
    /// Containers of this image can be created but not started.
    Unstartable,
    /// No registry has this image.
    Unpullable,
}

/// Whether a test workload has a health check, and what the agent does when the check fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CheckMode {
    Disabled,
    Restarts,
    Reports,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    Always,
    OnFailure,
    Never,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TestPullPolicy {
    Missing,
    EachTime,
    /// The image is never pulled: the workload waits until the image is on the device.
    NeverPull,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UserAction {
    Start,
    Stop,
    Restart,
    Rebuild,
    Kill,
    Remove,
    /// Removes the workload without waiting for its dependents.
    RemoveNow,
}

/// A file in the simulated manifests directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ManifestFile {
    Changing,
    Invalid,
    Valid(Vec<TestWorkload>),
}

/// A change that a user makes to a container directly on the engine, outside the agent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExternalChange {
    RemoveContainer,
    StartContainer,
    StopContainer,
    PauseContainer,
    UnpauseContainer,
    /// Creates and starts a duplicate of a container, with its `bargee.instance` label changed to
    /// match the duplicate's own name.
    Duplicate,
    /// Creates and starts a duplicate of a container with identical labels, so its
    /// `bargee.instance` label does not match its name.
    DuplicateMisnamed,
    /// Creates a container outside the agent under the name that the agent's next container will
    /// have, which causes a name conflict.
    TakeNextName,
    /// Creates and starts a container that is labeled with an existing workload's name but with the
    /// ID of another agent's store.
    DuplicateForeign,
}

/// A kind of engine call into which a fault can be injected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallKind {
    Inspect,
    Create,
    Start,
    Signal,
    Remove,
    Network,
    List,
    Pull,
}

/// How an engine call goes wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallFault {
    /// The engine does not execute the call, which fails with this error.
    NotExecuted(EngineErrorKind),
    /// The engine executes the call, but the agent receives this error.
    ResponseLost(EngineErrorKind),
    /// The agent receives this error, but the engine still executes its call this many milliseconds
    /// later.
    ExecutedLate(EngineErrorKind, u64),
    /// The engine executes the call normally, but only after this many milliseconds.
    Delayed(u64),
    /// The engine does not execute the call, which hangs until it times out.
    Hangs,
}

/// Which commits the simulated store fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailingWrites {
    Nothing,
    Everything,
    /// All store commits fail, except those that persist a change of the desired state.
    ExceptDesiredState,
}

/// How a commit to the simulated store goes wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommitFault {
    NotWritten,
    /// The store reports the commit as failed although it is durable.
    WrittenButFailed,
}

/// Whether the agent crashes just before or just after it sends an engine call or commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    Before,
    After,
}
