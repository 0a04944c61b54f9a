//! All limits, intervals and timeouts in one place, with compile-time checks of the relations
//! between them.
//!
//! Names end in their unit: `_MS` for milliseconds and `_BYTES` for bytes. A name without a unit is
//! a count. The limits of the API and of telemetry are in a submodule and are re-exported here.
//!
//! Some periods here are only the defaults of `domain::timing::Timing`, which tests can change.
//! Product code must use the `Timing` field instead of such a constant.

mod api;

pub use api::*;

// --- reconciliation ---

/// Interval between full compares, which check every workload against the engine's container list.
pub const FULL_COMPARE_MS: u64 = 60_000;
/// Interval for polling the engine while it is unreachable, or while its event stream is down or
/// unreliable.
pub const ENGINE_POLL_INTERVAL_MS: u64 = 5_000;
/// With `engine: auto`, how long to wait for a preferred engine to start before selecting another
/// one.
pub const ENGINE_SEARCH_MS: u64 = 60_000;
/// How long an engine migration waits for an unreachable old engine before it abandons that
/// engine's containers.
pub const OLD_ENGINE_WAIT_MS: u64 = 60_000;
/// Interval between attempts to remove leftover containers from the old engine after a migration.
pub const OLD_ENGINE_POLL_INTERVAL_MS: u64 = 60_000;
/// Grace period before a container that still runs on the old engine after a migration is killed.
pub const OLD_ENGINE_STOP_GRACE_MS: u64 = 10_000;
/// Maximum number of sockets that `engineUrl` may list for engine detection.
pub const MAX_ENGINE_SOCKETS: usize = 8;
/// Timeout for connecting to one socket during engine detection.
pub const ENGINE_SEARCH_CONNECT_MS: u64 = 1_000;
/// Timeout for one query to a socket during engine detection.
pub const ENGINE_SEARCH_READ_MS: u64 = 3_000;
/// If a container start by the agent does not appear on the event stream within this time, the
/// stream is considered unreliable.
pub const START_EVENT_MS: u64 = 5_000;
/// How long a container must run continuously before its error message and restart backoff are
/// reset.
pub const MIN_STABLE_MS: u64 = 30_000;
/// Delays before a failed update is retried, by attempt. The last delay applies to all further
/// attempts.
pub const UPDATE_RETRY_DELAYS_MS: [u64; 5] = [300_000, 600_000, 1_200_000, 2_400_000, 3_600_000];
/// Number of output lines kept from the container of a failed update.
pub const FAILED_OUTPUT_LINES: usize = 20;
/// Maximum size of the output kept from the container of a failed update. It is stored in the
/// workload's record.
pub const FAILED_OUTPUT_BYTES: usize = 4 << 10;
/// How long the removal of a failed update's container waits for its output to be read.
pub const FAILED_OUTPUT_MS: u64 = 5_000;
/// Default initial delay of the restart backoff.
pub const RESTART_DELAY_MS: u64 = 10_000;
/// Default maximum delay of the restart backoff.
pub const RESTART_MAX_DELAY_MS: u64 = 300_000;
/// Number of restarts within `CRASH_LOOP_WINDOW_MS` at which a workload is reported as
/// `STUCK_IN_RESTART`.
pub const CRASH_LOOP_RESTARTS: usize = 10;
/// The window in which restarts count toward a crash loop. Running continuously for this long also
/// ends `STUCK_IN_RESTART`.
pub const CRASH_LOOP_WINDOW_MS: u64 = 600_000;
/// Number of consecutive times that the engine may reject a container as invalid before the agent
/// stops retrying.
pub const MAX_REJECTIONS: u32 = 5;
/// Maximum number of attempts to start a `bargee run` job that fails with transient errors.
pub const MAX_ONE_OFF_ATTEMPTS: u32 = 3;
/// How long a finished `bargee run` job is kept before it is removed automatically, so that a slow
/// client can still read its output.
pub const ONE_OFF_RETENTION_MS: u64 = 600_000;
/// Interval for retrying the automatic removal of a `bargee run` job while another change is being
/// committed.
pub const ONE_OFF_REMOVAL_POLL_INTERVAL_MS: u64 = 1_000;
/// Interval for checking whether a missing host path has appeared.
pub const HOST_PATH_POLL_INTERVAL_MS: u64 = 5_000;
/// Interval for inspecting a container that is in a transitional state (removing or stopping).
pub const TRANSITIONAL_STATE_POLL_INTERVAL_MS: u64 = 5_000;
/// A container whose external removal has taken this long is replaced. Its remains are removed once
/// the engine is able to.
pub const EXTERNAL_REMOVAL_TIMEOUT_MS: u64 = 60_000;
/// Interval for resending SIGKILL to a container that is still running.
pub const KILL_RETRY_MS: u64 = 10_000;
/// Default duration of `bargee quiesce`, which pauses reconciliation.
pub const QUIESCE_MS: u64 = 900_000;
/// Maximum duration of `bargee quiesce`, so that a forgotten pause ends eventually.
pub const QUIESCE_MAX_MS: u64 = 24 * 3_600_000;
/// Total time that a drain may take before the remaining containers are killed.
pub const DRAIN_MS: u64 = 180_000;
/// How long a drain that timed out waits for the killed containers to exit.
pub const DRAIN_KILL_MS: u64 = 5_000;
/// A drain gives up after being unable to record or send a stop for this long.
pub const DRAIN_BLOCKED_MS: u64 = 10_000;
/// A container exit at most this long before the agent is told to stop counts as part of a system
/// shutdown.
pub const SHUTDOWN_EXIT_MS: u64 = 5_000;
/// How long a container start waits for its store commit before it proceeds anyway, so that stalled
/// flash storage does not delay a restart after a crash.
pub const START_COMMIT_WAIT_MS: u64 = 2_000;

