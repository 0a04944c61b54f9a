//! Keeps the [`OriginTable`] in a file in the data directory, and completes the engine's image
//! lookups with it.

use std::path::{Path, PathBuf};
use std::{fs, io};

use parking_lot::{Mutex, MutexGuard};

use crate::agent::AgentContext;
pub use crate::domain::images::origins::Origin;
use crate::domain::images::origins::OriginTable;
use crate::domain::runtime::{EngineResult, StoredImage};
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
    /// True once the file has been read. Locked for a whole change, so that readers of `table` do
    /// not wait for the disk.
    is_read: Mutex<bool>,
}

impl Origins {
    /// Reads the file. If it is damaged, images are verified again when they are next deployed.
    pub fn load(data_dir: &Path) -> Self {
        let path = data_dir.join("image-origins.json");
        let origins = Self { path, table: Mutex::default(), is_read: Mutex::default() };
        if let Err(error) = origins.read_once(&mut origins.is_read.lock()) {
            origins.log_unreadable(&error);
        }
        origins
    }

    /// Adds the file's content to the table, unless that has been done. After an error, the file
    /// may be intact and must not be replaced.
    fn read_once(&self, is_read: &mut bool) -> io::Result<()> {
        if *is_read {
            return Ok(());
        }
        match fs::read(&self.path).map(|bytes| serde_json::from_slice(&bytes)) {
            Ok(Ok(stored)) => self.table().add_older(stored),
            Ok(Err(error)) => self.log_unreadable(&error.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        *is_read = true;
        Ok(())
    }

    fn log_unreadable(&self, error: &io::Error) {
        log::warn!("failed to read the origins of images from {}: {error}", self.path.display());
    }

    pub(super) fn table(&self) -> MutexGuard<'_, OriginTable> {
        self.table.lock()
    }

    /// Returns the origins of the image `id`, newest first.
    pub fn of_image(&self, id: &str) -> Vec<Origin> {
        self.table().iter().filter(|origin| origin.image_id == id).cloned().collect()
    }

    /// Names `image` by its origins if the engine has no name for it. Use the result only for
    /// display, because the engine does not know these names.
    pub fn named(&self, mut image: StoredImage) -> StoredImage {
        if image.tags.is_empty() {
            image.tags = self.of_image(&image.id).iter().map(Origin::reference).collect();
        }
        image
    }

    /// Trusts these images whatever the policy says. Changes nothing if the write fails.
    pub fn vouch_for(&self, ids: Vec<String>) -> io::Result<()> {
        let mut is_read = self.is_read.lock();
        self.read_once(&mut is_read)?;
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
        let mut is_read = self.is_read.lock();
        let read = self.read_once(&mut is_read);
        let mut table = self.table().clone();
        change(&mut table);
        if table == *self.table() {
            return;
        }
        if let Err(error) = read.and_then(|()| self.write(&table)) {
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
    Ok(origins.iter().map(Origin::reference).chain(others).collect())
}

fn first_present(engine: &Engine, ids: &[String]) -> EngineResult<Option<String>> {
    ids.iter().find_map(|id| engine.image_id(id).transpose()).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::spec::trust::TrustRule;

    #[test]
    fn only_an_image_without_a_name_is_named_by_its_origin() {
        let data = tempfile::tempdir().unwrap();
        let (origins, digest) = (Origins::load(data.path()), Digest::of(b"manifest"));
        origins.table().add(Origin {
            repository: "r.example/web".into(),
            digest: digest.clone(),
            config: Digest::of(b"config"),
            image_id: "old".into(),
            created_ms: None,
            signer: None,
            is_loaded: true,
        });
        let names =
            |tags| origins.named(StoredImage { id: "old".into(), tags, ..Default::default() }).tags;
        assert_eq!(names(Vec::new()), [format!("r.example/web@{digest}")]);
        assert_eq!(names(vec!["web:1".into()]), ["web:1"]);
    }

    #[test]
    fn file_that_could_not_be_read_is_not_replaced() {
        let data = tempfile::tempdir().unwrap();
        let [path, aside] = ["image-origins.json", "aside"].map(|name| data.path().join(name));
        Origins::load(data.path()).vouch_for(vec!["before".into()]).unwrap();
        // A link to itself cannot be read, but can be replaced.
        fs::rename(&path, &aside).unwrap();
        std::os::unix::fs::symlink(&path, &path).unwrap();
        let origins = Origins::load(data.path());
        origins.update(|table| table.vouch_for(vec!["during".into()]));
        origins.vouch_for(vec!["refused".into()]).unwrap_err();
        assert!(path.is_symlink());

        fs::rename(&aside, &path).unwrap();
        origins.vouch_for(vec!["after".into()]).unwrap();
        let stored = Origins::load(data.path());
        let is_trusted = |id| stored.table().is_trusted(id, &TrustRule::Reject);
        assert_eq!(
            ["before", "during", "refused", "after"].map(is_trusted),
            [true, true, false, true]
        );
    }
}
