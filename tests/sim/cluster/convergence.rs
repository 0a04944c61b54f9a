//! Checks the state that a simulated cluster must reach once the faults have ended.

use std::sync::Arc;

use bargee::cluster::store::ClusterStore;
use bargee::domain::cluster::assignment::{Allocation, Instance};
use bargee::domain::cluster::desired::{ParsedWorkload, Placement};
use bargee::domain::cluster::keys::Key;
use bargee::domain::coordinator::view::{ClusterView, NodeView};
use bargee::domain::ids::{NodeName, WorkloadKey};
use bargee::manifest::parse_stored;

use super::Cluster;
use super::actors::SimNode;
use super::invariants::{running_containers, statuses};
use super::operator::{CHAIN, key, version};

/// How long the simulator runs a converged cluster to check that it stays idle.
const IDLE_MS: u64 = 120_000;
/// The number of messages that a node may send in [`IDLE_MS`]: a heartbeat every 30 s.
const MAX_IDLE_MESSAGES: u64 = 4;

impl Cluster {
    /// Returns the current contents of the cluster store.
    pub(super) fn view(&self) -> ClusterView {
        let mut view = ClusterView::new(parse_stored);
        view.update(self.store.list("").unwrap());
        view
    }

    /// Returns the workloads on devices for which the cluster store has neither an assignment nor a
    /// tombstone (an order to remove them). This includes one whose removal is waiting for
    /// dependents, if the store has lost its tombstone.
    pub(super) fn unassigned_instances(&self) -> Vec<(NodeName, WorkloadKey)> {
        let (view, mut found) = (self.view(), Vec::new());
        for node in &self.nodes {
            let (assigned, world) = (&view.nodes()[&node.name].instances, node.world.lock());
            let all = world.agent.iter().flat_map(|agent| agent.statuses.values());
            let unassigned = all.filter(|status| {
                !assigned.contains_key(&status.instance.as_ref().unwrap().assignment.instance)
            });
            found.extend(unassigned.map(|it| (node.name.clone(), it.manifest.key.clone())));
        }
        found
    }

    fn has_failed_update(&self) -> bool {
        self.nodes.iter().any(|node| {
            statuses(&node.world.lock()).any(|status| status.rollout.failed_update.is_some())
        })
    }

    /// Checks that an update was rolled back, and that the dependents that were stopped for it run
    /// again.
    pub(super) fn check_chain_runs_after_rollback(&self) {
        assert!(self.has_failed_update(), "no update was rolled back");
        let running = self.running_workloads();
        assert!(CHAIN.iter().all(|name| running.contains(&key(name))), "only {running:?} run");
    }

    /// Waits until the devices have retried the updates that a fault made them roll back. The delay
    /// is 5 minutes after the first failure, and 10 minutes after the second.
    pub(super) fn wait_for_update_retries(self: &Arc<Self>) {
        let deadline_ms = self.now_ms() + 600_000;
        while self.has_failed_update() && self.now_ms() < deadline_ms {
            self.run_for(10_000);
        }
    }

    /// Checks that all coordinators serve the store's desired state, and that exactly one leads.
    pub(super) fn check_coordinators(&self) {
        let (stored, mut leaders) = (self.view(), 0);
        for coordinator in &self.coordinators {
            let (name, api) = (coordinator.connection.name(), coordinator.api().unwrap());
            let is_current = api.read(|view| view.workloads() == stored.workloads());
            coordinator.connection.wake();
            assert_eq!(is_current, Ok(true), "{name} does not serve the desired state");
            leaders += usize::from(api.status().is_leader);
        }
        assert_eq!(leaders, 1, "the number of leaders");
    }

    /// Checks that the cluster store has every deploy that a coordinator acknowledged, and that the
    /// devices run the stored workloads.
    pub(super) fn check_convergence(&self) {
        self.check_coordinators();
        let view = self.view();
        for (key, expected) in &self.operator.lock().acknowledged {
            let stored = view.workloads().get(key).filter(|it| it.stored.deletion.is_none());
            assert_eq!(stored.map(|it| version(&it.manifest)), Some(*expected), "{key} was lost");
        }
        assert_eq!(self.unassigned_instances(), []);
        self.nodes.iter().for_each(|node| self.check_node_converged(&view, node));
        self.check_no_keys(&["wal/", "wal-replay/", "staged/", "processing/", "repair/"]);
    }

