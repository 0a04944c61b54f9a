//! Ends a call from another thread.

use std::fmt;

use parking_lot::Mutex;

/// Ends one call, whether it began already or not.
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
    /// Ends the call, which answers with a failure at once. Calls that begin later fail too.
    pub fn cancel(&self) {
        let previous = std::mem::replace(&mut *self.0.lock(), State::Cancelled);
        if let State::InProgress(abort) = previous {
            abort();
        }
    }

    /// Whether it was cancelled.
    pub fn is_cancelled(&self) -> bool {
        matches!(*self.0.lock(), State::Cancelled)
    }

    /// The call begins, and `end` will end it; `false`: it was cancelled before.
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
