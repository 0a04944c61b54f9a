//! The work of a coordinator while it is the leader: writing the nodes' assignments to the cluster
//! store, and replaying the journals (unfinished operations) of coordinators that have died.
//!
//! Planning from a cached view of the store that lacks the leader's own writes would place an
//! instance twice. So each transaction of a plan replaces [`Key::LeaderWrite`], on condition that
//! it holds the previous value, and the leader plans only when the view shows the latest one. After
//! a failure it overwrites that key, so a transaction whose outcome is unknown either reaches the
//! view first or never takes effect.

use std::collections::BTreeSet;

use super::error::WriteError;
use super::journal::{self, Operation};
use super::leases::Leases;
use super::mirror::MAX_WATCH_LAG;
use super::shared::Shared;
use crate::cluster::store::{ClusterStoreError, StoreResult};
use crate::domain::cluster::coordination::{ApplyHead, JournalEvent};
use crate::domain::cluster::keys::{JOURNALS_PREFIX, Key, SERVICES_PREFIX};
use crate::domain::cluster::transaction::{Entry, Transaction, batches};
use crate::domain::coordinator::leader::{NodePlan, Plan};
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// Maximum number of nodes in one `allocate-workload` journal entry. The entry must stay small,
/// because each of the operation's transactions includes it as a condition.
const NODES_PER_JOURNAL_ENTRY: usize = 256;
/// The retry delay after the leader first fails to write its changes. It doubles with each further
/// failure.
const FIRST_RETRY: Millis = Millis(10);

/// One uninterrupted period of leadership.
pub(super) struct Term {
    /// The condition that the leader's key still holds this term's token.
    fence: Entry,
    /// The last acknowledged value of [`Key::LeaderWrite`]. `None` if a write has failed since.
    last_write: Option<Entry>,
    written_at: BootInstant,
    takeover_at: BootInstant,
    /// The leader does no work before this time, because its previous attempt failed.
    retry_at: BootInstant,
    retry_delay: Millis,
}

impl Term {
    pub fn new(fence: Entry) -> Self {
        let (last_write, written_at, takeover_at, retry_at) = Default::default();
        Self { fence, last_write, written_at, takeover_at, retry_at, retry_delay: FIRST_RETRY }
    }

    /// Does the leader's work that is due, and returns when to call again. Fails only if the store
    /// is unreachable; other failures do not keep the coordinator from serving reads.
    pub fn tick(&mut self, shared: &Shared, leases: &mut Leases) -> StoreResult<BootInstant> {
        if shared.now() < self.retry_at {
            return Ok(self.retry_at);
        }
        let error = match self.work(shared, leases) {
            Ok(deadline) => return Ok(deadline),
            Err(error) => error,
        };
        self.last_write = None;
        self.retry_at = shared.now() + self.retry_delay;
        self.retry_delay = Millis(2 * self.retry_delay.0).min(shared.timing.max_retry);
        match error {
            WriteError::Store(error @ ClusterStoreError::Unreachable(_)) => return Err(error),
            WriteError::Conflict => log::debug!("cluster: recomputing assignments: {error}"),
            _ => log::warn!("cluster: the leader failed to write its changes, retrying: {error}"),
        }
        Ok(self.retry_at)
    }

    fn work(&mut self, shared: &Shared, leases: &mut Leases) -> Result<BootInstant, WriteError> {
        if self.last_write.is_none() {
            let written = self.write(shared, leases, Transaction::default());
            if written == Err(WriteError::Conflict) {
                leases.lose_leadership(shared);
            }
            written?;
            shared.drain();
        }
        let seen = shared.lock().view.entry(&Key::LeaderWrite);
        if self.last_write != Some(seen) {
            if shared.now() < self.written_at + MAX_WATCH_LAG {
                return Ok(self.written_at + MAX_WATCH_LAG);
            }
            shared.reopen_watch();
            return Err(WriteError::TimedOut);
        }
        let deadline = self.execute_plan(shared, leases)?;
        self.retry_delay = FIRST_RETRY;
        if shared.now() >= self.takeover_at {
            self.takeover_at = shared.now() + shared.timing.takeover;
            self.take_over(shared, leases)?;
            for writes in batches(journal::settle_orphans(shared)?) {
                log::warn!("cluster: cleaning up after a large apply that has no journal entry");
                self.write(shared, leases, Transaction { expected: Vec::new(), writes })?;
            }
        }
        Ok(deadline.map_or(self.takeover_at, |deadline| deadline.min(self.takeover_at)))
    }

    /// Commits a transaction on condition that this coordinator is still the leader and that its
    /// previous write is the latest. First updates the cached view and renews the leases, so that a
    /// long series of writes delays neither.
    fn write(
        &mut self,
        shared: &Shared,
        leases: &mut Leases,
        mut transaction: Transaction,
    ) -> Result<(), WriteError> {
        shared.drain();
        leases.renew(shared)?;
        let next = Entry::json(&Key::LeaderWrite, &shared.platform.token());
        transaction.expected.extend(self.last_write.take().into_iter().chain([self.fence.clone()]));
        transaction.writes.push(next.clone());
        shared.commit(&transaction)?;
        (self.last_write, self.written_at) = (Some(next), shared.now());
        Ok(())
    }

