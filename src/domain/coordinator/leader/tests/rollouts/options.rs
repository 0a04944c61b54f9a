//! The options of `spec.rollout`, and the nodes that a rollout skips.

use super::*;
use crate::domain::coordinator::rollout::{NodeProgress, Skip};
use crate::domain::report::ReportedCondition;

fn with(options: &str) -> String {
    format!("placement: {{selector: {{}}}}, rollout: {{{options}}}")
}

fn stable() -> Cluster {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, ONE_BY_ONE);
    cluster.sync_all();
    cluster
}

impl Cluster {
    fn label_canary(&mut self, name: &str) {
        self.edit_settings(name, |node| node.labels = [("ring".into(), "0".into())].into());
        self.settle();
    }

    fn lose_engine(&mut self, name: &str) {
        let kind = ReportedCondition::ENGINE_UNREACHABLE.to_owned();
        self.edit_report(name, |it| {
            it.conditions = vec![ReportedCondition { kind, message: String::new() }]
        });
        self.settle();
    }

    fn progress_on(&self, name: &str) -> Option<NodeProgress> {
        rollout::step::Rollout::of(&self.view, &key("web"))?.progress(&node(name))
    }
}

#[test]
fn last_size_of_a_batch_list_repeats() {
    let mut cluster = stable();
    ["e", "f", "g"].iter().for_each(|name| cluster.connect(name));
    cluster.sync_all();
    cluster.deploy_web(2, "placement: {selector: {}}");
    assert_eq!(cluster.generations(), "2111111");
    cluster.sync("a");
    assert_eq!(cluster.generations(), "2221111");
    ["b", "c"].iter().for_each(|name| cluster.sync(name));
    assert_eq!(cluster.generations(), "2222211");
}

#[test]
fn rollout_waits_for_its_canaries_and_then_follows_the_batch_list() {
    let mut cluster = stable();
    cluster.take_down("d");
    cluster.label_canary("d");
    cluster.deploy_web(2, &with("canary: {ring: '0'}, batch: [2, 1]"));
    cluster.wait_minutes(60);
    assert_eq!((&*cluster.generations(), cluster.rollout().phase), ("1111", Phase::Progressing));
    cluster.connect("d");
    cluster.settle();
    assert_eq!(cluster.generations(), "1112");
    cluster.sync("d");
    assert_eq!(cluster.generations(), "2212");
}

#[test]
fn no_other_node_replaces_a_failed_canary() {
    let mut cluster = stable();
    cluster.label_canary("c");
    cluster.deploy_web(2, &with("canary: {ring: '0'}, maxFailures: 2"));
    cluster.report_update("c", crashed());
    cluster.assert_rollout("1121", Phase::Paused, Some(Reason::NodeFailed));
}

#[test]
fn soak_is_assigned_and_extends_the_deadline() {
    let mut cluster = rolling_out(&with("soak: 30m"));
    let soaks = |it: &Cluster| ["a", "b"].map(|name| it.assignment(name, "web").soak);
    assert_eq!(soaks(&cluster), [Some(Millis::seconds(1_800)), None]);
    cluster.wait_minutes(39);
    cluster.assert_rollout("2111", Phase::Progressing, None);
    cluster.wait_minutes(1);
    cluster.assert_rollout("2111", Phase::Paused, Some(Reason::DeadlineExceeded));
    cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true }).unwrap();
    assert_eq!(soaks(&cluster), [None, None]);
}

#[test]
fn snapshot_is_kept_until_the_rollout_is_complete() {
    let spec = format!("{IN_PAIRS}, volumes: ['data:/data'], update: {{snapshot: [/data]}}");
    let mut cluster = rolling_out(&spec);
    let kept = |it: &Cluster| NODES.map(|name| it.assignment(name, "web").keep_snapshot);
    assert_eq!(kept(&cluster), [true, true, false, false]);
    ["a", "b", "c"].iter().for_each(|name| cluster.sync(name));
    assert_eq!(kept(&cluster), [true; 4]);
    cluster.sync("d");
    assert_eq!(kept(&cluster), [false; 4]);
    cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true }).unwrap();
    assert_eq!(cluster.assignment("a", "web").last_completed, 2);
}

