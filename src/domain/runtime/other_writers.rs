//! Decides whether a container that bargee does not manage keeps a workload from starting.
//!
//! Two copies of a database on one directory corrupt it, and its own lock file does not help,
//! because each copy sees other process IDs. A container that mounts the data at another path, or
//! read-only, is taken to share it on purpose.

use super::anonymous_volume::{compose_candidates, normalize};
use super::inventory::volume_prefix;
use crate::domain::spec::{Mount, Spec, VolumeNaming, WorkloadManifest};

/// The label with which Docker Compose, podman-compose and nerdctl mark a project's containers.
pub const COMPOSE_PROJECT_LABEL: &str = "com.docker.compose.project";

/// Host directories that hold devices, sockets and kernel state instead of data. Many containers
/// mount them at the same path.
const SYSTEM_DIRECTORIES: [&str; 6] =
    ["/dev/", "/proc/", "/sys/", "/run/", "/var/run/", "/tmp/.X11-unix/"];
/// The directory below `/run` where udisks mounts removable disks.
const REMOVABLE_DISKS: &str = "/run/media/";

/// A running or paused container that bargee does not manage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnmanagedContainer {
    /// The container's name, or its ID if it has none.
    pub name: String,
    /// The Compose project that the container belongs to, if any.
    pub compose_project: Option<String>,
    /// The mounts that the container can write to.
    pub mounts: Vec<WritableMount>,
}

/// A writable volume or bind mount of an [`UnmanagedContainer`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WritableMount {
    /// The volume's name on the engine, or `None` for a bind mount.
    pub volume: Option<String>,
    /// The path on the host.
    pub source: String,
    /// The path in the container.
    pub target: String,
}

/// Returns false if no container can conflict with `spec`, so that none has to be listed.
pub fn can_conflict(spec: &Spec) -> bool {
    spec.compose.is_some() || spec.mounts.iter().any(is_exclusive)
}

/// Returns a message that says which of `containers` keeps the workload from starting, and what to
/// do about it. `is_same_directory` compares a host path of the workload with one of a container.
///
/// # Errors
/// Returns the error of `is_same_directory`.
pub fn find_conflict<E>(
    manifest: &WorkloadManifest,
    containers: &[UnmanagedContainer],
    is_same_directory: impl Fn(&str, &str) -> Result<bool, E>,
) -> Result<Option<String>, E> {
    if let Some(project) = manifest.compose_project()
        && let Some(UnmanagedContainer { name, .. }) =
            containers.iter().find(|one| one.compose_project.as_deref() == Some(project))
    {
        return Ok(Some(format!(
            "the Compose project {project} is running outside bargee, in container {name}; run \
             `docker compose down` first, without --volumes"
        )));
    }
    let others = containers.iter().flat_map(|one| one.mounts.iter().map(|it| (&one.name, it)));
    for mount in manifest.spec.mounts.iter().filter(|mount| is_exclusive(mount)) {
        let target = normalize(&mount.target);
        let mut volumes = compose_candidates(manifest, &mount.target);
        volumes.extend(mount.volume_name(&volume_prefix(&manifest.key.application)));
        for (name, other) in others.clone().filter(|(_, it)| normalize(&it.target) == target) {
            let data = match (&other.volume, mount.bound_path()) {
                (Some(volume), _) if volumes.contains(volume) => format!("volume {volume}"),
                (_, Some(path)) if is_same_directory(path, &other.source)? => path.to_owned(),
                _ => continue,
            };
            return Ok(Some(format!(
                "container {name}, which bargee does not manage, also writes to {data} at \
                 {target}; stop that container, or mount the data read-only or at another path"
            )));
        }
    }
    Ok(None)
}

/// Returns the engine's names of the volumes that no process outside a running container may write
/// to when the workload starts. A volume that is a host directory is shared on purpose.
pub fn private_volumes(manifest: &WorkloadManifest) -> impl Iterator<Item = String> {
    let mounts = manifest.spec.mounts.iter();
    mounts
        .filter(|mount| is_exclusive(mount) && mount.bound_path().is_none())
        .filter_map(|mount| mount.volume_name(&volume_prefix(&manifest.key.application)))
}

/// Returns true if the workload writes data through `mount`, and has not declared it as shared.
fn is_exclusive(mount: &Mount) -> bool {
    let is_system = |path: &str| {
        let path = normalize(path) + "/";
        SYSTEM_DIRECTORIES.iter().any(|directory| path.starts_with(directory))
            && !path.starts_with(REMOVABLE_DISKS)
    };
    !mount.read_only
        && mount.options.naming != VolumeNaming::External
        && !mount.bound_path().is_some_and(is_system)
}
