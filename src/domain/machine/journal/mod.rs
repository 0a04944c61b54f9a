//! The journal: an entry is durable before the risky step it is about, and is deleted together with
//! the record change that settles it. What an earlier process left is replayed (`replay`): each
//! entry names one instance, which goes unless the row says that it is the workload's own.
//! Instances that belong to no workload are removed by `loose`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::Reconciler;
use super::commits::CommitKind;
use crate::domain::effect::{CommitId, Effect, Level, Write};
use crate::domain::intent::{Entry, Intent, Seq};
use crate::domain::names::{ContainerId, ContainerName, Uid};
use crate::domain::record::Desired;
use crate::domain::time::BootInstant;

mod asks;

mod loose;

mod replay;

/// What the machine knows of the journal.
#[derive(Debug, Default)]
pub(super) struct Journal {
    /// What the entries of this process carry.
    token: String,
    /// The highest number that was ever used.
    last_seq: u64,
    /// All entries that are durable, or on their way to be.
    entries: BTreeMap<Seq, Arc<Entry>>,
    /// Those of them that failed or cannot be read.
    failing: BTreeSet<Seq>,
    /// The entry about an instance, until it is being settled.
    by_container_name: HashMap<ContainerName, Seq>,
    /// What the commits in flight mean for it.
    deltas: BTreeMap<CommitId, JournalDelta>,
    /// To be settled with the next commit about the workload: a settlement before that failed.
    pending_resolutions: BTreeMap<Uid, Vec<Seq>>,
    /// Entries of which the store may have the token of an earlier process, or less than is known.
    unclaimed: BTreeSet<Seq>,
    /// On their way out because an operator says so: nothing is written about them any more.
    dropping: BTreeSet<Seq>,
    /// When what is owed, and is in no row, is tried again.
    retry_at: Option<BootInstant>,
    replay: replay::Replay,
    orphan_cleanup: loose::OrphanCleanup,
    /// Containers of this store that no record knows, and since when.
    orphan_candidates: BTreeMap<ContainerId, BootInstant>,
}

/// What a commit means for the journal.
#[derive(Debug, Default)]
pub(super) struct JournalDelta {
    appended: Option<Seq>,
    resolved: Vec<Seq>,
    claimed: Vec<Seq>,
}

impl JournalDelta {
    /// A commit that settles these.
    pub(super) fn resolving(resolved: Vec<Seq>) -> Self {
        Self { resolved, ..Self::default() }
    }
}

/// What has to be durable before a step leaves.
#[derive(Debug)]
pub(super) enum WriteAhead {
    /// Nothing: what it changes is seen again.
    Nothing,
    /// The row.
    Record,
    /// The row and an entry that says what is about to be done.
    Intent(Intent),
}

impl Journal {
    pub(super) fn new(token: String, next: Seq) -> Self {
        Self { token, last_seq: next.0.saturating_sub(1), ..Self::default() }
    }

    /// Entries, and how many of them failed or cannot be read.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.entries.len(), self.failing.len())
    }

    /// Whether there is an entry about this instance that is not being settled.
    pub(super) fn has_entry_for(&self, instance: &ContainerName) -> bool {
        self.by_container_name.contains_key(instance)
    }

    /// When the journal wants to be looked at if nothing else happens. `engine`: it answers.
    pub(super) fn next_deadline(&self, engine_available: bool) -> Option<BootInstant> {
        let cleanup = self.orphan_cleanup.next_deadline().filter(|_| engine_available);
        [self.replay.next_deadline(), cleanup, self.retry_at].into_iter().flatten().min()
    }

    /// Settles an entry, which has to carry the token of this process for that.
    fn push_resolution(&self, seq: Seq, writes: &mut Vec<Write>) {
        let entry = self.entries.get(&seq).filter(|_| self.unclaimed.contains(&seq));
        writes.extend(entry.map(|entry| Write::JournalClaim((**entry).clone())));
        writes.push(Write::JournalResolve(seq));
    }

    /// The entry is not being settled.
    fn is_unresolved(&self, seq: Seq) -> bool {
        let instance = self.entries.get(&seq).and_then(|entry| entry.intent.container_name());
        instance.is_some_and(|instance| self.by_container_name.get(instance) == Some(&seq))
    }

    /// Forgets what is known of an entry.
    fn remove_entry(&mut self, seq: Seq) -> Option<Arc<Entry>> {
        let entry = self.entries.remove(&seq)?;
        if let Some(instance) = entry.intent.container_name()
            && self.by_container_name.get(instance) == Some(&seq)
        {
            self.by_container_name.remove(instance);
        }
        self.failing.remove(&seq);
        self.unclaimed.remove(&seq);
        self.replay.remove(seq);
        Some(entry)
    }
}

