//! Gives a new named volume the owner and mode that the image has at its mount point, as Docker
//! does. Otherwise an image that does not run as root could not write to its volume.
//!
//! The agent may not mount file systems, so it reads the directories of the image's layers.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Component, Path, PathBuf};

use super::Containerd;
use super::client::Rpc;
use super::wire::containerd::{SnapshotMount, SnapshotMountsResponse, SnapshotRequest};
use crate::domain::ids::ContainerId;
use crate::domain::protocol::NewContainer;
use crate::domain::runtime::EngineErrorKind::Transient;
use crate::domain::runtime::EngineResult;

const MOUNTS: &str = "/containerd.services.snapshots.v1.Snapshots/Mounts";

impl Containerd {
    /// Sets the owner and mode of the unused volumes of the container `id`, which was created from
    /// `new` and has not run.
    pub(super) fn set_volume_owners(
        &self,
        id: &ContainerId,
        new: &NewContainer,
    ) -> EngineResult<()> {
        let rpc = Rpc::read("set the owner of a volume of container", id.as_str(), MOUNTS);
        for mount in new.manifest.spec.mounts.iter().filter(|mount| !mount.options.no_copy) {
            let volume = mount.volume_name(&new.volume_prefix).map(|it| self.dirs.volume_dir(&it));
            let Some(volume) = volume.filter(|volume| is_unused(volume)) else { continue };
            let (snapshotter, key) = (self.client.snapshotter()?, id.to_string());
            let request = SnapshotRequest { snapshotter, key, parent: String::new() };
            let SnapshotMountsResponse { mounts } = self.client.request(&rpc, &request)?;
            let layers = mounts.first().map(layers).unwrap_or_default();
            let Some(original) = find_directory(&layers, &mount.target) else { continue };
            fs::set_permissions(&volume, original.permissions())
                .and_then(|()| chown(&volume, Some(original.uid()), Some(original.gid())))
                .map_err(|error| rpc.error(Transient, format!("{}: {error}", volume.display())))?;
        }
        Ok(())
    }
}

/// Returns true if a volume is empty, and neither the user nor an image has given it to an
/// unprivileged user.
fn is_unused(volume: &Path) -> bool {
    fs::metadata(volume).is_ok_and(|it| it.uid() == 0 && it.mode() & 0o022 == 0)
        && fs::read_dir(volume).is_ok_and(|mut entries| entries.next().is_none())
}

/// Returns the directories that make up a new container's root file system, topmost first. There
/// are none if the snapshotter uses block devices.
fn layers(mount: &SnapshotMount) -> Vec<&str> {
    if mount.kind == "bind" {
        return vec![&mount.source];
    }
    let lower = mount.options.iter().filter_map(|option| option.strip_prefix("lowerdir="));
    lower.flat_map(|directories| directories.split(':')).collect()
}

/// Returns the metadata of the directory `target` in the topmost layer that has it. The image is
/// untrusted, so this follows no symbolic link, which would resolve on the host.
fn find_directory(layers: &[&str], target: &str) -> Option<Metadata> {
    'layers: for layer in layers {
        let (mut path, mut found) = (PathBuf::from(layer), None);
        for component in Path::new(target.trim_start_matches('/')).components() {
            let Component::Normal(name) = component else { return None };
            path.push(name);
            match fs::symlink_metadata(&path) {
                Ok(metadata) if metadata.is_dir() => found = Some(metadata),
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue 'layers,
                _ => return None,
            }
        }
        return found;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_directory_in_the_topmost_layer_without_leaving_the_image() {
        let root = tempfile::tempdir().unwrap();
        for directory in ["top/var/both", "base/var/both", "base/var/old", "base/link"] {
            fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        std::os::unix::fs::symlink(root.path(), root.path().join("top/link")).unwrap();
        let options = vec![format!("lowerdir={0}/top:{0}/base", root.path().display())];
        let mount = SnapshotMount { kind: "overlay".into(), source: "overlay".into(), options };
        let find = |target| find_directory(&layers(&mount), target).map(|found| found.ino());
        let inode = |path| Some(fs::metadata(root.path().join(path)).unwrap().ino());
        assert_eq!(find("/var/both"), inode("top/var/both"));
        assert_eq!(find("/var/old/"), inode("base/var/old"));
        assert_eq!(["/missing", "/link", "/link/base", "/../base"].map(find), [None; 4]);
    }
}
