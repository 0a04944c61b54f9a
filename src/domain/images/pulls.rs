//! Schedules image pulls: one per image, within an overall limit and a limit per registry, so that
//! a hanging registry does not block the others. A pull is canceled when nothing waits for it
//! anymore, or when it stalls. A canceled pull counts against the overall limit until its engine
//! call returns, but no longer against the limit per registry.

use std::collections::{BTreeMap, BTreeSet};

use super::ImageManager;
use super::rate::RateEstimate;
use crate::domain::ids::{PullId, TaskId, Uid};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::{Effect, Outcome, Rejection, Response};
use crate::domain::runtime::{EngineError, EngineErrorKind, PullErrorReason};
use crate::domain::spec::Image;
use crate::domain::spec::image_ref::host_of;
use crate::domain::state::{Cx, Outbox};
use crate::domain::status::{
    PullPace, PullPhase, PullProgress, PullTraffic, TaskAction, TaskState,
};
use crate::domain::tasks::Tasks;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Timing;
use crate::limits;

/// All image pulls that a workload or a user's task is waiting for.
#[derive(Debug, Default)]
pub(super) struct Pulls {
    last_id: u64,
    /// The queued and running image pulls, in the order in which they were requested.
    all: BTreeMap<PullId, Pull>,
    by_image: BTreeMap<Image, PullId>,
    by_waiter: BTreeMap<Waiter, PullId>,
    /// The canceled pulls that have not ended yet. Each still occupies a puller thread, which can
    /// take minutes if it is syncing layers to disk or removing damaged ones.
    canceled: BTreeSet<PullId>,
}

/// A workload or a user's task that waits for an image. Each waits for at most one image at a time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Waiter {
    /// The background task of a user who requested the image pull with `bargee image pull`.
    Task(TaskId),
    Workload(Uid),
}

/// The pull of one image.
#[derive(Debug)]
struct Pull {
    image: Image,
    waiters: BTreeSet<Waiter>,
    /// True if the pull fetched an image that was not present under this name before.
    is_new_image: bool,
    phase: PullPhase,
    progress: PullProgress,
    /// When the pull started or last made progress.
    last_progress_at: BootInstant,
    rate: RateEstimate,
    traffic: PullTraffic,
    space: SpaceRetry,
}

/// The progress of the one retry that a pull gets after it has failed for lack of disk space.
#[derive(Debug)]
enum SpaceRetry {
    Available,
    /// The pull failed with this error, and stays queued until image garbage collection ends.
    AwaitsGc(EngineError),
    Used,
}

impl Pull {
    fn pace(&self) -> Option<PullPace> {
        (self.phase == PullPhase::Downloading).then(|| PullPace {
            progress_at: self.last_progress_at,
            bytes_per_second: self.rate.bytes_per_second(),
        })
    }

    fn awaits_gc(&self) -> bool {
        matches!(self.space, SpaceRetry::AwaitsGc(_))
    }
}

impl Pulls {
    /// Registers a workload or task as waiting for the pull of `image`, and queues that pull if it
    /// does not exist yet. Returns the pull's phase.
    fn join(&mut self, waiter: Waiter, image: &Image) -> PullPhase {
        let id = *self.by_image.entry(image.clone()).or_insert_with(|| {
            self.last_id += 1;
            PullId(self.last_id)
        });
        let pull = self.all.entry(id).or_insert_with(|| Pull {
            image: image.clone(),
            waiters: BTreeSet::new(),
            is_new_image: false,
            phase: PullPhase::Queued,
            progress: PullProgress::default(),
            last_progress_at: BootInstant(0),
            rate: RateEstimate::default(),
            traffic: PullTraffic::default(),
            space: SpaceRetry::Available,
        });
        pull.waiters.insert(waiter.clone());
        self.by_waiter.insert(waiter, id);
        pull.phase
    }

