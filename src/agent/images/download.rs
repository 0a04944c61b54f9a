//! Collects the layers of an image in the staging directory, so that the engine can load it.
//!
//! A layer comes from the cheapest source that works: the engine already has it, it is copied from
//! an image on the device, a delta rebuilds it, or it is downloaded. Nothing here changes the
//! engine's images, and every step can be repeated, so an interruption needs no repair.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::journaled_pull::{Job, Report};
use super::staging::Staging;
use crate::agent::AgentContext;
use crate::delta::{self, Delta};
use crate::domain::images::download_plan::{
    LayerSource, LocalImage, MissingLayer, choose_base, is_link_failure, plan_export,
};
use crate::domain::runtime::EngineErrorKind::{Pull, Transient, Unreachable};
use crate::domain::runtime::PullErrorReason::{DiskFull, RateLimited};
use crate::domain::runtime::{EngineError, EngineResult, StoredImage};
use crate::domain::spec::image_ref::{is_same, repository_of};
use crate::domain::spec::trust::Signer;
use crate::domain::spec::{Digest, UpdateStrategy};
use crate::domain::status::{PullPhase, PullProgress, PullTraffic};
use crate::engine::{Engine, ImageLoad, LayerData};
use crate::limits;
use crate::os::disk;
use crate::registry::{self, Compression, Descriptor, Repository, ResolvedImage, staged_bytes};
use crate::util::human;

/// The download of one image by the agent.
pub(super) struct Download<'a> {
    pub context: &'a AgentContext,
    pub engine: &'a Engine,
    pub staging: &'a Staging<'a>,
    pub repository: &'a mut Repository,
    /// The reference that the image is loaded under.
    pub name: &'a str,
    pub image: &'a ResolvedImage,
    /// The key whose signature was verified, if one is required.
    pub signer: Option<&'a Signer>,
}

/// The data that a download takes from the images on the device.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The ID of the image whose leading layers the engine reuses.
    base: Option<String>,
    /// The number of those layers.
    reused: usize,
    /// The ID of the image that the old layers of `rebuilt` are exported from.
    exported: Option<String>,
    rebuilt: Vec<RebuiltLayer>,
}

/// A layer that is made from an exported one.
#[derive(Debug)]
struct RebuiltLayer {
    diff_id: Digest,
    old: Digest,
    /// The delta to apply to the old layer, or `None` if the two layers are the same.
    delta: Option<Descriptor>,
    /// The compressed size of the layer.
    blob_bytes: u64,
}

impl Plan {
    pub fn has_deltas(&self) -> bool {
        self.rebuilt.iter().any(|layer| layer.delta.is_some())
    }

    /// Returns true if the load leaves out layers that the engine has.
    pub fn omits_layers(&self) -> bool {
        self.reused > 0
    }
}

impl<'a> Download<'a> {
    /// Chooses the source of each layer among `images`, and protects those images from pruning.
    /// Without `may_omit`, the load gets all layers, also those that the engine has.
    pub fn plan(
        &mut self,
        images: &[LocalImage],
        may_omit: bool,
        job: &mut Job<'_>,
    ) -> EngineResult<Plan> {
        let mut plan = Plan::default();
        if let Some(base) = choose_base(&self.image.diff_ids, images).filter(|_| may_omit) {
            plan.reused = self.engine.reusable_layers(&base.id, &self.image.diff_ids)?;
            plan.base = (plan.reused > 0).then(|| base.id.clone());
        }
        if !self.missing(&plan).is_empty() && !self.removes_first() {
            self.plan_export(&mut plan, images, job)?;
        }
        self.staging.protect(self.name, plan.base.iter().chain(&plan.exported).cloned());
        Ok(plan)
    }

