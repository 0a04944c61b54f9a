//! A bound on what is done at the same time: most of what a test of a crash does is to wait, and
//! for the rest there are few processors.

use std::time::Duration;

use bargee::api::wire::Workload;
use parking_lot::{Condvar, Mutex};

use super::at_rest::{ExpectedWorkload, SystemState, until_converged};
use super::pause;

/// Between two looks of those who only wait, since many do at the same time.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Places for those who are at work. Who only waits gives up its place.
#[derive(Debug)]
pub struct Permits {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    free: usize,
    /// Those who waited and want to go on. They come first, so that few are half done.
    reacquiring: usize,
}

impl Permits {
    /// So many.
    pub const fn new(count: usize) -> Self {
        let state = State { free: count, reacquiring: 0 };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Waits for a place.
    pub fn acquire(&self) -> Permit<'_> {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.free == 0 || state.reacquiring > 0);
        state.free -= 1;
        Permit { permits: self, is_held: true }
    }
}

/// It is free again when this is dropped.
#[derive(Debug)]
pub struct Permit<'a> {
    permits: &'a Permits,
    is_held: bool,
}

impl Permit<'_> {
    /// Gives it up for the time being.
    fn release(&mut self) {
        if self.is_held {
            self.is_held = false;
            self.permits.state.lock().free += 1;
            self.permits.changed.notify_all();
        }
    }

    /// Gives it up if there is nothing to do at the moment: for 30 s until an update has proved
    /// itself, or for 20 s until what may still be made late was looked for once more. Who has none
    /// looks again a little later only.
    pub fn release_if_waiting(&mut self, state: &SystemState) {
        let is_verifying_rollout =
            |workload: &Workload| workload.state_info.contains("must run for");
        let awaits_late_create = state.busy_reason.is_empty() && !state.journal.is_empty();
        if awaits_late_create || state.workloads.iter().any(is_verifying_rollout) {
            self.release();
        }
        if !self.is_held {
            pause(IDLE_POLL_INTERVAL);
        }
    }

    /// Waits until it has one again.
    pub fn reacquire(&mut self) {
        if !self.is_held {
            let mut state = self.permits.state.lock();
            state.reacquiring += 1;
            self.permits.changed.wait_while(&mut state, |state| state.free == 0);
            state.reacquiring -= 1;
            state.free -= 1;
            self.is_held = true;
            self.permits.changed.notify_all();
        }
    }

    /// Looks until everything is at rest, as [`until_at_rest`] does.
    pub fn until_converged(
        &mut self,
        expected: &[ExpectedWorkload],
        mut capture: impl FnMut() -> Option<SystemState>,
    ) -> SystemState {
        until_converged(expected, || {
            let state = capture()?;
            self.release_if_waiting(&state);
            Some(state)
        });
        self.reacquire();
        // What was seen may be old by now.
        until_converged(expected, capture)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.release();
    }
}
