//! Releases of several workloads.

use super::*;
use crate::domain::cluster::assignment::version_digest;
use crate::domain::cluster::desired::{MemberChange, RolloutPolicy};
use crate::domain::cluster::transaction::encode;
use crate::domain::coordinator::admission::RolloutTarget;
use crate::domain::coordinator::rollout::{MissingReason, Outcome};

const ON_PORT: &str = "placement: {selector: {}}, rollout: {batch: 1}, ports: ['80:80']";

impl Cluster {
    /// Deploys the whole application. Each workload is given by its name, image tag and `spec`.
    pub(super) fn deploy_all(&mut self, workloads: &[(&str, u32, &str)]) {
        let files = workloads.iter().map(|(name, tag, spec)| {
            let head = format!("apiVersion: bargee/v1\nkind: Workload\nmetadata: {{name: {name}}}");
            (name.to_string(), format!("{head}\nspec: {{image: '{name}:{tag}', {spec}}}"))
        });
        let documents = crate::manifest::parse_for_cluster(&Vec::from_iter(files), None).unwrap();
        let apply =
            ClusterApply { documents, prune: true, allow_removal: true, ..Default::default() };
        self.commit_request(&ClusterRequest::Apply(apply)).unwrap();
        self.settle();
    }

    /// Returns each node's images. A pruned one is in parentheses, and tombstones are left out.
    fn node_images(&self) -> [String; 4] {
        NODES.map(|name| {
            let instances = self.node(name).instances;
            let images = instances.values().filter_map(Instance::assignment).map(|it| {
                let image = crate::manifest::parse_stored(&it.manifest).unwrap().spec.image;
                assert_eq!(it.pruned, it.controls.stopped);
                (it.workload.clone(), if it.pruned { format!("({image})") } else { image })
            });
            Vec::from_iter(images.collect::<BTreeMap<_, _>>().into_values()).join(" ")
        })
    }

    fn report(&mut self, at: &str, name: &str, update: UpdateState) {
        self.commit_report(at, name, update);
        self.settle();
    }

    fn undo_application(&mut self) {
        let target = RolloutTarget::Application(key("web").application);
        self.commit_request(&ClusterRequest::Rollout(
            target,
            RolloutAction::Undo { to: None, allow_removal: true },
        ))
        .unwrap();
        self.settle();
    }

    fn phase_of(&self, name: &str) -> Phase {
        rollout::status(&self.view, &key(name)).unwrap().phase
    }
}

/// Returns a cluster that has verified `stable`, and has begun to roll out `next`.
fn releasing(stable: &[(&str, u32, &str)], next: &[(&str, u32, &str)]) -> Cluster {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_all(stable);
    cluster.sync_all();
    cluster.deploy_all(next);
    cluster
}

fn updating(api: &str, web: &str) -> Cluster {
    releasing(&[("api", 1, api), ("web", 1, web)], &[("api", 2, api), ("web", 2, web)])
}

const OLD: &str = "api:1 web:1";
const NEW: &str = "api:2 web:2";

#[test]
fn members_share_the_smallest_batch_which_waits_for_all_of_them() {
    let mut cluster = updating(IN_PAIRS, ONE_BY_ONE);
    cluster.report("a", "api", UpdateState::Verified);
    assert_eq!(cluster.node_images(), [NEW, OLD, OLD, OLD]);
    cluster.report("a", "web", UpdateState::Verified);
    assert_eq!(cluster.node_images(), [NEW, NEW, OLD, OLD]);
    cluster.sync_all();
    assert_eq!([cluster.phase_of("api"), cluster.phase_of("web")], [Phase::Complete; 2]);
    cluster.undo_application();
    assert_eq!(cluster.node_images(), [OLD, NEW, NEW, NEW]);
}

#[test]
fn release_is_not_complete_while_all_nodes_of_one_member_are_down() {
    let on_a = "placement: {node: a}";
    let in_shops = "placement: {selector: {site: shop}}, rollout: {batch: 1}";
    let mut cluster = Cluster::new(&NODES);
    for name in &NODES[1..] {
        cluster.edit_settings(name, |it| it.labels = [("site".into(), "shop".into())].into());
    }
    cluster.deploy_all(&[("api", 1, on_a), ("web", 1, in_shops)]);
    cluster.sync_all();
    NODES[1..].iter().for_each(|name| cluster.take_down(name));
    cluster.deploy_all(&[("api", 2, on_a), ("web", 2, in_shops)]);
    cluster.sync("a");
    cluster.assert_rollout("111", Phase::Progressing, Some(Reason::WaitingForNodes));
    cluster.connect("c");
    cluster.settle();
    assert_eq!(cluster.generations(), "121");
    cluster.sync("c");
    cluster.assert_rollout("222", Phase::Complete, None);
}

