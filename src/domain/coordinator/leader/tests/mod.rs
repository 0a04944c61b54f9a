//! Runs the leader against an in-memory `ClusterView` that receives its writes, and against fake
//! nodes that apply their assignments at once.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{Leader, Plan};
use crate::domain::cluster::assignment::{Assignment, Head, Instance, RemoteDependency, digest};
use crate::domain::cluster::coordination::Meta;
use crate::domain::cluster::desired::{ClusterWorkload, Deletion, NodeSettings, Placement};
use crate::domain::cluster::keys::{Key, ObjectKey, assignments_prefix};
use crate::domain::cluster::transaction::Entry;
use crate::domain::coordinator::status::{self, InstanceReason};
use crate::domain::coordinator::view::{ClusterView, NodeView};
use crate::domain::ids::{EngineKind, InstanceId, NodeName, Token, Uid, WorkloadKey};
use crate::domain::report::{Heartbeat, InstanceReport, InstanceStatus, NodeReport, UpdateState};
use crate::domain::spec::Condition;
use crate::domain::time::{BootInstant, Millis, Now};

mod assignments;
mod claims;
mod dependencies;
mod node_states;
mod placement;
mod replicas;
mod rollouts;
mod summaries;
mod updates;

fn key(name: &str) -> WorkloadKey {
    WorkloadKey::parse(&format!("default/{name}")).unwrap()
}

fn keys<const N: usize>(names: [&str; N]) -> BTreeSet<WorkloadKey> {
    names.into_iter().map(key).collect()
}

fn node(name: &str) -> NodeName {
    NodeName::parse(name).unwrap()
}

fn record_key(name: &str) -> Key {
    Key::Object(ObjectKey::Workload(key(name)))
}

fn settings_key(name: &str) -> Key {
    Key::Object(ObjectKey::Node(node(name)))
}

fn on(name: &str) -> Option<Placement> {
    Some(Placement::Node(node(name)))
}

fn everywhere() -> Option<Placement> {
    Some(Placement::Selector { labels: BTreeMap::new(), pool: None, replicas: None })
}

struct Cluster {
    view: ClusterView,
    leader: Leader,
    now: BootInstant,
    /// The number of IDs that the leader has generated.
    ids: u128,
}

impl Cluster {
    /// Creates a cluster whose nodes are up, each with 4 CPUs and 1 GiB of memory.
    fn new(nodes: &[&str]) -> Self {
        let view = ClusterView::new(crate::manifest::parse_stored);
        let leader = Leader::new(&view);
        let mut cluster = Self { view, leader, now: BootInstant(0), ids: 0 };
        cluster.put(&Key::Meta, &Meta { schema: 1, cluster: Token::new("cluster") });
        nodes.iter().for_each(|name| cluster.connect(name));
        cluster
    }

    fn write(&mut self, entries: impl IntoIterator<Item = Entry>) {
        self.view.set_time(self.now);
        let changed = self.view.update(entries);
        self.leader.observe(&self.view, &changed);
    }

    fn put(&mut self, key: &Key, value: &impl Serialize) {
        self.write([Entry::json(key, value)]);
    }

    fn plan(&mut self) -> Plan {
        self.leader.plan(&self.view, Now { instant: self.now, wall_ms: self.now.0 }, &mut || {
            self.ids += 1;
            (self.ids << 96).to_be_bytes()
        })
    }

    fn write_plan(&mut self, plan: Plan) {
        let nodes = plan.nodes.into_iter().flat_map(|node| node.writes);
        self.write(
            plan.rollouts.into_iter().chain(nodes).chain(plan.last_seen).chain(plan.objects),
        );
    }

    /// Applies the leader's writes until none are left, and checks that a new leader would have
    /// nothing to write either.
    fn settle(&mut self) {
        for _ in 0..10 {
            let plan = self.plan();
            if plan.is_empty() {
                let now = Now { instant: self.now, wall_ms: self.now.0 };
                let fresh = Leader::new(&self.view).plan(&self.view, now, &mut || [0; 16]);
                assert!(fresh.is_empty(), "the leader overlooked {fresh:?}");
                return;
            }
            self.write_plan(plan);
        }
        panic!("the leader keeps writing");
    }

