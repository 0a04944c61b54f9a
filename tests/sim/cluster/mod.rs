//! Simulates a cluster on one in-memory cluster store: two coordinators, and three devices of the
//! single-node simulator that each run the node role.
//!
//! Everything runs on one thread. Coordinators and their sessions make blocking calls to the
//! store, so they are interleaved by running the rest of the cluster from inside such a call. Doing
//! that for a long time simulates a paused thread.

mod actors;
mod connection;
mod convergence;
mod invariants;
mod network;
mod operator;
mod replicas;
mod rollouts;
mod scale;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bargee::cluster::Platform;
use bargee::domain::time::Millis;
use bargee::testkit::cluster::{Backup, FakePlatform, MemoryStore};
use parking_lot::Mutex;

use self::actors::{SimCoordinator, SimNode};
use self::connection::{Connection, LateCommit};
use self::operator::Operator;
use crate::env_number;
use crate::random::Random;

const NODES: usize = 3;
const COORDINATORS: usize = 2;
/// The number of steps to simulate when `BARGEE_SIM_STEPS` is not set.
const DEFAULT_STEPS: u64 = 11_000;

/// How long a cluster may need after its last fault began: the fault lasts up to 100 s, a silent
/// watch is noticed after a minute, and a node retries after another minute.
const RECOVERY_MS: u64 = 240_000;

/// The options of one simulation run, most of which are derived from its seed.
#[derive(Clone, Copy)]
struct Scenario {
    seed: u64,
    /// True if the store may be wiped or restored, and nodes may be removed by force.
    may_lose_data: bool,
    /// True if the simulated operator makes applies that need several store transactions. They are
    /// slow to simulate.
    has_batch: bool,
    /// True if the run uses the workloads and requests of the [`replicas`] module.
    has_replicas: bool,
    /// A planted bug: the nodes ignore `stopAfterDisconnect`.
    ignores_disconnect: bool,
    /// True if each simulated device logs its events, for printing when the seed fails.
    is_traced: bool,
}

impl Scenario {
    fn new(seed: u64) -> Self {
        let has_batch = seed % 10 == 3;
        let has_replicas = seed % 4 == 1 && !has_batch;
        let (may_lose_data, ignores_disconnect, is_traced) = (seed % 3 == 2, false, false);
        Self { seed, may_lose_data, has_batch, has_replicas, ignores_disconnect, is_traced }
    }
}

/// One simulated cluster. Each node and coordinator holds a lock while it runs, so that a nested
/// [`Cluster::run_for`] inside one of its store calls does not run it again.
struct Cluster {
    scenario: Scenario,
    clock: FakePlatform,
    store: MemoryStore,
    nodes: Vec<SimNode>,
    coordinators: Vec<SimCoordinator>,
    operator: Mutex<Operator>,
    releases: Mutex<rollouts::Releases>,
    random: Mutex<Random>,
    backup: Mutex<Option<Backup>>,
    has_faults: AtomicBool,
    late_commits: Mutex<Vec<LateCommit>>,
    store_writes: AtomicU64,
    trace: Mutex<Vec<String>>,
}

impl Cluster {
    fn new(scenario: Scenario) -> Arc<Self> {
        let clock = FakePlatform::new(scenario.seed);
        let cluster = Arc::new(Self {
            scenario,
            store: MemoryStore::new(&clock),
            clock,
            nodes: (0..NODES).map(|index| SimNode::new(index, scenario)).collect(),
            coordinators: (0..COORDINATORS).map(SimCoordinator::new).collect(),
            operator: Mutex::default(),
            releases: Mutex::default(),
            random: Mutex::new(Random::new(scenario.seed)),
            backup: Mutex::default(),
            has_faults: AtomicBool::new(false),
            late_commits: Mutex::default(),
            store_writes: AtomicU64::new(0),
            trace: Mutex::default(),
        });
        cluster.nodes.iter().for_each(|node| node.join(&cluster));
        cluster
    }

