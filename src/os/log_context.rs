//! Records which client and task each thread is currently working for, so that error reports can
//! include them.

use std::cell::RefCell;

/// The API client and the task that a thread is currently working for, as included in error
/// reports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogContext {
    /// The API client that requested the current work. Empty if the agent itself initiated it.
    pub caller: String,
    /// The kind and number of the current task, such as `request 17` or `step 4`. Empty if there is
    /// none.
    pub task: String,
}

thread_local! {
    static CONTEXT: RefCell<LogContext> = RefCell::default();
}

/// Sets the client and task that error reports from the current thread are attributed to.
pub fn set(caller: &str, task: String) {
    CONTEXT.set(LogContext { caller: caller.to_owned(), task });
}

/// Returns the API client and the task that error reports from the current thread are attributed
/// to.
pub fn current() -> LogContext {
    CONTEXT.try_with(|context| context.borrow().clone()).unwrap_or_default()
}
