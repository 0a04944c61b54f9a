//! Executes a request to change the cluster: validates it against the coordinator's cached copy of
//! the cluster store (the view), and commits it on condition that no other change was committed
//! since. The key `apply/head` identifies the latest committed change.

use super::error::{ClusterError, WriteError};
use super::journal::{self, Operation};
use super::shared::Shared;
use super::trust;
use crate::cluster::store::{ClusterStoreError, StoreResult};
use crate::domain::cluster::coordination::{ApplyHead, JournalEvent, Processing};
use crate::domain::cluster::keys::{Key, REPAIRS_PREFIX, reports_prefix};
use crate::domain::cluster::transaction::{Entry, Transaction, batches, encode};
use crate::domain::coordinator::admission::{
    self, ClusterApply, ClusterRequest, ClusterResponse, ObjectChanges, Proposal, RequestInputs,
};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{NodeName, Token};
use crate::domain::protocol::{Applied, Change, Rejection};
use crate::domain::time::Millis;
use crate::limits;

/// Executes `request`. After a success, reads from this coordinator include its changes.
pub(super) fn execute(
    shared: &Shared,
    request: &ClusterRequest,
) -> Result<ClusterResponse, ClusterError> {
    let plan =
        &mut |view: &ClusterView, inputs: RequestInputs| admission::admit(view, request, inputs);
    let response = match request {
        ClusterRequest::ApproveNodes(_) => commit_in_batches(shared, plan)?,
        _ => commit(shared, plan)?,
    };
    // The request is committed, and the leader does the rest asynchronously. It therefore succeeds
    // even if the waits for the leader below time out.
    match request {
        ClusterRequest::Apply(ClusterApply { dry_run: false, .. }) | ClusterRequest::Run(_) => {
            let is_deployed = |one: &&Applied| {
                matches!(one.change, Change::Created | Change::Replaced | Change::UpdatedInPlace)
            };
            let count = response.workloads.iter().filter(is_deployed).count();
            shared.lock().counters.deploys += count as u64;
        }
        ClusterRequest::RepairNode(_) | ClusterRequest::RepairPool(_) => {
            shared.wait_for(|view| view.entries(REPAIRS_PREFIX).next().is_none());
        }
        ClusterRequest::RotateCa(_)
        | ClusterRequest::RetireCa
        | ClusterRequest::RemoveApiToken(_) => trust::save(shared),
        ClusterRequest::RemoveNode { node, .. } => {
            trust::save(shared);
            delete_reports(shared, node).map_err(|error| {
                let text = format!("failed to delete the reports of node {node}: {error}");
                ClusterError::OutcomeUnknown(text)
            })?;
            shared.wait_for(|view| admission::is_node_removed(view, node));
        }
        _ => {}
    }
    Ok(response)
}

/// Validates a request against the view, and returns its writes. The coordinator is locked during
/// the call.
type Planner<'a> = dyn FnMut(&ClusterView, RequestInputs) -> Result<Proposal, Rejection> + 'a;

/// Validates and commits a request whose writes are independent and have one condition each.
fn commit_in_batches(shared: &Shared, plan: &mut Planner) -> Result<ClusterResponse, ClusterError> {
    let inputs = RequestInputs { now_ms: shared.platform.now().wall_ms, seed: [0; 16] };
    let (_, _, Proposal { expected, writes, response, .. }) = validate(shared, plan, inputs)?;
    let size = limits::CLUSTER_MEMBERSHIP_BATCH;
    for (expected, writes) in expected.chunks(size).zip(writes.chunks(size)) {
        let transaction = Transaction { expected: expected.to_vec(), writes: writes.to_vec() };
        shared.commit(&transaction).map_err(|error| {
            ClusterError::OutcomeUnknown(format!("{error}; repeat the request"))
        })?;
    }
    if !shared.wait_for(|view| !expected.iter().any(|entry| view.holds(entry))) {
        shared.distrust_view();
    }
    Ok(response)
}

