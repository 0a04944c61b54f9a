//! Keeps a workload's anonymous volumes on containerd.
//!
//! For a `VOLUME` path without a mount, the CRI creates a directory that belongs to the container,
//! copies the image's files into it, and deletes it with the container. Before the container
//! starts, the agent *adopts* that directory: it renames it to `bargee/volumes/NAME` in
//! containerd's data directory, from where later containers mount it. Unlike a copy into the
//! agent's data directory, a rename is atomic, needs no disk space, keeps all file attributes, and
//! also works for a running container that an older agent created.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;

use super::client::Rpc;
use super::state_dirs::StateDirs;
use super::wire::cri;
use super::{Containerd, runtime_spec};
use crate::domain::protocol::NewContainer;
use crate::domain::runtime::EngineErrorKind::{ContainerNotFound, InvalidSpec, Transient};
use crate::domain::runtime::anonymous_volume::{
    VolumeOrigin, VolumeOwner, compose_candidates, has_compose_name, normalize, uncovered_paths,
};
use crate::domain::runtime::{ContainerState, ContainerSummary, EngineResult};
use crate::domain::spec::MountSource;
use crate::os::{atomic_file, sync};

/// Whether a directory that the CRI created for a `VOLUME` path may hold data from the container.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum VolumeContent {
    /// The container has not run, so its volume directory has only a copy of the image's files.
    FromImage,
    /// The container has run, and may have written to its volume directory.
    UserData,
}

/// The mounts in a container's OCI spec.
#[derive(Deserialize, Debug, Default)]
#[serde(default)]
pub(super) struct OciMounts {
    mounts: Vec<OciMount>,
}

#[derive(Deserialize, Debug, Default)]
#[serde(default)]
struct OciMount {
    source: String,
    destination: String,
}

impl OciMounts {
    /// Returns the image `VOLUME` paths at which the container has a volume, whether its directory
    /// still belongs to the CRI or the agent has taken it over.
    pub fn anonymous_volume_paths(&self) -> Vec<String> {
        let is_anonymous = |mount: &&OciMount| {
            let name = mount.source.rsplit('/').next().unwrap_or_default();
            cri_owner(&mount.source).is_some()
                || VolumeOrigin::parse(name).is_some()
                || has_compose_name(name, &mount.destination)
        };
        self.mounts.iter().filter(is_anonymous).map(|mount| normalize(&mount.destination)).collect()
    }
}

/// Returns the ID of the container for which the CRI created the volume directory `source`, or
/// `None` if `source` is another path.
fn cri_owner(source: &str) -> Option<&str> {
    let (_, below) = source.split_once("/io.containerd.grpc.v1.cri/containers/")?;
    Some(below.split_once("/volumes/")?.0)
}

/// Spells the paths of `mounts` as the image does in `declared`, its `VOLUME` paths. The CRI does
/// not recognize that a mount at `/data` covers `VOLUME data`, and then fails to create the
/// container.
pub(super) fn match_declared_paths(mounts: &mut [cri::Mount], declared: &[String]) {
    for path in declared.iter().filter(|path| !path.starts_with('/')) {
        let is_at_path =
            |mount: &&mut cri::Mount| normalize(&mount.container_path) == normalize(path);
        if let Some(mount) = mounts.iter_mut().find(is_at_path) {
            mount.container_path.clone_from(path);
        }
    }
}

impl Containerd {
    /// Returns the directories of the anonymous volumes, or `None` if the agent cannot see
    /// containerd's data directory, for example because the agent runs in a container.
    pub(super) fn anonymous_volume_dirs(&self) -> EngineResult<Option<StateDirs>> {
        Ok(self.client.settings()?.visible_root().map(|root| StateDirs::new(&root.join("bargee"))))
    }

    /// Returns the mounts for those anonymous volumes of a new container that already exist.
    /// `declared` are the image's `VOLUME` paths. The CRI creates directories for the remaining
    /// ones.
    pub(super) fn existing_anonymous_volumes(
        &self,
        rpc: &Rpc,
        new: &NewContainer,
        declared: &[String],
    ) -> EngineResult<Vec<cri::Mount>> {
        let paths = uncovered_paths(&new.manifest.spec, declared);
        let owner = VolumeOwner::from_labels(&new.labels);
        let Some((owner, first)) = owner.zip(paths.first()) else { return Ok(Vec::new()) };
        self.anonymous_volume_dirs()?.ok_or_else(|| {
            let message = format!(
                "the image declares the volume {first}, whose data cannot be kept without access \
                 to containerd's data directory; mount a volume or tmpfs there in the manifest"
            );
            rpc.error(InvalidSpec, message)
        })?;
        let mut mounts = Vec::new();
        for container_path in paths {
            let mut names = compose_candidates(&new.manifest, &container_path);
            names.push(owner.volume_name(&container_path));
            if let Some(host_path) = self.first_existing_volume(&names)? {
                mounts.push(cri::Mount { container_path, host_path, ..Default::default() });
            }
        }
        Ok(mounts)
    }

    /// Returns `new` with a bind mount for each anonymous volume of a Compose file whose data
    /// already exists, possibly under another name than the manifest's.
    pub(crate) fn resolve_compose_volumes(&self, new: &NewContainer) -> EngineResult<NewContainer> {
        let mut resolved = new.clone();
        for (index, mount) in new.manifest.spec.mounts.iter().enumerate() {
            let names = compose_candidates(&new.manifest, &mount.target);
            if let Some(path) = self.first_existing_volume(&names)? {
                Arc::make_mut(&mut resolved.manifest).spec.mounts[index].source =
                    MountSource::Host { path, mounted: false };
            }
        }
        Ok(resolved)
    }

