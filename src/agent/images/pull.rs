//! The path of a pull, from a reference to an image that is safely on the device.
//!
//! 1. If nothing requires more, the engine pulls the reference and the agent makes no request.
//! 2. Otherwise the agent resolves the reference once, and uses only digests from then on.
//! 3. It verifies the signature, if one is required.
//! 4. If the device already has the image, that image only gets the tag. A forgery is removed.
//! 5. Else the engine pulls the digest, or the agent stages the layers and the engine loads them.
//! 6. The agent records the image's origin, and deletes what it has staged.
//!
//! A power cut is harmless at each point. Staging never touches the engine, and resumes from what
//! was synced. The engine writes layers only within [`Puller::install`], whose journal entry makes
//! the next boot remove them. The staged layers outlive that entry, so the repair needs no
//! download.

use super::download::{self, Download, Plan};
use super::journaled_pull::{Job, Pulled, Puller, Report, Source, while_repairing};
use super::origins::{self, Origin};
use super::staging::Staging;
use super::trust;
use crate::domain::images::download_plan::{Downloader, LocalImage, is_link_failure};
use crate::domain::runtime::EngineErrorKind::{InvalidSpec, Pull, Transient, Unreachable};
use crate::domain::runtime::PullErrorReason::DiskFull;
use crate::domain::runtime::{EngineError, EngineResult};
use crate::domain::spec::image_ref::{is_same, repository_of, version_of, with_digest};
use crate::domain::spec::{Digest, DownloadMode, Image};
use crate::domain::status::{PullPhase, PullTraffic};
use crate::os::cancel::Cancel;
use crate::registry::{Platform, Repository, ResolvedImage};
use crate::util::feature::Feature;

/// One attempt to pull an image.
struct Attempt<'a> {
    puller: &'a Puller<'a>,
    image: &'a Image,
    downloader: Downloader,
    requires_signature: bool,
}

impl Puller<'_> {
    /// Pulls an image and syncs it to disk. Fails like
    /// [`Engine::pull`](crate::engine::Engine::pull).
    pub fn pull(
        &self,
        image: &Image,
        cancel: &Cancel,
        report: &mut dyn FnMut(Report),
    ) -> EngineResult<Pulled> {
        let mut job = Job::new(cancel, report);
        let attempt = |job: &mut Job<'_>| {
            let requires_signature = trust::requires_signature(self.context, &image.name)?;
            self.recover_for(image, job)?;
            let was_interrupted =
                job.was_interrupted || self.context.downloads.is_unfinished(&image.name);
            let downloader = match job.lacks_trust_file {
                true => Downloader::Agent,
                false => Downloader::choose(&self.context.download_settings(), was_interrupted),
            };
            Attempt { puller: self, image, downloader, requires_signature }.run(job)
        };
        let mut pulled = attempt(&mut job);
        if pulled.is_err() && job.was_interrupted {
            self.context.downloads.mark_unfinished(&image.name);
            if !cancel.is_cancelled() {
                log::info!("the engine's pull of {} was interrupted; taking over", image.name);
                job.enter(PullPhase::Downloading);
                pulled = attempt(&mut job);
            }
        } else if let Err(error) = &pulled
            && job.lacks_trust_file
            && self.context.download_settings().mode != DownloadMode::Engine
            && self.engine.may_load_images()
            && Feature::Tls.is_enabled()
        {
            // The agent needs no file to trust a registry, so this works with a read-only `/etc`.
            log::info!("taking over the download: {error}");
            job.enter(PullPhase::Downloading);
            pulled = attempt(&mut job);
        }
        let traffic = job.traffic;
        job.report(Report::Traffic(traffic));
        pulled
    }
}

