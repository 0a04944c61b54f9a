//! Simulates many nodes in this process. Each is the real node role with its own key and TLS
//! connection, but without a reconciler or an engine.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::Builder;
use std::time::Instant;

use bargee::cluster::Platform;
use bargee::cluster::identity::IdentityFile;
use bargee::cluster::net::{self, NodeDialer};
use bargee::cluster::node::{LocalNode, NodeIdentity, NodeLink, Reports};
use bargee::domain::cluster::assignment::{AssignmentSnapshot, HeartbeatLease};
use bargee::domain::cluster::membership::{Enrollment, EnrollmentVersion, JoinToken};
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::ids::{NodeName, WorkloadKey};
use bargee::domain::report::{Details, InstanceReport, NodeReport};
use bargee::domain::status::ClusterConnection;
use bargee::domain::time::{BootInstant, Millis, Now};
use bargee::os::clock;
use crossbeam_channel::{Receiver, Select, Sender, TryRecvError, unbounded};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::Result;
use crate::agent::Agent;
use crate::stopwatch::{now, pause, wait_until};

/// The number of nodes that join at the same time.
const CONCURRENT_JOINS: usize = 8;

/// The reports of a real node, which the simulated nodes copy.
pub struct Templates {
    pub node: NodeReport,
    pub instances: BTreeMap<WorkloadKey, InstanceReport>,
}

/// The simulated nodes. Dropping this value stops their threads.
pub struct Nodes {
    nodes: Vec<(Arc<Mutex<Progress>>, Sender<()>)>,
    is_reporting: Arc<AtomicBool>,
    _directory: TempDir,
}

/// How far one node has come.
#[derive(Default)]
struct Progress {
    /// The generation that all of the node's workloads last had, and when they got it. Generation 0
    /// stands for having no assignments.
    received: Option<(u64, Instant)>,
    /// When the node last got its assignments, which it does after each change and each reconnect.
    synced_at: Option<Instant>,
}

impl Nodes {
    /// Joins `count` nodes to the cluster of `coordinator`, and waits until they have connected.
    pub fn start(coordinator: &Agent, count: usize, templates: &Arc<Templates>) -> Result<Self> {
        let (_, maximum) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, maximum, maximum)?;
        let token = coordinator.run(&["node", "token", "create", "--uses", &count.to_string()])?;
        let (token, directory): (JoinToken, _) = (token.trim().parse()?, tempfile::tempdir()?);
        let (platform, is_reporting) =
            (Arc::new(BenchPlatform::default()), Arc::new(AtomicBool::new(true)));
        let start = |number: usize| -> Result<_> {
            let identity = join(&token, &format!("node-{number:05}"), directory.path())?;
            let node = Node {
                templates: Arc::clone(templates),
                is_reporting: Arc::clone(&is_reporting),
                progress: Arc::default(),
                enrollment: identity.enrollment().ok_or("no enrollment")?.version,
                snapshot: AssignmentSnapshot::default(),
                is_connected: false,
            };
            let machine = NodeIdentity {
                boot_id: "boot".to_owned(),
                data_dir_inode: 1,
                earlier_boots: Vec::new(),
            };
            let dialer = Box::new(NodeDialer::new(Arc::new(identity), None));
            let link = NodeLink::new(dialer, platform.clone(), machine, ClusterTiming::DEFAULT);
            let (progress, (wake, woken)) = (Arc::clone(&node.progress), unbounded());
            Builder::new().spawn(move || node.run(link, &woken))?;
            Ok((progress, wake))
        };
        let (mut nodes, start) = (Vec::new(), &start);
        std::thread::scope(|scope| -> Result<()> {
            let threads: [_; CONCURRENT_JOINS] = std::array::from_fn(|first| {
                let numbers = (first..count).step_by(CONCURRENT_JOINS);
                scope.spawn(move || numbers.map(start).collect::<Result<Vec<_>>>())
            });
            for thread in threads {
                nodes.extend(thread.join().map_err(|_| "a join panicked")??);
            }
            Ok(())
        })?;
        let all = Self { nodes, is_reporting, _directory: directory };
        all.wait_until_received(0)?;
        Ok(all)
    }

    /// Makes the nodes keep their reports back, or send them again.
    pub fn set_reporting(&self, is_reporting: bool) -> Result<()> {
        if !self.is_reporting.swap(is_reporting, SeqCst) {
            self.nodes.iter().try_for_each(|(_, wake)| wake.send(()))?;
        }
        Ok(())
    }

    /// Waits until all workloads of all nodes have `generation`. Returns when the last node got it.
    pub fn wait_until_received(&self, generation: u64) -> Result<Instant> {
        self.wait_for_all("the nodes to receive their assignments", |progress| {
            progress.received.filter(|(it, _)| *it == generation).map(|(_, at)| at)
        })
    }

    /// Waits until all nodes have synced after `since`. Returns when the last one did.
    pub fn wait_until_synced(&self, since: Instant) -> Result<Instant> {
        self.wait_for_all("the nodes to connect", |it| it.synced_at.filter(|at| *at > since))
    }

    fn wait_for_all(
        &self,
        what: &str,
        done_at: impl Fn(&Progress) -> Option<Instant>,
    ) -> Result<Instant> {
        let mut times = Vec::new();
        for (progress, _) in &self.nodes {
            times.push(wait_until(what, || done_at(&progress.lock()))?);
        }
        Ok(times.into_iter().max().ok_or("there are no nodes")?)
    }
}