    fn connect(&mut self, name: &str) {
        let heartbeat = Heartbeat { ttl: Millis::seconds(90), ..Heartbeat::default() };
        self.put(&Key::Heartbeat(node(name)), &heartbeat);
        self.edit_report(name, |_| {});
    }

    fn disconnect(&mut self, name: &str) {
        self.write([Entry::absent(&Key::Heartbeat(node(name)))]);
    }

    fn edit_report(&mut self, name: &str, edit: impl FnOnce(&mut NodeReport)) {
        let mut report = self.node(name).report.unwrap_or_else(|| NodeReport {
            architecture: "amd64".to_owned(),
            engine: Some(EngineKind::Docker),
            cpus: 4,
            memory_bytes: 1 << 30,
            gpus: 2,
            storage_bytes: 1 << 30,
            ..NodeReport::default()
        });
        edit(&mut report);
        self.put(&Key::NodeReport(node(name)), &report);
    }

    fn edit_settings(&mut self, name: &str, edit: impl FnOnce(&mut NodeSettings)) {
        let mut settings = self.node(name).settings.unwrap_or_default();
        edit(&mut settings);
        self.put(&settings_key(name), &settings);
    }

    /// Creates or updates a workload. `spec` is YAML in flow style, without `image` and braces.
    fn deploy(&mut self, name: &str, placement: Option<Placement>, spec: &str) {
        self.deploy_image(name, placement, "image:1", spec);
    }

    fn deploy_image(&mut self, name: &str, placement: Option<Placement>, image: &str, spec: &str) {
        let separator = if spec.is_empty() { "" } else { ", " };
        let text = format!(
            "apiVersion: bargee/v1\nkind: Workload\nmetadata: {{name: {name}}}\n\
             spec: {{image: '{image}'{separator}{spec}}}\n"
        );
        let manifest = crate::manifest::parse_stored(&text).unwrap().json.to_string();
        let old: Option<ClusterWorkload> = self.view.get(&record_key(name));
        let generation = old.map_or(1, |old| old.generation + u64::from(old.manifest != manifest));
        let record = ClusterWorkload {
            uid: Uid::new(name),
            generation,
            manifest,
            pinned: None,
            poll: Default::default(),
            placement,
            earlier_placements: Vec::new(),
            staged: Default::default(),
            policy: Default::default(),
            rollout: Default::default(),
            controls: Default::default(),
            node_controls: BTreeMap::new(),
            one_off: None,
            deletion: None,
            created_at_ms: 0,
        };
        self.put(&record_key(name), &record);
    }

    fn record(&self, name: &str) -> Option<ClusterWorkload> {
        self.view.get(&record_key(name))
    }

    fn edit(&mut self, name: &str, edit: impl FnOnce(&mut ClusterWorkload)) {
        let mut record = self.record(name).unwrap();
        edit(&mut record);
        self.put(&record_key(name), &record);
    }

    fn delete(&mut self, name: &str) {
        self.edit(name, |record| record.deletion = Some(Deletion::default()));
    }

    /// Lets the leader settle, has one node carry out its assignments, and settles again. The node
    /// ignores dependencies, and runs everything that it is not told to stop.
    fn sync(&mut self, name: &str) {
        self.settle();
        assert!(self.is_committed(name));
        let NodeView { head, instances, .. } = self.node(name);
        for (id, instance) in instances {
            let status = instance.assignment().map(|assignment| {
                let active = !assignment.controls.stopped && assignment.stopped_for.is_empty();
                InstanceStatus {
                    generation: assignment.generation,
                    controls: assignment.controls,
                    state: if active { "Running(Ok)" } else { "Stopped(Ok)" }.to_owned(),
                    met: active.then_some(Condition::Running).into_iter().collect(),
                    active,
                    update: match assignment.controls.stopped {
                        true => UpdateState::Stopped,
                        false => UpdateState::Verified,
                    },
                    ..InstanceStatus::default()
                }
            });
            let (workload, removed) = (instance.workload().clone(), status.is_none());
            let report = InstanceReport { workload, status, rejection: None, removed };
            self.put(&Key::InstanceReport(node(name), id), &report);
        }
        self.edit_report(name, |report| report.applied_change = head.unwrap().changes.pop());
        self.settle();
    }

