//! Keeps the [`OriginTable`] in a file in the data directory, and completes the engine's image
//! lookups with it.

use std::path::{Path, PathBuf};
use std::{fs, io};

use parking_lot::{Mutex, MutexGuard};

use crate::agent::AgentContext;
pub use crate::domain::images::origins::Origin;
use crate::domain::images::origins::OriginTable;
use crate::domain::runtime::EngineResult;
use crate::domain::spec::Digest;
use crate::domain::spec::image_ref::repository_of;
use crate::engine::Engine;
use crate::limits;
use crate::os::atomic_file;

/// The origins of the images on the device.
#[derive(Debug)]
pub struct Origins {
    path: PathBuf,
    table: Mutex<OriginTable>,
    /// Held for a whole change, so that readers of `table` do not wait for the disk.
    writer: Mutex<()>,
}

impl Origins {
    /// Reads the file. If it is damaged, images are verified again when they are next deployed.
    pub fn load(data_dir: &Path) -> Self {
        let path = data_dir.join("image-origins.json");
        let read = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let table = read.unwrap_or_else(|error: io::Error| {
            if error.kind() != io::ErrorKind::NotFound {
                log::warn!("failed to read the origins of images from {}: {error}", path.display());
            }
            OriginTable::default()
        });
        Self { path, table: Mutex::new(table), writer: Mutex::default() }
    }

    pub(super) fn table(&self) -> MutexGuard<'_, OriginTable> {
        self.table.lock()
    }

    /// Returns the origins of the image `id`, newest first.
    pub fn of_image(&self, id: &str) -> Vec<Origin> {
        self.table().iter().filter(|origin| origin.image_id == id).cloned().collect()
    }

    /// Trusts these images whatever the policy says. Changes nothing if the write fails.
    pub fn vouch_for(&self, ids: Vec<String>) -> io::Result<()> {
        let _writer = self.writer.lock();
        let mut table = self.table().clone();
        table.vouch_for(ids);
        self.write(&table)?;
        *self.table() = table;
        Ok(())
    }

    /// Forgets an image that was removed.
    pub fn forget(&self, id: &str) {
        self.update(|table| table.retain(|other| other != id));
    }

    /// Changes the table, and writes it if it differs. A failed write is only logged, because a
    /// full data directory must not keep a workload down.
    fn update(&self, change: impl FnOnce(&mut OriginTable)) {
        let _writer = self.writer.lock();
        let mut table = self.table().clone();
        change(&mut table);
        if table == *self.table() {
            return;
        }
        if let Err(error) = self.write(&table) {
            log::warn!(
                "failed to record the origins of images in {}: {error}",
                self.path.display()
            );
        }
        *self.table() = table;
    }

    fn write(&self, table: &OriginTable) -> io::Result<()> {
        atomic_file::replace(&self.path, 0o600, &mut |out| Ok(serde_json::to_writer(out, table)?))
    }
}

/// Records the origin of an image that is synced to disk. Writes nothing if it is already known.
pub fn record(context: &AgentContext, engine: &Engine, origin: Origin) -> EngineResult<()> {
    let origins = &context.origins;
    // Only the images that other tools removed are still listed, so this is rarely needed.
    let known: Vec<_> = origins.table().iter().map(|it| it.image_id.clone()).collect();
    let mut gone = Vec::new();
    if known.len() >= limits::IMAGE_ORIGINS_BEFORE_CLEANUP {
        let images = engine.images()?;
        gone.extend(known.into_iter().filter(|id| images.iter().all(|image| image.id != *id)));
    }
    origins.update(|table| {
        table.retain(|id| gone.iter().all(|gone| gone != id));
        table.add(origin);
    });
    Ok(())
}

/// Returns the ID of an image on the device that has this configuration, recorded or not.
pub fn with_config(
    context: &AgentContext,
    engine: &Engine,
    config: &Digest,
) -> EngineResult<Option<String>> {
    let table = context.origins.table();
    let recorded = table.iter().filter(|it| it.config == *config).map(|it| it.image_id.clone());
    // Most engines use the digest of the configuration as the image's ID.
    let mut ids: Vec<_> = recorded.chain([config.to_string()]).collect();
    drop(table);
    ids.dedup();
    first_present(engine, &ids)
}

/// Like [`Engine::image_id`], but also finds an image that the agent loaded by its `repo@digest`.
pub fn image_id(
    context: &AgentContext,
    engine: &Engine,
    reference: &str,
) -> EngineResult<Option<String>> {
    match recorded_id(context, engine, reference)? {
        None => engine.image_id(reference),
        found => Ok(found),
    }
}

/// Returns the ID of the image on the device that was recorded for a `repo@digest`.
pub fn recorded_id(
    context: &AgentContext,
    engine: &Engine,
    reference: &str,
) -> EngineResult<Option<String>> {
    let ids = context.origins.table().ids_of(reference);
    first_present(engine, &ids)
}

/// Like [`Engine::repo_digests`], but a repository's recorded digests replace the engine's, because
/// Podman gives a loaded image a digest that no registry has.
pub fn repo_digests(
    context: &AgentContext,
    engine: &Engine,
    id: &str,
) -> EngineResult<Vec<String>> {
    let origins = context.origins.of_image(id);
    let mut others = engine.repo_digests(id)?;
    others.retain(|name| origins.iter().all(|origin| origin.repository != repository_of(name)));
    let recorded = origins.iter().map(|origin| format!("{}@{}", origin.repository, origin.digest));
    Ok(recorded.chain(others).collect())
}

fn first_present(engine: &Engine, ids: &[String]) -> EngineResult<Option<String>> {
    ids.iter().find_map(|id| engine.image_id(id).transpose()).transpose()
}
