//! Timeouts and limits for calls to the container engine.

use super::{MAX_CONCURRENT_STARTS, WORKERS};

/// Timeout for connecting to the engine's socket.
pub const ENGINE_CONNECT_MS: u64 = 5_000;
/// Timeout for read-only engine calls (ping, list, inspect) and for sending signals.
pub const ENGINE_READ_MS: u64 = 15_000;
/// How long a deploy waits for the ID of one image before it skips the check for new images.
pub const DEPLOY_IMAGE_LOOKUP_MS: u64 = 3_000;
/// Timeout for engine calls that may wait for a slow disk: create, start and remove.
pub const ENGINE_WRITE_MS: u64 = 120_000;
/// An image pull that makes no progress for this long is canceled so that another pull can run, and
/// is retried later. Canceling makes Docker and Podman discard their partial layers, so this
/// outlasts a gap in the link and TCP's backoff after it. A slow link can also look dead: Docker
/// reports progress only every 512 KiB, and containerd every 1 MiB.
pub const PULL_STALL_MS: u64 = 5 * 60_000;
/// An image pull that makes no progress for this long is shown as stalled.
pub const PULL_STALL_NOTICE_MS: u64 = 20_000;
/// Read timeout on the connection of an image pull, as a fallback if the agent did not cancel the
/// stalled pull earlier.
pub const ENGINE_PULL_MS: u64 = 2 * PULL_STALL_MS;
/// How long a pull may be silent in phases that report no progress: while Podman or containerd
/// unpacks the downloaded layers, and while Podman downloads from a source without progress
/// information. It also covers containerd unpacking a loaded image for its first container.
pub const SILENT_PULL_TIMEOUT_MS: u64 = 15 * 60_000;
/// How long the engine may take to unpack a loaded image or to prepare an export. It reports no
/// progress meanwhile, and an SD card takes several minutes per gigabyte.
pub const ENGINE_UNPACK_MS: u64 = 60 * 60_000;
/// The largest share of the backoff delay by which the retry of a failed pull may come early.
pub const PULL_JITTER_PERCENT: u64 = 20;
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
/// How long a log directory is kept when its container does not exist.
pub const LOG_ORPHAN_MS: u64 = 600_000;
/// How much earlier than its engine-reported start time a container may have written log lines.
pub const START_TIME_LAG_MS: u64 = 50;
/// Maximum number of bytes that are read from a container's `/etc/passwd` or `/etc/group`.
pub const USER_DATABASE_BYTES: u64 = 1 << 20;
/// Interval for checking whether a client that is waiting for container or exec output has
/// disconnected.
pub const EXEC_POLL_INTERVAL_MS: u64 = 500;
/// An exec request gets HTTP 504 if its command has not started within this time.
pub const EXEC_START_MS: u64 = 15_000;
/// Maximum number of layers of one image whose download progress is tracked.
pub const PULL_LAYERS: usize = 1_024;
/// Maximum number of images that the agent remembers having pulled. Each takes 17 bytes in the
/// database, or more while it is temporarily exempt from pruning.
pub const MAX_MANAGED_IMAGES: usize = 1_000;
/// How long an image that a user pulled or loaded is protected from pruning and garbage collection.
pub const STAGED_IMAGE_MS: u64 = 60 * 60_000;
/// Default disk usage in percent at which image garbage collection starts, as in the kubelet.
pub const IMAGE_GC_HIGH_PERCENT: u8 = 85;
/// Default disk usage in percent at which image garbage collection stops.
pub const IMAGE_GC_LOW_PERCENT: u8 = 75;
/// Delay before image garbage collection is retried after an engine call failed.
pub const IMAGE_GC_RETRY_MS: u64 = 5 * 60_000;
/// Maximum number of unfinished pulls that the agent remembers for repair after a power cut.
pub const MAX_PULL_JOURNAL_ENTRIES: usize = 64;
/// Maximum size of one metadata entry in an image archive, which is read into memory whole.
pub const MAX_ARCHIVE_METADATA_BYTES: u64 = 1 << 20;
/// Maximum number of files and directories visited to compute the sizes of all volumes. That takes
/// about a second on slow flash storage.
pub const MAX_VOLUME_SCAN_ENTRIES: usize = 20_000;
/// Size of one chunk of an image archive that is uploaded to an engine.
pub const UPLOAD_CHUNK_BYTES: usize = 64 << 10;
/// Maximum number of idle HTTP connections to the engine that are kept for reuse: one for each
/// worker thread and each concurrent container start.
pub const UNIX_HTTP_IDLE: usize = WORKERS + MAX_CONCURRENT_STARTS;
/// Maximum length of a Unix socket path: the kernel's limit minus the terminating NUL.
pub const SOCKET_PATH_BYTES: usize = 107;

const _: () = assert!(PULL_PROGRESS_MS < PULL_STALL_MS && PULL_STALL_NOTICE_MS < PULL_STALL_MS);
// While an image pull is in a phase without output, such as unpacking, progress is reported once
// per `ENGINE_READ_MS`. That must be often enough that the pull is not shown as stalled.
const _: () =
    assert!(ENGINE_READ_MS < PULL_STALL_NOTICE_MS && PULL_STALL_MS < SILENT_PULL_TIMEOUT_MS);
const _: () = assert!(ENGINE_CONNECT_MS < ENGINE_READ_MS && ENGINE_READ_MS < ENGINE_WRITE_MS);
const _: () = assert!(
    LOG_ORPHAN_MS > 2 * (2 * ENGINE_WRITE_MS + ENGINE_READ_MS),
    "a log directory must outlive the slowest create"
);
