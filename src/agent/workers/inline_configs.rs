//! Writes the files of `spec.configs` to the data directory, from where containers mount them.
//!
//! Each file is named after a hash of its content, mode and owner. It therefore never changes, and
//! the old container of an update keeps its own files. A missing file is written again from the
//! manifest before every create and start.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::{InlineConfig, Mount, MountSource, WorkloadManifest};
use crate::os::atomic_file;
use crate::util::text::hex;

/// The directory with the inline config files of all workloads.
pub struct InlineConfigs {
    dir: PathBuf,
    /// Keeps two workers from writing the same file, and the cleanup from deleting a new file.
    lock: Mutex<()>,
}

impl InlineConfigs {
    /// Keeps the files in a subdirectory of `data_dir`, which is created when first needed.
    pub fn new(data_dir: &Path) -> Self {
        Self { dir: data_dir.join("configs"), lock: Mutex::new(()) }
    }

    /// Returns the read-only bind mount through which a container sees `config`.
    pub fn bind_mount(&self, config: &InlineConfig) -> Mount {
        let path = self.path(config).display().to_string();
        let source = MountSource::Host { path, mounted: false };
        Mount { read_only: true, ..Mount::new(source, &config.target) }
    }

    /// Durably writes those of `configs` whose files are missing.
    ///
    /// # Errors
    /// `HostPath`, so that the workload waits until the file can be written.
    pub fn write(&self, configs: &[InlineConfig]) -> EngineResult<()> {
        configs.iter().try_for_each(|config| {
            self.write_one(config).map_err(|error| {
                let dir = self.dir.display();
                let text = format!("failed to write the config file to {dir}: {error}");
                EngineError::new(EngineErrorKind::HostPath, "mount", &config.target, text)
            })
        })
    }

    fn write_one(&self, config: &InlineConfig) -> io::Result<()> {
        let _lock = self.lock.lock();
        let path = self.path(config);
        if !path.is_file() {
            // The file has the permissions from the manifest, so only its directory can keep other
            // users of the host out.
            DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
            self.dir.parent().map_or(Ok(()), atomic_file::sync_directory)?;
            let content = config.content.as_bytes();
            atomic_file::replace(&path, config.mode, &mut |out| out.write_all(content))?;
        }
        // Check the owner each time, because a crash may have come between the write and the change
        // of owner. The default ID 0 keeps the agent's own ID, because the agent may not be root.
        let metadata = fs::metadata(&path)?;
        let changed =
            |wanted: u32, actual: u32| (wanted != 0 && wanted != actual).then_some(wanted);
        match (changed(config.uid, metadata.uid()), changed(config.gid, metadata.gid())) {
            (None, None) => Ok(()),
            (uid, gid) => chown(&path, uid, gid),
        }
    }

    /// Deletes the files that no manifest from `in_use` defines. `in_use` is called only if there
    /// are files, and returns `None` if it is unknown which manifests are in use.
    pub fn delete_unused(&self, in_use: impl FnOnce() -> Option<Vec<Arc<WorkloadManifest>>>) {
        let _lock = self.lock.lock();
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut unused: BTreeSet<PathBuf> = entries.map(|entry| entry.path()).collect();
        if unused.is_empty() {
            return;
        }
        let Some(manifests) = in_use() else { return };
        for config in manifests.iter().flat_map(|manifest| &manifest.spec.configs) {
            unused.remove(&self.path(config));
        }
        for path in unused {
            if let Err(error) = fs::remove_file(&path) {
                log::warn!("failed to delete the unused config file {}: {error}", path.display());
            }
        }
    }

    /// Returns the host path of `config`. Existing containers refer to this path, so the way it is
    /// computed must never change.
    fn path(&self, InlineConfig { content, mode, uid, gid, .. }: &InlineConfig) -> PathBuf {
        let header = format!("{mode:o} {uid} {gid}\n");
        self.dir.join(hex(&Sha256::new().chain_update(header).chain_update(content).finalize()))
    }
}