/// The wall clock counts as having jumped if it drifts from the boot clock by this much.
pub const CLOCK_JUMP_MS: u64 = 30_000;
/// When the engine has none of the agent's containers, how long to wait for the original engine to
/// return, for example because its disk is mounted late.
pub const ENGINE_REPLACED_MS: u64 = 300_000;
/// If all containers are missing and there were at least this many, the engine counts as replaced
/// even if its ID is unchanged. A single container may just have been removed by hand.
pub const ENGINE_REPLACED_CONTAINERS: usize = 2;

/// Default value of `spec.schedule`, the start order.
pub const DEFAULT_SCHEDULE: u32 = 100;
/// Maximum value of `spec.schedule`.
pub const SCHEDULE_MAX: u32 = 1_000_000;
/// Maximum number of concurrent container starts. Other engine calls are limited separately.
pub const MAX_CONCURRENT_STARTS: usize = 4;
/// How long one hanging create or inspect delays the starts of workloads with a higher `schedule`.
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
/// After a probe is slow to start, its container is skipped for this multiple of the delay. This
/// limits it to 10% of the prober's time.
pub const PROBE_COOLDOWN_FACTOR: u64 = 9;

/// Default maximum size of one container log file.
pub const LOG_FILE_BYTES: u64 = 10 << 20;
/// Default number of log files kept per container.
pub const LOG_FILES_KEPT: u32 = 3;
/// Default grace period between a container's stop signal and SIGKILL.
pub const STOP_GRACE_MS: u64 = 10_000;

// --- journal ---

/// Timeout for replaying one journal entry.
pub const REPLAY_ENTRY_MS: u64 = 32_000;
/// Maximum time that the journal replay at startup may block changes. After that, changes are
/// accepted anyway.
pub const REPLAY_MS: u64 = 60_000;
/// Delay before the agent checks once more whether an interrupted create has produced a container.
pub const LATE_CREATE_MS: u64 = 20_000;
/// Maximum number of concurrent engine operations on containers that belong to no workload.
pub const MAX_ORPHAN_OPERATIONS: usize = 2;
/// Grace period before a container that was created with this store, but is in no workload's
/// record, is removed.
pub const ORPHAN_MS: u64 = 2 * FULL_COMPARE_MS;

// --- store -------------------------------------------------------------------------------------

