//! Keeps containers from redirecting the agent's access to host paths.
//!
//! A container can replace anything below a writable mount with a symbolic link. The agent and the
//! engine run as root, and would resolve that link on the host.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use super::links::{RemoteMounts, ResolvedPath};

/// The host paths that containers can write.
#[derive(Debug, Default)]
pub struct WritableMounts {
    /// Each path as spelled in a manifest, with the name of a workload that mounts it.
    declared: BTreeMap<PathBuf, String>,
    /// `declared` with its links resolved. Filled on first use, because most paths have no links.
    resolved: OnceLock<BTreeMap<PathBuf, String>>,
    /// The directory that holds the named volumes that the agent manages itself, on containerd.
    volumes_dir: Option<PathBuf>,
}

/// A host path that the container of a workload can write.
#[derive(Clone, Copy, Debug)]
pub struct WritableMount<'a> {
    path: &'a Path,
    workload: &'a str,
}

impl fmt::Display for WritableMount<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, which {} mounts writable", self.path.display(), self.workload)
    }
}

impl WritableMounts {
    /// Returns a set in which each subdirectory of `volumes_dir` counts as a named volume.
    pub fn with_volumes_in(volumes_dir: PathBuf) -> Self {
        Self { volumes_dir: Some(volumes_dir), ..Self::default() }
    }

    /// Adds the host paths that `workload` mounts writable.
    pub fn add<'a>(&mut self, workload: impl fmt::Display, paths: impl Iterator<Item = &'a str>) {
        // Only the kernel creates links in `/sys` and `/proc`.
        let is_kernel = |path: &&Path| path.starts_with("/sys") || path.starts_with("/proc");
        for path in paths.map(Path::new).filter(|path| !is_kernel(path)) {
            self.declared.entry(path.to_owned()).or_insert_with(|| workload.to_string());
        }
        self.resolved.take();
    }

    /// Returns a bind mount through which a container can create, change or replace `path`.
    pub fn find(&self, path: &ResolvedPath) -> Option<WritableMount<'_>> {
        path.spellings().flat_map(Path::ancestors).find_map(|path| self.bind_mount_at(path))
    }

    /// Fails if `path` passes through a link below a writable mount.
    pub fn check_no_links(&self, path: &ResolvedPath) -> Result<(), String> {
        for link in &path.links {
            if let Some(mount) = self.mount_above(link) {
                return Err(format!(
                    "{} is a symbolic link below {mount}, so it is not followed; replace the link \
                     with a file, or name its target instead",
                    link.display()
                ));
            }
        }
        Ok(())
    }

    /// Fails if a link below a writable mount leads out of that mount. Other links, such as those
    /// in certbot's `live` directory, lead to nothing that the mount does not contain anyway.
    pub fn check_links(&self, path: &ResolvedPath) -> Result<(), String> {
        if let Some((location, error)) = &path.failure
            && self.mount_above(location).is_some()
        {
            return Err(format!("failed to check the symbolic links in the path: {error}"));
        }
        for link in &path.links {
            if let Some(mount) = self.mount_above(link)
                && !path.target.starts_with(mount.path)
            {
                return Err(format!(
                    "{} is a symbolic link that leads out of {mount}, so it is not followed; \
                     remove the link, or name its target instead",
                    link.display()
                ));
            }
        }
        Ok(())
    }

    /// Returns the innermost bind mount or named volume that contains the entry `location`.
    fn mount_above<'a>(&'a self, location: &'a Path) -> Option<WritableMount<'a>> {
        location.ancestors().skip(1).find_map(|path| {
            let volume = || WritableMount { path, workload: "a container" };
            self.bind_mount_at(path).or_else(|| self.is_volume(path).then(volume))
        })
    }

    /// Returns true if `path` is the root of a named volume, which is `volumes/NAME/_data` on
    /// Docker and Podman.
    fn is_volume(&self, path: &Path) -> bool {
        let Some(parent) = path.parent() else { return false };
        let is_in_volumes = parent.parent().is_some_and(|above| above.ends_with("volumes"));
        is_in_volumes && path.ends_with("_data") || self.volumes_dir.as_deref() == Some(parent)
    }

    fn bind_mount_at(&self, path: &Path) -> Option<WritableMount<'_>> {
        let (path, workload) = self.resolved.get_or_init(|| self.resolve()).get_key_value(path)?;
        Some(WritableMount { path, workload })
    }

    /// Resolves the links in the declared paths. Skips remote file systems, so that a mount that
    /// hangs does not hold up other workloads, and the links that a container may have created.
    fn resolve(&self) -> BTreeMap<PathBuf, String> {
        let (remote, mut resolved) = (RemoteMounts::read(), BTreeMap::<PathBuf, String>::new());
        for (path, workload) in &self.declared {
            let path = ResolvedPath::following(path, |location| {
                let mut above = location.ancestors().skip(1);
                remote.is_local(location) && !above.any(|path| resolved.contains_key(path))
            });
            resolved.insert(path.target, workload.clone());
        }
        resolved
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_that_a_container_can_have_created_are_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().canonicalize().unwrap().join(name);
        for directory in ["data/inner", "safe", "volumes/v/_data", "own/v"] {
            fs::create_dir_all(path(directory)).unwrap();
        }
        for file in ["safe/token", "data/file"] {
            File::create(path(file)).unwrap();
        }
        for (link, target) in [
            ("alias", "data"),
            ("safe/link", "token"),
            ("safe/via", "../data/out"),
            ("data/in", "file"),
            ("data/out", "../safe/token"),
            ("data/dir", "../safe"),
            ("data/loop", "loop"),
            ("data/inner/up", "../file"),
            ("volumes/v/_data/out", "../../../safe/token"),
            ("own/v/out", "../../safe/token"),
        ] {
            symlink(target, path(link)).unwrap();
        }
        let mut mounts = WritableMounts::with_volumes_in(path("own"));
        // The mount at the planted link `dir` must not make `safe` count as writable.
        let declared = ["alias", "alias/inner", "alias/dir"].map(path);
        mounts.add("web", declared.iter().map(|path| path.to_str().unwrap()));
        // The columns say if the path is opened, can be mounted, and is in a writable bind mount.
        for (name, expected) in [
            ("safe/link", [true, true, false]),
            ("data/file", [true, true, true]),
            ("alias/file", [true, true, true]),
            ("data/missing", [false, true, true]),
            ("data/in", [false, true, true]),
            ("data/out", [false, false, true]),
            ("data/dir/token", [false, false, true]),
            ("data/loop", [false, false, true]),
            ("data/inner/up", [false, false, true]),
            ("safe/via", [false, false, true]),
            ("volumes/v/_data/out", [false, false, false]),
            ("own/v/out", [false, false, false]),
        ] {
            let resolved = ResolvedPath::new(&path(name));
            let actual = [
                mounts.check_no_links(&resolved).is_ok()
                    && matches!(resolved.open_regular_file(), Ok(Some(_))),
                mounts.check_links(&resolved).is_ok(),
                mounts.find(&resolved).is_some(),
            ];
            assert_eq!(actual, expected, "{name}");
        }
    }
}
