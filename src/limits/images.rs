//! Limits on downloading images, applying deltas, verifying signatures and following tags.

// Downloads

/// Default of `images.maxDeltaWriteRatio`.
pub const DELTA_WRITE_RATIO: u64 = 100;

// Deltas

// Signatures

// Credentials

// Following a tag
