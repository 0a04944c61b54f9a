//! A scenario whose workloads have `replicas`, `rescheduleAfter` and `stopAfterDisconnect`, while
//! nodes are drained, relabeled and partitioned. Checks that a singleton never runs twice, and that
//! each workload ends up with exactly its number of replicas.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bargee::domain::cluster::desired::Deletion;
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::coordinator::admission::{
    ActionRequest, ClusterAction, ClusterApply, ClusterRequest, NodeEdit,
};
use bargee::domain::ids::WorkloadKey;
use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;
use bargee::limits;

use super::actors::SimNode;
use super::invariants::running_containers;
use super::operator::{Operator, key, manifest, parse};
use super::{Cluster, Scenario};
use crate::world::World;

/// One replica that the leader replaces as early as validation allows.
const SOLO: &str = "solo";
/// One replica with `stopAfterDisconnect` that moves only when the operator moves it.
const PINNED: &str = "pinned";
/// One or two replicas that keep running on a disconnected node.
const PAIR: &str = "pair";
/// A workload on every node that depends on [`SOLO`], and must not delay its stops.
const CLIENT: &str = "client";
const ALL: [&str; 4] = [SOLO, PINNED, PAIR, CLIENT];
/// The workloads that must never have two running containers.
const SINGLETONS: [&str; 2] = [SOLO, PINNED];
/// The node label that all replicas select.
const LABEL: &str = "tier";
/// The default stop grace period, all of which the singletons use, because they ignore SIGTERM.
const STOP_GRACE_MS: u64 = 10_000;
/// How long a new agent may take to stop a container that an earlier one started. Allows for one
/// failed commit, and for the latency of the engine.
const RECOVERY_MS: u64 =
    limits::CLUSTER_LEASE_GRACE_MS + Timing::DEFAULT.retry.0 + STOP_GRACE_MS + 2_000;

/// Returns true if the device runs a container of `workload` that its agent is responsible for.
/// The guarantee excludes a dead agent, and the time that its successor needs to take over.
fn runs_under_supervision(world: &World, workload: &WorkloadKey) -> bool {
    let (Some(agent), Some(id)) = (&world.agent, running_containers(world).remove(workload)) else {
        return false;
    };
    let run = world.engine.runs[&id];
    let is_inherited = run.started_at < agent.started_at || !run.started_by_agent;
    !is_inherited || world.now > agent.started_at + RECOVERY_MS
}

impl Cluster {
    /// Checks that no singleton runs on two nodes, unless the cluster store has lost data. Each
    /// device checks on its own that it does not run a workload twice.
    pub(super) fn check_singletons(&self, operator: &Operator) {
        for workload in SINGLETONS.map(key).iter().filter(|_| !operator.has_lost_data) {
            let runs = |node: &&SimNode| runs_under_supervision(&node.world.lock(), workload);
            let nodes: Vec<_> = self.nodes.iter().filter(runs).map(|node| &node.name).collect();
            assert!(nodes.len() <= 1, "{workload} runs on {nodes:?}");
        }
    }

    pub(super) fn simulate_replicas(self: &Arc<Self>) {
        self.run_for(1_000);
        self.nodes.iter().for_each(|node| self.set_label(node, true));
        self.deploy_replicas(&ALL);
        self.has_faults.store(true, Relaxed);
        for _ in 0..40 {
            self.run_for(self.random_duration_ms() / 2);
            match self.below(5) {
                0 => self.partition_singleton(),
                _ => self.act_randomly(),
            }
        }
        self.has_faults.store(false, Relaxed);
        self.nodes.iter().for_each(|node| node.world.lock().store.commit_fault = None);
        self.log("=== the faults have ended".to_owned());
        self.run_for(super::RECOVERY_MS);
        self.restore_replicas();
        self.run_for(180_000);
        self.check_replica_counts(None);

        let drained = self.nodes_running(SOLO)[0];
        self.edit_node(drained, NodeEdit { drain: true, ..NodeEdit::default() });
        self.run_for(90_000);
        self.check_replica_counts(Some(drained));
        self.connections().for_each(super::Connection::end_silent_watches);
        self.remove_everything();
        self.run_for(60_000);
        self.check_empty();
    }

    /// Returns the singletons' `stopAfterDisconnect`, which is shorter than the minimum TTL of a
    /// heartbeat for some seeds and longer for others.
    fn stop_after_ms(&self) -> u64 {
        [limits::STOP_AFTER_DISCONNECT_MIN_MS, 70_000][(self.scenario.seed / 4 % 2) as usize]
    }

    fn reschedule_after_ms(&self) -> u64 {
        self.stop_after_ms() + STOP_GRACE_MS + 1_000
    }

    fn deploy_replicas(self: &Arc<Self>, names: &[&str]) {
        let version = self.operator.lock().next_version();
        let stop = format!("replicas: 1, stopAfterDisconnect: {}ms", self.stop_after_ms());
        let reschedule = format!("rescheduleAfter: {}ms", self.reschedule_after_ms());
        let text = names.iter().map(|&name| {
            let settings = match name {
                SOLO => format!("{stop}, {reschedule}"),
                PINNED => stop.clone(),
                PAIR => format!("replicas: {}, {reschedule}", 1 + self.below(2)),
                _ => {
                    let fields = "placement: {selector: {}}, dependsOn: {solo: running}";
                    return manifest("sim", name, version, fields);
                }
            };
            let fields = format!("placement: {{selector: {{{LABEL}: a}}, {settings}}}");
            manifest("sim", name, version, &fields).replace("app:0", "stubborn:0")
        });
        let apply = ClusterApply {
            documents: parse(text.collect()),
            start: true,
            allow_removal: true,
            ..Default::default()
        };
        let what = format!("apply version {version} of {names:?}");
        let result = self.execute(what, ClusterRequest::Apply(apply));
        assert!(result.is_ok() || self.has_faults.load(Relaxed), "{result:?}");
    }

