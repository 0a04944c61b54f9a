//! Limits and periods of the reconciler and of its journal, which records operations so that they
//! can be finished after a crash.

/// Interval at which the reconciler compares every workload with the engine's container list.
pub const FULL_COMPARE_MS: u64 = 60_000;
/// The longest delay assumed between the engine computing the uptimes in a container list and the
/// agent reading them. A slower list can look like a container restart and cause a needless
/// inspect.
pub const LIST_LATENCY_MS: u64 = 2_000;
/// Interval for polling the engine while it is unreachable, or while its event stream is down or
/// unreliable.
pub const ENGINE_POLL_INTERVAL_MS: u64 = 5_000;
/// With `engine: auto`, how long to wait for a preferred engine to start before selecting another
/// one.
pub const ENGINE_SEARCH_MS: u64 = 60_000;
/// When the agent migrates to another container engine, how long it waits for the old engine to
/// become reachable before leaving that engine's containers behind.
pub const OLD_ENGINE_WAIT_MS: u64 = 60_000;
/// Interval between attempts to remove leftover containers from the old engine after a migration.
pub const OLD_ENGINE_POLL_INTERVAL_MS: u64 = 60_000;
/// Grace period before a container that still runs on the old engine after a migration is killed.
pub const OLD_ENGINE_STOP_GRACE_MS: u64 = 10_000;
/// Timeout for connecting to one candidate socket while detecting which container engine is
/// running.
pub const ENGINE_SEARCH_CONNECT_MS: u64 = 1_000;
/// Timeout for one query to a candidate socket while detecting which container engine is running.
pub const ENGINE_SEARCH_READ_MS: u64 = 3_000;
/// After the agent starts a container, the engine's event stream must report the start within this
/// time. Otherwise the agent considers the stream unreliable.
pub const START_EVENT_MS: u64 = 5_000;
/// How long a container must run continuously before its error message and restart backoff are
/// reset.
pub const MIN_STABLE_MS: u64 = 30_000;
/// How long the new container of an update may take to become healthy if it can write to a volume,
/// unless the manifest sets `update.progressDeadline`. Kubernetes has the same default.
pub const UPDATE_PROGRESS_DEADLINE_MS: u64 = 600_000;
/// The smallest value of `update.verifyFor` and `update.progressDeadline`.
pub const MIN_UPDATE_PERIOD_MS: u64 = 1_000;
/// How long a workload must run before its deploy has succeeded.
pub const DEPLOY_MIN_RUNNING_MS: u64 = 5_000;
/// Delays before a failed update is retried, by attempt. The last delay applies to all further
/// attempts.
pub const UPDATE_RETRY_DELAYS_MS: [u64; 5] = [300_000, 600_000, 1_200_000, 2_400_000, 3_600_000];
/// Number of output lines kept from the container of a failed update.
pub const FAILED_OUTPUT_LINES: usize = 20;
/// Maximum size of the output kept from the container of a failed update. It is stored in the
/// workload's record.
pub const FAILED_OUTPUT_BYTES: usize = 4 << 10;
/// After a failed workload update, how long the agent waits to read the failed container's output
/// before it removes the container.
pub const FAILED_OUTPUT_MS: u64 = 5_000;
/// Default initial delay of the restart backoff.
pub const RESTART_DELAY_MS: u64 = 10_000;
/// Default maximum delay of the restart backoff.
pub const RESTART_MAX_DELAY_MS: u64 = 300_000;
/// Number of restarts within `CRASH_LOOP_WINDOW_MS` at which a workload is reported as
/// `STUCK_IN_RESTART`.
pub const CRASH_LOOP_RESTARTS: usize = 10;
/// The time window in which a container's restarts count toward a crash loop. A container that runs
/// this long without exiting is no longer reported as `STUCK_IN_RESTART`.
pub const CRASH_LOOP_WINDOW_MS: u64 = 600_000;
/// Number of consecutive times that the engine may reject a container as invalid before the agent
/// stops retrying.
pub const MAX_REJECTIONS: u32 = 5;
/// Number of consecutive failures of an engine call, such as timeouts, that the agent retries
/// without a backoff and without showing them in the workload's status.
pub const TOLERATED_CALL_FAILURES: u32 = 2;
/// How long an update waits for a restart of the engine before its next failure rolls it back. The
/// minimum interval of `engineRecovery.command` is added if that command is configured.
pub const ENGINE_RESTART_WAIT_MS: u64 = 120_000;
/// How long an engine may fail calls while it shuts down, before the agent notices the outage.
pub const ENGINE_SHUTDOWN_MS: u64 = 60_000;
/// Maximum number of attempts to start a `bargee run` job that fails with transient errors.
pub const MAX_ONE_OFF_ATTEMPTS: u32 = 3;
/// How long a finished `bargee run` job is kept before it is removed automatically, so that a slow
/// client can still read its output.
pub const ONE_OFF_RETENTION_MS: u64 = 600_000;
/// Interval for retrying the automatic removal of a finished `bargee run` job, when the removal has
/// to wait for another change to be written to the database.
pub const ONE_OFF_REMOVAL_POLL_INTERVAL_MS: u64 = 1_000;
/// Interval for checking whether a missing host path has appeared.
pub const HOST_PATH_POLL_INTERVAL_MS: u64 = 5_000;
/// Interval for inspecting a container that is in a transitional state (removing or stopping).
pub const TRANSITIONAL_STATE_POLL_INTERVAL_MS: u64 = 5_000;
/// How long the agent waits for a container removal that was started outside bargee before it
/// creates a replacement. The old container is cleaned up once the engine is able to remove it.
pub const EXTERNAL_REMOVAL_TIMEOUT_MS: u64 = 60_000;
/// Interval for resending SIGKILL to a container that is still running.
pub const KILL_RETRY_MS: u64 = 10_000;
/// Default duration of `bargee quiesce`, which pauses reconciliation.
pub const DEFAULT_QUIESCE_MS: u64 = 900_000;
/// Maximum duration of `bargee quiesce`, so that a forgotten pause ends eventually.
pub const QUIESCE_MAX_MS: u64 = 24 * 3_600_000;
/// Total time that a drain, which stops all workloads, may take before the remaining containers are
/// killed.
pub const DRAIN_TIMEOUT_MS: u64 = 180_000;
/// How long a drain (stopping all workloads) waits for containers to exit after it has timed out
/// and killed them.
pub const DRAIN_KILL_MS: u64 = 5_000;
/// While stopping all workloads (a drain), the agent gives up if it is unable for this long to
/// record a container stop in its database or to send the stop to the engine.
pub const DRAIN_BLOCKED_MS: u64 = 10_000;
/// If a container exited at most this long before the agent was told to stop, the agent attributes
/// the exit to a system shutdown.
pub const SHUTDOWN_EXIT_MS: u64 = 5_000;
/// How long the agent waits for its database to record a container start before starting the
/// container anyway, so that stalled flash storage does not delay the restart of a crashed
/// container.
pub const START_COMMIT_WAIT_MS: u64 = 2_000;
/// The wall clock counts as having jumped if it drifts from the boot clock by this much.
pub const CLOCK_JUMP_MS: u64 = 30_000;
/// 2025-01-01 in Unix milliseconds. This predates bargee, so an earlier system time must be wrong.
pub const EARLIEST_PLAUSIBLE_TIME_MS: u64 = 1_735_689_600_000;
/// How long the agent waits before accepting that the container engine was replaced, when the
/// engine has none of the agent's containers. The original containers may still reappear, for
/// example if their disk is mounted late.
pub const ENGINE_REPLACED_MS: u64 = 300_000;
/// Minimum number of containers that must all have vanished for the agent to conclude that the
/// engine was replaced, although the engine's ID is unchanged. A single container may just have
/// been removed by hand.
pub const ENGINE_REPLACED_CONTAINERS: usize = 2;
/// Number of failed restarts in a row after which `restart.recreate` replaces the container.
pub const RESTARTS_BEFORE_RECREATE: u32 = 3;
/// Default minimum time between two runs of the command that restarts the engine.
pub const ENGINE_RECOVERY_INTERVAL_MS: u64 = 600_000;
/// How long the command that restarts the engine may run before it is killed.
pub const ENGINE_RECOVERY_TIMEOUT_MS: u64 = 300_000;
/// How long the reconciler waits for the result of the command that restarts the engine. It is
/// longer than the command's timeout, so it only expires if the command cannot be killed.
pub const ENGINE_RECOVERY_RESULT_WAIT_MS: u64 = ENGINE_RECOVERY_TIMEOUT_MS + 30_000;
/// Default value of `spec.schedule`, the start order.
pub const DEFAULT_SCHEDULE: u32 = 100;
/// Maximum number of concurrent container starts. Other engine calls are limited separately.
pub const MAX_CONCURRENT_STARTS: usize = 4;
/// Maximum time that workloads later in the start order (`spec.schedule`) wait for an earlier
/// workload whose container create or inspect call hangs.
pub const START_ORDER_WAIT_MS: u64 = 5_000;
/// Default interval between health probes, the same as in Docker.
pub const HEALTH_INTERVAL_MS: u64 = 30_000;
/// Default timeout of one health probe.
pub const HEALTH_TIMEOUT_MS: u64 = 30_000;
/// Default number of consecutive failed probes after which a container is unhealthy.
pub const HEALTH_RETRIES: u32 = 3;
/// Maximum size of the output kept from a failed health probe.
pub const MAX_HEALTH_MESSAGE_BYTES: usize = 256;
/// Maximum number of concurrent health probes when the agent runs the health checks.
pub const MAX_CONCURRENT_PROBES: usize = 4;
/// When only one health probe is running, how long the prober waits for its output before checking
/// for other work.
pub const SINGLE_PROBE_WAIT_MS: u64 = 500;
/// When several health probes are running, how long the prober waits for the output of each in
/// turn.
pub const CONCURRENT_PROBE_WAIT_MS: u64 = 20;
/// Maximum number of output chunks read from one health probe before its timeout is checked.
pub const MAX_PROBE_CHUNKS_PER_POLL: u32 = 64;
/// A health probe that takes this long to start counts as slow, because it delays the probes of
/// other containers.
pub const PROBE_SLOW_MS: u64 = 2_000;
/// If a health probe is slow to start, the agent pauses that container's probes for the start delay
/// multiplied by this factor. This limits one container to 10% of the probing thread's time.
pub const PROBE_COOLDOWN_FACTOR: u64 = 9;
/// Default maximum size of one container log file.
pub const LOG_FILE_BYTES: u64 = 10 << 20;
/// Default number of log files kept per container.
pub const LOG_FILES_KEPT: u32 = 3;
/// Default grace period between a container's stop signal and SIGKILL.
pub const STOP_GRACE_MS: u64 = 10_000;
/// Default time limit for the `postStart` hooks of one container start.
pub const POST_START_TIMEOUT_MS: u64 = 300_000;
/// Default time limit for the `preStop` hooks of one container stop.
pub const PRE_STOP_TIMEOUT_MS: u64 = 30_000;
/// How often the `postStart` hooks of one container start may be interrupted before they fail.
pub const MAX_HOOK_INTERRUPTIONS: u32 = 3;

