//! Simulates the releases of an application under faults. An operator deploys working and crashing
//! releases, one node per batch, that add and prune members. The operator also changes a secret,
//! pins nodes, and pauses, resumes and undoes the rollouts.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bargee::domain::cluster::assignment::{AssignmentSnapshot, Instance};
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::coordinator::admission::{
    ActionRequest, ClusterAction, ClusterApply, ClusterRequest, NodeEdit, RolloutAction,
    RolloutTarget,
};
use bargee::domain::coordinator::rollout::{self, Phase, Reason};
use bargee::domain::ids::NodeName;
use bargee::domain::spec::WorkloadManifest;
use bargee::manifest::parse_stored;

use super::actors::SimNode;
use super::connection::Connection;
use super::operator::{key, manifest, parse, version};
use super::{Cluster, Scenario};
use crate::env_number;
use crate::workloads::LATE_CRASH;

/// The members of every release, which run on all nodes. The first uses the secret `token`.
const CORE: [&str; 2] = ["backend", "frontend"];
/// A member of some releases, which runs on all nodes.
const CACHE: &str = "cache";
/// A member of some releases, which runs only on [`CANARY`] and uses the secret `license`.
const PROBE: &str = "probe";
/// The node with the label `ring=test`. Without `rollout.canary`, its name would put it last.
const CANARY: &str = "n2";
const WORKING_IMAGE: &str = "app:0";
/// Images that exit at once, after a while or in the soak, and that cannot be started or pulled.
const BAD_IMAGES: [&str; 5] = ["snap:0", "brief:0", LATE_CRASH, "inert:0", "unpullable:0"];
/// The number of steps to simulate when `BARGEE_SIM_STEPS` is not set.
const DEFAULT_STEPS: u64 = 3_000;

/// The releases that were deployed, and the nodes that each has reached.
#[derive(Default)]
pub struct Releases {
    /// The releases in order. The index is the `VERSION` of their manifests.
    all: Vec<Release>,
    /// True if the store has lost revisions or batches, so that an undo may mix releases.
    has_lost_history: bool,
}

struct Release {
    members: BTreeSet<&'static str>,
    /// The member that has one of [`BAD_IMAGES`].
    culprit: Option<&'static str>,
    has_canary: bool,
    /// The nodes that were ever assigned a member, or had a container of one.
    reached: BTreeSet<NodeName>,
    /// The number of nodes that the release may reach if it is bad.
    max_nodes: usize,
}

