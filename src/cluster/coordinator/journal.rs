//! A coordinator's journal: a write-ahead log, in the cluster store, of operations that take more
//! than one transaction. Replaying an entry finishes or discards its interrupted operation.
//!
//! Every write of an operation is conditional on its journal entry, and the last one deletes the
//! entry. A replay first gives the entry a new owner, so no write of the previous owner can take
//! effect afterward, however long it was delayed.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;

use super::error::{ClusterError, WriteError};
use super::leases::{Leases, acquire_for_address};
use super::shared::Shared;
use crate::cluster::store::{ClusterStoreError, StoreResult};
use crate::domain::cluster::coordination::{ApplyHead, JournalEntry, JournalEvent};
use crate::domain::cluster::desired::ClusterWorkload;
use crate::domain::cluster::keys::{
    JOURNALS_PREFIX, Key, ObjectKey, journal_prefix, staged_prefix,
};
use crate::domain::cluster::transaction::{Entry, Transaction, batches};
use crate::domain::ids::{NodeName, Token, Uid, WorkloadKey};
use crate::domain::protocol::Rejection;
use crate::domain::time::Millis;
use crate::limits;

/// A multi-transaction operation that this coordinator is running, with its journal entries. If it
/// is dropped before [`Self::set_finished`], the coordinator's loop replays the entries.
pub(super) struct Operation<'a> {
    shared: &'a Shared,
    entries: Vec<Entry>,
    is_finished: bool,
}

impl<'a> Operation<'a> {
    /// Reserves a journal entry for each event, without writing it.
    pub fn new(shared: &'a Shared, events: &[JournalEvent]) -> Self {
        let (owner, mut state) = (shared.platform.token(), shared.lock());
        let prefix = journal_prefix(&shared.address);
        let last = state.view.entries(&prefix).last().and_then(|(key, _)| Key::parse(key));
        if let Some(Key::Journal(_, seq)) = last {
            state.last_seq = state.last_seq.max(seq);
        }
        let mut entries = Vec::new();
        for event in events.iter().cloned() {
            state.last_seq = state.last_seq.wrapping_add(1);
            let key = Key::Journal(shared.address.clone(), state.last_seq);
            state.active_entries.insert(key.to_string());
            entries.push(Entry::json(
                &key,
                &JournalEntry { owner: owner.clone(), event, error: None },
            ));
        }
        Self { shared, entries, is_finished: events.is_empty() }
    }

    /// Returns the operation's journal entries. Each of its transactions must be conditional on
    /// them.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns the transaction that writes the operation's journal entries.
    pub fn open(&self) -> Transaction {
        Transaction { expected: self.deletions(), writes: self.entries.clone() }
    }

    /// Returns the writes that delete the operation's journal entries.
    pub fn deletions(&self) -> Vec<Entry> {
        self.entries.iter().map(Entry::deletion).collect()
    }

    /// Records that the operation's journal entries have been deleted, so they need no replay.
    pub fn set_finished(mut self) {
        self.is_finished = true;
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        for entry in &self.entries {
            state.active_entries.remove(&entry.key);
        }
        if !self.is_finished {
            state.needs_replay = true;
            self.shared.wake();
        }
    }
}

/// Replays the journal of the coordinator with `address`, in order. Entries that fail are logged
/// and kept. Returns the number of finished entries, or `None` if another coordinator holds the
/// journal's lock. Every write is also conditional on `leader_fence`.
pub(super) fn replay(
    shared: &Shared,
    leases: &mut Leases,
    address: &str,
    leader_fence: Option<&Entry>,
) -> StoreResult<Option<usize>> {
    let (key, ttl) = (Key::ReplayLock(address.to_owned()), shared.timing.replay_lock_ttl);
    let Some(mut lock) = acquire_for_address(shared, &key, ttl)? else { return Ok(None) };
    let mut finished = 0;
    for entry in shared.store.list(&journal_prefix(address))? {
        if shared.lock().active_entries.contains(&entry.key) {
            continue;
        }
        let deadline = shared.now() + Millis(limits::CLUSTER_REPLAY_TIMEOUT_MS);
        let mut commit = |mut transaction: Transaction| {
            if shared.now() > deadline {
                return Err(WriteError::TimedOut);
            }
            shared.drain();
            leases.renew(shared)?;
            lock.renew(&*shared.store, &*shared.platform)?;
            transaction.expected.extend(leader_fence.cloned().into_iter().chain([lock.fence()]));
            shared.commit(&transaction)
        };
        match claim_and_finish(shared, &entry, &mut commit) {
            Ok(()) => {
                finished += 1;
                log::info!("cluster: replayed journal entry {}", entry.key);
            }
            Err(WriteError::Store(error @ ClusterStoreError::Unreachable(_))) => return Err(error),
            Err(error) => {
                log::warn!(
                    "cluster: failed to replay journal entry {}, will retry: {error}",
                    entry.key
                );
            }
        }
    }
    lock.release(&*shared.store)?;
    Ok(Some(finished))
}

