//! Makes the engine pull or load images, and records that in a journal file until the layers are
//! synced to disk. After a power cut, the journal tells which images may be damaged.
//! [`PullJournal`] explains how they are repaired.
//!
//! The journal is a file in the data directory, one per kind of engine. The file exists only while
//! it has entries.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;
use std::{fs, io};

use parking_lot::Mutex;

use super::origins;
use crate::agent::AgentContext;
use crate::agent::credentials::registry_auth;
use crate::domain::images::download_plan::{Downloader, is_link_failure};
use crate::domain::images::pull_journal::{PullEntry, PullJournal, PullState};
use crate::domain::runtime::EngineErrorKind::{Conflict, ImageNotFound, Transient, Unreachable};
use crate::domain::runtime::{EngineError, EngineResult};
use crate::domain::spec::image_ref::with_digest;
use crate::domain::spec::{Digest, Image};
use crate::domain::status::{PullPhase, PullProgress, PullTraffic};
use crate::engine::{Engine, ImageLoad, PullRequest};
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
#[derive(Clone, Copy)]
pub struct Puller<'a> {
    pub(super) context: &'a AgentContext,
    pub(super) engine: &'a Engine,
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

/// A running pull.
pub(super) struct Job<'a> {
    pub cancel: &'a Cancel,
    report: &'a mut dyn FnMut(Report),
    pub traffic: PullTraffic,
    /// True if the engine has lost part of a download that the agent may take over.
    pub was_interrupted: bool,
    /// True if the file that makes the engine trust the registry could not be written.
    pub lacks_trust_file: bool,
}

/// Where the engine gets the layers of an image.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// The engine pulls them. With `agent_may_take_over`, it is stopped once it loses progress.
    Registry { agent_may_take_over: bool },
    /// The engine loads the layers that the agent has staged.
    Staged(&'a ImageLoad<'a>),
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

impl<'a> Job<'a> {
    pub fn new(cancel: &'a Cancel, report: &'a mut dyn FnMut(Report)) -> Self {
        let traffic = PullTraffic::default();
        Self { cancel, report, traffic, was_interrupted: false, lacks_trust_file: false }
    }

    pub fn report(&mut self, report: Report) {
        (self.report)(report);
    }

    pub fn enter(&mut self, phase: PullPhase) {
        self.report(Report::Phase(phase));
    }

    pub fn check_canceled(&self, image: &str) -> EngineResult<()> {
        if self.cancel.is_cancelled() { Err(Self::canceled(image)) } else { Ok(()) }
    }

