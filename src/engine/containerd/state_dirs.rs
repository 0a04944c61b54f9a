//! Manages container logs and named volumes as directories under the agent's data directory. The
//! CRI leaves both to its client.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use super::config::LOG_FILE;
use crate::domain::runtime::EngineErrorKind::Transient;
use crate::domain::runtime::inventory::volume_parts;
use crate::domain::runtime::{EngineError, EngineResult, StoredVolume};
use crate::domain::spec::{Spec, VolumeNaming};
use crate::limits::LOG_ORPHAN_MS;
use crate::os::{atomic_file, clock};

/// The prefix given to a volume's directory while it is being deleted. No volume name starts with
/// it.
const DISCARDED_PREFIX: &str = ".discarded-";

/// The prefix of the directory with the log of a removed container, which is named
/// `previous.WORKLOAD_UID.CONTAINER_ID`. No container name starts with it.
const KEPT_LOG_PREFIX: &str = "previous.";

/// The log of a removed container, which is kept for `bargee logs --previous`.
#[derive(Debug)]
pub(super) struct KeptLog {
    /// The name of the log's directory.
    pub name: String,
    /// The UID of the container's workload.
    pub workload: String,
    /// The container's ID.
    pub container: String,
}

/// The directories that hold the logs and named volumes of containerd containers.
#[derive(Debug)]
pub(super) struct StateDirs {
    logs: PathBuf,
    volumes: PathBuf,
}

impl StateDirs {
    /// Keeps container logs and named volumes in the `logs` and `volumes` subdirectories of
    /// `data_dir`, without creating them yet.
    pub fn new(data_dir: &Path) -> Self {
        Self { logs: data_dir.join("logs"), volumes: data_dir.join("volumes") }
    }

    /// Returns the name of the containerd lease that protects content during an image load. The
    /// name is derived from the data directory, so it is unique to this agent.
    pub fn lease_name(&self) -> String {
        let path = self.volumes.as_os_str().as_encoded_bytes();
        path.iter().fold("bargee-load-".to_owned(), |name, byte| format!("{name}{byte:02x}"))
    }

    /// Returns the log directory of the container named `instance`, or `None` if the name is not a
    /// single valid path component.
    pub fn log_dir(&self, instance: &str) -> Option<PathBuf> {
        let is_single_component = !instance.is_empty() && !instance.contains(['/', '\0']);
        (is_single_component && instance != "." && instance != "..")
            .then(|| self.logs.join(instance))
    }

    /// Creates the log directory of the container named `instance` and returns its path.
    pub fn create_log_dir(&self, instance: &str) -> io::Result<String> {
        let dir = self.log_dir(instance).ok_or(io::ErrorKind::InvalidInput)?;
        fs::create_dir_all(&dir)?;
        path_to_string(&dir)
    }

