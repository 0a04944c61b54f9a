//! Tracks the image pull that a workload is waiting for, and which of its revisions were pulled.

use crate::domain::message::Message;
use crate::domain::record::{Desired, DesiredRevision, Fallback, Retry, WorkloadRecord};
use crate::domain::runtime::{EngineError, EngineErrorKind, PullErrorReason};
use crate::domain::spec::image_ref::normalize;
use crate::domain::spec::{Image, PullPolicy};
use crate::domain::status::PullPhase;
use crate::domain::timing::Context;
use crate::domain::workload::restart::backoff;
use crate::domain::workload::{FollowUp, Workload};

/// The progress and the last result of pulling the workload's image.
#[derive(Debug, Default)]
pub struct PullState {
    /// The stage of the image pull that the workload is waiting for, if any.
    pub phase: Option<PullPhase>,
    /// The generation for which the image has already been pulled.
    pub(super) pulled_generation: u64,
    /// Set if a generation uses the image on the device, because the requested pull failed.
    pub(super) fallback: Option<Box<LocalImage>>,
    /// A failed image pull, which is handled once no engine operation is in flight.
    failure: Option<Box<FailedPull>>,
    /// True if the workload's latest failure is that of an image pull.
    pub failed: bool,
    /// Why that pull, or the pull of an update that waits for its retry, failed, if it is known.
    pub error_reason: Option<PullErrorReason>,
    /// The normalized name of the image for lack of which the last start or update failed.
    lacked_image: Option<String>,
    /// The image that was last pulled for a revision older than the desired one.
    pub(super) pulled_old_image: Option<Image>,
}

#[derive(Debug)]
pub(super) struct LocalImage {
    generation: u64,
    error: String,
}

#[derive(Debug)]
struct FailedPull {
    image: Image,
    error: EngineError,
}

impl Workload {
    /// Returns the progress and the last result of pulling the workload's image.
    pub fn pull(&self) -> &PullState {
        &self.pull
    }

    /// Returns true while the workload is waiting for an image pull, even a queued one.
    pub fn is_pulling(&self) -> bool {
        self.pull.phase.is_some()
    }

    /// Returns true if the workload still needs the image that is being pulled for it.
    pub fn needs_pull(&self) -> bool {
        let record = &self.record;
        self.is_pulling()
            && record.desired == Desired::Running
            && self.may_pull()
            && (self.has_no_container() || self.needs_update())
    }

    /// Returns true if the pull policy allows pulling [`Self::image_to_pull`]. An older revision
    /// follows its own policy, and may always get back an image that an update has removed.
    fn may_pull(&self) -> bool {
        if self.needs_update() {
            return self.record.manifest.spec.pull != PullPolicy::Never;
        }
        self.pinned_image().is_some() || self.next_manifest().spec.pull != PullPolicy::Never
    }

    /// Returns the image to pull: that of the pending update if there is one, and otherwise that of
    /// the next container.
    pub fn image_to_pull(&self) -> Image {
        if self.needs_update() {
            let desired = || self.record.desired_image();
            return self.image_to_confirm().cloned().unwrap_or_else(desired);
        }
        self.pinned_image().unwrap_or_else(|| self.next_image())
    }

    /// Returns the image of the next container to be created.
    pub fn next_image(&self) -> Image {
        match self.next_revision().filter(|revision| revision.spec_hash != self.desired_hash) {
            Some(old) => {
                Image { digest: old.digest.clone(), ..self.next_manifest().spec.image_ref() }
            }
            None => self.record.desired_image(),
        }
    }

    /// Returns true if the image must be pulled before a container is created, which happens at
    /// most once per generation. A generation that has already run counts as pulled, even if an
    /// earlier agent process pulled it.
    pub fn must_pull_before_create(&self) -> bool {
        let record = &self.record;
        let is_pulled =
            [self.pull.pulled_generation, record.observed_generation].contains(&record.generation);
        // A digest always yields the same image. A retry still pulls, to move the tag again.
        let is_resolved = record.revision.digest.is_some()
            && record.revision.image_id.is_some()
            && self.failed_update().is_none();
        record.pulls_image() && !is_pulled && !is_resolved && self.pull_fallback_error().is_none()
    }

    /// Returns the pull's error if the current generation uses the image on the device instead.
    pub fn pull_fallback_error(&self) -> Option<&str> {
        let fallback = self.pull.fallback.as_ref()?;
        (fallback.generation == self.record.generation).then_some(fallback.error.as_str())
    }

