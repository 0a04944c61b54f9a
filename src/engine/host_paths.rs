//! Mount sources that are there.

use std::path::Path;

use crate::domain::declared::Spec;
use crate::domain::fault::{EngineError, EngineErrorKind};

/// Checks that the mount sources are there, for engines that make a missing one as an empty folder
/// and so hide a missing disk: Podman, whichever way the mount is written, and containerd
/// (containerd/pkg/cri/opts, `WithMounts`). Docker refuses by itself.
///
/// # Errors
/// [`FaultKind::Refused`] naming the first that is not.
pub(super) fn check(spec: &Spec) -> Result<(), EngineError> {
    match spec.host_paths().find(|(path, _)| !Path::new(path).exists()) {
        None => Ok(()),
        Some((path, _)) => Err(EngineError::new(
            EngineErrorKind::InvalidSpec,
            "mount",
            path,
            "the mount source does not exist",
        )),
    }
}
