//! For whom a thread works at the moment, so that the report of an error can say it.

use std::cell::RefCell;

/// What a thread is busy with.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Doing {
    /// Who asked for it; empty: the agent itself.
    pub caller: String,
    /// What, with its number: `request 17`, `step 4`; empty: nothing of the kind.
    pub task: String,
}

thread_local! {
    static DOING: RefCell<Doing> = RefCell::default();
}

/// From now on this thread is busy with that.
pub fn begin(caller: &str, task: String) {
    DOING.set(Doing { caller: caller.to_owned(), task });
}

/// What this thread is busy with.
pub fn now() -> Doing {
    DOING.try_with(|doing| doing.borrow().clone()).unwrap_or_default()
}
