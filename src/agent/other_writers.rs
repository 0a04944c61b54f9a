//! Checks that no container outside bargee writes to a workload's data. A deploy is rejected if one
//! does, and the check is repeated before each create and start, whatever the workload's source.

use std::os::unix::fs::MetadataExt;

use crate::domain::runtime::other_writers::{can_conflict, find_conflict};
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::WorkloadManifest;
use crate::engine::Engine;
use crate::engine::host::paths::not_responding;
use crate::os::path_guard;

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