impl Releases {
    /// Returns true if the cluster simulates releases.
    pub fn is_in_use(&self) -> bool {
        !self.all.is_empty()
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

    /// Checks that no member of a bad release gets past the first batch.
    fn record(&mut self, node: &NodeName, manifest: &WorkloadManifest) {
        let version = version(manifest);
        let Release { culprit, has_canary, reached, max_nodes, .. } =
            &mut self.all[version as usize];
        reached.insert(node.clone());
        let skips_canary = *has_canary && *max_nodes == 1 && node.as_str() != CANARY;
        assert!(
            culprit.is_none() || reached.len() <= *max_nodes && !skips_canary,
            "bad release {version} has reached {reached:?}"
        );
    }

    /// Checks that a node is sent the secrets that its assignments use, and no others.
    pub fn check_secrets(&self, node: &NodeName, snapshot: &AssignmentSnapshot) {
        let manifests = snapshot.assignments.values().flat_map(|it| &it.manifest);
        let used: BTreeSet<_> =
            manifests.flat_map(|it| it.secret_refs()).filter_map(|it| it.1).collect();
        let sent: BTreeSet<_> = snapshot.secrets.keys().collect();
        assert!(
            sent == used || self.has_lost_history && sent.is_subset(&used),
            "{node} has the secrets {sent:?}, but uses {used:?}"
        );
    }

    /// Returns the version of the release that `node` runs, or `None` if it runs a mixture or only
    /// part of a working release.
    fn whole_release_on(&self, node: &SimNode) -> Option<u64> {
        let running = running_versions(node);
        let version = running.first()?.1;
        let release = &self.all[version as usize];
        let placed = release.members.iter().filter(|it| **it != PROBE || is_canary(node));
        let expected: Vec<_> = placed.map(|name| ((*name).to_owned(), version)).collect();
        // A resume can make a crashing release the stable one.
        let may_be_partial = release.culprit.is_some() && release.max_nodes == usize::MAX;
        let is_part = running.iter().all(|it| expected.contains(it));
        (running == expected || may_be_partial && is_part).then_some(version)
    }
}

fn is_canary(node: &SimNode) -> bool {
    node.name.as_str() == CANARY
}

/// Returns the workload's name and the version of each running container on `node`, sorted.
fn running_versions(node: &SimNode) -> Vec<(String, u64)> {
    let world = node.world.lock();
    let live = world.engine.model.all().filter(|container| container.is_live());
    let manifests = live.map(|container| &world.engine.manifests[&container.id]);
    let mut all: Vec<_> = manifests.map(|it| (it.key.name.to_string(), version(it))).collect();
    all.sort();
    all
}

fn secret(name: &str, value: u64) -> String {
    format!(
        "---\napiVersion: bargee/v1\nkind: Secret\nmetadata: {{application: sim, name: {name}}}\n\
         spec: {{value: 'value {value}'}}\n"
    )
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

    /// Deploys a random release in which one member has `image`, and prunes the other workloads.
    /// Returns false if the deploy may have failed.
    fn deploy_release(self: &Arc<Self>, image: &str) -> bool {
        let optional = [CACHE, PROBE].into_iter().filter(|_| self.below(2) == 0);
        let members: BTreeSet<_> = CORE.into_iter().chain(optional).collect();
        let everywhere: Vec<_> = members.iter().copied().filter(|it| *it != PROBE).collect();
        let culprit = (image != WORKING_IMAGE).then(|| *self.pick(&everywhere));
        let has_canary = self.below(3) == 0;
        let rollout = format!(
            "batch: 1, onFailure: {}, progressDeadline: 2m, soak: {}{}",
            self.pick(&["pause", "rollback"]),
            if image == LATE_CRASH { "30s" } else { *self.pick(&["0s", "0s", "30s"]) },
            if has_canary { ", canary: {ring: test}" } else { "" },
        );
        let version = self.releases.lock().all.len();
        let manifest = |name: &&str| {
            let image = if culprit == Some(*name) { image } else { WORKING_IMAGE };
            let (env, selector, needs) = match *name {
                "backend" => (", TOKEN: {secret: token}", "", ""),
                "frontend" if self.scenario.seed.is_multiple_of(2) => ("", "", "backend: running"),
                PROBE => (", LICENSE: {secret: license}", "ring: test", ""),
                _ => ("", "", ""),
            };
            format!(
                "---\napiVersion: bargee/v1\nkind: Workload\n\
                 metadata: {{application: sim, name: {name}}}\n\
                 spec: {{image: '{image}', env: {{VERSION: '{version}'{env}}}, \
                 dependsOn: {{{needs}}}, placement: {{selector: {{{selector}}}}}, \
                 rollout: {{{rollout}}}}}\n"
            )
        };
        let text = members.iter().map(manifest).collect();
        let what = format!("deploy {version}: {members:?}, {culprit:?} with {image}, {rollout}");
        let reached = BTreeSet::new();
        let release = Release { members, culprit, has_canary, reached, max_nodes: 1 };
        self.releases.lock().all.push(release);
        self.apply_text(what, text, true)
    }

    fn apply_text(self: &Arc<Self>, what: String, text: String, prune: bool) -> bool {
        let documents = parse(text);
        let apply = ClusterApply { documents, prune, allow_removal: true, ..Default::default() };
        self.execute(what, ClusterRequest::Apply(apply)).is_ok()
    }

    fn set_secret(self: &Arc<Self>, name: &str) -> bool {
        // The new release has the manifests of the one that it takes over, and a first batch of
        // its own.
        for release in &mut self.releases.lock().all {
            release.max_nodes = release.max_nodes.saturating_add(1);
        }
        self.apply_text(format!("set the secret {name}"), secret(name, self.now_ms()), false)
    }

    fn try_edit_node(self: &Arc<Self>, name: &NodeName, edit: NodeEdit) -> bool {
        let what = format!("edit {name}: {:?}, pinned {:?}", edit.labels, edit.pinned);
        let request = ClusterRequest::EditNode(name.clone(), NodeEdit { create: true, ..edit });
        self.execute(what, request).is_ok()
    }

    fn set_pinned(self: &Arc<Self>, node: &SimNode, is_pinned: bool) -> bool {
        self.try_edit_node(&node.name, NodeEdit { pinned: Some(is_pinned), ..NodeEdit::default() })
    }

    fn act_on_rollout(self: &Arc<Self>) {
        let send = |action| {
            let target = RolloutTarget::Application(key(CACHE).application);
            let _ = self.execute(format!("{action:?}"), ClusterRequest::Rollout(target, action));
        };
        match self.below(24) {
            0..3 => drop(self.deploy_release(WORKING_IMAGE)),
            3..7 => drop(self.deploy_release(self.pick::<&str>(&BAD_IMAGES))),
            7 => send(RolloutAction::Pause),
            8 => {
                // A resume accepts a failure, and completes the rollout if the others are down.
                self.releases.lock().all.iter_mut().for_each(|it| it.max_nodes = usize::MAX);
                send(RolloutAction::Resume);
            }
            9 | 10 => send(RolloutAction::Undo { to: None, allow_removal: true }),
            11 => drop(self.set_secret(self.pick::<&str>(&["token", "license"]))),
            12 | 13 => drop(self.set_pinned(self.pick(&self.nodes), self.below(3) == 0)),
            14 if self.scenario.seed % 3 == 2 => {
                self.releases.lock().has_lost_history = true;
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
                self.releases.lock().record(&node.name, manifest);
            }
        }
    }

    /// Runs the cluster until `is_done` returns true, which must happen within ten minutes. Each
    /// batch takes a minute, and one more if the coordinator's watch has died silently.
    fn run_until(self: &Arc<Self>, what: &str, is_done: impl Fn() -> bool) {
        let deadline_ms = self.now_ms() + 600_000;
        while !is_done() {
            if self.now_ms() >= deadline_ms {
                let nodes = self.nodes.iter().map(|it| (&it.name, running_versions(it)));
                let status = rollout::status(&self.view(), &key(CORE[0]));
                panic!("expected {what}: {:?}\n{status:?}", nodes.collect::<BTreeMap<_, _>>());
            }
            self.run_for(10_000);
            self.check_containers();
        }
    }

    /// Checks that a working release needs no help, whatever came before it, and that a pinned node
    /// gets it only once it is unpinned.
    fn check_good_release_reaches_all_nodes(self: &Arc<Self>) {
        let pinned = &self.nodes[0];
        for node in &self.nodes {
            assert!(self.set_pinned(node, node.name == pinned.name));
        }
        // A pruned workload cannot be deployed again while it is being removed.
        self.run_until("the deploy to be accepted", || self.deploy_release(WORKING_IMAGE));
        let latest = self.releases.lock().all.len() - 1;
        let is_released = |nodes: &[SimNode]| {
            let status = rollout::status(&self.view(), &key(CORE[0])).unwrap();
            let releases = self.releases.lock();
            (status.phase, status.counts.updated) == (Phase::Complete, nodes.len())
                && nodes.iter().all(|it| releases.whole_release_on(it) == Some(latest as u64))
        };
        self.run_until("the release on the unpinned nodes", || is_released(&self.nodes[1..]));
        assert!(!self.releases.lock().all[latest].reached.contains(&pinned.name), "pin ignored");
        assert!(self.set_pinned(pinned, false));
        self.run_until("the release on all nodes", || is_released(&self.nodes));
        self.run_until("the pruned workloads to be removed", || {
            self.view().workloads().values().all(|it| it.stored.deletion.is_none())
        });
        // The other coordinator may have to notice a dead watch first.
        self.connections().for_each(Connection::end_silent_watches);
        self.run_for(10_000);
        self.check_convergence();
    }

    fn simulate_rollouts(self: &Arc<Self>) {
        self.run_for(1_000);
        let labels = [("ring".to_owned(), Some("test".to_owned()))].into();
        let canary = NodeName::parse(CANARY).unwrap();
        assert!(self.try_edit_node(&canary, NodeEdit { labels, ..NodeEdit::default() }));
        assert!(self.set_secret("token") && self.set_secret("license"));
        assert!(self.deploy_release(WORKING_IMAGE));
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
        self.run_until("a whole release on every node", || {
            let releases = self.releases.lock();
            releases.has_lost_history
                || self.nodes.iter().all(|node| releases.whole_release_on(node).is_some())
        });
        self.check_good_release_reaches_all_nodes();
    }
}

/// A node adds a member, gets another release before it has verified the first, and fails that.
#[test]
fn failed_release_stops_a_member_that_a_superseded_one_has_added() {
    let cluster = Cluster::new(Scenario { has_batch: false, ..Scenario::new(0) });
    cluster.run_for(1_000);
    for (version, image, members) in
        [(0, WORKING_IMAGE, 2), (1, WORKING_IMAGE, 3), (2, "brief:0", 3)]
    {
        let fields = "placement: {node: n0}, rollout: {soak: 5m}";
        let names = [CORE[0], CORE[1], CACHE].into_iter().take(members);
        let text: String = names.map(|name| manifest("sim", name, version, fields)).collect();
        let text = text.replacen(WORKING_IMAGE, image, 1);
        assert!(cluster.apply_text(format!("deploy {version}"), text, false));
        cluster.run_for(40_000);
    }
    assert_eq!(running_versions(&cluster.nodes[0]), CORE.map(|name| (name.to_owned(), 0)));
}

/// Simulates consecutive seeds, selected by the `BARGEE_SIM_*` environment variables.
#[test]
fn releases_stay_whole_and_bad_ones_stop_at_the_first_batch() {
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
    assert_eq!(failed, [0; 0], "to replay: BARGEE_SIM_SEED=N cargo test --test sim releases_stay");
}

/// In this run, an undo would bring back a pruned workload whose history the store has lost.
#[test]
fn undo_restores_no_failed_version_of_a_pruned_workload() {
    let scenario = Scenario { has_batch: false, may_lose_data: false, ..Scenario::new(56) };
    Cluster::new(scenario).simulate_rollouts();
}
