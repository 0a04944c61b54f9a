//! Holds all workloads, their indexes, and the queue of workloads that need to be reconciled.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use super::change_log::ChangeLog;
use super::queue::PriorityQueue;
use crate::domain::ids::{ContainerId, DnsLabel, Uid, WorkloadKey, format_names};
use crate::domain::record::Desired;
use crate::domain::spec::WorkloadManifest;
use crate::domain::time::BootInstant;
use crate::domain::workload::{Slot, Workload};

/// Start priority of a workload; lower starts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Rank {
    source: u8,
    schedule: u32,
}

impl Rank {
    pub fn of(workload: &Workload) -> Self {
        let record = workload.record();
        Self { source: record.source.reconcile_order(), schedule: record.manifest.spec.schedule }
    }
}

/// The position of a workload in the reconcile queue: ordered by manifest source, then by the
/// manifest's `schedule` value, ascending, then by `application/name`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct QueueKey {
    pub rank: Rank,
    key: WorkloadKey,
    pub uid: Uid,
}

impl QueueKey {
    pub fn of(workload: &Workload) -> Self {
        Self { rank: Rank::of(workload), key: workload.key().clone(), uid: workload.uid().clone() }
    }
}

/// All workloads of the node, including those that are being removed.
#[derive(Debug, Default)]
pub(crate) struct WorkloadTable {
    all: FxHashMap<Uid, Box<Workload>>,
    /// The UID of the workload with each `application/name` key. Excludes workloads that are being
    /// removed.
    by_key: BTreeMap<WorkloadKey, Uid>,
    /// The workloads that are being removed, by `application/name`.
    removals: BTreeMap<WorkloadKey, BTreeSet<Uid>>,
    by_container: FxHashMap<ContainerId, Uid>,
    /// The queue of workloads that need to be reconciled, in the order in which the reconciler
    /// handles them.
    due: BTreeSet<QueueKey>,
    /// The time at which each workload must be reconciled again.
    requeue_deadlines: PriorityQueue<Uid, BootInstant>,
    activity_seq: u64,
    /// Every method that can change a workload in `all` records that here.
    changes: ChangeLog,
}

impl WorkloadTable {
    pub fn get(&self, uid: &Uid) -> Option<&Workload> {
        self.all.get(uid).map(Box::as_ref)
    }

    pub fn get_mut(&mut self, uid: &Uid) -> Option<&mut Workload> {
        self.changes.record(uid, self.all.len());
        self.all.get_mut(uid).map(Box::as_mut)
    }

    /// Returns the log of the workloads that may have changed recently.
    pub fn changes(&self) -> &ChangeLog {
        &self.changes
    }

    pub fn contains(&self, uid: &Uid) -> bool {
        self.all.contains_key(uid)
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Iterates over all workloads, in an arbitrary but deterministic order.
    pub fn iter(&self) -> impl Iterator<Item = &Workload> {
        self.all.values().map(Box::as_ref)
    }

    /// Iterates mutably over all workloads, in an arbitrary but deterministic order.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Workload> {
        self.changes.record_all();
        self.all.values_mut().map(Box::as_mut)
    }