/// Minimum interval between writes of counters and observed state. Desired state is written
/// immediately.
pub const ROW_WRITE_MS: u64 = 5_000;
/// Size of SQLite's page cache in KiB. A larger cache uses more memory and is no faster for a
/// database this small.
pub const STORE_CACHE_KIB: i64 = 256;
/// Number of pages in SQLite's write-ahead log that triggers a checkpoint.
pub const STORE_CHECKPOINT_PAGES: i64 = 200;
/// SQLite's write-ahead log is truncated to this size after a checkpoint.
pub const STORE_LOG_BYTES: i64 = 1 << 20;
/// How long SQLite waits for a lock held by another process that has the database open.
pub const STORE_BUSY_MS: u64 = 5_000;
/// Maximum size of `workloads.json` that the agent reads: 16 KiB per workload and 32 KiB per
/// registry, at the maximum number of each.
pub const MAX_STORE_SNAPSHOT_BYTES: u64 =
    (MAX_WORKLOADS as u64) * (16 << 10) + (MAX_REGISTRIES as u64) * (32 << 10);
/// Number of damaged store files of each kind that are kept. Older ones are deleted.
pub const DAMAGED_FILES_KEPT: usize = 5;
/// Number of damaged database rows that are kept. Older ones are deleted.
pub const DAMAGED_ROWS_KEPT: usize = 1_000;
/// Size of the reserve file, which is deleted when the disk is full so that journal entries can
/// still be written.
pub const STORE_RESERVE_BYTES: u64 = 1 << 20;
/// Minimum interval between attempts to recreate the disk space reserve file after it was deleted.
pub const STORE_RESERVE_POLL_INTERVAL_MS: u64 = 60_000;
/// Number of journal sequence numbers that are reserved in advance each time `workloads.json` is
/// written.
pub const SEQ_BLOCK: u64 = 1_000;
/// Maximum amount of an unreadable journal entry that is displayed. The store keeps the whole
/// entry.
pub const ENTRY_TEXT_BYTES: usize = 4 << 10;

/// Number of attempts to acquire a file lock that another process holds.
pub const LOCK_ATTEMPTS: u8 = 40;
/// Delay between attempts to acquire a file lock.
pub const LOCK_PAUSE_MS: u8 = 50;

// --- requests, tasks and streams ---

/// Maximum number of unfinished tasks. Further requests get HTTP 429.
pub const TASK_QUEUE: usize = 100;
/// Number of finished tasks that remain available through the API.
pub const TASKS_KEPT: usize = 200;
/// Maximum number of change requests waiting for the store. Further requests get HTTP 429.
pub const REQUEST_QUEUE: usize = 100;
/// How long an API request waits for the reconciler and the store before it gets HTTP 504.
pub const REQUEST_TIMEOUT_MS: u64 = 30_000;
/// Size of one chunk of a container log that is streamed to a client.
pub const LOG_CHUNK_BYTES: usize = 8 << 10;

// --- command line ------------------------------------------------------------------------------

/// The CLI's timeout for connecting to the agent's socket.
pub const CLI_CONNECT_MS: u64 = 5_000;
/// The CLI's timeout for the agent's complete response to one request.
pub const CLI_ANSWER_MS: u64 = 60_000;
/// The CLI's response timeout for requests that involve a call to the container engine.
pub const CLI_ENGINE_MS: u64 = 2 * ENGINE_WRITE_MS + CLI_ANSWER_MS;
/// The CLI's timeout for slow image operations: loading an image archive, including stalls during
/// the upload, and removing many images.
pub const CLI_LOAD_MS: u64 = QUIET_PULL_MS + CLI_ENGINE_MS;
/// How long the CLI waits for an agent that is replaying its journal. This matches the longest time
/// that a replay blocks changes.
pub const CLI_RECOVERING_MS: u64 = 60_000;
/// Interval at which the CLI retries during a journal replay. This matches the agent's
/// `Retry-After` header.
pub const CLI_RECOVERING_POLL_MS: u64 = RETRY_AFTER_S * 1_000;
/// Number of bytes at the start of a log that `bargee run` compares to detect whether the log was
/// rotated.
pub const RUN_BEGIN_BYTES: usize = 1_024;
/// How long `bargee run` keeps trying to reconnect to an agent that has stopped responding.
pub const CLI_AGAIN_MS: u64 = 60_000;
/// Maximum size of the user's reply to a prompt on the terminal.
pub const CLI_REPLY_BYTES: u64 = 1 << 10;
/// Maximum size of a non-streaming response that the CLI reads from the agent.
pub const CLI_ANSWER_BYTES: u64 = 64 << 20;
/// Interval at which `deploy --wait` polls the workload's status.
pub const DEPLOY_POLL_MS: u64 = 400;
/// How long `deploy --wait` waits for the output of a failed update before it reports the failure
/// without it.
pub const DEPLOY_OUTPUT_MS: u64 = 2 * FAILED_OUTPUT_MS;
/// Default timeout of `deploy --wait`.
pub const DEPLOY_WAIT_MS: u64 = 60_000;
/// How long a workload must run before `deploy --wait` reports success.
pub const DEPLOY_SETTLED_MS: u64 = 5_000;
/// Default percentage of the device's memory that all workloads together may reserve.
pub const MEMORY_PERCENT: u64 = 80;
/// Interval at which `bargee set` checks whether the container has its new limits.
pub const SET_POLL_MS: u64 = 50;
/// Initial interval at which the CLI polls a task. The interval doubles after each poll.
pub const TASK_POLL_FIRST_MS: u64 = 20;
/// Maximum interval at which the CLI polls a task.
pub const TASK_POLL_MS: u64 = 300;
/// How long the CLI waits for a task before it prints what the task is waiting for.
pub const TASK_TELL_MS: u64 = 5_000;
/// Interval between progress lines of `image pull` and `image load`. Printing every update would be
/// too much on a slow connection.
pub const PULL_TELL_MS: u64 = 5_000;
/// How long a CLI command such as `stop` waits for its task to finish.
pub const TASK_WAIT_MS: u64 = 120_000;

