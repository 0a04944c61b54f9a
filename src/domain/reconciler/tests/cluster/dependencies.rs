//! Tests dependencies on workloads that run on other nodes.

use super::*;
use crate::domain::spec::Condition::{Running, Succeeded};
use crate::limits::CLUSTER_STARTUP_WAIT_MS;

/// Returns a node on which `web` runs, and its cluster, in which `db` runs on another node.
fn web_with_remote_db() -> (World, Cluster) {
    let (mut world, mut cluster) = node_with(&[&dependent("web", "db")]);
    cluster.remote("db", &[Running]).send(&mut world);
    world.advance(60_000);
    assert_eq!(world.state("web"), State::RunningOk);
    (world, cluster)
}

fn reboot(world: &mut World) {
    world.cut_power();
    world.crash_and_restart();
}

#[test]
fn remote_state_decides_only_for_cluster_workloads() {
    let (mut world, mut cluster) = node_with(&[&dependent("web", "db")]);
    world.apply(&[&dependent("local", "db")]);
    cluster.remote("db", &[Succeeded]).send(&mut world);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    cluster.remote("db", &[Running]).send(&mut world);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.state("local"), State::PendingWaitingToStart);
    cluster.remote("db", &[]).send(&mut world);
    assert_eq!(world.state("web"), State::RunningOk);
    let remote = world.status_of("web").instance.clone().unwrap().remote.unwrap();
    assert_eq!(remote[&key("db")].state, "AgentDisconnected");
}

#[test]
fn workload_on_the_node_decides_while_it_exists() {
    let (mut world, mut cluster) = node_with(&[]);
    world.apply(&[&dependent("db", "missing")]);
    cluster.assign(&dependent("web", "db")).remote("db", &[Running]).send(&mut world);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.request_action("db", WorkloadAction::Remove);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn workload_stopped_for_an_update_waits_for_the_updated_dependency() {
    let (mut world, mut cluster) = web_with_remote_db();
    cluster.edit("web", |it| it.stopped_for = [key("db")].into()).send(&mut world);
    assert_reason!(world.status_of("web"), StatusReason::Blocked(Blocker::Dependencies(_)));
    assert!(!world.reported("web").active);
    cluster.edit("web", |it| it.stopped_for.clear()).remote("db", &[]).send(&mut world);
    world.advance(600_000);
    assert_eq!(world.running_count(), 0);
    cluster.remote("db", &[Running]).send(&mut world);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").failures.restart_count, 0);
}

#[test]
fn local_start_overrides_the_stop_for_one_update() {
    for is_released in [false, true] {
        let (mut world, mut cluster) = web_with_remote_db();
        cluster.edit("web", |it| it.stopped_for = [key("db")].into());
        cluster.remote("db", &[]).send(&mut world);
        if is_released {
            cluster.edit("web", |it| it.stopped_for.clear()).send(&mut world);
        }
        world.request_action("web", WorkloadAction::Start);
        assert_eq!(world.state("web"), State::RunningOk);
        world.crash_and_restart();
        cluster.send(&mut world);
        assert_eq!(world.reported("web").started_locally, !is_released);
        cluster.edit("web", |it| it.stopped_for.clear()).send(&mut world);
        assert_eq!((world.state("web"), world.call_count("start")), (State::RunningOk, 2));
        cluster.edit("web", |it| it.stopped_for = [key("db")].into()).send(&mut world);
        assert_eq!(world.running_count(), 0);
    }
}

#[test]
fn stop_for_an_update_survives_a_reboot() {
    let (mut world, mut cluster) = web_with_remote_db();
    cluster.edit("web", |it| it.stopped_for = [key("db")].into()).send(&mut world);
    reboot(&mut world);
    world.advance(600_000);
    assert_eq!(world.running_count(), 0);
}

#[test]
fn released_workload_does_not_start_against_the_old_version_on_its_own_node() {
    let (mut world, mut cluster) = node_with(&[&plain("db"), &dependent("web", "db")]);
    cluster.edit("web", |it| it.stopped_for = [key("db")].into()).send(&mut world);
    world.faults.hanging_calls.push("create");
    cluster.assign(&with_image("db", "image:2")).edit("web", |it| it.stopped_for.clear());
    cluster.send(&mut world);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.release_responses();
    assert_eq!([world.state("db"), world.state("web")], [State::RunningOk; 2]);
}

#[test]
fn snapshot_that_stops_a_workload_and_meets_its_dependency_does_not_start_it() {
    let (mut world, mut cluster) = node_with(&[&dependent("web", "db")]);
    cluster.control("web", |it| it.stopped = true).remote("db", &[Running]).send(&mut world);
    assert_eq!(world.call_count("create"), 0);
}

#[test]
fn after_a_boot_only_a_generation_that_had_started_stops_waiting_for_the_store() {
    let (mut world, mut cluster) = web_with_remote_db();
    cluster.assign(&dependent("new", "other")).send(&mut world);
    reboot(&mut world);
    world.advance(CLUSTER_STARTUP_WAIT_MS - 1);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.advance(1);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.state("new"), State::PendingWaitingToStart);
}

#[test]
fn after_a_boot_a_snapshot_decides_unless_the_store_has_changed() {
    for (is_trusted, state) in [(true, State::PendingWaitingToStart), (false, State::RunningOk)] {
        let (mut world, cluster) = web_with_remote_db();
        reboot(&mut world);
        let mut cluster = if is_trusted { cluster } else { Cluster::new("b") };
        cluster.remote("db", &[]).send(&mut world);
        world.advance(CLUSTER_STARTUP_WAIT_MS);
        assert_eq!(world.state("web"), state);
    }
}

#[test]
fn running_workload_is_untouched_by_an_agent_restart_and_restarts_without_the_store() {
    let (mut world, _) = web_with_remote_db();
    world.crash_and_restart();
    assert_eq!((world.state("web"), world.call_count("start")), (State::RunningOk, 1));
    world.exit("web", 1);
    world.advance(CLUSTER_STARTUP_WAIT_MS - 1);
    assert_eq!((world.state("web"), world.call_count("start")), (State::RunningOk, 2));
}
