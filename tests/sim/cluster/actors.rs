//! The simulated nodes and coordinators (the actors). Runs the real `NodeLink` and
//! `CoordinatorLoop`, and restarts them after they are killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bargee::cluster::coordinator::{Coordinator, CoordinatorLoop};
use bargee::cluster::node::{LocalNode, NodeIdentity, NodeLink, Reports};
use bargee::domain::cluster::assignment::{AssignmentSnapshot, HeartbeatLease};
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::ids::NodeName;
use bargee::domain::protocol::{ClusterConnection, Event};
use bargee::domain::report::build::{instance_reports, node_report};
use bargee::domain::time::BootInstant;
use parking_lot::Mutex;

use super::connection::{Connection, Process};
use super::invariants::NodeHistory;
use super::operator::ANCHOR;
use super::{Cluster, Scenario};
use crate::script::{CommitFault, EngineProfile, Script};
use crate::world::{ExitCause, World};

const ENGINES: [EngineProfile; 3] =
    [EngineProfile::Docker, EngineProfile::Podman, EngineProfile::Cri];
/// How many ticks in a row may return a deadline that has already passed before the simulator
/// reports a busy loop.
const MAX_OVERDUE_TICKS: u32 = 20;

/// The simulated thread of a node or coordinator role. Like the agent's real threads, it ticks only
/// at its deadline or when it is woken, so a missing deadline or wake-up stalls the cluster.
struct Thread<R> {
    process: Arc<Process>,
    role: R,
    deadline_ms: u64,
    overdue_ticks: u32,
}

impl<R> Thread<R> {
    fn new(process: Arc<Process>, role: R) -> Self {
        Self { process, role, deadline_ms: 0, overdue_ticks: 0 }
    }

    fn tick_if_due(
        &mut self,
        cluster: &Cluster,
        connection: &Connection,
        tick: impl FnOnce(&mut R, &Process) -> BootInstant,
    ) {
        connection.deliver_changes(cluster);
        if connection.take_wakeup() || cluster.now_ms() >= self.deadline_ms {
            self.deadline_ms = tick(&mut self.role, &self.process).0;
            // Asking to tick again at once is not a busy loop while the watch has unread changes.
            let is_overdue = self.deadline_ms <= cluster.now_ms() && !connection.has_changes();
            self.overdue_ticks = if is_overdue { self.overdue_ticks + 1 } else { 0 };
            let name = connection.name();
            assert!(self.overdue_ticks < MAX_OVERDUE_TICKS, "{name} is in a busy loop");
        }
    }
}

/// A simulated device whose agent has the node role.
pub struct SimNode {
    pub name: NodeName,
    pub connection: Connection,
    pub world: Mutex<World>,
    pub history: Mutex<NodeHistory>,
    link: Mutex<Option<Thread<NodeLink>>>,
    /// The reconciler's step count when the `NodeLink` was last woken to report status changes.
    seen_steps: AtomicU64,
}

impl SimNode {
    pub fn new(index: usize, scenario: Scenario) -> Self {
        let seed = scenario.seed.wrapping_add(index as u64);
        let engine = ENGINES[seed as usize % ENGINES.len()];
        let script = Script { seed, engine, max_latency_ms: 300, actions: Vec::new() };
        let mut world = World::new(&script, None, scenario.is_traced);
        world.kill_agent(false);
        world.cluster_store = Some("sim".to_owned());
        // The dependency order checker takes cubic time in the number of waiting workloads, which
        // is too slow for the large applies.
        world.checkers.order.enabled = !scenario.has_batch;
        world.checkers.order.lag_ms = 5_000;
        let name = format!("n{index}");
        Self {
            name: NodeName::parse(&name).unwrap(),
            connection: Connection::new(name),
            world: Mutex::new(world),
            history: Mutex::default(),
            link: Mutex::default(),
            seen_steps: AtomicU64::new(0),
        }
    }

    /// Advances the device to the cluster's time, restarts its agent if needed, and ticks its
    /// `NodeLink` if that is due.
    pub fn run(&self, cluster: &Arc<Cluster>) {
        let mut world = self.world.lock();
        let behind_ms = cluster.now_ms().saturating_sub(world.now);
        world.advance(behind_ms);
        let Some(mut link) = self.link.try_lock() else { return };
        if link.take_if(|link| !link.process.is_alive()).is_some() {
            world.kill_agent(cluster.below(2) == 0);
        }
        if link.is_none() {
            let store = cluster.store.node_user(&self.name);
            let Some(process) = self.connection.start_process(cluster, store) else { return };
            world.start_agent();
            let boot_id = world.boot_id().to_string();
            let identity = NodeIdentity { name: self.name.clone(), boot_id, data_dir_inode: 1 };
            let (store, platform) = (process.clone(), process.clone());
            let role = NodeLink::new(store, platform, identity, ClusterTiming::DEFAULT);
            *link = Some(Thread::new(process, role));
        }
        if self.seen_steps.swap(world.steps, Relaxed) != world.steps {
            self.connection.wake();
        }
        drop(world);
        link.as_mut().unwrap().tick_if_due(cluster, &self.connection, |link, process| {
            link.tick(&mut LocalAgent { world: &self.world, process, scenario: cluster.scenario })
        });
    }

    /// Cuts the device's power. It boots again after a random time.
    pub fn cut_power(&self, cluster: &Cluster) -> String {
        let (off_ms, mut world) = (cluster.random_duration_ms(), self.world.lock());
        self.connection.kill_until(cluster.now_ms() + off_ms);
        world.cut_power(cluster.below(2) == 0, off_ms, off_ms);
        self.history.lock().on_power_cut();
        format!("{} loses power for {off_ms} ms", self.name)
    }

