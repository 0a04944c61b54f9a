//! Every bound and period in one place, with compile-time checks between them.
//!
//! Names end in their unit: `_MS` milliseconds, `_BYTES` bytes; what has no unit is a count.
//! Those of the API and of what watches the agent are in a file of their own, and are named from
//! here like the rest.
//!
//! Some periods here are only the defaults of `domain::timing::Timing`, which tests can change.
//! Product code must use the `Timing` field instead of such a constant.

mod api;

pub use api::*;

// --- reconciling -------------------------------------------------------------------------------

/// Every workload is held against one listing of the engine this often.
pub const FULL_COMPARE_MS: u64 = 60_000;
/// While the event stream is down or in doubt, and while the engine is away, it is looked at this
/// often.
pub const ENGINE_POLL_INTERVAL_MS: u64 = 5_000;
/// With `engine: auto`, an engine that is preferred may come for this long before another is taken.
pub const ENGINE_SEARCH_MS: u64 = 60_000;
/// An engine that is to be left on purpose, and is away, has this long to come back before its
/// containers are left behind.
pub const OLD_ENGINE_WAIT_MS: u64 = 60_000;
/// What was left on an engine is looked for there this often.
pub const OLD_ENGINE_POLL_INTERVAL_MS: u64 = 60_000;
/// A container that still runs on an engine that was left ends within this time, or is killed.
pub const OLD_ENGINE_STOP_GRACE_MS: u64 = 10_000;
/// Sockets that `engineUrl` may name for that.
pub const MAX_ENGINE_SOCKETS: usize = 8;
/// Connecting to one of them.
pub const ENGINE_SEARCH_CONNECT_MS: u64 = 1_000;
/// A call that asks what is there.
pub const ENGINE_SEARCH_READ_MS: u64 = 3_000;
/// A start of our own must show on the event stream within this time, else the stream is in doubt.
pub const START_EVENT_MS: u64 = 5_000;
/// Continuous RUNNING after which errors, the crash streak and the backoff are forgotten.
pub const MIN_STABLE_MS: u64 = 30_000;
/// Waits before a failed update is tried again, by the number of tries; the last one for ever.
pub const UPDATE_RETRY_DELAYS_MS: [u64; 5] = [300_000, 600_000, 1_200_000, 2_400_000, 3_600_000];
/// Lines that are kept of what a version wrote that failed its update.
pub const FAILED_OUTPUT_LINES: usize = 20;
/// The same in bytes: they are in the row of the workload.
pub const FAILED_OUTPUT_BYTES: usize = 4 << 10;
/// The removal of its container waits this long for them.
pub const FAILED_OUTPUT_MS: u64 = 5_000;
/// First delay of the restart backoff when the manifest names none.
pub const RESTART_DELAY_MS: u64 = 10_000;
/// Longest delay of the restart backoff when the manifest names none.
pub const RESTART_MAX_DELAY_MS: u64 = 300_000;
/// Restarts within `STUCK_MS` from which on a workload counts as STUCK_IN_RESTART.
pub const CRASH_LOOP_RESTARTS: usize = 10;
/// The time that the diary of restarts looks back, and continuous RUNNING that ends
/// STUCK_IN_RESTART.
pub const CRASH_LOOP_WINDOW_MS: u64 = 600_000;
/// Tries of something the engine refuses as wrong before it is left alone.
pub const MAX_REJECTIONS: u32 = 5;
/// Tries of something that is run and waited for, where time may heal what it fails with.
pub const MAX_ONE_OFF_ATTEMPTS: u32 = 3;
/// What is run and waited for, and is to go once it is over, is kept for this long for whoever
/// waits, and may be slow to read what it wrote.
pub const ONE_OFF_RETENTION_MS: u64 = 600_000;
/// And then goes as soon as nothing else is being declared, which is looked at this often.
pub const ONE_OFF_REMOVAL_POLL_INTERVAL_MS: u64 = 1_000;
/// How often a missing mount source is looked for again.
pub const HOST_PATH_POLL_INTERVAL_MS: u64 = 5_000;
/// A container in a passing state (removing, stopping) is read again after this time.
pub const TRANSITIONAL_STATE_POLL_INTERVAL_MS: u64 = 5_000;
/// A container that somebody else is removing for this long is replaced; what is left of it is
/// removed when the engine can.
pub const EXTERNAL_REMOVAL_TIMEOUT_MS: u64 = 60_000;
/// After SIGKILL was sent and the container still runs, it is sent again after this time.
pub const KILL_RETRY_MS: u64 = 10_000;
/// Reconciling is held this long when nobody says how long.
pub const QUIESCE_MS: u64 = 900_000;
/// And this long at most: one that is forgotten must end.
pub const QUIESCE_MAX_MS: u64 = 24 * 3_600_000;
/// A drain takes this long in all before what still lives is killed.
pub const DRAIN_MS: u64 = 180_000;
/// And this long after it, to see the end of what was killed.
pub const DRAIN_KILL_MS: u64 = 5_000;
/// A drain gives up when it could neither record nor send a stop for this long.
pub const DRAIN_BLOCKED_MS: u64 = 10_000;
/// An exit this long before the agent is told to stop is taken for a part of a shutdown.
pub const SHUTDOWN_EXIT_MS: u64 = 5_000;
/// A start that waits this long for the store goes without: a crash restart on a flash that stalls.
pub const START_COMMIT_WAIT_MS: u64 = 2_000;

