//! Measures how long each node has been without a heartbeat, for `rescheduleAfter` and
//! `stopAfterDisconnect`.
//!
//! The timers are not stored, and restart whenever the leader may have missed a heartbeat: in a new
//! term, and after it lost the cluster store. A timer can therefore expire late, but never early.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::cluster::assignment::Instance;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::NodeName;
use crate::domain::time::{BootInstant, Millis};

/// The timers of the nodes that have no heartbeat.
#[derive(Debug, Default)]
pub(super) struct DownTimers {
    /// The time of the current round of planning.
    now: BootInstant,
    down_since: BTreeMap<NodeName, BootInstant>,
    /// When a node will have been down long enough to matter for one of its instances.
    deadlines: BTreeSet<(BootInstant, NodeName)>,
    are_most_nodes_down: bool,
}

impl DownTimers {
    /// Stops a node's timer. The next [`Self::update`] starts it again if the node is still down.
    pub fn reset(&mut self, name: &NodeName) {
        self.down_since.remove(name);
    }

    /// Begins a round of planning. Returns the nodes whose instances must be checked again.
    pub fn advance(&mut self, view: &ClusterView, now: BootInstant) -> Vec<NodeName> {
        self.now = now;
        let mut due = Vec::new();
        while self.deadlines.first().is_some_and(|(at, _)| *at <= now) {
            due.extend(self.deadlines.pop_first().map(|(_, name)| name));
        }
        if self.are_most_nodes_down != view.most_nodes_down().is_some() {
            self.are_most_nodes_down = !self.are_most_nodes_down;
            // After a wide outage the nodes return one by one, so the last ones get a full timer.
            due.extend(std::mem::take(&mut self.down_since).into_keys());
        }
        due
    }

    /// Records since when a node has been down, or forgets that if it is connected. For a node that
    /// is down, also computes when its instances count as stopped and when they are rescheduled.
    pub fn update(&mut self, view: &ClusterView, name: &NodeName) {
        let Some(node) = view.nodes().get(name).filter(|node| !node.is_connected()) else {
            return self.reset(name);
        };
        let start = view.grace_until().unwrap_or_default().max(self.now);
        let since = *self.down_since.entry(name.clone()).or_insert(start);
        for instance in node.instances.values() {
            let workload = view.workloads().get(instance.workload());
            let replicas = workload.and_then(|workload| workload.stored.replicas());
            let delays = [instance.stops_within(), replicas.and_then(|it| it.reschedule_after)];
            let deadlines = delays.into_iter().flatten().map(|delay| since + delay);
            self.deadlines
                .extend(deadlines.filter(|at| *at > self.now).map(|at| (at, name.clone())));
        }
    }

    /// Returns when [`Self::advance`] must next be called.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Returns true if a node's replicas with this `rescheduleAfter` must be replaced. While most
    /// nodes are down, the network is the likelier cause, and the rest could not take their load.
    pub fn must_reschedule(&self, name: &NodeName, after: Millis) -> bool {
        !self.are_most_nodes_down && self.is_down_for(name, after)
    }

    /// Returns true if the node has been down long enough to have stopped `instance` by itself.
    pub fn has_stopped(&self, name: &NodeName, instance: &Instance) -> bool {
        instance.stops_within().is_some_and(|bound| self.is_down_for(name, bound))
    }

    fn is_down_for(&self, name: &NodeName, duration: Millis) -> bool {
        self.down_since.get(name).is_some_and(|since| *since + duration <= self.now)
    }
}
