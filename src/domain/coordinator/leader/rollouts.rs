//! Turns the steps of rollouts into cluster store writes, and tracks when a rollout needs another
//! step. Deciding a step visits all of a workload's instances, so a node's report only updates
//! that node's progress, and causes a step only if it can end the rollout's wait.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::cluster::keys::{Key, ObjectKey, rollout_prefix};
use crate::domain::cluster::revision::{Batch, Failure, Outcome, Revision};
use crate::domain::cluster::transaction::Entry;
use crate::domain::coordinator::rollout::step::{Awaited, Rollout, Step};
use crate::domain::coordinator::rollout::{self, NodeProgress};
use crate::domain::coordinator::view::{ClusterView, PlacedInstance};
use crate::domain::ids::{InstanceId, NodeName, Token, WorkloadKey};
use crate::domain::time::{BootInstant, Now};

/// The leader's in-memory state of all rollouts.
#[derive(Debug, Default)]
pub(super) struct Rollouts {
    /// The workloads whose rollout may need another step.
    due: BTreeSet<WorkloadKey>,
    waits: BTreeMap<WorkloadKey, Wait>,
    /// The `deadline` of each of `waits` that has one, earliest first.
    deadlines: BTreeSet<(BootInstant, WorkloadKey)>,
    /// The workloads that are being removed and still have revisions.
    removing: BTreeSet<WorkloadKey>,
}

/// A rollout that waits for its nodes.
#[derive(Debug)]
struct Wait {
    /// The generation and the number of the batch.
    stage: (u64, u32),
    awaited: Awaited,
    /// When the wait began. Not stored, so a new leader restarts the progress deadline.
    since: BootInstant,
    deadline: Option<BootInstant>,
    /// The last seen progress of the instances that the rollout waits for.
    members: BTreeMap<NodeName, (InstanceId, NodeProgress)>,
    /// The number of `members` that are updating.
    updating: usize,
    extension: Extension,
}

/// Whether a wait gets another progress deadline when the current one has passed.
#[derive(Debug, Default)]
struct Extension {
    /// True if, during the current deadline, a node has waited for its update window or has
    /// downloaded more of its image than before.
    is_earned: bool,
    /// The most that each node has downloaded. A pull that keeps starting over earns nothing.
    pulled_bytes: BTreeMap<NodeName, u64>,
}

impl Extension {
    /// Takes note of the report of an instance that is updating.
    fn observe(&mut self, view: &ClusterView, placed: PlacedInstance) {
        let assigned = placed.assignment().map(|it| it.generation);
        let status = placed.trusted_status().filter(|it| Some(it.generation) == assigned);
        let Some(status) = status else { return };
        // The window may be that of a dependency. Without any, a node could hold a rollout forever.
        let assignments = placed.node.instances.values().filter_map(|it| it.assignment());
        let mut manifests = assignments.filter_map(|it| view.manifest_of(it));
        self.is_earned |=
            status.awaits_window && manifests.any(|it| it.spec.update.window.is_some());
        if let Some(pull) = status.pull {
            let most = self.pulled_bytes.entry(placed.node_name.clone()).or_default();
            self.is_earned |= pull.done_bytes > *most;
            *most = pull.done_bytes.max(*most);
        }
    }
}

/// The writes that the rollouts need in one round of planning.
#[derive(Default)]
pub(super) struct RolloutWrites {
    /// The writes under `rollouts/`, in order.
    pub progress: Vec<Entry>,
    /// The workload records that automatic rollbacks replace.
    pub objects: Vec<Entry>,
    /// True if `progress` begins a rollout or a batch.
    pub releases: bool,
}

impl Rollouts {
    /// Notes that a workload's record, revisions or batch have changed.
    pub fn observe_workload(&mut self, key: &WorkloadKey) {
        self.due.insert(key.clone());
    }

    /// Notes that a workload's instance on `node`, its report or the node itself has changed.
    pub fn observe_instance(&mut self, view: &ClusterView, key: &WorkloadKey, node: &NodeName) {
        let wait = self.waits.get_mut(key);
        if wait.is_some_and(|wait| wait.may_end(view, key, node)) || self.removing.contains(key) {
            self.due.insert(key.clone());
        }
    }

