//! Lets tests inject a failure at the point where a transaction commits.

use std::cell::RefCell;

use rusqlite::{Error, Transaction, ffi};

type CommitHook = Box<dyn FnOnce(Transaction<'_>) -> rusqlite::Result<()>>;

thread_local! {
    static NEXT_HOOK: RefCell<Option<CommitHook>> = const { RefCell::new(None) };
}

/// Finishes a transaction by running this thread's injected hook, or by committing if there is
/// none.
pub(in crate::store) fn end(transaction: Transaction<'_>) -> rusqlite::Result<()> {
    match NEXT_HOOK.take() {
        Some(hook) => hook(transaction),
        None => transaction.commit(),
    }
}

/// Makes the next transaction on this thread run `hook` instead of committing.
pub(super) fn on_next_commit(hook: impl FnOnce(Transaction<'_>) -> rusqlite::Result<()> + 'static) {
    NEXT_HOOK.set(Some(Box::new(hook)));
}

/// Returns true once the injected commit hook has run.
pub(super) fn hook_has_run() -> bool {
    NEXT_HOOK.with_borrow(Option::is_none)
}

/// Returns the error that SQLite reports when `fsync` fails.
pub(super) fn sync_failed() -> Error {
    Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_IOERR_FSYNC), None)
}
