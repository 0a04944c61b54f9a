//! Schedules image pulls: one per image and a few at a time. One registry never gets all slots, so
//! that a hanging registry does not block the others. A pull is canceled when nothing waits for it
//! anymore, and gives up its slot when it stalls.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::ImageManager;
use crate::domain::ids::{PullId, TaskId, Uid};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::effect::Effect;
use crate::domain::runtime::error::{EngineError, EngineErrorKind, PullErrorReason};
use crate::domain::spec::image_ref::host_of;
use crate::domain::spec::workload::Image;
use crate::domain::state::{Cx, Outbox};
use crate::domain::status::task::TaskState;
use crate::domain::status::workload::PullProgress;
use crate::domain::tasks::Tasks;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::PullPhase;
use crate::limits;

/// All image pulls that a workload or a user's task is waiting for.
#[derive(Debug, Default)]
pub(super) struct Pulls {
    last_id: u64,
    /// The pulls, in the order in which they were requested.
    all: BTreeMap<PullId, Pull>,
    by_image: BTreeMap<Image, PullId>,
    by_workload: BTreeMap<Uid, PullId>,
    by_task: BTreeMap<TaskId, PullId>,
}

/// The pull of one image.
#[derive(Debug)]
pub(crate) struct Pull {
    image: Image,
    waiting: BTreeSet<Uid>,
    /// The tasks of users who requested this pull directly.
    tasks: BTreeSet<TaskId>,
    /// True if the pull fetched an image that was not present under this name before.
    is_new_image: bool,
    phase: PullPhase,
    progress: PullProgress,
    /// When the pull started or last made progress.
    last_progress_at: BootInstant,
    /// How long the pull may go without progress before it counts as stalled.
    stall_timeout: Millis,
}

impl Pulls {
    /// Returns the pull of `image`, queuing a new one if none exists.
    fn get_or_queue(&mut self, image: &Image) -> PullId {
        let existing = self.by_image.get(image).copied();
        existing.unwrap_or_else(|| {
            self.last_id += 1;
            let (id, image) = (PullId(self.last_id), image.clone());
            let pull = Pull {
                image: image.clone(),
                waiting: BTreeSet::new(),
                tasks: BTreeSet::new(),
                is_new_image: false,
                phase: PullPhase::Queued,
                progress: PullProgress::default(),
                last_progress_at: BootInstant(0),
                stall_timeout: Millis(0),
            };
            self.all.insert(id, pull);
            self.by_image.insert(image, id);
            id
        })
    }

    /// Adds workload `uid` to those waiting for `image`. A workload waits for at most one image at
    /// a time.
    pub(crate) fn join(&mut self, uid: &Uid, image: &Image, stall_timeout: Millis) {
        let id = self.get_or_queue(image);
        if let Some(pull) = self.all.get_mut(&id) {
            pull.waiting.insert(uid.clone());
            pull.stall_timeout = pull.stall_timeout.max(stall_timeout);
        }
        self.by_workload.insert(uid.clone(), id);
    }

    /// Adds an `image pull` request to those waiting for `image`, and raises the pull's stall
    /// timeout to `stall_timeout` if it is shorter.
    pub(super) fn join_task(&mut self, task: TaskId, image: &Image, stall_timeout: Millis) {
        let id = self.get_or_queue(image);
        if let Some(pull) = self.all.get_mut(&id) {
            pull.tasks.insert(task);
            pull.stall_timeout = pull.stall_timeout.max(stall_timeout);
        }
        self.by_task.insert(task, id);
    }

    /// Returns the tasks that are waiting for a pull of the named image.
    pub(super) fn tasks_of(&self, image: &str) -> Vec<TaskId> {
        let pulls = self.all.values().filter(|pull| *pull.image.name == *image);
        pulls.flat_map(|pull| &pull.tasks).copied().collect()
    }

    /// Records that the pull fetched a new image.
    pub(super) fn mark_new_image(&mut self, id: PullId) {
        if let Some(pull) = self.all.get_mut(&id) {
            pull.is_new_image = true;
        }
    }

    /// Stops workload `uid` from waiting for its pull.
    fn leave(&mut self, out: &mut Outbox, uid: &Uid) {
        let Some(id) = self.by_workload.remove(uid) else { return };
        self.remove_waiter(out, id, |pull| pull.waiting.remove(uid));
    }

    /// Stops `task` from waiting for its pull.
    pub(super) fn leave_task(&mut self, out: &mut Outbox, task: TaskId) {
        let Some(id) = self.by_task.remove(&task) else { return };
        self.remove_waiter(out, id, |pull| pull.tasks.remove(&task));
    }