    /// Handles a failed pull, and returns true if the workload continues with the image on the
    /// device. It does with `pull: missing`, so that a rebuild works offline. If there is no such
    /// image, the agent pulls once more.
    fn fall_back_to_local_image(&mut self, error: &EngineError) -> bool {
        let record = &self.record;
        // If a rollback has moved the tag back, the local image is not the one to retry.
        let is_tag_restored =
            self.fallback() == Some(Fallback::Previous) && self.moved_tag().is_some();
        let falls_back = self.must_pull_before_create()
            && record.manifest.spec.pull == PullPolicy::Missing
            && record.revision.digest.is_none()
            // The user must learn of a refusal, which the older image would hide.
            && error.kind != EngineErrorKind::Pull(PullErrorReason::NotTrusted)
            && !self.update_in_backoff()
            && !is_tag_restored;
        if falls_back {
            let fallback = LocalImage { generation: record.generation, error: error.to_string() };
            self.pull.fallback = Some(Box::new(fallback));
        }
        falls_back
    }

    /// Makes the retry of a failed update pull again, because the registry may have a different
    /// image by then.
    pub(super) fn reset_pull_for_retry(&mut self) {
        if self.pull_fallback_error().is_some() && self.moved_tag().is_some() {
            // The pull failed, so the user has moved the tag. Keep that image for the retry.
            self.record.edit().revision.pull = false;
        }
        (self.pull.pulled_generation, self.pull.fallback) = (0, None);
    }

    /// Records that a pull of `image`, which the workload waits for, yielded the image `id`.
    pub fn on_image_resolved(&mut self, image: &Image, id: &str) {
        let is_desired = *image == self.record.desired_image()
            && (self.needs_update() || self.record.current.is_none());
        // The pull of a missing image moves no tag, and is not worth a store write.
        let known = self.record.revision.image_id.as_deref();
        if is_desired && known != Some(id) && (known.is_some() || self.record.pulls_image()) {
            self.record.edit().revision.image_id = Some(id.to_owned());
            self.keep_container_if_same_image();
        }
    }

    /// Completes the update to a new digest without a new container, if the current one has the
    /// same image. The digest of an index also changes with the images of other platforms.
    fn keep_container_if_same_image(&mut self) {
        let WorkloadRecord { revision, manifest, current, .. } = &*self.record;
        let Some(current) = current.as_ref().filter(|current| {
            revision.digest.is_some()
                && !revision.pull
                && current.can_run(manifest)
                && current.known_image_id() == revision.image_id.as_deref()
        }) else {
            return;
        };
        let (digest, manifest) = (revision.digest.clone(), manifest.clone());
        let kept = DesiredRevision { digest, ..DesiredRevision::of(current, &manifest) };
        let record = self.record.edit();
        record.set_revision(&manifest, kept);
        if record.errors.failed_update.take().is_some() {
            record.errors.current = Message::default();
        }
        self.desired_hash = self.record.desired_hash();
        self.update_observed_generation();
    }

    /// Records that the workload now waits for an image pull, which has reached `phase`.
    pub fn begin_pull(&mut self, phase: PullPhase) {
        self.pull.phase = Some(phase);
        self.pull.failure = None;
    }

    /// Records that the image pull has reached `phase`, if the workload still waits for it.
    pub fn on_pull_advanced(&mut self, phase: PullPhase) {
        self.pull.phase = self.pull.phase.and(Some(phase));
    }

    /// Records that the workload no longer waits for an image pull.
    pub fn leave_pull(&mut self) {
        self.pull.phase = None;
    }

    /// Handles the result of pulling `image`, if the workload still waits for it.
    pub fn on_pull_done(
        &mut self,
        image: &Image,
        result: &Result<(), EngineError>,
        context: Context,
    ) {
        if !self.is_pulling() {
            return;
        }
        if self.image_to_confirm() == Some(image) {
            self.on_confirmation_done(image, result.is_ok());
            return self.leave_pull();
        }
        let disk_full = EngineErrorKind::Pull(PullErrorReason::DiskFull);
        if result.as_ref().is_err_and(|error| error.kind == disk_full)
            && (self.on_image_available() || self.request_space_for_rollback(image))
        {
            return self.leave_pull();
        }
        let pull = &mut self.pull;
        if result.is_ok() {
            (pull.failed, pull.error_reason, pull.lacked_image) = (false, None, None);
        }
        match result {
            Ok(()) if *image != self.record.desired_image() => {
                pull.pulled_old_image = Some(image.clone())
            }
            Ok(()) => {
                pull.pulled_generation = self.record.generation;
                self.on_new_image_pulled();
            }
            Err(error) if error.kind == EngineErrorKind::Unreachable => {
                self.on_unknown_result(context)
            }
            Err(error) => {
                pull.failure =
                    Some(Box::new(FailedPull { image: image.clone(), error: error.clone() }));
                return;
            }
        }
        self.leave_pull();
    }

