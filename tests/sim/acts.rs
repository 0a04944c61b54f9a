//! What happens in a world: a list of acts, each a while after the one before. Everything that was
//! drawn for a world is in its script, so that a script can be made smaller, and pasted into a
//! test.

use std::fmt;

use bargee::domain::dependencies::{Condition, OnUpdate};
use bargee::domain::fault::EngineErrorKind;

/// A whole world.
#[derive(Clone, Debug)]
pub struct Script {
    /// Draws how long things take.
    pub seed: u64,
    pub engine: EngineProfile,
    /// Longest time that a call, a commit or an event takes, in milliseconds.
    pub max_latency_ms: u64,
    pub actions: Vec<(u64, Action)>,
}

/// Which engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EngineProfile {
    Docker,
    LiveRestore,
    Podman,
    Cri,
}

/// One thing that happens.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    // --- people ---
    /// Declares these, prunes, starts.
    Apply(Vec<TestWorkload>, bool, bool),
    /// Declares what was declared last under this key.
    Reapply(u8),
    Request(u8, UserAction),
    /// The same, with all that depend on it.
    Cascade(u8, UserAction),
    ReplayJournal,
    /// Drops the entry with this place in the journal.
    DropEntry(u8),
    Confirm,
    /// Reconciling is held for so many milliseconds from now on.
    Quiesce(u64),
    Resume,
    /// What is in the manifests directory from now on.
    Files(Vec<(u8, ManifestFile)>),
    /// It is not there.
    NoDirectory,

    // --- processes ---
    /// One that runs ends by itself.
    Exit(u8, i32),
    /// One that runs is gone, and the engine never hears of it.
    LoseProcess(u8),
    /// The check of one that runs and has one says that it is healthy, or that it is not.
    Health(u8, bool),
    /// One that runs hears no signal, not even SIGKILL, for so many milliseconds.
    IgnoreSignals(u8, u64),

    // --- other hands on the engine ---
    External(ExternalChange, u8),
    /// The network of an application is removed.
    RemoveNetwork(u8),
    /// An image is removed from the device.
    RemoveImage(u8),
    /// The disk that some are made with goes, or comes.
    MountDisk(bool),

    // --- the engine ---
    KillEngine,
    /// It ends, and has another disk when it is back: one with nothing on it, or the one before.
    SwapDataRoot,
    StartEngine,
    /// The next call of this kind, after so many, goes this way.
    InjectFault(CallKind, u8, CallFault),
    CloseStream,
    /// It shows nothing any more, and does not end.
    SilenceStream,
    /// So many events are lost, told twice, or come so many milliseconds late.
    DropEvents(u8),
    DuplicateEvents(u8),
    DelayEvents(u64),
    /// Listings leave out a container, so many times.
    IncompleteLists(u8),
    /// A container that cannot be removed.
    BlockRemoval(u8),

    // --- the store ---
    StoreFails(FailingWrites),
    StallStore(u64),
    /// The next commit, after so many, goes this way.
    FailCommit(u8, CommitFault),

    // --- the agent and the device ---
    /// The agent is killed; a write that is under way is durable; another one starts so many
    /// milliseconds later.
    KillAgent(bool, u64),
    /// The same when so much has left it from now on.
    CrashPoint(u8, Side, u64),
    /// The agent is told to stop.
    StopAgent(u64),
    /// The same, and it stops its workloads before that.
    Drain(u64),
    /// The power fails; a write that is under way is durable; the agent starts so many milliseconds
    /// after the device, and the engine so many.
    PowerCut(bool, u64, u64),
    /// The wall clock jumps by so many seconds.
    WallClockJump(i64),
}

impl Action {
    /// It declares that something depends on something.
    pub fn has_dependencies(&self) -> bool {
        let any_dependency = |workloads: &Vec<TestWorkload>| {
            workloads.iter().any(|workload| workload.depends_on != DEFAULTS.depends_on)
        };
        match self {
            Self::Apply(workloads, ..) => any_dependency(workloads),
            Self::Files(files) => files.iter().any(|(_, file)| match file {
                ManifestFile::Valid(workloads) => any_dependency(workloads),
                _ => false,
            }),
            _ => false,
        }
    }

