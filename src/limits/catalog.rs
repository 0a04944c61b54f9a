//! Limits on catalog items (models and knowledge bases) and on the scheduling of their downloads.

/// Maximum number of local catalog items on a node, of both kinds together.
pub const MAX_CATALOG_ITEMS: usize = 256;
/// Maximum number of catalog items that are downloaded at the same time.
pub const MAX_CONCURRENT_ITEM_PULLS: usize = 2;
/// The time after which an attempt to download a catalog item is canceled. The next attempt resumes
/// from the partial files.
pub const ITEM_PULL_TIMEOUT_MS: u64 = 6 * 3_600_000;
/// The delay before a failed download or mount of catalog items is retried. It doubles with each
/// further failure.
pub const ITEM_RETRY_DELAY_MS: u64 = 10_000;
/// The longest delay before a failed download or mount of catalog items is retried.
pub const ITEM_RETRY_MAX_DELAY_MS: u64 = 600_000;
/// The shortest time between two publications of the progress of one catalog item's download.
pub const ITEM_PROGRESS_INTERVAL_MS: u64 = 200;
