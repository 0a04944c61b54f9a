//! Pulls: one for each image, a few at a time, and never all places for one registry, so that one
//! that hangs holds up nobody else. A pull that nobody waits for any more is cancelled, and one in
//! which nothing moves gives up its place.

use std::collections::{BTreeMap, BTreeSet};

use super::Machine;
use crate::domain::declared::Image;
use crate::domain::effect::{Effect, PullId};
use crate::domain::fault::{Fault, FaultKind, PullTrouble};
use crate::domain::lifecycle::{PullPhase, Slot};
use crate::domain::names::Uid;
use crate::domain::registry::host_of;
use crate::domain::time::{Span, Tick};
use crate::domain::view::{PullProgress, TaskId};
use crate::limits;

/// All pulls that somebody waits for.
#[derive(Debug, Default)]
pub(super) struct Pulls {
    last: u64,
    /// In the order in which they were asked for.
    all: BTreeMap<PullId, Pull>,
    by_image: BTreeMap<Image, PullId>,
    by_workload: BTreeMap<Uid, PullId>,
    by_task: BTreeMap<TaskId, PullId>,
}

/// One image.
#[derive(Debug)]
struct Pull {
    image: Image,
    waiting: BTreeSet<Uid>,
    /// Those of people who want the image on the device.
    tasks: BTreeSet<TaskId>,
    /// The image was not there under this name.
    brought: bool,
    phase: PullPhase,
    progress: PullProgress,
    /// When it was begun, or something moved last.
    moved_at: Tick,
    /// For how long nothing may move.
    patience: Span,
}

impl Pulls {
    /// The pull of `image`, which is begun if there is none.
    fn of_image(&mut self, image: &Image) -> PullId {
        let known = self.by_image.get(image).copied();
        known.unwrap_or_else(|| {
            self.last += 1;
            let (id, image) = (PullId(self.last), image.clone());
            let pull = Pull {
                image: image.clone(),
                waiting: BTreeSet::new(),
                tasks: BTreeSet::new(),
                brought: false,
                phase: PullPhase::Queued,
                progress: PullProgress::default(),
                moved_at: Tick(0),
                patience: Span(0),
            };
            self.all.insert(id, pull);
            self.by_image.insert(image, id);
            id
        })
    }

    /// `uid` waits for `image`, and for no other.
    fn join(&mut self, uid: &Uid, image: &Image, patience: Span) {
        let id = self.of_image(image);
        if let Some(pull) = self.all.get_mut(&id) {
            pull.waiting.insert(uid.clone());
            pull.patience = pull.patience.max(patience);
        }
        self.by_workload.insert(uid.clone(), id);
    }

    /// Adds an `image pull` request to those waiting for `image`, and raises the pull's stall
    /// timeout to `stall_timeout` if it is shorter.
    pub(super) fn join_task(&mut self, task: TaskId, image: &Image, stall_timeout: Span) {
        let id = self.of_image(image);
        if let Some(pull) = self.all.get_mut(&id) {
            pull.tasks.insert(task);
            pull.patience = pull.patience.max(stall_timeout);
        }
        self.by_task.insert(task, id);
    }

    /// The tasks that wait for an image of this name.
    pub(super) fn tasks_of(&self, image: &str) -> Vec<TaskId> {
        let pulls = self.all.values().filter(|pull| *pull.image.name == *image);
        pulls.flat_map(|pull| &pull.tasks).copied().collect()
    }

    /// It brought an image.
    pub(super) fn note_brought(&mut self, id: PullId) {
        if let Some(pull) = self.all.get_mut(&id) {
            pull.brought = true;
        }
    }

    /// `uid` waits no longer; the pull that is to be cancelled for that.
    fn leave(&mut self, uid: &Uid) -> Option<PullId> {
        let id = self.by_workload.remove(uid)?;
        let pull = self.all.get_mut(&id)?;
        pull.waiting.remove(uid);
        self.end_unwanted(id)
    }

    /// The same for a task.
    pub(super) fn leave_task(&mut self, task: TaskId) -> Option<PullId> {
        let id = self.by_task.remove(&task)?;
        self.all.get_mut(&id)?.tasks.remove(&task);
        self.end_unwanted(id)
    }

    fn end_unwanted(&mut self, id: PullId) -> Option<PullId> {
        let pull = self.all.get(&id)?;
        if !pull.waiting.is_empty() || !pull.tasks.is_empty() {
            return None;
        }
        let pull = self.end(id)?;
        (pull.phase != PullPhase::Queued).then_some(id)
    }

