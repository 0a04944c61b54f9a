//! [`Timing`] groups the agent's intervals and grace periods that tests need to change.
//!
//! The agent always runs with [`Timing::DEFAULT`]. Only debug builds with the `testkit` feature
//! accept other values, so that a test of a 2-minute grace period does not take 2 minutes.
//!
//! Timeouts for local I/O are not included, because the engine and the disk are no faster in a
//! test. Neither are periods that are only tested with a simulated clock. Both are in `limits`.

use super::time::Millis;
use crate::domain::ids::BootId;
use crate::domain::runtime::Capabilities;
use crate::domain::time::Now;
use crate::limits;

/// How long the agent waits before it polls, writes or acts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timing {
    /// How long a container must run, or be healthy, to complete an update and reset its backoff.
    pub stable: Millis,
    /// Interval between two comparisons of all workloads with the engine's container list.
    pub full_compare: Millis,
    /// Interval between attempts while the engine, its event stream or the store is failing.
    /// Also the first delay before a failed webhook request is retried.
    pub retry: Millis,
    /// Grace period before the agent removes a container that it created and no workload owns.
    pub orphan: Millis,
    /// Delay before the agent checks once more whether the engine has completed an interrupted
    /// container create.
    pub late_create: Millis,
    /// Minimum interval between writes of observed state. Desired state is written immediately.
    pub row_write: Millis,
    /// An exit at most this long before the agent's SIGTERM counts as part of a system shutdown.
    pub shutdown_exit: Millis,
    /// Interval between two samples of CPU and memory usage.
    pub stats: Millis,
    /// Interval between two sends of the metrics to statsd.
    pub statsd: Millis,
    /// How long disk pressure must last, or a node must be down, before its alert fires.
    pub alert_pending: Millis,
    /// How long a problem must be absent before its alert is resolved.
    pub alert_resolve: Millis,
    /// How long a notification waits for others to share its webhook request.
    pub alert_group: Millis,
    /// How long an image pull may make no progress before the agent cancels it.
    pub pull_stall: Millis,
    /// How long an engine migration waits for the old engine when that is unreachable.
    pub old_engine_wait: Millis,
    /// Interval between attempts to remove containers from the old engine after a migration.
    pub old_engine_cleanup: Millis,
    /// How long a message or deadline may wait for the monitor thread before `/health/live` fails,
    /// and how long a pool of threads may make no progress before `WorkersStalled` is set.
    pub monitor_stall: Millis,
    /// How long the monitor thread may take to handle one event before it logs a warning.
    pub slow_event: Millis,
    /// Timeout for one request to the ioFog Controller.
    pub controller_request: Millis,
    /// The real duration of one second on the clock that times the synchronization with an ioFog
    /// Controller. Tests shorten it to speed up all polls and status reports, including intervals
    /// that the Controller sets in whole seconds.
    pub controller_second: Millis,
}

impl Timing {
    /// The intervals and timeouts that a release build of the agent uses.
    pub const DEFAULT: Self = Self {
        stable: Millis(limits::MIN_STABLE_MS),
        full_compare: Millis(limits::FULL_COMPARE_MS),
        retry: Millis(limits::ENGINE_POLL_INTERVAL_MS),
        orphan: Millis(limits::ORPHAN_GRACE_MS),
        late_create: Millis(limits::LATE_CREATE_MS),
        row_write: Millis(limits::ROW_WRITE_INTERVAL_MS),
        shutdown_exit: Millis(limits::SHUTDOWN_EXIT_MS),
        stats: Millis(limits::STATS_INTERVAL_MS),
        statsd: Millis(limits::STATSD_MS),
        alert_pending: Millis(limits::ALERT_PENDING_MS),
        alert_resolve: Millis(limits::ALERT_RESOLVE_MS),
        alert_group: Millis(limits::ALERT_GROUP_MS),
        pull_stall: Millis(limits::PULL_STALL_MS),
        old_engine_wait: Millis(limits::OLD_ENGINE_WAIT_MS),
        old_engine_cleanup: Millis(limits::OLD_ENGINE_POLL_INTERVAL_MS),
        monitor_stall: Millis(limits::MONITOR_STALL_MS),
        slow_event: Millis(limits::SLOW_BATCH_WARN_MS),
        controller_request: Millis(limits::CONTROLLER_REQUEST_TIMEOUT_MS),
        controller_second: Millis::seconds(1),
    };

    /// Returns how long the agent buffers a workload's state transitions before it writes them in a
    /// commit of their own. This is longer than `row_write`, the interval for writing observed
    /// state, so that both usually share one disk sync.
    pub const fn transition_write(&self) -> Millis {
        Millis(self.row_write.0 + self.row_write.0 / 5)
    }
}

/// The inputs that every state transition may read: the time, the boot ID, the configured intervals
/// and the engine's capabilities.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The boot clock and wall clock, read before the current batch of events.
    pub now: Now,
    /// ID of the current boot.
    pub boot: &'a BootId,
    /// The configurable intervals and timeouts of the reconciler.
    pub timing: &'a Timing,
    /// How the connected engine differs from Docker.
    pub engine: Capabilities,
}
