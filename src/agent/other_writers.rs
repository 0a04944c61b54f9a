//! Checks that no container outside bargee writes to a workload's data. A deploy is rejected if one
//! does, and the check is repeated before each create and start, whatever the workload's source.
//! Those later checks also look for stray processes that write to the workload's volumes.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::domain::runtime::other_writers::{can_conflict, find_conflict, private_volumes};
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::WorkloadManifest;
use crate::engine::Engine;
use crate::engine::host::paths::not_responding;
use crate::os::open_files::{self, Writer};
use crate::os::path_guard;
use crate::util::text::quoted;

/// Checks that no container conflicts with one of `manifests`. Calls the engine only if one can.
///
/// # Errors
/// `DataInUse`, the error of the engine call that lists the containers, or [`not_responding`].
pub fn check(engine: &Engine, manifests: &[&WorkloadManifest]) -> EngineResult<()> {
    if !manifests.iter().any(|manifest| can_conflict(&manifest.spec)) {
        return Ok(());
    }
    let containers = engine.unmanaged_containers()?;
    for manifest in manifests {
        if let Some(message) = find_conflict(manifest, &containers, is_same_directory)? {
            let key = manifest.key.to_string();
            return Err(EngineError::new(EngineErrorKind::DataInUse, "start", key, message));
        }
    }
    Ok(())
}

/// Checks that no process on the host, and none that has outlived its container, has a file in one
/// of the workload's named volumes open for writing.
///
/// # Errors
/// `DataInUse`, or the error of the engine call that looks up a volume or a container.
pub fn check_processes(engine: &Engine, manifest: &WorkloadManifest) -> EngineResult<()> {
    for volume in private_volumes(manifest) {
        let directory = match engine.volume_directory(&volume) {
            // The volume's driver has no directory on the host.
            Err(error) if error.kind == EngineErrorKind::InvalidSpec => None,
            other => other?,
        };
        // The agent may not see a path that the engine sees.
        let resolve = |path| path_guard::run(path, Path::canonicalize).ok();
        let Some(directory) = directory.and_then(resolve) else { continue };
        for writer in open_files::writers(&directory) {
            // Look again, because the process may have ended with its container in the meantime.
            if is_stray(engine, &writer, &directory)?
                && open_files::writer(writer.pid, &directory).is_some()
            {
                let (pid, name, key) = (writer.pid, quoted(&writer.name), manifest.key.to_string());
                let message = format!(
                    "process {pid} ({name}) still has a file in volume {volume} open for writing; \
                     wait for it or stop it"
                );
                return Err(EngineError::new(EngineErrorKind::DataInUse, "start", key, message));
            }
        }
    }
    Ok(())
}

/// Returns true if `writer` belongs to no running container. Workloads may share a volume, and the
/// old container of an update still runs during the first check.
fn is_stray(engine: &Engine, writer: &Writer, directory: &Path) -> EngineResult<bool> {
    for id in &writer.containers {
        if engine.inspect(id)?.is_some_and(|container| container.state.is_live()) {
            return Ok(false);
        }
    }
    // A process that sees the volume at another path may be in a container without a cgroup.
    Ok(!writer.containers.is_empty() || writer.path.starts_with(directory))
}

/// Returns true if both host paths lead to one directory. Files, such as sockets, are shared.
fn is_same_directory(own: &str, other: &str) -> EngineResult<bool> {
    let found = path_guard::metadata(own);
    if let Some(hang) = found.as_ref().err().and_then(|it| not_responding("mount", own, it)) {
        return Err(hang);
    }
    Ok(match (found, path_guard::metadata(other)) {
        (Ok(a), Ok(b)) => a.is_dir() && (a.dev(), a.ino()) == (b.dev(), b.ino()),
        // The agent may not see a path that the engine sees.
        _ => own == other,
    })
}
