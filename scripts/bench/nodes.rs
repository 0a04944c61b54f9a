//! Simulates many nodes in this process. Each is the real node role with its own connections to the
//! cluster store, but without a reconciler or an engine.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::Builder;
use std::time::{Duration, Instant};

use bargee::cluster::Platform;
use bargee::cluster::node::{LocalNode, NodeIdentity, NodeLink, Reports};
use bargee::cluster::store::{self, StoreOptions};
use bargee::domain::cluster::assignment::{AssignmentSnapshot, HeartbeatLease};
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::ids::{NodeName, WorkloadKey};
use bargee::domain::report::{Details, InstanceReport, NodeReport};
use bargee::domain::status::ClusterConnection;
use bargee::domain::time::{BootInstant, Millis, Now};
use bargee::os::clock;
use crossbeam_channel::{Select, Sender, TryRecvError, unbounded};
use parking_lot::Mutex;

use crate::Result;
use crate::stopwatch::{now, pause, wait_until};

/// The reports of a real node, which the simulated nodes copy.
pub struct Templates {
    pub node: NodeReport,
    pub instances: BTreeMap<WorkloadKey, InstanceReport>,
}

/// The simulated nodes. Dropping this value stops their threads.
pub struct Nodes {
    nodes: Vec<(Arc<Progress>, Sender<()>)>,
    is_reporting: Arc<AtomicBool>,
}

/// How far one node has come. Generation 0 stands for having no assignments.
#[derive(Default)]
struct Progress {
    /// The generation that all of the node's workloads last had, and when they got it.
    received: Mutex<Option<(u64, Instant)>>,
    /// The generation that the node has reported to the cluster store.
    reported: Mutex<Option<u64>>,
}

impl Nodes {
    /// Starts `count` nodes, one after another.
    pub fn start(options: &StoreOptions, count: usize, templates: Templates) -> Result<Self> {
        let (templates, platform) = (Arc::new(templates), Arc::new(BenchPlatform::default()));
        let mut all = Self { nodes: Vec::new(), is_reporting: Arc::new(AtomicBool::new(true)) };
        for number in 0..count {
            let name = NodeName::parse(&format!("node-{number:05}"))?;
            let identity = NodeIdentity { name, boot_id: "boot".to_owned(), data_dir_inode: 1 };
            let store = store::connect(options)?;
            let mut link = NodeLink::new(store, platform.clone(), identity, ClusterTiming::DEFAULT);
            let (progress, (wake, woken)) = (Arc::new(Progress::default()), unbounded());
            let mut node = Node {
                templates: Arc::clone(&templates),
                is_reporting: Arc::clone(&all.is_reporting),
                progress: Arc::clone(&progress),
                snapshot: AssignmentSnapshot::default(),
                reporting: None,
                is_connected: false,
            };
            Builder::new().spawn(move || {
                while woken.try_recv() != Err(TryRecvError::Disconnected) {
                    let deadline = link.tick(&mut node);
                    node.is_connected = link.changes().is_some();
                    let mut select = Select::new();
                    select.recv(&woken);
                    if let Some(changes) = link.changes() {
                        select.recv(changes);
                        *node.progress.reported.lock() = node.reporting;
                    }
                    let _ = select.ready_timeout(deadline.since(boot_instant()).into());
                }
            })?;
            all.nodes.push((progress, wake));
            pause(Duration::from_millis(5));
        }
        all.wait_until_reported(0)?;
        Ok(all)
    }

    /// Makes the nodes keep their reports back until [`Self::wait_until_reported`].
    pub fn hold_reports(&self) {
        self.is_reporting.store(false, SeqCst);
    }

    /// Waits until all workloads of all nodes have `generation`. Returns when the last node got it.
    pub fn wait_until_received(&self, generation: u64) -> Result<Instant> {
        let mut times = Vec::new();
        for (progress, _) in &self.nodes {
            times.push(wait_until("the nodes to receive their assignments", || {
                progress.received.lock().filter(|(it, _)| *it == generation).map(|(_, at)| at)
            })?);
        }
        Ok(times.into_iter().max().ok_or("there are no nodes")?)
    }

    /// Lets the nodes report, and waits until all have reported `generation`.
    pub fn wait_until_reported(&self, generation: u64) -> Result<()> {
        if !self.is_reporting.swap(true, SeqCst) {
            self.nodes.iter().try_for_each(|(_, wake)| wake.send(()))?;
        }
        self.nodes.iter().try_for_each(|(progress, _)| {
            let is_done = || (*progress.reported.lock() == Some(generation)).then_some(());
            wait_until("the nodes to report", is_done)
        })
    }
}

/// A node whose workloads are running as soon as they are assigned.
struct Node {
    templates: Arc<Templates>,
    is_reporting: Arc<AtomicBool>,
    progress: Arc<Progress>,
    snapshot: AssignmentSnapshot,
    /// The generation of the reports that were last passed to the node role.
    reporting: Option<u64>,
    is_connected: bool,
}

impl LocalNode for Node {
    fn renew_lease(&mut self, _: HeartbeatLease) {}

    fn reports(&mut self) -> Option<Reports> {
        // The node role does not reconnect without reports.
        (self.is_reporting.load(SeqCst) || !self.is_connected).then_some(())?;
        let instances = self.snapshot.assignments.iter().filter_map(|(id, assignment)| {
            let mut report = self.templates.instances.get(&assignment.stored.workload)?.clone();
            let (status, generation) = (report.status.as_mut()?, assignment.stored.generation);
            let details = Details { observed_generation: generation, ..status.details.decode() };
            (status.generation, status.details) = (generation, details.into());
            Some((id.clone(), report))
        });
        let applied_change = self.snapshot.head.as_ref().and_then(|it| it.changes.last().cloned());
        self.reporting = self.progress.received.lock().map(|(generation, _)| generation);
        let node = NodeReport { applied_change, ..self.templates.node.clone() };
        Some(Reports { node, instances: instances.collect() })
    }

    fn assign(&mut self, snapshot: AssignmentSnapshot) {
        let generations = snapshot.assignments.values().map(|it| it.stored.generation);
        let is_complete = generations.len() == self.templates.instances.len();
        let generation = generations.min().filter(|_| is_complete).unwrap_or(0);
        let mut received = self.progress.received.lock();
        if received.is_none_or(|(previous, _)| previous != generation) {
            *received = Some((generation, now()));
        }
        self.snapshot = snapshot;
    }

    fn set_connection(&mut self, _: ClusterConnection) {}
}

#[derive(Default)]
struct BenchPlatform {
    hasher: RandomState,
    draws: AtomicU64,
}

impl Platform for BenchPlatform {
    fn now(&self) -> Now {
        Now { instant: boot_instant(), wall_ms: 0 }
    }

    fn random(&self) -> [u8; 16] {
        let draw = || u128::from(self.hasher.hash_one(self.draws.fetch_add(1, SeqCst)));
        (draw() << 64 | draw()).to_be_bytes()
    }

    fn sleep(&self, duration: Millis) {
        pause(duration.into());
    }
}

fn boot_instant() -> BootInstant {
    BootInstant(clock::boot_ms())
}
