//! Limits how many crash test cases are active at once. A case spends most of its time waiting, but
//! the rest of its work competes for few CPUs.

use std::time::Duration;

use bargee::api::wire;
use bargee::api::wire::Workload;
use parking_lot::{Condvar, Mutex};

use super::converged::{ExpectedWorkload, SystemState, until_converged};
use super::pause;

/// How often a crash test case polls the agent while the agent is only waiting for a timer. The
/// interval is long because many cases wait at the same time.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A semaphore that limits how many crash test cases do work at once. A case releases its permit
/// while it is only waiting.
#[derive(Debug)]
pub struct Permits {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    free: usize,
    /// The number of test cases that are waiting to get their concurrency permit back. These cases
    /// get a permit before any new case, so that few are left half finished.
    reacquiring: usize,
}

impl Permits {
    /// Returns a semaphore with `count` permits.
    pub const fn new(count: usize) -> Self {
        let state = State { free: count, reacquiring: 0 };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Blocks until a permit to run a crash test case is free, and takes it.
    pub fn acquire(&self) -> Permit<'_> {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.free == 0 || state.reacquiring > 0);
        state.free -= 1;
        Permit { permits: self, is_held: true }
    }
}

/// A semaphore permit that lets one crash test case do work. The permit is released on drop.
#[derive(Debug)]
pub struct Permit<'a> {
    permits: &'a Permits,
    is_held: bool,
}

impl Permit<'_> {
    /// Releases the test case's concurrency permit until it is reacquired.
    fn release(&mut self) {
        if self.is_held {
            self.is_held = false;
            self.permits.state.lock().free += 1;
            self.permits.changed.notify_all();
        }
    }

    /// Releases the test case's concurrency permit while the agent is only waiting for a timer. The
    /// agent waits 30 s for an updated container to count as stable, and 20 s for an interrupted
    /// container creation to complete. If the permit is released, sleeps for one poll interval.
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

    /// Blocks until the test case holds its concurrency permit again.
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

    /// Polls until the system has converged, like [`until_converged`], and releases the test case's
    /// concurrency permit while the agent is only waiting for a timer.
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
        // Check for convergence again, because the system may have changed while this test case
        // waited for its concurrency permit.
        until_converged(expected, capture)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.release();
    }
}
