//! Maintains the write-ahead journal. An entry is made durable before the risky engine operation it
//! describes, and is deleted in the same commit as the record change that resolves it.
//!
//! Entries left by an earlier agent process are replayed at startup. Each entry names one
//! container, which is removed unless the workload's record says that it owns the container.
//! `OrphanCleanup` removes the containers that belong to no workload.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use crate::domain::ids::{CommitId, ContainerId, ContainerName, Uid};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::commit::Write;
use crate::domain::protocol::effect::Effect;
use crate::domain::record::Desired;
use crate::domain::record::journal_entry::{Entry, Intent, Seq};
use crate::domain::state::Cx;
use crate::domain::status::node::JournalCounts;
use crate::domain::time::BootInstant;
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
    /// The journal entry for each container name, until the commit that resolves it is sent.
    by_container_name: HashMap<ContainerName, Seq>,
    /// The journal changes contained in each commit that is in flight.
    deltas: BTreeMap<CommitId, JournalDelta>,
    /// Journal entries to resolve with each workload's next commit, because an earlier attempt to
    /// resolve them failed.
    pending_resolutions: BTreeMap<Uid, Vec<Seq>>,
    /// Journal entries whose stored copy may be out of date or may still carry the token of an
    /// earlier agent process.
    unclaimed: BTreeSet<Seq>,
    /// Journal entries that are being dropped at the user's request. No further writes are made for
    /// them.
    dropping: BTreeSet<Seq>,
    /// When to retry failed claims, and failed resolutions that no workload record will carry.
    retry_at: Option<BootInstant>,
    replay: Replay,
    orphan_cleanup: OrphanCleanup,
    /// Containers of this store that no record knows, each with the time it was first listed.
    orphan_candidates: BTreeMap<ContainerId, BootInstant>,
}

/// The journal changes contained in one commit.
#[derive(Debug, Default)]
struct JournalDelta {
    appended: Option<Seq>,
    resolved: Vec<Seq>,
    claimed: Vec<Seq>,
}

impl JournalDelta {
    /// Returns the delta of a commit that resolves the given journal entries.
    fn resolving(resolved: Vec<Seq>) -> Self {
        Self { resolved, ..Self::default() }
    }
}

/// The data that must be durable before an engine operation is sent.
#[derive(Debug)]
pub(crate) enum WriteAhead {
    /// No write is needed, because the operation's effect can be observed again after a crash.
    Nothing,
    /// The workload's record.
    Record,
    /// The workload's record, and a journal entry that describes the operation.
    Intent(Intent),
}

impl Journal {
    pub fn new(token: String, next: Seq) -> Self {
        Self { token, last_seq: next.0.saturating_sub(1), ..Self::default() }
    }

    /// Returns the number of journal entries, and how many of them failed or cannot be read.
    pub fn counts(&self) -> JournalCounts {
        JournalCounts { entries: self.entries.len(), failing: self.failing.len() }
    }

    /// Returns true if there is a journal entry for this container name that is not already being
    /// resolved.
    pub fn has_entry_for(&self, instance: &ContainerName) -> bool {
        self.by_container_name.contains_key(instance)
    }

    /// Returns the journal's next timer. Orphan cleanup timers count only if `engine_available` is
    /// true.
    pub fn next_deadline(&self, engine_available: bool) -> Option<BootInstant> {
        let cleanup = self.orphan_cleanup.next_deadline().filter(|_| engine_available);
        [self.replay.next_deadline(), cleanup, self.retry_at].into_iter().flatten().min()
    }

    /// Appends the writes that resolve a journal entry. The entry is claimed first if necessary,
    /// because only the process whose token it carries may resolve it.
    fn push_resolution(&self, seq: Seq, writes: &mut Vec<Write>) {
        let entry = self.entries.get(&seq).filter(|_| self.unclaimed.contains(&seq));
        writes.extend(entry.map(|entry| Write::JournalClaim((**entry).clone())));
        writes.push(Write::JournalResolve(seq));
    }

    /// Returns true if the journal entry exists and is not being resolved.
    fn is_unresolved(&self, seq: Seq) -> bool {
        let instance = self.entries.get(&seq).and_then(|entry| entry.intent.container_name());
        instance.is_some_and(|instance| self.by_container_name.get(instance) == Some(&seq))
    }