/// A wall clock that differs by this much from what passed on the boot clock was set.
pub const CLOCK_JUMP_MS: u64 = 30_000;
/// An engine that has none of the containers may be followed by the one that has them within this
/// time: a disk that is mounted late.
pub const ENGINE_REPLACED_MS: u64 = 300_000;
/// Containers that must be missing, and all of them, so that an engine that calls itself as before
/// counts as another one; a single one may have been removed by hand.
pub const ENGINE_REPLACED_CONTAINERS: usize = 2;

/// `schedule` of a workload when the manifest names none.
pub const DEFAULT_SCHEDULE: u32 = 100;
/// Largest `schedule` that a manifest may name.
pub const SCHEDULE_MAX: u32 = 1_000_000;
/// Calls to start a container that are in flight at once, apart from all other calls.
pub const MAX_CONCURRENT_STARTS: usize = 4;
/// How long one hanging create or inspect delays the starts of workloads with a higher `schedule`.
pub const START_ORDER_WAIT_MS: u64 = 5_000;

/// Time between two probes of a health check that names none, as in Docker.
pub const HEALTH_INTERVAL_MS: u64 = 30_000;
/// Longest probe of a health check that names none.
pub const HEALTH_TIMEOUT_MS: u64 = 30_000;
/// Failed probes in a row that make unhealthy when a health check names no number.
pub const HEALTH_RETRIES: u32 = 3;
/// How much is kept of what a failed probe said.
pub const MAX_HEALTH_MESSAGE_BYTES: usize = 256;
/// Probes that are under way at a time, where the agent runs the health checks.
pub const MAX_CONCURRENT_PROBES: usize = 4;
/// One probe alone is listened to for so long before anything else is looked after.
pub const SINGLE_PROBE_WAIT_MS: u64 = 500;
/// The same of each, where there are several.
pub const CONCURRENT_PROBE_WAIT_MS: u64 = 20;
/// Pieces of what a probe writes that are read before anybody looks at the clock.
pub const MAX_PROBE_CHUNKS_PER_POLL: u32 = 64;
/// A container in which it takes this long to begin a probe holds up those of the others.
pub const PROBE_SLOW_MS: u64 = 2_000;
/// It is left alone for so many times of that: the others feel a tenth.
pub const PROBE_COOLDOWN_FACTOR: u64 = 9;

/// Size of one log file of a container when the manifest names none.
pub const LOG_FILE_BYTES: u64 = 10 << 20;
/// Log files kept of a container when the manifest names no number.
pub const LOG_FILES_KEPT: u32 = 3;
/// Time between SIGTERM and the default SIGKILL when the manifest names none.
pub const STOP_GRACE_MS: u64 = 10_000;

// --- the journal -------------------------------------------------------------------------------

/// Replay of one entry before it counts as failed.
pub const REPLAY_ENTRY_MS: u64 = 32_000;
/// Replay of all entries before changes are accepted all the same.
pub const REPLAY_MS: u64 = 60_000;
/// After a create that was cut off, its name is looked up once more after this time.
pub const LATE_CREATE_MS: u64 = 20_000;
/// Steps in flight for instances that belong to no workload.
pub const MAX_ORPHAN_OPERATIONS: usize = 2;
/// A container of this store that no record knows is removed after this time.
pub const ORPHAN_MS: u64 = 2 * FULL_COMPARE_MS;

