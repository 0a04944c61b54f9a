//! Tracks open connections and streams so that they can all be canceled when the agent stops, which
//! unblocks the threads that wait on them.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// A connection or stream that one thread may block on and another thread can cancel.
pub trait Cancelable: Send + Sync + std::fmt::Debug {
    /// Cancels the connection or stream, so that any thread blocked on it returns.
    fn cancel(&self);
}

/// A set of connections and streams that are canceled together at shutdown. It holds only weak
/// references to them.
#[derive(Debug, Default)]
pub struct CancelSet(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    is_shut_down: bool,
    open: Vec<Weak<dyn Cancelable>>,
}

impl CancelSet {
    /// Registers a connection or stream for cancellation. Returns false if the set has already been
    /// shut down, in which case the caller must not block on `item`.
    pub fn add<T: Cancelable + 'static>(&self, item: &Arc<T>) -> bool {
        let mut state = self.0.lock();
        if !state.is_shut_down {
            state.open.retain(|entry| entry.strong_count() > 0);
            let weak: Weak<dyn Cancelable> = Arc::<T>::downgrade(item);
            state.open.push(weak);
        }
        !state.is_shut_down
    }

    /// Cancels every registered connection and stream, and rejects further registrations.
    pub fn shutdown(&self) {
        let mut state = self.0.lock();
        state.is_shut_down = true;
        let open = std::mem::take(&mut state.open);
        drop(state);
        for item in open.iter().filter_map(Weak::upgrade) {
            item.cancel();
        }
    }

    pub fn is_shut_down(&self) -> bool {
        self.0.lock().is_shut_down
    }
}

/// Holds the connection of the current event stream, so that another thread can close the stream.
#[derive(Debug, Default)]
pub enum EventSlot {
    #[default]
    Empty,
    Open(Arc<dyn Cancelable>),
    /// The engine client has shut down, and no new event stream may be opened.
    ShutDown,
}

impl EventSlot {
    /// Closes the engine's current event stream and stores `next` in its place. Returns false, and
    /// changes nothing, if the engine client has shut down.
    pub fn replace(&mut self, next: Self) -> bool {
        if matches!(self, Self::ShutDown) {
            return false;
        }
        if let Self::Open(connection) = std::mem::replace(self, next) {
            connection.cancel();
        }
        true
    }
}
