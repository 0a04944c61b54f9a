//! Maintains the write-ahead journal. An entry is made durable before the risky engine operation it
//! describes, and is deleted in the same commit as the record change that resolves it.
//!
//! Entries left by an earlier agent process are replayed at startup. Each entry names one
//! container, which is removed unless the workload's record says that it owns the container.
//! `OrphanCleanup` removes the containers that belong to no workload.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;
use std::sync::Arc;

use crate::domain::ids::{CommitId, ContainerId, ContainerName, Uid};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::{Effect, Write};
use crate::domain::record::{Desired, Entry, Intent, Seq};
use crate::domain::state::Cx;
use crate::domain::status::JournalCounts;
use crate::domain::time::BootInstant;
use crate::domain::workload::Workload;
use orphans::OrphanCleanup;
use replay::Replay;

mod orphans;
mod replay;
mod requests;

/// The reconciler's in-memory view of the write-ahead journal.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// The token that identifies this agent process as the owner of a journal entry.
    token: String,
    /// The highest journal sequence number ever used.
    last_seq: u64,
    /// All journal entries that are durable or being committed.
    entries: BTreeMap<Seq, Arc<Entry>>,
    /// The journal entries that failed or cannot be read.
    failing: BTreeSet<Seq>,
    /// Maps each container name to its write-ahead journal entry. A mapping is removed when the
    /// commit that deletes the entry is sent.
    by_container_name: HashMap<ContainerName, Seq>,
    /// The journal changes contained in each commit that is in flight.
    in_flight: BTreeMap<CommitId, Transaction>,
    /// Finished journal entries to delete with each workload's next commit, because an earlier
    /// attempt to delete them failed.
    pending_resolutions: BTreeMap<Uid, Vec<Seq>>,
    /// Journal entries whose stored copy may be out of date, or may still name an earlier agent
    /// process as its owner.
    unclaimed: BTreeSet<Seq>,
    /// Journal entries that are being dropped at the user's request. No further writes are made for
    /// them.
    dropping: BTreeSet<Seq>,
    /// When to retry the failed store writes that take ownership of an earlier agent process's
    /// journal entries, or delete the finished entries of removed workloads.
    retry_at: Option<BootInstant>,
    replay: Replay,
    orphan_cleanup: OrphanCleanup,
    /// This agent's containers that appear in no workload record, each with the time it was first
    /// listed.
    orphan_candidates: BTreeMap<ContainerId, BootInstant>,
}

/// The writes of one commit, and the journal entries that they affect.
#[derive(Debug, Default)]
struct Transaction {
    writes: Vec<Write>,
    appended: Option<Seq>,
    resolved: Vec<Seq>,
    claimed: Vec<Seq>,
}

/// The data that must be durable before an engine operation is sent.
#[derive(Debug)]
pub(crate) enum WriteAhead {
    /// Nothing has to be stored before the engine operation, because its effect can be observed
    /// again after a crash.
    Nothing,
    /// The workload's record must be stored before the engine operation is sent.
    Record,
    /// The workload's record and a journal entry that describes the engine operation must be stored
    /// before the operation is sent.
    Intent(Intent),
}

impl WriteAhead {
    /// Requires the workload's record to be stored before the engine operation if `is_needed` is
    /// true, and no write otherwise.
    pub fn record_if(is_needed: bool) -> Self {
        if is_needed { Self::Record } else { Self::Nothing }
    }
}

impl Journal {
    pub fn new(token: String, next: Seq) -> Self {
        Self { token, last_seq: next.0.saturating_sub(1), ..Self::default() }
    }

    /// Returns the number of journal entries, and how many of them failed or cannot be read.
    pub fn counts(&self) -> JournalCounts {
        JournalCounts { entries: self.entries.len(), failing: self.failing.len() }
    }

    /// Returns true if the write-ahead journal has an entry for this container name that is not
    /// already being deleted as finished.
    pub fn has_entry_for(&self, name: &ContainerName) -> bool {
        self.by_container_name.contains_key(name)
    }

    /// Returns when the write-ahead journal next has work to do. Timers for removing orphaned
    /// containers count only if `engine_available` is true.
    pub fn next_deadline(&self, engine_available: bool) -> Option<BootInstant> {
        let cleanup = self.orphan_cleanup.next_deadline().filter(|_| engine_available);
        [self.replay.next_deadline(), cleanup, self.retry_at].into_iter().flatten().min()
    }

    /// Adds the store writes that delete a finished journal entry. Only the agent process that owns
    /// an entry may delete it, so this process first takes ownership of an entry left by an earlier
    /// process.
    fn resolve(&self, transaction: &mut Transaction, seq: Seq) {
        let entry = self.entries.get(&seq).filter(|_| self.unclaimed.contains(&seq));
        transaction.writes.extend(entry.map(|entry| Write::JournalClaim((**entry).clone())));
        transaction.writes.push(Write::JournalResolve(seq));
        transaction.resolved.push(seq);
    }

