//! Tests that cluster requests are atomic, by interrupting a coordinator at each cluster store
//! write that commits a request or assigns its workloads to nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bargee::cluster::Platform;
use bargee::cluster::coordinator::ClusterError;
use bargee::cluster::store::{self, ClusterStoreError, StoreKind, StoreOptions};
use bargee::domain::cluster::assignment::Allocation;
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::coordinator::admission::{ClusterApply, ClusterRequest};
use bargee::domain::ids::WorkloadKey;
use bargee::domain::time::{BootInstant, Millis, Now};
use bargee::os::clock;
use bargee::testkit::cluster::{FakePlatform, Phase};

use super::harness::{Cluster, apply, documents, fleet, key, node, run_job};
use crate::support::cluster_store::StoreServer;

/// The generation of each workload, and the memory that is allocated on all nodes, in MiB.
type Outcome = (BTreeMap<WorkloadKey, u64>, u64);

/// A request to a cluster that has the workloads `w0` to `w2`, each of which reserves 8 MiB.
struct Scenario {
    request: ClusterRequest,
    applied: Outcome,
    /// The minimum number of cluster store writes to commit the request and assign its workloads.
    writes: usize,
}

impl Scenario {
    /// Prunes `w0`, updates `w1` and `w2`, and creates the rest of `count` workloads.
    fn apply(count: usize) -> Self {
        let documents = documents(&fleet(1..count + 1, 16));
        let request =
            ClusterApply { documents, prune: true, allow_removal: true, ..Default::default() };
        let generations = (1..=count).map(|n| (key(&format!("w{n}")), if n < 3 { 2 } else { 1 }));
        let applied = (generations.collect(), 16 * count as u64);
        Self { request: ClusterRequest::Apply(request), applied, writes: 4 * count / 64 }
    }

    fn set() -> Self {
        let manifest = Box::new(documents(&fleet(0..1, 16)).workloads.remove(0).manifest);
        let (mut generations, mib) = unchanged();
        generations.insert(key("w0"), 2);
        let request = ClusterRequest::SetResources { generation: 1, manifest };
        Self { request, applied: (generations, mib + 8), writes: 4 }
    }

    fn run() -> Self {
        let (mut generations, mib) = unchanged();
        generations.insert(key("job"), 1);
        Self { request: run_job("uid"), applied: (generations, mib), writes: 4 }
    }
}

fn unchanged() -> Outcome {
    (["w0", "w1", "w2"].map(|name| (key(name), 1)).into(), 24)
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    /// The coordinator dies right after the store write, and another coordinator takes over.
    Kill,
    /// One store write fails (`Phase::Before`) or loses its reply (`Phase::After`). The coordinator
    /// survives, and must recover without a second coordinator.
    Fail(Phase),
}

/// Runs `scenario` once per store write, each time in a new cluster and with `fault` at that write.
fn interrupt_each_write(scenario: &Scenario, fault: Fault, mut new: impl FnMut() -> Cluster) {
    let writes = (0..).take_while(|write| interrupt(&new(), scenario, fault, *write)).count();
    assert!(writes >= scenario.writes, "only {writes} writes were interrupted");
}