/// Commits one transaction of a journaled operation.
pub(super) type Commit<'a> = dyn FnMut(Transaction) -> Result<(), WriteError> + 'a;

fn claim_and_finish(shared: &Shared, entry: &Entry, commit: &mut Commit) -> Result<(), WriteError> {
    let Some(stored) = decode::<JournalEntry>(entry)? else { return Ok(()) };
    let (Some(key), owner) = (Key::parse(&entry.key), shared.platform.token()) else {
        return Err(WriteError::Unreadable(entry.key.clone()));
    };
    let owned = JournalEntry { owner, ..stored };
    let claimed = Entry::json(&key, &owned);
    commit(Transaction { expected: vec![entry.clone()], writes: vec![claimed.clone()] })?;
    let result = finish(shared, &claimed, commit);
    // Other failures are not the entry's fault, and end by themselves.
    if let Err(
        error @ (WriteError::Unreadable(_) | WriteError::Store(ClusterStoreError::Rejected(_))),
    ) = &result
    {
        let failed = Entry::json(&key, &JournalEntry { error: Some(error.to_string()), ..owned });
        // If this write fails too, the next replay repeats it.
        let _ = commit(Transaction { expected: vec![claimed], writes: vec![failed] });
    }
    result
}

/// Deletes a journal entry without replaying it. That fences off its operation, and the leader
/// still finishes or discards a large apply, see [`settle_orphans`].
pub(super) fn discard(shared: &Shared, address: String, seq: u64) -> Result<(), ClusterError> {
    let key = Key::Journal(address, seq);
    let entry = shared.get(&key)?;
    if entry.value.is_none() {
        let text = format!("journal entry {seq} not found: it has finished, or never existed");
        return Err(ClusterError::Rejected(Rejection::NotFound(text)));
    }
    match shared.commit(&Transaction { writes: vec![entry.deletion()], expected: vec![entry] }) {
        Ok(()) => {}
        Err(WriteError::Store(ClusterStoreError::Unreachable(cause))) => {
            return Err(ClusterError::OutcomeUnknown(cause));
        }
        Err(error) => return Err(error.into()),
    }
    log::warn!("cluster: dropped journal entry {key} on request");
    shared.wait_for(|view| view.entry(&key).value.is_none());
    Ok(())
}

/// Finishes or discards the operation of a journal entry that the caller owns, and deletes the
/// entry. It is safe to interrupt this and to repeat it.
pub(super) fn finish(
    shared: &Shared,
    entry: &Entry,
    commit: &mut Commit,
) -> Result<(), WriteError> {
    let Some(JournalEntry { event, .. }) = decode(entry)? else { return Ok(()) };
    let unconditional = |writes| Transaction { expected: Vec::new(), writes };
    let Transaction { mut expected, mut writes } = match event {
        JournalEvent::CreateWorkload { apply } | JournalEvent::ReplaceWorkload { apply } => {
            settle_staged(shared, &apply)?
        }
        JournalEvent::CreateProcessing { apply } => {
            unconditional(vec![Entry::absent(&Key::Processing(apply))])
        }
        JournalEvent::AllocateWorkload { nodes } => unconditional(repairs(shared, nodes)),
        JournalEvent::ReallocWorkload { workload } => {
            unconditional(repairs(shared, nodes_of(shared, &workload)))
        }
        JournalEvent::CreateLambda { workload, uid } => mark_for_removal(shared, workload, &uid)?,
    };
    expected.push(entry.clone());
    writes.push(entry.deletion());
    commit_in_order(&expected, writes, commit).map(drop)
}

/// Commits `writes` in as many transactions as they need, and returns the last write to a `staged/`
/// key. Each transaction is conditional on `expected` and on the last such write before it.
///
/// The journal entry alone is not enough: a backup from the middle of the operation contains it, so
/// after a restore the remaining writes would succeed although earlier ones are lost.
pub(super) fn commit_in_order(
    expected: &[Entry],
    writes: impl IntoIterator<Item = Entry>,
    commit: &mut Commit,
) -> Result<Option<Entry>, WriteError> {
    let mut last_staged = None;
    for writes in batches(writes) {
        let expected = expected.iter().chain(&last_staged).cloned().collect();
        let staged =
            writes.iter().rfind(|write| matches!(Key::parse(&write.key), Some(Key::Staged(..))));
        last_staged = staged.cloned().or(last_staged);
        commit(Transaction { expected, writes })?;
    }
    Ok(last_staged)
}