    /// Removes one waiter from a pull with `remove`, and cancels the pull if that was the last one.
    fn remove_waiter(
        &mut self,
        out: &mut Outbox,
        id: PullId,
        remove: impl FnOnce(&mut Pull) -> bool,
    ) {
        let Some(pull) = self.all.get_mut(&id) else { return };
        remove(pull);
        let is_unneeded = pull.waiting.is_empty() && pull.tasks.is_empty();
        if is_unneeded && self.remove(id).is_some_and(|pull| pull.phase != PullPhase::Queued) {
            out.emit(Effect::CancelPull(id));
        }
    }

    /// Removes a pull, which frees its slot.
    pub(crate) fn remove(&mut self, id: PullId) -> Option<Pull> {
        let pull = self.all.remove(&id)?;
        self.by_image.remove(&pull.image);
        for uid in &pull.waiting {
            self.by_workload.remove(uid);
        }
        for task in &pull.tasks {
            self.by_task.remove(task);
        }
        Some(pull)
    }

    pub(crate) fn of(&self, uid: &Uid) -> Option<&Pull> {
        self.all.get(self.by_workload.get(uid)?)
    }

    /// Returns the next queued pull for which both a global slot and a slot for its registry are
    /// free.
    pub(crate) fn next(&self) -> Option<PullId> {
        let busy = |pull: &&Pull| pull.phase != PullPhase::Queued;
        if self.all.values().filter(busy).count() >= limits::PULLERS {
            return None;
        }
        let registry_has_slot = |candidate: &Pull| {
            let host = host_of(&candidate.image.name);
            let same = self.all.values().filter(busy).filter(|p| host_of(&p.image.name) == host);
            same.count() < limits::MAX_PULLS_PER_REGISTRY
        };
        let mut queued = self.all.iter().filter(|(_, pull)| pull.phase == PullPhase::Queued);
        queued.find(|(_, pull)| registry_has_slot(pull)).map(|(id, _)| *id)
    }

    fn stall_deadlines(&self) -> impl Iterator<Item = (PullId, BootInstant)> {
        let downloading = self.all.iter().filter(|(_, pull)| pull.phase == PullPhase::Downloading);
        downloading.map(|(id, pull)| (*id, pull.last_progress_at + pull.stall_timeout))
    }
}

