//! The operating system and processor that an image is built for.

use std::env::consts::ARCH;
use std::fmt;

use serde::{Deserialize, Serialize};

/// A platform, with the names that Go and the OCI image specification use.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[serde(default)]
pub struct Platform {
    /// The operating system, such as `linux`.
    pub os: String,
    /// The processor architecture, such as `arm64`.
    pub architecture: String,
    /// The version of the architecture, such as `v7`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variant: Option<String>,
}

impl Platform {
    /// Parses `OS/ARCHITECTURE[/VARIANT]`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('/').map(str::to_owned);
        let (os, architecture, variant) = (parts.next()?, parts.next()?, parts.next());
        let is_valid = parts.next().is_none() && !text.split('/').any(str::is_empty);
        is_valid.then_some(Self { os, architecture, variant })
    }

    /// Returns the platform of this device.
    pub fn native() -> Self {
        let architecture = match ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            "x86" => "386",
            "powerpc64" => "ppc64le",
            "loongarch64" => "loong64",
            other => other,
        };
        // One binary runs on several versions of 32-bit Arm, so the kernel is asked: `armv6l`.
        let kernel = nix::sys::utsname::uname().ok().filter(|_| ARCH == "arm");
        let variant = kernel.and_then(|kernel| Some(kernel.machine().to_str()?.get(3..5)?.into()));
        let variant = variant.filter(|variant: &String| variant.starts_with('v'));
        Self { os: "linux".to_owned(), architecture: architecture.to_owned(), variant }
    }

    /// Returns true for the `unknown/unknown` that marks a build's attestations in an index.
    pub fn is_attestation(&self) -> bool {
        self.os == "unknown" || self.architecture == "unknown"
    }

    /// Returns `None` unless this platform can run an image for `image`. Of several such images,
    /// the one with the highest rank fits best.
    pub(super) fn rank(&self, image: &Self) -> Option<impl Ord + use<>> {
        let is_supported = match (image.version(), self.version()) {
            (Some(needed), Some(present)) => needed <= present,
            _ => image.variant == self.variant,
        };
        let is_same = self.os == image.os && self.architecture == image.architecture;
        (is_same && is_supported).then(|| image.version())
    }

    /// Returns the major and minor number in a variant such as `v7` or `v8.2`.
    fn version(&self) -> Option<(u8, u8)> {
        let variant = self.variant.as_deref().filter(|variant| !variant.is_empty());
        let number = match (variant, self.architecture.as_str()) {
            (Some(variant), _) => variant.trim_start_matches('v'),
            (None, "arm64") => "8",
            (None, "arm") => "7",
            (None, _) => "1",
        };
        let (major, minor) = number.split_once('.').unwrap_or((number, "0"));
        major.parse().ok().zip(minor.parse().ok())
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        self.variant.iter().try_for_each(|variant| write!(f, "/{variant}"))
    }
}