/// Returns the writes that finish or discard the large applies whose journal entries the cluster
/// store has lost. Only the leader may make these writes, because no journal entry fences them.
pub(super) fn settle_orphans(shared: &Shared) -> Result<Vec<Entry>, WriteError> {
    let mut applies = BTreeSet::new();
    {
        let view = &shared.lock().view;
        applies.extend(view.apply_head().filter(|head| head.staged).map(|head| head.apply));
        for (key, _) in view.entries("staged/").chain(view.entries("processing/")) {
            if let Some(Key::Staged(apply, _) | Key::Processing(apply)) = Key::parse(key) {
                applies.insert(apply);
            }
        }
    }
    if applies.is_empty() {
        return Ok(Vec::new());
    }
    // An apply writes its journal entries before its other keys, so read the journals last.
    // Otherwise an apply that has just started could look orphaned.
    for entry in shared.store.list(JOURNALS_PREFIX)? {
        // Decode untyped JSON, so that an entry of a later bargee version also keeps its keys.
        let json: serde_json::Value = decode(&entry).ok().flatten().unwrap_or_default();
        if let Some(apply) = json["apply"].as_str() {
            applies.remove(&Token::new(apply));
        }
    }
    let mut writes = Vec::new();
    for apply in applies {
        writes.extend(settle_staged(shared, &apply)?.writes);
        let counter = shared.get(&Key::Processing(apply))?;
        writes.extend(counter.value.is_some().then(|| counter.deletion()));
    }
    Ok(writes)
}

/// Returns the writes that delete the temporary `staged/` objects of a large apply. If the apply
/// was committed, each object is first copied to its final key, on condition that the store still
/// has that commit. The result may exceed the limits of one transaction.
fn settle_staged(shared: &Shared, apply: &Token) -> Result<Transaction, WriteError> {
    let stored_head = shared.get(&Key::ApplyHead)?;
    let head: Option<ApplyHead> = decode(&stored_head)?;
    let committed = head.filter(|head| head.apply == *apply && head.staged);
    let expected = Vec::from_iter(committed.is_some().then_some(stored_head));
    let (prefix, mut writes) = (staged_prefix(apply), Vec::new());
    for staged in shared.store.list(&prefix)? {
        if let Some(key) = staged.key.strip_prefix(&prefix).filter(|_| committed.is_some()) {
            let value = staged.value.clone().filter(|value| **value != *b"null");
            writes.push(Entry { key: key.to_owned(), value });
        }
        writes.push(staged.deletion());
    }
    let copied = committed.map(|head| ApplyHead { staged: false, ..head });
    writes.extend(copied.map(|head| Entry::json(&Key::ApplyHead, &head)));
    Ok(Transaction { expected, writes })
}

/// Returns the writes that ask the leader to recompute the CPU and memory allocated on `nodes`.
pub(super) fn repairs(shared: &Shared, nodes: Vec<NodeName>) -> Vec<Entry> {
    let token = shared.platform.token();
    nodes.into_iter().map(|node| Entry::json(&Key::Repair(node), &token)).collect()
}

fn nodes_of(shared: &Shared, workload: &WorkloadKey) -> Vec<NodeName> {
    let state = shared.lock();
    let nodes = state.view.nodes().iter();
    let nodes = nodes.filter(|(_, node)| node.instances.values().any(|i| i.workload() == workload));
    nodes.map(|(name, _)| name.clone()).collect()
}

/// Returns the transaction that has the leader remove a `bargee run` job after its exit, because
/// the job's client may never have learned of it. The transaction is empty if there is no such job.
fn mark_for_removal(
    shared: &Shared,
    workload: WorkloadKey,
    uid: &Uid,
) -> Result<Transaction, WriteError> {
    let head = shared.get(&Key::ApplyHead)?;
    let previous: Option<ApplyHead> = decode(&head)?;
    if previous.as_ref().is_some_and(|head| head.staged) {
        return Err(WriteError::Conflict);
    }
    let key = Key::Object(ObjectKey::Workload(workload));
    let job: Option<ClusterWorkload> = decode(&shared.get(&key)?)?;
    let Some(mut job) = job.filter(|job| job.uid == *uid) else { return Ok(Default::default()) };
    job.one_off.iter_mut().for_each(|one_off| one_off.abandoned = true);
    let next = ApplyHead::after(previous.as_ref(), shared.platform.token(), false);
    let writes = vec![Entry::json(&key, &job), Entry::json(&Key::ApplyHead, &next)];
    Ok(Transaction { expected: vec![head], writes })
}

/// Decodes an entry's value. Returns `None` only if the key is absent.
fn decode<T: DeserializeOwned>(entry: &Entry) -> Result<Option<T>, WriteError> {
    let decoded = entry.value.as_ref().map(|value| serde_json::from_slice(value)).transpose();
    decoded.map_err(|_| WriteError::Unreadable(entry.key.clone()))
}