#[test]
fn snapshot_outlasts_a_later_generation_without_one() {
    let spec = format!("{IN_PAIRS}, volumes: ['data:/data'], update: {{snapshot: [/data]}}");
    let mut cluster = rolling_out(&spec);
    let options = |it: &Cluster| {
        let assignment = it.assignment("a", "web");
        (assignment.generation, assignment.keep_snapshot, assignment.last_completed)
    };
    cluster.deploy_web(3, IN_PAIRS);
    assert_eq!(options(&cluster), (3, true, 1));
    cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true }).unwrap();
    cluster.sync_all();
    assert_eq!(options(&cluster), (4, false, 1));
}

#[test]
fn failures_and_timeouts_within_max_failures_do_not_enlarge_the_batch() {
    let mut cluster = rolling_out(&with("batch: [1, 100%], maxFailures: 50%"));
    cluster.report_update("a", crashed());
    cluster.assert_rollout("2211", Phase::Progressing, None);
    cluster.wait_minutes(10);
    cluster.assert_rollout("2221", Phase::Progressing, None);
    cluster.sync("c");
    cluster.report_update("d", crashed());
    cluster.assert_rollout("2222", Phase::Paused, Some(Reason::NodeFailed));
}

#[test]
fn rollout_in_which_no_node_has_verified_does_not_complete() {
    let mut cluster = rolling_out(&with("batch: 2, maxFailures: 100%"));
    NODES.iter().for_each(|name| cluster.report_update(name, crashed()));
    cluster.assert_rollout("2222", Phase::Paused, Some(Reason::NodeFailed));
}

#[test]
fn rollout_resumes_when_its_late_nodes_have_verified() {
    let mut cluster = rolling_out(IN_PAIRS);
    cluster.wait_minutes(10);
    cluster.sync("a");
    cluster.assert_rollout("2211", Phase::Paused, Some(Reason::DeadlineExceeded));
    cluster.sync("b");
    cluster.assert_rollout("2222", Phase::Progressing, None);
}

#[test]
fn nodes_that_were_unhealthy_or_failing_are_skipped() {
    let mut cluster = stable();
    cluster.lose_engine("a");
    cluster.report_update("b", crashed());
    cluster.edit_instance_report("c", "web", |it| it.status.as_mut().unwrap().unhealthy = true);
    cluster.deploy_web(2, IN_PAIRS);
    assert_eq!(cluster.generations(), "1112");
    let skips = [Skip::NodeUnhealthy, Skip::AlreadyFailing, Skip::AlreadyFailing];
    assert_eq!(
        ["a", "b", "c"].map(|it| cluster.progress_on(it)),
        skips.map(|it| Some(NodeProgress::Skipped(it)))
    );
    cluster.sync("d");
    assert_eq!((&*cluster.generations(), cluster.rollout().phase), ("2222", Phase::Complete));
}

#[test]
fn node_that_turns_unhealthy_in_its_batch_is_not_skipped() {
    let mut cluster = rolling_out(IN_PAIRS);
    cluster.sync("a");
    cluster.lose_engine("b");
    cluster.wait_minutes(10);
    cluster.assert_rollout("2211", Phase::Paused, Some(Reason::DeadlineExceeded));
}

#[test]
fn fix_for_a_fleet_that_fails_everywhere_goes_out_in_batches() {
    let mut cluster = stable();
    NODES.iter().for_each(|name| cluster.report_update(name, crashed()));
    cluster.deploy_web(2, ONE_BY_ONE);
    cluster.sync("a");
    cluster.assert_rollout("2211", Phase::Progressing, None);
}

#[test]
fn pinned_node_keeps_its_generation_and_gets_no_new_workload() {
    let mut cluster = stable();
    cluster.edit_settings("a", |node| node.pinned = true);
    cluster.deploy_web(2, IN_PAIRS);
    cluster.deploy("agent", everywhere(), "");
    cluster.sync_all();
    assert_eq!((&*cluster.generations(), cluster.rollout().phase), ("1222", Phase::Complete));
    assert_eq!(cluster.instances("a"), ["web"]);
    cluster.deploy_web(3, ONE_BY_ONE);
    cluster.edit_settings("a", |node| node.pinned = false);
    cluster.settle();
    assert_eq!(cluster.generations(), "2322");
    assert_eq!(cluster.instances("a"), ["agent", "web"]);
}
