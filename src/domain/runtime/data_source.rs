//! Identifies the data behind a workload's mounts, in a form that is the same for all workloads.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::anonymous_volume::{VolumeOwner, normalize};
use super::inventory::volume_prefix;
use crate::domain::spec::{Mount, MountSource, Spec, WorkloadManifest};

/// Where a mount keeps its data. This is a stored format.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum DataSource {
    /// A named or anonymous volume, by its name on the engine.
    Volume(String),
    /// A host path.
    Host(String),
}

impl DataSource {
    fn of(mount: &Mount, manifest: &WorkloadManifest) -> Self {
        match &mount.source {
            MountSource::Host { path, .. } => Self::Host(path.clone()),
            MountSource::Volume(_) => {
                let prefix = volume_prefix(&manifest.key.application);
                Self::Volume(mount.volume_name(&prefix).unwrap_or_default())
            }
        }
    }

    /// Returns true if both are the same volume, or one host path is or contains the other.
    pub fn overlaps(&self, other: &Self) -> bool {
        let (Self::Host(a), Self::Host(b)) = (self, other) else { return self == other };
        let (a, b) = (normalize(a), normalize(b));
        Path::new(&a).starts_with(&b) || Path::new(&b).starts_with(&a)
    }

    /// Returns true if a container for `manifest` can read some of this data.
    pub fn is_mounted_by(&self, manifest: &WorkloadManifest) -> bool {
        self.is_used_by(manifest, |_| true)
    }

    /// Returns true if a container for `manifest` can change some of this data.
    pub fn is_written_by(&self, manifest: &WorkloadManifest) -> bool {
        self.is_used_by(manifest, |mount| !mount.read_only)
    }

    fn is_used_by(&self, manifest: &WorkloadManifest, counts: fn(&Mount) -> bool) -> bool {
        let anonymous = VolumeOwner::new(&manifest.key, None);
        let mut mounts = manifest.spec.mounts.iter().filter(|mount| counts(mount));
        mounts.any(|mount| self.overlaps(&Self::of(mount, manifest)))
            || matches!(self, Self::Volume(name) if anonymous.owns(name))
    }
}

impl fmt::Display for DataSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::Host(path) => f.write_str(path),
        }
    }
}

/// Returns the mount that `spec` declares at the path `target` in the container.
pub fn mount_at<'a>(spec: &'a Spec, target: &str) -> Option<&'a Mount> {
    spec.mounts.iter().find(|mount| normalize(&mount.target) == normalize(target))
}

/// Returns each path of `update.snapshot` with its data. A path without a mount in the manifest
/// stands for an anonymous volume.
pub fn snapshot_sources(
    manifest: &WorkloadManifest,
) -> impl Iterator<Item = (&String, DataSource)> {
    manifest.spec.update.snapshot.iter().map(move |target| {
        let source = match mount_at(&manifest.spec, target) {
            Some(mount) => DataSource::of(mount, manifest),
            None => DataSource::Volume(VolumeOwner::new(&manifest.key, None).volume_name(target)),
        };
        (target, source)
    })
}
