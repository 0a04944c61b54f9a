//! Deletes the ioFog Controller's volume mounts and configuration files when they are not needed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{ControllerLink, LinkState};
use crate::domain::ids::Source;
use crate::domain::spec::WorkloadManifest;
use crate::domain::status::WorkloadStatus;

/// Deletes the volume mount and configuration directories that the ioFog Controller no longer lists
/// in `defined` and that none of its workloads may have mounted. Returns true if some of them
/// cannot be deleted yet.
pub fn delete_unused(
    link: &ControllerLink,
    state: &LinkState,
    defined: &BTreeSet<PathBuf>,
) -> bool {
    // Until the reconciler has stored the ioFog Controller's latest definitions, they may still
    // create workloads that mount any of the directories.
    if link.context.status_cache.status().managed.applied_sequence < state.sequence {
        return true;
    }
    let mut workloads = link.context.status_cache.workloads();
    workloads.retain(|workload| workload.source == Source::Managed);
    let mut is_waiting = false;
    for dir in link.files.list_mounted().iter().filter(|dir| !defined.contains(*dir)) {
        if workloads.iter().any(|workload| may_mount(workload, dir)) {
            is_waiting = true;
        } else if let Err(error) = link.files.delete_mounted(dir) {
            log::warn!("{error}");
        }
    }
    is_waiting
}

/// Returns true if one of the workload's containers may have mounted `dir` or a file in it.
fn may_mount(workload: &WorkloadStatus, dir: &Path) -> bool {
    // Until an update is complete, the old container may run again.
    let mut manifests = workload.rollout.rollback_manifests.iter().chain([&workload.manifest]);
    manifests.any(|manifest| mounts(manifest, dir))
}

/// Returns true if `manifest` mounts the host directory `dir` or a file in it.
pub fn mounts(manifest: &WorkloadManifest, dir: &Path) -> bool {
    manifest.spec.host_paths().any(|(path, _)| Path::new(path).starts_with(dir))
}