/// Timeout for replaying one journal entry, that is, for finishing one operation that an agent
/// restart interrupted.
pub const REPLAY_ENTRY_MS: u64 = 32_000;
/// Maximum time that replaying the journal of unfinished operations at startup may block API
/// changes. After that, changes are accepted anyway.
pub const REPLAY_TIMEOUT_MS: u64 = 60_000;
/// If the agent was interrupted while creating a container, it checks again after this delay
/// whether the engine has created the container after all.
pub const LATE_CREATE_MS: u64 = 20_000;
/// Maximum number of concurrent engine operations on containers that belong to no workload.
pub const MAX_ORPHAN_OPERATIONS: usize = 2;
/// Grace period before an orphaned container is removed: one that is labeled with the ID of this
/// agent's store, but belongs to no stored workload.
pub const ORPHAN_GRACE_MS: u64 = 2 * FULL_COMPARE_MS;

/// Maximum time that a workload stopped for a dependency's update waits before it starts again,
/// whatever the result of the update.
pub const DEPENDENTS_WAIT_MS: u64 = 60_000;
/// Before updating a workload, the agent waits for dependent jobs (`restart.policy: on-failure`) to
/// finish. A dependent that has been running for this long is treated as a service instead, and is
/// not waited for.
pub const MAX_JOB_RUNTIME_MS: u64 = 10 * 60_000;
/// Maximum number of blocking dependents that a workload's status names. The rest are counted.
pub const MAX_BLOCKERS_LISTED: usize = 50;
/// Limit for detecting an infinite loop in the reconciler: the average number of times that each
/// workload may be reconciled in one pass over the pending workloads.
pub const MAX_PASS_ITERATIONS_PER_WORKLOAD: usize = 1_000;
/// Number of reconciler decisions, such as starting or stopping a container, that may be executed
/// for one workload in a row before an infinite loop is assumed.
pub const MAX_DECISIONS_PER_RECONCILE: usize = 8;
/// Maximum number of workloads on one device.
pub const MAX_WORKLOADS: usize = 10_000;

const _: () = assert!(RESTART_DELAY_MS <= RESTART_MAX_DELAY_MS);
const _: () = assert!(DEFAULT_QUIESCE_MS <= QUIESCE_MAX_MS);
const _: () =
    assert!(DRAIN_BLOCKED_MS > ENGINE_POLL_INTERVAL_MS && DRAIN_BLOCKED_MS < DRAIN_TIMEOUT_MS);
// With the default backoff (10, 20, 40, 80, 160, 300 s), a process that exits immediately never
// restarts often enough to count as a crash loop.
const _: () = assert!(RESTART_DELAY_MS * 31 + RESTART_MAX_DELAY_MS > CRASH_LOOP_WINDOW_MS);
const _: () = assert!(MIN_STABLE_MS < CRASH_LOOP_WINDOW_MS);
const _: () = assert!(ENGINE_POLL_INTERVAL_MS < FULL_COMPARE_MS);