/// Returns a cluster that has verified `api` on `a`, and `web` on the other nodes, with these
/// rollout `options`. `a` and `d` have the label `ring: test`. Also returns the next release.
fn apart(options: &str) -> (Cluster, impl Fn(&mut Cluster)) {
    let mut cluster = Cluster::new(&NODES);
    for name in NODES {
        let site = if name == "a" { "office" } else { "shop" };
        let ring = if ["a", "d"].contains(&name) { "test" } else { "main" };
        let labels = [("site".into(), site.into()), ("ring".into(), ring.into())];
        cluster.edit_settings(name, |it| it.labels = labels.into());
    }
    let api = format!("placement: {{node: a}}, rollout: {{{options}}}");
    let web = format!("placement: {{selector: {{site: shop}}}}, rollout: {{{options}}}");
    cluster.deploy_all(&[("api", 1, &api), ("web", 1, &web)]);
    cluster.sync_all();
    (cluster, move |it: &mut Cluster| it.deploy_all(&[("api", 2, &api), ("web", 2, &web)]))
}

#[test]
fn each_member_starts_with_the_first_batch_size() {
    for is_failing in [false, true] {
        let (mut cluster, deploy) = apart("batch: [1, 100%]");
        if is_failing {
            NODES[1..].iter().for_each(|name| cluster.report(name, "web", crashed()));
        }
        deploy(&mut cluster);
        cluster.sync("a");
        assert_eq!(cluster.generations(), "211");
        cluster.sync("b");
        assert_eq!(cluster.generations(), "222");
    }
}

#[test]
fn canary_of_one_member_does_not_stand_in_for_that_of_another() {
    let (mut cluster, deploy) = apart("canary: {ring: test}");
    cluster.take_down("d");
    deploy(&mut cluster);
    cluster.assert_rollout("111", Phase::Progressing, Some(Reason::WaitingForCanary));
    cluster.connect("d");
    cluster.sync("a");
    cluster.take_down("d");
    cluster.wait_minutes(10);
    cluster.assert_rollout("112", Phase::Paused, Some(Reason::NodesUnreachable));
}

#[test]
fn node_that_joins_the_canaries_for_a_dependency_does_not_stand_in_for_them() {
    let options = "rollout: {canary: {ring: test}, maxFailures: 1}";
    let web = format!("placement: {{selector: {{}}}}, {options}, dependsOn: {{db: running}}");
    let db = format!("placement: {{node: d}}, {options}");
    let mut cluster = releasing(&[("web", 1, ONE_BY_ONE)], &[("db", 1, &db), ("web", 2, &web)]);
    cluster.edit_settings("a", |it| it.labels = [("ring".into(), "test".into())].into());
    cluster.sync("d");
    cluster.take_down("a");
    cluster.wait_minutes(10);
    cluster.assert_rollout("2112", Phase::Paused, Some(Reason::NodesUnreachable));
}

#[test]
fn failure_begins_with_the_member_that_caused_it() {
    let mut cluster = updating(ONE_BY_ONE, ONE_BY_ONE);
    let message = "default/web failed: exit code 1";
    cluster.commit_report("a", "api", UpdateState::Failed(message.to_owned()));
    cluster.edit_instance_report("a", "api", |report| {
        report.status.as_mut().unwrap().failed_with_release = true;
    });
    cluster.report("a", "web", crashed());
    assert_eq!(cluster.rollout().failures[0].message, message);
}

#[test]
fn failure_pause_resume_and_undo_apply_to_all_members() {
    let mut cluster = updating(ONE_BY_ONE, ONE_BY_ONE);
    cluster.report("a", "web", crashed());
    assert_eq!([cluster.phase_of("api"), cluster.phase_of("web")], [Phase::Paused; 2]);
    cluster.request_rollout(RolloutAction::Resume).unwrap();
    cluster.request_rollout(RolloutAction::Pause).unwrap();
    cluster.sync("b");
    assert_eq!(cluster.node_images(), [NEW, NEW, OLD, OLD]);
    assert_eq!(cluster.phase_of("api"), Phase::Paused);
    cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true }).unwrap();
    assert_eq!(cluster.node_images(), [OLD; 4]);
}