    fn now_ms(&self) -> u64 {
        self.clock.now().instant.0
    }

    fn below(&self, bound: u64) -> u64 {
        self.random.lock().below(bound)
    }

    fn pick<'a, T>(&self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len() as u64) as usize]
    }

    /// Returns true once in `odds` calls, but only while faults are injected.
    fn has_fault(&self, odds: u64) -> bool {
        self.has_faults.load(Relaxed) && self.below(odds) == 0
    }

    fn log(&self, line: String) {
        let now = self.now_ms();
        self.trace.lock().push(format!("{:>6}.{:03}  {line}", now / 1_000, now % 1_000));
    }

    /// Advances the simulated time by `ms`, and runs every node and coordinator that is not already
    /// running further up the call stack.
    fn run_for(self: &Arc<Self>, ms: u64) {
        let end = self.now_ms() + ms;
        let mut step_ms = 5;
        while self.now_ms() < end {
            let writes = self.store_writes.load(Relaxed);
            let next_ms = self.next_arrival_ms().map_or(end, |at_ms| at_ms.min(end));
            self.clock.advance(Millis(step_ms.min(next_ms - self.now_ms())));
            let now = self.now_ms();
            for commit in self.late_commits.lock().extract_if(.., |commit| commit.at_ms <= now) {
                commit.arrive(self);
            }
            self.nodes.iter().for_each(|node| node.run(self));
            self.coordinators.iter().for_each(|coordinator| coordinator.run(self));
            self.check_nodes();
            let is_quiet = self.store_writes.load(Relaxed) == writes;
            step_ms = if is_quiet { (step_ms * 3).min(2_000) } else { 5 };
        }
    }

    /// Returns when the next message between a node and a coordinator arrives.
    fn next_arrival_ms(&self) -> Option<u64> {
        let sockets = self.nodes.iter().filter_map(|node| node.socket.lock().clone());
        sockets.filter_map(|socket| socket.next_arrival_ms(self)).min()
    }

    /// Returns a random duration of up to 100 s, so that some faults outlast the lease TTLs and
    /// others do not.
    fn random_duration_ms(&self) -> u64 {
        self.below(*self.pick(&[100, 3_000, 20_000, 100_000]))
    }

    fn act_randomly(self: &Arc<Self>) {
        if self.operator.lock().may_have_unassigned() && self.below(4) == 0 {
            self.readmit_nodes();
        }
        match self.below(3) {
            0 => self.inject_fault(),
            // The simulation of rollouts sends its own requests.
            _ if self.releases.lock().is_in_use() => {}
            _ if self.scenario.has_replicas => self.send_replica_request(),
            _ => self.send_random_request(),
        }
    }

    fn inject_fault(self: &Arc<Self>) {
        let (node, coordinator) = (self.pick(&self.nodes), self.pick(&self.coordinators));
        let until_ms = self.now_ms() + self.random_duration_ms();
        let fault = match self.below(if self.scenario.may_lose_data { 15 } else { 10 }) {
            0 => node.connection.partition_until(until_ms),
            1 => coordinator.connection.partition_until(until_ms),
            2 => node.connection.kill_until(until_ms),
            3 => coordinator.connection.kill_until(until_ms),
            4 => node.cut_power(self),
            5 if self.below(2) == 0 => node.fail_connection(self),
            5 => coordinator.connection.silence_watches(),
            6 => node.crash_container(self),
            7 => {
                for each in &self.coordinators {
                    each.connection.partition_until(until_ms);
                }
                format!("the store is down until {until_ms} ms")
            }
            8 => node.fail_commit(self),
            9 => coordinator.stop_until(self, until_ms),
            10..13 => {
                *self.backup.lock() = Some(self.store.backup());
                "the store is backed up".to_owned()
            }
            _ => {
                let backup = self.backup.lock().take();
                let outcome = if backup.is_some() { "restored" } else { "wiped" };
                self.store.restore(&backup.unwrap_or_default());
                self.operator.lock().on_data_loss();
                format!("the store is {outcome}")
            }
        };
        self.log(fault);
    }

    fn connections(&self) -> impl Iterator<Item = &Connection> {
        let nodes = self.nodes.iter().map(|node| &node.connection);
        nodes.chain(self.coordinators.iter().map(|coordinator| &coordinator.connection))
    }

    fn simulate(self: &Arc<Self>) {
        self.run_for(1_000);
        self.deploy_everything();
        self.has_faults.store(true, Relaxed);
        for _ in 0..if self.scenario.has_batch { 20 } else { 90 } {
            self.run_for(self.random_duration_ms() / 4);
            self.act_randomly();
        }
        self.has_faults.store(false, Relaxed);
        self.nodes.iter().for_each(|node| node.world.lock().store.commit_fault = None);
        self.log("=== the faults have ended".to_owned());
        self.run_for(RECOVERY_MS);
        self.check_coordinators();
        self.wait_for_update_retries();
        self.clean_up();
        self.run_for(130_000);
        self.finish_rollouts();
        self.check_convergence();
        self.check_idle();
        self.connections().for_each(Connection::end_silent_watches);
        self.start_chain();
        self.run_for(30_000);
        self.check_convergence();
        self.operator.lock().expects_order = true;
        self.update_chain_in_place();
        self.run_for(30_000);
        self.check_convergence();
        self.deploy_failing_image();
        self.run_for(60_000);
        self.check_chain_runs_after_rollback();
        self.remove_everything();
        self.run_for(30_000);
        self.check_empty();
    }

    /// Returns the number of reconciler steps, nodes' messages and store calls so far.
    fn steps(&self) -> u64 {
        let reconcilers = self.nodes.iter().map(|node| node.world.lock().steps);
        reconcilers.chain(self.connections().map(Connection::calls)).sum()
    }

    /// Prints the cluster's trace, and that of each device that has violated an invariant.
    fn print_traces(&self) {
        println!("{}", self.trace.lock().join("\n"));
        for node in self.nodes.iter().filter(|node| node.world.lock().violation.is_some()) {
            println!("=== {}\n{}", node.name, node.world.lock().trace().join("\n"));
        }
    }
}