    /// Removes a journal entry from memory and from all indexes.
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

    /// Creates a journal entry and adds its write to `writes`. The entry is published once it is
    /// durable.
    fn append_entry(&mut self, cx: &mut Cx, intent: Intent, writes: &mut Vec<Write>) -> Seq {
        self.last_seq += 1;
        let seq = Seq(self.last_seq);
        if let Some(container_name) = intent.container_name() {
            self.by_container_name.insert(container_name.clone(), seq);
        }
        let token = self.token.clone();
        let at_ms = cx.env.now.wall_ms;
        let entry = Entry { seq, intent, token, at_ms, attempts: 0, error: String::new() };
        writes.push(Write::JournalAppend(entry.clone()));
        self.entries.insert(seq, Arc::new(entry));
        seq
    }

    /// Adds to `writes` the resolutions of the workload's finished journal entries, so that they
    /// are committed together with its record. Returns their sequence numbers.
    fn collect_resolutions(&mut self, cx: &mut Cx, uid: &Uid, writes: &mut Vec<Write>) -> Vec<Seq> {
        let mut seqs = self.pending_resolutions.remove(uid).unwrap_or_default();
        if let Some(workload) = cx.workloads.get_mut(uid) {
            for container_name in workload.take_resolved_names() {
                seqs.extend(self.by_container_name.remove(&container_name));
            }
        }
        seqs.iter().for_each(|&seq| self.push_resolution(seq, writes));
        seqs
    }