#[test]
fn automatic_rollback_returns_all_members_even_if_only_some_records_are_written() {
    let mut cluster = updating(ONE_BY_ONE, ROLLING_BACK);
    cluster.commit_report("a", "web", crashed());
    let failure = cluster.plan();
    cluster.write_plan(failure);
    let mut rollback = cluster.plan();
    assert_eq!(rollback.objects.drain(1..).count(), 1);
    cluster.write_plan(rollback);
    cluster.leader = Leader::new(&cluster.view);
    cluster.sync_all();
    assert_eq!(cluster.node_images(), [OLD; 4]);
    for name in ["api", "web"] {
        assert_eq!(cluster.phase_of(name), Phase::RolledBack);
        assert_eq!(
            rollout::history(&cluster.view, &key(name)).unwrap()[1].outcome,
            Outcome::Failed
        );
    }
}

#[test]
fn automatic_rollback_leaves_a_member_with_keep_until_an_undo_or_its_next_batch() {
    let keep = format!("{ONE_BY_ONE}, update: {{onFailure: keep}}");
    for is_undone in [true, false] {
        let mut cluster = updating(&keep, ROLLING_BACK);
        cluster.report("a", "web", crashed());
        cluster.sync_all();
        assert_eq!(cluster.node_images(), ["api:2 web:1", OLD, OLD, OLD]);
        assert_eq!(cluster.phase_of("api"), Phase::RolledBack);
        if is_undone {
            cluster.undo_application();
            assert_eq!(cluster.node_images(), [OLD; 4]);
        } else {
            cluster.take_down("a");
            cluster.deploy_all(&[("api", 3, &keep), ("web", 1, ROLLING_BACK)]);
            assert_eq!(cluster.node_images(), ["api:2 web:1", "api:3 web:1", OLD, OLD]);
        }
    }
}

#[test]
fn automatic_rollback_reverts_a_member_with_keep_that_still_runs_the_stable_version() {
    let keep = format!("{ONE_BY_ONE}, update: {{onFailure: keep}}");
    for (is_stable, images) in [(true, OLD), (false, "api:2 web:1")] {
        let mut cluster = updating(&keep, ROLLING_BACK);
        let running = if is_stable { cluster.assignment("b", "api").manifest } else { "{}".into() };
        cluster.report("a", "api", crashed());
        assert!(cluster.assignment("a", "api").canceled);
        cluster.report("a", "api", UpdateState::Verified);
        cluster.edit_instance_report("a", "api", |report| {
            report.status.as_mut().unwrap().old_version = Some(version_digest(&running, None));
        });
        cluster.settle();
        assert_eq!(cluster.node_images(), [images, OLD, OLD, OLD]);
    }
}

#[test]
fn fix_for_one_member_takes_over_the_others_and_starts_with_the_failed_node() {
    let mut cluster = updating(ONE_BY_ONE, ONE_BY_ONE);
    cluster.sync("a");
    cluster.report("b", "web", crashed());
    cluster.deploy_web(3, ONE_BY_ONE);
    assert_eq!(cluster.node_images(), [NEW, "api:2 web:3", OLD, OLD]);
    assert_eq!(cluster.assignment("b", "api").generation, 3);
    cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true }).unwrap();
    assert_eq!(cluster.node_images(), [OLD; 4]);
}

#[test]
fn failure_outlasts_the_removal_of_the_first_member() {
    let mut cluster = updating(ONE_BY_ONE, ONE_BY_ONE);
    cluster.wait_minutes(10);
    cluster
        .edit("api", |api| (api.deletion, api.rollout.release) = (Some(Default::default()), None));
    cluster.settle();
    cluster.assert_rollout("2111", Phase::Paused, Some(Reason::DeadlineExceeded));
}

#[test]
fn added_workload_follows_the_batches_and_an_undo_removes_it() {
    let web = |tag| ("web", tag, ONE_BY_ONE);
    let mut cluster = releasing(&[web(1)], &[("api", 1, ONE_BY_ONE), web(2)]);
    cluster.report("a", "web", UpdateState::Verified);
    assert_eq!(cluster.node_images(), ["api:1 web:2", "web:1", "web:1", "web:1"]);
    cluster.sync("a");
    assert_eq!(cluster.node_images()[1..3], ["api:1 web:2", "web:1"]);
    cluster.edit_settings("a", |node| node.pinned = true);
    cluster.undo_application();
    assert_eq!(cluster.node_images(), ["api:1 web:2", "(api:1) web:1", "web:1", "web:1"]);
    cluster.sync_all();
    assert_eq!(cluster.node_images(), ["api:1 web:2", "web:1", "web:1", "web:1"]);
    cluster.edit_settings("a", |node| node.pinned = false);
    (0..2).for_each(|_| cluster.sync_all());
    assert_eq!((&*cluster.node_images()[0], cluster.record("api")), ("web:1", None));
}

