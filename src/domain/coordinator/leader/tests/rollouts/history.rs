//! Rollbacks, the history of revisions, and what happens when the store loses them.

use super::*;
use crate::domain::cluster::transaction::encode;
use crate::domain::coordinator::admission::export;
use crate::domain::coordinator::events::{ClusterEventKind, EventLog};
use crate::domain::coordinator::rollout::Outcome;
use crate::limits::ROLLOUT_REVISIONS_KEPT;

fn outcomes(cluster: &Cluster) -> Vec<(u64, Outcome)> {
    let history = rollout::history(&cluster.view, &key("web")).unwrap();
    history.iter().map(|entry| (entry.generation, entry.outcome)).collect()
}

fn image(cluster: &Cluster) -> &str {
    &cluster.view.workloads()[&key("web")].manifest.spec.image
}

fn stored_keys(cluster: &Cluster) -> Vec<String> {
    cluster.view.entries("rollouts/").map(|(key, _)| key.clone()).collect()
}

#[test]
fn automatic_rollback_reaches_all_nodes_at_once_and_shows_until_the_next_deploy() {
    let mut cluster = rolling_out(ROLLING_BACK);
    let (mut events, changed) = (EventLog::default(), [record_key("web")].into());
    events.observe(&cluster.view, &changed, 0);
    cluster.take_down("b");
    cluster.commit_update_report("a", crashed());
    // The leader stores the failure in one round, and creates generation 3 in the next.
    let plan = cluster.plan();
    cluster.write_plan(plan);
    events.observe(&cluster.view, &changed, 0);
    cluster.settle();
    events.observe(&cluster.view, &changed, 0);
    cluster.assert_rollout("3333", Phase::RollingBack, Some(Reason::NodeFailed));
    assert_eq!(cluster.assignment("b", "web").manifest, cluster.record("web").unwrap().manifest);
    assert_eq!(image(&cluster), "web:1");
    ["a", "c", "d"].iter().for_each(|name| cluster.sync(name));
    let status = cluster.rollout();
    assert_eq!((status.phase, status.failed_generation), (Phase::RolledBack, Some(2)));
    assert_eq!(status.message, "generation 2 was rolled back: the update failed on a");
    assert_eq!(outcomes(&cluster)[1..], [(2, Outcome::Failed), (3, Outcome::Complete)]);
    events.observe(&cluster.view, &changed, 0);
    let phases = events.since(0).into_iter().filter_map(|event| match event.kind {
        ClusterEventKind::Rollout { generation, phase, .. } => Some((generation, phase)),
        _ => None,
    });
    assert_eq!(
        phases.collect::<Vec<_>>(),
        [(2, Phase::Progressing), (2, Phase::RollingBack), (3, Phase::RolledBack)]
    );
    cluster.deploy_web(1, ROLLING_BACK);
    cluster.assert_rollout("3333", Phase::Complete, None);
}

#[test]
fn automatic_rollback_pauses_instead_of_creating_a_dependency_cycle() {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, &format!("{ROLLING_BACK}, dependsOn: {{api: running}}"));
    cluster.deploy_web(2, ROLLING_BACK);
    cluster.deploy("api", on("a"), "dependsOn: {web: running}");
    cluster.report_update("a", crashed());
    cluster.assert_rollout("2211", Phase::Paused, Some(Reason::NodeFailed));
    let undone = cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true });
    assert!(matches!(undone, Err(Rejection::Manifest(_))), "{undone:?}");
}

#[test]
fn undo_is_staged_unless_it_restores_the_stable_manifest() {
    let mut cluster = rolling_out(IN_PAIRS);
    cluster.sync_all();
    cluster.deploy_web(3, IN_PAIRS);
    cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true }).unwrap();
    assert_eq!((image(&cluster), &*cluster.generations()), ("web:2", "4444"));
    cluster.sync_all();
    cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true }).unwrap();
    assert_eq!((image(&cluster), &*cluster.generations()), ("web:1", "5544"));
    cluster.request_rollout(RolloutAction::Undo { to: Some(3), allow_removal: true }).unwrap();
    assert_eq!((image(&cluster), &*cluster.generations()), ("web:3", "6644"));
    let unknown = cluster.request_rollout(RolloutAction::Undo { to: Some(9), allow_removal: true });
    assert!(matches!(unknown, Err(Rejection::NotFound(_))));
}