    fn edit_node(self: &Arc<Self>, node: &SimNode, edit: NodeEdit) {
        let request =
            ClusterRequest::EditNode(node.name.clone(), NodeEdit { create: true, ..edit });
        let result = self.execute(format!("{request:?}"), request);
        assert!(result.is_ok() || self.has_faults.load(Relaxed), "{result:?}");
    }

    fn set_label(self: &Arc<Self>, node: &SimNode, is_set: bool) {
        let labels = [(LABEL.to_owned(), is_set.then(|| "a".to_owned()))].into();
        self.edit_node(node, NodeEdit { labels, ..NodeEdit::default() });
    }

    fn nodes_running(&self, name: &str) -> Vec<&SimNode> {
        let runs =
            |node: &&SimNode| running_containers(&node.world.lock()).contains_key(&key(name));
        self.nodes.iter().filter(runs).collect()
    }

    /// Returns the node that runs `name`, or a random one if there is none.
    fn node_of(&self, name: &str) -> &SimNode {
        self.nodes_running(name).first().copied().unwrap_or_else(|| self.pick(&self.nodes))
    }

    /// Cuts off the node of [`SOLO`] until shortly before or after the leader replaces the replica.
    /// A random partition rarely lasts that long. The node may reconnect briefly in between.
    fn partition_singleton(self: &Arc<Self>) {
        let connection = &self.node_of(SOLO).connection;
        let ttl_ms = ClusterTiming::DEFAULT.heartbeat_ttl(Millis(self.stop_after_ms() / 3)).0;
        if self.below(3) == 0 {
            let duration_ms = ttl_ms + self.below(self.reschedule_after_ms());
            self.log(connection.partition_until(self.now_ms() + duration_ms));
            self.run_for(duration_ms + self.below(12_000));
        }
        let duration_ms = ttl_ms + self.reschedule_after_ms() + self.below(45_000) - 15_000;
        self.log(connection.partition_until(self.now_ms() + duration_ms));
        self.run_for(self.below(duration_ms));
    }

    pub(super) fn send_replica_request(self: &Arc<Self>) {
        let name = *self.pick(&ALL[..3]);
        let (host, any) = (self.node_of(name), self.pick(&self.nodes));
        let act = |action| {
            drop(self.act(ActionRequest {
                workload: key(name),
                action,
                node: None,
                cascade: false,
            }))
        };
        match self.below(22) {
            0..4 => self.deploy_replicas(&[name]),
            4..7 => self.edit_node(host, NodeEdit { drain: true, ..NodeEdit::default() }),
            7..9 => self.set_label(host, false),
            9..13 => self.edit_node(any, NodeEdit { bypass: Some(false), ..NodeEdit::default() }),
            13..16 => self.set_label(any, true),
            16 => act(ClusterAction::Restart),
            17 => act(ClusterAction::Rebuild),
            18 => {
                act(ClusterAction::Remove(Deletion { force: true, volumes: false }));
                self.run_for(self.random_duration_ms() / 4);
                self.deploy_replicas(&[name]);
            }
            19 | 20 => {
                let interval = *self.pick(&[None, Some(5), Some(45)]);
                let heartbeat = Some(interval.map(Millis::seconds));
                self.edit_node(host, NodeEdit { heartbeat, ..NodeEdit::default() });
            }
            _ if self.operator.lock().may_have_unassigned() => drop(self.confirm()),
            _ => {}
        }
    }

    /// Makes all nodes eligible, and deploys the workloads that are missing. Leaves the others
    /// alone, so that the leader has to finish their moves on its own.
    fn restore_replicas(self: &Arc<Self>) {
        self.clean_up();
        self.nodes.iter().for_each(|node| self.set_label(node, true));
        let view = self.view();
        let is_missing = |name: &&str| {
            view.workloads().get(&key(name)).is_none_or(|it| it.stored.deletion.is_some())
        };
        for name in ALL.into_iter().filter(is_missing) {
            self.deploy_replicas(&[name]);
        }
    }

    /// Checks that each workload has exactly its number of assignments and running containers, and
    /// none on the `drained` node.
    fn check_replica_counts(&self, drained: Option<&SimNode>) {
        let view = self.view();
        for name in &ALL[..3] {
            let placement = view.workloads()[&key(name)].stored.placement.as_ref();
            let count = placement.and_then(|it| it.replicas()).unwrap().count as usize;
            let running: Vec<_> = self.nodes_running(name).iter().map(|it| &it.name).collect();
            let assigned = view.nodes().iter().filter(|(_, node)| {
                node.instances.values().any(|instance| *instance.workload() == key(name))
            });
            let assigned: Vec<_> = assigned.map(|(name, _)| name).collect();
            assert_eq!((running.len(), &running), (count, &assigned), "the replicas of {name}");
            assert!(drained.is_none_or(|it| !running.contains(&&it.name)), "{name} was not moved");
        }
    }
}

#[test]
#[should_panic(expected = "sim/solo runs on")]
fn singleton_invariant_detects_nodes_that_ignore_a_disconnect() {
    for seed in [1, 9, 13] {
        let scenario = Scenario { ignores_disconnect: true, ..Scenario::new(seed) };
        Cluster::new(scenario).simulate_replicas();
    }
}