#[test]
fn added_workload_that_the_next_release_prunes_leaves_in_batches_and_never_returns() {
    let rolling_back = "placement: {selector: {}}, rollout: {batch: 1, onFailure: rollback}";
    let web = |tag| ("web", tag, rolling_back);
    for is_undone in [true, false] {
        let mut cluster = releasing(&[web(1)], &[("api", 1, ONE_BY_ONE), web(2)]);
        cluster.sync("a");
        cluster.deploy_all(&[web(3)]);
        assert_eq!(cluster.node_images()[..3], ["(api:1) web:3", "api:1 web:2", "web:1"]);
        match is_undone {
            true => cluster.undo_application(),
            false => cluster.report("a", "web", crashed()),
        }
        cluster.sync_all();
        assert_eq!(cluster.node_images(), ["web:1"; 4]);
    }
}

#[test]
fn workload_that_is_deployed_again_during_its_removal_follows_the_batches() {
    let web = |tag| ("web", tag, ONE_BY_ONE);
    let mut cluster = releasing(&[web(1)], &[("api", 1, ONE_BY_ONE), web(2)]);
    cluster.undo_application();
    cluster.deploy_all(&[("api", 2, ONE_BY_ONE), web(3)]);
    assert_eq!(cluster.record("api").unwrap().member_change(), MemberChange::Added);
    assert_eq!(cluster.node_images()[1..], ["web:1"; 3]);
}

#[test]
fn added_dependency_on_another_node_joins_the_first_batch() {
    let needs_db = format!("{ONE_BY_ONE}, dependsOn: {{db: running}}");
    let next = [("db", 1, "placement: {node: d}"), ("web", 2, needs_db.as_str())];
    let cluster = releasing(&[("web", 1, ONE_BY_ONE)], &next);
    assert_eq!(cluster.node_images(), ["web:2", "web:1", "web:1", "db:1 web:2"]);
}

#[test]
fn added_replicas_are_placed_batch_by_batch() {
    let next = [("api", 1, "placement: {replicas: 2}, rollout: {batch: 1}"), ("web", 2, IN_PAIRS)];
    let mut cluster = releasing(&[("web", 1, IN_PAIRS)], &next);
    assert_eq!(cluster.node_images(), ["api:1 web:2", "web:1", "web:1", "web:1"]);
    cluster.sync_all();
    assert_eq!(cluster.node_images(), ["api:1 web:2", "api:1 web:2", "web:2", "web:2"]);
    assert_eq!(cluster.phase_of("api"), Phase::Complete);
}

#[test]
fn renamed_service_hands_over_its_port_in_batches_and_an_undo_brings_it_back() {
    let mut cluster = releasing(&[("old", 1, ON_PORT)], &[("web", 1, ON_PORT)]);
    assert_eq!(cluster.node_images(), ["(old:1) web:1", "old:1", "old:1", "old:1"]);
    let id = cluster.id("a", "old");
    cluster.undo_application();
    assert_eq!(
        (cluster.node_images(), cluster.id("a", "old")),
        (["old:1 (web:1)", "old:1", "old:1", "old:1"].map(String::from), id)
    );
    assert_eq!(cluster.assignment("a", "old").allocation.ports.len(), 1);

    cluster.sync_all();
    cluster.deploy_all(&[("web", 1, ON_PORT)]);
    (0..2).for_each(|_| cluster.sync_all());
    assert_eq!(cluster.node_images(), ["web:1"; 4]);
    assert!(!cluster.view.workloads().contains_key(&key("old")));
    cluster.undo_application();
    assert_eq!(cluster.node_images(), ["old:1 (web:1)", "web:1", "web:1", "web:1"]);
}

