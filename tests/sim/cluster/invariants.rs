//! The invariants that hold in a simulated cluster at all times. A violation panics. The invariants
//! of the single-node simulator are checked on each device too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use bargee::domain::cluster::assignment::Instance;
use bargee::domain::cluster::coordination::Holder;
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::coordinator::view::ClusterView;
use bargee::domain::ids::{ContainerId, InstanceId, NodeName, Uid, WorkloadKey};
use bargee::domain::record::Desired;
use bargee::domain::spec::WorkloadManifest;
use bargee::domain::status::{ConditionType, WorkloadStatus};

use super::Cluster;
use super::operator::{ANCHOR, BATCH, BATCH_SIZE, CHAIN, FLEET, JOBS, Operator, key, version};
use crate::agent::Agent;
use crate::world::World;

/// The past state of one simulated device, against which the invariants compare its current state.
#[derive(Default)]
pub struct NodeHistory {
    /// The number of reconciler steps at the last check.
    checked_steps: u64,
    /// The device's instances of the workloads that the operator never removes.
    permanent: BTreeSet<Uid>,
    /// The container ID and run number of the [`ANCHOR`] workload, which must never restart. Set
    /// once the container has run stably in the current boot.
    anchor_run: Option<(ContainerId, u32)>,
    /// The highest generation that the device has applied to each instance.
    generations: BTreeMap<InstanceId, u64>,
    /// The workloads that have ever had a running container on the device.
    has_run: BTreeSet<WorkloadKey>,
    /// The summary of the device's workloads that was last written to the simulation trace.
    summary: String,
}

impl NodeHistory {
    pub fn on_power_cut(&mut self) {
        self.anchor_run = None;
    }

    /// Checks that no fault of the cluster removes or restarts a workload.
    fn check_nothing_is_lost(&mut self, node: &NodeName, world: &World, operator: &Operator) {
        let kept: BTreeSet<Uid> = statuses(world).map(|status| status.uid.clone()).collect();
        let is_kept = operator.has_removed_node || kept.is_superset(&self.permanent);
        assert!(is_kept, "{node} removed a workload without a request");
        let permanent =
            statuses(world).filter(|it| [ANCHOR, FLEET].contains(&it.manifest.key.name.as_str()));
        self.permanent.extend(permanent.map(|status| status.uid.clone()));
        let run = running_containers(world).remove(&key(ANCHOR)).and_then(|id| {
            let run = world.engine.runs[&id];
            (self.anchor_run.is_some() || run.was_observed_stable(world.now))
                .then_some((id, run.number))
        });
        assert!(self.anchor_run.is_none() || self.anchor_run == run, "{node} restarted the anchor");
        self.anchor_run = run;
    }

    /// Checks that the node reports `ClusterStoreChanged` or rejects an assignment only after the
    /// cluster store has lost data, and goes back to an older generation of a workload only after
    /// `bargee cluster confirm` or when a staged rollout withdraws a superseded one.
    fn check_trust(&mut self, node: &NodeName, agent: &Agent, operator: &Operator) {
        let distrusts = agent.status.conditions.contains(ConditionType::ClusterStoreChanged);
        assert!(!distrusts || operator.has_lost_data, "{node} distrusts an intact store");
        let rejections = &agent.status.cluster.rejections;
        assert!(rejections.is_empty() || operator.has_lost_data, "{node} rejects {rejections:?}");
        for status in agent.statuses.values() {
            let applied = &status.instance.as_ref().unwrap().assignment;
            let before = self.generations.insert(applied.instance.clone(), applied.generation);
            let name = status.manifest.key.name.as_str();
            let is_on_one_node = name == ANCHOR || CHAIN.contains(&name);
            let is_allowed =
                before <= Some(applied.generation) || operator.has_confirmed || !is_on_one_node;
            assert!(is_allowed, "{node} went back to an old generation of {}", status.manifest.key);
        }
    }
}

/// Returns the published statuses of a device's workloads, except those that it is removing.
pub fn statuses(world: &World) -> impl Iterator<Item = &WorkloadStatus> {
    let all = world.agent.iter().flat_map(|agent| agent.statuses.values());
    all.map(|status| &**status).filter(|status| status.desired != Desired::Deleted)
}

pub fn running_containers(world: &World) -> BTreeMap<WorkloadKey, ContainerId> {
    let live = world.engine.model.all().filter(|container| container.state.is_live());
    live.filter_map(|it| Some((it.labels.as_ref()?.key.clone(), it.id.clone()))).collect()
}

/// Describes a device's workloads for the trace.
fn summarize(agent: &Agent) -> String {
    let shown = agent.statuses.values().filter(|it| it.manifest.key.application.as_str() != BATCH);
    let workloads = shown.map(|it| {
        let (name, version) = (&it.manifest.key.name, version(&it.manifest));
        format!("{name}@{version}:{:?}", it.state)
    });
    let conditions = agent.status.conditions.iter().map(|condition| condition.kind.to_string());
    workloads.chain(conditions).collect::<Vec<_>>().join(" ")
}

