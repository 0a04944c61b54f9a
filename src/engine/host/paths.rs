//! Checks that the host paths of a workload's bind mounts exist.

use std::path::Path;

use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::{MountSource, Spec};

/// Checks that the source of every bind mount without the option `create` exists. Fails with
/// `InvalidSpec`, naming the first missing path.
///
/// Podman (with any mount syntax) and containerd (containerd/pkg/cri/opts, `WithMounts`) create a
/// missing source as an empty directory, which would hide a missing disk. Docker rejects a missing
/// source itself.
pub(crate) fn check(spec: &Spec) -> EngineResult<()> {
    let missing = spec.mounts.iter().find_map(|mount| match &mount.source {
        MountSource::Host { path, .. } if !mount.options.create && !Path::new(path).exists() => {
            Some(path.as_str())
        }
        _ => None,
    });
    let Some(path) = missing else { return Ok(()) };
    let message = "the mount source does not exist";
    Err(EngineError::new(EngineErrorKind::InvalidSpec, "mount", path, message))
}