#[test]
fn pruned_workload_stays_on_a_node_until_that_has_verified_the_release() {
    let web = |tag| ("web", tag, "placement: {selector: {}}, rollout: {batch: 1, maxFailures: 1}");
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_all(&[("api", 1, ONE_BY_ONE), web(1)]);
    cluster.sync_all();
    cluster.take_down("c");
    cluster.edit_settings("d", |node| node.pinned = true);
    cluster.deploy_all(&[web(2)]);
    cluster.report("a", "web", crashed());
    cluster.sync("b");
    assert_eq!(cluster.node_images(), ["(api:1) web:2", "web:2", "(api:1) web:2", OLD]);
    cluster.report("a", "web", UpdateState::Verified);
    assert_eq!(cluster.node_images()[0], "web:2");
}

#[test]
fn deploy_that_only_prunes_is_staged_and_can_be_paused_and_undone() {
    let web = ("web", 1, ONE_BY_ONE);
    let mut cluster = releasing(&[("api", 1, ONE_BY_ONE), web], &[web]);
    assert_eq!(cluster.node_images(), ["(api:1) web:1", OLD, OLD, OLD]);
    cluster.sync("a");
    let pause = ClusterRequest::Rollout(key("api").into(), RolloutAction::Pause);
    cluster.commit_request(&pause).unwrap();
    cluster.sync_all();
    assert_eq!(cluster.node_images(), ["(api:1) web:1", "(api:1) web:1", OLD, OLD]);
    cluster.undo_application();
    assert_eq!(cluster.node_images(), [OLD; 4]);
}

#[test]
fn node_that_joins_during_a_rollout_gets_the_pruned_member_of_the_stable_release() {
    let mut cluster = Cluster::new(&NODES[..3]);
    cluster.deploy_all(&[("api", 1, ONE_BY_ONE), ("web", 1, ONE_BY_ONE)]);
    cluster.sync_all();
    cluster.deploy_all(&[("web", 2, ONE_BY_ONE)]);
    cluster.connect("d");
    cluster.settle();
    assert_eq!(cluster.node_images(), ["(api:1) web:2", OLD, OLD, OLD]);
}

#[test]
fn pruned_member_that_is_deployed_again_stays_stopped_until_its_batch() {
    let [api, web] = ["api", "web"].map(|name| move |tag| (name, tag, ONE_BY_ONE));
    let mut cluster = releasing(&[api(1), web(1)], &[web(2)]);
    cluster.sync("a");
    cluster.deploy_all(&[api(1), web(3)]);
    assert_eq!(cluster.node_images(), ["api:1 web:3", "(api:1) web:2", OLD, OLD]);
}

#[test]
fn pruned_member_stays_until_the_node_has_verified_a_later_release() {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_all(&[("api", 1, ONE_BY_ONE), ("web", 1, ONE_BY_ONE)]);
    cluster.sync_all();
    cluster.take_down("d");
    for tag in [2, 3] {
        cluster.deploy_all(&[("web", tag, ONE_BY_ONE)]);
        NODES[..3].iter().for_each(|name| cluster.sync(name));
    }
    cluster.connect("d");
    cluster.report("d", "web", crashed());
    assert_eq!(cluster.node_images()[3], "(api:1) web:3");
    cluster.sync("d");
    assert_eq!(cluster.node_images()[3], "web:3");
}

#[test]
fn node_that_was_down_gets_updated_added_and_pruned_members_in_one_change() {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_all(&[("old", 1, ON_PORT), ("web", 1, ONE_BY_ONE)]);
    cluster.sync_all();
    cluster.take_down("d");
    cluster.deploy_all(&[("new", 1, ON_PORT), ("web", 2, ONE_BY_ONE)]);
    NODES[..3].iter().for_each(|name| cluster.sync(name));
    assert_eq!(cluster.phase_of("web"), Phase::Complete);
    assert_eq!(cluster.node_images()[3], "old:1 web:1");
    let changes = cluster.head("d").changes.len();
    cluster.connect("d");
    cluster.settle();
    assert_eq!(cluster.node_images()[3], "new:1 (old:1) web:2");
    assert_eq!(cluster.head("d").changes.len(), changes + 1);
}

#[test]
fn cordoned_node_keeps_a_renamed_service_until_it_can_get_the_new_one() {
    let mut cluster = releasing(&[("old", 1, ON_PORT)], &[("web", 1, ON_PORT)]);
    cluster.edit_settings("d", |node| node.bypass = true);
    cluster.sync_all();
    assert_eq!((cluster.phase_of("web"), &*cluster.node_images()[3]), (Phase::Complete, "old:1"));
    cluster.edit_settings("d", |node| node.bypass = false);
    cluster.settle();
    assert_eq!(cluster.node_images()[3], "(old:1) web:1");
}

