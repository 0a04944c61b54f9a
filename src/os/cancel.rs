//! Cancellation of a blocking call from another thread.

use std::fmt;

use parking_lot::Mutex;

/// A cancellation token for one blocking call. It works whether or not the call has already
/// started.
#[derive(Default)]
pub struct Cancel(Mutex<State>);

#[derive(Default)]
enum State {
    #[default]
    Idle,
    InProgress(Box<dyn FnOnce() + Send>),
    Cancelled,
}

impl Cancel {
    /// Cancels the blocking call, which then fails immediately. Calls that start later with this
    /// token fail too.
    pub fn cancel(&self) {
        let previous = std::mem::replace(&mut *self.0.lock(), State::Cancelled);
        if let State::InProgress(abort) = previous {
            abort();
        }
    }

    /// Returns true once [`Cancel::cancel`] has been called, on any thread.
    pub fn is_cancelled(&self) -> bool {
        matches!(*self.0.lock(), State::Cancelled)
    }

    /// Registers `abort` as the callback that interrupts the blocking call that is about to start.
    /// Returns `false` if this cancellation token was already canceled, in which case the call must
    /// not start.
    pub fn begin(&self, abort: impl FnOnce() + Send + 'static) -> bool {
        let mut state = self.0.lock();
        if matches!(*state, State::Cancelled) {
            return false;
        }
        *state = State::InProgress(Box::new(abort));
        true
    }
}

impl fmt::Debug for Cancel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Cancel").field(&self.is_cancelled()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn cancel_aborts_running_call_and_rejects_later_calls() {
        let aborts = Arc::new(AtomicUsize::new(0));
        let cancel = Cancel::default();
        let count = Arc::clone(&aborts);
        assert!(cancel.begin(move || {
            count.fetch_add(1, Ordering::Relaxed);
        }));
        assert!(!cancel.is_cancelled());
        cancel.cancel();
        cancel.cancel();
        assert_eq!(aborts.load(Ordering::Relaxed), 1);
        assert!(cancel.is_cancelled() && !cancel.begin(|| {}));
    }
}