    /// Returns the directory of the first of the volumes `names` that exists.
    fn first_existing_volume(&self, names: &[String]) -> EngineResult<Option<String>> {
        for name in names {
            if let Some(volume) = self.find_volume(name)? {
                return Ok(Some(volume.path));
            }
        }
        Ok(None)
    }

    /// Moves the `VOLUME` directories of the listed containers that have run out of the CRI's
    /// control, so that their data survives even if a container is removed outside the agent.
    /// Failures are only logged, because the agent tries again before it removes a container.
    pub(super) fn adopt_listed_volumes(&self, listed: &[ContainerSummary]) {
        let has_run = |one: &&ContainerSummary| {
            matches!(one.state, ContainerState::Running | ContainerState::Exited)
        };
        for container in listed.iter().filter(has_run) {
            if let Err(error) = self.adopt_volumes(container.id.as_str(), VolumeContent::UserData) {
                log::warn!("{error}");
                if error.kind.is_result_unknown() {
                    return;
                }
            }
        }
    }

    /// Turns the volume directories that the CRI created for the container `id` into its workload's
    /// anonymous volumes, and points the container's OCI spec to them. Can be repeated after a
    /// crash.
    pub(super) fn adopt_volumes(&self, id: &str, content: VolumeContent) -> EngineResult<()> {
        let rpc = Rpc::write("keep the volumes of container", id, runtime_spec::GET);
        let (container, spec) = match runtime_spec::read(&self.client, &rpc) {
            Err(error) if error.kind == ContainerNotFound => return Ok(()),
            result => result?,
        };
        let Some(owner) = VolumeOwner::from_labels(&container.labels) else { return Ok(()) };
        for mount in spec["mounts"].as_array().into_iter().flatten() {
            let OciMount { source, destination } = OciMount::deserialize(mount).unwrap_or_default();
            if cri_owner(&source) != Some(id) {
                continue;
            }
            let Some(dirs) = self.anonymous_volume_dirs()? else { return Ok(()) };
            let mut target = dirs.volume_dir(&owner.volume_name(&destination));
            let source = Path::new(&source);
            if content == VolumeContent::UserData && source.exists() && target.exists() {
                // The container's own `VOLUME` directory and the workload's existing volume may
                // both hold data, for example after a downgrade of the agent. Keep both, by moving
                // the container's directory to a volume named after its ID.
                let path = format!("{}-{id:.12}", normalize(&destination));
                target = dirs.volume_dir(&owner.volume_name(&path));
            }
            move_unless_present(source, &target).map_err(|error| {
                let (source, target) = (source.display(), target.display());
                rpc.error(Transient, format!("failed to move {source} to {target}: {error}"))
            })?;
            let mut moved = mount.clone();
            moved["source"] = target.display().to_string().into();
            runtime_spec::apply_patch(&self.client, &rpc, &json!({"mounts": [moved]}).to_string())?;
        }
        Ok(())
    }
}

/// Durably renames the directory `source` to `target`. Does nothing if `target` exists or `source`
/// does not.
fn move_unless_present(source: &Path, target: &Path) -> io::Result<()> {
    if target.try_exists()? || !source.try_exists()? {
        return Ok(());
    }
    let parent = target.parent().ok_or(io::ErrorKind::InvalidInput)?;
    DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    // Sync the volume directory to disk, because the CRI does not flush the files that it copied
    // there from the image. A power cut could otherwise leave them empty for good.
    sync::sync_file_system(source)?;
    fs::rename(source, target)?;
    atomic_file::sync_directory(parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_anonymous_volumes_before_and_after_adoption() {
        let container = "/c/io.containerd.grpc.v1.cri/containers/c1";
        let spec = json!({"mounts": [
            {"destination": "/new/", "source": format!("{container}/volumes/0a")},
            {"destination": "/kept", "source": "/c/bargee/volumes/bargee-shop._db_kept"},
            {"destination": "/named", "source": "/d/volumes/bargee-shop.data"},
            {"destination": "/etc/hosts", "source": format!("{container}/hosts")},
        ]});
        assert_eq!(
            OciMounts::deserialize(&spec).unwrap().anonymous_volume_paths(),
            ["/new", "/kept"]
        );
    }

    #[test]
    fn mount_at_a_relative_volume_path_is_spelled_as_in_the_image() {
        let mount = |path: &str| cri::Mount { container_path: path.into(), ..Default::default() };
        let mut mounts = ["/data", "/db", "/other"].map(mount);
        match_declared_paths(&mut mounts, &["data".into(), "/db/".into(), "new".into()]);
        assert_eq!(mounts, ["data", "/db", "/other"].map(mount));
    }

    #[test]
    fn adoption_can_be_repeated_and_never_replaces_a_volume() {
        let root = tempfile::tempdir().unwrap();
        let target = root.path().join("bargee/volumes/data");
        for name in ["first", "second"] {
            let source = root.path().join(name);
            fs::create_dir_all(source.join(name)).unwrap();
            move_unless_present(&source, &target).unwrap();
            move_unless_present(&source, &target).unwrap();
        }
        assert!(target.join("first").exists() && !target.join("second").exists());
    }
}