    /// Stops a workload or task from waiting for its image pull, and cancels the pull if nothing
    /// else waits for it.
    fn leave(&mut self, out: &mut Outbox, waiter: &Waiter) {
        let Some(id) = self.by_waiter.remove(waiter) else { return };
        let Some(pull) = self.all.get_mut(&id) else { return };
        pull.waiters.remove(waiter);
        if pull.waiters.is_empty()
            && self.remove(id).is_some_and(|pull| pull.phase != PullPhase::Queued)
        {
            self.cancel(out, id);
        }
    }

    /// Cancels a running pull. It counts against the limit on concurrent pulls until it has ended.
    fn cancel(&mut self, out: &mut Outbox, id: PullId) {
        self.canceled.insert(id);
        out.emit(Effect::CancelPull(id));
    }

    /// Stops tracking an image pull and the workloads and tasks that wait for it.
    fn remove(&mut self, id: PullId) -> Option<Pull> {
        let pull = self.all.remove(&id)?;
        self.by_image.remove(&pull.image);
        for waiter in &pull.waiters {
            self.by_waiter.remove(waiter);
        }
        Some(pull)
    }

    fn of(&self, uid: &Uid) -> Option<&Pull> {
        self.all.get(self.by_waiter.get(&Waiter::Workload(uid.clone()))?)
    }

    /// Returns the next queued image pull that can start without exceeding the overall or the
    /// per-registry limit on concurrent pulls.
    fn next(&self) -> Option<PullId> {
        let busy = |pull: &&Pull| pull.phase != PullPhase::Queued;
        if self.all.values().filter(busy).count() + self.canceled.len() >= limits::PULLERS {
            return None;
        }
        let registry_has_slot = |candidate: &Pull| {
            let host = host_of(&candidate.image.name);
            let same = self.all.values().filter(busy).filter(|p| host_of(&p.image.name) == host);
            same.count() < limits::MAX_PULLS_PER_REGISTRY
        };
        let mut queued = self.all.iter().filter(|(_, pull)| pull.phase == PullPhase::Queued);
        queued.find(|(_, pull)| !pull.awaits_gc() && registry_has_slot(pull)).map(|(id, _)| *id)
    }

    /// Returns true if a pull is waiting for image garbage collection.
    pub fn needs_space(&self) -> bool {
        self.all.values().any(Pull::awaits_gc)
    }

    fn stall_deadlines(&self, timeout: Millis) -> impl Iterator<Item = (PullId, BootInstant)> {
        let downloading = self.all.iter().filter(|(_, pull)| pull.phase == PullPhase::Downloading);
        downloading.map(move |(id, pull)| (*id, pull.last_progress_at + timeout))
    }
}

impl ImageManager {
    /// Returns the earliest time at which a pull counts as stalled unless it makes progress.
    pub fn next_deadline(&self, timing: &Timing) -> Option<BootInstant> {
        self.pulls.stall_deadlines(timing.pull_stall).map(|(_, at)| at).min()
    }

    /// Returns the progress of the pull that workload `uid` is waiting for and, while it is
    /// downloading, its pace.
    pub fn pull_progress(&self, uid: &Uid) -> Option<(PullProgress, Option<PullPace>)> {
        self.pulls.of(uid).map(|pull| (pull.progress, pull.pace()))
    }

    /// Makes the workload wait for its image. There is only one pull per image, so it joins a pull
    /// that already exists.
    pub fn begin_pull(&mut self, cx: &mut Cx, tasks: &mut Tasks, uid: &Uid) {
        let Some(workload) = cx.workloads.get(uid) else { return };
        let image = workload.image_to_pull();
        self.leave_pull(cx, tasks, uid);
        let phase = self.pulls.join(Waiter::Workload(uid.clone()), &image);
        cx.update(uid, |workload, _| workload.begin_pull(phase));
        self.start_queued_pulls(cx, tasks);
        tasks.start(cx, uid);
    }

