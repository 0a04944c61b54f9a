//! Downloads the files of one model or knowledge base, and moves them into place once all are
//! verified. Each step ends with a rename, so a download continues from where a crash interrupted
//! it.

mod archive;
mod hub;
mod listing;
mod oci;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use self::listing::{Listing, Part, Placement};
use super::error::{self, Result};
use super::{CONTENTS, Catalog, FILES, PARTS, REPAIR_ID, tree};
use crate::domain::protocol::catalog::ItemPull;
use crate::domain::spec::RegistryKind;
use crate::domain::status::ItemContent;
use crate::domain::status::workload::PullProgress;
use crate::limits::PULL_PROGRESS_MS;
use crate::os::atomic_file::sync_directory;
use crate::os::cancel::Cancel;
use crate::os::{clock, projected_dir, random};
use crate::registry::client::Client;
use crate::registry::transfer::Transfer;
use crate::registry::{SIDE_FILE_SUFFIX, require_space, staged_bytes};

const PARTIAL: &str = "partial";
/// The directory in which an archive is unpacked, before it is renamed into `parts`.
const SCRATCH: &str = "scratch";

/// A running download. Its directory is protected from cleanup until this value is dropped.
struct Download<'a> {
    catalog: &'a Catalog,
    dir: PathBuf,
    cancel: &'a Cancel,
}

impl Catalog {
    /// Downloads a model or knowledge base. Files that are already on disk are verified, and reused
    /// unless they are damaged. The files are durable when this function returns. After a failure,
    /// the next call resumes the download.
    ///
    /// `progress` is called at most twice a second. The same model or knowledge base must not be
    /// pulled on two threads at once.
    pub fn pull(
        &self,
        pull: &ItemPull,
        progress: &mut dyn FnMut(PullProgress),
        cancel: &Cancel,
    ) -> Result<ItemContent> {
        let download = Download { catalog: self, dir: self.download_path(&pull.key), cancel };
        self.active_downloads.lock().insert(download.dir.clone());
        let mut next_report_ms = 0;
        let mut throttled = |current| {
            if clock::boot_ms() >= next_report_ms {
                next_report_ms = clock::boot_ms() + PULL_PROGRESS_MS;
                progress(current);
            }
        };
        let result = download.run(pull, &mut throttled);
        result.map_err(|error| if cancel.is_cancelled() { error::canceled() } else { error })
    }
}