/// Validates and commits a request, and repeats both if another change was committed in between.
pub(super) fn commit(shared: &Shared, plan: &mut Planner) -> Result<ClusterResponse, ClusterError> {
    let (now, seed) = (shared.platform.now(), shared.platform.random());
    let inputs = RequestInputs { now_ms: now.wall_ms, seed };
    let deadline = now.instant + Millis(limits::CLUSTER_COMMIT_RETRY_MS);
    let mut failed: Option<(Prepared, Entry)> = None;
    for attempt in 0..limits::CLUSTER_COMMIT_ATTEMPTS {
        // Staging the objects of a large change can take longer than the deadline, so one retry is
        // always allowed.
        if attempt > 1 && shared.now() >= deadline {
            break;
        }
        let (head, previous, proposal) = validate(shared, plan, inputs)?;
        let Proposal { objects, writes, expected, repairs, intent, response } = proposal;
        if objects.is_empty() && writes.is_empty() && repairs.is_empty() {
            return Ok(response);
        }
        // Ask the leader to recompute these nodes' allocations. The commit below changes no object,
        // but once it is in the cached view, so are these repair keys.
        for writes in batches(journal::repairs(shared, repairs)) {
            shared.commit(&Transaction { expected: Vec::new(), writes })?;
        }
        // Staging the same objects again would let small changes starve a large one. If
        // `apply/head` is the same, the previous attempt failed because its journal entry was taken
        // over.
        let reusable =
            failed.take().filter(|(old, tried)| old.objects == objects && *tried != head);
        let prepared = match reusable {
            Some((prepared, _)) => prepared,
            None => Prepared::new(shared, objects, intent, &response)?,
        };
        let next = ApplyHead::after(previous.as_ref(), prepared.apply.clone(), prepared.is_staged);
        let other = Transaction { expected, writes };
        if !prepared.commit(shared, &head, &next, &other)? {
            // `validate` waits only for `apply/head`, so the view may lag behind the other keys.
            if !other.expected.is_empty() {
                let mut conditions = other.expected;
                conditions.push(head.clone());
                shared.wait_for(|view| !conditions.iter().all(|entry| view.holds(entry)));
            }
            failed = Some((prepared, head));
            continue;
        }
        if let Err(error) = prepared.finish(shared) {
            log::warn!("cluster: failed to clean up after a committed change, retrying: {error}");
        }
        if !shared.wait_for(|view| view.apply_head().is_some_and(|at| at.revision >= next.revision))
        {
            shared.distrust_view();
        }
        return Ok(response);
    }
    let text = "failed to commit the change, because other changes keep being committed; try again";
    Err(ClusterError::Rejected(Rejection::Busy(text.to_owned())))
}

/// Waits until the coordinator's cached view has the latest desired state, and validates `request`
/// against it. Even a rejection or "unchanged" must not be based on stale state. Also returns the
/// `apply/head` that the request was validated against.
fn validate(
    shared: &Shared,
    plan: &mut Planner,
    inputs: RequestInputs,
) -> Result<(Entry, Option<ApplyHead>, Proposal), ClusterError> {
    let mut is_current = false;
    for () in shared.polls() {
        let head = shared.get(&Key::ApplyHead)?;
        shared.drain_for_request();
        let state = shared.lock();
        let view = &state.view;
        let decoded = view.apply_head();
        let matches = view.entry(&Key::ApplyHead) == head;
        is_current |= matches;
        if matches && !decoded.as_ref().is_some_and(|head| head.staged) {
            let proposal = plan(view, inputs);
            return Ok((head, decoded, proposal.map_err(ClusterError::Rejected)?));
        }
    }
    if is_current {
        let text = "a large apply is still being finished, and blocks other changes; try again";
        return Err(ClusterError::Rejected(Rejection::Busy(text.to_owned())));
    }
    Err(shared.distrust_view().into())
}

/// A change to the desired state that is ready to commit. Its journal entries, if any, are written.
/// If it exceeds one transaction, its objects are also written, under `staged/`.
struct Prepared<'a> {
    objects: ObjectChanges,
    apply: Token,
    is_staged: bool,
    /// The last object that this apply wrote under `staged/`. The commit fails if it is missing.
    /// Checking this one is enough, because each staged write required the previous one to exist.
    last_staged: Option<Entry>,
    operation: Operation<'a>,
}