impl Reconciler {
    // --- writing -------------------------------------------------------------------------------

    /// A new entry; it is shown once it is durable.
    fn append_entry(&mut self, intent: Intent, writes: &mut Vec<Write>) -> Seq {
        self.journal.last_seq += 1;
        let seq = Seq(self.journal.last_seq);
        if let Some(instance) = intent.container_name() {
            self.journal.by_container_name.insert(instance.clone(), seq);
        }
        let token = self.journal.token.clone();
        let at_ms = self.now.wall_ms;
        let entry = Entry { seq, intent, token, at_ms, attempts: 0, error: String::new() };
        writes.push(Write::JournalAppend(entry.clone()));
        self.journal.entries.insert(seq, Arc::new(entry));
        seq
    }

    /// What is done with for this workload, to be settled with the commit that says so.
    pub(super) fn collect_resolutions(&mut self, uid: &Uid, writes: &mut Vec<Write>) -> Vec<Seq> {
        let mut seqs = self.journal.pending_resolutions.remove(uid).unwrap_or_default();
        if let Some(workload) = self.workloads.get_mut(uid) {
            for instance in std::mem::take(&mut workload.resolved_names) {
                seqs.extend(self.journal.by_container_name.remove(&instance));
            }
        }
        seqs.iter().for_each(|&seq| self.journal.push_resolution(seq, writes));
        seqs
    }

    /// The row of a workload, what is settled by it, and what is about to be done.
    pub(super) fn persist_record(
        &mut self,
        uid: &Uid,
        commit_kind: CommitKind,
        intent: Option<Intent>,
    ) -> Option<CommitId> {
        let workload = self.workloads.get_mut(uid)?;
        workload.dirty = false;
        let mut writes = vec![Write::Update(Arc::new(workload.record.clone()))];
        self.store_state.dirty.remove(uid);
        let resolved = self.collect_resolutions(uid, &mut writes);
        let appended = intent.map(|intent| self.append_entry(intent, &mut writes));
        let commit = self.persist(commit_kind, false, writes);
        self.attach_to_commit(
            commit,
            JournalDelta { appended, resolved, ..JournalDelta::default() },
        );
        Some(commit)
    }

    /// Notes what a commit means for the journal.
    pub(super) fn attach_to_commit(&mut self, commit: CommitId, delta: JournalDelta) {
        self.journal.deltas.insert(commit, delta);
    }

    /// Settles what is done with, if no other commit of the workload takes it along: without delay,
    /// because what is in the journal after a crash goes.
    pub(super) fn resolve_finished_entries(&mut self, uid: &Uid) {
        self.schedule_late_create_checks(uid);
        let can_write = self.is_store_writable();
        let Some(workload) = self.workloads.get_mut(uid) else { return };
        workload.resolved_names.retain(|name| self.journal.has_entry_for(name));
        // The end of the row is about to take it along.
        let is_being_deleted =
            workload.record.desired == Desired::Deleted && workload.in_flight.is_some();
        if workload.commit_pending || is_being_deleted || workload.resolved_names.is_empty() {
            return;
        }
        if !can_write {
            // The next write of observations takes it along, if the store writes again.
            workload.dirty = true;
            return;
        }
        self.persist_record(uid, CommitKind::Bookkeeping, None);
    }

    /// A commit ended: what it meant for the journal holds, or does not.
    pub(super) fn on_journal_commit_done(&mut self, commit: CommitId, durable: bool) {
        let Some(delta) = self.journal.deltas.remove(&commit) else { return };
        if durable {
            if let Some(seq) = delta.appended
                && let Some(entry) = self.journal.entries.get(&seq)
            {
                self.effects.push(Effect::PublishEntry(seq, Some(entry.clone())));
            }
            for seq in delta.resolved {
                self.unpublish_entry(seq);
            }
            for seq in delta.claimed {
                self.journal.unclaimed.remove(&seq);
            }
            return;
        }
        if let Some(seq) = delta.appended {
            self.journal.remove_entry(seq);
        }
        self.journal.unclaimed.extend(&delta.claimed);
        for &seq in &delta.resolved {
            self.defer_resolution(seq);
        }
        if !(delta.resolved.is_empty() && delta.claimed.is_empty()) {
            self.journal.retry_at = Some(self.now.instant + self.timing.retry);
        }
    }

