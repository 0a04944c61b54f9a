//! Tests the cluster as a workload source: how a node follows its assignments, and what it reports.

use super::*;
use crate::domain::cluster::assignment::{
    Allocation, Assignment, AssignmentSnapshot, Head, ParsedAssignment, RemoteDependency, Tombstone,
};
use crate::domain::cluster::desired::{Controls, Deletion};
use crate::domain::ids::{InstanceId, Source, Token};
use crate::domain::protocol::Rejection;
use crate::domain::report::build::{instance_reports, node_report};
use crate::domain::report::{InstanceReport, InstanceStatus, NodeReport};
use crate::domain::spec::{Condition, Dependency};
use crate::domain::status::ConditionType;

mod admission;
mod assignments;
mod controls;
mod dependencies;
mod digests;
mod disconnect;
mod membership;
mod releases;
mod reports;
mod update_state;

/// A fake of one node's assignments in the cluster store. Each change to the instances gets a new
/// ID.
#[derive(Clone, Default)]
struct Cluster(AssignmentSnapshot);

impl Cluster {
    /// Returns the store of the cluster `id`, which has not assigned anything yet.
    fn new(id: &str) -> Self {
        let head = Head { cluster: Token::new(id), changes: Vec::new(), digest: String::new() };
        Self(AssignmentSnapshot { head: Some(head), ..AssignmentSnapshot::default() })
    }

    fn head(&mut self) -> &mut Head {
        self.0.head.as_mut().unwrap()
    }

    fn add_change(&mut self) {
        let head = self.head();
        head.changes.push(Token::new(format!("{}-{}", head.cluster, head.changes.len() + 1)));
    }

    /// Assigns the next generation of the instance that is named after the manifest's workload.
    fn assign(&mut self, manifest: &Arc<WorkloadManifest>) -> &mut Self {
        self.assign_as(manifest.key.name.as_str(), manifest)
    }

    fn assign_as(&mut self, instance: &str, manifest: &Arc<WorkloadManifest>) -> &mut Self {
        let first = || Assignment {
            digest: None,
            image_created_ms: None,
            workload: manifest.key.clone(),
            uid: Uid::new("cluster-uid"),
            generation: 0,
            manifest: manifest.json.to_string(),
            placement: None,
            node_env: Default::default(),
            registry: None,
            controls: Controls::default(),
            stop_after_disconnect: None,
            stops_within: None,
            soak: None,
            keep_snapshot: false,
            last_completed: 0,
            pruned: false,
            canceled: false,
            stopped_for: Default::default(),
            one_off: None,
            allocation: Allocation::default(),
        };
        let previous = self.0.assignments.remove(&id(instance));
        let mut stored = previous.map_or_else(first, |previous| previous.stored);
        stored.generation += 1;
        let parsed = ParsedAssignment {
            stored,
            manifest: Ok(manifest.clone()),
            node_variables: Default::default(),
        };
        self.0.assignments.insert(id(instance), parsed);
        self.add_change();
        self
    }

    /// Assigns a next generation whose manifest the node cannot parse.
    fn assign_invalid(&mut self, name: &str) -> &mut Self {
        self.assign(&plain(name));
        let assignment = self.0.assignments.get_mut(&id(name)).unwrap();
        assignment.stored.manifest = "?".to_owned();
        assignment.manifest = Err("unknown field".to_owned());
        self
    }

    fn edit(&mut self, instance: &str, change: impl FnOnce(&mut Assignment)) -> &mut Self {
        change(&mut self.0.assignments.get_mut(&id(instance)).unwrap().stored);
        self.add_change();
        self
    }

    fn control(&mut self, instance: &str, change: impl FnOnce(&mut Controls)) -> &mut Self {
        self.edit(instance, |assignment| change(&mut assignment.controls))
    }

    fn remove(&mut self, name: &str, deletion: Deletion) -> &mut Self {
        self.0.assignments.remove(&id(name));
        let allocation = Allocation::default();
        self.0.tombstones.insert(
            id(name),
            Tombstone { workload: key(name), deletion, allocation, stops_within: None },
        );
        self.add_change();
        self
    }

    /// Sets the conditions that a workload on another node meets.
    fn remote(&mut self, name: &str, met: &[Condition]) -> &mut Self {
        let state = if met.is_empty() { "AgentDisconnected" } else { "Running(Ok)" }.to_owned();
        let met = met.iter().copied().collect();
        self.0.remote.insert(key(name), RemoteDependency { met, state });
        self
    }

    fn send(&self, world: &mut World) {
        world.feed(Event::Assignments(Box::new(self.0.clone())));
    }
}

/// Returns a node and its cluster, after the node has received assignments of `manifests`.
fn node_with(manifests: &[&Arc<WorkloadManifest>]) -> (World, Cluster) {
    let (mut world, mut cluster) = (World::new(), Cluster::new("a"));
    for manifest in manifests {
        cluster.assign(manifest);
    }
    cluster.send(&mut world);
    (world, cluster)
}

fn id(instance: &str) -> InstanceId {
    InstanceId::new(instance)
}

fn key(name: &str) -> WorkloadKey {
    plain(name).key.clone()
}

fn plain(name: &str) -> Arc<WorkloadManifest> {
    workload(name, |_| {})
}

fn with_image(name: &str, image: &str) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.image = image.to_owned())
}

fn with_port(name: &str, port: u16) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.ports = vec![tcp_port(port)])
}

/// Builds a manifest for `name` that needs `dependency` to be running.
fn dependent(name: &str, dependency: &str) -> Arc<WorkloadManifest> {
    let condition = Condition::Running;
    let edge = Dependency::new(condition);
    workload(name, |spec| {
        spec.depends_on = [(key(dependency), edge)].into();
        spec.restart.delay = Millis(1_000);
    })
}

impl World {
    fn instance_reports(&self) -> Option<BTreeMap<InstanceId, InstanceReport>> {
        let workloads: Vec<_> = self.workload_statuses.values().cloned().collect();
        instance_reports(&self.status, &workloads, |_| Default::default())
    }

    fn report(&self, instance: &str) -> InstanceReport {
        self.instance_reports().unwrap()[&id(instance)].clone()
    }

    fn reported(&self, instance: &str) -> InstanceStatus {
        self.report(instance).status.expect("the node should have the instance")
    }

    fn node_report(&self) -> NodeReport {
        let workloads: Vec<_> = self.workload_statuses.values().cloned().collect();
        node_report(&self.status, &workloads, "1.0", "arm64")
    }

    /// Returns the IDs of the instances whose assignments the node rejects.
    fn rejected(&self) -> Vec<String> {
        let reports = self.instance_reports().unwrap().into_iter();
        reports.filter(|(_, one)| one.rejection.is_some()).map(|(id, _)| id.to_string()).collect()
    }

    /// Asserts that the node rejects `request` with a conflict that points to `--cluster`, or to
    /// `cluster leave` if the node has not joined a cluster.
    #[track_caller]
    fn assert_needs_cluster_flag(&mut self, request: Request) {
        for (store, advice) in [(Some("store"), "--cluster"), (None, "cluster leave")] {
            self.reconciler.cx.env.cluster_identifier = store.map(Into::into);
            match self.send_request(request.clone()) {
                Response::Rejected(Rejection::Conflict(text)) if text.contains(advice) => {}
                other => panic!("{other:?}"),
            }
        }
    }
}