    /// Its place is free.
    fn end(&mut self, id: PullId) -> Option<Pull> {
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

    fn of(&self, uid: &Uid) -> Option<&Pull> {
        self.all.get(self.by_workload.get(uid)?)
    }

    /// The next one that gets a place, if there is one for it.
    fn next(&self) -> Option<PullId> {
        let busy = |pull: &&Pull| pull.phase != PullPhase::Queued;
        if self.all.values().filter(busy).count() >= limits::PULLERS {
            return None;
        }
        let has_room = |wanted: &Pull| {
            let host = host_of(&wanted.image.name);
            let same = self.all.values().filter(busy).filter(|p| host_of(&p.image.name) == host);
            same.count() < limits::PULLS_OF_REGISTRY
        };
        let mut queued = self.all.iter().filter(|(_, pull)| pull.phase == PullPhase::Queued);
        queued.find(|(_, pull)| has_room(pull)).map(|(id, _)| *id)
    }

    fn moving(&self) -> impl Iterator<Item = (PullId, Tick)> {
        let moving = self.all.iter().filter(|(_, pull)| pull.phase == PullPhase::Moving);
        moving.map(|(id, pull)| (*id, pull.moved_at + pull.patience))
    }

    /// When the next one has stalled, if nothing moves before.
    pub(super) fn next_deadline(&self) -> Option<Tick> {
        self.moving().map(|(_, at)| at).min()
    }

    /// How far the pull has come that `uid` waits for, and when it moved last, if the engine pulls.
    pub(super) fn progress(&self, uid: &Uid) -> Option<(PullProgress, Option<Tick>)> {
        let pull = self.of(uid)?;
        Some((pull.progress, (pull.phase == PullPhase::Moving).then_some(pull.moved_at)))
    }
}

impl Machine {
    /// One pull per image: later ones wait for the first.
    pub(super) fn begin_pull(&mut self, uid: &Uid) {
        let Some(w) = self.workloads.get_mut(uid) else { return };
        let (image, patience) =
            (w.image_to_pull(), patience(self.timing.pull_stall, w.pull_stalls));
        self.leave_pull(uid);
        self.pulls.join(uid, &image, patience);
        let phase = self.pulls.of(uid).map(|pull| pull.phase);
        self.with(uid, |w, _| {
            w.pulling = true;
            w.pull_fault = None;
            w.pull_phase = phase.unwrap_or_default();
        });
        self.grant_pulls();
        self.start_tasks(uid);
    }

    /// A pull that the workload has no use for any more is not waited for.
    pub(super) fn tend_pull(&mut self, uid: &Uid) {
        let Some(pull) = self.pulls.of(uid) else { return };
        let Some(w) = self.workloads.get(uid) else { return };
        let is_same = pull.image == w.image_to_pull();
        if is_same && w.wants_pull() {
            return;
        }
        self.with(uid, |w, _| w.pulling = false);
        self.leave_pull(uid);
    }

    /// The workload waits for no pull any more.
    pub(super) fn leave_pull(&mut self, uid: &Uid) {
        let left = self.pulls.leave(uid);
        self.cancel_left(left);
        self.grant_pulls();
    }

    /// A pull is under way that nobody waits for any more.
    pub(super) fn cancel_left(&mut self, left: Option<PullId>) {
        self.out.extend(left.map(Effect::CancelPull));
    }

    /// Nobody waits for any pull any more.
    pub(super) fn leave_all_pulls(&mut self) {
        let waiting: Vec<Uid> = self.pulls.by_workload.keys().cloned().collect();
        for uid in waiting {
            self.with(&uid, |w, _| w.pulling = false);
            self.leave_pull(&uid);
        }
        let tasks = self.pulls.by_task.keys().copied().collect();
        self.leave_tasks(tasks, "the agent is about to end");
    }

    /// Gives free places to pulls that wait for one.
    pub(super) fn grant_pulls(&mut self) {
        if self.holds_still() {
            return;
        }
        while let Some(id) = self.pulls.next() {
            self.move_pull(id, PullPhase::Moving);
            if let Some(pull) = self.pulls.all.get(&id) {
                self.out.push(Effect::Pull(id, pull.image.clone()));
            }
        }
    }

