//! Turns the steps of rollouts into cluster store writes, and tracks when a rollout needs another
//! step. Deciding a step visits all of a release's instances, so a node's report only updates
//! that node's progress, and causes a step only if it can end the rollout's wait.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use crate::domain::cluster::desired::{MemberChange, ParsedWorkload};
use crate::domain::cluster::keys::{Key, ObjectKey, rollout_prefix};
use crate::domain::cluster::revision::{Batch, Failure, Outcome, Revision};
use crate::domain::cluster::transaction::Entry;
use crate::domain::coordinator::rollout::step::{Awaited, Rollout, Step};
use crate::domain::coordinator::rollout::{self, NodeProgress};
use crate::domain::coordinator::view::{ClusterView, PlacedInstance, Strategy};
use crate::domain::ids::{InstanceId, NodeName, Token, WorkloadKey};
use crate::domain::time::{BootInstant, Now};

/// The leader's in-memory state of all rollouts.
#[derive(Debug, Default)]
pub(super) struct Rollouts {
    /// The workloads whose rollout may need another step.
    due: BTreeSet<WorkloadKey>,
    /// The rollouts that wait, by their first member.
    waits: BTreeMap<WorkloadKey, Wait>,
    /// The `waits` that also concern nodes without an instance, because they add a workload.
    adding: BTreeSet<WorkloadKey>,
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
    /// The last seen progress of the nodes of the batch.
    batch: BTreeMap<NodeName, NodeProgress>,
    /// The number of nodes in `batch` that are updating.
    updating: usize,
    /// The nodes of any batch that count toward `max_failures`.
    failed: BTreeSet<NodeName>,
    max_failures: usize,
    /// The nodes that have yet to remove their instances of the batch.
    removing: BTreeSet<NodeName>,
    extension: Extension,
}

/// Whether a wait gets another progress deadline when the current one has passed.
#[derive(Debug, Default)]
struct Extension {
    /// True if, during the current deadline, a node has waited for its update window or has
    /// downloaded more of its image than before.
    is_earned: bool,
    /// The most that each instance has downloaded. A pull that keeps starting over earns nothing.
    pulled_bytes: BTreeMap<InstanceId, u64>,
}

impl Extension {
    /// Takes note of the report of an instance on a node that is updating.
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
            let most = self.pulled_bytes.entry(placed.id.clone()).or_default();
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

