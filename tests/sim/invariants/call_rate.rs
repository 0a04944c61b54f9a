//! Invariant: no response of the engine makes the agent call it in a hot loop.

use std::collections::VecDeque;

/// The period over which engine calls are counted.
const WINDOW_MS: u64 = 10_000;
/// The number of engine calls that the agent may make in `WINDOW_MS` on its own. A crash loop with
/// the shortest simulated backoff needs up to 300 if an old container cannot be removed.
const MAX_CALLS: usize = 400;

/// Tracks the times of the engine calls since the simulation script's last action.
#[derive(Debug, Default)]
pub struct CallRateChecker {
    calls: VecDeque<u64>,
}

impl CallRateChecker {
    /// Restarts the count of engine calls, because each action of the simulation script may rightly
    /// cause a burst of calls.
    pub fn on_action(&mut self) {
        self.calls.clear();
    }

    pub fn on_call(&mut self, now: u64) -> Option<(&'static str, String)> {
        while self.calls.front().is_some_and(|at| at + WINDOW_MS <= now) {
            self.calls.pop_front();
        }
        self.calls.push_back(now);
        (self.calls.len() > MAX_CALLS)
            .then(|| ("call-rate", format!("more than {MAX_CALLS} engine calls in {WINDOW_MS} ms")))
    }
}
