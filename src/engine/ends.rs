//! What has to be ended when the agent stops, so that whoever waits returns.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// Something that another thread may wait on.
pub trait Cancelable: Send + Sync + std::fmt::Debug {
    /// Ends it.
    fn cancel(&self);
}

/// All of them.
#[derive(Debug, Default)]
pub struct CancelSet(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    is_shut_down: bool,
    open: Vec<Weak<dyn Cancelable>>,
}

impl CancelSet {
    /// Takes one in; `false`: all is shut, and it must not be waited on.
    pub fn add<T: Cancelable + 'static>(&self, item: &Arc<T>) -> bool {
        let mut state = self.0.lock();
        if !state.is_shut_down {
            state.open.retain(|entry| entry.strong_count() > 0);
            let weak: Weak<dyn Cancelable> = Arc::<T>::downgrade(item);
            state.open.push(weak);
        }
        !state.is_shut_down
    }

    /// Ends all, for good.
    pub fn shutdown(&self) {
        let open = {
            let mut state = self.0.lock();
            state.is_shut_down = true;
            std::mem::take(&mut state.open)
        };
        for item in open.iter().filter_map(Weak::upgrade) {
            item.cancel();
        }
    }

    /// Whether all is shut.
    pub fn is_shut_down(&self) -> bool {
        self.0.lock().is_shut_down
    }
}