    /// Returns the earliest progress deadline.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Returns the writes for the next step of each rollout that may need one.
    pub fn plan(
        &mut self,
        view: &ClusterView,
        now: Now,
        random: &mut dyn FnMut() -> [u8; 16],
    ) -> RolloutWrites {
        let expired = self.deadlines.iter().take_while(|(at, _)| *at <= now.instant);
        self.due.extend(expired.map(|(_, key)| key.clone()));
        let mut writes = RolloutWrites::default();
        for key in mem::take(&mut self.due) {
            let previous = self.waits.remove(&key);
            if let Some(at) = previous.as_ref().and_then(|wait| wait.deadline) {
                self.deadlines.remove(&(at, key.clone()));
            }
            self.removing.remove(&key);
            // The revisions of a workload that is missing stay, because it may only be unreadable.
            let Some(workload) = view.workloads().get(&key) else { continue };
            let before = writes.progress.len() + writes.objects.len();
            if workload.stored.deletion.is_some() {
                self.plan_removal(view, &key, &mut writes);
            } else if let Some(wait) = plan_step(view, workload, previous, now, random, &mut writes)
            {
                self.deadlines.extend(wait.deadline.map(|at| (at, key.clone())));
                self.waits.insert(key.clone(), wait);
            }
            if writes.progress.len() + writes.objects.len() > before {
                self.due.insert(key);
            }
        }
        writes
    }

    /// Deletes the revisions of a workload that is being removed, once it has no assignment. If it
    /// is deployed again before it is gone, it then starts like a new workload.
    fn plan_removal(&mut self, view: &ClusterView, key: &WorkloadKey, writes: &mut RolloutWrites) {
        let deletions = differences(view, key, &BTreeMap::new(), None);
        if !deletions.is_empty() && view.instances_of(key).any(|it| it.assignment().is_some()) {
            self.removing.insert(key.clone());
        } else {
            writes.progress.extend(deletions);
        }
    }
}

/// Adds the writes for the next step of a workload's rollout. Returns what the rollout waits for.
fn plan_step(
    view: &ClusterView,
    workload: &ParsedWorkload,
    previous: Option<Wait>,
    now: Now,
    random: &mut dyn FnMut() -> [u8; 16],
    writes: &mut RolloutWrites,
) -> Option<Wait> {
    let (key, stored) = (&workload.manifest.key, &workload.stored);
    let mut revisions = match stored.generation {
        1 => BTreeMap::new(),
        _ => rollout::revisions(view, workload, Some(now.wall_ms)),
    };
    let mut batch = view.rollout(key).and_then(|rollout| rollout.batch.clone());
    let unstored = differences(view, key, &revisions, batch.as_ref());
    let Some(rollout) = Rollout::of(view, key).filter(|_| unstored.is_empty()) else {
        writes.releases |= view.rollout(key).is_some();
        writes.progress.extend(unstored);
        return None;
    };
    let (generation, number) = (stored.generation, batch.as_ref().map_or(0, |batch| batch.number));
    let (stage, timeout) = ((generation, number), workload.batch_deadline());
    let previous = previous.filter(|wait| wait.stage == stage);
    let has_expired = |wait: &Wait| wait.since + timeout <= now.instant;
    let is_overdue = previous
        .as_ref()
        .is_some_and(|wait| wait.can_time_out() && has_expired(wait) && !wait.extension.is_earned);
    let next_batch = |instances| Batch {
        uid: stored.uid.clone(),
        generation,
        number: number + 1,
        instances,
        failure: None,
    };
    match rollout.next_step(is_overdue) {
        Step::Halt => return None,
        // The nodes get the generation only after the confirmation, so its deadline starts then.
        Step::Wait(_) if view.is_restored() => return None,
        Step::Wait(awaited) => {
            let (since, extension) = match previous.filter(|wait| wait.awaited == awaited) {
                Some(wait) if !has_expired(&wait) => (wait.since, wait.extension),
                Some(wait) => (now.instant, Extension { is_earned: false, ..wait.extension }),
                None => (now.instant, Extension::default()),
            };
            let mut wait = Wait::new(view, rollout, stage, awaited, since, extension);
            // No report tells when a node appears on which only the latest generation fits.
            let must_poll = awaited == Awaited::Node && view.staged_rollout(key).is_some();
            wait.deadline = (wait.can_time_out() || must_poll).then(|| since + timeout);
            return Some(wait);
        }
        Step::RollBack(record) => {
            writes
                .objects
                .push(Entry::json(&Key::Object(ObjectKey::Workload(key.clone())), &record));
            return None;
        }
        Step::Release(instances) => (batch, writes.releases) = (Some(next_batch(instances)), true),
        Step::Fail(cause, nodes) => {
            let id = Token::new(format!("{:032x}", u128::from_be_bytes(random())));
            let members = || next_batch(rollout.members().map(|it| it.id.clone()).collect());
            batch.get_or_insert_with(members).failure =
                Some(Failure { id, generation, cause, nodes });
        }
        Step::Complete => {
            revisions.entry(generation).and_modify(|latest| latest.outcome = Outcome::Complete);
            batch = None;
        }
    }
    writes.progress.extend(differences(view, key, &revisions, batch.as_ref()));
    // Keep the timer, so that a failure that could not be written is found again.
    previous.map(|wait| Wait { deadline: None, ..wait })
}

