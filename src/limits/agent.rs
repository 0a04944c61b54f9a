//! Limits on the agent's threads, queues and shutdown.

use super::FULL_COMPARE_MS;

/// Stack size of each thread, including library threads. The deepest use is parsing JSON nested 128
/// levels. The default of 2 MiB for each of about twenty threads would count against strict
/// overcommit. Unoptimized builds have much larger frames.
pub const THREAD_STACK_BYTES: usize = if cfg!(debug_assertions) { 1 << 20 } else { 256 << 10 };
/// Default number of worker threads that run engine operations.
pub const WORKERS: usize = 4;
/// Disk space that must remain free after the copies of `update.snapshot` have been made.
pub const SNAPSHOT_RESERVE_BYTES: u64 = 64 << 20;
/// Number of files that reserve disk space for restoring a snapshot on a full disk.
pub const RESTORE_RESERVE_FILES: u64 = 16;
/// Size of each file that reserves disk space for restoring a snapshot.
pub const RESTORE_RESERVE_FILE_BYTES: u64 = 1 << 20;
/// Maximum amount of file data that is copied before the agent checks whether to go on.
pub const COPY_CHUNK_BYTES: u64 = 8 << 20;
/// Maximum depth of the directories in a snapshot. Each level takes stack space and descriptors.
pub const MAX_TREE_DEPTH: usize = 64;
/// Number of worker threads that never signal or remove a container. Those engine calls hang if the
/// container's process cannot be killed, and must not occupy every worker.
pub const RESERVED_WORKERS: usize = 1;
/// Maximum number of worker threads that the config may set.
pub const WORKERS_MAX: usize = 32;
/// Maximum number of concurrent image pulls.
pub const PULLERS: usize = 2;
/// Maximum number of concurrent image pulls from one registry, so that a hanging registry cannot
/// block pulls from the others.
pub const MAX_PULLS_PER_REGISTRY: usize = PULLERS - 1;
/// How long the agent waits for a system call on a path that a user supplied.
pub const HOST_PATH_TIMEOUT_MS: u64 = 5_000;
/// How long a mount may be silent before that fails an update or a `bargee run` job.
pub const HOST_PATH_GRACE_MS: u64 = 30_000;
/// Interval for checking a workload's host paths while the engine creates or starts its container.
pub const HOST_PATH_WATCH_INTERVAL_MS: u64 = 2_000;
/// Number of threads stuck on hung mounts at which the agent stops accessing network and FUSE file
/// systems.
pub const MAX_HUNG_PATH_CALLS: usize = 128;
/// The open file limit that the agent requests from the system.
pub const OPEN_FILES: u32 = 65_536;
/// Capacity of the message queue of the monitor thread, which runs the reconciler.
pub const INBOX_CAPACITY: usize = 4_096;
/// Maximum number of messages that the reconciler's thread handles before it dispatches the
/// resulting work, such as engine calls and store writes.
pub const MAX_MESSAGES_PER_BATCH: usize = 256;
/// A warning is logged if the monitor thread, which runs the reconciler, takes this long to handle
/// one batch of messages.
pub const SLOW_BATCH_WARN_MS: u64 = 100;
/// How long engine operations in flight may take to finish when the agent shuts down.
pub const SHUTDOWN_OPERATIONS_TIMEOUT_MS: u64 = 2_000;
/// How long running health probes may take to be terminated when the agent shuts down.
pub const PROBES_STOP_MS: u64 = 1_000;
/// Total time allowed for an agent shutdown that leaves the workloads running.
pub const SHUTDOWN_TIMEOUT_MS: u64 = 4_000;
/// Maximum number of entries that are searched for links in a directory of devices.
pub const MAX_DEVICE_DIRECTORY_ENTRIES: usize = 4_096;
/// Interval between samples of the workloads' CPU and memory usage.
pub const STATS_INTERVAL_MS: u64 = 10_000;
/// Number of CPU and memory usage samples between checks that the processes of all running
/// workloads still exist. A process that is not found is checked again at the next sample.
pub const SAMPLES_PER_PID_CHECK: u64 = FULL_COMPARE_MS / STATS_INTERVAL_MS;
/// Number of workloads whose CPU and memory cgroup files stay open between usage samples. For
/// further workloads the files are reopened for each sample, so that a thousand workloads do not
/// exhaust the file descriptors.
pub const STATS_KEPT_OPEN: usize = 256;

const _: () = assert!(WORKERS > RESERVED_WORKERS && WORKERS <= WORKERS_MAX);
const _: () = assert!(MAX_PULLS_PER_REGISTRY >= 1);