// --- store -------------------------------------------------------------------------------------

/// Counters and observations are written at most this often; declarations at once.
pub const ROW_WRITE_MS: u64 = 5_000;
/// Page cache of SQLite in KiB; more costs memory and gains no speed at this size.
pub const STORE_CACHE_KIB: i64 = 256;
/// Pages in the write-ahead log after which it is copied into the database.
pub const STORE_CHECKPOINT_PAGES: i64 = 200;
/// The write-ahead log is cut back to this size after a checkpoint.
pub const STORE_LOG_BYTES: i64 = 1 << 20;
/// How long SQLite waits for somebody who looks into the database beside the agent.
pub const STORE_BUSY_MS: u64 = 5_000;
/// Size of a `workloads.json` that is read; each of the most workloads may have 16 KiB, and each of
/// the most registries 32.
pub const MAX_STORE_SNAPSHOT_BYTES: u64 =
    (MAX_WORKLOADS as u64) * (16 << 10) + (MAX_REGISTRIES as u64) * (32 << 10);
/// Damaged files kept of each kind, the newest ones.
pub const DAMAGED_FILES_KEPT: usize = 5;
/// Damaged rows kept, the newest ones.
pub const DAMAGED_ROWS_KEPT: usize = 1_000;
/// Size of the file that is given up when the disk is full, so that intents can still be written.
pub const STORE_RESERVE_BYTES: u64 = 1 << 20;
/// After the reserve was given up, it is tried at most this often to make it anew.
pub const STORE_RESERVE_POLL_INTERVAL_MS: u64 = 60_000;
/// Numbers of journal entries that `workloads.json` is ahead of those in use when it is written.
pub const SEQ_BLOCK: u64 = 1_000;
/// How much of an entry that cannot be read is shown; the store keeps all of it.
pub const ENTRY_TEXT_BYTES: usize = 4 << 10;

/// How often a lock is tried that another process holds.
pub const LOCK_ATTEMPTS: u8 = 40;
/// And the time between two tries.
pub const LOCK_PAUSE_MS: u8 = 50;

// --- asks, tasks and streams -------------------------------------------------------------------

/// Accepted verbs that are not settled yet; one more is answered 429.
pub const TASK_QUEUE: usize = 100;
/// Settled tasks that can still be asked for.
pub const TASKS_KEPT: usize = 200;
/// Declarations that wait for the store; one more is answered 429.
pub const REQUEST_QUEUE: usize = 100;
/// Longest a request waits for the monitor and the store before it is answered 504.
pub const REQUEST_TIMEOUT_MS: u64 = 30_000;
/// One piece of a log on its way to a client.
pub const LOG_CHUNK_BYTES: usize = 8 << 10;

// --- command line ------------------------------------------------------------------------------

