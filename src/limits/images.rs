//! Limits on downloading images, applying deltas, verifying signatures and following tags.

// Downloads

/// Minimum of `images.maxDownloadRate`. A registry would close a slower connection.
pub const MIN_DOWNLOAD_BYTES_PER_SECOND: u64 = 1_000;
/// Default of `images.maxDeltaWriteRatio`.
pub const DELTA_WRITE_RATIO: u64 = 100;

// Deltas

// Signatures

// Credentials

/// Maximum size of the file that `docker login` writes.
pub const AUTH_FILE_BYTES: u64 = 1 << 20;
/// Timeout for a credential helper, which may have to ask a cloud's API over a slow link.
pub const CREDENTIAL_HELPER_TIMEOUT_MS: u64 = 30_000;

// Following a tag
