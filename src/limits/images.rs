//! Limits on downloading images, applying deltas, verifying signatures and following tags.

// Downloads

/// Minimum of `images.maxDownloadRate`. A registry would close a slower connection.
pub const MIN_DOWNLOAD_BYTES_PER_SECOND: u64 = 1_000;
/// Default of `images.maxDeltaWriteRatio`.
pub const DELTA_WRITE_RATIO: u64 = 100;
/// How long an unfinished download is kept if no workload waits for an image of its repository.
pub const DOWNLOAD_EXPIRY_MS: u64 = 24 * 3_600_000;
/// How many times larger a layer usually is than its compressed blob. Registries do not say.
pub const TYPICAL_LAYER_COMPRESSION: u64 = 3;
/// The output of a delta is cut off at this multiple of the layer's compressed size.
pub const MAX_DELTA_LAYER_COMPRESSION: u64 = 100;

// Deltas

/// The delays before a request for deltas is repeated, if it fails while the registry is reachable.
/// After the last one, whole layers are downloaded.
pub const DELTA_RETRY_DELAYS_MS: [u64; 3] = [500, 2_000, 5_000];

// Signatures

/// Maximum size of a file with a public key.
pub const PUBLIC_KEY_BYTES: u64 = 4 << 10;
/// Maximum size of a signed document or a Sigstore bundle.
pub const SIGNATURE_BYTES: u64 = 256 << 10;
/// Maximum number of lookups in one search for an image's signature.
pub const SIGNATURE_REQUESTS: usize = 64;
/// Number of recorded image origins at which those of the images that are gone are dropped.
pub const IMAGE_ORIGINS_BEFORE_CLEANUP: usize = 256;

// Credentials

/// Maximum size of the file that `docker login` writes.
pub const AUTH_FILE_BYTES: u64 = 1 << 20;
/// Timeout for a credential helper, which may have to ask a cloud's API over a slow link.
pub const CREDENTIAL_HELPER_TIMEOUT_MS: u64 = 30_000;

// Following a tag

/// The longest delay before a workload's tag is polled for the first time.
pub const FIRST_POLL_MS: u64 = 60_000;
/// Timeout for one request of a poll.
pub const POLL_TIMEOUT_MS: u64 = 60_000;

// Resolving tags in a cluster

/// Maximum number of tags that a coordinator looks up at once, for a deploy or for polls.
pub const CLUSTER_TAG_LOOKUPS: usize = 16;
/// Timeout of each request of a coordinator to a registry.
pub const CLUSTER_TAG_REQUEST_MS: u64 = 5_000;
/// How long a coordinator waits for all tags of a deploy together.
pub const CLUSTER_TAG_DEADLINE_MS: u64 = 10_000;
/// Maximum length of the stored error of a failed lookup.
pub const CLUSTER_TAG_ERROR_BYTES: usize = 512;
/// Maximum time between the leader's polls of a tag while they fail.
pub const CLUSTER_POLL_RETRY_MS: u64 = 300_000;
/// Minimum time between a node's reports of the progress of one download.
pub const CLUSTER_PULL_REPORT_INTERVAL_MS: u64 = 10_000;

/// The file that tells the agent that the clock was set in a way that the kernel does not report,
/// such as from GPS. A reboot removes it.
pub const CLOCK_SET_FILE: &str = "/run/bargee-clock-set";