/// Connecting to the agent's socket.
pub const CLI_CONNECT_MS: u64 = 5_000;
/// The whole answer of the agent to one request.
pub const CLI_ANSWER_MS: u64 = 60_000;
/// The same where the engine has to do something for it.
pub const CLI_ENGINE_MS: u64 = 2 * ENGINE_WRITE_MS + CLI_ANSWER_MS;
/// The same after an archive of images was sent, while the engine takes none of it, and while it
/// removes many images.
pub const CLI_LOAD_MS: u64 = QUIET_PULL_MS + CLI_ENGINE_MS;
/// A command waits this long in all for an agent that replays its journal: as long as that holds
/// up changes.
pub const CLI_RECOVERING_MS: u64 = 60_000;
/// And asks again this often, which is what the agent tells it with `Retry-After`.
pub const CLI_RECOVERING_POLL_MS: u64 = RETRY_AFTER_S * 1_000;
/// `run` knows by so much of the beginning of a log whether that is still there.
pub const RUN_BEGIN_BYTES: usize = 1_024;
/// `run` goes on trying for so long to reach an agent that does not answer any more.
pub const CLI_AGAIN_MS: u64 = 60_000;
/// What is read of an answer to a question on the terminal.
pub const CLI_REPLY_BYTES: u64 = 1 << 10;
/// An answer of the agent that is read whole.
pub const CLI_ANSWER_BYTES: u64 = 64 << 20;
/// `deploy --wait` looks this often.
pub const DEPLOY_POLL_MS: u64 = 400;
/// It tells of a failed update after this time at the latest, with or without its last lines.
pub const DEPLOY_OUTPUT_MS: u64 = 2 * FAILED_OUTPUT_MS;
/// `deploy --wait` without a time of its own gives up after this time.
pub const DEPLOY_WAIT_MS: u64 = 60_000;
/// Running this long counts as deployed.
pub const DEPLOY_SETTLED_MS: u64 = 5_000;
/// Of the device's memory workloads may reserve so much together where the config says nothing.
pub const MEMORY_PERCENT: u64 = 80;
/// `set` looks this often whether the container has its new limits.
pub const SET_POLL_MS: u64 = 50;
/// A verb first looks after its task after this time, then after twice the time, and so on.
pub const TASK_POLL_FIRST_MS: u64 = 20;
/// Longest time between two looks after a task.
pub const TASK_POLL_MS: u64 = 300;
/// A command that waits for a task tells after this long what the task is waiting for.
pub const TASK_TELL_MS: u64 = 5_000;
/// `image pull` and `image load` tell how far they are this often: a line each time is much on a
/// slow link.
pub const PULL_TELL_MS: u64 = 5_000;
/// A verb waits this long for its task.
pub const TASK_WAIT_MS: u64 = 120_000;

// --- manifests ---------------------------------------------------------------------------------

/// Nesting of a manifest.
pub const MANIFEST_DEPTH: usize = 32;
/// YAML nodes in one file, aliases counted each time they are used.
pub const MANIFEST_NODES: usize = 50_000;
/// Characters of one file that YAML may take for a token of their own. A document in braces is cut
/// into tokens as a whole before its first node is known, so the nodes alone do not bound memory.
/// A file within `MANIFEST_NODES` needs at most two for each node; the rest is for quoted text.
pub const MANIFEST_INDICATORS: usize = 4 * MANIFEST_NODES;
/// Errors reported of one apply; the rest is counted.
pub const MANIFEST_ERRORS: usize = 20;
/// Length of an environment name, a label key or a volume name in a manifest.
pub const MANIFEST_NAME_BYTES: usize = 128;
/// Length of a host name that every kernel takes, less one for those who count its end.
pub const HOSTNAME_BYTES: usize = 63;
/// Length of a value that is read from a file of the host. The kernel takes 128 KiB in one word.
pub const SECRET_BYTES: usize = 64 << 10;
/// The names of such values in a label; containerd takes 4,096 bytes with the name of the label.
pub const SECRET_NAMES_BYTES: usize = 4_000;
/// What an insecure registry may take to connect, and then to say whether it speaks TLS.
pub const REGISTRY_PROBE_TIMEOUT_MS: u64 = 3_000;
/// Registries that a device knows.
pub const MAX_REGISTRIES: usize = 64;
/// Length of the user and of the password of a registry; tokens of some have 4 KiB.
pub const MAX_REGISTRY_CREDENTIAL_BYTES: usize = 8 << 10;
/// Longest duration that a manifest may name.
pub const MAX_MANIFEST_DURATION_MS: u64 = 24 * 3_600_000;
/// Shortest `restart.delay`: a delay of nothing is a busy loop.
pub const RESTART_DELAY_MIN_MS: u64 = 100;
/// Shortest interval and timeout of a health check: each probe is a process.
pub const MIN_HEALTH_PERIOD_MS: u64 = 100;
/// Most failed probes that a health check may allow.
pub const HEALTH_RETRIES_MAX: u32 = 100;
/// Other workloads that one may depend on.
pub const MAX_DEPENDENCIES: usize = 64;
/// Log files kept of one workload.
pub const MAX_LOG_FILES: u32 = 100;
/// Size of a manifest in the store. It was within the bounds above before its defaults were filled
/// in and its text was escaped, which is at most six bytes for one.
pub const STORED_MANIFEST_BYTES: usize = 8 * BODY_BYTES;
/// Files in the manifests directory.
pub const MANIFEST_FILES: usize = 10_000;
/// A file in the manifests directory that did not change for this long has settled.
pub const MANIFEST_DEBOUNCE_MS: u64 = 1_000;
/// A file that was written and not closed has settled after this time all the same: what writes
/// without opening is not seen to close.
pub const MANIFEST_WRITING_MS: u64 = 300_000;
/// The manifests directory is looked at this often, whether or not it was seen to change, where the
/// kernel does not tell all changes: on a file system of the network, or without watches.
pub const MANIFEST_POLL_INTERVAL_MS: u64 = 10_000;
/// The same where it does: somebody may still have moved a folder on the way to it.
pub const MANIFEST_WATCHED_POLL_INTERVAL_MS: u64 = 60_000;
/// Files of the manifests directory that a condition of the status names.
pub const MAX_MANIFEST_FILES_LISTED: usize = 10;
/// Workloads, or files that are ignored, that a line or a list of the status names.
pub const MAX_MANIFEST_NAMES_LISTED: usize = 20;
/// Reads of the kernel's queue of changes before the manifests directory is looked at.
pub const MANIFEST_CHANGE_READS: usize = 64;
/// Whoever was stopped for the update of what it depends on starts again after this time at the
/// latest, whatever that has come to.
pub const DEPENDENTS_WAIT_MS: u64 = 60_000;
/// A job that is started again after a failure (`restart.policy: on-failure`) is waited for by an
/// update of what it depends on while it has run for less than this time. After that it is taken
/// for a service.
pub const JOB_MS: u64 = 10 * 60_000;
/// Turns of each workload in one pass, on average, from which on it does not end by itself.
pub const MAX_PASS_ITERATIONS_PER_WORKLOAD: usize = 1_000;
/// Workloads on one device.
pub const MAX_WORKLOADS: usize = 10_000;