#[test]
fn record_of_a_pruned_workload_is_deleted_once_no_undo_can_reach_it() {
    let web = |tag| ("web", tag, ONE_BY_ONE);
    let mut cluster = releasing(&[("api", 1, ONE_BY_ONE), web(1)], &[web(1)]);
    (0..2).for_each(|_| cluster.sync_all());
    assert_eq!(
        (cluster.node_images(), cluster.view.retired().len()),
        (["web:1"; 4].map(String::from), 1)
    );
    cluster.deploy_all(&[web(2)]);
    assert_eq!(cluster.record("api"), None);
}

#[test]
fn node_that_lacks_a_value_for_one_member_gets_none_of_them() {
    let api = format!("{ONE_BY_ONE}, env: {{STORE: {{nodeEnv: STORE}}}}");
    let mut cluster = releasing(
        &[("api", 1, ONE_BY_ONE), ("web", 1, ONE_BY_ONE)],
        &[("api", 2, &api), ("web", 2, ONE_BY_ONE)],
    );
    cluster.assert_rollout("1111", Phase::Progressing, Some(Reason::WaitingForNodes));
    for (name, images) in [("b", [OLD, NEW, OLD, OLD]), ("d", [OLD, NEW, OLD, NEW])] {
        cluster.edit_settings(name, |node| node.env = [("STORE".into(), "7".into())].into());
        cluster.sync(name);
        assert_eq!(
            (cluster.node_images(), cluster.phase_of("web")),
            (images.map(String::from), Phase::Complete)
        );
    }
}

#[test]
fn node_that_cannot_take_the_added_members_gets_none_of_the_release() {
    let big = format!("{ONE_BY_ONE}, resources: {{memoryReservation: 400Mi}}");
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_all(&[("web", 1, &big)]);
    cluster.sync_all();
    cluster.edit_settings("a", |node| node.bypass = true);
    cluster.edit_report("b", |report| report.memory_bytes = 600 << 20);
    // The other nodes have room only because the update of `web` frees its memory.
    cluster.deploy_all(&[("api", 1, &big), ("db", 1, &big), ("web", 2, ONE_BY_ONE)]);
    cluster.sync_all();
    let all = "api:1 db:1 web:2";
    assert_eq!(cluster.node_images(), ["web:1", "web:1", all, all]);
    let RolloutStatus { phase, counts, nodes, .. } = cluster.rollout();
    let reasons: Vec<_> = rollout::missing(&nodes).iter().map(|(_, it)| it.reason).collect();
    assert_eq!((phase, counts.skipped), (Phase::Complete, 2));
    assert_eq!(reasons, [MissingReason::Cordoned, MissingReason::DoesNotFit]);
    cluster.edit_settings("a", |node| node.bypass = false);
    cluster.settle();
    assert_eq!(cluster.node_images()[0], all);
}

#[test]
fn download_of_any_member_extends_the_deadline() {
    let mut cluster = updating(ONE_BY_ONE, ONE_BY_ONE);
    ["api", "web"].iter().for_each(|name| cluster.report("a", name, UpdateState::Progressing));
    for (name, done_bytes) in [("api", 900), ("web", 100), ("web", 200)] {
        cluster.edit_instance_report("a", name, |report| {
            let pull = crate::domain::report::PullSample { done_bytes, ..Default::default() };
            report.status.as_mut().unwrap().pull = Some(pull);
        });
        cluster.wait_minutes(10);
        assert_eq!(cluster.phase_of("web"), Phase::Progressing);
    }
    cluster.wait_minutes(10);
    assert_eq!(cluster.phase_of("web"), Phase::Paused);
}

#[test]
fn policy_and_batch_of_an_older_coordinator_are_read() {
    let stored = r#"{"batch":{"percent":25},"onFailure":"pause","progressDeadline":600000}"#;
    let policy: RolloutPolicy = serde_json::from_str(stored).unwrap();
    assert_eq!(&*encode(&policy), stored.as_bytes());

    let mut cluster = rolling_out(ONE_BY_ONE);
    let (uid, instances) = (cluster.record("web").unwrap().uid, [cluster.id("c", "web")]);
    let batch =
        serde_json::json!({"uid": uid, "generation": 2, "number": 2, "instances": instances});
    cluster.put(&Key::Batch(key("web")), &batch);
    cluster.settle();
    assert_eq!(cluster.generations(), "2121");
}