    fn plan_export(
        &mut self,
        plan: &mut Plan,
        images: &[LocalImage],
        job: &mut Job<'_>,
    ) -> EngineResult<()> {
        let deltas = self.find_deltas(job)?;
        let deltas_to = |diff_id: &Digest| -> Vec<&Delta> {
            deltas.iter().filter(|delta| delta.to == *diff_id).collect()
        };
        let describe = |(diff_id, blob): (&Digest, &Descriptor)| {
            let offers = deltas_to(diff_id).into_iter();
            MissingLayer {
                diff_id: diff_id.clone(),
                blob_bytes: blob.size,
                remaining_bytes: self.remaining_bytes(blob),
                deltas: offers
                    .map(|it| (it.from.clone(), self.remaining_bytes(&it.blob)))
                    .collect(),
            }
        };
        let missing: Vec<MissingLayer> = self.missing(plan).into_iter().map(describe).collect();
        let ratio = self.context.download_settings().max_delta_write_ratio;
        let Some(export) = plan_export(&missing, images, ratio) else { return Ok(()) };
        let spool_bytes = export.image.spool_bytes.max(export.staged_bytes / 2);
        if let Err(error) = self.check_space(export.staged_bytes, spool_bytes, 0) {
            log::warn!("using no deltas: {error}");
            return Ok(());
        }
        plan.exported = Some(export.image.id.clone());
        for (layer, source) in missing.into_iter().zip(export.sources) {
            let MissingLayer { diff_id, blob_bytes, .. } = layer;
            let (old, delta) = match source {
                LayerSource::Registry => continue,
                LayerSource::Copy => (diff_id.clone(), None),
                LayerSource::Delta(index) => {
                    let delta = deltas_to(&diff_id)[index];
                    (delta.from.clone(), Some(delta.blob.clone()))
                }
            };
            plan.rebuilt.push(RebuiltLayer { diff_id, old, delta, blob_bytes });
        }
        Ok(())
    }

    fn find_deltas(&mut self, job: &mut Job<'_>) -> EngineResult<Vec<Delta>> {
        if !may_have_deltas(self.context, self.engine, self.name)? {
            return Ok(Vec::new());
        }
        let found = self.retry(job, |this, _| {
            let found = delta::find(this.repository, &this.image.manifest.descriptor.digest);
            found.map_err(|error| error.into_engine_error(this.name))
        })?;
        let mut deltas = match found {
            Err(error) if error.kind == Pull(RateLimited) => return Err(error),
            Err(error) => {
                log::warn!("failed to look for deltas: {error}");
                Vec::new()
            }
            Ok(deltas) => deltas,
        };
        deltas.retain(|delta| !self.staging.is_rejected(&delta.blob.digest));
        Ok(deltas)
    }

    /// Runs a step that the download can do without, but should not skip because of a bad link.
    /// The outer error ends the attempt, because the link is down or the pull was canceled. The
    /// inner one means that the step keeps failing although the registry is reachable.
    pub fn retry<T>(
        &mut self,
        job: &mut Job<'_>,
        mut step: impl FnMut(&mut Self, &mut Job<'_>) -> EngineResult<T>,
    ) -> EngineResult<EngineResult<T>> {
        let mut delays = limits::DELTA_RETRY_DELAYS_MS.into_iter();
        self.staging.set_link_broken(false);
        loop {
            let result = step(self, job);
            job.check_canceled(self.name)?;
            if !result.as_ref().is_err_and(is_link_failure) {
                return Ok(result);
            }
            // Restarts the stall timeout, which the steps together could exceed.
            job.enter(PullPhase::Downloading);
            let probe = self.repository.head(self.image.digest.as_str());
            let error = probe.err().map(|error| error.into_engine_error(self.name));
            if let Some(error) = error.filter(is_link_failure) {
                self.staging.set_link_broken(true);
                return Err(error);
            }
            let Some(delay_ms) = delays.next() else { return Ok(result) };
            job.cancel.sleep(Duration::from_millis(delay_ms));
        }
    }

    /// Returns true if the image is for a disk that is too small for an export.
    fn removes_first(&self) -> bool {
        self.context.status_cache.workloads().iter().any(|status| {
            let spec = &status.manifest.spec;
            spec.update.strategy == UpdateStrategy::RemoveFirst && is_same(&spec.image, self.name)
        })
    }

    /// Returns the layers that the load needs, by diff ID.
    fn needed(&self, plan: &Plan) -> BTreeMap<&'a Digest, &'a Descriptor> {
        let image = self.image;
        image.diff_ids.iter().zip(&image.manifest.layers).skip(plan.reused).collect()
    }

    /// Returns the layers that the load needs and that are not staged yet, by diff ID.
    fn missing(&self, plan: &Plan) -> BTreeMap<&'a Digest, &'a Descriptor> {
        let mut layers = self.needed(plan);
        layers.retain(|diff_id, _| !self.staging.layer(diff_id).exists());
        layers
    }

    fn remaining_bytes(&self, blob: &Descriptor) -> u64 {
        blob.size.saturating_sub(staged_bytes(&self.staging.blob(&blob.digest)))
    }

    /// Returns how much of `blobs` is already downloaded.
    fn progress<'b>(&self, blobs: impl Iterator<Item = &'b Descriptor>) -> PullProgress {
        blobs.fold(PullProgress::default(), |sum, blob| PullProgress {
            done_bytes: sum.done_bytes.saturating_add(blob.size - self.remaining_bytes(blob)),
            total_bytes: sum.total_bytes.saturating_add(blob.size),
        })
    }