// --- manifests ---------------------------------------------------------------------------------

/// Maximum nesting depth of a manifest.
pub const MANIFEST_DEPTH: usize = 32;
/// Maximum number of YAML nodes in one file. An alias counts all its nodes each time it is used.
pub const MANIFEST_NODES: usize = 50_000;
/// Maximum number of YAML indicator characters, such as `,` and `[`, in one file. The parser
/// tokenizes a whole flow-style document before it yields the first node, so the node limit alone
/// does not bound memory. A file within `MANIFEST_NODES` needs at most two per node; the rest
/// allows for quoted text.
pub const MANIFEST_INDICATORS: usize = 4 * MANIFEST_NODES;
/// Maximum number of manifest errors reported for one apply. Further errors are only counted.
pub const MANIFEST_ERRORS: usize = 20;
/// Maximum length of an environment variable name, label key or volume name in a manifest.
pub const MANIFEST_NAME_BYTES: usize = 128;
/// Maximum length of a host name: what every kernel accepts, minus one for software that counts the
/// terminating NUL.
pub const HOSTNAME_BYTES: usize = 63;
/// Maximum size of a secret value read from a host file. The kernel allows 128 KiB per environment
/// string.
pub const SECRET_BYTES: usize = 64 << 10;
/// Maximum size of the container label that lists the secret variables. containerd allows 4,096
/// bytes including the label's key.
pub const SECRET_NAMES_BYTES: usize = 4_000;
/// Timeout for connecting to an insecure registry, and again for finding out whether it supports
/// TLS.
pub const REGISTRY_PROBE_TIMEOUT_MS: u64 = 3_000;
/// Maximum number of registries configured on one device.
pub const MAX_REGISTRIES: usize = 64;
/// Maximum length of a registry username or password. Some registries use tokens of 4 KiB.
pub const MAX_REGISTRY_CREDENTIAL_BYTES: usize = 8 << 10;
/// Maximum value of any duration in a manifest.
pub const MAX_MANIFEST_DURATION_MS: u64 = 24 * 3_600_000;
/// Minimum value of `restart.delay`. A delay of zero would restart a crashing container in a busy
/// loop.
pub const RESTART_DELAY_MIN_MS: u64 = 100;
/// Minimum interval and timeout of a health check, because each probe starts a process.
pub const MIN_HEALTH_PERIOD_MS: u64 = 100;
/// Maximum value of a health check's `retries`.
pub const HEALTH_RETRIES_MAX: u32 = 100;
/// Maximum number of dependencies of one workload.
pub const MAX_DEPENDENCIES: usize = 64;
/// Maximum value of `log.maxFiles`.
pub const MAX_LOG_FILES: u32 = 100;
/// Maximum size of a stored manifest. It is larger than the limit for input, because defaults are
/// filled in and JSON escaping turns one byte into up to six.
pub const STORED_MANIFEST_BYTES: usize = 8 * BODY_BYTES;
/// Maximum number of files in the manifests directory.
pub const MANIFEST_FILES: usize = 10_000;
/// A file in the manifests directory is read once it has not changed for this long.
pub const MANIFEST_DEBOUNCE_MS: u64 = 1_000;
/// A manifest file that was written to and not closed is read after this time anyway, because some
/// writes are never followed by a close event.
pub const MANIFEST_WRITING_MS: u64 = 300_000;
/// Interval for scanning the manifests directory when the kernel does not report all changes, as on
/// a network file system or without inotify watches.
pub const MANIFEST_POLL_INTERVAL_MS: u64 = 10_000;
/// Interval for scanning the manifests directory when the kernel reports all changes. The scan
/// catches a parent directory being moved.
pub const MANIFEST_WATCHED_POLL_INTERVAL_MS: u64 = 60_000;
/// Maximum number of rejected manifest files listed in a status condition.
pub const MAX_MANIFEST_FILES_LISTED: usize = 10;
/// Maximum number of workloads or ignored files listed by name in a message or status field.
pub const MAX_MANIFEST_NAMES_LISTED: usize = 20;
/// Maximum number of reads from the inotify queue before the manifests directory is scanned.
pub const MANIFEST_CHANGE_READS: usize = 64;
/// Maximum time that a workload stopped for a dependency's update waits before it starts again,
/// whatever the result of the update.
pub const DEPENDENTS_WAIT_MS: u64 = 60_000;
/// A dependency's update waits for a dependent with `restart.policy: on-failure` only while that
/// has run for less than this time. After that, the dependent is treated as a service and not as a
/// job.
pub const JOB_MS: u64 = 10 * 60_000;
/// Average number of times each workload may be reconciled in one pass before the pass is assumed
/// to be in an infinite loop.
pub const MAX_PASS_ITERATIONS_PER_WORKLOAD: usize = 1_000;
/// Maximum number of workloads on one device.
pub const MAX_WORKLOADS: usize = 10_000;

