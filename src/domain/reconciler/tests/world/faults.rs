//! Types that describe what a test injects: agent crashes, failed or delayed calls, concurrent
//! events, and the order in which concurrent work completes.

use crate::domain::ids::OperationId;
use crate::domain::protocol::{Event, OperationKind};
use crate::domain::runtime::EngineErrorKind;

/// The point at which the fake engine consumes an error that a test has queued. Most variants fail
/// the engine call of the same name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FaultPoint {
    List,
    Pull,
    Signal,
    RemoveNetwork,
    Resize,
    Inspect,
    Create,
    Check,
    Start,
    ReadOutput,
    Remove,
    Snapshot,
    /// Makes a container's process exit right after it starts. The kind of the error queued with
    /// this fault is ignored.
    ExitAfterStart,
    /// Makes a container's process survive one signal. The kind of the error queued with this fault
    /// is ignored.
    IgnoreSignal,
    /// Simulates a lost response: the fake engine executes the next call of any kind, but returns
    /// the queued error.
    LoseResponse,
}

impl FaultPoint {
    /// Returns the name of the engine call, as it appears in the injected error.
    pub fn name(self) -> &'static str {
        match self {
            Self::List => "list",
            Self::Pull => "pull",
            Self::Signal => "signal",
            Self::RemoveNetwork => "network",
            Self::Resize => "limit",
            Self::Inspect => "inspect",
            Self::Create => "create",
            Self::Check => "check",
            Self::Start => "start",
            Self::ReadOutput => "output",
            Self::Remove => "remove",
            Self::Snapshot => "snapshot",
            Self::ExitAfterStart => "exit after start",
            Self::IgnoreSignal => "ignore signal",
            Self::LoseResponse => "lose response",
        }
    }
}

/// Crashes the agent at its `at`-th I/O operation (a store commit or an engine call), counted from
/// 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CrashPoint {
    pub at: usize,
    pub timing: CrashTiming,
}

/// The moment of an injected agent crash, relative to the store commit or engine call that triggers
/// it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CrashTiming {
    /// The agent crashes before the store commit or engine call reaches the store or the engine.
    Before,
    /// The store commit or engine call takes effect, but the agent crashes before it receives the
    /// result.
    After,
    /// The agent crashes while an engine call or store commit is pending. The engine still executes
    /// the call afterward, but the store discards the commit.
    Deferred(Completion),
}

/// A fault for the agent's `at`-th I/O operation (a store commit or an engine call). The fault is
/// not triggered if its mode does not apply to that kind of operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InjectedFault {
    pub at: usize,
    pub mode: FaultMode,
}

/// The way in which an injected fault affects an engine call or a store commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultMode {
    /// The engine call is not executed and returns this error.
    FailWithoutEffect(EngineErrorKind),
    /// The engine call is executed but returns this error.
    FailAfterEffect(EngineErrorKind),
    /// The engine call returns this error immediately but is still executed later.
    FailThenExecute(EngineErrorKind, Completion),
    /// The engine call is executed later and returns its result only then.
    Slow(Completion),
    /// The injected fault makes a commit to the fake store fail.
    CommitFails,
    /// The injected fault delays a commit to the fake store by this many milliseconds.
    CommitStalls(u64),
}

/// An event that is injected when the agent issues its `at`-th commit or engine call. The
/// reconciler receives the event before the result of that commit or call.
#[derive(Debug)]
pub struct ConcurrentEvent {
    pub at: usize,
    pub event: Event,
}

/// The moment at which the fake engine executes an operation that it has deferred.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Completion {
    /// The delayed operation executes this many milliseconds after the fake engine accepted it.
    DelayMs(u64),
    /// The delayed operation executes right after the fake engine has served the next container
    /// list.
    NextList,
    /// The fake engine executes the delayed operation right after the next inspect call that finds
    /// no container.
    NextNotFound,
}

/// An operation that the fake engine has accepted but not executed yet.
#[derive(Clone, Debug)]
pub struct DeferredOperation {
    pub op: OperationKind,
    pub completion: ScheduledCompletion,
    /// The ID under which the engine operation's result is reported, or `None` if the agent no
    /// longer waits for it.
    pub operation_id: Option<OperationId>,
    /// If true, a delayed create call already occupies its container name, although inspect does
    /// not find the container yet.
    pub reserves_name: bool,
}

/// The moment at which the fake engine executes a delayed operation: a [`Completion`] whose
/// relative delay has been converted to milliseconds since boot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScheduledCompletion {
    At(u64),
    NextList,
    NextNotFound,
}

impl Completion {
    pub fn schedule(self, now: u64) -> ScheduledCompletion {
        match self {
            Self::DelayMs(ms) => ScheduledCompletion::At(now + ms),
            Self::NextList => ScheduledCompletion::NextList,
            Self::NextNotFound => ScheduledCompletion::NextNotFound,
        }
    }
}

/// The order in which concurrent store commits and engine calls complete in a test.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Interleaving {
    /// Commits and engine calls complete in the order in which they were sent.
    #[default]
    InOrder,
    /// The store waits until no events are pending, then writes all queued commits as one batch.
    SlowStore,
    /// The engine waits until nothing else is pending, then executes one call at a time, newest
    /// first.
    SlowEngine,
}