    /// Handles a user's request to pull an image, whether or not a workload uses it.
    pub fn handle_pull(&mut self, cx: &mut Cx, tasks: &mut Tasks, image: &Image) -> Outcome {
        if cx.env.suspended {
            let text =
                "reconciliation is paused, so nothing can be pulled; run `bargee resume` first";
            return Err(Rejection::Conflict(text.to_owned()));
        }
        tasks.check_limit()?;
        let task = tasks.open(cx, TaskAction::Pull, None, &image.name);
        self.pulls.join(Waiter::Task(task), image);
        self.start_queued_pulls(cx, tasks);
        Ok(Response::Accepted(task))
    }

    /// Cancels the pulls of `image` that users requested. The download continues if a workload is
    /// also waiting for it.
    pub fn handle_cancel_pull(&mut self, cx: &mut Cx, tasks: &mut Tasks, image: &str) -> Outcome {
        let pulls = self.pulls.all.values().filter(|pull| *pull.image.name == *image);
        let mut waiters: Vec<_> = pulls.flat_map(|pull| pull.waiters.clone()).collect();
        waiters.retain(|waiter| matches!(waiter, Waiter::Task(_)));
        if waiters.is_empty() {
            let text = format!("no user-requested pull of {image} is in progress");
            return Err(Rejection::NotFound(text));
        }
        self.abort(cx, tasks, waiters, "canceled by a user");
        Ok(Response::Done(format!("canceled the pull of {image}")))
    }

    /// Cancels all pulls and fails their tasks, because the agent is shutting down.
    pub fn cancel_all_pulls(&mut self, cx: &mut Cx, tasks: &mut Tasks) {
        let mut waiters: Vec<_> = self.pulls.by_waiter.keys().cloned().collect();
        waiters.sort_by_key(|waiter| matches!(waiter, Waiter::Task(_)));
        self.abort(cx, tasks, waiters, "the agent is shutting down");
    }

    /// Stops the given workloads and tasks from waiting for their image pulls, fails the tasks with
    /// `reason`, and cancels each pull that nothing else waits for.
    fn abort(&mut self, cx: &mut Cx, tasks: &mut Tasks, waiters: Vec<Waiter>, reason: &str) {
        for waiter in waiters {
            match &waiter {
                Waiter::Task(task) => tasks.end(cx, *task, TaskState::Failed, reason.to_owned()),
                Waiter::Workload(uid) => cx.update(uid, |workload, _| workload.leave_pull()),
            }
            self.pulls.leave(&mut cx.out, &waiter);
        }
        self.start_queued_pulls(cx, tasks);
    }

    /// Stops the workload from waiting for a pull that it no longer needs.
    pub fn leave_pull_if_unneeded(&mut self, cx: &mut Cx, tasks: &mut Tasks, uid: &Uid) {
        let Some(pull) = self.pulls.of(uid) else { return };
        let Some(workload) = cx.workloads.get(uid) else { return };
        if pull.image != workload.image_to_pull() || !workload.needs_pull() {
            cx.update(uid, |workload, _| workload.leave_pull());
            self.leave_pull(cx, tasks, uid);
        }
    }

    /// Stops the workload from waiting for any pull, and cancels the pull if nothing else is
    /// waiting for it.
    pub fn leave_pull(&mut self, cx: &mut Cx, tasks: &mut Tasks, uid: &Uid) {
        self.pulls.leave(&mut cx.out, &Waiter::Workload(uid.clone()));
        self.start_queued_pulls(cx, tasks);
    }

    /// Starts queued image pulls until the limit on concurrent pulls is reached.
    pub fn start_queued_pulls(&mut self, cx: &mut Cx, tasks: &mut Tasks) {
        if cx.env.suspended {
            return;
        }
        while let Some(id) = self.pulls.next() {
            self.set_phase(cx, tasks, id, PullPhase::Downloading);
            if let Some(pull) = self.pulls.all.get(&id) {
                cx.out.emit(Effect::Pull(id, pull.image.clone()));
            }
        }
    }