    /// Commits the records of the given workloads, the journal resolutions that follow from them, and a
    /// new journal entry for `intent` if one is given.
    pub(crate) fn commit_records<'a>(
        &'a mut self,
        cx: &'a mut Cx,
        kind: CommitKind,
        uids: impl IntoIterator<Item = &'a Uid>,
        intent: Option<Intent>,
    ) -> CommitId {
        let (mut writes, mut delta) = (Vec::new(), JournalDelta::default());
        for uid in uids {
            let Some(workload) = cx.workloads.get_mut(uid) else { continue };

            writes.push(Write::Update(workload.begin_write()));
            cx.store.cancel_flush(uid);
            delta.resolved.extend(self.collect_resolutions(cx, uid, &mut writes));
        }
        delta.appended = intent.map(|intent| self.append_entry(cx, intent, &mut writes));
        self.commit_with_delta(cx, kind, writes, delta)
    }

    /// Commits the deletion of a workload's record, and resolves its finished journal entries.
    pub(crate) fn commit_deletion(&mut self, cx: &mut Cx, uid: &Uid) -> CommitId {
        cx.store.cancel_flush(uid);
        let mut writes = vec![Write::Delete(uid.clone())];
        let delta = JournalDelta::resolving(self.collect_resolutions(cx, uid, &mut writes));
        self.commit_with_delta(cx, CommitKind::DeleteRecord(uid.clone()), writes, delta)
    }

    /// Sends a commit and remembers its journal changes, so that they can be applied or undone when it
    /// finishes.
    fn commit_with_delta(
        &mut self,
        cx: &mut Cx,
        kind: CommitKind,
        writes: Vec<Write>,
        delta: JournalDelta,
    ) -> CommitId {
        let commit = cx.commit(kind, writes);
        self.deltas.insert(commit, delta);
        commit
    }

    /// Resolves the workload's finished journal entries, unless another commit is about to do so.
    /// This is not delayed, because a container that is still in the journal after a crash gets
    /// removed.
    pub(crate) fn resolve_finished_entries(&mut self, cx: &mut Cx, uid: &Uid) {
        self.schedule_late_create_checks(cx, uid);
        let can_write = !cx.store.is_failing();
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        let has_resolved = workload.retain_resolved_names(|name| self.has_entry_for(name));
        // The commit that deletes the workload's record is about to resolve its entries too.
        let is_being_deleted = workload.record().desired == Desired::Deleted && workload.is_busy();
        if workload.has_pending_commit() || is_being_deleted || !has_resolved {
            return;
        }
        if !can_write {
            // The next flush of the workload's record resolves the entries, once the store
            // recovers.
            workload.mark_dirty();
            return;
        }
        self.commit_records(cx, CommitKind::Bookkeeping, [uid], None);
    }

    /// Applies the journal changes of a finished commit if it is durable. Otherwise undoes them or
    /// schedules a retry.
    pub(crate) fn on_committed(&mut self, cx: &mut Cx, commit: CommitId, durable: bool) {
        let Some(delta) = self.deltas.remove(&commit) else { return };
        if durable {
            if let Some(seq) = delta.appended
                && let Some(entry) = self.entries.get(&seq)
            {
                cx.out.emit(Effect::PublishEntry(seq, Some(entry.clone())));
            }
            for seq in delta.resolved {
                self.unpublish_entry(cx, seq);
            }
            for seq in delta.claimed {
                self.unclaimed.remove(&seq);
            }
            return;
        }
        if let Some(seq) = delta.appended {
            self.remove_entry(seq);
        }
        self.unclaimed.extend(&delta.claimed);
        for &seq in &delta.resolved {
            self.defer_resolution(cx, seq);
        }
        if !(delta.resolved.is_empty() && delta.claimed.is_empty()) {
            self.retry_at = Some(cx.retry_at());
        }
    }

    /// Defers resolving a journal entry to the next write of its workload's record, or to the
    /// journal's next retry if the workload is gone.
    fn defer_resolution(&mut self, cx: &mut Cx, seq: Seq) {
        let uid = self.entries.get(&seq).and_then(|entry| entry.intent.uid()).cloned();
        let Some(uid) = uid else { return };
        cx.rewrite_record(&uid);
        self.pending_resolutions.entry(uid).or_default().push(seq);
    }

    /// Retries the journal claims and resolutions that failed. Resolutions for a workload that
    /// still exists wait for the next write of its record instead.
    pub(crate) fn retry_failed_writes(&mut self, cx: &mut Cx) {
        if self.retry_at.take_if(|at| *at <= cx.now()).is_none() {
            return;
        }
        let unclaimed = self.unclaimed.iter().copied();
        let unresolved: Vec<Seq> = unclaimed.filter(|seq| self.is_unresolved(*seq)).collect();
        for seq in unresolved {
            self.claim_entries(cx, &[seq]);
        }
        let deleted_uids =
            self.pending_resolutions.keys().filter(|uid| !cx.workloads.contains(*uid));
        for uid in deleted_uids.cloned().collect::<Vec<Uid>>() {
            let mut writes = Vec::new();
            let resolved = self.collect_resolutions(cx, &uid, &mut writes);
            self.commit_with_delta(
                cx,
                CommitKind::Bookkeeping,
                writes,
                JournalDelta::resolving(resolved),
            );
        }
    }

    fn unpublish_entry(&mut self, cx: &mut Cx, seq: Seq) {
        if self.remove_entry(seq).is_some() {
            cx.out.emit(Effect::PublishEntry(seq, None));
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
    pub(crate) fn fail_entry(&mut self, cx: &mut Cx, container_name: &ContainerName, cause: &str) {
        let Some(seq) = self.by_container_name.get(container_name).copied() else { return };
        self.replay.unblock(seq);
        let Some(entry) = self.entries.get(&seq).filter(|e| e.error != cause) else {
            return;
        };
        let mut entry = (**entry).clone();
        entry.attempts = entry.attempts.saturating_add(1);
        cause.clone_into(&mut entry.error);
        let kind = entry.intent.kind();
        let text = format!(
            "failed to resolve journal entry {} ({kind} {container_name}), will retry: {cause}",
            seq.0
        );
        cx.out.warn(text);
        self.publish_entry(cx, entry);
        if !cx.store.is_failing() {
            self.claim_entries(cx, &[seq]);
        }
    }

    /// Rewrites the given journal entries in the store with their current contents and this
    /// process's token.
    fn claim_entries(&mut self, cx: &mut Cx, seqs: &[Seq]) {
        let Self { entries, dropping, .. } = &*self;
        let seqs = seqs.iter().copied().filter(|seq| !dropping.contains(seq));
        let known = seqs.filter_map(|seq| entries.get(&seq));
        let (claimed, writes): (Vec<Seq>, Vec<Write>) =
            known.map(|entry| (entry.seq, Write::JournalClaim((**entry).clone()))).unzip();
        if !writes.is_empty() {
            self.commit_with_delta(
                cx,
                CommitKind::Bookkeeping,
                writes,
                JournalDelta { claimed, ..JournalDelta::default() },
            );
        }
    }
}
