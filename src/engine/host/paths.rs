//! Checks that the host paths of a workload's bind mounts exist.

use std::io;

use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::{MountSource, Spec};
use crate::os::path_guard::{self, NotResponding};

/// Checks that the source of every bind mount without the option `create` exists. Fails with
/// `InvalidSpec`, naming the first missing path, or like [`not_responding`].
///
/// Podman (with any mount syntax) and containerd (containerd/pkg/cri/opts, `WithMounts`) create a
/// missing source as an empty directory, which would hide a missing disk. Docker rejects a missing
/// source itself.
pub(crate) fn check(spec: &Spec) -> EngineResult<()> {
    for mount in spec.mounts.iter().filter(|mount| !mount.options.create) {
        let MountSource::Host { path, .. } = &mount.source else { continue };
        path_guard::metadata(path).map_err(|error| {
            not_responding("mount", path, &error).unwrap_or_else(|| {
                let message = "the mount source does not exist";
                EngineError::new(EngineErrorKind::InvalidSpec, "mount", path, message)
            })
        })?;
    }
    Ok(())
}

/// Returns the error that makes a workload wait for `path`, if the cause of `error` is a mount that
/// does not respond. `call` says what the path is for, such as `mount`.
pub(crate) fn not_responding(
    call: &'static str,
    path: &str,
    error: &io::Error,
) -> Option<EngineError> {
    let kind = match NotResponding::of(error)?.is_recent {
        true => EngineErrorKind::HostPathSlow,
        false => EngineErrorKind::HostPath,
    };
    let text = format!("{error}; the workload starts once it does");
    Some(EngineError { is_host_fault: true, ..EngineError::new(kind, call, path, text) })
}