impl Attempt<'_> {
    fn run(&self, job: &mut Job<'_>) -> EngineResult<Pulled> {
        let (context, name) = (self.puller.context, &*self.image.name);
        // A digest that the device has, and that needs no check, works without a network. A name
        // with a digest is pulled to find out whether the registry still has it.
        if let Some(digest) = &self.image.digest
            && !name.contains('@')
            && !self.requires_signature
            && self.image.platform.is_none()
            && let Some(id) = self.find(&with_digest(name, digest))?
            && self.puller.is_intact(name, &id)?
        {
            return self.tag(id);
        }
        if !self.must_resolve()? {
            return self.pull_with_engine(self.image, None, job);
        }
        // A canceled pull keeps the directory until the engine has finished its load.
        let (downloads, cancel) = (&context.downloads, job.cancel);
        let wait = || while_repairing(job, || downloads.lock(name, cancel));
        let staging =
            downloads.try_lock(name, cancel).or_else(wait).ok_or_else(|| Job::canceled(name))?;
        let resolved = context.open_repository(self.image, job.cancel).and_then(|repository| {
            let mut repository = repository.with_cache(downloads.manifests(name));
            Ok((self.resolve(&mut repository, &staging)?, repository))
        });
        let mut staged = Vec::new();
        let pulled = match resolved {
            Ok((image, mut repository)) => {
                let pulled = self.pull_resolved(&image, &mut repository, &staging, job);
                let downloaded_bytes = repository.received_bytes();
                job.traffic.add(PullTraffic { downloaded_bytes, saved_bytes: 0 });
                staged.extend(image.manifest.layers.into_iter().map(|blob| blob.digest));
                staged.extend(image.diff_ids);
                pulled
            }
            Err(error) if self.requires_signature => Err(error),
            Err(error) => self
                .give_up(error, &staging, job)
                .and_then(|()| self.pull_with_engine(self.image, None, job)),
        };
        if pulled.as_ref().is_ok_and(|pulled| self.is_on_disk(pulled)) {
            staging.finish(&staged);
        }
        pulled
    }

    /// Returns true if the agent needs to know more about the image than its name.
    fn must_resolve(&self) -> EngineResult<bool> {
        let Puller { context, engine, .. } = *self.puller;
        Ok(match self.downloader {
            _ if self.requires_signature => true,
            Downloader::Engine => false,
            Downloader::PreferAgent | Downloader::Agent => true,
            // An engine may download an image again that it has only loaded, or that is in a new
            // index.
            Downloader::PreferEngine => {
                let may_be_same = |id: String| {
                    self.image.digest.is_some() || !context.origins.of_image(&id).is_empty()
                };
                self.find(&self.image.name)?.is_some_and(may_be_same)
                    // Only an origin lets the agent recognize the image in another index.
                    || self.follows_tag() && engine.has_manifest_ids()?
                    || self.agent_may_save_bytes()?
            }
        })
    }

    /// Returns true if the agent might download less than the engine, because of a delta or of a
    /// layer that it has loaded.
    fn agent_may_save_bytes(&self) -> EngineResult<bool> {
        let Puller { context, engine, .. } = *self.puller;
        let has_loaded = context.origins.table().iter().any(|origin| origin.is_loaded);
        Ok(has_loaded || download::may_have_deltas(context, engine, &self.image.name)?)
    }

    /// Returns true if a poll or a cluster may later replace the image by its digest.
    fn follows_tag(&self) -> bool {
        self.image.digest.is_some()
            || self.puller.context.status_cache.workloads().iter().any(|status| {
                let spec = &status.manifest.spec;
                spec.update.poll.is_some() && is_same(&spec.image, &self.image.name)
            })
    }

    /// Asks the registry which image is meant. If the registry is unreachable, uses the answer of
    /// an earlier attempt that has staged the whole image.
    fn resolve(
        &self,
        repository: &mut Repository,
        staging: &Staging<'_>,
    ) -> EngineResult<ResolvedImage> {
        let Image { name, digest, .. } = self.image;
        let resolved = resolve(repository, self.image);
        match (resolved, staging.completed_digest(name).filter(|_| digest.is_none())) {
            (Err(error), Some(staged)) if is_link_failure(&error) => {
                resolve(repository, &pin(self.image, &staged))
            }
            (resolved, _) => resolved,
        }
    }

    /// Performs steps 3 to 6.
    fn pull_resolved(
        &self,
        image: &ResolvedImage,
        repository: &mut Repository,
        staging: &Staging<'_>,
        job: &mut Job<'_>,
    ) -> EngineResult<Pulled> {
        let (Puller { context, engine, .. }, name) = (*self.puller, &*self.image.name);
        let staged = staging.signer(&image.manifest.descriptor.digest);
        let signer = trust::verify(context, repository, name, image, staged.as_ref())?;
        let config = &image.config_digest;
        let present = match origins::with_config(context, engine, config)? {
            Some(id) if trust::remove_forgery(context, engine, name, &id)? => None,
            present => present,
        };
        let pulled = match present {
            Some(id) if self.puller.is_intact(name, &id)? => self.tag(id)?,
            suspect => {
                let signer = signer.as_ref();
                let mut download =
                    Download { context, engine, staging, repository, name, image, signer };
                let loaded = self
                    .download_and_load(&mut download, suspect.as_deref(), job)
                    .or_else(|error| self.give_up(error, staging, job).map(|()| None))?;
                // From an index, the engine might choose another entry than the signed one, and
                // Docker cannot store two platforms under one digest.
                let is_exact = signer.is_some() || self.image.platform.is_some();
                let digest =
                    if is_exact { &image.manifest.descriptor.digest } else { &image.digest };
                let pinned = pin(self.image, digest);
                loaded.map_or_else(|| self.pull_with_engine(&pinned, Some(config), job), Ok)?
            }
        };
        if !self.is_on_disk(&pulled) {
            return Ok(pulled);
        }
        let origin = Origin {
            repository: repository_of(name),
            digest: image.digest.clone(),
            config: config.clone(),
            image_id: pulled.id.clone(),
            created_ms: image.created_ms,
            signer,
            is_loaded: staging.completed_digest(name).as_ref() == Some(&image.digest),
        };
        origins::record(context, engine, origin)?;
        Ok(pulled)
    }

    /// Stages the image and loads it. Returns `None` if the engine should pull it instead. The
    /// image `suspect` may be a damaged copy, so nothing is taken from it.
    fn download_and_load(
        &self,
        download: &mut Download<'_>,
        suspect: Option<&str>,
        job: &mut Job<'_>,
    ) -> EngineResult<Option<Pulled>> {
        let (Puller { context, engine, .. }, name) = (*self.puller, &*self.image.name);
        let must_save = self.downloader == Downloader::PreferEngine;
        if self.downloader == Downloader::Engine || must_save && !self.agent_may_save_bytes()? {
            return Ok(None);
        }
        if !engine.may_load_images() {
            let text = "bargee cannot download the image, because loading it would bypass \
                        Podman's policy.json; remove images.download and images.maxDownloadRate, \
                        or move the policy to images.trust";
            return Err(EngineError::new(Transient, "pull", name, text));
        }
        let images = download::local_images(engine, suspect)?;
        let plan = download.plan(&images, true, job)?;
        let shares_loaded_layer = images.iter().any(|local| {
            local.layers.first() == download.image.diff_ids.first()
                && context.origins.of_image(&local.id).iter().any(|origin| origin.is_loaded)
        });
        if must_save && !plan.has_deltas() && !shares_loaded_layer {
            return Ok(None);
        }
        self.repair_others(download, &images, job)?;
        match self.load(download, &plan, job)? {
            // The base image may be gone, and Podman does not promise to accept omitted layers.
            Err(error) if plan.omits_layers() && error.kind == Transient => {
                job.check_canceled(name)?;
                log::warn!("loading {name} again with all of its layers: {error}");
                let plan = download.plan(&images, false, job)?;
                self.load(download, &plan, job)?.map(Some)
            }
            loaded => loaded.map(Some),
        }
    }

    /// Removes the damaged layers that interrupted pulls of other images have left, if the load of
    /// `download` could reuse them.
    fn repair_others(
        &self,
        download: &mut Download<'_>,
        images: &[LocalImage],
        job: &mut Job<'_>,
    ) -> EngineResult<()> {
        let (name, image) = (download.name, download.image);
        for other in self.puller.other_repairs(name, &image.config_digest) {
            match download.retry(job, |download, job| self.repair(&other, download, images, job))? {
                Ok(true) => {}
                Ok(false) => {
                    let text = format!("the repair of {} has to finish first", other.name);
                    return Err(EngineError::new(Transient, "pull", name, text));
                }
                Err(error) if error.kind == Unreachable => return Err(error),
                Err(error) => {
                    log::warn!("failed to remove the layers of an interrupted pull: {error}");
                    self.puller.defer_repair(&other, self.image);
                }
            }
        }
        Ok(())
    }

    /// Stages, loads and removes `other` if it shares a layer with `wanted`. What is staged stays,
    /// for a pull of `other`. Returns false if another pull is using that staging directory.
    fn repair(
        &self,
        other: &Image,
        wanted: &Download<'_>,
        images: &[LocalImage],
        job: &mut Job<'_>,
    ) -> EngineResult<bool> {
        let (Puller { context, engine, .. }, name) = (*self.puller, &*other.name);
        let repository = context.open_repository(other, job.cancel)?;
        let repository = &mut repository.with_cache(context.downloads.manifests(name));
        let image = &resolve(repository, other)?;
        let config = &image.config_digest;
        // An engine reuses a layer only if all layers below it match too.
        if image.diff_ids.first() != wanted.image.diff_ids.first() {
            return Ok(true);
        }
        if let Some(id) = origins::with_config(context, engine, config)?
            && self.puller.is_intact(name, &id)?
        {
            return Ok(true);
        }
        // Waiting could deadlock, because the other pull may need this pull's directory.
        let locked = context.downloads.try_lock(name, job.cancel);
        let own = (repository_of(name) == repository_of(wanted.name)).then_some(wanted.staging);
        let Some(staging) = own.or(locked.as_ref()) else { return Ok(false) };
        let mut download =
            Download { context, engine, staging, repository, name, image, signer: None };
        let repaired = download.plan(images, true, job).and_then(|plan| {
            let (load, other) = (download.stage(&plan, job)?, pin(other, &image.digest));
            let _guard = self.puller.recover_for(&other, job)?;
            self.puller.write_and_discard(&other, Some(config), Source::Staged(&load), job)
        });
        let downloaded_bytes = repository.received_bytes();
        job.traffic.add(PullTraffic { downloaded_bytes, saved_bytes: 0 });
        repaired.map(|()| true)
    }

    /// Stages and loads an image. The outer error is that of staging, the inner one the engine's.
    fn load(
        &self,
        download: &mut Download<'_>,
        plan: &Plan,
        job: &mut Job<'_>,
    ) -> EngineResult<EngineResult<Pulled>> {
        let load = download.stage(plan, job).inspect_err(|error| {
            if error.kind == Pull(DiskFull) {
                download::expire(self.puller.context, 0);
            }
        })?;
        let image = download.image;
        let pinned = pin(self.image, &image.digest);
        let config = Some(&image.config_digest);
        let loaded = self.puller.install(&pinned, config, Source::Staged(&load), job);
        if loaded.as_ref().is_err_and(|error| error.kind == Transient) {
            image.diff_ids.iter().for_each(|diff_id| download.staging.delete_if_damaged(diff_id));
        }
        Ok(loaded)
    }

    fn pull_with_engine(
        &self,
        image: &Image,
        config: Option<&Digest>,
        job: &mut Job<'_>,
    ) -> EngineResult<Pulled> {
        let agent_may_take_over =
            self.downloader == Downloader::PreferEngine && self.puller.engine.may_load_images();
        self.puller.install(image, config, Source::Registry { agent_may_take_over }, job)
    }

    /// Handles a failure of the agent. Succeeds if the engine should pull the image instead.
    fn give_up(
        &self,
        error: EngineError,
        staging: &Staging<'_>,
        job: &mut Job<'_>,
    ) -> EngineResult<()> {
        if job.cancel.is_cancelled()
            || !self.downloader.engine_may_take_over(&error, staging.has_begun())
        {
            return Err(error);
        }
        log::info!("leaving the download to the engine: {error}");
        job.enter(PullPhase::Downloading);
        Ok(())
    }

    /// Gives the pull's name to the intact image `id`. No layer is written, so this needs no entry
    /// in the journal.
    fn tag(&self, id: String) -> EngineResult<Pulled> {
        let (engine, name) = (self.puller.engine, &*self.image.name);
        let is_new = self.find(name)?.as_ref() != Some(&id);
        if is_new && !name.contains('@') {
            engine.restore_tag(&id, name)?;
        }
        let synced = if is_new { engine.sync_images() } else { Ok(()) };
        Ok(Pulled { id, is_new, synced })
    }

    fn find(&self, reference: &str) -> EngineResult<Option<String>> {
        origins::image_id(self.puller.context, self.puller.engine, reference)
    }

    /// Returns true if the image has been synced, which an agent that is stopping leaves out.
    fn is_on_disk(&self, pulled: &Pulled) -> bool {
        pulled.synced.is_ok() && !self.puller.context.status_cache.is_stopping()
    }
}

fn resolve(repository: &mut Repository, image: &Image) -> EngineResult<ResolvedImage> {
    let Image { name, platform, digest, .. } = image;
    let platform = platform.as_deref().map_or_else(|| Some(Platform::native()), Platform::parse);
    let text = "the platform must have the form OS/ARCHITECTURE or OS/ARCHITECTURE/VARIANT";
    let platform = platform.ok_or_else(|| EngineError::new(InvalidSpec, "pull", &**name, text))?;
    let version = digest.as_ref().map_or(version_of(name), Digest::as_str);
    repository.resolve(version, &platform).map_err(|error| error.into_engine_error(name))
}

fn pin(image: &Image, digest: &Digest) -> Image {
    Image { digest: Some(digest.clone()), ..image.clone() }
}
