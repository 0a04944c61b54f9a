//! Cancellation of a blocking call from another thread.

use std::fmt;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::eventfd::{EfdFlags, EventFd};
use parking_lot::Mutex;

use crate::limits::CLIENT_POLL_INTERVAL_MS;

/// A cancellation token for one blocking call. It works whether or not the call has already
/// started.
#[derive(Default)]
pub struct Cancel {
    state: Mutex<State>,
    /// Created by the first call to [`Cancel::poll_fd`]. Holds `None` if that failed.
    event: OnceLock<Option<EventFd>>,
    /// Created by the first call to [`Cancel::receiver`], and dropped on cancellation.
    channel: Mutex<Option<(Sender<()>, Receiver<()>)>>,
    children: Mutex<Vec<Weak<Cancel>>>,
}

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
        let previous = std::mem::replace(&mut *self.state.lock(), State::Cancelled);
        self.signal_event();
        self.channel.lock().take();
        if let State::InProgress(abort) = previous {
            abort();
        }
        let children = std::mem::take(&mut *self.children.lock());
        children.iter().filter_map(Weak::upgrade).for_each(|child| child.cancel());
    }

    /// Returns a token that is canceled together with this one. It has its own callback, which
    /// later calls to [`Cancel::begin`] on this token do not replace.
    pub fn child(&self) -> Arc<Self> {
        let child = Arc::new(Self::default());
        let mut children = self.children.lock();
        children.retain(|child| child.strong_count() > 0);
        children.push(Arc::downgrade(&child));
        if self.is_cancelled() {
            child.cancel();
        }
        child
    }

    /// Waits for `duration`. Returns false, without waiting further, once this token is canceled.
    pub fn sleep(&self, duration: Duration) -> bool {
        if !duration.is_zero() {
            let _ = self.receiver().recv_timeout(duration);
        }
        !self.is_cancelled()
    }

    /// Returns true once [`Cancel::cancel`] has been called, on any thread.
    pub fn is_cancelled(&self) -> bool {
        matches!(*self.state.lock(), State::Cancelled)
    }

    /// Registers `abort` as the callback that interrupts the blocking call that is about to start.
    /// Returns `false` if this cancellation token was already canceled, in which case the call must
    /// not start.
    pub fn begin(&self, abort: impl FnOnce() + Send + 'static) -> bool {
        let mut state = self.state.lock();
        if matches!(*state, State::Cancelled) {
            return false;
        }
        *state = State::InProgress(Box::new(abort));
        true
    }

    /// Returns a channel for `select!` that disconnects once this token has been canceled.
    pub fn receiver(&self) -> Receiver<()> {
        let mut channel = self.channel.lock();
        if self.is_cancelled() {
            return bounded(0).1;
        }
        channel.get_or_insert_with(|| bounded(0)).1.clone()
    }

    /// Returns a file descriptor that is readable once this token has been canceled, or `None` if
    /// no descriptor could be allocated. The descriptor stays open until the token is dropped.
    pub fn poll_fd(&self) -> Option<BorrowedFd<'_>> {
        let flags = EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK;
        let event = self.event.get_or_init(|| EventFd::from_flags(flags).ok()).as_ref()?;
        if self.is_cancelled() {
            self.signal_event();
        }
        Some(event.as_fd())
    }

    /// Waits until one of `sources` is readable or closed, this token is canceled, or `timeout` has
    /// passed. May return earlier, so the caller must check what has happened.
    pub fn wait_readable(&self, sources: &[BorrowedFd<'_>], mut timeout: Duration) {
        let mut fds: Vec<_> =
            sources.iter().map(|fd| PollFd::new(*fd, PollFlags::POLLIN)).collect();
        match self.poll_fd() {
            Some(fd) => fds.push(PollFd::new(fd, PollFlags::POLLIN)),
            None => timeout = timeout.min(Duration::from_millis(CLIENT_POLL_INTERVAL_MS)),
        }
        // A failed or interrupted poll is an early return.
        let _ = poll(&mut fds, PollTimeout::try_from(timeout).unwrap_or(PollTimeout::MAX));
    }

    fn signal_event(&self) {
        if let Some(Some(event)) = self.event.get() {
            // The write fails only if the counter is full, and then the eventfd is readable anyway.
            let _ = event.write(1);
        }
    }
}

impl fmt::Debug for Cancel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Cancel").field(&self.is_cancelled()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn poll_fd_is_readable_once_canceled_even_if_created_later() {
        let is_readable = |fd: BorrowedFd<'_>| {
            poll(&mut [PollFd::new(fd, PollFlags::POLLIN)], PollTimeout::ZERO) == Ok(1)
        };
        let (early, late) = (Cancel::default(), Cancel::default());
        let fd = early.poll_fd().unwrap();
        assert!(!is_readable(fd));
        early.cancel();
        late.cancel();
        assert!(is_readable(fd));
        assert!(is_readable(late.poll_fd().unwrap()));
    }

    #[test]
    fn receiver_disconnects_once_canceled_even_if_created_later() {
        let cancel = Cancel::default();
        let early = cancel.receiver();
        assert!(early.try_recv().unwrap_err().is_empty());
        cancel.cancel();
        assert!(early.try_recv().unwrap_err().is_disconnected());
        assert!(cancel.receiver().try_recv().unwrap_err().is_disconnected());
    }

    #[test]
    fn child_is_canceled_with_its_parent_even_if_created_later() {
        let parent = Cancel::default();
        let early = parent.child();
        assert!(parent.begin(|| {}) && early.sleep(Duration::ZERO));
        parent.cancel();
        assert!(!early.sleep(Duration::from_secs(3_600)) && parent.child().is_cancelled());
    }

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