impl ImageManager {
    /// Returns the earliest time at which a pull counts as stalled unless it makes progress.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        self.pulls.stall_deadlines().map(|(_, at)| at).min()
    }

    /// Returns the progress of the pull that workload `uid` is waiting for and, while it is
    /// downloading, the time of its last progress.
    pub fn pull_progress(&self, uid: &Uid) -> Option<(PullProgress, Option<BootInstant>)> {
        let pull = self.pulls.of(uid)?;
        let is_downloading = pull.phase == PullPhase::Downloading;
        Some((pull.progress, is_downloading.then_some(pull.last_progress_at)))
    }

    /// Makes the workload wait for its image. There is only one pull per image, so it joins a pull
    /// that already exists.
    pub(crate) fn begin_pull(&mut self, cx: &mut Cx, tasks: &mut Tasks, uid: &Uid) {
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        let (image, stall_timeout) = (
            workload.image_to_pull(),
            stall_timeout_after(cx.env.timing.pull_stall, workload.pull().stalls),
        );
        self.leave_pull(cx, tasks, uid);
        self.pulls.join(uid, &image, stall_timeout);
        let phase = self.pulls.of(uid).map(|pull| pull.phase);
        cx.update(uid, |workload, _| workload.begin_pull(phase.unwrap_or_default()));
        self.start_queued_pulls(cx, tasks);
        tasks.start(cx, uid);
    }

    /// Stops the workload from waiting for a pull that it no longer needs.
    pub(crate) fn leave_pull_if_unneeded(&mut self, cx: &mut Cx, tasks: &mut Tasks, uid: &Uid) {
        let Some(pull) = self.pulls.of(uid) else { return };
        let Some(workload) = cx.workloads.get(uid) else { return };
        let is_same = pull.image == workload.image_to_pull();
        if is_same && workload.needs_pull() {
            return;
        }
        cx.update(uid, |workload, _| workload.leave_pull());
        self.leave_pull(cx, tasks, uid);
    }

    /// Stops the workload from waiting for any pull, and cancels the pull if nothing else is
    /// waiting for it.
    pub(crate) fn leave_pull(&mut self, cx: &mut Cx, tasks: &mut Tasks, uid: &Uid) {
        self.pulls.leave(&mut cx.out, uid);
        self.start_queued_pulls(cx, tasks);
    }

    /// Cancels all pulls and fails their tasks, because the agent is shutting down.
    pub(crate) fn cancel_all_pulls(&mut self, cx: &mut Cx, tasks: &mut Tasks) {
        let waiting: Vec<Uid> = self.pulls.by_workload.keys().cloned().collect();
        for uid in waiting {
            cx.update(&uid, |workload, _| workload.leave_pull());
            self.leave_pull(cx, tasks, &uid);
        }
        let ids = self.pulls.by_task.keys().copied().collect();
        self.abort_pull_tasks(cx, tasks, ids, "the agent is shutting down");
    }

    /// Starts queued pulls while slots are free.
    pub(crate) fn start_queued_pulls(&mut self, cx: &mut Cx, tasks: &mut Tasks) {
        if cx.env.suspended {
            return;
        }
        while let Some(id) = self.pulls.next() {
            self.set_pull_phase(cx, tasks, id, PullPhase::Downloading);
            if let Some(pull) = self.pulls.all.get(&id) {
                cx.out.emit(Effect::Pull(id, pull.image.clone()));
            }
        }
    }

    fn set_pull_phase(&mut self, cx: &mut Cx, tasks: &mut Tasks, id: PullId, phase: PullPhase) {
        let Some(pull) = self.pulls.all.get_mut(&id) else { return };
        pull.phase = phase;
        pull.last_progress_at = cx.now();
        for uid in pull.waiting.clone() {
            cx.update(&uid, |workload, _| workload.on_pull_advanced(phase));
            cx.workloads.mark(&uid);
        }
        self.publish_progress(cx, tasks, id);
    }

    fn publish_progress(&self, cx: &mut Cx, tasks: &mut Tasks, id: PullId) {
        let Some(pull) = self.pulls.all.get(&id) else { return };
        let progress = pull.progress;
        for task in pull.tasks.clone() {
            tasks.publish_pull_progress(cx, task, progress);
        }
    }

    pub(crate) fn on_pull_progress(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        id: PullId,
        progress: PullProgress,
    ) {
        let Some(pull) = self.pulls.all.get_mut(&id) else { return };
        pull.last_progress_at = cx.now();
        let has_changed = mem::replace(&mut pull.progress, progress) != progress;
        for uid in pull.waiting.clone() {
            cx.workloads.mark(&uid);
        }
        if has_changed {
            self.publish_progress(cx, tasks, id);
        }
    }

    /// Records that the image is downloaded and is being synced to disk. This phase has no timeout,
    /// because it takes as long as the disk needs.
    pub(crate) fn on_pull_syncing(&mut self, cx: &mut Cx, tasks: &mut Tasks, id: PullId) {
        self.set_pull_phase(cx, tasks, id, PullPhase::Syncing);
    }

    pub(crate) fn on_pull_done(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        id: PullId,
        result: &Result<(), EngineError>,
    ) {
        let Some(pull) = self.pulls.remove(id) else { return };
        self.record_pull_result(cx, &pull.image.name, result);
        let outcome = if pull.is_new_image { "was pulled" } else { "is up to date" };
        let message = format!("{} {outcome}", pull.image.name);
        for &task in &pull.tasks {
            match result {
                Ok(()) => tasks.end(cx, task, TaskState::Done, message.clone()),
                Err(error) => tasks.fail_pull(cx, task, error),
            }
        }
        if !pull.tasks.is_empty() && cx.store.has_unsaved_images() {
            // No engine operation follows a user-requested pull, so the set of pulled images needs a
            // commit of its own.
            cx.commit(CommitKind::Bookkeeping, Vec::new());
        }
        for uid in pull.waiting {
            cx.workloads.mark(&uid);
            cx.update(&uid, |workload, context| {
                workload.on_pull_done(&pull.image, result, context)
            });
        }
        self.start_queued_pulls(cx, tasks);
    }

    /// Cancels and fails the pulls that have made no progress within their stall timeout.
    pub(crate) fn fail_stalled_pulls(&mut self, cx: &mut Cx, tasks: &mut Tasks) {
        let now = cx.now();
        let stalled: Vec<PullId> =
            self.pulls.stall_deadlines().filter(|(_, at)| *at <= now).map(|(id, _)| id).collect();
        for id in stalled {
            let Some(pull) = self.pulls.all.get(&id) else { continue };
            let text = format!("stalled for {} s", pull.stall_timeout.0 / 1_000);
            let kind = EngineErrorKind::Pull(PullErrorReason::Stalled);
            let error = EngineError::new(kind, "pull", &*pull.image.name, text);
            cx.out.emit(Effect::CancelPull(id));
            self.on_pull_done(cx, tasks, id, &Err(error));
        }
    }
}

/// Returns the stall timeout for a pull after `stalls` earlier stalls. The timeout doubles with
/// each stall, up to a maximum.
fn stall_timeout_after(initial: Millis, stalls: u32) -> Millis {
    let longer = initial.0.saturating_mul(2_u64.saturating_pow(stalls));
    Millis(longer.min(limits::PULL_STALL_MAX_MS))
}
