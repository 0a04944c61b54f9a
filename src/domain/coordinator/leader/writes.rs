//! Turns the instances that a node should have into cluster store writes. The last write replaces
//! `assign/{node}/head`, which commits the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::instances::InstancePlanner;
use super::{Leader, NodePlan};
use crate::domain::cluster::assignment::{Allocation, Head, Instance, RemoteDependency, digest};
use crate::domain::cluster::keys::{Key, assignments_prefix};
use crate::domain::cluster::transaction::{Entry, Value, encode};
use crate::domain::coordinator::view::{ClusterView, NodeView};
use crate::domain::ids::{InstanceId, NodeName, Token};
use crate::domain::spec::WorkloadManifest;
use crate::limits;

type Values = BTreeMap<String, Value>;

impl Leader {
    /// Returns the writes for one node, or `None` if its keys are already up to date.
    pub(super) fn plan_node(
        &mut self,
        view: &ClusterView,
        cluster: &Token,
        name: &NodeName,
        random: &mut dyn FnMut() -> [u8; 16],
    ) -> Option<NodePlan> {
        let unknown = NodeView::default();
        let node = view.nodes().get(name).unwrap_or(&unknown);
        let instances =
            InstancePlanner { view, holds: &self.holds, placer: &self.placer, name, node }
                .plan(random);
        let (head_key, prefix) = (Key::Head(name.clone()), assignments_prefix(name));
        let stored_head = view.entry(&head_key);
        let stored = view.entries(&prefix).filter(|(key, _)| **key != stored_head.key);
        let stored: Values = stored.map(|(key, value)| (key.clone(), value.clone())).collect();

        let assignments = instances.values().filter_map(Instance::assignment);
        let manifests: Vec<_> = assignments.filter_map(|it| view.manifest_of(it)).collect();
        let mut wanted = self.remote_states(view, name, node, &instances, &manifests);
        wanted.extend(secrets(view, name, &instances, &manifests));
        for (id, instance) in &instances {
            wanted.insert(Key::Instance(name.clone(), id.clone()).to_string(), encode(instance));
        }
        let mut writes = differences(&stored, &wanted);
        let changes_instances = instances != node.instances;
        // If the node's keys do not match the digest in its `Head`, an earlier series of writes was
        // interrupted and may have changed instances.
        let is_committed = view.is_committed(name);
        let confirmed = newly_confirmed(node);
        let is_in_use = !instances.is_empty()
            || confirmed.is_some()
            || stored_head.value.is_some() && node.has_connected();

        let allocation = Allocation::sum(instances.values().map(Instance::allocation));
        let mut put = |key: Key, value: Option<Value>| {
            let entry = Entry { key: key.to_string(), value };
            writes.extend((entry != view.entry(&key)).then_some(entry));
        };
        put(Key::Allocation(name.clone()), is_in_use.then(|| encode(&allocation)));
        put(Key::Repair(name.clone()), None);
        let mut changes = view.head(name).map(|head| head.changes).unwrap_or_default();
        if changes_instances || !is_committed || confirmed.is_some() || changes.is_empty() {
            changes.splice(..0, confirmed.cloned());
            changes.push(Token::new(format!("{:016x}", u128::from_be_bytes(random()) >> 64)));
            trim(&mut changes, node.applied_change());
        }
        let head = Head { cluster: cluster.clone(), changes, digest: digest(&wanted) };
        // A removed node that joins again must find its last change, or it would assume that the
        // store has lost data.
        let has_joined = || node.member.is_some() || view.has_revoked_key(name);
        let has_head = is_in_use || stored_head.value.is_some() && has_joined();
        put(head_key, has_head.then(|| encode(&head)));

        let mut expected = vec![stored_head];
        // Instances of a node that never connected are deleted without a tombstone, which is wrong
        // if the node has connected in the meantime.
        if !node.has_connected() && node.instances.keys().any(|id| !instances.contains_key(id)) {
            let keys = [Key::Heartbeat(name.clone()), Key::NodeReport(name.clone())];
            expected.extend(keys.iter().map(Entry::absent));
        } else if !node.is_connected()
            && instances.values().any(|it| it.assignment().is_none() && it.stops_within().is_some())
        {
            // The time that the node has been down releases this tombstone's slot. That is only
            // safe if the node cannot have returned and read its old assignment in the meantime.
            expected.push(Entry::absent(&Key::Heartbeat(name.clone())));
        }
        let node = name.clone();
        (!writes.is_empty()).then_some(NodePlan { node, expected, writes, changes_instances })
    }

