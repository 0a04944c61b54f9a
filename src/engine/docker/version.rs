//! Parses Docker API versions and chooses the one to use with an engine.

use std::fmt;

/// The newest Docker API version that bargee has been tested with.
pub(super) const NEWEST_TESTED: ApiVersion = ApiVersion { major: 1, minor: 41 };

/// A version of the Docker API, or of Podman's native API, whose version is the Podman release.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ApiVersion {
    major: u16,
    minor: u16,
}

impl ApiVersion {
    pub const fn new(major: u16, minor: u16) -> Self {
        Self { major, minor }
    }

    /// Parses the first two numbers of a Podman release such as `4.3.1`.
    pub fn parse_release(text: &str) -> Option<Self> {
        let mut numbers = text.split('.').map(|number| number.parse::<u16>().ok());
        Some(Self::new(numbers.next()??, numbers.next()??))
    }

    /// Parses a Docker API version such as `1.41`.
    pub fn parse(text: &str) -> Option<Self> {
        let (major, minor) = text.split_once('.')?;
        Some(Self { major: major.parse().ok()?, minor: minor.parse().ok()? })
    }

    /// Chooses the API version for an engine that supports `oldest` to `newest`: the newest tested
    /// version, clamped to that range.
    pub fn negotiate(newest: Self, oldest: Option<Self>) -> Self {
        let preferred = newest.min(NEWEST_TESTED);
        oldest.map_or(preferred, |oldest| preferred.max(oldest))
    }
}

impl fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn negotiate(newest: &str, oldest: &str) -> String {
        let newest = ApiVersion::parse(newest).unwrap();
        ApiVersion::negotiate(newest, ApiVersion::parse(oldest)).to_string()
    }

    #[test]
    fn clamps_newest_tested_version_to_engine_range() {
        assert_eq!(negotiate("1.41", "1.12"), "1.41");
        assert_eq!(negotiate("1.39", "1.12"), "1.39");
        assert_eq!(negotiate("1.43", "1.24"), "1.41");
        assert_eq!(negotiate("1.52", "1.44"), "1.44");
        assert_eq!(negotiate("1.9", ""), "1.9");
    }

    #[test]
    fn compares_minor_versions_numerically() {
        assert!(ApiVersion::parse("1.9") < ApiVersion::parse("1.41"));
    }

    #[test]
    fn rejects_malformed_versions() {
        for text in ["", "1", "1.", ".41", "1.41.2", "v1.41", "1.x", "99999999.1"] {
            assert_eq!(ApiVersion::parse(text), None, "{text}");
        }
    }
}