    /// Stages all layers that the engine needs, and returns what to load.
    pub fn stage<'p>(&mut self, plan: &'p Plan, job: &mut Job<'_>) -> EngineResult<ImageLoad<'p>>
    where
        'a: 'p,
    {
        let mut layers = self.missing(plan);
        layers.retain(|diff_id, _| plan.rebuilt.iter().all(|layer| layer.diff_id != **diff_id));
        let deltas = plan.rebuilt.iter().filter_map(|layer| layer.delta.as_ref());
        let mut progress = self.progress(layers.into_values().chain(deltas));
        // The unpacked size is unknown, and a guess could refuse an image that fits.
        let at_least = sum(self.needed(plan).values().map(|blob| blob.size));
        self.check_space(progress.total_bytes - progress.done_bytes, at_least, at_least)?;
        self.staging.prepare().map_err(|error| self.disk_error(error))?;

        if let Some(id) = &plan.exported {
            self.rebuild_layers(id, &plan.rebuilt, &mut progress, job)?;
            // Deletes the exported layers.
            self.staging.prepare().map_err(|error| self.disk_error(error))?;
        }
        let missing = self.missing(plan);
        if plan.rebuilt.iter().any(|layer| missing.contains_key(&layer.diff_id)) {
            progress = self.progress(missing.values().copied());
        }
        job.enter(PullPhase::Downloading);
        missing.values().try_for_each(|blob| self.fetch(blob, &mut progress, job))?;
        job.enter(PullPhase::Unpacking);
        missing.iter().try_for_each(|(diff_id, blob)| self.unpack(diff_id, blob))?;

        let files = self.needed(plan).into_keys().map(|diff_id| self.staging.layer(diff_id));
        let bytes = sum(files.filter_map(|file| Some(fs::metadata(file).ok()?.len())));
        self.check_space(0, bytes, bytes)?;
        let image = self.image;
        if let Some(signer) = self.signer {
            let recorded = self.staging.record_signer(&image.manifest.descriptor.digest, signer);
            recorded.map_err(|error| self.disk_error(error))?;
        }
        let complete = self.staging.mark_complete(self.name, &image.digest);
        complete.map_err(|error| self.disk_error(error))?;
        let layers = image.diff_ids.iter().enumerate().map(|(index, diff_id)| {
            let file = || LayerData::File(self.staging.layer(diff_id));
            if index < plan.reused { LayerData::Present } else { file() }
        });
        let (name, base) = (self.name, plan.base.as_deref());
        Ok(ImageLoad { name, config: &image.config, base, layers: layers.collect() })
    }

