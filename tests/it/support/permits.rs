//! Limits how many crash test cases are active at once. A case spends most of its time waiting, but
//! the rest of its work competes for few CPUs.

use std::time::Duration;

use bargee::api::wire;
use bargee::api::wire::Workload;
use parking_lot::{Condvar, Mutex};

use super::converged::{ExpectedWorkload, SystemState, until_converged};
use super::pause;

/// Poll interval of test cases that are only waiting. It is long because many of them wait at the
/// same time.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A semaphore for active test cases. A case releases its permit while it is only waiting.
#[derive(Debug)]
pub struct Permits {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    free: usize,
    /// The number of cases that are waiting to get their permit back. They take priority over new
    /// cases, so that few are left half finished.
    reacquiring: usize,
}

impl Permits {
    /// Returns a semaphore with `count` permits.
    pub const fn new(count: usize) -> Self {
        let state = State { free: count, reacquiring: 0 };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Blocks until a permit is free, and takes it.
    pub fn acquire(&self) -> Permit<'_> {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.free == 0 || state.reacquiring > 0);
        state.free -= 1;
        Permit { permits: self, is_held: true }
    }
}

/// A test case's permit to be active. Dropping it releases it.
#[derive(Debug)]
pub struct Permit<'a> {
    permits: &'a Permits,
    is_held: bool,
}

impl Permit<'_> {
    /// Releases the permit temporarily.
    fn release(&mut self) {
        if self.is_held {
            self.is_held = false;
            self.permits.state.lock().free += 1;
            self.permits.changed.notify_all();
        }
    }

    /// Releases the permit if the agent is only waiting: 30 s for an update to become stable, or 20
    /// s before it checks again for a create that may complete late. Sleeps for one poll interval
    /// if the permit is not held.
    pub fn release_if_waiting(&mut self, state: &SystemState) {
        let is_verifying_rollout =
            |workload: &Workload| workload.reason == wire::Reason::VerifyingRollout;
        let awaits_late_create = state.busy_reason.is_empty() && !state.journal.is_empty();
        if awaits_late_create || state.workloads.iter().any(is_verifying_rollout) {
            self.release();
        }
        if !self.is_held {
            pause(IDLE_POLL_INTERVAL);
        }
    }

    /// Blocks until the permit is held again.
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

    /// Polls until the system has converged, like [`until_converged`], and releases the permit
    /// while the agent is only waiting.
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
        // Check again, because the state may have changed while this case waited for its permit.
        until_converged(expected, capture)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.release();
    }
}
