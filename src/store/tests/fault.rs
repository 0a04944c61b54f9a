//! What may happen at the end of a transaction, for tests that say so.

use std::cell::RefCell;

use rusqlite::{Error, Transaction, ffi};

type CommitHook = Box<dyn FnOnce(Transaction<'_>) -> rusqlite::Result<()>>;

thread_local! {
    static NEXT_HOOK: RefCell<Option<CommitHook>> = const { RefCell::new(None) };
}

/// Ends a transaction: by the script of this thread if there is one, else by a commit.
pub(in crate::store) fn end(transaction: Transaction<'_>) -> rusqlite::Result<()> {
    match NEXT_HOOK.take() {
        Some(hook) => hook(transaction),
        None => transaction.commit(),
    }
}

/// The next transaction on this thread ends in `script`.
pub(super) fn on_next_commit(hook: impl FnOnce(Transaction<'_>) -> rusqlite::Result<()> + 'static) {
    NEXT_HOOK.set(Some(Box::new(hook)));
}

/// Whether the script was used.
pub(super) fn hook_has_run() -> bool {
    NEXT_HOOK.with_borrow(Option::is_none)
}

/// The answer of a disk whose sync failed.
pub(super) fn sync_failed() -> Error {
    Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_IOERR_FSYNC), None)
}
