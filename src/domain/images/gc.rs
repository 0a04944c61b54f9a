//! Image garbage collection: removes unused images that bargee pulled, one at a time and oldest
//! first, when the engine's disk fills up.
//!
//! A run starts at the high threshold and stops at the low one, as in the kubelet. A run for a pull
//! that failed for lack of space removes every unused image, because it is unknown how much the
//! pull needs, and each further attempt would download it again.

use super::ImageManager;
use crate::domain::protocol::{Effect, ImageGcStep};
use crate::domain::record::managed_images::id_prefix;
use crate::domain::runtime::{EngineError, EngineErrorKind, ImageGcThresholds};
use crate::domain::state::Cx;
use crate::domain::status::ConditionType::{DiskPressure, ImageGcFailed};
use crate::domain::tasks::Tasks;
use crate::domain::time::BootInstant;
use crate::limits;

/// The state of image garbage collection.
#[derive(Debug, Default)]
pub(super) struct ImageGc {
    thresholds: ImageGcThresholds,
    /// The latest usage of the engine's image file system, in percent.
    used_percent: u8,
    /// The garbage collection run in progress. A run always has one image removal in flight.
    run: Option<Run>,
    /// Set if the last garbage collection run left the disk too full. Prevents another run until
    /// something changes.
    stuck: Option<Stuck>,
}

/// One run of garbage collection.
#[derive(Debug, Default)]
struct Run {
    has_freed_space: bool,
    /// The ID prefixes of the images that the engine failed to remove.
    skipped: Vec<String>,
    error: Option<EngineError>,
}

/// The situation in which image garbage collection failed to free enough space. No new run starts
/// until the situation changes, so that an idle agent on a full disk makes no extra engine calls.
#[derive(Debug)]
struct Stuck {
    /// The number of database commits when garbage collection gave up. A later commit allows a new
    /// run, because it may mean that a workload has stopped using an image.
    commits: u64,
    candidates: Vec<String>,
    /// When to retry garbage collection even if nothing changes. Set if an engine call failed.
    retry_at: Option<BootInstant>,
}

impl ImageGc {
    pub fn new(thresholds: ImageGcThresholds) -> Self {
        Self { thresholds, ..Self::default() }
    }

    fn is_enabled(&self) -> bool {
        self.thresholds.high_percent < 100
    }

    fn is_under_pressure(&self) -> bool {
        self.is_enabled() && self.used_percent >= self.thresholds.high_percent
    }
}

impl ImageManager {
    /// Handles a measurement of the engine's image file system, and starts garbage collection if
    /// the file system is too full.
    pub fn on_disk_usage(&mut self, cx: &mut Cx, used_percent: u8) {
        let now = cx.now();
        if self.managed.staged().values().any(|until| until.instant <= now) {
            self.change_managed(cx, |managed| managed.expire_staged(now));
        }
        self.gc.used_percent = used_percent;
        if !self.gc.is_under_pressure() {
            self.gc.stuck = None;
            cx.out.conditions.clear(ImageGcFailed);
            if cx.out.conditions.clear(DiskPressure) {
                cx.out.info(format!("disk pressure has ended: the disk is {used_percent}% full"));
            }
            return;
        }
        let high = self.gc.thresholds.high_percent;
        let text = format!(
            "the disk with the engine's images is {used_percent}% full, counting blocks reserved \
             for root; unused images are removed from {high}% on"
        );
        cx.warn_condition(DiskPressure, text);
        let is_stuck = self.gc.stuck.as_ref().is_some_and(|stuck| {
            stuck.commits == cx.store.commit_count()
                && stuck.candidates == self.managed.candidates(now)
                && stuck.retry_at.is_none_or(|at| at > now)
        });
        if !is_stuck {
            self.start_gc(cx);
        }
    }

    /// Starts image garbage collection unless it is running. Returns true if it is running now.
    pub(super) fn start_gc(&mut self, cx: &mut Cx) -> bool {
        if self.gc.run.is_none() && self.gc.is_enabled() && !cx.env.suspended {
            let run = Run::default();
            match self.remove_next(cx, &run) {
                true => self.gc.run = Some(run),
                false => self.report_run(cx, &run),
            }
        }
        self.gc.run.is_some()
    }

    /// Handles the result of an image removal, and continues or ends the garbage collection run.
    pub fn on_gc_step_done(&mut self, cx: &mut Cx, tasks: &mut Tasks, step: ImageGcStep) {
        let Some(mut run) = self.gc.run.take() else { return };
        let may_have_more = matches!(step, ImageGcStep::Removed | ImageGcStep::RemovalFailed(..));
        match step {
            ImageGcStep::Removed => run.has_freed_space = true,
            ImageGcStep::NothingUnused => {}
            ImageGcStep::RemovalFailed(id, error) => {
                run.skipped.push(id_prefix(id.as_str()));
                if error.kind != EngineErrorKind::Conflict {
                    run.error = Some(error);
                }
            }
            ImageGcStep::ListFailed(error) => run.error = Some(error),
        }
        let needs_more =
            self.gc.used_percent > self.gc.thresholds.low_percent || self.pulls.needs_space();
        if may_have_more && needs_more && !cx.env.suspended && self.remove_next(cx, &run) {
            self.gc.run = Some(run);
            return;
        }
        if !cx.env.suspended {
            self.report_run(cx, &run);
        }
        self.resume_pulls_after_gc(cx, tasks, run.has_freed_space);
    }

    /// Requests the removal of the oldest unused image. Returns false if there is no candidate.
    fn remove_next(&self, cx: &mut Cx, run: &Run) -> bool {
        let mut candidates = self.managed.candidates(cx.now());
        candidates.retain(|id| !run.skipped.contains(id));
        let has_candidates = !candidates.is_empty();
        if has_candidates {
            cx.out.emit(Effect::RemoveUnusedImage(candidates));
        }
        has_candidates
    }

    /// Reports a finished garbage collection run if the disk is still too full, or if an engine
    /// call failed.
    fn report_run(&mut self, cx: &mut Cx, run: &Run) {
        let text = match &run.error {
            Some(error) => format!("failed to remove unused images: {error}"),
            None => "no more images can be removed: the rest are in use, were pulled or loaded \
                     on request in the last hour, or were not pulled by bargee; see `bargee image \
                     ls` and `bargee volume ls`"
                .to_owned(),
        };
        if self.gc.is_under_pressure() {
            cx.warn_condition(ImageGcFailed, text);
            self.gc.stuck = Some(Stuck {
                commits: cx.store.commit_count(),
                candidates: self.managed.candidates(cx.now()),
                retry_at: run.error.as_ref().map(|_| cx.deadline_in(limits::IMAGE_GC_RETRY_MS)),
            });
        } else if run.error.is_some() {
            cx.out.warn(text);
        }
    }
}