/// Simulates `scenario`, and returns the cluster and whether all invariants held.
fn run(scenario: Scenario) -> (Arc<Cluster>, bool) {
    let cluster = Cluster::new(scenario);
    let simulate =
        if scenario.has_replicas { Cluster::simulate_replicas } else { Cluster::simulate };
    let is_ok = catch_unwind(AssertUnwindSafe(|| simulate(&cluster))).is_ok();
    (cluster, is_ok)
}

/// Simulates consecutive seeds, selected by the same `BARGEE_SIM_*` environment variables as in the
/// single-node simulator.
#[test]
fn clusters_converge() {
    let first_seed = env_number("BARGEE_SIM_SEED");
    let min_steps = env_number("BARGEE_SIM_STEPS").unwrap_or(if first_seed.is_some() {
        1
    } else {
        DEFAULT_STEPS
    });
    let (mut steps, mut seed, mut failed) = (0, first_seed.unwrap_or(0), Vec::new());
    while steps < min_steps {
        let (cluster, is_ok) = run(Scenario::new(seed));
        if !is_ok {
            println!("seed {seed} failed");
            failed.push(seed);
            if env_number("BARGEE_SIM_SURVEY").is_none() {
                run(Scenario { is_traced: true, ..Scenario::new(seed) }).0.print_traces();
                break;
            }
        }
        (steps, seed) = (steps + cluster.steps(), seed + 1);
    }
    println!("{steps} steps, up to seed {seed}");
    assert_eq!(failed, [0; 0], "to replay: BARGEE_SIM_SEED=N cargo test --test sim clusters");
}

#[test]
fn same_seed_produces_the_same_cluster_trace() {
    let [first, second] = [2, 2].map(|seed| run(Scenario::new(seed)).0.trace.lock().clone());
    assert_eq!(first, second);
}
