//! Pulls images, and records each pull in a journal file until its layers are synced to disk. After
//! a power cut, the journal tells which images may be damaged. [`PullJournal`] explains how they
//! are repaired.
//!
//! The journal is a file in the data directory, one per kind of engine. The file exists only while
//! it has entries.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;
use std::{fs, io};

use parking_lot::Mutex;

use crate::agent::AgentContext;
use crate::agent::credentials::registry_auth;
use crate::domain::images::pull_journal::{PullEntry, PullJournal, PullState};
use crate::domain::runtime::EngineErrorKind::{Conflict, ImageNotFound, Transient, Unreachable};
use crate::domain::runtime::{EngineError, EngineResult};
use crate::domain::spec::Image;
use crate::domain::status::{PullProgress, PullTraffic};
use crate::domain::workload::PullPhase;
use crate::engine::Engine;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::os::{atomic_file, clock};
use crate::store::Requester;

/// The journals of unfinished image pulls, one per kind of engine.
#[derive(Debug)]
pub struct PullJournals {
    data_dir: PathBuf,
    boot: String,
    /// The journal of unfinished image pulls for each kind of engine, loaded on first use.
    files: [OnceLock<JournalFile>; 3],
}

#[derive(Debug)]
struct JournalFile {
    path: PathBuf,
    journal: Mutex<PullJournal>,
    /// Locked for the whole of a recovery or repair, because a concurrent pull could keep a damaged
    /// layer in use.
    recovery: Mutex<Recovery>,
}

/// The state of the cleanup after unfinished pulls.
#[derive(Debug)]
struct Recovery {
    /// The pulls that have ended, but have yet to be synced to disk.
    unsynced: Vec<PullEntry>,
    /// The pulls whose damaged image the engine failed to remove. Only a pull of the same image
    /// tries again.
    unremovable: Vec<PullEntry>,
}

/// Pulls images onto one engine.
pub struct Puller<'a> {
    context: &'a AgentContext,
    engine: &'a Engine,
    file: &'a JournalFile,
}

/// A report from a running pull.
#[derive(Clone, Copy, Debug)]
pub enum Report {
    /// The image pull made progress.
    Progress(PullProgress),
    /// The pull has entered another phase.
    Phase(PullPhase),
    /// An attempt to download has ended, with or without success.
    Traffic(PullTraffic),
}

/// The image that a completed download resolved to.
#[derive(Debug)]
pub struct Pulled {
    pub id: String,
    /// True if the pull changed which image the reference points to, or the image was missing
    /// before.
    pub is_new: bool,
    /// The result of syncing the image to disk. After an error, the image exists but is not usable
    /// until a later sync succeeds.
    pub synced: EngineResult<()>,
}

impl PullJournals {
    pub fn new(data_dir: &Path, boot: String) -> Self {
        Self { data_dir: data_dir.to_owned(), boot, files: Default::default() }
    }
}

impl JournalFile {
    fn load(path: PathBuf, boot: &str) -> Self {
        let read = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let mut journal: PullJournal = read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                log::warn!(
                    "failed to read unfinished image pulls from {}: {error}",
                    path.display()
                );
            }
            PullJournal::default()
        });
        journal.enter_boot(boot);
        let recovery = Recovery { unsynced: journal.unsynced(), unremovable: Vec::new() };
        Self { path, recovery: Mutex::new(recovery), journal: Mutex::new(journal) }
    }

    /// Changes the journal of unfinished image pulls and syncs it to disk. A failed write is only
    /// logged, because a full or failing data directory must not keep a workload down.
    fn update(&self, change: impl FnOnce(&mut PullJournal)) {
        let mut journal = self.journal.lock();
        change(&mut journal);
        let written = if journal.is_empty() {
            let directory = self.path.parent().unwrap_or(Path::new("."));
            fs::remove_file(&self.path).and_then(|()| atomic_file::sync_directory(directory))
        } else {
            atomic_file::replace(&self.path, 0o600, &mut |out| {
                Ok(serde_json::to_writer(out, &*journal)?)
            })
        };
        if let Some(error) = written.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
            log::warn!(
                "failed to record unfinished image pulls in {}: {error}",
                self.path.display()
            );
        }
    }
}