// --- engine ------------------------------------------------------------------------------------

/// Connecting to the engine's socket.
pub const ENGINE_CONNECT_MS: u64 = 5_000;
/// Ping, list, inspect: calls that only read. Signals, too.
pub const ENGINE_READ_MS: u64 = 15_000;
/// Create, start, remove: calls that may wait for a slow disk.
pub const ENGINE_WRITE_MS: u64 = 120_000;
/// A pull in which nothing moves for this long gives up its place, and is tried again later.
pub const PULL_STALL_MS: u64 = 60_000;
/// That time doubles with each stall of the same workload, up to this. Docker tells of a layer
/// after each 512 KiB and containerd writes 1 MiB at a time: a slow link looks like a dead one.
pub const PULL_STALL_MAX_MS: u64 = 4 * PULL_STALL_MS;
/// After so long without movement a pull is shown as one in which nothing comes.
pub const PULL_QUIET_MS: u64 = 20_000;
/// The same as a call, if that did not end it.
pub const ENGINE_PULL_MS: u64 = 2 * PULL_STALL_MAX_MS;
/// A Podman or containerd that has all of the image's layers that it began to fetch, or a Podman
/// that fetches from where it does not tell how far it is, may be silent for this long: both unpack
/// without a word. So does containerd when the first container of an image that was loaded is made.
pub const QUIET_PULL_MS: u64 = 15 * 60_000;
/// Progress of a pull is told at most this often.
pub const PULL_PROGRESS_MS: u64 = 500;
/// Size of a reply that is read whole (a list of a thousand containers is about 1.5 MB).
pub const ENGINE_REPLY_BYTES: u64 = 64 << 20;
/// Length of one line of an engine stream.
pub const ENGINE_LINE_BYTES: usize = 1 << 20;
/// How much is kept of what an engine says about a failure.
pub const MAX_ENGINE_MESSAGE_BYTES: usize = 2 << 10;
/// At most this long after the event, containerd's CRI takes note of an exit, and Docker of the
/// process of a command.
pub const ENGINE_STATE_LAG_MS: u64 = 1_000;
/// Between two looks whether it has.
pub const ENGINE_STATE_LAG_POLL_INTERVAL_MS: u64 = 10;
/// Longest time to wait for Podman to clean up after a container has exited.
pub const PODMAN_CLEANUP_MS: u64 = 5_000;
/// On a slow disk the CRI takes longer: so often an exit is told again.
pub const MAX_EXIT_EVENT_REPEATS: u32 = 10;
/// A container whose log is followed is looked at this often, in case that its end was missed.
pub const LOG_FOLLOW_MS: u64 = 2_000;
/// The folder of a log whose container is not there is kept for this long.
pub const LOG_ORPHAN_MS: u64 = 600_000;
/// Who waits for what a container or a command in it writes is found to have left this soon.
pub const EXEC_POLL_INTERVAL_MS: u64 = 500;
/// A command in a container that has not begun by then is answered 504.
pub const EXEC_START_MS: u64 = 15_000;
/// Looks at a command whose processes are killed, until it counts as one that does not end.
pub const MAX_SESSION_KILL_POLLS: u32 = 400;
/// In the first of them parents are spared, so that they take notice of their children's end.
pub const SESSION_REAP_POLLS: u32 = 30;
/// Between two of those looks.
pub const SESSION_POLL_INTERVAL_MS: u64 = 10;
/// Idle connections to containerd that are kept for the next call.
pub const ENGINE_IDLE_CONNECTIONS: usize = 4;
/// Layers of one image whose progress is followed.
pub const PULL_LAYERS: usize = 1_024;
/// Images that bargee remembers to have pulled; with 17 bytes for each.
pub const MAX_MANAGED_IMAGES: usize = 1_000;
/// Files in an archive of images: five for each layer, and an image has 127 at most.
pub const ARCHIVE_FILES: usize = 10_000;
/// What an archive says of itself, in one piece.
pub const MAX_ARCHIVE_METADATA_BYTES: u64 = 1 << 20;
/// containerd's CRI takes note of an image that was loaded within this time.
pub const ENGINE_LOADED_MS: u64 = 15_000;
/// Files and folders that are looked at for the sizes of all volumes: about a second of a slow
/// flash.
pub const MAX_VOLUME_SCAN_ENTRIES: usize = 20_000;

