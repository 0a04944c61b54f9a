//! Tracks the state of each workload that has dependents on other nodes. The state combines those of
//! all instances, so they are counted, and a node's report updates only that node's share.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::Leader;
use crate::domain::cluster::assignment::RemoteDependency;
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::coordinator::dependencies;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{NodeName, WorkloadKey};

/// The state of a remote dependency, and the nodes to plan again when that state changes.
#[derive(Debug, Default)]
pub(super) struct Subscription {
    state: Option<RemoteDependency>,
    subscribers: BTreeSet<NodeName>,
    /// The states of the dependency's instances on each node.
    instances: BTreeMap<NodeName, Vec<RemoteDependency>>,
    /// The number of `instances` in each state.
    counts: BTreeMap<RemoteDependency, usize>,
    /// The nodes whose entry in `instances` may be out of date.
    changed: BTreeSet<NodeName>,
}

impl Subscription {
    fn mark_all_changed(&mut self, view: &ClusterView, key: &WorkloadKey) {
        self.changed.extend(view.instances_of(key).map(|placed| placed.node_name.clone()));
    }

    /// Recomputes the dependency's state. If it has changed, ends all subscriptions and returns
    /// their nodes.
    pub fn refresh(&mut self, view: &ClusterView, key: &WorkloadKey) -> BTreeSet<NodeName> {
        for node in mem::take(&mut self.changed) {
            for old in self.instances.remove(&node).unwrap_or_default() {
                let count = self.counts.remove(&old).filter(|count| *count > 1);
                self.counts.extend(count.map(|count| (old, count - 1)));
            }
            let states = dependencies::instance_states(view, key, &node);
            states.iter().for_each(|new| *self.counts.entry(new.clone()).or_default() += 1);
            self.instances.extend((!states.is_empty()).then_some((node, states)));
        }
        let exists = view.workloads().contains_key(key);
        let state = exists.then(|| dependencies::remote_state(self.counts.keys()));
        match mem::replace(&mut self.state, state) == self.state {
            true => BTreeSet::new(),
            false => mem::take(&mut self.subscribers),
        }
    }

    /// Returns true if a node's keys depend on this state.
    pub fn has_subscribers(&self) -> bool {
        !self.subscribers.is_empty()
    }
}

impl Leader {
    /// Returns the state of a remote dependency, and has `node` planned again when it changes.
    pub(super) fn subscribe(
        &mut self,
        view: &ClusterView,
        node: &NodeName,
        key: &WorkloadKey,
    ) -> Option<RemoteDependency> {
        let subscription = self.remote.entry(key.clone()).or_insert_with(|| {
            let mut subscription = Subscription::default();
            subscription.mark_all_changed(view, key);
            subscription.refresh(view, key);
            subscription
        });
        subscription.subscribers.insert(node.clone());
        subscription.state.clone()
    }

    /// Marks the instances of remote dependencies whose state a changed key can affect. Must be
    /// called before `hosted` forgets the instances that a node has lost.
    pub(super) fn observe_dependencies(&mut self, view: &ClusterView, key: &Key) {
        match key {
            Key::Object(ObjectKey::Workload(key)) | Key::Revision(key, _) | Key::Batch(key) => {
                if let Some(subscription) = self.remote.get_mut(key) {
                    subscription.mark_all_changed(view, key);
                }
            }
            Key::Object(ObjectKey::Node(name))
            | Key::Member(name)
            | Key::LastSeen(name)
            | Key::Head(name)
            | Key::Instance(name, _)
            | Key::Heartbeat(name)
            | Key::NodeReport(name)
            | Key::InstanceReport(name, _) => {
                let node = view.nodes().get(name);
                let added = match key {
                    Key::Instance(_, id) => node.and_then(|node| node.instances.get(id)),
                    _ => None,
                };
                let hosted = self.hosted.get(name).into_iter().flatten();
                for workload in hosted.chain(added.map(|instance| instance.workload())) {
                    if let Some(subscription) = self.remote.get_mut(workload) {
                        subscription.changed.insert(name.clone());
                    }
                }
            }
            _ => {}
        }
    }
}
