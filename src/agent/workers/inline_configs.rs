//! Writes the config files that manifests define in `spec.configs` to the data directory, so that
//! containers can bind-mount them.
//!
//! Each file is named after a hash of its content, mode and owner. A file therefore never changes,
//! and an update does not affect the files of the old container. A missing file is written again
//! from the manifest before a container is created or started.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::agent::credentials::secret_store::SecretStore;
use crate::domain::ids::Token;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::{
    ConfigContent, InlineConfig, Mount, MountSource, Spec, UserNamespace, WorkloadManifest,
};
use crate::os::atomic_file;
use crate::os::user_namespace::IdMapping;
use crate::util::text::hex;

/// The directory with the inline config files of all workloads.
pub struct InlineConfigs {
    dir: PathBuf,
    secrets: Arc<SecretStore>,
    /// Prevents two workers from writing the same file, and cleanup from deleting a new file.
    lock: Mutex<()>,
}

impl InlineConfigs {
    /// Keeps the files in a subdirectory of `data_dir`, which is created when first needed.
    pub fn new(data_dir: &Path, secrets: &Arc<SecretStore>) -> Self {
        Self { dir: data_dir.join("configs"), secrets: secrets.clone(), lock: Mutex::new(()) }
    }

    /// Returns the read-only bind mounts through which a container sees the configs of `spec`.
    pub fn bind_mounts(&self, spec: &Spec) -> Vec<Mount> {
        let mounts = spec.configs.iter().map(|config| {
            let path = self.path(spec, config).display().to_string();
            let source = MountSource::Host { path, mounted: false };
            Mount { read_only: true, ..Mount::new(source, &config.target) }
        });
        mounts.collect()
    }

    /// Writes each config file that does not exist yet, and syncs it to disk. `ids` maps the
    /// files' owners.
    ///
    /// # Errors
    /// `HostPath` or `SecretMissing`, so that the workload waits until the file can be written.
    pub fn write(&self, spec: &Spec, ids: &IdMapping) -> EngineResult<()> {
        spec.configs.iter().try_for_each(|config| {
            let value;
            let content = match &config.content {
                ConfigContent::Text(text) => text.as_bytes(),
                ConfigContent::Secret(secret) => {
                    value = self.secrets.resolve(secret)?;
                    value.reveal()
                }
            };
            self.write_one(spec, config, content, ids).map_err(|error| {
                let dir = self.dir.display();
                let text = format!("failed to write the config file to {dir}: {error}");
                EngineError::new(EngineErrorKind::HostPath, "mount", &config.target, text)
            })
        })
    }

    fn write_one(
        &self,
        spec: &Spec,
        config: &InlineConfig,
        content: &[u8],
        ids: &IdMapping,
    ) -> io::Result<()> {
        let _lock = self.lock.lock();
        let path = self.path(spec, config);
        if !path.is_file() {
            // The manifest sets the file's permissions, so only a private directory can prevent
            // other users on the host from reading the file.
            DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
            self.dir.parent().map_or(Ok(()), atomic_file::sync_directory)?;
            atomic_file::replace(&path, config.mode, &mut |out| out.write_all(content))?;
        }
        // Check the owner every time, because the agent may have crashed between the write and the
        // chown.
        ids.chown(&path, (config.uid, config.gid))
    }

    /// Deletes the config files that no manifest uses. `in_use` returns the manifests in use, or
    /// `None` if they are unknown, in which case nothing is deleted. It is called only if config
    /// files exist.
    pub fn delete_unused(&self, in_use: impl FnOnce() -> Option<Vec<Arc<WorkloadManifest>>>) {
        let _lock = self.lock.lock();
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut unused: BTreeSet<PathBuf> = entries.map(|entry| entry.path()).collect();
        if unused.is_empty() {
            return;
        }
        let Some(manifests) = in_use() else { return };
        for spec in manifests.iter().map(|manifest| &manifest.spec) {
            for config in &spec.configs {
                unused.remove(&self.path(spec, config));
            }
        }
        for path in unused {
            if let Err(error) = fs::remove_file(&path) {
                log::warn!("failed to delete the unused config file {}: {error}", path.display());
            }
        }
    }

    /// Returns the host path of `config`. Existing containers refer to this path, so the way it is
    /// computed must never change.
    fn path(&self, spec: &Spec, config: &InlineConfig) -> PathBuf {
        let InlineConfig { content, mode, uid, gid, .. } = config;
        // The path is visible in the engine, so it must not depend on a secret's value.
        let (kind, content) = match content {
            ConfigContent::Text(text) => ("", text.as_str()),
            ConfigContent::Secret(secret) => {
                (" secret", secret.version.as_ref().map_or("", Token::as_str))
            }
        };
        // The same IDs can mean another owner on the host for a container that is not remapped.
        let is_host = spec.security_context.userns == Some(UserNamespace::Host);
        let namespace = if is_host { " host" } else { "" };
        let header = format!("{mode:o} {uid} {gid}{kind}{namespace}\n");
        self.dir.join(hex(&Sha256::new().chain_update(header).chain_update(content).finalize()))
    }
}