    /// Removes a container's log files and its log directory. Any other file in the directory is
    /// kept, and then so is the directory.
    pub fn remove_log(&self, instance: &str) {
        let Some(dir) = self.log_dir(instance) else { return };
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let name = entry.file_name();
            if name.to_str().is_some_and(|name| name.split('.').next() == Some(LOG_FILE)) {
                // Ignore errors: a log file that cannot be removed now is found again by the next
                // cleanup.
                let _ = fs::remove_file(entry.path());
            }
        }
        let _ = fs::remove_dir(&dir);
    }

    /// Lists the logs that were kept from removed containers.
    pub fn kept_logs(&self) -> Vec<KeptLog> {
        let parse = |entry: fs::DirEntry| {
            let name = entry.file_name().into_string().ok()?;
            let (workload, container) = name.strip_prefix(KEPT_LOG_PREFIX)?.split_once('.')?;
            Some(KeptLog { workload: workload.into(), container: container.into(), name })
        };
        fs::read_dir(&self.logs).into_iter().flatten().flatten().filter_map(parse).collect()
    }

    /// Keeps the log of the removed container named `instance` for `bargee logs --previous`,
    /// replacing any log kept earlier for the same workload. Does nothing if the container never
    /// ran and so has no log.
    pub fn keep_log(&self, instance: &str, workload: &str, container: &str) {
        let from = self.log_dir(instance).filter(|dir| dir.join(LOG_FILE).exists());
        let to = self.log_dir(&format!("{KEPT_LOG_PREFIX}{workload}.{container}"));
        let Some((from, to)) = from.zip(to) else { return };
        self.remove_kept_log(workload);
        // Update the directory's modification time, so that the cleanup of orphaned directories
        // does not delete it before the workload's next container is created.
        let now = UNIX_EPOCH + Duration::from_millis(clock::wall_ms());
        let renewed = fs::File::open(&from).and_then(|dir| dir.set_modified(now));
        if let Err(error) = renewed.and_then(|()| fs::rename(&from, to)) {
            log::warn!("failed to keep the log of removed container {instance}: {error}");
        }
    }

    /// Removes the log that was kept from a removed container of the workload with this UID.
    pub fn remove_kept_log(&self, workload: &str) {
        let logs = self.kept_logs().into_iter().filter(|log| log.workload == workload);
        logs.for_each(|log| self.remove_log(&log.name));
    }

    /// Removes the log directories of containers that are not in `names`. These are left behind
    /// when a create fails after making the directory. Directories younger than [`LOG_ORPHAN_MS`]
    /// are kept, because their container may still be being created.
    pub fn remove_orphaned_logs(&self, names: &BTreeSet<&str>) {
        for entry in fs::read_dir(&self.logs).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let Some(name) = name.to_str().filter(|name| !names.contains(name)) else { continue };
            // The age of a log directory is measured on the wall clock, which can jump. At worst
            // that removes the log directory of a container that is being created, and the
            // directory is created again.
            let changed_ms =
                entry.metadata().map_or(i64::MAX, |meta| meta.mtime()).saturating_mul(1_000);
            let now_ms = i64::try_from(clock::wall_ms()).unwrap_or(0);
            if now_ms.saturating_sub(changed_ms) >= LOG_ORPHAN_MS.cast_signed() {
                self.remove_log(name);
            }
        }
    }

    /// Creates any missing directories for a workload's named volumes, except external ones.
    /// Returns each volume's host path, keyed by its path in the container.
    pub fn create_volumes(
        &self,
        spec: &Spec,
        prefix: &str,
    ) -> io::Result<BTreeMap<String, String>> {
        let mut paths = BTreeMap::new();
        for mount in &spec.mounts {
            let Some(name) = mount.volume_name(prefix) else { continue };
            let dir = self.volume_dir(&name);
            if mount.options.naming == VolumeNaming::External {
                // Fail if an external volume's directory is missing, because containerd would
                // create it.
                fs::metadata(&dir)?;
            } else {
                fs::create_dir_all(&dir)?;
            }
            paths.insert(mount.target.clone(), path_to_string(&dir)?);
        }
        Ok(paths)
    }

    /// Returns the directory of the volume `name`, which may not exist.
    pub fn volume_dir(&self, name: &str) -> PathBuf {
        self.volumes.join(name)
    }

    /// Returns the volume `name`, if its directory exists. Disk errors are reported as `Transient`.
    pub fn find_volume(&self, name: &str) -> EngineResult<Option<StoredVolume>> {
        let dir = self.volume_dir(name);
        let exists = dir.try_exists().map_err(|error| {
            EngineError::new(Transient, "inspect volume", name, error.to_string())
        })?;
        Ok(exists.then(|| StoredVolume { name: name.to_owned(), path: dir.display().to_string() }))
    }

    /// Lists the volumes that have bargee's naming scheme. Disk errors are reported as `Transient`.
    pub fn volumes(&self) -> EngineResult<Vec<StoredVolume>> {
        let dir = self.volumes.display().to_string();
        let failed = |error: io::Error| {
            EngineError::new(Transient, "list volumes in", &*dir, error.to_string())
        };
        let entries = match fs::read_dir(&self.volumes) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(failed)?,
        };
        let mut volumes = Vec::new();
        for entry in entries {
            let entry = entry.map_err(failed)?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            if volume_parts(&name).is_some() {
                let path = entry.path().display().to_string();
                volumes.push(StoredVolume { name, path });
            }
        }
        Ok(volumes)
    }

    /// Returns the name of the volume whose directory is, or contains, `path`.
    pub fn volume_at(&self, path: &str) -> Option<String> {
        let relative = Path::new(path).strip_prefix(&self.volumes).ok()?;
        relative.iter().next()?.to_str().map(str::to_owned)
    }

    /// Removes a named volume and its contents. Succeeds if the volume does not exist. Disk errors
    /// are reported as `Transient`.
    pub fn remove_volume(&self, name: &str) -> EngineResult<()> {
        let failed = |message: String| EngineError::new(Transient, "remove volume", name, message);
        // Reject any volume name that could refer to a path outside the volumes directory.
        if name.is_empty() || name.starts_with('.') || name.contains(['/', '\0']) {
            return Err(failed("invalid volume name".into()));
        }
        match self.rename_and_delete(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(error.to_string())),
            _ => Ok(()),
        }
    }

    /// Renames a volume's directory and then deletes it, so that a power failure cannot leave a
    /// partly deleted volume that looks complete. Also deletes directories left by earlier
    /// interrupted removals.
    fn rename_and_delete(&self, name: &str) -> io::Result<()> {
        for entry in fs::read_dir(&self.volumes)?.flatten() {
            if entry.file_name().to_str().is_some_and(|name| name.starts_with(DISCARDED_PREFIX)) {
                // Ignore errors: a partly deleted volume directory is harmless, and the next volume
                // removal tries again.
                let _ = fs::remove_dir_all(entry.path());
            }
        }
        let discarded = self.volumes.join(format!("{DISCARDED_PREFIX}{name}"));
        fs::rename(self.volumes.join(name), &discarded)?;
        atomic_file::sync_directory(&self.volumes)?;
        fs::remove_dir_all(discarded)
    }
}