    fn check_node_converged(&self, view: &ClusterView, node: &SimNode) {
        let all_running = self.running_workloads();
        let (name, stored, world) = (&node.name, &view.nodes()[&node.name], node.world.lock());
        assert!(stored.is_up() && stored.is_trusted() == stored.head.is_some(), "{stored:?}");
        let running = running_containers(&world);
        for (key, workload) in view.workloads() {
            let status = statuses(&world).find(|status| status.manifest.key == *key);
            let context = || {
                let status = status.map(|it| (it.state, &it.reason, &it.instance));
                let instances = stored.instances.values().filter(|it| it.workload() == key);
                let instances: Vec<_> = instances.collect();
                format!("{key} on {name}: {status:?}\n{instances:?}\n{:?}", workload.stored)
            };
            if let Some(deletion) = workload.stored.deletion {
                let mut dependents = view.dependents_of(key);
                let is_needed = dependents.any(|(it, _)| all_running.contains(&it.manifest.key));
                assert!(is_needed && !deletion.force, "not deleted: {}", context());
                continue;
            }
            let wanted = is_placed_on(workload, name, stored).then(|| version(&workload.manifest));
            let applied = status.map(|status| version(&status.manifest));
            assert_eq!(applied, wanted, "not applied: {}", context());
            let container = running.get(key).map(|id| version(&world.engine.manifests[id]));
            if wanted.is_none() || workload.stored.controls_on(name).stopped {
                assert_eq!(container, None, "not stopped: {}", context());
            } else if dependencies_must_run(view, workload) {
                assert_eq!(container, wanted, "not running: {}", context());
            }
        }
        let allocation = Allocation::sum(stored.instances.values().map(Instance::allocation));
        assert_eq!(stored.allocation.clone().unwrap_or_default(), allocation, "on {name}");
    }

    /// Checks that the nodes of a converged cluster write nothing, and only send heartbeats.
    pub(super) fn check_idle(self: &Arc<Self>) {
        let writes = || {
            let disks = self.nodes.iter().map(|node| node.world.lock().checkers.commits);
            let prefixes = ["report/", "assign/", "services/"];
            let leader_write = self.store.get(&Key::LeaderWrite.to_string());
            (
                disks.sum::<u64>(),
                leader_write,
                prefixes.map(|prefix| self.store.list(prefix).unwrap()),
            )
        };
        let calls: Vec<u64> = self.nodes.iter().map(|node| node.connection.calls()).collect();
        let before = writes();
        self.run_for(IDLE_MS);
        assert!(writes() == before, "the cluster is not idle");
        for (node, before) in self.nodes.iter().zip(calls) {
            let calls = node.connection.calls() - before;
            assert!(calls <= MAX_IDLE_MESSAGES, "{} sent {calls} messages while idle", node.name);
        }
    }

    pub(super) fn check_empty(&self) {
        self.check_no_keys(&["workloads/", "wal/", "rollouts/"]);
        for node in &self.nodes {
            let name = &node.name;
            assert_eq!(node.world.lock().engine.model.all().count(), 0, "containers on {name}");
            self.check_no_keys(&[&format!("assign/{name}/instances/")]);
            self.check_no_keys(&[&format!("report/{name}/instances/")]);
        }
    }

    fn check_no_keys(&self, prefixes: &[&str]) {
        for prefix in prefixes {
            assert_eq!(self.store.keys(prefix), [""; 0], "keys were left behind");
        }
    }
}

fn is_placed_on(workload: &ParsedWorkload, name: &NodeName, node: &NodeView) -> bool {
    match &workload.stored.placement {
        None => false,
        Some(Placement::Node(only)) => only == name,
        Some(Placement::Selector { labels, .. }) => labels.iter().all(|(label, value)| {
            node.settings.as_ref().is_some_and(|it| it.labels.get(label) == Some(value))
        }),
    }
}

/// Returns true if each direct and indirect dependency of the workload is placed on some node, and
/// is neither stopped there nor being removed.
fn dependencies_must_run(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    workload.manifest.spec.depends_on.keys().all(|key| {
        view.workloads().get(key).is_some_and(|dependency| {
            let is_wanted = |(name, node): (&NodeName, &NodeView)| {
                is_placed_on(dependency, name, node) && !dependency.stored.controls_on(name).stopped
            };
            dependency.stored.deletion.is_none()
                && view.nodes().iter().any(is_wanted)
                && dependencies_must_run(view, dependency)
        })
    })
}