    /// Notes that a node, or its instances or reports of `workloads`, have changed.
    pub fn observe_node<'a>(
        &mut self,
        view: &ClusterView,
        node: &NodeName,
        workloads: impl IntoIterator<Item = &'a WorkloadKey>,
    ) {
        let mut keys = self.adding.clone();
        keys.extend(workloads.into_iter().map(|key| first_member(view, key).clone()));
        for key in keys {
            let wait = self.waits.get_mut(&key);
            if wait.is_some_and(|it| it.may_end(view, &key, node)) || self.removing.contains(&key) {
                self.due.insert(key);
            }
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
        let mut due = mem::take(&mut self.due);
        due.extend(due.iter().map(|key| first_member(view, key).clone()).collect::<Vec<_>>());
        for key in due {
            let previous = self.waits.remove(&key);
            if let Some(at) = previous.as_ref().and_then(|wait| wait.deadline) {
                self.deadlines.remove(&(at, key.clone()));
            }
            self.removing.remove(&key);
            self.adding.remove(&key);
            if *first_member(view, &key) != key {
                continue;
            }
            if view.retired().contains_key(&key) {
                self.plan_removal(view, &key, &mut writes);
            }
            // The revisions of a workload that is missing stay, because it may only be unreadable.
            let Some(workload) = view.workloads().get(&key) else { continue };
            let before = writes.progress.len() + writes.objects.len();
            if workload.stored.is_deleted() {
                self.plan_removal(view, &key, &mut writes);
            } else if let Some(wait) = plan_step(view, workload, previous, now, random, &mut writes)
            {
                self.deadlines.extend(wait.deadline.map(|at| (at, key.clone())));
                if let Some(rollout) = Rollout::of(view, &key).filter(|it| it.adds_workloads()) {
                    self.adding.insert(key.clone());
                    // A replica that is placed on one node ends the wait of the others.
                    if wait.batch.keys().any(|name| rollout.is_placing(name)) {
                        self.due.insert(key.clone());
                    }
                }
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

/// Returns the workload under which the rollout of the workload named `key` is tracked.
fn first_member<'a>(view: &'a ClusterView, key: &'a WorkloadKey) -> &'a WorkloadKey {
    view.rollout(key).and_then(|rollout| rollout.members.first()).unwrap_or(key)
}

/// Adds the writes for the next step of the rollout whose first member is `workload`. Returns what
/// the rollout waits for.
fn plan_step(
    view: &ClusterView,
    workload: &ParsedWorkload,
    previous: Option<Wait>,
    now: Now,
    random: &mut dyn FnMut() -> [u8; 16],
    writes: &mut RolloutWrites,
) -> Option<Wait> {
    let (key, generation) = (&workload.manifest.key, workload.stored.generation);
    let mut batch = view.rollout(key).and_then(|rollout| rollout.batch.as_deref().cloned());
    let mut completed = BTreeSet::new();
    let unstored = store(view, workload, batch.as_ref(), &completed, now);
    let Some(rollout) = Rollout::of(view, key).filter(|_| unstored.is_empty()) else {
        writes.releases |= view.rollout(key).is_some();
        writes.progress.extend(unstored);
        return None;
    };
    let stage = (generation, batch.as_ref().map_or(0, |batch| batch.number));
    let (previous, timeout) = (previous.filter(|wait| wait.stage == stage), rollout.deadline());
    let has_expired = |wait: &Wait| wait.since + timeout <= now.instant;
    let is_overdue = previous
        .as_ref()
        .is_some_and(|wait| wait.can_time_out() && has_expired(wait) && !wait.extension.is_earned);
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
            let must_poll = matches!(awaited, Awaited::Node | Awaited::Canary)
                && view.staged_rollout(key).is_some();
            wait.deadline = (wait.can_time_out() || must_poll).then(|| since + timeout);
            return Some(wait);
        }
        Step::RollBack(records) => {
            let object = |key| Key::Object(ObjectKey::Workload(key));
            let entries = records.into_iter().map(|(key, it)| Entry::json(&object(key), &it));
            writes.objects.extend(entries);
            return None;
        }
        Step::Release(next) => (batch, writes.releases) = (Some(*next), true),
        Step::Fail(cause, nodes) => {
            let id = Token::new(format!("{:032x}", u128::from_be_bytes(random())));
            batch
                .get_or_insert_with(|| rollout.first_batch(rollout.survey().into_keys()))
                .failure = Some(Failure { id, generation, cause, nodes });
        }
        Step::Complete(members) => (completed, batch) = (members, None),
    }
    writes.progress.extend(store(view, workload, batch.as_ref(), &completed, now));
    // Keep the timer, so that a failure that could not be written is found again.
    previous.map(|wait| Wait { deadline: None, ..wait })
}

/// Returns the writes that store the revisions of `first` and the other members of its rollout,
/// and their `batch`. `first` comes last, so that the members of an interrupted completion still
/// have their batch.
fn store(
    view: &ClusterView,
    first: &ParsedWorkload,
    batch: Option<&Batch>,
    completed: &BTreeSet<WorkloadKey>,
    now: Now,
) -> Vec<Entry> {
    let others = Rollout::of(view, &first.manifest.key).into_iter();
    let others = others.flat_map(|rollout| rollout.members().skip(1));
    let mut writes = Vec::new();
    for member in others.chain([first]) {
        let (key, stored) = (&member.manifest.key, &member.stored);
        let generation = stored.generation;
        let mut revisions = match generation {
            1 if stored.member_change() != MemberChange::Added => BTreeMap::new(),
            _ => rollout::revisions(view, member, Some(now.wall_ms)),
        };
        if completed.contains(key) {
            revisions.entry(generation).and_modify(|latest| latest.outcome = Outcome::Complete);
        }
        let copy = batch.and_then(|batch| {
            let failure = Some(Failure { generation, ..batch.failure.clone()? });
            let (number, stage) = (batch.number, batch.stage);
            Some(Batch { number, stage, failure, ..Batch::new(stored.uid.clone(), generation) })
        });
        let batch = if *key == first.manifest.key { batch } else { copy.as_ref() };
        writes.extend(differences(view, key, &revisions, batch));
    }
    writes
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
        extension: Extension,
    ) -> Self {
        let survey = rollout.survey();
        let (batch, failed) = Default::default();
        let max_failures = rollout.max_failures(survey.len());
        let mut wait = Self {
            stage,
            awaited,
            since,
            deadline: None,
            batch,
            updating: 0,
            failed,
            max_failures,
            removing: rollout.removing_nodes().cloned().collect(),
            extension,
        };
        survey.into_iter().for_each(|(name, it)| wait.insert(view, rollout, name, it));
        wait
    }

    fn can_time_out(&self) -> bool {
        matches!(self.awaited, Awaited::Verification | Awaited::Revert | Awaited::Removal)
    }

    /// Records the progress of a node of which the wait has no record.
    fn insert(&mut self, view: &ClusterView, rollout: Rollout, name: &NodeName, now: NodeProgress) {
        if rollout.counts_as_failed(name, now) {
            self.failed.insert(name.clone());
        }
        if rollout.is_in_batch(name) {
            self.batch.insert(name.clone(), now);
            if now == NodeProgress::Updating {
                self.updating += 1;
                rollout.instances_on(name).for_each(|(_, it)| self.extension.observe(view, it));
            }
        }
    }

    /// Updates the progress of one node. Returns true if the rollout may need another step.
    fn may_end(&mut self, view: &ClusterView, key: &WorkloadKey, name: &NodeName) -> bool {
        let Some(rollout) = Rollout::of(view, key) else { return true };
        let (before, had_failed) = (self.batch.remove(name), self.failed.remove(name));
        self.updating -= usize::from(before == Some(NodeProgress::Updating));
        let after = rollout.progress(name);
        if let Some(after) = after {
            self.insert(view, rollout, name, after);
        }
        let is_in_batch = rollout.is_in_batch(name);
        let has_changed =
            is_in_batch && after != before || had_failed != self.failed.contains(name);
        let is_named = view.rollout(key).is_some_and(|it| it.strategy == Strategy::SingleNode);
        match self.awaited {
            _ if is_named => has_changed,
            Awaited::Revert => has_changed && self.updating == 0,
            Awaited::LateNodes => {
                has_changed && self.updating + self.failed.len() <= self.max_failures
            }
            _ if has_changed && self.failed.len() > self.max_failures => true,
            Awaited::Removal => {
                !rollout.is_removing_on(name)
                    && self.removing.remove(name)
                    && self.removing.is_empty()
            }
            Awaited::Verification => has_changed && is_in_batch && self.updating == 0,
            awaited => has_changed || !is_in_batch && rollout.ends_wait(awaited, name),
        }
    }
}