    fn container_name(&self, seq: Seq) -> Option<&ContainerName> {
        self.entries.get(&seq)?.intent.container_name()
    }

    /// Returns true if the journal entry exists and is not already being deleted as finished.
    fn is_unresolved(&self, seq: Seq) -> bool {
        self.container_name(seq).and_then(|name| self.by_container_name.get(name)) == Some(&seq)
    }

    /// Removes a journal entry from memory and from all indexes.
    fn remove_entry(&mut self, seq: Seq) -> Option<Arc<Entry>> {
        let is_unresolved = self.is_unresolved(seq);
        let entry = self.entries.remove(&seq)?;
        if let Some(name) = entry.intent.container_name().filter(|_| is_unresolved) {
            self.by_container_name.remove(name);
        }
        self.failing.remove(&seq);
        self.unclaimed.remove(&seq);
        self.replay.unblock(seq);
        self.replay.unresolved.remove(&seq);
        Some(entry)
    }

    /// Removes a journal entry that was deleted from the store, and returns it.
    fn unpublish_entry(&mut self, cx: &mut Cx, seq: Seq) -> Option<Arc<Entry>> {
        self.remove_entry(seq).inspect(|_| cx.out.emit(Effect::PublishEntry(seq, None)))
    }

    /// Adds the deletion of the workload's finished journal entries to `transaction`, so that it is
    /// committed together with the workload's record.
    fn resolve_for(&mut self, cx: &mut Cx, transaction: &mut Transaction, uid: &Uid) {
        let mut seqs = self.pending_resolutions.remove(uid).unwrap_or_default();
        let names = cx.workloads.get_mut(uid).into_iter().flat_map(Workload::take_resolved_names);
        seqs.extend(names.filter_map(|name| self.by_container_name.remove(&name)));
        seqs.into_iter().for_each(|seq| self.resolve(transaction, seq));
    }