impl Download<'_> {
    fn run(&self, pull: &ItemPull, progress: &mut dyn FnMut(PullProgress)) -> Result<ItemContent> {
        let Catalog { stall_timeout, meter, .. } = self.catalog;
        let mut client = Client::new(&pull.registry, *stall_timeout, meter.clone(), self.cancel)?;
        let listing = match pull.registry.kind {
            RegistryKind::Oci => oci::list(&mut client, pull)?,
            RegistryKind::HuggingFace => hub::list(&mut client, pull)?,
        };
        listing.check()?;
        let digest = listing.content_digest();
        let content = self.catalog.content_path(&digest);
        let is_stored = content.exists();
        if !is_stored || !verify::is_content_intact(&content, &listing.parts, self.cancel)? {
            self.fetch_parts(&mut client, &listing, progress)?;
            if is_stored {
                log::warn!("the files of {} were damaged; replacing them", pull.key);
                // A new ID makes `apply_layout` rebuild the mount directories with these files.
                write!(File::create_new(self.dir.join(REPAIR_ID))?, "{}", random::number()?)?;
            }
            self.assemble(&listing.parts)?;
            let _guard = is_stored.then(|| self.catalog.contents_lock.lock());
            if is_stored {
                self.catalog.retain(&self.catalog.dir.join(CONTENTS), |path| path != content)?;
            }
            // Another download of the same files may have finished in the meantime.
            if let Err(error) = fs::rename(&self.dir, &content)
                && !content.exists()
            {
                return Err(error.into());
            }
        }
        sync_directory(&self.catalog.dir.join(CONTENTS))?;
        Ok(ItemContent {
            digest,
            resolved_revision: listing.revision,
            is_floating: listing.is_floating,
            total_bytes: tree::total_bytes(&content.join(FILES))?,
        })
    }

    /// Downloads the files and archives in `listing` that are not on disk yet, into `parts/`.
    fn fetch_parts(
        &self,
        client: &mut Client,
        listing: &Listing,
        progress: &mut dyn FnMut(PullProgress),
    ) -> Result<()> {
        let parts: BTreeMap<String, &Part> =
            listing.parts.iter().map(|part| (part.name(), part)).collect();
        let missing = self.prepare(&parts)?;
        let total_bytes = sum(parts.values().map(|part| part.size));
        let mut done_bytes = total_bytes.saturating_sub(sum(missing.iter().map(|part| part.size)));
        // Unpacking an archive takes at least its own size again, until the archive is deleted.
        let archives = missing.iter().filter(|part| part.placement == Placement::Archive);
        let unpacking_bytes = archives.map(|part| part.size).max();
        let remaining = missing
            .iter()
            .map(|part| part.size.saturating_sub(staged_bytes(&self.path(PARTIAL, part))));
        require_space(&self.dir, sum(remaining.chain(unpacking_bytes)))?;
        let mut budget = self.unpack_budget(listing, &parts)?;
        for part in missing {
            let path = &self.path(PARTIAL, part);
            let progress = &mut |length| {
                progress(PullProgress { done_bytes: done_bytes + length, total_bytes });
            };
            let (source, size, checksum) = (part.source.as_str(), part.size, part.checksum());
            let may_be_html = part.path().is_some_and(|path| path.contains(".htm"));
            let transfer = Transfer { client, source, size, checksum, may_be_html, path, progress };
            let result = transfer.run().map_err(Into::into);
            result.map_err(error::failed_to(format!("download {}", part.describe())))?;
            done_bytes += part.size;
            if part.placement == Placement::Archive {
                let unpack = |root: &Path| {
                    fs::create_dir(root.join(FILES))?;
                    archive::unpack(path, &root.join(FILES), &mut budget, self.cancel)?;
                    verify::write_checksum(root, self.cancel)
                };
                self.store_directory(part, unpack)
                    .map_err(error::failed_to(format!("unpack {}", part.describe())))?;
                fs::remove_file(path)?;
            } else {
                projected_dir::seal(path)?;
                fs::rename(path, self.path(PARTS, part))?;
            }
        }
        Ok(())
    }

    /// Returns the limits for unpacking the archives in `parts`. The archives that are unpacked
    /// already count too, so that a second attempt does not get a new allowance.
    fn unpack_budget(
        &self,
        listing: &Listing,
        parts: &BTreeMap<String, &Part>,
    ) -> Result<archive::Budget> {
        let archives = parts.values().filter(|part| part.placement == Placement::Archive);
        let archive_bytes = sum(archives.clone().map(|part| part.size));
        let mut budget = archive::Budget::new(archive_bytes, listing.count_entries()?);
        let unpacked = archives.map(|part| self.path(PARTS, part).join(FILES));
        for root in unpacked.filter(|root| root.exists()) {
            tree::walk(&root, Path::new(""), &mut |_, metadata| {
                budget.spend(1, if metadata.is_file() { metadata.len() } else { 0 })
            })?;
        }
        Ok(budget)
    }

    /// Deletes unneeded or damaged leftovers of an earlier download attempt, and hard-links the
    /// undamaged files that completed downloads already have. Returns the files that must still be
    /// downloaded.
    fn prepare<'p>(&self, parts: &BTreeMap<String, &'p Part>) -> Result<Vec<&'p Part>> {
        self.catalog.create_directory()?;
        let is_needed = |path: &Path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            parts.contains_key(name.trim_end_matches(SIDE_FILE_SUFFIX))
        };
        self.catalog.retain(&self.dir, |path| path.ends_with(PARTS) || path.ends_with(PARTIAL))?;
        for directory in [PARTS, PARTIAL].map(|name| self.dir.join(name)) {
            projected_dir::create_directory(&directory)?;
            self.catalog.retain(&directory, is_needed)?;
        }
        let contents = tree::children(&self.catalog.dir.join(CONTENTS))?;
        let mut missing = Vec::new();
        for (name, part) in parts {
            let stored = self.path(PARTS, part);
            if verify::is_part_intact(&stored, part, self.cancel)? {
                continue;
            }
            projected_dir::remove(&stored)?;
            let mut candidates = contents.iter().map(|content| content.join(PARTS).join(name));
            let intact = candidates.find_map(|candidate| {
                let is_intact = verify::is_part_intact(&candidate, part, self.cancel);
                is_intact.map(|is_intact| is_intact.then_some(candidate)).transpose()
            });
            match intact.transpose()? {
                Some(found) if part.placement == Placement::Archive => {
                    self.store_directory(part, |root| {
                        tree::link_all(&found, root)?;
                        // A cleanup moves a directory away before it deletes the files. If the
                        // directory is still in place, no file was missed.
                        Ok(found.metadata().map(drop)?)
                    })?;
                }
                Some(found) => fs::hard_link(found, stored)?,
                None => missing.push(*part),
            }
        }
        Ok(missing)
    }

    /// Stores the unpacked form of the archive `part`, which `fill` writes to an empty directory.
    fn store_directory(&self, part: &Part, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        let scratch = self.dir.join(SCRATCH);
        fs::create_dir(&scratch)?;
        if let Err(error) = fill(&scratch) {
            // Return the error from `fill`, not from this cleanup, which the next attempt repeats.
            let _ = projected_dir::remove(&scratch);
            return Err(error);
        }
        projected_dir::seal(&scratch)?;
        Ok(fs::rename(scratch, self.path(PARTS, part))?)
    }

    /// Builds the `files` directory from `parts`, and makes the whole download durable.
    fn assemble(&self, parts: &[Part]) -> Result<()> {
        let root = self.dir.join(FILES);
        fs::create_dir(&root)?;
        let mut added_archives = BTreeSet::new();
        for part in parts {
            let stored = self.path(PARTS, part);
            match part.path() {
                Some(path) => tree::add_entry(&root, path.as_ref(), |to| fs::hard_link(stored, to)),
                None if added_archives.insert(part.name()) => {
                    tree::link_all(&stored.join(FILES), &root)
                }
                None => Ok(()),
            }?;
        }
        projected_dir::remove(&self.dir.join(PARTIAL))?;
        Ok(projected_dir::seal(&self.dir)?)
    }

    fn path(&self, directory: &str, part: &Part) -> PathBuf {
        self.dir.join(directory).join(part.name())
    }
}

impl Drop for Download<'_> {
    fn drop(&mut self) {
        self.catalog.active_downloads.lock().remove(&self.dir);
    }
}

fn sum(sizes: impl Iterator<Item = u64>) -> u64 {
    sizes.fold(0, u64::saturating_add)
}