impl<'a> Prepared<'a> {
    fn new(
        shared: &'a Shared,
        objects: ObjectChanges,
        intent: Option<JournalEvent>,
        response: &ClusterResponse,
    ) -> Result<Self, WriteError> {
        let apply = shared.platform.token();
        let is_staged = batches(object_writes(&objects)).len() > 1;
        let events =
            if is_staged { staged_events(&apply, response) } else { Vec::from_iter(intent) };
        let operation = Operation::new(shared, &events);
        if !events.is_empty() {
            shared.commit(&operation.open())?;
        }
        let mut last_staged = None;
        if is_staged {
            let counter = Processing { count: objects.len() };
            let counter = Entry::json(&Key::Processing(apply.clone()), &counter);
            let staged = objects.iter().map(|(object, value)| Entry {
                key: Key::Staged(apply.clone(), object.clone()).to_string(),
                value: Some(value.clone().unwrap_or_else(|| encode(&()))),
            });
            let writes = [counter].into_iter().chain(staged);
            let commit = &mut |transaction| shared.commit(&transaction);
            last_staged = journal::commit_in_order(operation.entries(), writes, commit)?;
        }
        Ok(Self { objects, apply, is_staged, last_staged, operation })
    }

    /// Commits the change by setting the key `apply/head` to `next`. Returns false if that key no
    /// longer equals `head`, if another coordinator took over the change's journal entries, or if
    /// the store has lost staged objects. The commit includes the transaction `other`.
    fn commit(
        &self,
        shared: &Shared,
        head: &Entry,
        next: &ApplyHead,
        other: &Transaction,
    ) -> Result<bool, ClusterError> {
        let mut writes = vec![Entry::json(&Key::ApplyHead, next)];
        writes.extend_from_slice(&other.writes);
        if !self.is_staged {
            writes.extend(object_writes(&self.objects));
        }
        let expected = self.operation.entries().iter().chain([head]).chain(&self.last_staged);
        let expected = expected.chain(&other.expected).cloned().collect();
        shared.store.commit(&Transaction { expected, writes }).map_err(|error| match error {
            ClusterStoreError::Unreachable(_) => ClusterError::OutcomeUnknown(error.to_string()),
            _ => error.into(),
        })
    }

    /// Copies the staged objects of a committed change to their final keys, and deletes its journal
    /// entries.
    fn finish(self, shared: &Shared) -> Result<(), WriteError> {
        let entries = self.operation.entries();
        if self.is_staged {
            for entry in entries.iter().rev() {
                journal::finish(shared, entry, &mut |transaction| shared.commit(&transaction))?;
            }
        } else if !entries.is_empty() {
            let writes = self.operation.deletions();
            shared.commit(&Transaction { expected: entries.to_vec(), writes })?;
        }
        self.operation.set_finished();
        Ok(())
    }
}

/// Returns the writes that give `objects` their new values.
fn object_writes(objects: &ObjectChanges) -> impl Iterator<Item = Entry> {
    objects.iter().map(|(object, value)| Entry { key: object.to_string(), value: value.clone() })
}

fn staged_events(apply: &Token, response: &ClusterResponse) -> Vec<JournalEvent> {
    let (counter, apply) = (JournalEvent::CreateProcessing { apply: apply.clone() }, apply.clone());
    let is_kept = |one: &Applied| matches!(one.change, Change::Created | Change::Unchanged);
    if response.workloads.iter().all(is_kept) {
        vec![counter, JournalEvent::CreateWorkload { apply }]
    } else {
        vec![counter, JournalEvent::ReplaceWorkload { apply }]
    }
}

/// Deletes a removed node's heartbeat and reports from the cluster store, unless a device has
/// joined under its name since. The leader then deletes the node's assignments and allocation.
pub(super) fn delete_reports(shared: &Shared, node: &NodeName) -> StoreResult<()> {
    let reports = shared.store.list(&reports_prefix(node))?;
    for writes in batches(reports.iter().map(Entry::deletion)) {
        let expected = vec![Entry::absent(&Key::Member(node.clone()))];
        shared.store.commit(&Transaction { expected, writes })?;
    }
    Ok(())
}
