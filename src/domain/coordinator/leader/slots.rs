//! Counts the instances of a workload that may have only so many, and decides how many to add and
//! which to remove.
//!
//! Such a workload has one slot per replica, or a single slot if it is placed on a node by name and
//! has `stopAfterDisconnect`. One rule keeps two instances from running in one slot: with
//! `stopAfterDisconnect`, a new instance needs a free slot, and an old one frees its slot only when
//! it cannot run anymore. That is when its node has reported the removal, or when its tombstone is
//! committed and its node has been down for the tombstone's `stops_within`.

use super::down_timers::DownTimers;
use crate::domain::cluster::assignment::Assignment;
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::coordinator::rollout::{self, NodeProgress};
use crate::domain::coordinator::scheduler;
use crate::domain::coordinator::view::{ClusterView, PlacedInstance};
use crate::domain::ids::InstanceId;
use crate::domain::report::UpdateState;
use crate::domain::spec::Condition;

/// Whether an instance stays or moves. The roles are ordered from the least to the most useful.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Role {
    /// The instance is being removed, and its replacement must wait until it has stopped.
    Stopping,
    /// The node refused to create the replica, so it should move.
    Rejected,
    /// The node has been down for `rescheduleAfter`, so the replica should move.
    Lost,
    /// The node is being drained, so the replica should move.
    Draining,
    /// The instance stays, although its node is down.
    Down,
    /// The instance stays.
    Up,
    /// The instance stays even if there are too many, because its node is pinned.
    Pinned,
}

/// An instance that takes a slot. Slots are ordered from the least to the most useful.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Slot {
    pub role: Role,
    /// True if the node last reported the instance as running, and as healthy if it has a health
    /// check.
    pub is_ready: bool,
}

impl Slot {
    /// Returns the slot that an instance of `workload` takes, or `None` if it takes none.
    pub fn of(
        view: &ClusterView,
        timers: &DownTimers,
        workload: &ParsedWorkload,
        placed: PlacedInstance,
    ) -> Option<Self> {
        let (name, node) = (placed.node_name, placed.node);
        let Some(assignment) =
            placed.assignment().filter(|_| !scheduler::excludes(workload, name, node))
        else {
            let has_stopped = placed.assignment().is_none()
                && timers.has_stopped(name, placed.instance)
                && view.is_committed(name);
            let must_wait = workload.stored.policy.stop_after_disconnect.is_some() && !has_stopped;
            return must_wait.then_some(Self { role: Role::Stopping, is_ready: false });
        };
        let condition = match workload.manifest.spec.health_check {
            Some(_) => Condition::Healthy,
            None => Condition::Running,
        };
        let is_ready =
            placed.trusted_status().is_some_and(|status| match workload.manifest.spec.cron {
                Some(_) => status.update == UpdateState::Verified,
                None => status.met.contains(&condition),
            });
        let is_lost = |after| !node.is_up() && timers.must_reschedule(name, after);
        let role = match workload.stored.replicas() {
            Some(_) if is_rejected(placed, assignment) => Role::Rejected,
            Some(replicas) if replicas.reschedule_after.is_some_and(is_lost) => Role::Lost,
            Some(_) if node.is_draining() && !is_verifying(view, workload, placed) => {
                Role::Draining
            }
            _ if node.is_pinned() => Role::Pinned,
            _ if node.is_up() => Role::Up,
            _ => Role::Down,
        };
        Some(Self { role, is_ready })
    }
}

/// Returns true if a rollout's batch waits for the instance. Moving it would fail the batch.
/// A paused rollout judges its batch only when it is resumed, so it needs the reports until then.
/// A stopped instance stays too, because a batch of only stopped instances waits for their start.
fn is_verifying(view: &ClusterView, workload: &ParsedWorkload, placed: PlacedInstance) -> bool {
    rollout::is_in_open_batch(view, workload, placed.node_name)
        && (workload.stored.rollout.paused && placed.node.is_reachable()
            || matches!(
                rollout::progress(view, workload, placed),
                NodeProgress::Updating | NodeProgress::Stopped
            ))
}

/// Returns true if the node refused to create the instance. A node that rejects an update keeps the
/// old version running, which is no reason to move it.
fn is_rejected(placed: PlacedInstance, assignment: &Assignment) -> bool {
    let report = placed.node.trusted_report(placed.id).filter(|report| report.status.is_none());
    let rejection = report.and_then(|report| report.rejection.as_ref());
    rejection.is_some_and(|rejection| rejection.generation == assignment.generation)
}