    fn sync_all(&mut self) {
        self.settle();
        let nodes = self.view.nodes().iter().filter(|(_, node)| node.head.is_some());
        let names: Vec<String> = nodes.map(|(name, _)| name.to_string()).collect();
        names.iter().for_each(|name| self.sync(name));
    }

    fn edit_instance_report(
        &mut self,
        at: &str,
        name: &str,
        edit: impl FnOnce(&mut InstanceReport),
    ) {
        let id = self.id(at, name);
        let mut report = self.node(at).instance_reports[&id].clone();
        edit(&mut report);
        self.put(&Key::InstanceReport(node(at), id), &report);
    }

    /// Reports that an instance has exited with code 0.
    fn succeed(&mut self, at: &str, name: &str) {
        self.edit_instance_report(at, name, |report| {
            let status = report.status.as_mut().unwrap();
            status.state = "Succeeded(Ok)".to_owned();
            (status.met, status.active) = ([Condition::Succeeded].into(), false);
        });
        self.settle();
    }

    /// Has a node report a running instance with the ID `stray`, which is not assigned to it.
    fn report_unassigned(&mut self, at: &str, name: &str) -> InstanceId {
        let (id, status) = (InstanceId::new("stray"), Some(InstanceStatus::default()));
        let report =
            InstanceReport { workload: key(name), status, rejection: None, removed: false };
        self.put(&Key::InstanceReport(node(at), id.clone()), &report);
        id
    }

    fn node(&self, name: &str) -> NodeView {
        self.view.nodes().get(&node(name)).cloned().unwrap_or_default()
    }

    fn head(&self, name: &str) -> Head {
        self.node(name).head.unwrap()
    }

    /// Returns true if the node's keys match the digest in its `Head`, so that the node would act
    /// on them.
    fn is_committed(&self, name: &str) -> bool {
        let prefix = assignments_prefix(&node(name));
        let entries = self.view.entries(&prefix).filter(|(key, _)| !key.ends_with("/head"));
        self.node(name).head.is_some_and(|head| head.digest == digest(entries))
    }

    /// Returns the sorted names of a node's instances. A tombstone's name has a `-` in front.
    fn instances(&self, name: &str) -> Vec<String> {
        let describe = |instance: Instance| match instance {
            Instance::Assignment(assignment) => assignment.workload.name.to_string(),
            Instance::Tombstone(tombstone) => format!("-{}", tombstone.workload.name),
        };
        let mut names: Vec<_> = self.node(name).instances.into_values().map(describe).collect();
        names.sort();
        names
    }

    fn id(&self, at: &str, name: &str) -> InstanceId {
        let mut all = self.view.instances_of(&key(name));
        all.find(|placed| *placed.node_name == node(at)).unwrap().id.clone()
    }

    fn assignment(&self, at: &str, name: &str) -> Assignment {
        self.node(at).instances[&self.id(at, name)].assignment().unwrap().clone()
    }

    fn remote(&self, at: &str, name: &str) -> Option<RemoteDependency> {
        self.view.get(&Key::RemoteDependency(node(at), key(name)))
    }

    /// Returns the conditions that the dependency `name` meets, as the leader wrote them for `at`.
    fn met(&self, at: &str, name: &str) -> Vec<Condition> {
        self.remote(at, name).unwrap().met.into_iter().collect()
    }

    /// Returns the state and reason of a workload that has one item in the status.
    fn status(&self, name: &str) -> (String, Option<InstanceReason>) {
        let items = status::instances_of(&self.view, &key(name));
        assert_eq!(items.len(), 1, "{items:?}");
        (items[0].state(), items[0].reason.clone())
    }
}

/// The instances of a node that has none.
const NONE: [&str; 0] = [];
