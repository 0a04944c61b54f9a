//! Limits on models and knowledge bases and on the scheduling of their downloads.

/// Maximum combined number of models and knowledge bases on a node, not counting the ones from an
/// ioFog Controller.
pub const MAX_CATALOG_ITEMS: usize = 256;
/// Maximum number of models and knowledge bases that are downloaded at the same time.
pub const MAX_CONCURRENT_ITEM_PULLS: usize = 2;
/// The time after which an attempt to download a model or knowledge base is canceled. The next
/// attempt resumes from the partial files.
pub const ITEM_PULL_TIMEOUT_MS: u64 = 6 * 3_600_000;
/// The delay before a failed download or mount of models or knowledge bases is retried. It doubles
/// with each further failure.
pub const ITEM_RETRY_DELAY_MS: u64 = 10_000;
/// The longest delay before a failed download or mount of models or knowledge bases is retried.
pub const ITEM_RETRY_MAX_DELAY_MS: u64 = 600_000;
/// The longest delay before a large model or knowledge base is downloaded again after its data
/// turned out to be unusable.
pub const ITEM_REDOWNLOAD_MAX_DELAY_MS: u64 = 7 * 24 * 3_600_000;
/// The shortest time between two progress updates for one download of a model or knowledge base.
pub const ITEM_PROGRESS_INTERVAL_MS: u64 = 200;
