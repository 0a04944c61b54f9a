//! The device's settings for how images are downloaded.

use crate::domain::spec::image_ref::{DOCKER_HUB, host_of};
use crate::limits;

/// The download settings in the `images` section of the agent's configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DownloadSettings {
    /// Whether the engine or the agent downloads images.
    pub mode: DownloadMode,
    /// The limit for all downloads together, in bytes per second.
    pub max_bytes_per_second: Option<u64>,
    /// The registries in which the agent looks for deltas.
    pub deltas: DeltaLookup,
    /// The most extra bytes that a delta may write to disk for each byte that it saves on the link.
    pub max_delta_write_ratio: u64,
}

impl Default for DownloadSettings {
    fn default() -> Self {
        Self {
            mode: DownloadMode::Auto,
            max_bytes_per_second: None,
            deltas: DeltaLookup::Auto,
            max_delta_write_ratio: limits::DELTA_WRITE_RATIO,
        }
    }
}

/// The setting `images.download`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DownloadMode {
    /// The engine, unless a rate limit is set, a delta exists or the pull has been interrupted.
    Auto,
    /// Always the agent.
    Agent,
    /// Always the engine.
    Engine,
}

/// The setting `images.deltas`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeltaLookup {
    /// Every registry except Docker Hub, which counts the requests against a quota.
    Auto,
    /// Every registry.
    Always,
    /// No registry.
    Never,
}

impl DeltaLookup {
    /// Returns true if the agent looks for deltas in the registry of `image`.
    pub fn applies_to(self, image: &str) -> bool {
        self == Self::Always || (self == Self::Auto && host_of(image) != DOCKER_HUB)
    }
}