impl<'a> Puller<'a> {
    pub fn new(context: &'a AgentContext, engine: &'a Engine) -> Self {
        let PullJournals { data_dir, boot, files } = &*context.pull_journals;
        let kind = engine.kind();
        let path = || data_dir.join(format!("pulls-{}.json", kind.as_str()));
        let file = files[kind as usize].get_or_init(|| JournalFile::load(path(), boot));
        Self { context, engine, file }
    }

    /// Removes the images that a power cut may have damaged. If only the agent died during a pull,
    /// flushes that image to disk instead. Needs no network, and makes no engine call if no pull
    /// was interrupted. A failure is logged, and the next call tries again unless the engine
    /// refused a removal.
    pub fn recover(&self) {
        let Some(mut recovery) = self.file.recovery.try_lock() else { return };
        if let Err(error) = self.recover_locked(&mut recovery, None) {
            log::warn!("failed to clean up after an interrupted pull: {error}");
        }
    }

    /// Fails with `ImageNotFound` if `image` resolves to the result of a pull that is not known to
    /// be intact on disk.
    pub fn check_is_synced(&self, image: &str) -> EngineResult<()> {
        let unfinished = self.file.journal.lock().unfinished(image);
        if unfinished.is_empty() {
            return Ok(());
        }
        let id = self.engine.image_id(image)?;
        if unfinished.iter().all(|entry| entry.previous_id == id) {
            return Ok(());
        }
        Err(EngineError::new(ImageNotFound, "find image", image, "its pull has not finished"))
    }

    /// Checks an image that was just loaded from an archive. If the engine may have reused damaged
    /// layers for it, removes the image with those layers and fails.
    pub fn check_loaded(&self, image: &str) -> EngineResult<()> {
        if !self.file.journal.lock().has_orphaned_layers(image) {
            return Ok(());
        }
        let entry = PullEntry::new(&Image::new(image), None, PullState::Damaged);
        if !self.discard(&entry)? {
            return Ok(());
        }
        self.file.update(|journal| journal.mark_repaired(image));
        let text = "the image was removed along with layers that a power cut may have damaged; \
                    load the archive again";
        Err(EngineError::new(Transient, "load", image, text))
    }

    /// Pulls an image and syncs it to disk. Fails like [`Engine::pull`].
    pub fn pull(
        &self,
        image: &Image,
        cancel: &Cancel,
        report: &mut dyn FnMut(Report),
    ) -> EngineResult<Pulled> {
        self.repair(image, cancel, report)?;
        let entry =
            self.begin(image, PullState::Unsynced(self.context.pull_journals.boot.clone()))?;
        let (downloaded, has_written) = self.download(image, cancel, report);
        let pulled = downloaded.and_then(|()| {
            let missing = || EngineError::new(Transient, "pull", &*image.name, "the image is gone");
            let id = self.engine.image_id(&image.name)?.ok_or_else(missing)?;
            Ok(Pulled { is_new: entry.previous_id.as_ref() != Some(&id), id, synced: Ok(()) })
        });
        let mut synced = Ok(());
        // Sync the layers to disk even if the pull failed, because the next attempt reuses them.
        if has_written || pulled.as_ref().is_ok_and(|pulled| pulled.is_new) {
            if self.context.status_cache.is_stopping() {
                // Syncing the pulled layers to disk could delay the agent's shutdown. The pull
                // stays in the journal, so the next agent process syncs them.
                return pulled;
            }
            report(Report::Phase(PullPhase::Syncing));
            let started_at = clock::boot_ms();
            synced = self.engine.sync_images();
            let elapsed_ms = clock::boot_ms().saturating_sub(started_at);
            log::debug!("pulled {}; syncing it to disk took {elapsed_ms} ms", image.name);
        }
        if synced.is_ok() {
            self.file.update(|journal| journal.remove(&entry));
        } else {
            self.file.recovery.lock().unsynced.push(entry);
        }
        pulled.map(|pulled| Pulled { synced, ..pulled })
    }

