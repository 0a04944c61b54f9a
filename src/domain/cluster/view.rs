//! A coordinator's in-memory copy of the cluster store. Decisions and API reads are based on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::assignment::{Allocation, Head, Instance};
use super::coordination::{ApplyHead, Holder, Meta, Processing};
use super::desired::{ClusterRegistry, ClusterWorkload, NodeSettings, ParsedWorkload};
use super::keys::{Key, ObjectKey, staged_prefix};
use super::report::{Heartbeat, InstanceReport, NodeReport};
use super::transaction::{Entry, Value};
use crate::domain::ids::{DnsLabel, InstanceId, NodeName, Token, WorkloadKey};
use crate::domain::spec::WorkloadManifest;
use crate::limits;

/// Parses [`WorkloadManifest::json`].
pub type ManifestParser = fn(&str) -> Result<WorkloadManifest, String>;

/// The decoded contents of the cluster store. The desired state contains committed applies only.
/// A value that cannot be decoded is left out, so a missing item never means that it was removed.
#[derive(Clone, Debug)]
pub struct ClusterView {
    parse: ManifestParser,
    /// The stored values of all keys except those that nodes write.
    raw: BTreeMap<String, Value>,
    workloads: BTreeMap<WorkloadKey, ParsedWorkload>,
    registries: BTreeMap<DnsLabel, ClusterRegistry>,
    nodes: BTreeMap<NodeName, NodeView>,
}

/// Everything that the cluster store holds about one node.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NodeView {
    /// The operator's settings, if there are any.
    pub settings: Option<NodeSettings>,
    /// The commit point of the node's assignments.
    pub head: Option<Head>,
    /// The node's assignments and tombstones.
    pub instances: BTreeMap<InstanceId, Instance>,
    /// The allocation that the leader last stored.
    pub allocation: Option<Allocation>,
    /// The node's heartbeat, until it expires.
    pub heartbeat: Option<Heartbeat>,
    /// The node's description of itself, if it has ever connected.
    pub report: Option<NodeReport>,
    /// The node's reports about its instances.
    pub instance_reports: BTreeMap<InstanceId, InstanceReport>,
}

impl ClusterView {
    /// Creates the view of an empty store.
    pub fn new(parse: ManifestParser) -> Self {
        let (raw, workloads, registries, nodes) = Default::default();
        Self { parse, raw, workloads, registries, nodes }
    }

    /// Applies a list of the store, or changes from its watch. Returns the keys whose decoded value
    /// may have changed.
    pub fn update(&mut self, entries: impl IntoIterator<Item = Entry>) -> BTreeSet<Key> {
        let mut changed = BTreeSet::new();
        let mut objects: BTreeSet<ObjectKey> = BTreeSet::new();
        for Entry { key: text, value } in entries {
            let Some(key) = Key::parse(&text) else { continue };
            if let Key::Object(object) | Key::Staged(_, object) = &key {
                objects.insert(object.clone());
            }
            self.update_node(&key, value.as_ref());
            if !matches!(key, Key::Heartbeat(_) | Key::NodeReport(_) | Key::InstanceReport(..)) {
                set(&mut self.raw, text, value);
            }
            changed.insert(key);
        }
        if changed.contains(&Key::ApplyHead) {
            objects.extend(self.entries("staged/").filter_map(|(key, _)| match Key::parse(key)? {
                Key::Staged(_, object) => Some(object),
                _ => None,
            }));
        }
        let staged = self.apply_head().filter(|head| head.staged).map(|head| head.apply);
        for object in objects {
            self.update_object(&object, staged.as_ref());
            changed.insert(Key::Object(object));
        }
        changed
    }

