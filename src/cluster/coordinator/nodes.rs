//! A coordinator's support for the sessions of its nodes: it signals changes of their keys, and
//! keeps what must outlast a connection.

use std::collections::{BTreeMap, BTreeSet};

use super::error::NotServing;
use super::handle::Coordinator;
use crate::cluster::Platform;
use crate::cluster::store::ClusterStore;
use crate::domain::cluster::keys::{Key, ObjectKey, assignments_prefix};
use crate::domain::cluster::membership::ClusterSettings;
use crate::domain::cluster::timing::{ClusterTiming, limit_interval};
use crate::domain::cluster::transaction::{Entry, Value};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{NodeName, Token};
use crate::domain::time::{BootInstant, Millis};

/// The nodes whose sessions must tick.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NodeChanges {
    /// The cluster's CAs or settings have changed, or the coordinator has stopped serving.
    All,
    /// The keys of these nodes have changed.
    Nodes(BTreeSet<NodeName>),
}

/// The state that a coordinator keeps for sessions. It has its own lock, which is held only
/// briefly, and may be taken while the coordinator's main lock is held.
#[derive(Default)]
pub(super) struct NodeTracker {
    have_all_changed: bool,
    changed: BTreeSet<NodeName>,
    wake: Option<Box<dyn Fn() + Send + Sync>>,
    records: BTreeMap<NodeName, NodeRecord>,
}

#[derive(Default)]
struct NodeRecord {
    /// When the node's last message arrived, in Unix milliseconds.
    heard_ms: Option<u64>,
    /// When the token bucket that limits the node's writes is full again.
    full_at: BootInstant,
}

impl NodeTracker {
    /// Records which sessions are affected by the `changed` keys of `view`.
    pub fn observe(&mut self, view: &ClusterView, changed: &BTreeSet<Key>) {
        let had_changes = self.has_changes();
        for key in changed {
            match key {
                Key::Authority | Key::Settings => self.have_all_changed = true,
                Key::Member(name) => {
                    self.changed.insert(name.clone());
                    if view.entry(key).value.is_none() {
                        self.records.remove(name);
                    }
                }
                Key::Head(name)
                | Key::Heartbeat(name)
                | Key::Challenge(name)
                | Key::Object(ObjectKey::Node(name)) => {
                    self.changed.insert(name.clone());
                }
                _ => {}
            }
        }
        self.wake_unless(had_changes);
    }

    /// Makes all sessions tick.
    pub fn change_all(&mut self) {
        let had_changes = self.has_changes();
        self.have_all_changed = true;
        self.wake_unless(had_changes);
    }

    fn has_changes(&self) -> bool {
        self.have_all_changed || !self.changed.is_empty()
    }

    fn wake_unless(&self, is_woken: bool) {
        if let Some(wake) = self.wake.as_ref().filter(|_| !is_woken && self.has_changes()) {
            wake();
        }
    }
}

/// One node's keys in the coordinator's copy of the store. The copy may lag, so a change of these
/// only tells a session to read the store.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct NodeSignals {
    pub not_serving: Option<NotServing>,
    pub member: Entry,
    pub head: Entry,
    pub challenge: Entry,
    /// The token of the node's heartbeat.
    pub holder: Option<Token>,
    /// The interval between heartbeats that the settings and the node's workloads call for.
    pub interval: Millis,
    /// The number of the node's assignments and tombstones.
    pub instances: usize,
}

impl Coordinator {
    /// Sets the callback that runs when [`Self::take_node_changes`] has something to return. It
    /// must neither block nor use this coordinator.
    pub fn on_node_changes(&self, wake: Box<dyn Fn() + Send + Sync>) {
        let mut nodes = self.shared.nodes.lock();
        nodes.wake = Some(wake);
        nodes.wake_unless(false);
    }

    /// Returns the nodes whose sessions must tick because of changes since the last call.
    pub fn take_node_changes(&self) -> NodeChanges {
        let mut nodes = self.shared.nodes.lock();
        let changed = std::mem::take(&mut nodes.changed);
        match std::mem::take(&mut nodes.have_all_changed) {
            true => NodeChanges::All,
            false => NodeChanges::Nodes(changed),
        }
    }

    /// Returns when this coordinator process last heard from `node`, in Unix milliseconds. It may
    /// be called inside [`Self::read`].
    pub fn last_heard(&self, node: &NodeName) -> Option<u64> {
        self.shared.nodes.lock().records.get(node)?.heard_ms
    }

    pub(crate) fn record_heard(&self, node: &NodeName) {
        let wall_ms = self.shared.platform.now().wall_ms;
        self.shared.nodes.lock().records.entry(node.clone()).or_default().heard_ms = Some(wall_ms);
    }

    /// Takes `cost` from the token bucket of `node`, which holds `burst`. Both are measured in
    /// refill time. If the bucket is empty, takes nothing and returns when to try again.
    pub(crate) fn charge(
        &self,
        node: &NodeName,
        cost: Millis,
        burst: Millis,
    ) -> Result<(), BootInstant> {
        let (now, mut nodes) = (self.shared.now(), self.shared.nodes.lock());
        let record = nodes.records.entry(node.clone()).or_default();
        if record.full_at > now + burst {
            return Err(record.full_at - burst);
        }
        record.full_at = record.full_at.max(now) + cost;
        Ok(())
    }

    pub(crate) fn node_signals(&self, name: &NodeName) -> NodeSignals {
        let state = self.shared.lock();
        let (view, node) = (&state.view, state.view.nodes().get(name));
        let configured = node
            .and_then(|node| node.settings.as_ref()?.heartbeat)
            .or_else(|| view.get::<ClusterSettings>(&Key::Settings)?.heartbeat)
            .unwrap_or(self.shared.timing.heartbeat);
        let instances = node.into_iter().flat_map(|node| node.instances.values());
        let shortest_stop = instances.filter_map(|it| it.assignment()?.stop_after_disconnect).min();
        NodeSignals {
            not_serving: state.not_serving.clone(),
            member: view.entry(&Key::Member(name.clone())),
            head: view.entry(&Key::Head(name.clone())),
            challenge: view.entry(&Key::Challenge(name.clone())),
            holder: node.and_then(|node| Some(node.heartbeat.as_ref()?.token.clone())),
            interval: limit_interval(configured, shortest_stop),
            instances: node.map_or(0, |node| node.instances.len()),
        }
    }

    /// Returns the node's `assign/{node}/` keys from the coordinator's copy of the store.
    pub(crate) fn cached_assignments(&self, name: &NodeName) -> BTreeMap<String, Value> {
        let (prefix, state) = (assignments_prefix(name), self.shared.lock());
        state.view.entries(&prefix).map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    pub(crate) fn session_store(&self) -> &dyn ClusterStore {
        &*self.shared.store
    }

    pub(crate) fn session_platform(&self) -> &dyn Platform {
        &*self.shared.platform
    }

    pub(crate) fn session_timing(&self) -> &ClusterTiming {
        &self.shared.timing
    }

    pub(crate) fn registered_address(&self) -> &str {
        &self.shared.address
    }
}