    /// Stages layers from those of the local image `id`. A layer that fails stays missing, so that
    /// it is downloaded. Only a failure that would also end that download is returned.
    fn rebuild_layers(
        &mut self,
        id: &str,
        layers: &[RebuiltLayer],
        progress: &mut PullProgress,
        job: &mut Job<'_>,
    ) -> EngineResult<()> {
        let mut usable = Vec::new();
        for layer in layers {
            if layer.delta.as_ref().map_or(Ok(true), |it| self.fetch_delta(it, progress, job))? {
                usable.push(layer);
            }
        }
        if usable.is_empty() {
            return Ok(());
        }
        job.enter(PullPhase::Unpacking);
        let old: BTreeSet<Digest> = usable.iter().map(|layer| layer.old.clone()).collect();
        let (old, scratch) = (Vec::from_iter(old), self.staging.scratch());
        if let Err(error) = self.engine.export_layers(id, &old, &scratch, job.cancel) {
            job.check_canceled(self.name)?;
            if error.kind == Unreachable {
                return Err(error);
            }
            log::warn!("failed to read the old layers for {}: {error}", self.name);
        }
        // A copy moves the exported file, which a delta may need too.
        usable.sort_by_key(|layer| layer.delta.is_none());
        for layer in usable {
            let result = self.rebuild(layer, &scratch.join(format!("{}.tar", layer.old.hex())));
            job.check_canceled(self.name)?;
            let delta = layer.delta.as_ref();
            if let Err(error) = result {
                let (name, diff_id) = (self.name, &layer.diff_id);
                log::warn!("failed to rebuild layer {diff_id} of {name}, downloading it: {error}");
                delta.into_iter().for_each(|delta| self.staging.reject_delta(&delta.digest));
            } else {
                let saved = layer.blob_bytes.saturating_sub(delta.map_or(0, |delta| delta.size));
                job.traffic.add(PullTraffic { downloaded_bytes: 0, saved_bytes: saved });
                let _ = delta.map(|delta| fs::remove_file(self.staging.blob(&delta.digest)));
            }
        }
        Ok(())
    }

    fn rebuild(&self, layer: &RebuiltLayer, old: &Path) -> io::Result<()> {
        if !old.exists() {
            return Err(io::Error::other(
                "the engine no longer has the old layer, or cannot export it",
            ));
        }
        let Some(delta) = &layer.delta else { return self.staging.add_layer(old, &layer.diff_id) };
        let delta = BufReader::new(File::open(self.staging.blob(&delta.digest))?);
        let old = File::open(old)?;
        let plausible = layer.blob_bytes.saturating_mul(limits::MAX_DELTA_LAYER_COMPRESSION);
        let max_bytes = plausible.min(self.staging.free_bytes()?);
        self.staging.write_layer(&layer.diff_id, max_bytes, |out| {
            delta::apply(delta, &old, out, max_bytes).map_err(io::Error::other)
        })
    }

    /// Downloads a delta, and returns false if the whole layer should be downloaded instead.
    fn fetch_delta(
        &mut self,
        delta: &Descriptor,
        progress: &mut PullProgress,
        job: &mut Job<'_>,
    ) -> EngineResult<bool> {
        let before = self.remaining_bytes(delta);
        let fetched = self.retry(job, |this, job| this.fetch(delta, progress, job))?;
        let Err(error) = fetched else { return Ok(true) };
        // If the link broke while the delta was arriving, the next attempt continues the delta.
        let is_resumable = is_link_failure(&error) && self.remaining_bytes(delta) < before;
        if is_resumable || error.kind == Pull(RateLimited) {
            return Err(error);
        }
        if !is_link_failure(&error) {
            self.staging.reject_delta(&delta.digest);
        }
        log::warn!("failed to download a delta: {error}");
        Ok(false)
    }

    /// Downloads the rest of a blob, and adds it to `progress`.
    fn fetch(
        &mut self,
        blob: &Descriptor,
        progress: &mut PullProgress,
        job: &mut Job<'_>,
    ) -> EngineResult<()> {
        let path = self.staging.blob(&blob.digest);
        let others = progress.done_bytes.saturating_sub(staged_bytes(&path));
        let fetched = self.repository.download(blob, &path, &mut |bytes| {
            progress.done_bytes = others.saturating_add(bytes);
            job.report(Report::Progress(*progress));
        });
        fetched.map_err(|error| error.into_engine_error(self.name))
    }