#[test]
fn undo_is_refused_if_the_earlier_stop_grace_outlasts_reschedule_after() {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, "placement: {replicas: 1, rescheduleAfter: 40s}, stop: {grace: 60s}");
    cluster.sync_all();
    cluster
        .deploy_web(2, "placement: {replicas: 1, rescheduleAfter: 40s, stopAfterDisconnect: 20s}");
    let undone = cluster.request_rollout(RolloutAction::Undo { to: Some(1), allow_removal: true });
    assert!(matches!(undone, Err(Rejection::Conflict(_))), "{undone:?}");
}

#[test]
fn export_and_automatic_rollback_raise_reschedule_after_for_the_stable_stop_grace() {
    let reschedule_after = |placement: Option<Placement>| placement?.replicas()?.reschedule_after;
    let mut cluster = Cluster::new(&["a"]);
    cluster.deploy_web(1, "placement: {replicas: 1, rescheduleAfter: 40s}, stop: {grace: 60s}");
    cluster.sync("a");
    cluster.deploy_web(
        2,
        "placement: {replicas: 1, rescheduleAfter: 40s, stopAfterDisconnect: 20s}, \
         rollout: {onFailure: rollback}",
    );
    let exported = export(&cluster.view).workloads.remove(0);
    assert_eq!(reschedule_after(exported.placement), Some(Millis::seconds(81)));
    cluster.report_update("a", crashed());
    assert_eq!(image(&cluster), "web:1");
    let stored = cluster.view.workloads()[&key("web")].stored.placement.clone();
    assert_eq!(reschedule_after(stored), Some(Millis::seconds(81)));
}

#[test]
fn history_is_bounded_keeps_the_stable_revision_and_goes_with_the_workload() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    (3..20).for_each(|tag| cluster.deploy_web(tag, ONE_BY_ONE));
    assert_eq!(outcomes(&cluster)[..2], [(1, Outcome::Complete), (11, Outcome::Superseded)]);
    assert_eq!(stored_keys(&cluster).len(), ROLLOUT_REVISIONS_KEPT + 1);
    cluster.delete("web");
    cluster.settle();
    assert_eq!(stored_keys(&cluster), NONE);
}

#[test]
fn export_has_the_stable_manifest_until_the_rollout_is_complete() {
    let exported =
        |cluster: &Cluster| export(&cluster.view).workloads.remove(0).manifest.spec.image;
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, IN_PAIRS);
    cluster.commit_request(&web_request(2, IN_PAIRS)).unwrap();
    assert_eq!(exported(&cluster), "web:1");
    cluster.sync("a");
    assert_eq!(exported(&cluster), "web:1");
    cluster.sync_all();
    assert_eq!(exported(&cluster), "web:2");
}

#[test]
fn lost_or_undecodable_values_release_nothing() {
    for value in [None, Some(encode(&"garbage"))] {
        // Each bit selects one of the stored keys.
        for damaged in 1..16 {
            let mut cluster = rolling_out(IN_PAIRS);
            cluster.sync_all();
            cluster.deploy_web(3, ONE_BY_ONE);
            cluster.report_update("a", crashed());
            let keys = stored_keys(&cluster).into_iter().enumerate();
            let keys = keys.filter(|(index, _)| damaged >> index & 1 == 1);
            cluster.write(keys.map(|(_, key)| Entry { key, value: value.clone() }));
            cluster.connect("e");
            cluster.settle();
            assert_eq!(cluster.generations().matches('3').count(), 1, "{damaged:04b}");
            assert_eq!(cluster.rollout().phase, Phase::Paused, "{damaged:04b}");
        }
    }
}

#[test]
fn leader_that_is_replaced_after_each_write_reaches_the_same_result() {
    fn settle_one_by_one(cluster: &mut Cluster) {
        loop {
            cluster.leader = Leader::new(&cluster.view);
            let plan = cluster.plan();
            let nodes = plan.nodes.into_iter().flat_map(|node| node.writes);
            let Some(first) = plan.rollouts.into_iter().chain(nodes).chain(plan.objects).next()
            else {
                return;
            };
            cluster.write([first]);
            assert!(cluster.generations().matches('2').count() <= 2);
        }
    }
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, ROLLING_BACK);
    cluster.sync_all();
    cluster.commit_request(&web_request(2, ROLLING_BACK)).unwrap();
    settle_one_by_one(&mut cluster);
    assert_eq!(cluster.generations(), "2211");
    cluster.edit_instance_report("a", "web", |report| {
        report.status =
            Some(InstanceStatus { generation: 2, update: crashed(), ..Default::default() });
    });
    settle_one_by_one(&mut cluster);
    cluster.assert_rollout("3333", Phase::RollingBack, Some(Reason::NodeFailed));
    assert_eq!(outcomes(&cluster)[..2], [(1, Outcome::Complete), (2, Outcome::Failed)]);
}
