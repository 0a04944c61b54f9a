//! Limits on downloading images, applying deltas, verifying signatures and following tags.

// Downloads

/// Minimum of `images.maxDownloadRate`. A registry would close a slower connection.
pub const MIN_DOWNLOAD_BYTES_PER_SECOND: u64 = 1_000;
/// Default of `images.maxDeltaWriteRatio`.
pub const DELTA_WRITE_RATIO: u64 = 100;

// Deltas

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
