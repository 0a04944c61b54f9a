//! Remembers the volumes that workloads have mounted with `engineName`, the mount option that sets
//! a volume's exact name in the container engine.
//!
//! Such a volume cannot be recognized by its name or labels: Docker Compose may have created it,
//! and volume labels cannot be changed. The agent keeps an empty file named after each volume, so
//! that `bargee volume ls` and `bargee volume rm` still find it after its workload is removed.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult, StoredVolume};
use crate::domain::spec::{Spec, VolumeNaming};
use crate::engine::Engine;
use crate::os::atomic_file::sync_directory;

/// The names of the volumes that workloads have mounted by `engineName`.
pub struct VolumeNames {
    dir: PathBuf,
}

impl VolumeNames {
    /// Keeps the volume names in a subdirectory of `data_dir`, which is created when first needed.
    pub fn new(data_dir: &Path) -> Self {
        Self { dir: data_dir.join("volume-names") }
    }

    /// Records the name of each volume that the workload mounts with `engineName`. A failure is
    /// only logged, so that a container can start on a full disk. The next start tries again.
    pub fn record(&self, spec: &Spec) {
        for mount in &spec.mounts {
            if let VolumeNaming::EngineName(name) = &mount.options.naming
                && !self.dir.join(name).exists()
                && let Err(error) = self.create_file(name)
            {
                log::warn!("failed to record volume {name} for `bargee volume ls`: {error}");
            }
        }
    }

    fn create_file(&self, name: &str) -> io::Result<()> {
        fs::create_dir_all(&self.dir)?;
        fs::File::create(self.dir.join(name))?;
        sync_directory(&self.dir)?;
        self.dir.parent().map_or(Ok(()), sync_directory)
    }

    /// Forgets the name of a volume that has been removed.
    pub fn forget(&self, name: &str) {
        // Ignore errors: a recorded name whose volume does not exist is not listed.
        let _ = fs::remove_file(self.dir.join(name));
    }

    /// Lists the engine's volumes that bargee named, or that a workload mounted with `engineName`.
    pub fn list_volumes(&self, engine: &Engine) -> EngineResult<Vec<StoredVolume>> {
        let failed = |error: io::Error| {
            let dir = self.dir.display().to_string();
            EngineError::new(EngineErrorKind::Transient, "list volumes in", dir, error.to_string())
        };
        let mut volumes = engine.volumes()?;
        let entries = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(volumes),
            entries => entries.map_err(failed)?,
        };
        for entry in entries {
            let name = entry.map_err(failed)?.file_name().to_string_lossy().into_owned();
            if volumes.iter().all(|volume| volume.name != name) {
                volumes.extend(engine.find_volume(&name)?);
            }
        }
        Ok(volumes)
    }
}