    /// Moves a pull to its next phase. Only downloading can stall; the other phases take as long as
    /// the engine and the disk need.
    pub fn set_phase(&mut self, cx: &mut Cx, tasks: &mut Tasks, id: PullId, phase: PullPhase) {
        let Some(pull) = self.pulls.all.get_mut(&id) else { return };
        (pull.phase, pull.last_progress_at) = (phase, cx.now());
        pull.rate = RateEstimate::default();
        for waiter in &pull.waiters {
            match waiter {
                Waiter::Task(task) => {
                    tasks.publish_pull_progress(cx, *task, pull.progress, pull.pace())
                }
                Waiter::Workload(uid) => {
                    cx.update_and_mark(uid, |workload, _| workload.on_pull_advanced(phase))
                }
            }
        }
    }

    /// Records the progress of a download, which also restarts its stall timeout.
    pub fn on_progress(&mut self, cx: &mut Cx, tasks: &mut Tasks, id: PullId, new: PullProgress) {
        let Some(pull) = self.pulls.all.get_mut(&id) else { return };
        (pull.progress, pull.last_progress_at) = (new, cx.now());
        pull.rate.record(cx.now(), new.done_bytes);
        let has_layers = new.total_bytes > 0 || cx.env.capabilities.pulls_without_sizes;
        for waiter in &pull.waiters {
            match waiter {
                Waiter::Task(task) => tasks.publish_pull_progress(cx, *task, new, pull.pace()),
                Waiter::Workload(uid) if has_layers => cx.update_and_mark(uid, |workload, _| {
                    workload.on_image_available();
                }),
                Waiter::Workload(uid) => cx.workloads.mark(uid),
            }
        }
    }

    /// Counts the traffic of an attempt to download, even if its pull was canceled.
    pub fn on_traffic(&mut self, id: PullId, traffic: PullTraffic) {
        self.pulls.all.entry(id).and_modify(|pull| pull.traffic.add(traffic));
        self.traffic.add(traffic);
    }

    /// Records that a pull fetched an image that was not on the device before, so bargee may prune
    /// it.
    pub fn on_image_pulled(&mut self, cx: &mut Cx, id: PullId, image: &str) {
        self.pulls.all.entry(id).and_modify(|pull| pull.is_new_image = true);
        self.change_managed(cx, |managed| managed.add(image));
        self.on_image_resolved(cx, id, image);
    }

    /// Tells the workloads that wait for a pull which image it yielded. If a user requested the
    /// pull, temporarily exempts the image from pruning.
    pub fn on_image_resolved(&mut self, cx: &mut Cx, id: PullId, image: &str) {
        let Some(pull) = self.pulls.all.get(&id) else { return };
        for waiter in &pull.waiters {
            if let Waiter::Workload(uid) = waiter {
                cx.update_and_mark(uid, |workload, _| {
                    workload.on_image_resolved(&pull.image, image)
                });
            }
        }
        if matches!(pull.waiters.first(), Some(Waiter::Task(_))) {
            self.stage(cx, image);
        }
    }

    /// Holds back a pull that failed for lack of space while garbage collection frees some. Returns
    /// false if the pull must fail instead.
    fn wait_for_gc(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        id: PullId,
        error: &EngineError,
    ) -> bool {
        let may_retry = |pull: &Pull| matches!(pull.space, SpaceRetry::Available);
        let waits = error.kind == EngineErrorKind::Pull(PullErrorReason::DiskFull)
            && self.pulls.all.get(&id).is_some_and(may_retry)
            && self.start_gc(cx);
        if let Some(pull) = self.pulls.all.get_mut(&id).filter(|_| waits) {
            (pull.space, pull.progress) =
                (SpaceRetry::AwaitsGc(error.clone()), PullProgress::default());
            self.set_phase(cx, tasks, id, PullPhase::Queued);
        }
        waits
    }