// --- engine ------------------------------------------------------------------------------------

/// Timeout for connecting to the engine's socket.
pub const ENGINE_CONNECT_MS: u64 = 5_000;
/// Timeout for read-only engine calls (ping, list, inspect) and for sending signals.
pub const ENGINE_READ_MS: u64 = 15_000;
/// Timeout for engine calls that may wait for a slow disk: create, start and remove.
pub const ENGINE_WRITE_MS: u64 = 120_000;
/// An image pull that makes no progress for this long is canceled to free its slot, and retried
/// later.
pub const PULL_STALL_MS: u64 = 60_000;
/// Upper bound for the pull stall timeout, which doubles each time a workload's pull stalls. Docker
/// reports progress every 512 KiB and containerd every 1 MiB, so a slow connection can look dead.
pub const PULL_STALL_MAX_MS: u64 = 4 * PULL_STALL_MS;
/// An image pull that makes no progress for this long is shown as stalled.
pub const PULL_QUIET_MS: u64 = 20_000;
/// Read timeout of the engine's pull call, as a fallback if the stall timeout did not cancel the
/// pull.
pub const ENGINE_PULL_MS: u64 = 2 * PULL_STALL_MAX_MS;
/// How long a pull may be silent in phases that report no progress: while Podman or containerd
/// unpacks the downloaded layers, and while Podman downloads from a source without progress
/// information. It also covers containerd unpacking a loaded image for its first container.
pub const QUIET_PULL_MS: u64 = 15 * 60_000;
/// Minimum interval between progress updates of an image pull.
pub const PULL_PROGRESS_MS: u64 = 500;
/// Maximum size of a non-streaming engine response. A list of 1,000 containers is about 1.5 MB.
pub const ENGINE_REPLY_BYTES: u64 = 64 << 20;
/// Maximum length of one line in a streaming engine response.
pub const ENGINE_LINE_BYTES: usize = 1 << 20;
/// Maximum length of an engine error message. Longer messages are truncated.
pub const MAX_ENGINE_MESSAGE_BYTES: usize = 2 << 10;
/// How long to wait for an engine's state to catch up with an event: for containerd's CRI to
/// register a container exit, or for Docker to register an exec process.
pub const ENGINE_STATE_LAG_MS: u64 = 1_000;
/// Interval for polling while an engine's state catches up with an event.
pub const ENGINE_STATE_LAG_POLL_INTERVAL_MS: u64 = 10;
/// Longest time to wait for Podman to clean up after a container has exited.
pub const PODMAN_CLEANUP_MS: u64 = 5_000;
/// Maximum number of times an exit event is repeated while containerd's CRI has not registered the
/// exit, which takes longer on a slow disk.
pub const MAX_EXIT_EVENT_REPEATS: u32 = 10;
/// Interval for inspecting a container whose log is being followed, in case its exit was missed.
pub const LOG_FOLLOW_MS: u64 = 2_000;
/// How long a log directory is kept when its container does not exist.
pub const LOG_ORPHAN_MS: u64 = 600_000;
/// Interval for checking whether a client that is waiting for container or exec output has
/// disconnected.
pub const EXEC_POLL_INTERVAL_MS: u64 = 500;
/// An exec request gets HTTP 504 if its command has not started within this time.
pub const EXEC_START_MS: u64 = 15_000;
/// Number of times the processes of a killed exec session are polled before the agent gives up
/// waiting for them to exit.
pub const MAX_SESSION_KILL_POLLS: u32 = 400;
/// Number of initial polls in which the parent processes of an exec session are not killed, so that
/// they can reap their children.
pub const SESSION_REAP_POLLS: u32 = 30;
/// Interval for polling the processes of an exec session that is being killed.
pub const SESSION_POLL_INTERVAL_MS: u64 = 10;
/// Maximum number of idle connections to containerd that are kept for reuse.
pub const ENGINE_IDLE_CONNECTIONS: usize = 4;
/// Maximum number of layers of one image whose download progress is tracked.
pub const PULL_LAYERS: usize = 1_024;
/// Maximum number of images that the agent remembers having pulled. Each takes 17 bytes in the
/// store.
pub const MAX_MANAGED_IMAGES: usize = 1_000;
/// Maximum number of files in an image archive. A layer takes up to five files, and an image has at
/// most 127 layers.
pub const ARCHIVE_FILES: usize = 10_000;
/// Maximum size of one metadata entry in an image archive, which is read into memory whole.
pub const MAX_ARCHIVE_METADATA_BYTES: u64 = 1 << 20;
/// How long to wait for containerd's CRI to register an image after it was loaded.
pub const ENGINE_LOADED_MS: u64 = 15_000;
/// Maximum number of files and directories visited to compute the sizes of all volumes. That takes
/// about a second on slow flash storage.
pub const MAX_VOLUME_SCAN_ENTRIES: usize = 20_000;