/// Returns true if the replica `id` should move, and needs no further node to do so. If only some of
/// the moving replicas have a replacement, [`Slots::step`] keeps the most useful ones.
///
/// Coordinators other than the leader call this function too. They do not know how long a node has
/// been down, so no replica counts as [`Role::Lost`] here.
pub(crate) fn is_replaced(
    view: &ClusterView,
    workload: &ParsedWorkload,
    count: usize,
    id: &InstanceId,
) -> bool {
    let timers = DownTimers::default();
    let taken = view
        .instances_of(&workload.manifest.key)
        .filter_map(|placed| Some((Slot::of(view, &timers, workload, placed)?, placed.id)));
    let slots = Slots::new(workload, count, taken.collect());
    slots.moving.iter().skip(slots.wanted()).any(|(_, other)| *other == id)
}

/// Returns true if an instance takes a slot, and is not due to move. As in [`is_replaced`], no
/// replica counts as [`Role::Lost`].
pub(crate) fn stays(view: &ClusterView, workload: &ParsedWorkload, placed: PlacedInstance) -> bool {
    Slot::of(view, &DownTimers::default(), workload, placed).is_some_and(|it| it.role >= Role::Down)
}

/// The slots of one workload. `T` identifies an instance.
pub(super) struct Slots<T> {
    count: usize,
    /// True if an old instance must stop before its replacement starts.
    stops_first: bool,
    /// The instances that should stay, the most useful first.
    staying: Vec<(Slot, T)>,
    /// The replicas that should move, the most useful first.
    moving: Vec<(Slot, T)>,
    stopping: usize,
}

/// The next step toward the desired number of instances.
pub(super) struct Step<T> {
    /// The number of instances to add.
    pub add: usize,
    /// The instances to remove.
    pub remove: Vec<T>,
    /// True if a replica that has been replaced stays until more of the others are ready.
    pub awaits_readiness: bool,
}

impl<T> Slots<T> {
    /// Sorts the `taken` slots of a workload that has `count` of them.
    pub fn new(workload: &ParsedWorkload, count: usize, mut taken: Vec<(Slot, T)>) -> Self {
        let total = taken.len();
        taken.retain(|(slot, _)| slot.role != Role::Stopping);
        taken.sort_by_key(|(slot, _)| std::cmp::Reverse(*slot));
        let stopping = total - taken.len();
        let (staying, moving) = taken.into_iter().partition(|(slot, _)| slot.role >= Role::Down);
        let stops_first = workload.stored.policy.stop_after_disconnect.is_some();
        Self { count, stops_first, staying, moving, stopping }
    }

    /// Returns the number of nodes to find, for missing replicas and for those that should move.
    pub fn wanted(&self) -> usize {
        self.count.saturating_sub(self.staying.len())
    }

    /// Returns the number of instances that are missing altogether.
    pub fn missing(&self) -> usize {
        self.wanted().saturating_sub(self.moving.len())
    }

    /// Returns the next step, given that `found` of the wanted nodes exist. A replica that should
    /// move stays unless there is a node for it. A step never both adds a replica and removes the
    /// one that it replaces, so its writes can be interrupted at any point.
    pub fn step(mut self, found: usize) -> Step<T> {
        let (add, keep) = match self.stops_first {
            true => {
                (found.min(self.missing().saturating_sub(self.stopping)), self.wanted() - found)
            }
            false => (found, self.wanted()),
        };
        let pinned = self.staying.iter().filter(|(slot, _)| slot.role == Role::Pinned).count();
        let surplus = self.staying.split_off(self.count.max(pinned).min(self.staying.len()));
        let mut remove: Vec<T> = surplus.into_iter().map(|(_, instance)| instance).collect();
        let not_ready = self.staying.iter().filter(|(slot, _)| !slot.is_ready).count();
        let mut awaits_readiness = false;
        for (index, (slot, instance)) in self.moving.into_iter().skip(keep).enumerate() {
            let is_serving = slot == Slot { role: Role::Draining, is_ready: true };
            if is_serving && index < not_ready && !self.stops_first {
                awaits_readiness = true;
            } else {
                remove.push(instance);
            }
        }
        Step { add, remove, awaits_readiness }
    }
}
