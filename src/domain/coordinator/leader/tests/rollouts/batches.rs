//! How batches are chosen, complete and fail.

use super::*;
use crate::domain::coordinator::drain::{self, DrainState};
use crate::domain::coordinator::rollout::Counts;
use crate::domain::report::AssignmentRejection;

#[test]
fn batch_is_released_once_all_nodes_of_the_previous_one_have_verified() {
    let mut cluster = rolling_out("placement: {selector: {}}, rollout: {batch: 30%}");
    cluster.assert_rollout("2211", Phase::Progressing, None);
    cluster.sync("a");
    cluster.report_update("b", UpdateState::Progressing);
    let counts = Counts { total: 4, updated: 1, updating: 1, waiting: 2, ..Counts::default() };
    assert_eq!((cluster.rollout().counts, cluster.rollout().stable_generation), (counts, Some(1)));
    cluster.sync("b");
    assert_eq!((&*cluster.generations(), cluster.rollout().batch), ("2222", 2));
    cluster.sync_all();
    cluster.assert_rollout("2222", Phase::Complete, None);
}

#[test]
fn percentage_leaves_out_the_replicas_that_the_same_deploy_removes() {
    let spec = |count: u32| format!("placement: {{replicas: {count}}}, rollout: {{batch: 50%}}");
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, &spec(4));
    cluster.sync_all();
    cluster.deploy_web(2, &spec(2));
    cluster.sync("c");
    cluster.sync("d");
    assert_eq!(cluster.generations(), "21");
}

#[test]
fn new_nodes_get_the_stable_generation_and_nodes_that_are_down_catch_up() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.take_down("b");
    cluster.connect("e");
    cluster.sync("e");
    assert_eq!(cluster.generations(), "21111");
    for name in ["a", "c", "d"] {
        cluster.sync(name);
    }
    cluster.assert_rollout("21222", Phase::Progressing, None);
    cluster.sync("e");
    cluster.assert_rollout("22222", Phase::Complete, None);
}

#[test]
fn failure_pauses_until_each_one_is_accepted() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.report_update("a", crashed());
    assert_eq!(cluster.rollout().failures[0].message, "exit code 1");
    cluster.sync("a");
    cluster.assert_rollout("2111", Phase::Paused, Some(Reason::NodeFailed));
    cluster.request_rollout(RolloutAction::Resume).unwrap();
    cluster.assert_rollout("2211", Phase::Progressing, None);
    cluster.edit_instance_report("b", "web", |report| {
        report.rejection = Some(AssignmentRejection { generation: 2, message: "no".to_owned() });
    });
    cluster.settle();
    cluster.assert_rollout("2211", Phase::Paused, Some(Reason::NodeFailed));
}

#[test]
fn generation_that_failed_on_every_reachable_node_cannot_be_resumed() {
    let mut cluster = rolling_out(IN_PAIRS);
    cluster.report_update("a", crashed());
    cluster.report_update("b", crashed());
    assert!(cluster.rollout().can_resume);
    cluster.request_rollout(RolloutAction::Resume).unwrap();
    cluster.report_update("c", crashed());
    cluster.take_down("d");
    assert!(!cluster.rollout().can_resume);
    assert!(matches!(cluster.request_rollout(RolloutAction::Resume), Err(Rejection::Conflict(_))));
    cluster.assert_rollout("2222", Phase::Paused, Some(Reason::NodeFailed));
}

#[test]
fn complete_rollout_names_the_nodes_whose_failure_was_accepted() {
    let mut cluster = rolling_out(IN_PAIRS);
    cluster.report_update("a", crashed());
    cluster.sync("b");
    cluster.request_rollout(RolloutAction::Resume).unwrap();
    cluster.sync("c");
    cluster.sync("d");
    cluster.assert_rollout("2222", Phase::Complete, None);
    let message = "generation 2 is released to all nodes, but has failed on a";
    assert_eq!(cluster.rollout().message, message);
}

#[test]
fn crash_in_an_earlier_batch_stops_the_rollout() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.sync("a");
    cluster.report_update("a", crashed());
    cluster.assert_rollout("2211", Phase::Paused, Some(Reason::NodeFailed));
    cluster.sync("b");
    assert_eq!(cluster.rollout().failures[0].node, node("a"));
    cluster.request_rollout(RolloutAction::Resume).unwrap();
    cluster.sync("c");
    cluster.assert_rollout("2222", Phase::Progressing, None);
    cluster.report_update("b", crashed());
    cluster.assert_rollout("2222", Phase::Paused, Some(Reason::NodeFailed));
}