    /// Commits the records of the given workloads, the deletion of their finished journal entries,
    /// and a new journal entry for the planned operation `intent`, if any. The new entry becomes
    /// visible in the API once it is durable.
    pub fn commit_records<'a>(
        &mut self,
        cx: &mut Cx,
        kind: CommitKind,
        uids: impl IntoIterator<Item = &'a Uid>,
        intent: Option<Intent>,
    ) -> CommitId {
        let mut transaction = Transaction::default();
        for uid in uids {
            let Some(workload) = cx.workloads.get_mut(uid) else { continue };
            transaction.writes.push(Write::Update(workload.begin_write()));
            cx.store.cancel_flush(uid);
            self.resolve_for(cx, &mut transaction, uid);
        }
        if let Some(intent) = intent {
            self.last_seq += 1;
            let (seq, token, at_ms) = (Seq(self.last_seq), self.token.clone(), cx.env.now.wall_ms);
            self.by_container_name.extend(intent.container_name().map(|name| (name.clone(), seq)));
            let entry = Entry { seq, intent, token, at_ms, attempts: 0, error: String::new() };
            transaction.writes.push(Write::JournalAppend(entry.clone()));
            transaction.appended = Some(seq);
            self.entries.insert(seq, Arc::new(entry));
        }
        self.commit(cx, kind, transaction)
    }

    /// Commits the deletion of a workload's record and of its finished journal entries.
    pub fn commit_deletion(&mut self, cx: &mut Cx, uid: &Uid) -> CommitId {
        cx.store.cancel_flush(uid);
        let mut transaction = Transaction::default();
        transaction.writes.push(Write::Delete(uid.clone()));
        self.resolve_for(cx, &mut transaction, uid);
        self.commit(cx, CommitKind::DeleteRecord(uid.clone()), transaction)
    }

    /// Sends a transaction and remembers its journal changes, so that they can be applied or undone
    /// when it finishes.
    fn commit(&mut self, cx: &mut Cx, kind: CommitKind, mut transaction: Transaction) -> CommitId {
        let commit = cx.commit(kind, mem::take(&mut transaction.writes));
        self.in_flight.insert(commit, transaction);
        commit
    }

    /// Deletes the workload's finished journal entries, unless another commit is about to delete
    /// them. The deletion must not be delayed, because after a crash the agent removes containers
    /// that the journal still lists.
    pub fn resolve_finished_entries(&mut self, cx: &mut Cx, uid: &Uid) {
        for name in
            cx.workloads.get_mut(uid).map(Workload::take_names_to_recheck).unwrap_or_default()
        {
            self.schedule_late_create_check(cx, name);
        }
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        let has_resolved = workload.retain_resolved_names(|name| self.has_entry_for(name));
        // The commit that deletes the workload's record is about to delete its finished journal
        // entries too.
        let is_being_deleted = workload.record().desired == Desired::Deleted && workload.is_busy();
        if workload.has_pending_commit() || is_being_deleted || !has_resolved {
            return;
        }
        if cx.store.is_failing() {
            // Once the store recovers, the next write of the workload's record also deletes its
            // finished journal entries.
            return workload.mark_dirty();
        }
        self.commit_records(cx, CommitKind::Bookkeeping, [uid], None);
    }

    /// Applies the journal changes of a finished commit if it is durable. Otherwise undoes them or
    /// schedules a retry.
    pub fn on_committed(&mut self, cx: &mut Cx, commit: CommitId, durable: bool) {
        let Some(changes) = self.in_flight.remove(&commit) else { return };
        if durable {
            if let Some(entry) = changes.appended.and_then(|seq| self.entries.get(&seq)) {
                cx.out.emit(Effect::PublishEntry(entry.seq, Some(entry.clone())));
            }
            for seq in changes.resolved {
                self.unpublish_entry(cx, seq);
            }
            for seq in changes.claimed {
                self.unclaimed.remove(&seq);
            }
            return;
        }
        if let Some(seq) = changes.appended {
            self.remove_entry(seq);
        }
        self.unclaimed.extend(&changes.claimed);
        for &seq in &changes.resolved {
            self.defer_resolution(cx, seq);
        }
        if !(changes.resolved.is_empty() && changes.claimed.is_empty()) {
            self.retry_at = Some(cx.retry_at());
        }
    }

    /// Defers deleting a finished journal entry to the next write of its workload's record, or to
    /// the journal's next retry if the workload is gone.
    fn defer_resolution(&mut self, cx: &mut Cx, seq: Seq) {
        let uid = self.entries.get(&seq).and_then(|entry| entry.intent.uid()).cloned();
        let Some(uid) = uid else { return };
        cx.rewrite_record(&uid);
        self.pending_resolutions.entry(uid).or_default().push(seq);
    }

    /// Retries the failed writes that take over journal entries from an earlier agent process or
    /// delete finished ones. Deletions for a workload that still exists wait for the next write of
    /// its record instead.
    pub fn retry_failed_writes(&mut self, cx: &mut Cx) {
        if self.retry_at.take_if(|at| *at <= cx.now()).is_none() {
            return;
        }
        let unclaimed = self.unclaimed.iter().copied();
        let unresolved: Vec<Seq> = unclaimed.filter(|seq| self.is_unresolved(*seq)).collect();
        for seq in unresolved {
            self.claim_entries(cx, &[seq]);
        }
        let deleted = self.pending_resolutions.keys().filter(|uid| !cx.workloads.contains(uid));
        for uid in deleted.cloned().collect::<Vec<Uid>>() {
            let mut transaction = Transaction::default();
            self.resolve_for(cx, &mut transaction, &uid);
            self.commit(cx, CommitKind::Bookkeeping, transaction);
        }
    }

    fn publish_entry(&mut self, cx: &mut Cx, entry: Entry) {
        let entry = Arc::new(entry);
        if !entry.error.is_empty() || matches!(entry.intent, Intent::Unreadable { .. }) {
            self.failing.insert(entry.seq);
        }
        self.entries.insert(entry.seq, entry.clone());
        cx.out.emit(Effect::PublishEntry(entry.seq, Some(entry)));
    }

    /// Records that the operation of a container's journal entry failed and will be retried. Each
    /// distinct error is logged once.
    pub fn fail_entry(&mut self, cx: &mut Cx, name: &ContainerName, cause: &str) {
        let Some(seq) = self.by_container_name.get(name).copied() else { return };
        self.replay.unblock(seq);
        let Some(entry) = self.entries.get(&seq).filter(|entry| entry.error != cause) else {
            return;
        };
        let mut entry = (**entry).clone();
        entry.attempts = entry.attempts.saturating_add(1);
        cause.clone_into(&mut entry.error);
        let (number, kind) = (seq.0, entry.intent.kind());
        let text = format!("failed to resolve journal entry {number} ({kind} {name}), will retry");
        cx.out.warn(format!("{text}: {cause}"));
        self.publish_entry(cx, entry);
        if !cx.store.is_failing() {
            self.claim_entries(cx, &[seq]);
        }
    }

    /// Rewrites the given journal entries in the store with their current contents, and with this
    /// agent process as their owner.
    fn claim_entries(&mut self, cx: &mut Cx, seqs: &[Seq]) {
        let mut transaction = Transaction::default();
        let seqs = seqs.iter().filter(|seq| !self.dropping.contains(seq));
        for entry in seqs.filter_map(|seq| self.entries.get(seq)) {
            transaction.claimed.push(entry.seq);
            transaction.writes.push(Write::JournalClaim((**entry).clone()));
        }
        if !transaction.writes.is_empty() {
            self.commit(cx, CommitKind::Bookkeeping, transaction);
        }
    }
}