// --- HTTP over a Unix socket -------------------------------------------------------------------

/// Size of the input buffer and of the output buffer of one HTTP connection. This also limits the
/// size of a response's headers.
pub const UNIX_HTTP_BUFFER_BYTES: usize = 16 << 10;
/// Size of one chunk of an image archive that is uploaded to an engine.
pub const UPLOAD_CHUNK_BYTES: usize = 64 << 10;
/// Maximum size of the engine's response to an image archive upload.
pub const MAX_UPLOAD_RESPONSE_BYTES: u64 = 1 << 20;
/// Maximum number of idle HTTP connections kept for reuse: one for each worker and each concurrent
/// start.
pub const UNIX_HTTP_IDLE: usize = WORKERS + MAX_CONCURRENT_STARTS;

/// Maximum length of a Unix socket path: the kernel's limit minus the terminating NUL.
pub const SOCKET_PATH_BYTES: usize = 107;
/// Maximum length of the node name.
pub const NODE_BYTES: usize = 128;

// --- threads -----------------------------------------------------------------------------------

/// Stack size of each thread, including library threads. The deepest use is parsing JSON nested 128
/// levels. The default of 2 MiB for each of about twenty threads would count against strict
/// overcommit. Unoptimized builds have much larger frames.
pub const THREAD_STACK_BYTES: usize = if cfg!(debug_assertions) { 1 << 20 } else { 256 << 10 };
/// Default number of worker threads that run engine operations.
pub const WORKERS: usize = 4;
/// Number of workers that never run signals or removals, because such a call can hang for as long
/// as the process it is meant to end.
pub const RESERVED_WORKERS: usize = 1;
/// Maximum number of worker threads that the config may set.
pub const WORKERS_MAX: usize = 32;
/// Maximum number of concurrent image pulls.
pub const PULLERS: usize = 2;
/// Maximum number of concurrent pulls from one registry, so that a hanging registry leaves a slot
/// for the others.
pub const MAX_PULLS_PER_REGISTRY: usize = PULLERS - 1;
/// The open file limit that the agent requests from the system.
pub const OPEN_FILES: u64 = 65_536;
/// Capacity of the message queue of the monitor thread, which runs the reconciler.
pub const INBOX_CAPACITY: usize = 4_096;
/// Maximum number of messages that the monitor thread handles before it dispatches the resulting
/// effects.
pub const MAX_MESSAGES_PER_BATCH: usize = 256;
/// A warning is logged if the monitor thread takes this long to handle one batch of messages.
pub const SLOW_BATCH_WARN_MS: u64 = 100;
/// How long engine operations in flight may take to finish when the agent shuts down.
pub const FINISH_MS: u64 = 2_000;
/// How long running health probes may take to be terminated when the agent shuts down.
pub const PROBES_STOP_MS: u64 = 1_000;
/// Total time allowed for an agent shutdown that leaves the workloads running.
pub const STOP_MS: u64 = 4_000;
/// Interval between samples of the workloads' CPU and memory usage.
pub const STATS_MS: u64 = 10_000;
/// Number of usage samples between checks that the processes of all running workloads still exist.
/// A process that is not found is checked again at the next sample.
pub const SAMPLES_PER_PID_CHECK: u64 = FULL_COMPARE_MS / STATS_MS;
/// Number of workloads whose two cgroup files stay open between usage samples. The files of the
/// others are opened each time, so that a thousand workloads do not exhaust the file descriptors.
pub const STATS_KEPT_OPEN: usize = 256;