    pub fn canceled(image: &str) -> EngineError {
        EngineError::new(Transient, "pull", image, "the pull was canceled")
    }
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
        if !self.discard(&entry, None)? {
            return Ok(());
        }
        self.file.update(|journal| journal.mark_repaired(image));
        let text = "the image was removed along with layers that a power cut may have damaged; \
                    load the archive again";
        Err(EngineError::new(Transient, "load", image, text))
    }

    /// Returns true unless the image `id`, which is on the device, could be what a power cut has
    /// left of a pull. Call [`Self::recover_for`] first.
    pub(super) fn is_intact(&self, image: &str, id: &str) -> EngineResult<bool> {
        let journal = self.file.journal.lock();
        let is_clean = journal.damaged().is_empty() && journal.plan_repair(image).is_none();
        drop(journal);
        Ok(is_clean
            || !self.context.origins.of_image(id).is_empty()
            || self.engine.image_id(image)?.as_deref() == Some(id))
    }

    /// Makes the engine write an image, gives it the name in `image`, and syncs it to disk.
    /// `config` is the digest of its configuration, if known.
    ///
    /// With `config` or `image.digest`, the device must have no intact copy of the image, because
    /// a repair would remove it. For a staged image, the caller does [`Self::other_repairs`] first.
    pub(super) fn install(
        &self,
        image: &Image,
        config: Option<&Digest>,
        source: Source<'_>,
        job: &mut Job<'_>,
    ) -> EngineResult<Pulled> {
        self.repair(image, config, source, job)?;
        let unsynced = PullState::Unsynced(self.context.pull_journals.boot.clone());
        let entry = self.begin(image, config, unsynced)?;
        let (written, has_written) = self.write(image, source, job);
        let pulled = written.and_then(|id| {
            let id = id.map_or_else(|| self.name_pulled_image(image), Ok)?;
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
            job.enter(PullPhase::Syncing);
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

    /// Records an image pull in the journal of unfinished pulls, before the engine writes anything.
    fn begin(
        &self,
        image: &Image,
        config: Option<&Digest>,
        state: PullState,
    ) -> EngineResult<PullEntry> {
        let mut entry = PullEntry::new(image, self.engine.image_id(&image.name)?, state);
        entry.config = config.cloned();
        self.file.update(|journal| journal.add(entry.clone()));
        Ok(entry)
    }

    /// Pulls or loads an image. Returns the result, which for a load has the image's ID, and
    /// whether the engine may have written image layers that are not synced to disk yet.
    fn write(
        &self,
        image: &Image,
        source: Source<'_>,
        job: &mut Job<'_>,
    ) -> (EngineResult<Option<String>>, bool) {
        match source {
            Source::Registry { agent_may_take_over } => {
                let (result, has_written) = self.download(image, agent_may_take_over, job);
                (result.map(|()| None), has_written)
            }
            Source::Staged(load) => {
                job.enter(PullPhase::Unpacking);
                (self.engine.load_image(load, job.cancel).map(Some), true)
            }
        }
    }

    /// Makes the engine pull an image. Returns the result, and whether it may have written layers.
    fn download(
        &self,
        image: &Image,
        agent_may_take_over: bool,
        job: &mut Job<'_>,
    ) -> (EngineResult<()>, bool) {
        // The engine's pull has its own token, so that it can be stopped without ending the job.
        let stop = job.cancel.child();
        let (reference, mounts) = (reference_of(image), self.context.writable_mounts());
        let auth = self.context.credentials.prepare_pull(self.engine, image, &mounts);
        job.lacks_trust_file = auth.as_ref().is_err_and(|error| error.is_host_fault);
        let (mut done_bytes, mut progress_at, mut has_gone_back) = (0, None, false);
        let mut on_progress = |progress: PullProgress| {
            has_gone_back |= progress.done_bytes < done_bytes;
            let downloaded_bytes = progress.done_bytes.saturating_sub(done_bytes);
            job.traffic.add(PullTraffic { downloaded_bytes, saved_bytes: 0 });
            (done_bytes, progress_at) = (progress.done_bytes, Some(clock::boot_ms()));
            job.report(Report::Progress(progress));
            if has_gone_back && agent_may_take_over && !progress.is_complete() {
                stop.cancel();
            }
        };
        let result = auth.and_then(|auth| {
            let request = registry_auth::pull_request(image, &auth);
            self.engine.pull(PullRequest { image: &reference, ..request }, &stop, &mut on_progress)
        });
        if let (Err(error), Some(progress_at), true) = (&result, progress_at, agent_may_take_over) {
            // The reconciler cancels a pull that has stalled, but also one that is not needed.
            let quiet_ms = clock::boot_ms().saturating_sub(progress_at);
            job.was_interrupted |= match job.cancel.is_cancelled() {
                true => quiet_ms >= self.context.timing.pull_stall.0 / 2,
                false => has_gone_back || is_link_failure(error),
            };
        }
        let has_written = result.as_ref().map_or(progress_at.is_some(), |downloaded| *downloaded);
        (result.map(drop), has_written)
    }

    /// Returns the ID of the image that the engine has pulled. Tags it if it was pulled by digest.
    fn name_pulled_image(&self, image: &Image) -> EngineResult<String> {
        let missing = || EngineError::new(Transient, "pull", &*image.name, "the image is gone");
        let id = self.engine.image_id(&reference_of(image))?.ok_or_else(missing)?;
        if image.digest.is_some() && !image.name.contains('@') {
            self.engine.restore_tag(&id, &image.name)?;
        }
        Ok(id)
    }

    /// Syncs and removes what unfinished pulls have left. A damaged image that cannot be removed is
    /// an error only if it is `wanted`, the image that is about to be pulled.
    fn recover_locked(&self, recovery: &mut Recovery, wanted: Option<&str>) -> EngineResult<()> {
        let Recovery { unsynced, unremovable } = recovery;
        let damaged = self.file.journal.lock().damaged();
        if Downloader::choose(&self.context.download_settings(), false) == Downloader::PreferEngine
        {
            let interrupted = damaged.iter().filter(|entry| !unremovable.contains(entry));
            for entry in interrupted.chain(&*unsynced) {
                self.context.downloads.mark_unfinished(&entry.image);
            }
        }
        if !unsynced.is_empty() {
            self.engine.sync_images()?;
            self.file.update(|journal| unsynced.drain(..).for_each(|e| journal.remove(&e)));
        }
        unremovable.retain(|entry| damaged.contains(entry));
        let mut result = Ok(());
        for entry in damaged {
            let is_wanted = wanted.is_some_and(|image| entry.is_for(image));
            let is_retry = unremovable.contains(&entry);
            if is_retry && !is_wanted {
                continue;
            }
            log::info!("the device went down during the pull of {}; discarding it", entry.image);
            let discarded = self.discard(&entry, None);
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

    /// Removes the damaged images that a pull of `image` could reuse. No other thread recovers or
    /// repairs until the result is dropped.
    pub(super) fn recover_for(
        &self,
        image: &Image,
        job: &mut Job<'_>,
    ) -> EngineResult<impl Sized + use<'a>> {
        let (file, cancel) = (self.file, job.cancel);
        let lock = || file.recovery.try_lock_for(Duration::from_millis(limits::PULL_PROGRESS_MS));
        let is_clean = |recovery: &Recovery| {
            recovery.unsynced.is_empty() && file.journal.lock().damaged().is_empty()
        };
        if let Some(guard) = lock().filter(|recovery| is_clean(recovery)) {
            return Ok(guard);
        }
        while_repairing(job, || {
            loop {
                if let Some(mut recovery) = lock() {
                    self.recover_locked(&mut recovery, Some(&*image.name))?;
                    return Ok(recovery);
                }
                if cancel.is_cancelled() {
                    return Err(Job::canceled(&image.name));
                }
            }
        })
    }

    /// Removes all damaged images and layers that writing `image` could reuse.
    fn repair(
        &self,
        image: &Image,
        config: Option<&Digest>,
        source: Source<'_>,
        job: &mut Job<'_>,
    ) -> EngineResult<()> {
        let _guard = self.recover_for(image, job)?;
        let Some(others) = self.file.journal.lock().plan_repair(&image.name) else { return Ok(()) };
        if matches!(source, Source::Staged(_)) {
            // The agent has already repaired the other images that could share a layer.
            let is_damaged = self.file.journal.lock().has_orphaned_layers(&image.name);
            return if is_damaged {
                self.write_and_discard(image, config, source, job)
            } else {
                Ok(())
            };
        }
        // Repair the requested image first. If the device is offline, that pull fails here, before
        // the other images' repairs can fail and be marked as deferred.
        self.write_and_discard(image, config, source, job)?;
        for other in others {
            let source = Source::Registry { agent_may_take_over: false };
            if let Err(error) = self.write_and_discard(&other, None, source, job) {
                log::warn!("failed to remove the layers of an interrupted pull: {error}");
                self.file.update(|journal| journal.defer_repair(&other.name));
            }
        }
        Ok(())
    }

    /// See [`PullJournal::other_repairs`].
    pub(super) fn other_repairs(&self, image: &str, config: &Digest) -> Vec<Image> {
        self.file.journal.lock().other_repairs(image, config)
    }

    /// Gives up the repair of `other`. Instead, `image` is loaded twice, which removes the shared
    /// layers unless a layer of `other` lies above them.
    pub(super) fn defer_repair(&self, other: &Image, image: &Image) {
        self.file.update(|journal| {
            journal.defer_repair(&other.name);
            journal.mark_orphaned(&PullEntry::new(image, None, PullState::Damaged));
        });
    }

    /// Writes an image and removes it again, to delete the damaged layers that an interrupted pull
    /// of it left. Docker and Podman only delete a layer together with an image that uses it.
    /// Hold the result of [`Self::recover_for`] during this call.
    pub(super) fn write_and_discard(
        &self,
        image: &Image,
        config: Option<&Digest>,
        source: Source<'_>,
        job: &mut Job<'_>,
    ) -> EngineResult<()> {
        let entry = self.begin(image, config, PullState::Damaged)?;
        let (result, has_written) = self.write(image, source, job);
        let loaded = result.clone().unwrap_or_default();
        let was_removed = while_repairing(job, || self.discard(&entry, loaded))?;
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
        if is_repaired { Ok(()) } else { result.map(drop) }
    }

    /// Removes the image that the pull of `entry` created, and returns true if there was one. Keeps
    /// an image that a container uses or that a rollback needs, because it predates the pull.
    ///
    /// `loaded` is the ID that a load returned. In Docker's containerd image store, nothing else
    /// identifies an image that has no tag.
    fn discard(&self, entry: &PullEntry, loaded: Option<String>) -> EngineResult<bool> {
        let named = self.engine.image_id(&entry.image);
        let found = if loaded.is_some() { loaded } else { self.find_by_content(entry)? };
        let id = match found.clone().map_or_else(|| named.clone(), |id| Ok(Some(id))) {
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
        // Podman does not remove an image by its ID while it has both a tag and a digest.
        let name = (found.is_none() || named == Ok(id)).then_some(&entry.image);
        match name.into_iter().chain(&found).try_for_each(|it| self.engine.remove_unused_image(it))
        {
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

    /// Returns the ID of the image that the pull of `entry` created, which may have no name yet.
    fn find_by_content(&self, entry: &PullEntry) -> EngineResult<Option<String>> {
        let Self { context, engine, .. } = self;
        let by_config = entry.config.iter().map(|it| origins::with_config(context, engine, it));
        let references = entry.digest.iter().map(|digest| with_digest(&entry.image, digest));
        let results = by_config.chain(references.map(|reference| engine.image_id(&reference)));
        let is_damaged = |error: &EngineError| error.kind == Transient;
        let mut ids = results.filter_map(Result::transpose);
        ids.find(|id| !id.as_ref().is_err_and(is_damaged)).transpose()
    }
}

/// Returns the reference by which the engine pulls `image`.
pub fn reference_of(image: &Image) -> String {
    image.digest.as_ref().map_or_else(|| image.name.to_string(), |it| with_digest(&image.name, it))
}

/// Runs `cleanup` without counting its duration toward the pull's stall timeout. Removing an image
/// can take over a minute on a slow device, and reports no progress.
pub(super) fn while_repairing<T>(job: &mut Job<'_>, cleanup: impl FnOnce() -> T) -> T {
    job.enter(PullPhase::Repairing);
    let result = cleanup();
    job.enter(PullPhase::Downloading);
    result
}