/// Runs `scenario` with `fault` at store write number `write`, and checks that the request took
/// full effect or none. Returns false if the scenario makes too few writes to reach the fault.
fn interrupt(cluster: &Cluster, scenario: &Scenario, fault: Fault, write: usize) -> bool {
    let victim = cluster.start("victim");
    victim.handle.execute(apply(&fleet(0..3, 8))).unwrap();
    cluster.settle(&[&victim]);
    let successor = if fault == Fault::Kill { cluster.start("successor") } else { victim.clone() };

    let writes = Arc::new(AtomicUsize::new(0));
    let (counter, connection) = (Arc::clone(&writes), victim.store.clone());
    victim.store.set_hook(move |call, phase| {
        let is_phase = fault == Fault::Fail(phase) || (fault, phase) == (Fault::Kill, Phase::After);
        if call.is_write() && is_phase && counter.fetch_add(1, Ordering::Relaxed) == write {
            connection.set_unreachable(fault == Fault::Kill);
            return Err(ClusterStoreError::Unreachable("interrupted".to_owned()));
        }
        Ok(())
    });
    let was_interrupted = || writes.load(Ordering::Relaxed) > write;
    let result = victim.handle.execute(scenario.request.clone());
    cluster.run_until(&[&victim], || was_interrupted() || cluster.is_settled());
    victim.store.clear_hook();
    if was_interrupted() {
        cluster.run_until(&[&successor], || successor.is_leader() && cluster.is_settled());
    }

    let context = format!("{fault:?} at write {write}: {:?}", result.as_ref().map(drop));
    let workloads = cluster.workloads();
    // A pruned workload keeps its record, so that its release can be undone.
    let active = workloads.iter().filter(|(_, one)| one.deletion.is_none());
    let generations = active.map(|(key, one)| (key.clone(), one.generation)).collect();
    let allocations = ["n0", "n1", "n2"].map(|name| cluster.json(&Key::Allocation(node(name))));
    let bytes: u64 = allocations.iter().flatten().map(|one: &Allocation| one.memory_bytes).sum();
    let expected = match result {
        Ok(_) => scenario.applied.clone(),
        Err(ClusterError::OutcomeUnknown(_)) if fault != Fault::Fail(Phase::Before) => {
            scenario.applied.clone()
        }
        Err(_) => unchanged(),
    };
    assert_eq!((generations, bytes >> 20), expected, "{context}");
    if let Some(job) = workloads.get(&key("job")) {
        // The cluster must remove a `bargee run` job itself only if the client got an error,
        // because that client does not know that the job exists.
        assert_eq!(job.one_off.unwrap().abandoned, result.is_err(), "{context}");
    }
    was_interrupted()
}

fn in_memory() -> Cluster {
    Cluster::in_memory().0
}

#[test]
#[ignore = "test.sh --full scale"]
fn large_apply_is_atomic_when_the_coordinator_is_killed() {
    interrupt_each_write(&Scenario::apply(300), Fault::Kill, in_memory);
}

#[test]
fn set_and_run_are_atomic_when_the_coordinator_is_killed() {
    interrupt_each_write(&Scenario::set(), Fault::Kill, in_memory);
    interrupt_each_write(&Scenario::run(), Fault::Kill, in_memory);
}

#[test]
fn coordinator_finishes_or_discards_its_own_operation_after_a_failed_write() {
    for phase in [Phase::Before, Phase::After] {
        interrupt_each_write(&Scenario::apply(120), Fault::Fail(phase), in_memory);
        interrupt_each_write(&Scenario::set(), Fault::Fail(phase), in_memory);
    }
    interrupt_each_write(&Scenario::run(), Fault::Fail(Phase::After), in_memory);
}

/// The real clock, with seeded random numbers.
struct RealTime(FakePlatform);

impl Platform for RealTime {
    fn now(&self) -> Now {
        Now { instant: BootInstant(clock::boot_ms()), wall_ms: clock::wall_ms() }
    }

    fn random(&self) -> [u8; 16] {
        self.0.random()
    }

    fn sleep(&self, duration: Millis) {
        let _ = crossbeam_channel::never::<()>().recv_timeout(duration.into());
    }
}

/// Uses SQLite if there is no `server`.
fn kill_at_each_write_on(server: Option<StoreServer>) {
    let directory = tempfile::tempdir().unwrap();
    let platform: Arc<dyn Platform> = Arc::new(RealTime(FakePlatform::new(1)));
    let timing = ClusterTiming {
        service_ttl: Millis::seconds(2),
        leader_ttl: Millis::seconds(2),
        takeover: Millis(500),
        ..ClusterTiming::DEFAULT
    };
    for scenario in [Scenario::apply(300), Scenario::set(), Scenario::run()] {
        interrupt_each_write(&scenario, Fault::Kill, || {
            let name = platform.token().to_string();
            let store = match &server {
                Some(server) => {
                    store::connect(&StoreOptions { prefix: format!("/{name}"), ..server.options() })
                }
                None => store::open_embedded(&directory.path().join(name), Arc::clone(&platform)),
            };
            let (store, platform) = (store.unwrap(), Arc::clone(&platform));
            Cluster { store, platform, timing, step: Millis(50) }
        });
    }
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn requests_are_atomic_when_the_coordinator_is_killed_on_sqlite() {
    kill_at_each_write_on(None);
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn requests_are_atomic_when_the_coordinator_is_killed_on_etcd() {
    kill_at_each_write_on(Some(StoreServer::start(StoreKind::Etcd)));
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn requests_are_atomic_when_the_coordinator_is_killed_on_redis() {
    kill_at_each_write_on(Some(StoreServer::start(StoreKind::Redis)));
}