    /// Retries the pulls that waited for garbage collection if it freed space, and fails them
    /// otherwise.
    pub(super) fn resume_pulls_after_gc(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        has_freed_space: bool,
    ) {
        let mut failed = Vec::new();
        for (id, pull) in self.pulls.all.iter().filter(|_| !has_freed_space) {
            if let SpaceRetry::AwaitsGc(error) = &pull.space {
                failed.push((*id, error.clone()));
            }
        }
        for (id, error) in failed {
            self.finish_pull(cx, tasks, id, &Err(error));
        }
        for pull in self.pulls.all.values_mut().filter(|pull| pull.awaits_gc()) {
            pull.space = SpaceRetry::Used;
        }
        self.start_queued_pulls(cx, tasks);
    }

    /// Handles the end of a pull, including a canceled one, and starts the next queued pull.
    pub fn on_pull_done(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        id: PullId,
        result: &Result<(), EngineError>,
    ) {
        if self.pulls.canceled.remove(&id)
            || result.as_ref().is_err_and(|error| self.wait_for_gc(cx, tasks, id, error))
        {
            return self.start_queued_pulls(cx, tasks);
        }
        self.finish_pull(cx, tasks, id, result);
    }

    /// Reports the final result of a pull to everything that waits for it.
    fn finish_pull(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        id: PullId,
        result: &Result<(), EngineError>,
    ) {
        let Some(pull) = self.pulls.remove(id) else { return };
        self.record_result(
            cx.env.now,
            &pull.image,
            result.as_ref().copied().map_err(|error| error.kind),
        );
        let outcome = match result {
            Ok(()) if pull.is_new_image => "was pulled",
            Ok(()) => "is up to date",
            Err(_) => "was not pulled",
        };
        let mut message = format!("{} {outcome}", pull.image.name);
        // A pull that only fetched a manifest and found nothing new is not worth an event.
        if pull.traffic != PullTraffic::default() && (pull.is_new_image || result.is_err()) {
            message = format!("{message} ({})", pull.traffic);
            cx.out.info(message.clone());
            // Only one workload gets the event, so that a sum over events counts each byte once.
            if let Some(Waiter::Workload(uid)) = pull.waiters.last() {
                cx.emit_event(uid, &message, Some(pull.traffic));
            }
        }
        for waiter in &pull.waiters {
            match (waiter, result) {
                (Waiter::Task(task), Ok(())) => {
                    Self::on_image_provided(cx, &pull.image.name);
                    tasks.end(cx, *task, TaskState::Done, message.clone())
                }
                (Waiter::Task(task), Err(error)) => {
                    tasks.fail_pull(cx, *task, error.kind.pull_error_reason(), error.to_string())
                }
                (Waiter::Workload(uid), _) => cx.update_and_mark(uid, |workload, context| {
                    workload.on_pull_done(&pull.image, result, context)
                }),
            }
        }
        if matches!(pull.waiters.first(), Some(Waiter::Task(_))) && cx.store.has_unsaved_images() {
            // The list of images that bargee pulled is normally saved with the commit for the next
            // engine operation. No operation follows `bargee image pull`, so commit the list now.
            cx.commit(CommitKind::Bookkeeping, Vec::new());
        }

        self.start_queued_pulls(cx, tasks);
    }

    /// Cancels and fails the pulls that have made no progress within the stall timeout.
    pub fn fail_stalled_pulls(&mut self, cx: &mut Cx, tasks: &mut Tasks) {
        let (now, timeout) = (cx.now(), cx.env.timing.pull_stall);
        let stalled: Vec<PullId> = self
            .pulls
            .stall_deadlines(timeout)
            .filter(|(_, at)| *at <= now)
            .map(|(id, _)| id)
            .collect();
        for id in stalled {
            let Some(pull) = self.pulls.all.get(&id) else { continue };
            let text = format!("stalled for {} s", timeout.0 / 1_000);
            let kind = EngineErrorKind::Pull(PullErrorReason::Stalled);
            let error = EngineError::new(kind, "pull", &*pull.image.name, text);
            self.pulls.cancel(&mut cx.out, id);
            self.finish_pull(cx, tasks, id, &Err(error));
        }
    }
}