    /// Returns the workloads with these UIDs, skipping those that no longer exist.
    pub fn select<'a>(
        &self,
        uids: impl IntoIterator<Item = &'a Uid>,
    ) -> impl Iterator<Item = &Workload> {
        uids.into_iter().filter_map(|uid| self.get(uid))
    }

    /// Formats the `application/name` of these workloads as a list for a message, shortened if
    /// there are many.
    pub fn format_keys<'a>(&self, uids: impl IntoIterator<Item = &'a Uid>) -> String {
        let keys = self.select(uids).map(|workload| workload.key().to_string());
        format_names(&keys.collect::<Vec<_>>())
    }

    /// Iterates over the workloads that are not being removed, ordered by `application/name`.
    pub fn active(&self) -> impl Iterator<Item = &Workload> {
        self.select(self.by_key.values())
    }

    /// Returns the workload whose `application/name` is `key`, ignoring workloads that are being
    /// removed.
    pub fn by_key(&self, key: &WorkloadKey) -> Option<&Workload> {
        self.get(self.by_key.get(key)?)
    }

    /// Returns the workloads whose `application/name` is `key` and that are being removed.
    pub fn being_removed<'a>(
        &'a self,
        key: &WorkloadKey,
    ) -> impl Iterator<Item = &'a Workload> + use<'a> {
        self.select(self.removals.get(key).into_iter().flatten())
    }

    /// Returns the workloads, including those being removed, that have the alternate name of the
    /// Compose workload `manifest`.
    pub fn alternates<'a>(
        &'a self,
        manifest: &WorkloadManifest,
    ) -> impl Iterator<Item = &'a Workload> + use<'a> {
        let keys = manifest.alternate_key().into_iter();
        keys.flat_map(move |key| self.being_removed(&key).chain(self.by_key(&key)))
    }

    /// Returns all workloads of an application, with those that are being removed last.
    pub fn of_application<'a>(
        &'a self,
        application: &'a DnsLabel,
    ) -> impl Iterator<Item = &'a Workload> {
        let first = WorkloadKey { application: application.clone(), name: DnsLabel::lowest() };
        let is_member = move |key: &WorkloadKey| key.application == *application;
        let active = self.by_key.range(&first..).take_while(move |(key, _)| is_member(key));
        let removed = self.removals.range(&first..).take_while(move |(key, _)| is_member(key));
        self.select(active.map(|(_, uid)| uid).chain(removed.flat_map(|(_, uids)| uids)))
    }

    /// Adds a workload and queues it for reconciliation.
    pub fn insert(&mut self, workload: Workload) {
        let uid = workload.uid().clone();
        for id in workload.record().containers().filter_map(|container| container.id.as_ref()) {
            self.index_container(id, &uid);
        }
        self.changes.record(&uid, self.all.len());
        self.all.insert(uid.clone(), Box::new(workload));
        self.index_key(&uid);
        self.mark(&uid);
    }

    /// Removes a workload, and queues for reconciliation any new workload that was waiting for the
    /// removal: one of the same name, or the same Compose replica at another scale.
    pub fn remove(&mut self, uid: &Uid) -> Option<Box<Workload>> {
        self.set_requeue(uid, None);
        self.changes.record(uid, self.all.len());
        let workload = self.all.remove(uid)?;
        self.due.remove(&QueueKey::of(&workload));
        self.by_container.retain(|_, owner| owner != uid);
        self.unindex_key(workload.key(), uid);
        self.mark_key(workload.key());
        // Derive the other names, because a manifest from an older agent has no alternate name.
        let key = workload.key().to_string();
        let alternates =
            [key.strip_suffix("-1").unwrap_or_default().to_owned(), format!("{key}-1")];
        for key in alternates.iter().filter_map(|key| WorkloadKey::parse(key).ok()) {
            self.mark_key(&key);
        }
        Some(workload)
    }

    /// Updates the index of workloads by `application/name` after a workload's removal was
    /// requested or canceled. A workload that is being removed gives up its name, so that a new
    /// workload can use it.
    pub fn index_key(&mut self, uid: &Uid) {
        let Some(workload) = self.get(uid) else { return };
        let (key, desired) = (workload.key().clone(), workload.record().desired);
        self.unindex_key(&key, uid);
        if desired == Desired::Deleted {
            self.removals.entry(key).or_default().insert(uid.clone());
        } else {
            self.by_key.insert(key, uid.clone());
        }
    }

    fn unindex_key(&mut self, key: &WorkloadKey, uid: &Uid) {
        if self.by_key.get(key) == Some(uid) {
            self.by_key.remove(key);
        }
        if self.removals.get_mut(key).is_some_and(|uids| uids.remove(uid) && uids.is_empty()) {
            self.removals.remove(key);
        }
    }

    /// Returns a map from container ID to the UID of the workload that owns or once owned the
    /// container. Entries may be stale, so callers must check them against the workload's record.
    pub fn container_owners(&self) -> &FxHashMap<ContainerId, Uid> {
        &self.by_container
    }

    /// Records that a container belongs to a workload.
    pub fn index_container(&mut self, id: &ContainerId, uid: &Uid) {
        self.by_container.insert(id.clone(), uid.clone());
    }

    /// Removes a workload's container from the container-to-workload index after the container is
    /// gone. `slot` selects the current, next, previous or retired container. This is safe because
    /// engines never reuse container IDs.
    pub fn unindex_container(&mut self, uid: &Uid, slot: Slot) {
        if let Some(id) = self.all.get(uid).and_then(|owner| owner.container_id(slot)) {
            self.by_container.remove(id);
        }
    }

    /// Removes a container that no longer exists from the container-to-workload index.
    pub fn forget_container(&mut self, id: &ContainerId) {
        self.by_container.remove(id);
    }

    /// Adds a workload to the reconcile queue.
    pub fn mark(&mut self, uid: &Uid) {
        self.due.extend(self.get(uid).map(QueueKey::of));
    }

    /// Queues the workload whose `application/name` is `key` for reconciliation, if there is one.
    pub fn mark_key(&mut self, key: &WorkloadKey) {
        self.due.extend(self.by_key(key).map(QueueKey::of));
    }

    pub fn mark_all(&mut self) {
        self.mark_if(|_| true);
    }

    /// Calls `visit` on every workload, and queues for reconciliation those for which it returns
    /// true.
    pub fn mark_if(&mut self, mut visit: impl FnMut(&mut Workload) -> bool) {
        self.changes.record_all();
        for workload in self.all.values_mut() {
            if visit(workload) {
                self.due.insert(QueueKey::of(workload));
            }
        }
    }

    /// Cancels the backoff of the workloads that failed to start and match `is_affected`, so that
    /// they retry immediately.
    pub fn retry_failed_starts(&mut self, is_affected: impl Fn(&Workload) -> bool) {
        self.mark_if(|workload| is_affected(workload) && workload.retry_failed_start());
    }

    /// Takes the next workload out of the reconcile queue.
    pub fn pop_due(&mut self) -> Option<Uid> {
        self.due.pop_first().map(|queue_key| queue_key.uid)
    }

    /// Removes the first queued dependency of the workload `uid` from the reconcile queue, and
    /// returns that dependency. Returns `None` if the workload has already been allowed to start,
    /// because it then no longer waits for its dependencies.
    pub fn pop_due_dependency(&mut self, uid: &Uid) -> Option<Uid> {
        let workload = self.get(uid).filter(|workload| !workload.is_admitted())?;
        let keys = workload.record().manifest.spec.depends_on.keys();
        let mut dependencies = keys.filter_map(|key| self.by_key(key)).map(QueueKey::of);
        let first = dependencies.find(|queue_key| self.due.contains(queue_key))?;
        self.due.remove(&first);
        Some(first.uid)
    }

    /// Sets or clears the time at which a workload is reconciled again if no event triggers that
    /// earlier.
    pub fn set_requeue(&mut self, uid: &Uid, at: Option<BootInstant>) {
        match at {
            Some(at) => self.requeue_deadlines.set(uid, at),
            None => self.requeue_deadlines.remove(uid),
        }
    }

    /// Queues for reconciliation the workloads whose requeue time has come.
    pub fn mark_expired(&mut self, now: BootInstant) {
        while let Some(uid) = self.requeue_deadlines.pop_if(|at| *at <= now) {
            self.mark(&uid);
        }
    }

    /// Returns the earliest requeue time of any workload.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        self.requeue_deadlines.lowest()
    }

    /// Returns a counter that increases with every event and every engine operation sent. The
    /// reconciler uses the counter to detect that a container list from the engine is older than a
    /// workload's latest event or operation.
    pub fn activity_seq(&self) -> u64 {
        self.activity_seq
    }

    /// Increments the counter of events and sent engine operations, and returns the new value. The
    /// reconciler uses the counter to detect that a container list from the engine is older than a
    /// workload's latest event or operation.
    pub fn advance_activity_seq(&mut self) -> u64 {
        self.activity_seq += 1;
        self.activity_seq
    }
}