// --- HTTP over a Unix socket -------------------------------------------------------------------

/// Input and output buffer of one connection, each; also the longest head of an answer.
pub const UNIX_HTTP_BUFFER_BYTES: usize = 16 << 10;
/// One piece of an archive on its way to an engine.
pub const UPLOAD_CHUNK_BYTES: usize = 64 << 10;
/// What is read of the answer to it.
pub const MAX_UPLOAD_RESPONSE_BYTES: u64 = 1 << 20;
/// Idle connections that are kept for the next request: one for each worker and each start.
pub const UNIX_HTTP_IDLE: usize = WORKERS + MAX_CONCURRENT_STARTS;

/// Path of a Unix socket: what the kernel takes, less the final NUL.
pub const SOCKET_PATH_BYTES: usize = 107;
/// Length of the name of a device.
pub const NODE_BYTES: usize = 128;

// --- threads -----------------------------------------------------------------------------------

/// Stack of a thread, library threads included. The deepest is JSON of 128 levels. A default of
/// 2 MiB for each of twenty is address space that strict overcommit counts. Frames of a build that
/// is not optimised are several times as large.
pub const THREAD_STACK_BYTES: usize = if cfg!(debug_assertions) { 1 << 20 } else { 256 << 10 };
/// Workers that carry out steps, when the config names no other number.
pub const WORKERS: usize = 4;
/// Workers that signals and removals leave to everything else: such a call may hang for as long as
/// the process that it should end.
pub const RESERVED_WORKERS: usize = 1;
/// Workers that a config may ask for.
pub const WORKERS_MAX: usize = 32;
/// Pulls at a time.
pub const PULLERS: usize = 2;
/// Of these, pulls from one registry: one that hangs leaves a place for the others.
pub const MAX_PULLS_PER_REGISTRY: usize = PULLERS - 1;
/// Open files the agent asks the system for.
pub const OPEN_FILES: u64 = 65_536;
/// Events waiting for the monitor.
pub const INBOX_CAPACITY: usize = 4_096;
/// Mails the monitor takes in before it hands out what they led to.
pub const MAX_MESSAGES_PER_BATCH: usize = 256;
/// A turn of the monitor that took this long is logged.
pub const SLOW_BATCH_WARN_MS: u64 = 100;
/// At a stop, steps in flight may take this long to end.
pub const FINISH_MS: u64 = 2_000;
/// At a stop, health checks under way get this long to be ended.
pub const PROBES_STOP_MS: u64 = 1_000;
/// The whole stop of the agent, workloads left running.
pub const STOP_MS: u64 = 4_000;
/// CPU and memory of running workloads are read this often.
pub const STATS_MS: u64 = 10_000;
/// Samples from one look at the processes of all running workloads to the next; one that is not
/// found is looked for again with the next sample.
pub const SAMPLES_PER_PID_CHECK: u64 = FULL_COMPARE_MS / STATS_MS;
/// Workloads whose two cgroup files stay open between samples; those of the rest are opened each
/// time, so that a thousand workloads do not use up the descriptors.
pub const STATS_KEPT_OPEN: usize = 256;