/// Checks that `manifests` contain either all workloads of the [`BATCH`] application, in the same
/// version, or none of them.
fn check_batch<'a>(observer: &str, manifests: impl Iterator<Item = &'a WorkloadManifest>) {
    let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
    for manifest in manifests.filter(|manifest| manifest.key.application.as_str() == BATCH) {
        *counts.entry(version(manifest)).or_default() += 1;
    }
    let is_whole = counts.values().all(|count| *count == BATCH_SIZE);
    assert!(is_whole, "{observer} has part of an apply; workloads by version: {counts:?}");
}

impl Cluster {
    /// Checks that a coordinator sees all of a large apply or none of it.
    pub(super) fn check_batch_is_whole(&self, view: &ClusterView) {
        if !self.operator.lock().is_removing {
            check_batch("a coordinator", view.workloads().values().map(|it| &*it.manifest));
        }
    }

    /// Records a write to the cluster store, and checks that only the leader writes assignments.
    pub(super) fn on_commit(&self, writer: &str, writes: &[Entry]) {
        self.store_writes.fetch_add(1, Relaxed);
        self.releases.lock().on_commit(writes);
        let describe = |entry: &Entry| {
            let is_tombstone = entry.value.as_ref().is_some_and(|value| {
                matches!(serde_json::from_slice(value), Ok(Instance::Tombstone(_)))
            });
            let mark =
                if is_tombstone { "!" } else { ["-", ""][usize::from(entry.value.is_some())] };
            format!("{mark}{:.29}", entry.key)
        };
        let keys: Vec<String> = writes.iter().take(6).map(describe).collect();
        self.log(format!("  {writer} writes {}", keys.join(" ")));
        if writes.iter().any(|entry| entry.key.starts_with("assign/")) {
            let leader = self.store.json::<Holder>(&Key::Leader).map(|holder| holder.address);
            assert_eq!(leader.as_deref(), Some(writer), "a coordinator wrote without leadership");
        }
    }

    /// Checks the invariants of the devices whose reconciler has run since the last check.
    pub(super) fn check_nodes(&self) {
        let (operator, mut has_changed) = (self.operator.lock(), false);
        for node in &self.nodes {
            let (name, world, mut history) = (&node.name, node.world.lock(), node.history.lock());
            assert_eq!(world.violation, None, "on {name}");
            if std::mem::replace(&mut history.checked_steps, world.steps) == world.steps {
                continue;
            }
            has_changed = true;
            let manifests = world.engine.runs.keys().map(|id| &world.engine.manifests[id]);
            history.has_run.extend(manifests.map(|manifest| manifest.key.clone()));
            let Some(agent) = &world.agent else { continue };
            let summary = summarize(agent);
            if summary != history.summary {
                self.log(format!("    {name}: {summary}"));
                history.summary = summary;
            }
            history.check_trust(name, agent, &operator);
            if !operator.is_removing {
                history.check_nothing_is_lost(name, &world, &operator);
                check_batch(name.as_str(), statuses(&world).map(|status| &*status.manifest));
            }
        }
        if self.scenario.has_replicas {
            self.check_singletons(&operator);
        }
        if has_changed {
            self.check_starts(&operator);
        }
        if has_changed && operator.expects_order {
            self.check_chain_order();
        }
    }

    /// Checks that updates and removals never leave a dependent running without its dependency.
    fn check_chain_order(&self) {
        let running = self.running_workloads();
        for pair in CHAIN.windows(2) {
            let is_alone = running.contains(&key(pair[1])) && !running.contains(&key(pair[0]));
            assert!(!is_alone, "{} is running without {}", pair[1], pair[0]);
        }
    }

    /// Returns the workloads that have a running container on any device.
    pub(super) fn running_workloads(&self) -> BTreeSet<WorkloadKey> {
        let all = self.nodes.iter().flat_map(|node| running_containers(&node.world.lock()));
        all.map(|(key, _)| key).collect()
    }

    /// Checks that no workload starts before its dependency has ever run, and that no `bargee run`
    /// job runs on two nodes.
    fn check_starts(&self, operator: &Operator) {
        let mut has_run = BTreeSet::new();
        for key in self.nodes.iter().flat_map(|node| node.history.lock().has_run.clone()) {
            let is_unique = key.application.as_str() == JOBS && !operator.has_lost_data;
            assert!(has_run.insert(key.clone()) || !is_unique, "{key} ran on two nodes");
        }
        for pair in CHAIN.windows(2) {
            let is_early = has_run.contains(&key(pair[1])) && !has_run.contains(&key(pair[0]));
            assert!(!is_early, "{} started before its dependency had ever run", pair[1]);
        }
    }
}