    fn update_object(&mut self, object: &ObjectKey, staged: Option<&Token>) {
        let staged =
            staged.and_then(|apply| self.raw.get(&format!("{}{object}", staged_prefix(apply))));
        let value = staged.or_else(|| self.raw.get(&object.to_string())).cloned();
        match object {
            ObjectKey::Workload(key) => {
                let stored: Option<ClusterWorkload> = decode(value.as_ref());
                if stored.as_ref() != self.workloads.get(key).map(|known| &known.stored) {
                    let parsed = stored.and_then(|stored| {
                        let manifest = Arc::new((self.parse)(&stored.manifest).ok()?);
                        Some(ParsedWorkload { stored, manifest })
                    });
                    set(&mut self.workloads, key.clone(), parsed);
                }
            }
            ObjectKey::Registry(name) => {
                set(&mut self.registries, name.clone(), decode(value.as_ref()));
            }
            ObjectKey::Node(name) => {
                self.edit_node(name, |node| node.settings = decode(value.as_ref()));
            }
        }
    }

    fn update_node(&mut self, key: &Key, value: Option<&Value>) {
        let report = value.filter(|value| value.len() <= limits::CLUSTER_REPORT_BYTES);
        match key {
            Key::Head(name) => self.edit_node(name, |node| node.head = decode(value)),
            Key::Instance(name, id) => {
                self.edit_node(name, |node| set(&mut node.instances, id.clone(), decode(value)));
            }
            Key::Allocation(name) => self.edit_node(name, |node| node.allocation = decode(value)),
            Key::Heartbeat(name) => self.edit_node(name, |node| node.heartbeat = decode(report)),
            Key::NodeReport(name) => self.edit_node(name, |node| node.report = decode(report)),
            Key::InstanceReport(name, id) => self.edit_node(name, |node| {
                let reports = &mut node.instance_reports;
                if reports.len() < limits::CLUSTER_REPORTS_PER_NODE || reports.contains_key(id) {
                    set(reports, id.clone(), decode(report));
                }
            }),
            _ => {}
        }
    }

    fn edit_node(&mut self, name: &NodeName, edit: impl FnOnce(&mut NodeView)) {
        let node = self.nodes.entry(name.clone()).or_default();
        edit(node);
        if *node == NodeView::default() {
            self.nodes.remove(name);
        }
    }

    /// Returns the cluster's workloads, including those that are being removed.
    pub fn workloads(&self) -> &BTreeMap<WorkloadKey, ParsedWorkload> {
        &self.workloads
    }

    /// Returns the cluster's image registries.
    pub fn registries(&self) -> &BTreeMap<DnsLabel, ClusterRegistry> {
        &self.registries
    }

    /// Returns every node that has settings, assignments or reports.
    pub fn nodes(&self) -> &BTreeMap<NodeName, NodeView> {
        &self.nodes
    }

    /// Returns the cluster's identity, or `None` if the store is empty.
    pub fn meta(&self) -> Option<Meta> {
        self.get(&Key::Meta)
    }

    /// Returns the commit point of the desired state, or `None` before the first apply.
    pub fn apply_head(&self) -> Option<ApplyHead> {
        self.get(&Key::ApplyHead)
    }

    /// Returns the current leader, if there is one.
    pub fn leader(&self) -> Option<Holder> {
        self.get(&Key::Leader)
    }

    /// Returns the number of objects that staged applies are currently writing.
    pub fn objects_in_flight(&self) -> usize {
        let counters = self.entries("processing/").filter_map(|(_, value)| decode(Some(value)));
        counters.map(|counter: Processing| counter.count).fold(0, usize::saturating_add)
    }

    /// Decodes the value of a key that coordinators write.
    pub fn get<T: DeserializeOwned>(&self, key: &Key) -> Option<T> {
        decode(self.raw.get(&key.to_string()))
    }

    /// Returns the stored entry of a key that coordinators write, as a transaction's condition.
    pub fn entry(&self, key: &Key) -> Entry {
        let key = key.to_string();
        Entry { value: self.raw.get(&key).cloned(), key }
    }

    /// Returns the stored entries that coordinators wrote under `prefix`, sorted by key.
    pub fn entries(&self, prefix: &str) -> impl Iterator<Item = (&String, &Value)> {
        let from = self.raw.range(prefix.to_owned()..);
        from.take_while(move |(key, _)| key.starts_with(prefix))
    }
}

fn decode<T: DeserializeOwned>(value: Option<&Value>) -> Option<T> {
    serde_json::from_slice::<Option<T>>(value?).ok()?
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