    /// Records a failed image pull as a failed attempt, but only once no engine operation is in
    /// flight. Recording the failure may switch the workload's current container, and an
    /// operation's result would then be applied to the wrong container.
    pub fn apply_pull_error(&mut self, context: Context) {
        let failure = self.pull.failure.take_if(|_| self.operation.in_flight.is_none());
        let Some(FailedPull { image, error }) = failure.map(|boxed| *boxed) else { return };
        let is_wanted = image == self.image_to_pull() && self.needs_pull();
        self.leave_pull();
        if is_wanted && !self.fall_back_to_local_image(&error) {
            self.fail_for_image(&image.name, &error, context);
        }
    }

    /// Counts a failed attempt, because `image` could not be pulled or is not trusted.
    pub(super) fn fail_for_image(&mut self, image: &str, error: &EngineError, context: Context) {
        self.fail_before_create(error, context);
        self.add_jitter_to_retry(context);
        self.pull.failed = true;
        self.pull.error_reason = error.kind.pull_error_reason();
        self.pull.lacked_image = Some(normalize(image));
    }

    /// Stops reporting a failed pull, because the workload has got past it or failed in another
    /// way. The pull of a failed update stays its reason, whatever the old revision does.
    pub(super) fn forget_pull_failure(&mut self) {
        self.pull.failed = false;
        if !self.update_in_backoff() {
            (self.pull.error_reason, self.pull.lacked_image) = (None, None);
        }
    }

    /// Returns true if the last start or update failed for lack of the manifest's image.
    pub fn lacked_desired_image(&self) -> bool {
        self.pull.lacked_image == Some(normalize(&self.record.manifest.spec.image))
    }

    /// Cancels the backoff of a start or update that failed for lack of `image`. Returns true if
    /// there was one.
    pub fn retry_with_image(&mut self, image: &str, context: Context) -> bool {
        self.pull.lacked_image.take_if(|lacked| *lacked == normalize(image)).is_some()
            && (self.retry_failed_start() | self.retry_update_now(context))
    }

    /// Drops the error of a failed image pull, so that the pull is repeated without counting as a
    /// failed attempt.
    pub fn discard_pull_error(&mut self, context: Context) {
        if self.pull.failure.take().is_some() {
            self.leave_pull();
            self.on_unknown_result(context);
        }
    }

    /// Adds jitter to the retry time after a failed image pull. This is the retry of the workload's
    /// start if one is scheduled, and otherwise the retry of its update.
    fn add_jitter_to_retry(&mut self, context: Context) {
        let record = self.record.edit();
        let update = record.errors.failed_update.as_mut().map(|failed| &mut failed.retry);
        if let (Some(at), _) | (None, Some(Retry::At(at))) = (&mut record.backoff.until, update) {
            at.instant = backoff::with_jitter(at.instant, context.now.instant, &record.uid);
        }
    }

    /// Handles a container create that failed because the image is missing. The attempt fails if
    /// pulling the image cannot help.
    pub(super) fn on_image_not_found(&mut self, context: Context) -> Option<FollowUp> {
        let spec = &self.next_manifest().spec;
        let pinned = self.pinned_image();
        let is_pulled = if pinned.is_some() {
            self.pull.pulled_old_image == pinned
        } else if *self.next_hash() == self.desired_hash {
            self.pull.pulled_generation == self.record.generation
        } else {
            self.pull.pulled_old_image == Some(self.next_image())
        };
        let text = if spec.pull == PullPolicy::Never && pinned.is_none() {
            "the image is not present and this workload never pulls it; load the image, build it \
             with `bargee build`, or set pull: missing (in an ioFog microservice, set a registry \
             other than from_cache)"
        } else if is_pulled {
            "the image was pulled, but the engine cannot find it"
        } else if self.is_pulling() {
            "the image is not present, and a different image is being pulled"
        } else {
            return Some(FollowUp::Pull);
        };
        let error =
            EngineError::new(EngineErrorKind::Transient, "find image", spec.image.clone(), text);
        self.pull.pulled_generation = 0;
        self.pull.pulled_old_image = None;
        self.fail_before_create(&error, context);
        self.pull.lacked_image = Some(normalize(&error.object));
        None
    }
}