/// Joins the node `name`, and keeps its identity under `directory`.
fn join(token: &JoinToken, name: &str, directory: &Path) -> Result<IdentityFile> {
    let data_dir = directory.join(name);
    std::fs::create_dir(&data_dir)?;
    let identity = IdentityFile::open(&data_dir)?;
    let (response, _) = net::join(token, &identity.key()?, &NodeName::parse(name)?)?;
    identity.set_enrollment(response.map_err(|refusal| refusal.message)?.enrollment)?;
    Ok(identity)
}

/// A node whose workloads are running as soon as they are assigned.
struct Node {
    templates: Arc<Templates>,
    is_reporting: Arc<AtomicBool>,
    progress: Arc<Mutex<Progress>>,
    enrollment: EnrollmentVersion,
    snapshot: AssignmentSnapshot,
    is_connected: bool,
}

impl Node {
    fn run(mut self, mut link: NodeLink, woken: &Receiver<()>) {
        while woken.try_recv() != Err(TryRecvError::Disconnected) {
            let deadline = link.tick(&mut self);
            self.is_connected = link.incoming().is_some();
            let mut select = Select::new();
            select.recv(woken);
            if let Some(incoming) = link.incoming() {
                select.recv(incoming);
            }
            let _ = select.ready_timeout(deadline.since(boot_instant()).into());
        }
    }
}

impl LocalNode for Node {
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
        let node = NodeReport { applied_change, ..self.templates.node.clone() };
        Some(Reports { node, instances: instances.collect() })
    }

    fn assign(&mut self, snapshot: AssignmentSnapshot) {
        let generations = snapshot.assignments.values().map(|it| it.stored.generation);
        let is_complete = generations.len() == self.templates.instances.len();
        let generation = generations.min().filter(|_| is_complete).unwrap_or(0);
        let mut progress = self.progress.lock();
        if progress.received.is_none_or(|(previous, _)| previous != generation) {
            progress.received = Some((generation, now()));
        }
        progress.synced_at = Some(now());
        self.snapshot = snapshot;
    }

    fn renew_lease(&mut self, _: HeartbeatLease) {}

    fn set_connection(&mut self, _: ClusterConnection) {}

    fn load_assignments(&mut self) -> Option<Vec<u8>> {
        None
    }

    fn save_assignments(&mut self, _: &[u8]) {}

    fn enrollment_version(&mut self) -> EnrollmentVersion {
        self.enrollment.clone()
    }

    fn save_enrollment(&mut self, _: &Enrollment) -> bool {
        false
    }

    fn open_stream(&mut self, _: String) {}
}

/// The real clock, and random numbers.
#[derive(Default)]
pub struct BenchPlatform {
    hasher: RandomState,
    draws: AtomicU64,
}

impl Platform for BenchPlatform {
    fn now(&self) -> Now {
        Now { instant: boot_instant(), wall_ms: clock::wall_ms() }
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
