//! Tests the reports that a node builds from its published status.

use super::*;
use crate::domain::reconciler::tests::engine::{kill_engine, revive_engine};
use crate::limits::CLUSTER_STARTUP_WAIT_MS;

fn met(world: &World, instance: &str) -> Vec<Condition> {
    world.reported(instance).met.into_iter().collect()
}

#[test]
fn old_container_meets_nothing_during_an_update_until_it_is_rolled_back() {
    let (mut world, mut cluster) = node_with(&[&plain("web")]);
    world.advance(60_000);
    assert_eq!(met(&world, "web"), [Condition::Running, Condition::Started]);
    world.engine.rejected_images.push("image:2".to_owned());
    world.faults.hanging_calls.push("create");
    cluster.assign(&with_image("web", "image:2")).send(&mut world);
    assert_eq!((world.state("web"), met(&world, "web")), (State::RunningOk, vec![]));
    assert!(world.reported("web").updating);
    world.release_responses();
    assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
    assert_eq!(
        (world.state("web"), met(&world, "web")),
        (State::RunningOk, vec![Condition::Running, Condition::Started])
    );
    assert!(!world.reported("web").updating);
    cluster.assign(&with_image("web", "image:3")).send(&mut world);
    assert_eq!(met(&world, "web"), [Condition::Running, Condition::Started]);
}

#[test]
fn old_revision_keeps_meeting_running_while_a_failed_update_is_retried() {
    let (mut world, mut cluster) = node_with(&[&plain("web")]);
    world.advance(60_000);
    cluster.assign(&with_image("web", "image:2")).send(&mut world);
    world.exit("web", 1);
    assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
    assert_eq!(met(&world, "web"), [Condition::Running, Condition::Started]);
    world.faults.hanging_calls.push("create");
    world.advance(300_000);
    assert!(world.reported("web").updating, "the update should be retried");
    assert_eq!(met(&world, "web"), [Condition::Running, Condition::Started]);
}

#[test]
fn exit_of_the_old_revision_is_no_outcome_after_a_rollback_or_a_rejection() {
    let job = |image: &str| {
        workload("job", |spec| {
            spec.image = image.to_owned();
            spec.restart.policy = RestartPolicy::Never;
        })
    };
    for (is_rejected, code) in [(false, 0), (false, 1), (true, 0), (true, 1)] {
        let (mut world, mut cluster) = node_with(&[&job("image:1")]);
        world.advance(60_000);
        world.engine.rejected_images.push("image:2".to_owned());
        match is_rejected {
            true => cluster.assign_invalid("job").send(&mut world),
            false => cluster.assign(&job("image:2")).send(&mut world),
        }
        assert_eq!(met(&world, "job"), [Condition::Running, Condition::Started]);
        world.exit("job", code);
        assert_eq!(
            met(&world, "job"),
            [Condition::Started],
            "rejected: {is_rejected}, exit code {code}"
        );
    }
}

#[test]
fn generation_that_cannot_start_meets_failed() {
    let (mut world, mut cluster) = node_with(&[&dependent("web", "missing")]);
    world.engine.rejected_images.push("image:2".to_owned());
    cluster.assign(&with_image("web", "image:2")).send(&mut world);
    assert_eq!(met(&world, "web"), [Condition::Failed]);
}

#[test]
fn container_meets_nothing_between_its_exit_event_and_the_inspect() {
    let (mut world, _) = node_with(&[&plain("web")]);
    world.faults.hanging_calls.push("inspect");
    world.exit("web", 1);
    assert_eq!((world.state("web"), met(&world, "web")), (State::RunningOk, vec![]));
}

#[test]
fn agent_restart_does_not_change_the_reports() {
    let (mut world, mut cluster) = node_with(&[&plain("web"), &dependent("waiting", "db")]);
    world.advance(60_000);
    let before = (world.instance_reports(), world.node_report());
    world.start_agent();
    assert_eq!(world.instance_reports(), None);
    world.connect_engine();
    assert_eq!((world.instance_reports(), world.node_report()), before);
    cluster.remote("db", &[]).send(&mut world);
    assert_eq!((world.instance_reports(), world.node_report()), before);
}

#[test]
fn unreachable_engine_is_reported_as_a_condition() {
    let is_reported = |world: &World| {
        world.node_report().conditions.iter().any(|condition| condition.kind == "EngineUnreachable")
    };
    let (mut world, _) = node_with(&[&plain("web")]);
    world.start_agent();
    assert!(!is_reported(&world), "the agent is still connecting");
    world.connect_engine();
    kill_engine(&mut world);
    assert!(is_reported(&world));
    revive_engine(&mut world);
    assert!(!is_reported(&world));
}

#[test]
fn uninspected_workload_is_reported_if_the_engine_stays_unreachable() {
    let (mut world, _) = node_with(&[&plain("web")]);
    world.engine.is_unreachable = true;
    world.crash_and_restart();
    world.advance(CLUSTER_STARTUP_WAIT_MS);
    let status = world.reported("web");
    assert_eq!((status.state.as_str(), status.active), ("Pending(Initial)", true));
    assert!(status.met.is_empty());
}

#[test]
fn removal_is_reported_once_the_record_is_deleted_and_while_the_tombstone_exists() {
    let (mut world, mut cluster) = node_with(&[&plain("web")]);
    world.faults.hanging_calls.push("remove");
    cluster.remove("web", Deletion::default()).send(&mut world);
    world.store.fails = true;
    world.release_responses();
    assert_eq!((world.container_count(), world.report("web").removed), (0, false));
    world.store.fails = false;
    world.advance(60_000);
    assert!(world.report("web").removed);
    cluster.0.tombstones.clear();
    cluster.send(&mut world);
    assert_eq!(world.instance_reports(), Some(BTreeMap::new()));
}

#[test]
fn node_report_counts_the_resources_of_other_sources() {
    let reserving = |name, port| {
        workload(name, |spec| {
            spec.ports = vec![tcp_port(port)];
            spec.resources.memory_reservation_bytes = Some(100);
        })
    };
    let (mut world, _) = node_with(&[&reserving("assigned", 80)]);
    world.apply(&[&reserving("running", 81), &reserving("stopped", 82)]);
    world.request_action("stopped", WorkloadAction::Stop);
    let report = world.node_report();
    assert_eq!((report.cpus, report.memory_bytes), (64, 1 << 30));
    let expected =
        Allocation { memory_bytes: 200, ports: vec![tcp_port(81)], ..Allocation::default() };
    assert_eq!(report.other_sources, expected);
}