#[test]
fn deadline_restarts_with_a_new_leader_and_after_a_pause() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.wait_minutes(9);
    cluster.leader = Leader::new(&cluster.view);
    cluster.settle();
    cluster.wait_minutes(9);
    cluster.request_rollout(RolloutAction::Pause).unwrap();
    cluster.wait_minutes(60);
    cluster.assert_rollout("2111", Phase::Paused, Some(Reason::PausedByOperator));
    assert!(cluster.rollout().can_resume);
    cluster.request_rollout(RolloutAction::Resume).unwrap();
    assert!(!cluster.rollout().can_resume);
    assert_eq!(cluster.plan().deadline, Some(cluster.now + Millis(600_000)));
    cluster.wait_minutes(10);
    cluster.assert_rollout("2111", Phase::Paused, Some(Reason::DeadlineExceeded));
    let message = "the update is not verified, and the instance's state is Running";
    assert_eq!(cluster.rollout().failures[0].message, message);
}

#[test]
fn deadline_includes_the_time_that_a_node_gives_the_update() {
    let slow = "volumes: ['data:/data'], healthCheck: {test: probe}, update: {verifyFor: 5m}";
    let mut cluster = rolling_out(&format!("{ONE_BY_ONE}, {slow}"));
    cluster.wait_minutes(24);
    cluster.assert_rollout("2111", Phase::Progressing, None);
    cluster.wait_minutes(1);
    cluster.assert_rollout("2111", Phase::Paused, Some(Reason::DeadlineExceeded));
}

#[test]
fn batch_needs_a_verification_from_a_node_that_is_still_reachable() {
    let mut cluster = rolling_out(IN_PAIRS);
    cluster.sync("a");
    cluster.take_down("a");
    cluster.take_down("b");
    cluster.assert_rollout("2211", Phase::Progressing, None);
    cluster.wait_minutes(10);
    cluster.assert_rollout("2211", Phase::Paused, Some(Reason::NodesUnreachable));

    let mut cluster = rolling_out(IN_PAIRS);
    cluster.sync("a");
    cluster.take_down("b");
    assert_eq!(cluster.generations(), "2222");
}

#[test]
fn batch_whose_instances_are_removed_fails() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster
        .write([Key::Heartbeat(node("a")), Key::NodeReport(node("a"))].iter().map(Entry::absent));
    cluster.settle();
    cluster.assert_rollout("111", Phase::Paused, Some(Reason::NodesRemoved));
}

#[test]
fn draining_the_only_node_of_a_batch_while_it_is_down_fails_the_batch() {
    let mut cluster = rolling_out("placement: {replicas: 1}");
    cluster.take_down("a");
    cluster.edit_settings("a", |node| (node.bypass, node.drain) = (true, true));
    cluster.settle();
    cluster.assert_rollout("21", Phase::Progressing, None);
    cluster.sync("b");
    cluster.assert_rollout("1", Phase::Paused, Some(Reason::NodesRemoved));
}

#[test]
fn drain_moves_a_replica_only_after_it_has_verified_its_update() {
    let mut cluster = rolling_out("placement: {replicas: 1}");
    cluster.edit_settings("a", |node| (node.bypass, node.drain) = (true, true));
    cluster.report_update("a", UpdateState::Progressing);
    cluster.assert_rollout("2", Phase::Progressing, None);
    cluster.sync("a");
    cluster.assert_rollout("22", Phase::Complete, None);
}

#[test]
fn drain_keeps_the_batch_of_a_paused_rollout_until_it_is_resumed() {
    let mut cluster = rolling_out("placement: {replicas: 1}");
    cluster.request_rollout(RolloutAction::Pause).unwrap();
    cluster.edit_settings("a", |node| (node.bypass, node.drain) = (true, true));
    cluster.sync("a");
    cluster.assert_rollout("2", Phase::Paused, Some(Reason::PausedByOperator));
    let remaining = drain::remaining(&cluster.view, &cluster.node("a"));
    assert_eq!(remaining, [(&key("web"), DrainState::RolloutPaused)]);
    cluster.request_rollout(RolloutAction::Resume).unwrap();
    cluster.assert_rollout("22", Phase::Complete, None);
}