    /// With it an agent may know or do something much later than usual.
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
        delays_events || delays_calls || matches!(self, FailCommit(..) | Quiesce(_))
    }
}

/// What a workload is wanted to be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TestWorkload {
    pub key: u8,
    pub image: Image,
    pub version: u8,
    pub policy: Policy,
    /// Left alone when stuck.
    pub give_up: bool,
    /// Delays of tenths of a second.
    pub fast_restart: bool,
    /// Only in the row.
    pub label: u8,
    pub pull: TestPullPolicy,
    /// Made with a disk that must be there.
    pub needs_disk: bool,
    pub schedule: u8,
    /// A job that runs again at each boot.
    pub rerun: bool,
    pub check: CheckMode,
    pub depends_on: TestDependencies,
}

/// What it depends on.
pub type TestDependencies = [Option<TestDependency>; 2];

/// The workload of this key has to come to this first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TestDependency(pub u8, pub Condition, pub OnUpdate);

impl fmt::Debug for TestDependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(key, condition, on_update) = self;
        write!(f, "TestDependency({key}, Condition::{condition:?}, OnUpdate::{on_update:?})")
    }
}

/// What a wish is where nothing else is said.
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
};

/// As it can be pasted: only what differs from [`PLAIN`].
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
        f.write_str("..DEFAULTS }")
    }
}

/// What its process does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Image {
    /// Runs.
    App,
    /// Runs, and comes from another registry.
    OtherRegistry,
    /// Ends with 0 after a while.
    Job,
    /// Ends with 1 after a while.
    Crash,
    /// Ends with 1 before anybody has looked.
    InstantCrash,
    /// Ends with 1 three seconds after each start.
    DelayedCrash,
    /// Ends with 1 a second before a run would have lasted.
    AlmostStable,
    /// Is unhealthy soon after each start, where there is a check.
    Unhealthy,
    /// Takes five seconds to stop.
    SlowToStop,
    /// Is stopped by SIGKILL alone.
    IgnoresSigterm,
    /// Cannot be made.
    CreateRejected,
    /// Cannot be started.
    Unstartable,
    /// Is in no registry.
    Unpullable,
}

/// The health check of a workload, and what follows when it is unhealthy.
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
    /// It is on the device, or waited for.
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
    /// Without waiting for those who depend on it.
    RemoveNow,
}

/// A file of the manifests directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ManifestFile {
    Changing,
    Invalid,
    Valid(Vec<TestWorkload>),
}

/// What somebody does to a container by hand.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExternalChange {
    RemoveContainer,
    StartContainer,
    StopContainer,
    PauseContainer,
    UnpauseContainer,
    /// Makes and starts one with the same labels, under the name that they say.
    Duplicate,
    /// The same under another name.
    DuplicateMisnamed,
    /// Takes the name that the next container is to have.
    TakeNextName,
    /// Makes one for another store, under the same key.
    DuplicateForeign,
}

/// A kind of call.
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

/// How a call goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallFault {
    /// Not done, and answered with this.
    NotExecuted(EngineErrorKind),
    /// Done, and answered with this.
    ResponseLost(EngineErrorKind),
    /// Answered with this, and done so many milliseconds later.
    ExecutedLate(EngineErrorKind, u64),
    /// Done and answered after so many milliseconds.
    Delayed(u64),
    /// Not done, and not answered before its time is over.
    Hangs,
}

/// What the store cannot do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailingWrites {
    Nothing,
    Everything,
    /// All but declarations.
    ExceptDesiredState,
}

/// How a commit goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommitFault {
    NotWritten,
    /// Answered as failed, and durable.
    WrittenButFailed,
}

/// On which side of what leaves it the agent dies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    Before,
    After,
}
