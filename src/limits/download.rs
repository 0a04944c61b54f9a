//! Limits on downloading a model or knowledge base from an untrusted registry.

/// Timeout for looking up a registry's host name, and again for connecting to it.
pub const ITEM_CONNECT_TIMEOUT_MS: u64 = 15_000;
/// Maximum number of redirects that one request to a registry follows.
pub const ITEM_REDIRECTS: usize = 10;
/// Maximum size of a registry's response that is read into memory, such as an OCI manifest.
pub const ITEM_METADATA_BYTES: u64 = 8 << 20;
/// Maximum number of pages in the file list of a Hugging Face repository.
pub const ITEM_LISTING_PAGES: usize = 1_000;
/// Maximum combined size of the pages in the file list of a Hugging Face repository. Only the
/// selected files are kept in memory, and [`ITEM_METADATA_BYTES`] applies to those.
pub const ITEM_LISTING_BYTES: usize = 256 << 20;
/// Maximum number of files and directories in one model or knowledge base.
pub const ITEM_FILES: usize = 20_000;
/// How many times their combined size the archives of one model or knowledge base may expand to,
/// beyond [`ITEM_UNPACK_MIN_BYTES`].
pub const ITEM_UNPACK_RATIO: u64 = 100;
/// The combined size that the archives of one model or knowledge base may always expand to.
pub const ITEM_UNPACK_MIN_BYTES: u64 = 256 << 20;
/// How long the agent waits for data from a registry before it gives up on the connection.
pub const DOWNLOAD_STALL_MS: u64 = 60_000;
/// A response from a registry counts as stalled if receiving this much of it takes longer than
/// [`DOWNLOAD_STALL_MS`]. That is about 550 bytes per second.
pub const ITEM_MIN_PROGRESS_BYTES: usize = 32 << 10;
/// Disk space that downloads of models and knowledge bases leave free, for the agent's store and
/// for containers.
pub const ITEM_DISK_RESERVE_BYTES: u64 = 64 << 20;
/// How much is downloaded between two syncs of a partial file, and so the most that a power cut
/// loses.
pub const ITEM_SYNC_BYTES: u64 = 16 << 20;
