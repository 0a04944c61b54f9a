//! Updates the directories of models and knowledge bases that containers mount, and deletes the
//! downloads that are no longer needed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{CONTENTS, Catalog, DOWNLOADS, FILES, MOUNTS, REPAIR_ID, TRASH, tree};
use crate::domain::protocol::catalog::{CatalogLayout, LayoutOutcome, MountContents};
use crate::os::projected_dir;

impl Catalog {
    /// Updates the files on disk to match `layout`, which lists the downloads and mount directories
    /// that should exist. Writes nothing if they already match. A mount directory that cannot be
    /// updated keeps its files. Must not be called on two threads at once.
    pub fn apply_layout(&self, layout: &CatalogLayout) -> LayoutOutcome {
        let _guard = self.contents_lock.lock();
        // Delete unused files first, because updating the mount directories may need the space.
        if let Err(error) = self.delete_unlisted(layout) {
            log::warn!("failed to delete unused files in {}: {error}", self.dir.display());
        }
        let mut outcome = LayoutOutcome::default();
        for (key, contents) in &layout.mounts {
            let dir = self.mount_path(key);
            let result = match contents {
                Some(contents) => self.update_mount(&dir, contents),
                None if projected_dir::is_complete(&dir) => Ok(()),
                None => Err(io::Error::other("the directory has not been written yet")),
            };
            if let Err(error) = result {
                let message = format!("failed to prepare {}: {error}", dir.display());
                outcome.failed_mounts.insert(key.clone(), message);
            }
        }
        let missing = layout.contents.iter().filter(|digest| {
            self.content_path(digest).join(FILES).try_exists().is_ok_and(|exists| !exists)
        });
        LayoutOutcome { missing: missing.cloned().collect(), ..outcome }
    }

    fn update_mount(&self, dir: &Path, contents: &MountContents) -> io::Result<()> {
        self.create_directory()?;
        let MountContents { items, is_writable } = contents;
        let lines = items.iter().map(|(name, digest)| {
            let repair_id = fs::read_to_string(self.content_path(digest).join(REPAIR_ID));
            format!("{name} {digest}{}", repair_id.unwrap_or_default())
        });
        let lines: Vec<_> = lines.collect();
        let version = format!("{is_writable}\n{}", lines.join("\n"));
        let names = items.keys().map(|name| name.as_str()).collect();
        // Writable mounts get copies: through hard links, a container could change the files that
        // other containers see.
        let add_all = if *is_writable { tree::copy_all } else { tree::link_all };
        let mut fill = |root: &Path| {
            items.iter().try_for_each(|(name, digest)| {
                let target = root.join(name.as_str());
                fs::create_dir(&target)?;
                add_all(&self.content_path(digest).join(FILES), &target).map_err(io::Error::other)
            })
        };
        // A container may have changed a writable mount on purpose. If a download cannot be read,
        // the mount's files are the only ones left.
        let is_intact = |root: &Path| {
            *is_writable
                || items.iter().all(|(name, digest)| {
                    let files = self.content_path(digest).join(FILES);
                    tree::is_linked(&files, &root.join(name.as_str())).unwrap_or(true)
                })
        };
        projected_dir::update(dir, version.as_bytes(), &names, &is_intact, &mut fill).map(drop)
    }

    fn delete_unlisted(&self, layout: &CatalogLayout) -> io::Result<()> {
        let keep_only = |directory: &str, kept: BTreeSet<PathBuf>| {
            self.retain(&self.dir.join(directory), |path| kept.contains(path))
        };
        if layout.may_delete_mounts {
            keep_only(MOUNTS, layout.mounts.keys().map(|key| self.mount_path(key)).collect())?;
        }
        if layout.may_delete_contents {
            let contents = layout.contents.iter().map(|digest| self.content_path(digest));
            keep_only(CONTENTS, contents.collect())?;
        }
        let discarded: Vec<_> = layout.discarded.iter().map(|one| self.content_path(one)).collect();
        self.retain(&self.dir.join(CONTENTS), |path| !discarded.iter().any(|one| one == path))?;
        // Keep active downloads too, because one may have started after `layout` was computed. The
        // lock makes a download that starts now wait until its old directory is gone.
        let active = self.active_downloads.lock();
        let listed = layout.downloads.iter().map(|key| self.download_path(key));
        keep_only(DOWNLOADS, listed.chain(active.iter().cloned()).collect())?;
        drop(active);
        let trash = tree::children(&self.dir.join(TRASH))?;
        let results: Vec<_> = trash.iter().map(|path| projected_dir::remove(path)).collect();
        results.into_iter().collect()
    }
}
