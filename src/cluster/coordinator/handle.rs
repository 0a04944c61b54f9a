//! The interface through which API threads read and change the cluster.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, bounded};

use super::commit;
use super::error::{ClusterError, NotServing};
use super::halt;
use super::journal;
use super::shared::{Counters, Shared};
use crate::cluster::backup::Backup;
use crate::cluster::store::ClusterStoreError;
use crate::domain::cluster::desired::ClusterDocuments;
use crate::domain::cluster::keys::{JOURNALS_PREFIX, Key, SERVICES_PREFIX};
use crate::domain::coordinator::admission::{self, ClusterRequest, ClusterResponse};
use crate::domain::coordinator::events::ClusterEvent;
use crate::domain::coordinator::status::ClusterCondition;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::Token;
use crate::domain::time::Now;

/// A handle to a running coordinator. Clones refer to the same one.
#[derive(Clone)]
pub struct Coordinator {
    pub(super) shared: Arc<Shared>,
}

/// The state of a coordinator. While it is not serving, the fields that describe the cluster have
/// their last known values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoordinatorStatus {
    /// The address under which the coordinator registers.
    pub address: String,
    /// Why the coordinator serves no requests, or `None` if it does.
    pub not_serving: Option<NotServing>,
    /// True if this coordinator is the leader.
    pub is_leader: bool,
    /// The cluster's random ID.
    pub cluster: Option<Token>,
    /// The address of the leader, if there is one.
    pub leader: Option<String>,
    /// The addresses of all registered coordinators.
    pub coordinators: Vec<String>,
    /// The number of entries in all coordinators' journals of unfinished operations.
    pub journal_entries: usize,
    /// The number of objects being written by deploys that are too large for one transaction.
    pub objects_in_flight: usize,
    /// This coordinator's metric counters since its process started.
    pub counters: Counters,
}

/// A guard for a request in progress. The coordinator's shutdown waits for it to be dropped.
pub(super) struct InFlight<'a>(&'a Shared);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.lock().requests_in_flight -= 1;
    }
}

impl Coordinator {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Calls `read` with the coordinator's copy of the cluster store. The coordinator is locked
    /// meanwhile, so `read` must neither block nor use this handle.
    pub fn read<T>(&self, read: impl FnOnce(&ClusterView) -> T) -> Result<T, NotServing> {
        self.shared.drain_for_request();
        let state = self.shared.lock();
        state.not_serving.clone().map_or_else(|| Ok(read(&state.view)), Err)
    }

    /// Validates and commits a change, with blocking calls to the store. Later reads show it.
    pub fn execute(&self, request: ClusterRequest) -> Result<ClusterResponse, ClusterError> {
        let _in_flight = self.begin_request()?;
        commit::execute(&self.shared, &request)
    }

    /// Deletes entry `seq` from the journal of the coordinator `address` without replaying it.
    pub fn drop_journal_entry(&self, address: String, seq: u64) -> Result<(), ClusterError> {
        let _in_flight = self.begin_request()?;
        journal::discard(&self.shared, address, seq)
    }

    /// Returns the time on the clocks that the coordinator's copy of the cluster store refers to.
    pub fn now(&self) -> Now {
        self.shared.platform.now()
    }

    /// Returns the coordinator's state, from memory.
    pub fn status(&self) -> CoordinatorStatus {
        let state = self.shared.lock();
        let services = state.view.entries(SERVICES_PREFIX);
        let coordinators = services.filter_map(|(key, _)| match Key::parse(key)? {
            Key::Service(address) => Some(address),
            _ => None,
        });
        CoordinatorStatus {
            address: self.shared.address.clone(),
            not_serving: state.not_serving.clone(),
            is_leader: state.leader.is_some(),
            cluster: state.view.meta().map(|meta| meta.cluster),
            leader: state.view.leader().map(|leader| leader.address),
            coordinators: coordinators.collect(),
            journal_entries: state.view.entries(JOURNALS_PREFIX).count(),
            objects_in_flight: state.view.objects_in_flight(),
            counters: state.counters,
        }
    }

    /// Returns the condition of a cluster store that has rejected a write, until it accepts one.
    /// The coordinator may serve reads meanwhile. This may be called inside [`Self::read`].
    pub fn store_condition(&self) -> Option<ClusterCondition> {
        let cause = self.shared.write_error.lock().as_ref().map(ClusterStoreError::to_string);
        cause.map(ClusterCondition::WritesRejected)
    }

    /// Returns the retained events whose number is higher than `since`. If there are none, waits
    /// up to `timeout` for one.
    pub fn events(&self, since: u64, timeout: Duration) -> Vec<ClusterEvent> {
        let (changed, mut state) = (&self.shared.view_changed, self.shared.lock());
        changed.wait_while_for(&mut state, |state| state.events.last_seq() <= since, timeout);
        state.events.since(since)
    }

    /// Returns a new channel that becomes ready when the cluster has changed, or this coordinator
    /// has started or stopped leading or serving. The channel may also become ready without a
    /// change. Drop the channel to unsubscribe.
    pub fn subscribe(&self) -> Receiver<()> {
        let (sender, changes) = bounded(1);
        let mut state = self.shared.lock();
        // Only a send detects a dropped channel. Without one, closed API streams would accumulate.
        state.notify_subscribers();
        state.subscribers.push(sender);
        changes
    }

    /// Returns the number of the latest event, or 0 if there is none. Each coordinator process
    /// counts its own events.
    pub fn last_event(&self) -> u64 {
        self.shared.lock().events.last_seq()
    }

    /// Reads a backup from the cluster store. With `is_final`, first stops all coordinators of that
    /// store for good.
    pub fn backup(&self, is_final: bool) -> Result<Backup, ClusterError> {
        halt::backup(&self.shared, is_final)
    }

    /// Returns the manifests that recreate the cluster's desired state in an empty store.
    pub fn export(&self) -> Result<ClusterDocuments, NotServing> {
        self.read(admission::export)
    }

    pub(super) fn begin_request(&self) -> Result<InFlight<'_>, NotServing> {
        let mut state = self.shared.lock();
        if let Some(reason) = &state.not_serving {
            return Err(reason.clone());
        }
        state.requests_in_flight += 1;
        Ok(InFlight(&self.shared))
    }
}