    /// Returns the states of the dependencies that `instances`, whose manifests are `manifests`,
    /// have on other nodes.
    fn remote_states(
        &mut self,
        view: &ClusterView,
        name: &NodeName,
        node: &NodeView,
        instances: &BTreeMap<InstanceId, Instance>,
        manifests: &[Arc<WorkloadManifest>],
    ) -> Values {
        let mut dependencies = BTreeSet::new();
        for manifest in manifests {
            dependencies.extend(manifest.spec.depends_on.keys().cloned());
        }
        for assignment in instances.values().filter_map(Instance::assignment) {
            dependencies.remove(&assignment.workload);
        }
        let mut values = Values::new();
        for dependency in dependencies {
            let Some(mut state) = self.subscribe(view, name, &dependency) else { continue };
            let key = Key::RemoteDependency(name.clone(), dependency);
            // Dependency states are not refreshed for a node that is not up, except to clear the
            // met conditions once one of them is no longer true, so that the node does not start a
            // dependent because of it when it returns.
            if !node.is_up() {
                match view.get::<RemoteDependency>(&key) {
                    Some(stored) if stored.met.is_subset(&state.met) => state = stored,
                    _ => state.met.clear(),
                }
            }
            values.insert(key.to_string(), encode(&state));
        }
        values
    }
}

/// Returns the versions of secrets that a node's assignments and their registries refer to. The
/// node keeps its copy of a version that the desired state no longer has.
fn secrets(
    view: &ClusterView,
    name: &NodeName,
    instances: &BTreeMap<InstanceId, Instance>,
    manifests: &[Arc<WorkloadManifest>],
) -> Values {
    let registries = instances.values().filter_map(|it| it.assignment()?.registry.as_ref());
    let passwords = registries.filter_map(|registry| registry.secret_ref());
    let passwords = passwords.map(|(secret, version)| (secret.clone(), version));
    let used = manifests.iter().flat_map(|manifest| manifest.secret_refs()).chain(passwords);
    let copies = used.filter_map(|(secret, version)| {
        let copy = view.entry(&Key::AssignedSecret(name.clone(), version?.clone()));
        let original = view.secret_values().get(&(secret, version?.clone())).cloned();
        Some((copy.key, original.or(copy.value)?))
    });
    copies.collect()
}

/// Returns the writes that turn `stored` into `wanted`. Puts come first, so that an instance whose
/// ID changes is not lost if the writes are interrupted.
fn differences(stored: &Values, wanted: &Values) -> Vec<Entry> {
    let puts = wanted.iter().filter(|(key, value)| stored.get(*key) != Some(*value));
    let deletes = stored.keys().filter(|key| !wanted.contains_key(*key));
    let puts = puts.map(|(key, value)| Entry { key: key.clone(), value: Some(value.clone()) });
    puts.chain(deletes.map(|key| Entry { key: key.clone(), value: None })).collect()
}

/// Returns the node's last applied change if the cluster store has lost that change and an operator
/// has since run `bargee cluster confirm`.
fn newly_confirmed(node: &NodeView) -> Option<&Token> {
    let confirmed = node.settings.as_ref()?.confirmed_change.as_ref();
    confirmed.filter(|_| node.needs_confirm() && confirmed == node.applied_change())
}

/// Drops the change IDs before the one that the node acknowledged. If too many remain, drops from
/// the middle. A node that stopped reporting has most likely applied one of the first IDs, and one
/// that returns applies the last.
fn trim(changes: &mut Vec<Token>, acknowledged: Option<&Token>) {
    let first = changes.iter().position(|change| Some(change) == acknowledged);
    changes.drain(..first.unwrap_or(0));
    while changes.len() > limits::CLUSTER_HEAD_CHANGES {
        changes.remove(limits::CLUSTER_HEAD_CHANGES / 2);
    }
}