    /// The entry is settled with the next write of the row; without one, when it is tried again.
    fn defer_resolution(&mut self, seq: Seq) {
        let uid = self.journal.entries.get(&seq).and_then(|entry| entry.intent.uid()).cloned();
        let Some(uid) = uid else { return };
        if let Some(workload) = self.workloads.get_mut(&uid) {
            workload.dirty = true;
            self.store_state.dirty.insert(uid.clone());
        }
        self.journal.pending_resolutions.entry(uid).or_default().push(seq);
    }

    /// What could not be claimed or settled is tried again; what goes with a row waits for that.
    fn retry_journal(&mut self) {
        if self.journal.retry_at.take_if(|at| *at <= self.now.instant).is_none() {
            return;
        }
        let unclaimed = self.journal.unclaimed.iter().copied();
        let unresolved: Vec<Seq> =
            unclaimed.filter(|seq| self.journal.is_unresolved(*seq)).collect();
        for seq in unresolved {
            self.claim_entries(&[seq]);
        }
        let deleted_uids = self
            .journal
            .pending_resolutions
            .keys()
            .filter(|uid| !self.workloads.contains_key(*uid));
        for uid in deleted_uids.cloned().collect::<Vec<Uid>>() {
            let mut writes = Vec::new();
            let resolved = self.collect_resolutions(&uid, &mut writes);
            let commit = self.persist(CommitKind::Bookkeeping, false, writes);
            self.attach_to_commit(commit, JournalDelta::resolving(resolved));
        }
    }

    fn unpublish_entry(&mut self, seq: Seq) {
        if self.journal.remove_entry(seq).is_some() {
            self.effects.push(Effect::PublishEntry(seq, None));
        }
    }

    fn publish_entry(&mut self, entry: Entry) {
        let entry = Arc::new(entry);
        if !entry.error.is_empty() || matches!(entry.intent, Intent::Unreadable { .. }) {
            self.journal.failing.insert(entry.seq);
        }
        self.journal.entries.insert(entry.seq, entry.clone());
        self.effects.push(Effect::PublishEntry(entry.seq, Some(entry)));
    }

    /// What an entry is about could not be done: said once for each cause. It is tried again.
    pub(super) fn fail_entry(&mut self, instance: &ContainerName, cause: &str) {
        let Some(seq) = self.journal.by_container_name.get(instance).copied() else { return };
        self.journal.replay.unblock(seq);
        let Some(entry) = self.journal.entries.get(&seq).filter(|e| e.error != cause) else {
            return;
        };
        let mut entry = (**entry).clone();
        entry.attempts = entry.attempts.saturating_add(1);
        cause.clone_into(&mut entry.error);
        let kind = entry.intent.kind();
        let text = format!(
            "failed to resolve journal entry {} ({kind} {instance}), will retry: {cause}",
            seq.0
        );
        self.log(Level::Warn, text);
        self.publish_entry(entry);
        if self.is_store_writable() {
            self.claim_entries(&[seq]);
        }
    }

    /// Writes entries as they are now, with the token of this process.
    fn claim_entries(&mut self, seqs: &[Seq]) {
        let Journal { entries, dropping, .. } = &self.journal;
        let seqs = seqs.iter().copied().filter(|seq| !dropping.contains(seq));
        let known = seqs.filter_map(|seq| entries.get(&seq));
        let (claimed, writes): (Vec<Seq>, Vec<Write>) =
            known.map(|entry| (entry.seq, Write::JournalClaim((**entry).clone()))).unzip();
        if !writes.is_empty() {
            let commit = self.persist(CommitKind::Bookkeeping, false, writes);
            self.attach_to_commit(commit, JournalDelta { claimed, ..JournalDelta::default() });
        }
    }

    /// Everything of the journal that is due.
    pub(super) fn run_journal_work(&mut self) {
        self.retry_journal();
        self.run_orphan_cleanup();
        if self.journal.orphan_cleanup.is_empty() {
            self.remove_unused_networks();
        }
        self.check_replay();
    }
}