/// Converts a path to the UTF-8 string that containerd's API requires.
fn path_to_string(path: &Path) -> io::Result<String> {
    let message = "the path of the data directory must be valid UTF-8";
    path.to_str().map(str::to_owned).ok_or(io::Error::new(io::ErrorKind::InvalidInput, message))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn removes_only_old_orphaned_logs() {
        let data = tempfile::tempdir().unwrap();
        let dirs = StateDirs::new(data.path());
        for name in ["ours", "theirs", "young", "full"] {
            dirs.create_log_dir(name).unwrap();
        }
        let log_dir = |name: &str| dirs.log_dir(name).unwrap();
        fs::File::create(log_dir("theirs").join("log")).unwrap();
        fs::File::create(log_dir("full").join("precious")).unwrap();
        for name in ["ours", "theirs", "full"] {
            let dir = fs::File::open(log_dir(name)).unwrap();
            dir.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        dirs.remove_orphaned_logs(&BTreeSet::from(["ours"]));
        let remaining = ["ours", "theirs", "young", "full"].map(|name| log_dir(name).exists());
        assert_eq!(remaining, [true, false, true, true]);
        assert!(log_dir("full").join("precious").exists());
    }

    #[test]
    fn keeps_the_log_of_the_last_container_that_ran() {
        let data = tempfile::tempdir().unwrap();
        let dirs = StateDirs::new(data.path());
        for (name, workload, has_run) in
            [("a", "web", true), ("b", "web", true), ("c", "web", false), ("d", "db", true)]
        {
            let dir = PathBuf::from(dirs.create_log_dir(name).unwrap());
            if has_run {
                fs::File::create(dir.join(LOG_FILE)).unwrap();
            }
            dirs.keep_log(name, workload, &format!("id-{name}"));
        }
        dirs.remove_kept_log("db");
        let [kept] = &dirs.kept_logs()[..] else { panic!("{:?}", dirs.kept_logs()) };
        assert_eq!((&*kept.workload, &*kept.container), ("web", "id-b"));
    }

    #[test]
    fn rejects_names_that_escape_the_directory() {
        let dirs = StateDirs::new(Path::new("/d"));
        for invalid in ["", ".", "..", "../x", "a/b", "/etc", "a\0"] {
            assert_eq!(dirs.log_dir(invalid), None, "{invalid:?}");
        }
        assert_eq!(dirs.log_dir("bargee-web-1"), Some("/d/logs/bargee-web-1".into()));
        for invalid in ["", ".", "..", "bargee-shop./../../x"] {
            assert!(dirs.remove_volume(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn lists_finds_and_removes_volumes() {
        let data = tempfile::tempdir().unwrap();
        let dirs = StateDirs::new(data.path());
        assert_eq!(dirs.volumes().unwrap(), []);
        let inside = data.path().join("volumes/bargee-shop.data/inside");
        fs::create_dir_all(&inside).unwrap();
        fs::create_dir_all(data.path().join("volumes/lost+found")).unwrap();
        let names = || dirs.volumes().unwrap().into_iter().map(|v| v.name).collect::<Vec<_>>();
        assert_eq!(names(), ["bargee-shop.data"]);
        assert_eq!(dirs.volume_at(inside.to_str().unwrap()).as_deref(), Some("bargee-shop.data"));
        assert_eq!(dirs.volume_at("/etc"), None);
        dirs.remove_volume("bargee-shop.data").unwrap();
        dirs.remove_volume("bargee-shop.data").unwrap();
        assert!(names().is_empty() && data.path().join("volumes").exists());
    }

    #[test]
    fn partly_deleted_volume_is_hidden_and_removed_with_the_next() {
        let data = tempfile::tempdir().unwrap();
        let dirs = StateDirs::new(data.path());
        let volumes = data.path().join("volumes");
        for name in [".discarded-bargee-shop.data", "bargee-shop.data", "bargee-shop.other"] {
            fs::create_dir_all(volumes.join(name).join("inside")).unwrap();
        }
        assert_eq!(dirs.volumes().unwrap().len(), 2);
        dirs.remove_volume("bargee-shop.data").unwrap();
        let remaining = fs::read_dir(volumes).unwrap().map(|entry| entry.unwrap().file_name());
        assert_eq!(remaining.collect::<Vec<_>>(), ["bargee-shop.other"]);
    }
}