    /// Records an image pull in the journal of unfinished pulls, before the pull starts.
    fn begin(&self, image: &Image, state: PullState) -> EngineResult<PullEntry> {
        let entry = PullEntry::new(image, self.engine.image_id(&image.name)?, state);
        self.file.update(|journal| journal.add(entry.clone()));
        Ok(entry)
    }

    /// Pulls an image. Returns the result, and whether the engine may have written image layers
    /// that are not synced to disk yet.
    fn download(
        &self,
        image: &Image,
        cancel: &Cancel,
        report: &mut dyn FnMut(Report),
    ) -> (EngineResult<()>, bool) {
        let mut has_progressed = false;
        let mounts = self.context.writable_mounts();
        let auth = self.context.credentials.prepare_pull(self.engine, image, &mounts);
        let result = auth.and_then(|auth| {
            self.engine.pull(registry_auth::pull_request(image, &auth), cancel, &mut |progress| {
                has_progressed = true;
                report(Report::Progress(progress));
            })
        });
        let has_written = result.as_ref().map_or(has_progressed, |downloaded| *downloaded);
        (result.map(drop), has_written)
    }

    /// Syncs and removes what unfinished pulls have left. A damaged image that cannot be removed is
    /// an error only if it is `wanted`, the image that is about to be pulled.
    fn recover_locked(&self, recovery: &mut Recovery, wanted: Option<&str>) -> EngineResult<()> {
        let Recovery { unsynced, unremovable } = recovery;
        if !unsynced.is_empty() {
            self.engine.sync_images()?;
            self.file.update(|journal| unsynced.drain(..).for_each(|e| journal.remove(&e)));
        }
        let damaged = self.file.journal.lock().damaged();
        unremovable.retain(|entry| damaged.contains(entry));
        let mut result = Ok(());
        for entry in damaged {
            let is_wanted = wanted.is_some_and(|image| entry.is_for(image));
            let is_retry = unremovable.contains(&entry);
            if is_retry && !is_wanted {
                continue;
            }
            log::info!("the device went down during the pull of {}; discarding it", entry.image);
            let discarded = self.discard(&entry);
            // Other pulls may be running by the time of a retry, and their layers must stay.
            let has_no_orphans = !is_retry && self.engine.remove_orphaned_layers()?;
            match discarded {
                Ok(was_removed) if was_removed || has_no_orphans => {
                    self.file.update(|journal| journal.remove(&entry))
                }
                Ok(_) => self.file.update(|journal| journal.mark_orphaned(&entry)),
                Err(error) if error.kind == Unreachable => return Err(error),
                Err(error) => {
                    log::warn!("failed to remove the damaged image {}: {error}", entry.image);
                    unremovable.extend((!is_retry).then_some(entry));
                    if is_wanted {
                        result = Err(error);
                    }
                }
            }
        }
        result
    }

