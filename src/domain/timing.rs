//! The policy periods that tests need to change, as one value.
//!
//! The agent always runs with [`Timing::DEFAULT`]. Only debug builds with the `testkit` feature
//! accept other values, so that a test of a 2-minute grace period does not take 2 minutes.
//!
//! Timeouts for I/O are not part of this value, because the engine and the disk are no faster in a
//! test. Neither are periods that are only tested with a simulated clock. Both are in `limits`.

use super::time::Span;
use crate::limits;

/// How long the agent waits before it polls, writes or acts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timing {
    /// How long a container must run, or be healthy, to complete an update and reset its backoff.
    pub stable: Span,
    /// Interval between two full compares of all workloads with the engine's container list.
    pub full_compare: Span,
    /// Interval between attempts while the engine, its event stream or the store is failing.
    pub retry: Span,
    /// Grace period before the agent removes a container that it created and no workload owns.
    pub orphan: Span,
    /// Delay before the agent checks once more whether an interrupted create has completed.
    pub late_create: Span,
    /// Minimum interval between writes of observed state. Desired state is written immediately.
    pub row_write: Span,
    /// An exit at most this long before the agent's SIGTERM counts as part of a system shutdown.
    pub shutdown_exit: Span,
    /// Interval between two samples of CPU and memory usage.
    pub stats: Span,
    /// Interval between two sends of the metrics to statsd.
    pub statsd: Span,
    /// How long a pull may make no progress before it is canceled for the first time.
    pub pull_stall: Span,
    /// How long an engine migration waits for the old engine when that is unreachable.
    pub old_engine_wait: Span,
    /// Interval between attempts to remove containers from the old engine after a migration.
    pub old_engine_cleanup: Span,
}

impl Timing {
    /// The periods of a shipped binary.
    pub const DEFAULT: Self = Self {
        stable: Span(limits::STABLE_MS),
        full_compare: Span(limits::FULL_COMPARE_MS),
        retry: Span(limits::ENGINE_LOOK_MS),
        orphan: Span(limits::ORPHAN_MS),
        late_create: Span(limits::LATE_CREATE_MS),
        row_write: Span(limits::ROW_WRITE_MS),
        shutdown_exit: Span(limits::SHUTDOWN_EXIT_MS),
        stats: Span(limits::STATS_MS),
        statsd: Span(limits::STATSD_MS),
        pull_stall: Span(limits::PULL_STALL_MS),
        old_engine_wait: Span(limits::ENGINE_LEFT_MS),
        old_engine_cleanup: Span(limits::ENGINE_LEFT_LOOK_MS),
    };

    /// Returns how long state transitions wait for another commit before they are written alone.
    /// This is longer than `row_write`, so they usually share a sync with the observed state.
    pub const fn transition_write(&self) -> Span {
        Span(self.row_write.0 + self.row_write.0 / 5)
    }
}