// --- the agent's own log -----------------------------------------------------------------------

/// Default maximum size of the agent's log file. One rotated file of the same size is kept.
pub const AGENT_LOG_BYTES: u64 = 1 << 20;
/// Smallest size of the agent's log file that the config may set.
pub const AGENT_LOG_MIN_BYTES: u64 = 16 << 10;
/// Largest size of the agent's log file that the config may set.
pub const AGENT_LOG_MAX_BYTES: u64 = 1 << 30;
/// Maximum length of a line in the agent's log. Longer lines are truncated.
pub const AGENT_LOG_LINE_BYTES: usize = 8 << 10;
/// Maximum number of log lines queued for the log writer thread. Further lines are dropped and
/// counted.
pub const AGENT_LOG_QUEUE: usize = 256;
/// The window in which repeats of the same log line are counted instead of written.
pub const AGENT_LOG_REPEAT_MS: u64 = 3_600_000;
/// How often the same warning or error is written within one repeat window, if other lines come in
/// between.
pub const AGENT_LOG_MAX_WARNING_REPEATS: u32 = 3;
/// How often the same informational line is written within one repeat window.
pub const AGENT_LOG_MAX_INFO_REPEATS: u32 = 12;
/// Number of distinct log lines that are tracked to detect repeats.
pub const AGENT_LOG_TRACKED_LINES: usize = 32;
/// How long queued log lines may take to be written when the agent shuts down.
pub const AGENT_LOG_STOP_MS: u64 = 500;
/// Maximum value of the `log.reconcileEvery` setting.
pub const RECONCILE_EVERY_MAX: u64 = 1_000_000;

