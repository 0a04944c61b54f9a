//! Simulates staged rollouts under faults. An operator deploys working and crashing versions of one
//! workload to all nodes, one node per batch, and pauses, resumes and undoes their rollouts.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bargee::domain::cluster::assignment::Instance;
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::coordinator::admission::{
    ActionRequest, ClusterAction, ClusterApply, ClusterRequest, RolloutAction,
};
use bargee::domain::coordinator::rollout::{self, Phase, Reason};
use bargee::domain::ids::NodeName;
use bargee::domain::spec::WorkloadManifest;
use bargee::manifest::{parse_for_cluster, parse_stored};

use super::operator::{key, version};
use super::{Cluster, Scenario};
use crate::env_number;

/// The name of the workload whose rollouts are simulated.
const CANARY: &str = "canary";
const WORKING_IMAGE: &str = "app:0";
/// Images that exit at once, exit after a while, cannot be started, and cannot be pulled.
const BAD_IMAGES: [&str; 4] = ["snap:0", "brief:0", "inert:0", "unpullable:0"];
/// The number of steps to simulate when `BARGEE_SIM_STEPS` is not set.
const DEFAULT_STEPS: u64 = 3_000;

/// Records which nodes each crashing version of the workload [`CANARY`] has reached, to check that
/// it stays within its first batch.
#[derive(Default)]
pub struct Exposure {
    /// The number of versions deployed so far, which is also the latest version.
    versions: u64,
    /// The nodes that were ever assigned each bad version, or had a container of it.
    nodes: BTreeMap<u64, BTreeSet<NodeName>>,
    /// The latest version at the last resume. A resume accepts a failure, and completes the rollout
    /// if the other nodes are down, so versions up to this one may reach all nodes.
    resumed: u64,
}

impl Exposure {
    /// Returns true if the cluster simulates the rollouts of [`CANARY`].
    pub fn is_in_use(&self) -> bool {
        self.versions > 0
    }

    /// Checks the assignments among `writes`.
    pub fn on_commit(&mut self, writes: &[Entry]) {
        if !self.is_in_use() {
            return;
        }
        for Entry { key, value } in writes {
            if let (Some(Key::Instance(node, _)), Some(value)) = (Key::parse(key), value)
                && let Ok(Instance::Assignment(assignment)) = serde_json::from_slice(value)
            {
                self.record(&node, &parse_stored(&assignment.manifest).unwrap());
            }
        }
    }

    fn record(&mut self, node: &NodeName, manifest: &WorkloadManifest) {
        if manifest.spec.image != WORKING_IMAGE {
            let version = version(manifest);
            let nodes = self.nodes.entry(version).or_default();
            nodes.insert(node.clone());
            assert!(
                nodes.len() == 1 || version <= self.resumed,
                "bad version {version} has reached {nodes:?}"
            );
        }
    }
}

impl Cluster {
    /// Resumes paused rollouts and starts stopped workloads until all staged rollouts that have a
    /// node are complete. A workload that waits for a dependency needs 10 minutes for each batch.
    pub(super) fn finish_rollouts(self: &Arc<Self>) {
        let deadline_ms = self.now_ms() + 3_600_000;
        loop {
            let (view, mut is_finished) = (self.view(), true);
            for (key, workload) in view.workloads() {
                if view.staged_rollout(key).is_none() || workload.stored.deletion.is_some() {
                    continue;
                }
                let status = rollout::status(&view, key).unwrap();
                assert!(self.now_ms() < deadline_ms, "the rollout of {key} is stuck: {status:?}");
                is_finished &=
                    status.nodes.iter().all(|it| view.assignment_on(key, &it.node).is_none());
                let workload = key.clone();
                let request = match (status.phase, status.reason) {
                    (Phase::Paused, _) => {
                        ClusterRequest::Rollout(workload.into(), RolloutAction::Resume)
                    }
                    (_, Some(Reason::WaitingForStart)) => ClusterRequest::Action(ActionRequest {
                        workload,
                        action: ClusterAction::Start,
                        node: None,
                        cascade: false,
                    }),
                    _ => continue,
                };
                // The other coordinator needs time to learn of the request, even if no node does.
                is_finished = false;
                // A generation that has failed on every node cannot be resumed.
                if let Err(error) = self.execute(format!("{request:?}"), request) {
                    assert!(status.phase == Phase::Paused && status.counts.failed > 0, "{error:?}");
                    let undo = ClusterRequest::Rollout(
                        key.clone().into(),
                        RolloutAction::Undo { to: None, allow_removal: true },
                    );
                    self.execute(format!("{undo:?}"), undo).unwrap();
                    self.operator.lock().acknowledged.remove(key);
                }
            }
            if is_finished {
                return;
            }
            self.run_for(20_000);
        }
    }

