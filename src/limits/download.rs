//! Limits on requests to registries, and on the content of models and knowledge bases.

/// Timeout for looking up a registry's host name, and again for connecting to it.
pub const REGISTRY_CONNECT_TIMEOUT_MS: u64 = 15_000;
/// Maximum number of redirects that one request to a registry follows.
pub const REGISTRY_REDIRECTS: usize = 10;
/// Maximum size of a registry's response that is read into memory, such as an image's
/// configuration.
pub const REGISTRY_METADATA_BYTES: u64 = 8 << 20;
/// Maximum size of an OCI manifest or index, and of all pages of a list of referrers.
pub const REGISTRY_MANIFEST_BYTES: u64 = 4 << 20;
/// Maximum number of pages in a list of referrers.
pub const REGISTRY_REFERRER_PAGES: usize = 20;
/// Maximum number of OCI indexes between a tag and its manifest.
pub const REGISTRY_NESTED_INDEXES: usize = 3;
/// A connection on which a registry sends nothing for this long is closed.
pub const DOWNLOAD_STALL_MS: u64 = 60_000;
/// The longest `Retry-After` that a request waits out instead of failing.
pub const REGISTRY_PAUSE_WAIT_MS: u64 = 30_000;
/// How often one request is sent to a registry that keeps answering with `Retry-After`.
pub const REGISTRY_PAUSES: usize = 3;
/// The longest `Retry-After` that is honored.
pub const REGISTRY_RETRY_AFTER_MAX_MS: u64 = 3_600_000;
/// How long a download that was making progress keeps reconnecting without making more.
pub const DOWNLOAD_OUTAGE_MS: u64 = 120_000;
/// The longest delay between those attempts.
pub const DOWNLOAD_RETRY_MAX_DELAY_MS: u64 = 8_000;
/// Maximum number of pages in the file list of a Hugging Face repository.
pub const ITEM_LISTING_PAGES: usize = 1_000;
/// Maximum combined size of the pages in the file list of a Hugging Face repository. Only the
/// selected files are kept in memory, and [`REGISTRY_METADATA_BYTES`] applies to those.
pub const ITEM_LISTING_BYTES: usize = 256 << 20;
/// Maximum number of files and directories in one model or knowledge base.
pub const ITEM_FILES: usize = 20_000;
/// How many times their combined size the archives of one model or knowledge base may expand to,
/// beyond [`ITEM_UNPACK_MIN_BYTES`].
pub const ITEM_UNPACK_RATIO: u64 = 100;
/// The combined size that the archives of one model or knowledge base may always expand to.
pub const ITEM_UNPACK_MIN_BYTES: u64 = 256 << 20;
/// A response from a registry counts as stalled if receiving this much of it takes longer than the
/// stall timeout of one minute. That is about 550 bytes per second.
pub const DOWNLOAD_MIN_PROGRESS_BYTES: usize = 32 << 10;
/// Disk space that downloads leave free, for the agent's store and for containers.
pub const DOWNLOAD_DISK_RESERVE_BYTES: u64 = 64 << 20;
/// How much is downloaded between two syncs of a partial file, and so the most that a power cut
/// loses.
pub const DOWNLOAD_SYNC_BYTES: u64 = 1 << 20;
/// Maximum number of syncs of one file. A file of several GiB is synced less often.
pub const DOWNLOAD_SYNCS: u64 = 1_000;