    /// Computes the changes to the nodes' assignments and writes them to the cluster store. Returns
    /// when to plan again even if nothing changes.
    fn execute_plan(
        &mut self,
        shared: &Shared,
        leases: &mut Leases,
    ) -> Result<Option<BootInstant>, WriteError> {
        let (Plan { rollouts, nodes, last_seen, mut objects, deadline }, head, previous) = {
            let state = &mut *shared.lock();
            let (Some(leader), view) = (&mut state.leader, &state.view) else { return Ok(None) };
            let plan = leader.plan(view, shared.platform.now(), &mut || shared.platform.random());
            (plan, view.entry(&Key::ApplyHead), view.apply_head())
        };
        for writes in batches(rollouts) {
            self.write(shared, leases, Transaction { expected: Vec::new(), writes })?;
        }
        for nodes in nodes.chunks(NODES_PER_JOURNAL_ENTRY) {
            self.write_nodes(shared, leases, nodes)?;
        }
        for writes in batches(last_seen) {
            self.write(shared, leases, Transaction { expected: Vec::new(), writes })?;
        }
        if !objects.is_empty() {
            let next = ApplyHead::after(previous.as_ref(), shared.platform.token(), false);
            objects.push(Entry::json(&Key::ApplyHead, &next));
            self.write(shared, leases, Transaction { expected: vec![head], writes: objects })?;
        }
        Ok(deadline)
    }

    /// Writes the planned keys of some nodes. Adds a journal entry if their instances change in
    /// more than one transaction, so that an interrupted write is repaired.
    fn write_nodes(
        &mut self,
        shared: &Shared,
        leases: &mut Leases,
        plans: &[NodePlan],
    ) -> Result<(), WriteError> {
        let mut transactions = pack(plans);
        let changed = plans.iter().filter(|plan| plan.changes_instances);
        let nodes: Vec<_> = changed.map(|plan| plan.node.clone()).collect();
        let is_journaled = transactions.len() > 1 && !nodes.is_empty();
        let event = is_journaled.then_some(JournalEvent::AllocateWorkload { nodes });
        let operation = Operation::new(shared, event.as_slice());
        if is_journaled {
            self.write(shared, leases, operation.open())?;
        }
        if let Some(last) = transactions.last_mut() {
            last.writes.extend(operation.deletions());
        }
        for mut transaction in transactions {
            transaction.expected.extend_from_slice(operation.entries());
            self.write(shared, leases, transaction)?;
        }
        operation.set_finished();
        Ok(())
    }

    /// Replays the journals of unfinished operations of coordinators that are no longer registered.
    fn take_over(&self, shared: &Shared, leases: &mut Leases) -> StoreResult<()> {
        // A coordinator registers before it writes journal entries, so read the journals first.
        // Otherwise a coordinator that has just started could look dead.
        let mut addresses = BTreeSet::new();
        for (key, _) in shared.lock().view.entries(JOURNALS_PREFIX) {
            if let Some(Key::Journal(address, _)) = Key::parse(key) {
                addresses.insert(address);
            }
        }
        let services = shared.store.list(SERVICES_PREFIX)?;
        // The leader itself is registered, so an empty list of coordinators cannot be trusted.
        if services.is_empty() {
            return Ok(());
        }
        for address in addresses {
            let key = Key::Service(address.clone()).to_string();
            if services.iter().all(|service| service.key != key)
                && journal::replay(shared, leases, &address, Some(&self.fence))? > Some(0)
            {
                log::warn!("cluster: replayed the journal of unregistered coordinator {address}");
                shared.lock().counters.takeovers += 1;
            }
        }
        Ok(())
    }
}

/// Puts the writes of `plans`, in order, into as few transactions as possible. An eighth of each
/// transaction is left for the leader's conditions and its journal entry.
fn pack(plans: &[NodePlan]) -> Vec<Transaction> {
    let mut packed: Vec<Transaction> = Vec::new();
    let (mut count, mut bytes) = (0, 0);
    for plan in plans {
        for writes in batches(plan.writes.iter().cloned()) {
            let own_count = plan.expected.len() + writes.len();
            let own_bytes: usize = plan.expected.iter().chain(&writes).map(Entry::size_bytes).sum();
            (count, bytes) = (count + own_count, bytes + own_bytes);
            match packed.last_mut() {
                Some(last)
                    if count <= limits::CLUSTER_TRANSACTION_OPERATIONS / 8 * 7
                        && bytes <= limits::CLUSTER_TRANSACTION_BYTES / 8 * 7 =>
                {
                    last.expected.extend_from_slice(&plan.expected);
                    last.writes.extend(writes);
                }
                _ => {
                    (count, bytes) = (own_count, own_bytes);
                    packed.push(Transaction { expected: plan.expected.clone(), writes });
                }
            }
        }
    }
    packed
}