// --- the agent's own log -----------------------------------------------------------------------

/// Size of the log file when the config names none; one older file of this size is kept beside it.
pub const AGENT_LOG_BYTES: u64 = 1 << 20;
/// Smallest size of the log file that a config may name.
pub const AGENT_LOG_MIN_BYTES: u64 = 16 << 10;
/// Largest size of the log file that a config may name.
pub const AGENT_LOG_MAX_BYTES: u64 = 1 << 30;
/// One line of the log; the rest of a longer one is cut off.
pub const AGENT_LOG_LINE_BYTES: usize = 8 << 10;
/// Lines that wait for the thread that writes them; more are dropped and counted.
pub const AGENT_LOG_QUEUE: usize = 256;
/// After a line was written, the same one is counted rather than written for this time.
pub const AGENT_LOG_REPEAT_MS: u64 = 3_600_000;
/// How often the same warning or error is written in that time, with others in between.
pub const AGENT_LOG_MAX_WARNING_REPEATS: u32 = 3;
/// How often the same line of information is written in that time.
pub const AGENT_LOG_MAX_INFO_REPEATS: u32 = 12;
/// Lines that repeats are known of.
pub const AGENT_LOG_TRACKED_LINES: usize = 32;
/// At a stop, lines that wait get this long to be written.
pub const AGENT_LOG_STOP_MS: u64 = 500;
/// Largest `log.reconcileEvery`.
pub const RECONCILE_EVERY_MAX: u64 = 1_000_000;

const _: () = assert!(RESTART_DELAY_MS <= RESTART_MAX_DELAY_MS);
const _: () = assert!(QUIESCE_MS <= QUIESCE_MAX_MS);
const _: () = assert!(DRAIN_BLOCKED_MS > ENGINE_POLL_INTERVAL_MS && DRAIN_BLOCKED_MS < DRAIN_MS);
const _: () = assert!(RESTART_DELAY_MIN_MS <= RESTART_DELAY_MS);
// A process that ends at once is never stuck with the defaults: 10, 20, 40, 80, 160, 300 s.
const _: () = assert!(RESTART_DELAY_MS * 31 + RESTART_MAX_DELAY_MS > CRASH_LOOP_WINDOW_MS);
const _: () = assert!(MIN_STABLE_MS < CRASH_LOOP_WINDOW_MS);
const _: () = assert!(
    RESTART_MAX_DELAY_MS <= MAX_MANIFEST_DURATION_MS && STOP_GRACE_MS <= MAX_MANIFEST_DURATION_MS
);
const _: () = assert!(HEALTH_INTERVAL_MS >= MIN_HEALTH_PERIOD_MS);
const _: () = assert!(HEALTH_RETRIES <= HEALTH_RETRIES_MAX);
const _: () = assert!(MAX_HEALTH_MESSAGE_BYTES <= MAX_ENGINE_MESSAGE_BYTES);
const _: () = assert!(STORED_MANIFEST_BYTES > 7 * BODY_BYTES);
// YAML finds no key that is longer than 1,024 characters, and a name may double when escaped.
const _: () = assert!(MANIFEST_NAME_BYTES * 2 < 1_024);
// A log that is copied in time fits into the space that the reserve gives up: 24 bytes a page.
const _: () = assert!(STORE_CHECKPOINT_PAGES as u64 * (4_096 + 24) < STORE_RESERVE_BYTES);
const _: () = assert!(WORKERS > RESERVED_WORKERS && WORKERS <= WORKERS_MAX);
const _: () = assert!(MAX_PULLS_PER_REGISTRY >= 1);
const _: () = assert!(PULL_PROGRESS_MS < PULL_STALL_MS && PULL_QUIET_MS < PULL_STALL_MS);
// Silence that means nothing is told as movement once in so long.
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
