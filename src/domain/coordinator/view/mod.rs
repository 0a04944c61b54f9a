//! A coordinator's in-memory copy of the cluster store. Decisions and API reads are based on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::de::DeserializeOwned;

use crate::domain::cluster::assignment::{Assignment, Head, digest};
use crate::domain::cluster::coordination::{ApplyHead, Halt, Holder, Meta, Processing};
use crate::domain::cluster::desired::{
    ClusterRegistry, ClusterWorkload, MemberChange, ParsedWorkload, Placement,
};
use crate::domain::cluster::keys::{Key, ObjectKey, assignments_prefix, staged_prefix};
use crate::domain::cluster::secret::{self, ClusterSecret};
use crate::domain::cluster::transaction::{Entry, Value};
use crate::domain::ids::{DnsLabel, InstanceId, NodeName, Token, WorkloadKey};
use crate::domain::spec::{Dependency, SecretKey, WorkloadManifest};
use crate::domain::time::BootInstant;
use crate::limits;

mod interner;
mod membership;
mod node;
mod rollout;
#[cfg(test)]
mod tests;
mod visits;

use interner::InstanceInterner;
pub use node::{NodeState, NodeView, PlacedInstance};
pub use rollout::{RolloutView, Strategy};
pub use visits::Nodes;
#[cfg(feature = "testkit")]
pub use visits::take_visits;
use visits::visit;

/// Parses [`WorkloadManifest::json`].
pub type ManifestParser = fn(&str) -> Result<WorkloadManifest, String>;

/// The decoded contents of the cluster store. The desired state contains committed applies only.
/// A value that cannot be decoded is left out, so a missing item never means that it was removed.
#[derive(Clone, Debug)]
pub struct ClusterView {
    parse: ManifestParser,
    /// The stored values of all keys except the nodes' heartbeats and reports.
    raw: BTreeMap<String, Value>,
    workloads: BTreeMap<WorkloadKey, ParsedWorkload>,
    /// The unfinished rollouts.
    rollouts: BTreeMap<WorkloadKey, RolloutView>,
    /// The members of each release, by application and number.
    releases: Index<(DnsLabel, u64), WorkloadKey>,
    /// The members of each release that use `nodeEnv` or are added, so that a node may be unfit.
    releases_with_requirements: Index<(DnsLabel, u64), WorkloadKey>,
    /// The pruned workloads that have no instance left. They are not among `workloads`.
    retired: BTreeMap<WorkloadKey, ParsedWorkload>,
    registries: BTreeMap<DnsLabel, ClusterRegistry>,
    secrets: BTreeMap<SecretKey, ClusterSecret>,
    /// The encoded values of each secret's versions.
    secret_values: BTreeMap<(SecretKey, Token), Value>,
    nodes: Nodes,
    interner: InstanceInterner,
    /// The assignments and tombstones of each workload name.
    instances: Index<WorkloadKey, (NodeName, InstanceId)>,
    /// The workloads that depend on each workload name.
    dependents: Index<WorkloadKey, WorkloadKey>,
    /// The workloads that are placed on each node by name. Those with a selector are under `None`.
    placements: Index<Option<NodeName>, WorkloadKey>,
    grace_until: Option<BootInstant>,
    /// The time at which the current changes have arrived.
    now: BootInstant,
    nodes_up: usize,
    nodes_down: usize,
}

type Index<K, V> = BTreeMap<K, BTreeSet<V>>;

impl ClusterView {
    /// Creates the view of an empty store.
    pub fn new(parse: ManifestParser) -> Self {
        let (raw, workloads, registries, nodes) = Default::default();
        let (instances, dependents, placements, grace_until) = Default::default();
        Self {
            parse,
            raw,
            workloads,
            rollouts: BTreeMap::new(),
            releases: BTreeMap::new(),
            releases_with_requirements: BTreeMap::new(),
            retired: BTreeMap::new(),
            registries,
            secrets: BTreeMap::new(),
            secret_values: BTreeMap::new(),
            nodes,
            interner: InstanceInterner::default(),
            instances,
            dependents,
            placements,
            grace_until,
            now: BootInstant::default(),
            nodes_up: 0,
            nodes_down: 0,
        }
    }

    /// Replaces the cached contents with a new listing of the whole cluster store. Returns the keys
    /// whose decoded value may have changed.
    pub fn replace(&mut self, entries: impl IntoIterator<Item = Entry>) -> BTreeSet<Key> {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut missing: BTreeSet<String> = self.raw.keys().cloned().collect();
        for (name, node) in &self.nodes {
            let reports = node.instance_reports.keys().cloned();
            let keys = reports.map(|id| Key::InstanceReport(name.clone(), id));
            let keys = keys.chain([Key::Heartbeat(name.clone()), Key::NodeReport(name.clone())]);
            missing.extend(keys.map(|key| key.to_string()));
        }
        for entry in &entries {
            missing.remove(&entry.key);
        }
        self.update(missing.into_iter().map(|key| Entry { key, value: None }).chain(entries))
    }

