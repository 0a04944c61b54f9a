//! What the CRI leaves to its client: logs and named volumes, as folders in the data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::create::LOG_FILE;
use crate::domain::declared::{MountSource, Spec};
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::stock::{StoredVolume, volume_parts};
use crate::limits::LOG_ORPHAN_MS;
use crate::os::{atomic_file, clock};

/// What is put before the name of a volume that goes. No volume is called so.
const DISCARDED_PREFIX: &str = ".discarded-";

/// Where they are.
#[derive(Debug)]
pub(super) struct StateDirs {
    logs: PathBuf,
    volumes: PathBuf,
}

impl StateDirs {
    /// `logs` and `volumes` in `data_dir`.
    pub fn new(data_dir: &Path) -> Self {
        Self { logs: data_dir.join("logs"), volumes: data_dir.join("volumes") }
    }

    /// A name that is this agent's alone, for what it asks containerd to keep for a while.
    pub fn lease_name(&self) -> String {
        let path = self.volumes.as_os_str().as_encoded_bytes();
        path.iter().fold("bargee-load-".to_owned(), |name, byte| format!("{name}{byte:02x}"))
    }

    /// The folder of the log of an instance; `None`: no instance can have this name.
    pub fn log_dir(&self, instance: &str) -> Option<PathBuf> {
        let is_single_component = !instance.is_empty() && !instance.contains(['/', '\0']);
        (is_single_component && instance != "." && instance != "..")
            .then(|| self.logs.join(instance))
    }

    /// Makes the folder of the log of an instance.
    ///
    /// # Errors
    /// The disk refuses.
    pub fn create_log_dir(&self, instance: &str) -> io::Result<String> {
        let dir = self.log_dir(instance).ok_or(io::ErrorKind::InvalidInput)?;
        fs::create_dir_all(&dir)?;
        path_to_string(&dir)
    }

    /// Removes the log of an instance and its folder. Nothing else is in there; if there is, it
    /// stays.
    pub fn remove_log(&self, instance: &str) {
        let Some(dir) = self.log_dir(instance) else { return };
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let is_log = name.to_str().is_some_and(|name| {
                name == LOG_FILE || name.strip_prefix(LOG_FILE).is_some_and(|n| n.starts_with('.'))
            });
            if is_log {
                // What cannot be removed is found again with the next removal.
                let _ = fs::remove_file(entry.path());
            }
        }
        let _ = fs::remove_dir(&dir);
    }

    /// Removes the logs of instances that are not among `names`: one may have been made room for
    /// and never been made. Those younger than [`LOG_ORPHAN_MS`] stay, since theirs may be in the
    /// making.
    pub fn remove_orphaned_logs(&self, names: &BTreeSet<&str>) {
        for entry in fs::read_dir(&self.logs).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let Some(name) = name.to_str().filter(|name| !names.contains(name)) else { continue };
            // By a clock that may jump; what is lost then is the folder of a log that is made anew.
            let changed_ms =
                entry.metadata().map_or(i64::MAX, |meta| meta.mtime()).saturating_mul(1_000);
            let now_ms = i64::try_from(clock::wall_ms()).unwrap_or(0);
            if now_ms.saturating_sub(changed_ms) >= LOG_ORPHAN_MS.cast_signed() {
                self.remove_log(name);
            }
        }
    }

    /// The named volumes of a workload, made where they are not there yet: what each is called in
    /// the manifest, and where it is.
    ///
    /// # Errors
    /// The disk refuses.
    pub fn create_volumes(
        &self,
        spec: &Spec,
        prefix: &str,
    ) -> io::Result<BTreeMap<String, String>> {
        let mut paths = BTreeMap::new();
        for mount in &spec.mounts {
            if let MountSource::Volume(name) = &mount.source {
                let dir = self.volumes.join(format!("{prefix}{name}"));
                fs::create_dir_all(&dir)?;
                paths.insert(name.clone(), path_to_string(&dir)?);
            }
        }
        Ok(paths)
    }

    /// All named volumes.
    ///
    /// # Errors
    /// `Trouble` when the disk fails.
    pub fn volumes(&self) -> Result<Vec<StoredVolume>, EngineError> {
        let dir = self.volumes.display().to_string();
        let failed = |error: io::Error| {
            EngineError::new(
                EngineErrorKind::Transient,
                "list volumes in",
                &*dir,
                error.to_string(),
            )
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

    /// The named volume that is, or has in it, what is at `path`.
    pub fn volume_at(&self, path: &str) -> Option<String> {
        let relative = Path::new(path).strip_prefix(&self.volumes).ok()?;
        relative.iter().next()?.to_str().map(str::to_owned)
    }

    /// Removes a named volume with all that is in it; absent is as good.
    ///
    /// # Errors
    /// `Trouble` when the disk fails.
    pub fn remove_volume(&self, name: &str) -> Result<(), EngineError> {
        let failed = |message: String| {
            EngineError::new(EngineErrorKind::Transient, "remove volume", name, message)
        };
        // No name of a volume leads out of the folder.
        if volume_parts(name).is_none() || name.contains(['/', '\0']) {
            return Err(failed("not a volume managed by bargee".into()));
        }
        match self.rename_and_delete(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(error.to_string())),
            _ => Ok(()),
        }
    }

    /// Takes the name from a volume first, so that a power cut leaves no part of one that would
    /// pass for all of it. What such a cut left goes as well.
    fn rename_and_delete(&self, name: &str) -> io::Result<()> {
        for entry in fs::read_dir(&self.volumes)?.flatten() {
            if entry.file_name().to_str().is_some_and(|name| name.starts_with(DISCARDED_PREFIX)) {
                // What stays is in nobody's way, and found again with the next removal.
                let _ = fs::remove_dir_all(entry.path());
            }
        }
        let discarded = self.volumes.join(format!("{DISCARDED_PREFIX}{name}"));
        fs::rename(self.volumes.join(name), &discarded)?;
        atomic_file::sync_directory(&self.volumes)?;
        fs::remove_dir_all(discarded)
    }
}

/// A path as containerd takes it.
fn path_to_string(path: &Path) -> io::Result<String> {
    path.to_str().map(str::to_owned).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidInput,
            "the path of the data directory must be valid UTF-8",
        )
    })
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
    fn rejects_names_that_escape_the_directory() {
        let dirs = StateDirs::new(Path::new("/d"));
        for invalid in ["", ".", "..", "../x", "a/b", "/etc", "a\0"] {
            assert_eq!(dirs.log_dir(invalid), None, "{invalid:?}");
        }
        assert_eq!(dirs.log_dir("bargee-web-1"), Some("/d/logs/bargee-web-1".into()));
        for invalid in ["", "..", "bargee-shop", "bargee-shop.", "bargee-shop./../../x", "x"] {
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
