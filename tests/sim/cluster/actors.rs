//! The simulated nodes and coordinators (the actors). Runs the real `NodeLink`, `Session` and
//! `CoordinatorLoop`, and restarts them after they are killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bargee::cluster::coordinator::{Coordinator, CoordinatorLoop, NodeChanges};
use bargee::cluster::node::{LocalNode, NodeIdentity, NodeLink, Reports};
use bargee::domain::cluster::assignment::{AssignmentSnapshot, HeartbeatLease};
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::membership::{
    Der, Enrollment, EnrollmentVersion, Member, RefusalReason,
};
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::ids::NodeName;
use bargee::domain::protocol::{ClusterConnection, Event};
use bargee::domain::report::build::{instance_reports, node_report};
use bargee::domain::time::BootInstant;
use bargee::limits;
use parking_lot::Mutex;

use super::connection::{Connection, Process};
use super::invariants::NodeHistory;
use super::network::{ServedNode, SimDialer, Socket};
use super::operator::ANCHOR;
use super::{Cluster, Scenario};
use crate::script::{CommitFault, EngineProfile, Script};
use crate::world::{ExitCause, World};

const ENGINES: [EngineProfile; 3] =
    [EngineProfile::Docker, EngineProfile::Podman, EngineProfile::Cri];
/// How many ticks in a row may return a deadline that has already passed before the simulator
/// reports a busy loop.
pub const MAX_OVERDUE_TICKS: u32 = 20;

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
    /// The public key with which the node has last joined.
    pub key: Mutex<Der>,
    /// The node's latest connection to a coordinator.
    pub socket: Mutex<Option<Arc<Socket>>>,
    index: usize,
    /// The IDs of the boots in which the agent has run, newest first.
    boots: Mutex<Vec<String>>,
    saved_assignments: Mutex<Option<Vec<u8>>>,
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
        world.cluster_identifier = Some("sim".to_owned());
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
            key: Mutex::new(Der(vec![index as u8])),
            socket: Mutex::default(),
            index,
            boots: Mutex::default(),
            saved_assignments: Mutex::default(),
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
            let Some(process) = self.connection.start_process(cluster) else { return };
            world.start_agent();
            let identity = self.record_boot(world.boot_id().to_string());
            let dialer = Box::new(SimDialer(Arc::downgrade(cluster), self.index));
            let role = NodeLink::new(dialer, process.clone(), identity, ClusterTiming::DEFAULT);
            *link = Some(Thread::new(process, role));
        }
        if self.seen_steps.swap(world.steps, Relaxed) != world.steps {
            self.connection.wake();
        }
        drop(world);
        self.socket.lock().iter().for_each(|socket| socket.deliver_to_node(cluster));
        link.as_mut().unwrap().tick_if_due(cluster, &self.connection, |link, process| {
            link.tick(&mut LocalAgent { cluster, node: self, world: &self.world, process })
        });
    }

    fn record_boot(&self, boot_id: String) -> NodeIdentity {
        let mut boots = self.boots.lock();
        boots.retain(|other| *other != boot_id);
        boots.truncate(limits::CLUSTER_EARLIER_BOOTS);
        let earlier_boots = boots.clone();
        boots.insert(0, boot_id.clone());
        NodeIdentity { boot_id, data_dir_inode: 1, earlier_boots }
    }

    /// Lists the node with a new key, and restarts its agent, as `bargee join` does.
    pub fn join(&self, cluster: &Cluster) {
        let mut key = self.key.lock();
        key.0.push(0);
        let member = Member { key: key.fingerprint(), approved: true, token: None };
        cluster.store.put(Entry::json(&Key::Member(self.name.clone()), &member));
        self.connection.kill_until(cluster.now_ms());
        cluster.log(format!("{} joins", self.name));
    }

    /// Returns true if the node knows that the cluster refuses it.
    pub fn is_refused(&self) -> bool {
        let world = self.world.lock();
        let connection = world.agent.as_ref().and_then(|it| it.status.cluster.connection.as_ref());
        matches!(connection, Some(ClusterConnection::Refused(_)))
    }

    /// Breaks the node's connection, if it has one.
    pub fn fail_connection(&self, cluster: &Cluster) -> String {
        let failed = self.socket.lock().as_ref().map(|socket| socket.fail(cluster));
        failed.unwrap_or_else(|| format!("{} has never connected", self.name))
    }

    /// Cuts the device's power. It boots again after a random time.
    pub fn cut_power(&self, cluster: &Cluster) -> String {
        let (off_ms, mut world) = (cluster.random_duration_ms(), self.world.lock());
        self.connection.kill_until(cluster.now_ms() + off_ms);
        self.socket.lock().iter().for_each(|socket| socket.go_silent());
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
    cluster: &'a Cluster,
    node: &'a SimNode,
    world: &'a Mutex<World>,
    process: &'a Process,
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
        Some(Reports { node: node_report(&agent.status, &workloads, "1", "amd64"), instances })
    }

    fn assign(&mut self, mut snapshot: AssignmentSnapshot) {
        snapshot.lease = self.on_boot_clock(snapshot.lease);
        if self.cluster.scenario.ignores_disconnect {
            let assignments = snapshot.assignments.values_mut();
            assignments.for_each(|assignment| assignment.stored.stop_after_disconnect = None);
        }
        self.cluster.releases.lock().check_secrets(&self.node.name, &snapshot);
        self.world.lock().checkers.order.on_assignments(&snapshot);
        self.send(Event::Assignments(Box::new(snapshot)));
    }

    fn renew_lease(&mut self, lease: HeartbeatLease) {
        self.send(Event::HeartbeatRenewed(self.on_boot_clock(lease)));
    }

    fn set_connection(&mut self, connection: ClusterConnection) {
        let is_bug = match &connection {
            ClusterConnection::Refused(refusal) => refusal.reason == RefusalReason::Protocol,
            ClusterConnection::Unreachable(cause) => cause.contains("protocol"),
            _ => false,
        };
        assert!(!is_bug, "{}: {connection:?}", self.node.name);
        self.send(Event::ClusterConnection(connection));
    }

    fn load_assignments(&mut self) -> Option<Vec<u8>> {
        self.node.saved_assignments.lock().clone()
    }

    fn save_assignments(&mut self, copy: &[u8]) {
        if !self.cluster.has_fault(5) {
            *self.node.saved_assignments.lock() = Some(copy.to_vec());
        }
    }

    fn enrollment_version(&mut self) -> EnrollmentVersion {
        EnrollmentVersion::default()
    }

    fn save_enrollment(&mut self, _: &Enrollment) -> bool {
        unreachable!("the simulated cluster has no CA")
    }

    fn open_stream(&mut self, _: String) {
        unreachable!("the simulator requests no streams")
    }
}

