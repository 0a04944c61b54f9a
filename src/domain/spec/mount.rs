//! The options of volumes and bind mounts, and the files that a manifest defines inline.

use std::collections::BTreeMap;

use super::secret::SecretRef;

/// The optional settings of a volume or bind mount. The default sets none of them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct MountOptions {
    /// How the engine changes the SELinux label of the mounted files. `None` keeps their label.
    pub selinux: Option<Relabel>,
    /// The propagation mode of a bind mount. `None` uses the engine's default.
    pub propagation: Option<Propagation>,
    /// If true, the missing host path of a bind mount is created as a directory.
    pub create: bool,
    /// How a named volume gets its name on the engine.
    pub naming: VolumeNaming,
    /// If true, the engine does not copy the image's files into an empty volume.
    pub no_copy: bool,
    /// The relative path in a named volume that is mounted in place of the whole volume.
    pub subpath: Option<String>,
    /// The volume driver to use if the volume has to be created. `None` selects the `local` driver.
    pub driver: Option<String>,
    /// The options that the volume driver gets when a missing volume is created.
    pub driver_options: BTreeMap<String, String>,
}

impl MountOptions {
    /// Returns true if a missing volume has to be created with a driver or with driver options.
    pub fn has_driver_settings(&self) -> bool {
        self.driver.is_some() || !self.driver_options.is_empty()
    }

    /// Returns true if the mount has an option that Docker or Podman accepts only in the syntax
    /// `SOURCE:TARGET:OPTIONS`. Paths in that syntax cannot contain a colon.
    pub fn needs_colon_syntax(&self) -> bool {
        self.selinux.is_some() || self.propagation.is_some() || self.no_copy
    }
}

/// How a named volume gets its name on the engine.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum VolumeNaming {
    /// The engine's name for the volume is the name in the manifest with a per-application prefix.
    #[default]
    Prefixed,
    /// The volume has this name on the engine, and is created if it is missing.
    EngineName(String),
    /// The volume is managed outside bargee, and its name is used without a prefix. The agent waits
    /// for the volume to exist, and never creates or removes it.
    External,
}

/// The SELinux label that mounted files get.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Relabel {
    /// Every container may use the mounted files.
    Shared,
    /// Only the container that mounts the files may use them.
    Private,
}

impl Relabel {
    /// Each kind of SELinux label with its name in manifests and in the Docker API.
    pub const NAMES: &[(&str, Self)] = &[("z", Self::Shared), ("Z", Self::Private)];

    /// Returns the mount option that selects this kind of SELinux label.
    pub fn as_str(self) -> &'static str {
        Self::NAMES[self as usize].0
    }
}

/// The propagation mode of a bind mount: whether new mounts below it are shared between the host
/// and the container. The modes that start with `R` also apply to existing submounts. See
/// mount_namespaces(7).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Propagation {
    /// New mounts do not propagate.
    Private,
    /// The recursive form of [`Self::Private`].
    Rprivate,
    /// New mounts propagate from the host to the container.
    Slave,
    /// The recursive form of [`Self::Slave`].
    Rslave,
    /// New mounts propagate in both directions.
    Shared,
    /// The recursive form of [`Self::Shared`].
    Rshared,
}

impl Propagation {
    /// Each propagation mode with its name in manifests and in the Docker API.
    pub const NAMES: &[(&str, Self)] = &[
        ("private", Self::Private),
        ("rprivate", Self::Rprivate),
        ("slave", Self::Slave),
        ("rslave", Self::Rslave),
        ("shared", Self::Shared),
        ("rshared", Self::Rshared),
    ];

    /// Returns the mount option that selects this propagation mode.
    pub fn as_str(self) -> &'static str {
        Self::NAMES[self as usize].0
    }

    /// Returns true if the propagation mode also applies to the mounts below the bind mount.
    pub fn is_recursive(self) -> bool {
        matches!(self, Self::Rprivate | Self::Rslave | Self::Rshared)
    }
}

/// The content of a file in `spec.configs`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConfigContent {
    /// Text that is part of the manifest.
    Text(String),
    /// The value of a secret.
    Secret(SecretRef),
}

/// A file that the manifest defines, and which is mounted read-only in the container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InlineConfig {
    /// Absolute path of the file in the container.
    pub target: String,
    /// The content of the file.
    pub content: ConfigContent,
    /// The permission bits of the file.
    pub mode: u32,
    /// The ID of the user who owns the file.
    pub uid: u32,
    /// The ID of the group that owns the file.
    pub gid: u32,
}