    /// Sets the time at which the changes that follow have arrived.
    pub fn set_time(&mut self, now: BootInstant) {
        self.now = now;
    }

    /// Begins a grace period in which no node is marked down. Call this before listing the cluster
    /// store at startup or after an outage, because the nodes need time to reconnect. A node that
    /// is down, or has [`Key::LastSeen`], stays down.
    pub fn begin_grace(&mut self, until: BootInstant) {
        self.grace_until = Some(until);
    }

    /// Returns when [`Self::end_grace`] must be called.
    pub fn grace_until(&self) -> Option<BootInstant> {
        self.grace_until
    }

    /// Ends the grace period if it is over. Returns the heartbeat keys of the nodes that go down.
    pub fn end_grace(&mut self, now: BootInstant) -> BTreeSet<Key> {
        if self.grace_until.take_if(|until| *until <= now).is_none() {
            return BTreeSet::new();
        }
        let expired = self.nodes.iter().filter(|(_, node)| node.is_presumed_up);
        let expired: Vec<NodeName> = expired.map(|(name, _)| name.clone()).collect();
        for name in &expired {
            self.edit_node(name, |node| node.is_presumed_up = false);
        }
        expired.into_iter().map(Key::Heartbeat).collect()
    }

    /// Applies entries from a listing or a watch of the cluster store. Returns the keys whose
    /// decoded value may have changed.
    pub fn update(&mut self, entries: impl IntoIterator<Item = Entry>) -> BTreeSet<Key> {
        let mut changed = BTreeSet::new();
        let mut objects: BTreeSet<ObjectKey> = BTreeSet::new();
        for Entry { key: text, value } in entries {
            let Some(key) = Key::parse(&text) else {
                // Keep unknown keys under `assign/{node}/`, because the digest in the node's `Head`
                // covers them too.
                if let Some(node) = assignee(&text) {
                    changed.insert(Key::Head(node));
                    set(&mut self.raw, text, value);
                }
                continue;
            };
            if let Key::Object(object) | Key::Staged(_, object) = &key {
                objects.insert(object.clone());
            }
            if let Key::Instance(name, id) = &key {
                self.update_instance(name, id, text, value);
                changed.insert(key);
                continue;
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
        self.update_rollouts(&mut changed);
        changed
    }

    fn update_object(&mut self, object: &ObjectKey, staged: Option<&Token>) {
        let staged =
            staged.and_then(|apply| self.raw.get(&format!("{}{object}", staged_prefix(apply))));
        let value = staged.or_else(|| self.raw.get(&object.to_string())).cloned();
        match object {
            ObjectKey::Workload(key) => {
                let stored: Option<ClusterWorkload> = decode(value.as_ref());
                let known = self.workloads.get(key).or_else(|| self.retired.get(key));
                if stored.as_ref() != known.map(|known| &known.stored) {
                    let mut parsed = stored.and_then(|stored| {
                        let manifest = Arc::new((self.parse)(&stored.manifest).ok()?);
                        Some(ParsedWorkload { stored, manifest })
                    });
                    let retired = parsed.take_if(|it| it.stored.rollout.retired);
                    set(&mut self.retired, key.clone(), retired);
                    self.index_workload(key, false);
                    set(&mut self.workloads, key.clone(), parsed);
                    self.index_workload(key, true);
                }
            }
            ObjectKey::Registry(name) => {
                set(&mut self.registries, name.clone(), decode(value.as_ref()));
            }
            ObjectKey::Secret(key) => set(&mut self.secrets, key.clone(), decode(value.as_ref())),
            ObjectKey::SecretValue(key, version) => {
                let value = value.filter(|value| secret::decode_value(value).is_some());
                set(&mut self.secret_values, (key.clone(), version.clone()), value);
            }
            ObjectKey::Node(name) => {
                self.edit_node(name, |node| node.settings = decode(value.as_ref()));
            }
        }
    }

    fn index_workload(&mut self, key: &WorkloadKey, is_member: bool) {
        let Some(workload) = self.workloads.get(key) else { return };
        for dependency in workload.manifest.spec.depends_on.keys() {
            set_member(&mut self.dependents, dependency.clone(), key.clone(), is_member);
        }
        if let Some((application, number)) = workload.release_id() {
            let id = (application.clone(), number);
            set_member(&mut self.releases, id.clone(), key.clone(), is_member);
            let has_requirements = !workload.manifest.spec.node_env.is_empty()
                || workload.stored.member_change() == MemberChange::Added;
            set_member(
                &mut self.releases_with_requirements,
                id,
                key.clone(),
                is_member && has_requirements,
            );
        }
        let node = match &workload.stored.placement {
            Some(Placement::Node(node)) => Some(node.clone()),
            Some(Placement::Selector { .. }) => None,
            None => return,
        };
        set_member(&mut self.placements, node, key.clone(), is_member);
    }

    fn index_instance(&mut self, name: &NodeName, id: &InstanceId, is_member: bool) {
        if let Some(instance) = self.nodes.get(name).and_then(|node| node.instances.get(id)) {
            let place = (name.clone(), id.clone());
            set_member(&mut self.instances, instance.workload().clone(), place, is_member);
        }
    }

    fn update_instance(
        &mut self,
        name: &NodeName,
        id: &InstanceId,
        key: String,
        new: Option<Value>,
    ) {
        let (value, instance) = new.map(|value| self.interner.acquire(value)).unzip();
        if let Some(old) = self.raw.get(&key) {
            self.interner.release(old);
        }
        set(&mut self.raw, key, value);
        self.index_instance(name, id, false);
        self.edit_node(name, |node| set(&mut node.instances, id.clone(), instance.flatten()));
        self.index_instance(name, id, true);
    }

    fn update_node(&mut self, key: &Key, value: Option<&Value>) {
        let report = value.filter(|value| value.len() <= limits::CLUSTER_REPORT_BYTES);
        match key {
            Key::Member(name) => self.edit_node(name, |node| node.member = decode(value)),
            Key::LastSeen(name) if value.is_some() => {
                self.edit_node(name, |node| node.is_presumed_up = false);
            }
            Key::Head(name) => self.edit_node(name, |node| node.head = decode(value)),
            Key::Allocation(name) => self.edit_node(name, |node| node.allocation = decode(value)),
            // An invalid heartbeat or node report still shows that the node has connected.
            Key::Heartbeat(name) => {
                let is_in_grace = self.grace_until.is_some();
                self.edit_node(name, |node| {
                    node.is_presumed_up = is_in_grace && value.is_none() && node.is_connected();
                    node.heartbeat = value.map(|_| decode(report).unwrap_or_default());
                });
            }
            Key::NodeReport(name) => {
                let may_be_up =
                    self.grace_until.is_some() && !self.contains(&Key::LastSeen(name.clone()));
                self.edit_node(name, |node| {
                    // A node that this coordinator learns of may have been up until just now.
                    node.is_presumed_up |= may_be_up && !node.has_connected();
                    node.report = value.map(|_| decode(report).unwrap_or_default());
                });
            }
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
        let node = self.nodes.0.entry(name.clone()).or_insert_with(|| {
            let head = decode(self.raw.get(&Key::Head(name.clone()).to_string()));
            NodeView { head, ..NodeView::default() }
        });
        self.nodes_up -= usize::from(node.is_up());
        self.nodes_down -= usize::from(node.state() == NodeState::Down);
        let applied = node.applied_change().cloned();
        edit(node);
        // Reports do not expire, so a node that has lost its report was removed, not disconnected.
        node.is_presumed_up &= node.report.is_some();
        let since = node.behind_since.filter(|_| applied.as_ref() == node.applied_change());
        node.behind_since = node.is_behind().then_some(since.unwrap_or(self.now));
        self.nodes_up += usize::from(node.is_up());
        self.nodes_down += usize::from(node.state() == NodeState::Down);
        // A removed node keeps its `head`, which alone does not list it.
        let head = node.head.take();
        if *node == NodeView::default() {
            self.nodes.0.remove(name);
        } else {
            node.head = head;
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

    /// Returns the cluster's secrets.
    pub fn secrets(&self) -> &BTreeMap<SecretKey, ClusterSecret> {
        &self.secrets
    }

    /// Returns the encoded values of all versions of the cluster's secrets.
    pub(super) fn secret_values(&self) -> &BTreeMap<(SecretKey, Token), Value> {
        &self.secret_values
    }

    /// Returns every node that has joined, or has settings, assignments or reports.
    pub fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    /// If more than half of at least three nodes are down, returns how many are down and how many
    /// there are. Nodes that never connected do not count.
    pub fn most_nodes_down(&self) -> Option<(usize, usize)> {
        let (down, total) = (self.nodes_down, self.nodes_down + self.nodes_up);
        (total >= 3 && down > total / 2).then_some((down, total))
    }

    /// Returns true from a wipe or restore of the store until `bargee cluster confirm`. Replicas
    /// may then be running on nodes that the store does not know of, so none are placed.
    pub fn is_unconfirmed(&self) -> bool {
        self.contains(&Key::Unconfirmed)
    }

    /// Returns true from `bargee cluster restore` until `bargee cluster confirm`, if one is needed.
    /// The backup may list nodes that were removed since, so no node is assigned a new manifest.
    pub fn is_restored(&self) -> bool {
        matches!(self.get(&Key::Unconfirmed), Some(Halt::Restoring(_)))
    }

    /// Returns true if the node's keys match the digest in its `head`, so that it acts on them.
    pub fn is_committed(&self, name: &NodeName) -> bool {
        let (prefix, head_key) = (assignments_prefix(name), Key::Head(name.clone()).to_string());
        let entries = self.entries(&prefix).filter(|(key, _)| **key != head_key);
        self.head(name).is_some_and(|head| head.digest == digest(entries))
    }

    /// Returns the `head` of a node, also of a removed one that [`Self::nodes`] does not list.
    pub fn head(&self, name: &NodeName) -> Option<Head> {
        match self.nodes.get(name) {
            Some(node) => node.head.clone(),
            None => self.get(&Key::Head(name.clone())),
        }
    }

    /// Returns the assignments and tombstones of the workload named `key`, sorted by node.
    pub fn instances_of<'a>(
        &'a self,
        key: &WorkloadKey,
    ) -> impl Iterator<Item = PlacedInstance<'a>> + use<'a> {
        self.instances.get(key).into_iter().flatten().inspect(visit).filter_map(
            |(node_name, id)| {
                let node = self.nodes.get(node_name)?;
                Some(PlacedInstance { node_name, node, id, instance: node.instances.get(id)? })
            },
        )
    }

    /// Returns the workloads that depend directly on `key`, each with its `dependsOn` entry.
    pub fn dependents_of<'a>(
        &'a self,
        key: &WorkloadKey,
    ) -> impl Iterator<Item = (&'a ParsedWorkload, Dependency)> + use<'a> {
        self.dependents.get_key_value(key).into_iter().flat_map(move |(key, dependents)| {
            let dependents = dependents.iter().filter_map(|other| self.workloads.get(other));
            dependents
                .filter_map(move |other| Some((other, *other.manifest.spec.depends_on.get(key)?)))
        })
    }

    /// Returns the workloads that are placed on `node` by name, and then all that have a selector.
    pub(super) fn candidates_for(&self, node: &NodeName) -> Vec<&ParsedWorkload> {
        let keys = [Some(node.clone()), None].map(|node| self.placements.get(&node));
        keys.into_iter().flatten().flatten().filter_map(|key| self.workloads.get(key)).collect()
    }

    /// Returns the parsed manifest of an assignment, which may be older than the workload's latest.
    pub(super) fn manifest_of(&self, assignment: &Assignment) -> Option<Arc<WorkloadManifest>> {
        match self.workloads.get(&assignment.workload) {
            Some(workload) if workload.stored.manifest == assignment.manifest => {
                Some(Arc::clone(&workload.manifest))
            }
            _ => (self.parse)(&assignment.manifest).ok().map(Arc::new),
        }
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

    fn contains(&self, key: &Key) -> bool {
        self.raw.contains_key(&key.to_string())
    }

    /// Returns the stored entry of a key that coordinators write, as a transaction's condition.
    pub fn entry(&self, key: &Key) -> Entry {
        let key = key.to_string();
        Entry { value: self.raw.get(&key).cloned(), key }
    }

    /// Returns the stored entries that coordinators wrote under `prefix`, sorted by key.
    pub fn entries(&self, prefix: &str) -> impl Iterator<Item = (&String, &Value)> {
        let from = self.raw.range(prefix.to_owned()..);
        from.take_while(move |(key, _)| key.starts_with(prefix)).inspect(visit)
    }
}

/// Returns the node name in a key that starts with `assign/{node}/`.
pub(super) fn assignee(key: &str) -> Option<NodeName> {
    NodeName::parse(key.strip_prefix("assign/")?.split_once('/')?.0).ok()
}

fn set_member<K: Ord + Clone, V: Ord>(index: &mut Index<K, V>, key: K, value: V, is_member: bool) {
    let members = index.entry(key.clone()).or_default();
    if is_member {
        members.insert(value);
    } else {
        members.remove(&value);
    }
    if members.is_empty() {
        index.remove(&key);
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
