//! For whom a thread works at the moment, so that the report of an error can say it.

use std::cell::RefCell;

/// What a thread is busy with.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogContext {
    /// Who asked for it; empty: the agent itself.
    pub caller: String,
    /// What, with its number: `request 17`, `step 4`; empty: nothing of the kind.
    pub task: String,
}

thread_local! {
    static CONTEXT: RefCell<LogContext> = RefCell::default();
}

/// From now on this thread is busy with that.
pub fn set(caller: &str, task: String) {
    CONTEXT.set(LogContext { caller: caller.to_owned(), task });
}

/// What this thread is busy with.
pub fn current() -> LogContext {
    CONTEXT.try_with(|context| context.borrow().clone()).unwrap_or_default()
}
