//! When the agent dies, what else goes wrong at a certain moment, and in what order things that are
//! under way at the same time come about.

use crate::domain::effect::{OperationId, OperationKind};
use crate::domain::event::Event;
use crate::domain::fault::EngineErrorKind;

/// The agent dies at the `at`-th thing that leaves it, counted from 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CrashPoint {
    pub at: usize,
    pub timing: CrashTiming,
}

/// On which side of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CrashTiming {
    /// Before it reaches the store or the engine.
    Before,
    /// After it was done, and before the agent hears of it.
    After,
    /// The engine has taken it and does it only later; a commit is not written.
    Deferred(Completion),
}

/// The `at`-th thing that leaves the agent does not go as usual, if it is one of those that can go
/// this way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InjectedFault {
    pub at: usize,
    pub mode: FaultMode,
}

/// How a call of the engine, or a commit, goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultMode {
    /// A call is not done, and answered with this.
    FailWithoutEffect(EngineErrorKind),
    /// A call is done, and answered with this.
    FailAfterEffect(EngineErrorKind),
    /// A call is answered with this, and done later.
    FailThenExecute(EngineErrorKind, Completion),
    /// A call is done later, and answered then.
    Slow(Completion),
    /// A commit fails.
    CommitFails,
    /// A commit takes so many milliseconds.
    CommitStalls(u64),
}

/// Happens when the `at`-th thing leaves the agent, and is heard of before its answer.
#[derive(Debug)]
pub struct ConcurrentEvent {
    pub at: usize,
    pub event: Event,
}

/// When something that the engine took on is done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Completion {
    /// So many milliseconds after it was taken.
    AfterMs(u64),
    /// After the next listing that is answered.
    AfterList,
    /// After the next look that found no such container.
    AfterNotFound,
}

/// Something that the engine took on and has not done.
#[derive(Clone, Debug)]
pub struct DeferredOperation {
    pub op: OperationKind,
    pub completion: ScheduledCompletion,
    /// Who waits for the answer.
    pub operation_id: Option<OperationId>,
    /// Its name is taken already, though nothing is there to be looked at.
    pub reserves_name: bool,
}

/// [`Due`], with its time on the clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScheduledCompletion {
    At(u64),
    AfterList,
    AfterNotFound,
}

impl Completion {
    pub fn schedule(self, now: u64) -> ScheduledCompletion {
        match self {
            Self::AfterMs(ms) => ScheduledCompletion::At(now + ms),
            Self::AfterList => ScheduledCompletion::AfterList,
            Self::AfterNotFound => ScheduledCompletion::AfterNotFound,
        }
    }
}

/// What comes first of what is under way at the same time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Interleaving {
    /// Everything in the order in which it was sent.
    #[default]
    InOrder,
    /// The store waits until there is nothing else, and takes all that waits in one transaction.
    SlowStore,
    /// The engine waits until there is nothing else, and takes one call at a time, the last first.
    SlowEngine,
}