    /// Removes all damaged images and layers that a pull of `image` could reuse.
    fn repair(
        &self,
        image: &Image,
        cancel: &Cancel,
        report: &mut dyn FnMut(Report),
    ) -> EngineResult<()> {
        let interval = Duration::from_millis(limits::PULL_PROGRESS_MS);
        let lock = || self.file.recovery.try_lock_for(interval);
        let is_clean = |recovery: &Recovery| {
            recovery.unsynced.is_empty() && self.file.journal.lock().damaged().is_empty()
        };
        let _guard = match lock().filter(|recovery| is_clean(recovery)) {
            Some(guard) => guard,
            None => while_repairing(report, || {
                loop {
                    if let Some(mut recovery) = lock() {
                        self.recover_locked(&mut recovery, Some(&*image.name))?;
                        return Ok(recovery);
                    }
                    if cancel.is_cancelled() {
                        let text = "the pull was canceled";
                        return Err(EngineError::new(Transient, "pull", &*image.name, text));
                    }
                }
            })?,
        };
        let Some(others) = self.file.journal.lock().plan_repair(&image.name) else { return Ok(()) };
        // Repair the requested image first. If the device is offline, that pull fails here, before
        // the other images' repairs can fail and be marked as deferred.
        self.pull_and_discard(image, cancel, report)?;
        for other in others {
            if let Err(error) = self.pull_and_discard(&other, cancel, report) {
                log::warn!("failed to remove the layers of an interrupted pull: {error}");
                self.file.update(|journal| journal.defer_repair(&other.name));
            }
        }
        Ok(())
    }

    /// Pulls an image and removes it again, to delete the damaged layers that an interrupted pull
    /// of it left. Docker and Podman only delete a layer together with an image that uses it.
    fn pull_and_discard(
        &self,
        image: &Image,
        cancel: &Cancel,
        report: &mut dyn FnMut(Report),
    ) -> EngineResult<()> {
        let entry = self.begin(image, PullState::Damaged)?;
        let (result, has_written) = self.download(image, cancel, report);
        let was_removed = while_repairing(report, || self.discard(&entry))?;
        let is_repaired = was_removed || result.is_ok();
        self.file.update(|journal| {
            if is_repaired {
                journal.remove(&entry);
                journal.mark_repaired(&image.name);
            } else if has_written {
                journal.mark_orphaned(&entry);
            } else {
                journal.remove(&entry);
            }
        });
        if was_removed {
            log::info!("removed {} with the layers that may have been damaged", image.name);
        }
        if is_repaired { Ok(()) } else { result }
    }

    /// Removes the image that the pull of `entry` created, and returns true if there was one. Keeps
    /// an image that a container uses or that a rollback needs, because it predates the pull.
    fn discard(&self, entry: &PullEntry) -> EngineResult<bool> {
        let id = match self.engine.image_id(&entry.image) {
            // An engine may fail to inspect a damaged image, and still be able to remove it.
            Err(error) if error.kind == Transient => None,
            Err(error) => return Err(error),
            Ok(id) if id.is_none() || id == entry.previous_id => return Ok(false),
            Ok(id) => id,
        };
        let workloads = self.context.status_cache.workloads();
        let mut kept = workloads.iter().flat_map(|status| &status.rollout.kept_images);
        // Keep an image that a workload needs for a rollback, unless it was pulled by digest. A
        // rollback pulls by digest only after the intact copy was removed.
        if !entry.image.contains('@') && kept.any(|kept| Some(kept) == id.as_ref()) {
            return Ok(false);
        }
        self.context.removal_reserve.make_room(Requester::Agent);
        match self.engine.remove_unused_image(&entry.image) {
            Err(error) if error.kind == Conflict => return Ok(false),
            result => result?,
        }
        // Point the tag back at the image that it named before the pull, so that containers can be
        // created while the device is offline.
        if let Some(previous) = &entry.previous_id
            && let Err(error) = self.engine.restore_tag(previous, &entry.image)
        {
            log::warn!("failed to restore the tag of an older image: {error}");
        }
        Ok(true)
    }
}

/// Runs `cleanup` without counting its duration toward the pull's stall timeout. Removing an image
/// can take over a minute on a slow device, and reports no progress.
fn while_repairing<T>(report: &mut dyn FnMut(Report), cleanup: impl FnOnce() -> T) -> T {
    report(Report::Phase(PullPhase::Repairing));
    let result = cleanup();
    report(Report::Phase(PullPhase::Downloading));
    result
}