#[test]
fn drain_keeps_a_stopped_batch_until_it_is_started() {
    let mut cluster = rolling_out("placement: {replicas: 1}");
    cluster.edit("web", |record| record.controls.stopped = true);
    cluster.edit_settings("a", |node| (node.bypass, node.drain) = (true, true));
    cluster.sync("a");
    cluster.assert_rollout("2", Phase::Progressing, Some(Reason::WaitingForStart));
    let remaining = drain::remaining(&cluster.view, &cluster.node("a"));
    assert_eq!(remaining, [(&key("web"), DrainState::RolloutWaitingForStart)]);
    cluster.edit("web", |record| record.controls.stopped = false);
    cluster.sync("a");
    cluster.assert_rollout("22", Phase::Complete, None);
}

#[test]
fn stopped_instances_come_last_and_prove_nothing() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.report_update("b", UpdateState::Stopped);
    cluster.report_update("a", UpdateState::Stopped);
    assert_eq!(cluster.generations(), "2121");
    cluster.sync("c");
    cluster.sync("d");
    cluster.report_update("b", UpdateState::Stopped);
    cluster.assert_rollout("2222", Phase::Complete, None);
}

#[test]
fn stopped_workload_starts_the_new_generation_in_one_batch_only() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.edit("web", |record| record.controls.stopped = true);
    cluster.sync_all();
    cluster.wait_minutes(60);
    cluster.assert_rollout("2111", Phase::Progressing, Some(Reason::WaitingForStart));
    cluster.edit("web", |record| record.controls.stopped = false);
    cluster.sync("b");
    cluster.assert_rollout("2111", Phase::Progressing, None);
}

#[test]
fn rollout_waits_for_a_node_to_come_up() {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, ONE_BY_ONE);
    NODES.iter().for_each(|name| cluster.take_down(name));
    cluster.deploy_web(2, ONE_BY_ONE);
    cluster.assert_rollout("1111", Phase::Progressing, Some(Reason::WaitingForNodes));
    cluster.connect("c");
    cluster.settle();
    assert_eq!(cluster.generations(), "1121");
}

#[test]
fn generation_with_nothing_to_replace_goes_to_all_nodes() {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, &format!("{ONE_BY_ONE}, resources: {{memoryReservation: 2Gi}}"));
    cluster.deploy_web(2, ONE_BY_ONE);
    cluster.assert_rollout("2222", Phase::Complete, None);
}

#[test]
fn generation_that_also_moves_to_other_nodes_is_staged() {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, "placement: {node: elsewhere}");
    cluster.edit_settings("elsewhere", |_| {});
    NODES.iter().for_each(|name| {
        cluster.edit_settings(name, |node| node.labels = [("site".into(), "x".into())].into());
    });
    cluster.deploy_web(2, "placement: {selector: {site: x}}");
    // The last instance is the old one, which leaves when the others are verified.
    assert_eq!(cluster.generations(), "21111");
}

#[test]
fn deploy_during_a_rollout_goes_to_the_superseded_nodes_first() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.take_down("b");
    cluster.sync("a");
    cluster.sync("c");
    cluster.connect("b");
    cluster.report_update("d", crashed());
    cluster.deploy_web(3, ONE_BY_ONE);
    assert_eq!(cluster.generations(), "2123");
    cluster.sync("d");
    cluster.sync("a");
    assert_eq!(cluster.generations(), "3133");
}

#[test]
fn superseded_generation_is_withdrawn_from_a_node_that_has_not_applied_it() {
    let mut cluster = rolling_out(IN_PAIRS);
    cluster.sync("a");
    cluster.request_rollout(RolloutAction::Pause).unwrap();
    cluster.take_down("a");
    cluster.take_down("b");
    cluster.deploy_web(3, ONE_BY_ONE);
    assert_eq!(cluster.generations(), "2131");
}

#[test]
fn named_node_retries_its_update_without_a_resume() {
    let mut cluster = rolling_out("placement: {node: a}");
    cluster.take_down("a");
    cluster.wait_minutes(60);
    cluster.assert_rollout("2", Phase::Progressing, Some(Reason::WaitingForNodes));
    cluster.connect("a");
    cluster.report_update("a", crashed());
    cluster.assert_rollout("2", Phase::Paused, Some(Reason::NodeFailed));
    assert!(matches!(cluster.request_rollout(RolloutAction::Resume), Err(Rejection::Conflict(_))));
    cluster.sync("a");
    cluster.assert_rollout("2", Phase::Complete, None);
}
