//! Checks that the host paths of a workload's bind mounts exist.

use std::path::Path;

use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::Spec;

/// Checks that every bind mount source exists. Fails with `InvalidSpec`, naming the first missing
/// path.
///
/// Podman (with any mount syntax) and containerd (containerd/pkg/cri/opts, `WithMounts`) create a
/// missing source as an empty directory, which would hide a missing disk. Docker rejects a missing
/// source itself.
pub(crate) fn check(spec: &Spec) -> EngineResult<()> {
    let missing = spec.host_paths().find(|(path, _)| !Path::new(path).exists());
    let Some((path, _)) = missing else { return Ok(()) };
    let message = "the mount source does not exist";
    Err(EngineError::new(EngineErrorKind::InvalidSpec, "mount", path, message))
}