    /// Deploys a new version of [`CANARY`]. Returns false if the deploy may have failed.
    fn deploy_canary(self: &Arc<Self>, image: &str) -> bool {
        self.exposure.lock().versions += 1;
        let (version, on_failure) =
            (self.exposure.lock().versions, self.pick(&["pause", "rollback"]));
        let text = format!(
            "apiVersion: bargee/v1\nkind: Workload\nmetadata: {{application: sim, name: {CANARY}}}\n\
             spec: {{image: '{image}', env: {{VERSION: '{version}'}}, placement: {{selector: {{}}}}, \
             rollout: {{batch: 1, onFailure: {on_failure}, progressDeadline: 2m}}}}\n"
        );
        let documents = parse_for_cluster(&[("sim.yaml".to_owned(), text)], None).unwrap();
        let request = ClusterRequest::Apply(ClusterApply { documents, ..ClusterApply::default() });
        self.execute(format!("deploy {image} as version {version}, {on_failure}"), request).is_ok()
    }

    fn act_on_rollout(self: &Arc<Self>) {
        let send = |action| {
            let _ = self.execute(
                format!("{action:?}"),
                ClusterRequest::Rollout(key(CANARY).into(), action),
            );
        };
        match self.below(20) {
            0..3 => drop(self.deploy_canary(WORKING_IMAGE)),
            3..7 => drop(self.deploy_canary(self.pick::<&str>(&BAD_IMAGES))),
            7 => send(RolloutAction::Pause),
            8 => {
                let versions = self.exposure.lock().versions;
                self.exposure.lock().resumed = versions;
                send(RolloutAction::Resume);
            }
            9 => send(RolloutAction::Undo { to: None, allow_removal: true }),
            10 if self.scenario.seed % 3 == 2 => {
                let keys = self.store.keys("rollouts/");
                let lost = keys.into_iter().filter(|_| self.below(2) == 0);
                for key in lost {
                    self.log(format!("the store loses {key}"));
                    self.store.put(Entry { key, value: None });
                }
            }
            _ => self.inject_fault(),
        }
    }

    fn check_containers(&self) {
        for node in &self.nodes {
            for manifest in node.world.lock().engine.manifests.values() {
                self.exposure.lock().record(&node.name, manifest);
            }
        }
    }

    fn simulate_rollouts(self: &Arc<Self>) {
        self.run_for(1_000);
        assert!(self.deploy_canary(WORKING_IMAGE));
        self.run_for(40_000);
        self.has_faults.store(true, Relaxed);
        for _ in 0..40 {
            self.act_on_rollout();
            self.run_for(self.random_duration_ms());
            self.check_containers();
        }
        self.has_faults.store(false, Relaxed);
        self.nodes.iter().for_each(|node| node.world.lock().store.commit_fault = None);
        self.log("=== the faults have ended".to_owned());
        self.run_for(super::RECOVERY_MS);
        assert!(self.deploy_canary(WORKING_IMAGE));
        // A working version needs no help, whatever came before it. Each of the three batches takes
        // 30 s to verify, and up to a minute more if the coordinator's watch has died silently.
        self.run_for(300_000);
        let status = rollout::status(&self.view(), &key(CANARY)).unwrap();
        assert_eq!((status.phase, status.counts.updated), (Phase::Complete, 3), "{status:?}");
        self.check_containers();
        self.check_convergence();
    }
}

/// Simulates consecutive seeds, selected by the `BARGEE_SIM_*` environment variables.
#[test]
fn bad_versions_stay_in_their_first_batch() {
    let first_seed = env_number("BARGEE_SIM_SEED");
    let min_steps = env_number("BARGEE_SIM_STEPS").or(first_seed.map(|_| 1));
    let (mut steps, mut seed, mut failed) = (0, first_seed.unwrap_or(0), Vec::new());
    while steps < min_steps.unwrap_or(DEFAULT_STEPS) {
        let cluster = Cluster::new(Scenario {
            has_batch: false,
            may_lose_data: false,
            ..Scenario::new(seed)
        });
        if catch_unwind(AssertUnwindSafe(|| cluster.simulate_rollouts())).is_err() {
            println!("seed {seed} failed");
            failed.push(seed);
            if env_number("BARGEE_SIM_SURVEY").is_none() {
                cluster.print_traces();
                break;
            }
        }
        (steps, seed) = (steps + cluster.steps(), seed + 1);
    }
    println!("{steps} steps, up to seed {seed}");
    assert_eq!(failed, [0; 0], "to replay: BARGEE_SIM_SEED=N cargo test --test sim bad_versions");
}