    fn move_pull(&mut self, id: PullId, phase: PullPhase) {
        let Some(pull) = self.pulls.all.get_mut(&id) else { return };
        pull.phase = phase;
        pull.moved_at = self.now.tick;
        for uid in pull.waiting.clone() {
            self.with(&uid, |w, _| w.pull_phase = phase);
            self.mark(&uid);
        }
        self.tell_pull_tasks(id);
    }

    fn tell_pull_tasks(&mut self, id: PullId) {
        let Some(pull) = self.pulls.all.get(&id) else { return };
        let progress = pull.progress;
        for task in pull.tasks.clone() {
            self.tell_pull_task(task, progress);
        }
    }

    pub(super) fn on_pull_progress(&mut self, id: PullId, progress: PullProgress) {
        let Some(pull) = self.pulls.all.get_mut(&id) else { return };
        pull.moved_at = self.now.tick;
        let moved = std::mem::replace(&mut pull.progress, progress) != progress;
        for uid in pull.waiting.clone() {
            self.mark(&uid);
        }
        if moved {
            self.tell_pull_tasks(id);
        }
    }

    /// All of it is there, and is being made durable, which takes as long as the disk needs.
    pub(super) fn on_pull_syncs(&mut self, id: PullId) {
        self.move_pull(id, PullPhase::Syncing);
    }

    pub(super) fn on_pull_done(&mut self, id: PullId, result: &Result<(), Fault>) {
        let Some(pull) = self.pulls.end(id) else { return };
        self.note_registry(&pull.image.name, result);
        self.end_pull_tasks(pull.tasks, (&pull.image, pull.brought), result);
        for uid in pull.waiting {
            self.mark(&uid);
            self.with(&uid, |w, context| {
                if !w.pulling {
                    return;
                }
                w.pull_trouble = result.as_ref().err().and_then(|fault| fault.kind.pull_trouble());
                match w.pull_trouble {
                    Some(PullTrouble::Stalled) => w.pull_stalls = w.pull_stalls.saturating_add(1),
                    // A link that breaks may as well be slow.
                    Some(_) => {}
                    None => w.pull_stalls = 0,
                }
                match result {
                    Ok(()) if pull.image != w.record.declared.spec.pulled() => {
                        w.pulling = false;
                        w.brought = Some(pull.image.clone());
                    }
                    Ok(()) => {
                        w.pulling = false;
                        w.pulled = w.record.generation;
                        w.pulled_for = w.record.rebuilds_asked;
                    }
                    Err(fault) if fault.kind == FaultKind::Away => {
                        w.pulling = false;
                        w.note_unknown(context);
                    }
                    Err(fault) => w.pull_fault = Some((pull.image.clone(), fault.clone())),
                }
            });
        }
        self.grant_pulls();
    }

    /// A pull failed: what it was for is given up, which may take the current container from its
    /// place. So a step that is about that comes first, whose answer would else be taken for one
    /// about another container.
    pub(super) fn take_pull_fault(&mut self, uid: &Uid) {
        self.with(uid, |w, context| {
            let Some((image, fault)) = w.pull_fault.take_if(|_| w.step.is_none()) else { return };
            let is_wanted = image == w.image_to_pull() && w.wants_pull();
            let failed = std::mem::take(&mut w.pulling) && is_wanted;
            if failed && !w.rebuilds_without_pull(&fault) {
                w.unreserve();
                w.fail_try(Slot::Next, &fault, context);
            }
        });
    }

    /// Ends pulls in which nothing moved for too long.
    pub(super) fn end_stalled_pulls(&mut self) {
        let now = self.now.tick;
        let stalled: Vec<PullId> =
            self.pulls.moving().filter(|(_, at)| *at <= now).map(|(id, _)| id).collect();
        for id in stalled {
            let Some(pull) = self.pulls.all.get(&id) else { continue };
            let text = format!("stalled for {} s", pull.patience.0 / 1_000);
            let kind = FaultKind::Pull(PullTrouble::Stalled);
            let fault = Fault::new(kind, "pull", &*pull.image.name, text);
            self.out.push(Effect::CancelPull(id));
            self.on_pull_done(id, &Err(fault));
        }
    }
}

/// For how long nothing may move in a pull after `stalls` others.
fn patience(first: Span, stalls: u32) -> Span {
    let longer = first.0.saturating_mul(2_u64.saturating_pow(stalls));
    Span(longer.min(limits::PULL_STALL_MAX_MS))
}