    /// Makes one of the next commits to the device's local database fail.
    pub fn fail_commit(&self, cluster: &Cluster) -> String {
        let fault = *cluster.pick(&[CommitFault::NotWritten, CommitFault::WrittenButFailed]);
        self.world.lock().store.commit_fault = Some((*cluster.pick(&[0, 0, 1, 2]), fault));
        format!("a commit on {} will fail: {fault:?}", self.name)
    }

    /// Makes one of the device's containers exit with an error.
    pub fn crash_container(&self, cluster: &Cluster) -> String {
        let mut world = self.world.lock();
        let victim = world.nth_container(cluster.below(8) as u8, |container| {
            let name = container.labels.as_ref().map(|labels| labels.key.name.as_str());
            container.is_live() && name != Some(ANCHOR)
        });
        // An update that crashes while it is being verified stays rolled back for a long time.
        let is_stable = |id: &_| {
            world.engine.runs.get(id).is_some_and(|run| run.was_observed_stable(world.now))
        };
        let victim = victim.filter(is_stable);
        if let Some(id) = &victim {
            world.end_current_run(id, 1, ExitCause::Spontaneous);
        }
        format!("container {victim:?} crashes on {}", self.name)
    }
}

/// Connects a `NodeLink` to the simulated reconciler of the same agent process.
struct LocalAgent<'a> {
    world: &'a Mutex<World>,
    process: &'a Process,
    scenario: Scenario,
}

impl LocalAgent<'_> {
    fn send(&self, event: Event) {
        if self.process.is_alive() {
            self.world.lock().step_reconciler(event);
        }
    }

    /// Converts a lease from the cluster's clock, which the `NodeLink` reads, to the device's boot
    /// clock, which its reconciler reads.
    fn on_boot_clock(&self, lease: HeartbeatLease) -> HeartbeatLease {
        let booted_at = self.world.lock().clock.booted_at;
        let convert = |at: BootInstant| BootInstant(at.0.saturating_add_signed(-booted_at));
        HeartbeatLease {
            renewed_at: convert(lease.renewed_at),
            expires_at: convert(lease.expires_at),
        }
    }
}

impl LocalNode for LocalAgent<'_> {
    fn reports(&mut self) -> Option<Reports> {
        let world = self.world.lock();
        let agent = world.agent.as_ref()?;
        let workloads: Vec<_> = agent.statuses.values().cloned().collect();
        let instances = instance_reports(&agent.status, &workloads, |_| Default::default())?;
        Some(Reports {
            node: node_report(&agent.status, &workloads, "1", "amd64", None),
            instances,
        })
    }

    fn assign(&mut self, mut snapshot: AssignmentSnapshot) {
        snapshot.lease = self.on_boot_clock(snapshot.lease);
        if self.scenario.ignores_disconnect {
            let assignments = snapshot.assignments.values_mut();
            assignments.for_each(|assignment| assignment.stored.stop_after_disconnect = None);
        }
        self.world.lock().checkers.order.on_assignments(&snapshot);
        self.send(Event::Assignments(Box::new(snapshot)));
    }

    fn renew_lease(&mut self, lease: HeartbeatLease) {
        self.send(Event::HeartbeatRenewed(self.on_boot_clock(lease)));
    }

    fn set_connection(&mut self, connection: ClusterConnection) {
        self.send(Event::ClusterConnection(connection));
    }
}

/// An agent with only the coordinator role.
pub struct SimCoordinator {
    pub connection: Connection,
    thread: Mutex<Option<Thread<CoordinatorLoop>>>,
    handle: Mutex<Option<Coordinator>>,
}

impl SimCoordinator {
    pub fn new(index: usize) -> Self {
        let connection = Connection::new(format!("c{index}"));
        Self { connection, thread: Mutex::default(), handle: Mutex::default() }
    }

    /// Returns the coordinator's API, or `None` while the coordinator is down.
    pub fn api(&self) -> Option<Coordinator> {
        self.handle.lock().clone()
    }

    pub fn run(&self, cluster: &Arc<Cluster>) {
        let Some(mut thread) = self.thread.try_lock() else { return };
        if thread.as_ref().is_none_or(|thread| !thread.process.is_alive()) {
            *thread =
                self.connection.start_process(cluster, cluster.store.clone()).map(|process| {
                    let (store, platform) = (process.clone(), process.clone());
                    let address = self.connection.name().to_owned();
                    let role =
                        CoordinatorLoop::new(store, platform, address, ClusterTiming::DEFAULT);
                    Thread::new(process, role)
                });
            *self.handle.lock() = thread.as_ref().map(|thread| thread.role.handle());
        }
        let Some(thread) = &mut *thread else { return };
        thread.tick_if_due(cluster, &self.connection, |role, _| {
            // Ignore a coordinator that is not serving. `check_coordinators` verifies that it
            // serves again after the faults have ended.
            let _ = role.handle().read(|view| cluster.check_batch_is_whole(view));
            role.tick()
        });
    }

    /// Shuts the coordinator down gracefully, or kills it if it is in the middle of a tick.
    pub fn stop_until(&self, cluster: &Cluster, ms: u64) -> String {
        let mut thread = self.thread.try_lock();
        if let Some(thread) = thread.as_mut().and_then(|thread| thread.take()) {
            cluster.log(format!("{} shuts down", self.connection.name()));
            thread.role.shutdown();
        }
        self.connection.kill_until(ms)
    }
}