    /// Verifies a downloaded layer against its diff ID, and stages it in a form that every engine
    /// can load.
    fn unpack(&self, diff_id: &Digest, blob: &Descriptor) -> EngineResult<()> {
        let compression = Compression::of(&blob.media_type);
        let compression = compression.map_err(|error| error.into_engine_error(self.name))?;
        let path = self.staging.blob(&blob.digest);
        let decode = |compression: Compression| {
            let mut tar = compression.decompress(File::open(&path)?)?;
            let max_bytes = self.staging.free_bytes()?;
            self.staging
                .write_layer(diff_id, max_bytes, |out| io::copy(&mut tar, out).map(drop))?;
            fs::remove_file(&path)
        };
        let staged = match compression {
            Compression::None | Compression::Gzip => self.staging.add_layer(&path, diff_id),
            Compression::Zstd => decode(compression),
        };
        staged.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => {
                let text = format!("the registry's layer {} is invalid: {error}", blob.digest);
                EngineError::new(Transient, "pull", self.name, text)
            }
            _ => self.disk_error(error),
        })
    }

    /// Fails unless the staging directory, the engine's spool directory and the engine's images
    /// have room for these numbers of bytes. Those on one file system add up.
    fn check_space(&self, staging: u64, spool: u64, images: u64) -> EngineResult<()> {
        let reserve = if staging > 0 { limits::DOWNLOAD_DISK_RESERVE_BYTES } else { 0 };
        let needs = [
            (Some(self.staging.file_system().to_owned()), staging.saturating_add(reserve)),
            (self.engine.spool_directory(), spool),
            (self.engine.image_directory(), images),
        ];
        let mut by_device: BTreeMap<u64, (PathBuf, u64)> = BTreeMap::new();
        for (path, bytes) in needs {
            // The agent cannot see the directories of an engine that runs in a container.
            let Some((metadata, path)) = path.and_then(|it| Some((fs::metadata(&it).ok()?, it)))
            else {
                continue;
            };
            let (_, total) = by_device.entry(metadata.dev()).or_insert((path, 0));
            *total = total.saturating_add(bytes);
        }
        for (path, needed) in by_device.into_values() {
            let Some(free) = disk::free_bytes(&path).ok().filter(|free| *free < needed) else {
                continue;
            };
            let [needed, free] = [needed, free].map(human::bytes);
            let path = path.display();
            let text = format!("the image needs at least {needed} in {path}, but {free} are free");
            return Err(EngineError::pull(DiskFull, self.name, text));
        }
        Ok(())
    }

    fn disk_error(&self, error: io::Error) -> EngineError {
        registry::Error::from(error).into_engine_error(self.name)
    }
}

/// Returns true if the agent looks for deltas to `image`, which needs another image of the same
/// repository on the device.
pub fn may_have_deltas(context: &AgentContext, engine: &Engine, image: &str) -> EngineResult<bool> {
    if !context.download_settings().deltas.applies_to(image) {
        return Ok(false);
    }
    let repository = repository_of(image);
    Ok(list_images(engine)?.iter().any(|stored| {
        stored.tags.iter().any(|tag| repository_of(tag) == repository)
            || context.origins.of_image(&stored.id).iter().any(|it| it.repository == repository)
    }))
}

/// Lists the images on the device with their layers, except the one with the ID `excluded`.
pub fn local_images(engine: &Engine, excluded: Option<&str>) -> EngineResult<Vec<LocalImage>> {
    let spools = engine.export_spools();
    let mut images = Vec::new();
    for stored in list_images(engine)?.into_iter().filter(|stored| Some(&*stored.id) != excluded) {
        let layers = match engine.image_layers(&stored.id) {
            // A damaged image cannot be inspected, and has no layers to offer.
            Err(error) if error.kind == Transient => None,
            layers => layers?,
        };
        let spool_bytes = if spools { stored.size_bytes } else { 0 };
        images.extend(layers.map(|layers| LocalImage { id: stored.id, layers, spool_bytes }));
    }
    Ok(images)
}

/// Lists the images on the device. One damaged image can make that fail, and must not block pulls.
fn list_images(engine: &Engine) -> EngineResult<Vec<StoredImage>> {
    match engine.images() {
        Err(error) if error.kind == Transient => {
            log::warn!("using no image on the device for a download: {error}");
            Ok(Vec::new())
        }
        images => images,
    }
}

/// Deletes the staged downloads that have been unused for `min_age_ms`, unless a workload that has
/// yet to run its latest manifest could use them.
pub fn expire(context: &AgentContext, min_age_ms: u64) {
    context.downloads.expire(min_age_ms, || {
        let workloads = context.status_cache.workloads();
        let waiting = workloads.iter().filter(|status| {
            status.container.id.is_none() || status.container.generation != status.generation
        });
        waiting.map(|status| status.manifest.spec.image.clone()).collect()
    });
}

/// Adds up sizes that a registry chose.
fn sum(sizes: impl Iterator<Item = u64>) -> u64 {
    sizes.fold(0, u64::saturating_add)
}