const _: () = assert!(RESTART_DELAY_MS <= RESTART_MAX_DELAY_MS);
const _: () = assert!(QUIESCE_MS <= QUIESCE_MAX_MS);
const _: () = assert!(DRAIN_BLOCKED_MS > ENGINE_POLL_INTERVAL_MS && DRAIN_BLOCKED_MS < DRAIN_MS);
const _: () = assert!(RESTART_DELAY_MIN_MS <= RESTART_DELAY_MS);
// With the default backoff (10, 20, 40, 80, 160, 300 s), a process that exits immediately never
// restarts often enough to count as a crash loop.
const _: () = assert!(RESTART_DELAY_MS * 31 + RESTART_MAX_DELAY_MS > CRASH_LOOP_WINDOW_MS);
const _: () = assert!(MIN_STABLE_MS < CRASH_LOOP_WINDOW_MS);
const _: () = assert!(
    RESTART_MAX_DELAY_MS <= MAX_MANIFEST_DURATION_MS && STOP_GRACE_MS <= MAX_MANIFEST_DURATION_MS
);
const _: () = assert!(HEALTH_INTERVAL_MS >= MIN_HEALTH_PERIOD_MS);
const _: () = assert!(HEALTH_RETRIES <= HEALTH_RETRIES_MAX);
const _: () = assert!(MAX_HEALTH_MESSAGE_BYTES <= MAX_ENGINE_MESSAGE_BYTES);
const _: () = assert!(STORED_MANIFEST_BYTES > 7 * BODY_BYTES);
// YAML limits a simple key to 1,024 characters, and escaping may double the length of a name.
const _: () = assert!(MANIFEST_NAME_BYTES * 2 < 1_024);
// SQLite's write-ahead log at checkpoint size, with 24 bytes of overhead per page, must fit in the
// space freed by deleting the reserve file.
const _: () = assert!(STORE_CHECKPOINT_PAGES as u64 * (4_096 + 24) < STORE_RESERVE_BYTES);
const _: () = assert!(WORKERS > RESERVED_WORKERS && WORKERS <= WORKERS_MAX);
const _: () = assert!(MAX_PULLS_PER_REGISTRY >= 1);
const _: () = assert!(PULL_PROGRESS_MS < PULL_STALL_MS && PULL_QUIET_MS < PULL_STALL_MS);
// Expected silence during a pull is reported as progress once per `ENGINE_READ_MS`, which must be
// often enough that the pull is not shown as stalled.
const _: () = assert!(ENGINE_READ_MS < PULL_QUIET_MS && PULL_STALL_MAX_MS < QUIET_PULL_MS);
const _: () = assert!(ENGINE_POLL_INTERVAL_MS < FULL_COMPARE_MS);
const _: () = assert!(ENGINE_CONNECT_MS < ENGINE_READ_MS && ENGINE_READ_MS < ENGINE_WRITE_MS);
const _: () = assert!(
    INBOX_CAPACITY > TASK_QUEUE + REQUEST_QUEUE + API_THREADS + MAX_STREAMS + MAX_WAITING_CLIENTS
);
const _: () = assert!(API_STOP_MS + FINISH_MS + PROBES_STOP_MS <= STOP_MS);
const _: () = assert!(
    SINGLE_PROBE_WAIT_MS < PROBES_STOP_MS && CONCURRENT_PROBE_WAIT_MS < SINGLE_PROBE_WAIT_MS
);
const _: () = assert!(MANIFEST_DEBOUNCE_MS < MANIFEST_POLL_INTERVAL_MS);
const _: () = assert!(MANIFEST_POLL_INTERVAL_MS < MANIFEST_WATCHED_POLL_INTERVAL_MS);
const _: () = assert!(MANIFEST_WATCHED_POLL_INTERVAL_MS < MANIFEST_WRITING_MS);
const _: () = assert!(
    CLI_ANSWER_MS > REQUEST_TIMEOUT_MS,
    "the agent's 504 must arrive before the client times out"
);
const _: () = assert!(DEPLOY_SETTLED_MS < DEPLOY_WAIT_MS && DEPLOY_POLL_MS < DEPLOY_SETTLED_MS);
const _: () = assert!(TASK_POLL_FIRST_MS < TASK_POLL_MS && TASK_POLL_MS < TASK_WAIT_MS);
const _: () = assert!(AGENT_LOG_LINE_BYTES as u64 <= AGENT_LOG_MIN_BYTES);
const _: () =
    assert!(AGENT_LOG_MIN_BYTES <= AGENT_LOG_BYTES && AGENT_LOG_BYTES <= AGENT_LOG_MAX_BYTES);
const _: () = assert!(STOP_MS + AGENT_LOG_STOP_MS < 5_000, "the agent promises to stop within 5 s");
const _: () = assert!(
    LOG_ORPHAN_MS > 2 * (2 * ENGINE_WRITE_MS + ENGINE_READ_MS),
    "a log directory must outlive the slowest create"
);