/// An agent with only the coordinator role.
pub struct SimCoordinator {
    pub connection: Connection,
    pub sessions: Mutex<Vec<Arc<ServedNode>>>,
    thread: Mutex<Option<Thread<CoordinatorLoop>>>,
    handle: Mutex<Option<(Arc<Process>, Coordinator)>>,
}

impl SimCoordinator {
    pub fn new(index: usize) -> Self {
        let connection = Connection::new(format!("c{index}"));
        let (sessions, thread, handle) = Default::default();
        Self { connection, sessions, thread, handle }
    }

    /// Returns the coordinator's API, or `None` while the coordinator is down.
    pub fn api(&self) -> Option<Coordinator> {
        self.handle.lock().clone().map(|(_, api)| api)
    }

    /// Returns the coordinator's process and API, unless that process was killed.
    pub fn running(&self) -> Option<(Arc<Process>, Coordinator)> {
        self.handle.lock().clone().filter(|(process, _)| process.is_alive())
    }

    pub fn run(&self, cluster: &Arc<Cluster>) {
        self.run_loop(cluster);
        let sessions = self.sessions.lock().clone();
        let changes = self.running().map(|(_, api)| api.take_node_changes());
        for session in &sessions {
            let is_changed = changes.as_ref().is_some_and(|changes| match changes {
                NodeChanges::All => true,
                NodeChanges::Nodes(names) => names.contains(&session.name),
            });
            session.is_woken.fetch_or(is_changed, Relaxed);
        }
        for session in &sessions {
            // A real coordinator's loop is woken when a session consumes changes from its watch.
            if session.run(cluster) {
                self.connection.wake();
            }
        }
        self.sessions.lock().retain(|session| !session.is_closed.load(Relaxed));
    }

    fn run_loop(&self, cluster: &Arc<Cluster>) {
        let Some(mut thread) = self.thread.try_lock() else { return };
        if thread.as_ref().is_none_or(|thread| !thread.process.is_alive()) {
            *thread = self.connection.start_process(cluster).map(|process| {
                let (store, platform) = (process.clone(), process.clone());
                let address = self.connection.name().to_owned();
                let role = CoordinatorLoop::new(store, platform, address, ClusterTiming::DEFAULT);
                Thread::new(process, role)
            });
            *self.handle.lock() = thread.as_ref().map(|it| (it.process.clone(), it.role.handle()));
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