/// Returns the writes that leave exactly `revisions` and `batch` under the workload's prefix. The
/// latest revision follows the older ones and deletions come last, so any prefix of the writes
/// leaves a state from which a new leader decides the same.
fn differences(
    view: &ClusterView,
    key: &WorkloadKey,
    revisions: &BTreeMap<u64, Revision>,
    batch: Option<&Batch>,
) -> Vec<Entry> {
    let revisions = revisions.iter().map(|(generation, revision)| {
        let key = Key::Revision(key.clone(), *generation);
        (Entry::json(&key, revision), view.entry(&key))
    });
    let batch_key = Key::Batch(key.clone());
    let batch = batch.map(|batch| (Entry::json(&batch_key, batch), view.entry(&batch_key)));
    let (wanted, prefix): (Vec<_>, _) = (revisions.chain(batch).collect(), rollout_prefix(key));
    let stale = view.entries(&prefix).map(|(key, _)| Entry { key: key.clone(), value: None });
    let stale = stale.filter(|stale| wanted.iter().all(|(entry, _)| entry.key != stale.key));
    let puts = wanted.iter().filter(|(entry, stored)| entry != stored);
    puts.map(|(entry, _)| entry.clone()).chain(stale).collect()
}

impl Wait {
    fn new(
        view: &ClusterView,
        rollout: Rollout,
        stage: (u64, u32),
        awaited: Awaited,
        since: BootInstant,
        mut extension: Extension,
    ) -> Self {
        let is_updating = |it: &PlacedInstance| rollout.progress(*it) == NodeProgress::Updating;
        rollout.members().filter(is_updating).for_each(|placed| extension.observe(view, placed));
        let members = rollout.members();
        let members: BTreeMap<_, _> = members
            .map(|it| (it.node_name.clone(), (it.id.clone(), rollout.progress(it))))
            .collect();
        let updating = members.values().filter(|(_, it)| *it == NodeProgress::Updating).count();
        Self { stage, awaited, since, deadline: None, members, updating, extension }
    }

    fn can_time_out(&self) -> bool {
        matches!(self.awaited, Awaited::Verification | Awaited::Revert)
    }

    /// Updates the progress of one node. Returns true if the rollout may need another step.
    fn may_end(&mut self, view: &ClusterView, key: &WorkloadKey, node: &NodeName) -> bool {
        let Some((rollout, workload)) = Rollout::of(view, key).zip(view.workloads().get(key))
        else {
            return true;
        };
        let placed = rollout::instance_on(view, workload, node);
        let Some((id, before)) = self.members.remove(node) else {
            return placed.is_some_and(|placed| rollout.ends_wait(self.awaited, placed));
        };
        let after = placed.filter(|placed| *placed.id == id).map(|placed| rollout.progress(placed));
        self.members.extend(after.map(|after| (node.clone(), (id, after))));
        if let Some(placed) = placed.filter(|_| after == Some(NodeProgress::Updating)) {
            self.updating += 1;
            self.extension.observe(view, placed);
        }
        self.updating -= usize::from(before == NodeProgress::Updating);
        let has_failed = after == Some(NodeProgress::Failed) && self.awaited != Awaited::Revert;
        after != Some(before) && (has_failed || self.updating == 0 || !self.can_time_out())
    }
}
