//! Tests how a node applies, soaks and undoes a cluster's release.

use super::*;
use crate::domain::cluster::assignment::version_digest;
use crate::domain::reconciler::tests::compose_service;
use crate::domain::reconciler::tests::releases::{member, member_with, running, with_snapshot};
use crate::domain::report::UpdateState;

const MINUTE: u64 = 60_000;

fn stable_node(manifests: &[Arc<WorkloadManifest>]) -> (World, Cluster) {
    let (mut world, cluster) = node_with(&manifests.iter().collect::<Vec<_>>());
    world.advance(MINUTE);
    (world, cluster)
}

fn on_port(image: &str) -> Arc<WorkloadManifest> {
    member_with(image, |spec| spec.ports = vec![tcp_port(80)])
}

/// Returns a node on which `new`, whose pull hangs, is to replace `old` on the same port.
fn renamed_while_pulling() -> (World, Cluster) {
    let (mut world, mut cluster) = stable_node(&[on_port("old:1")]);
    world.engine.missing_images.push("new:1".to_owned());
    world.faults.hanging_calls.push("pull");
    cluster.edit("old", |it| (it.pruned, it.controls.stopped) = (true, true));
    cluster.assign(&on_port("new:1")).send(&mut world);
    (world, cluster)
}

fn updates(world: &World) -> [UpdateState; 2] {
    ["api", "ui"].map(|name| world.reported(name).update)
}

#[test]
fn failure_during_the_soak_returns_all_and_a_fix_is_verified_only_after_it() {
    let (mut world, mut cluster) = stable_node(&["api:1", "ui:1"].map(member));
    for (name, image) in [("api", "api:2"), ("ui", "ui:2")] {
        cluster.assign(&member(image)).edit(name, |it| it.soak = Some(Millis(3 * MINUTE)));
    }
    cluster.send(&mut world);
    world.advance(2 * MINUTE);
    world.exit("ui", 1);
    assert_eq!(running(&world), "api:1 ui:1");
    assert!(matches!(updates(&world), [UpdateState::Failed(_), UpdateState::Failed(_)]));
    assert_eq!(["api", "ui"].map(|name| world.reported(name).failed_with_release), [true, false]);

    cluster.assign(&member("api:2")).assign(&member("ui:3")).send(&mut world);
    world.advance(3 * MINUTE + 29_000);
    assert_eq!(updates(&world), [UpdateState::Progressing, UpdateState::Progressing]);
    world.advance(1_000);
    assert_eq!(updates(&world), [UpdateState::Verified, UpdateState::Verified]);
    world.exit("ui", 1);
    assert_eq!(running(&world), "api:2 ui:3");
}

#[test]
fn canceled_member_stays_only_if_it_has_started() {
    for progress in ["offline", "pulling", "started"] {
        let (mut world, mut cluster) = stable_node(&["api:1", "ui:1"].map(member));
        if progress == "pulling" {
            world.engine.missing_images.push("ui:2".to_owned());
            world.faults.hanging_calls.push("pull");
        }
        cluster.assign(&member("api:2")).assign(&member("ui:2"));
        if progress != "offline" {
            cluster.send(&mut world);
            assert_eq!(world.reported("api").old_version, None);
        }
        cluster.edit("api", |it| it.canceled = true).assign(&member("ui:1")).send(&mut world);
        world.release_responses();
        world.advance(MINUTE);
        cluster.send(&mut world);
        let expected = match progress {
            "started" => ("api:2 ui:1", None),
            _ => ("api:1 ui:1", Some(version_digest(&member("api:1").json, None))),
        };
        assert_eq!((&*running(&world), world.reported("api").old_version), expected, "{progress}");
    }
}

#[test]
fn rejected_assignment_holds_its_release_but_not_a_later_one() {
    let (mut world, mut cluster) = stable_node(&["api:1", "ui:1"].map(member));
    cluster.assign_invalid("api").assign(&member("ui:2")).send(&mut world);
    cluster.send(&mut world);
    assert_eq!((running(&world).as_str(), world.rejected().len()), ("api:1 ui:1", 2));
    cluster.assign(&member("api:2")).send(&mut world);
    assert_eq!(running(&world), "api:2 ui:2");
    cluster.assign_invalid("api").send(&mut world);
    cluster.assign(&member("ui:3")).send(&mut world);
    assert_eq!(running(&world), "api:2 ui:3");
}

#[test]
fn pruned_member_runs_until_the_switch_and_gets_its_port_back_after_a_failure() {
    let (mut world, mut cluster) = renamed_while_pulling();
    assert_eq!(running(&world), "old:1");
    world.release_responses();
    assert_eq!(running(&world), "new:1");
    world.exit("new", 1);
    world.advance(120 * MINUTE);
    assert_eq!(running(&world), "old:1");
    cluster.assign(&on_port("new:2")).send(&mut world);
    assert_eq!(running(&world), "new:2");
    world.exit("new", 1);
    assert_eq!(running(&world), "old:1");
    for stopped in [false, true] {
        cluster
            .edit("old", |it| (it.pruned, it.controls.stopped) = (false, stopped))
            .send(&mut world);
    }
    assert_eq!(running(&world), "");
}

#[test]
fn member_that_a_verified_release_has_pruned_returns_like_a_new_one() {
    let (mut world, mut cluster) = stable_node(&["api:1", "ui:1"].map(member));
    cluster.edit("api", |it| (it.pruned, it.controls.stopped) = (true, true));
    cluster.assign(&member("ui:2")).send(&mut world);
    world.advance(MINUTE);
    world.engine.missing_images.push("ui:3".to_owned());
    world.faults.hanging_calls.push("pull");
    cluster.edit("api", |it| (it.pruned, it.controls.stopped) = (false, false));
    cluster.assign(&member("ui:3")).send(&mut world);
    assert_eq!(running(&world), "ui:2");
    world.release_responses();
    assert_eq!(running(&world), "api:1 ui:3");
    world.exit("ui", 1);
    assert_eq!(running(&world), "ui:2");
}

#[test]
fn pruned_member_follows_its_release_after_the_node_has_left_the_cluster() {
    let (mut world, mut cluster) = stable_node(&["api:1", "ui:1"].map(member));
    world.engine.missing_images.push("ui:2".to_owned());
    world.faults.hanging_calls.push("pull");
    cluster.edit("api", |it| (it.pruned, it.controls.stopped) = (true, true));
    cluster.assign(&member("ui:2")).send(&mut world);
    world.send_request(Request::LeaveCluster);
    world.release_responses();
    assert_eq!(running(&world), "ui:2");
    world.exit("ui", 1);
    assert_eq!(running(&world), "api:1 ui:1");
    world.request_action("api", WorkloadAction::Stop);
    assert_eq!(running(&world), "ui:1");
}

#[test]
fn scaled_compose_replica_starts_once_its_pruned_predecessor_has_stopped() {
    let replica = |image, alternate| {
        member_with(image, |spec| spec.compose = compose_service("default", Some(alternate)))
    };
    let (mut world, mut cluster) = stable_node(&[replica("db:1", "db-1")]);
    cluster.edit("db", |it| (it.pruned, it.controls.stopped) = (true, true));
    cluster.assign(&replica("db-1:1", "db")).send(&mut world);
    assert_eq!(running(&world), "db-1:1");
    world.exit("db-1", 1);
    assert_eq!(running(&world), "db:1");
}

#[test]
fn pruned_member_is_restarted_while_it_waits_and_returns_without_a_coordinator() {
    let (mut world, _) = renamed_while_pulling();
    world.exit("old", 1);
    world.advance(MINUTE);
    assert_eq!(running(&world), "old:1");
    world.cut_power();
    world.engine.missing_images.push("new:1".to_owned());
    world.crash_and_restart();
    world.advance(MINUTE);
    assert_eq!(running(&world), "old:1");
    world.release_responses();
    assert_eq!(running(&world), "new:1");
    world.exit("new", 1);
    assert_eq!(running(&world), "old:1");
}

#[test]
fn undo_restores_the_snapshot_of_a_verified_update_until_the_rollout_completes() {
    let db = |image| member_with(image, with_snapshot);
    for (recreates, is_complete) in [(false, false), (true, false), (false, true)] {
        let mut world = if recreates { World::with_recreate_on_restart() } else { World::new() };
        let mut cluster = Cluster::new("a");
        cluster.assign(&db("db:1")).send(&mut world);
        for image in ["db:2", "db:3"] {
            world.advance(MINUTE);
            cluster.assign(&db(image)).edit("db", |it| it.keep_snapshot = true).send(&mut world);
        }
        world.advance(MINUTE);
        assert_eq!(world.reported("db").update, UpdateState::Verified);
        world.exit("db", 1);
        world.crash_and_restart();
        world.advance(MINUTE);
        assert_eq!((running(&world).as_str(), world.container_count()), ("db:3", 1));
        cluster.edit("db", |it| it.keep_snapshot = false);
        if is_complete {
            cluster.send(&mut world);
        }
        cluster.assign(&db("db:1")).send(&mut world);
        world.advance(MINUTE);
        assert_eq!(world.reported("db").update, UpdateState::Verified);
        assert_eq!(running(&world), "db:1");
        assert_eq!(world.engine.data.has_seen("db:1", "db:2"), is_complete);
    }
}

/// Assigns `image` with a `nodeEnv` value, as part of an unfinished rollout.
fn assign_db(world: &mut World, cluster: &mut Cluster, image: &str, value: &str) {
    cluster.assign(&member_with(image, |spec| {
        with_snapshot(spec);
        spec.env.insert("STORE".to_owned(), value.to_owned());
    }));
    cluster.0.assignments.get_mut(&id("db")).unwrap().node_variables = ["STORE".to_owned()].into();
    cluster.edit("db", |it| it.keep_snapshot = true).send(world);
}

#[test]
fn node_values_neither_cause_nor_prevent_a_restore() {
    let cases: [(&[&str], u64); 3] = [(&["b", "a"], MINUTE), (&["b"], MINUTE), (&["b"], 1_000)];
    for (values, pause) in cases {
        for mut world in [World::new(), World::with_recreate_on_restart()] {
            let mut cluster = Cluster::new("a");
            assign_db(&mut world, &mut cluster, "db:1", "a");
            world.advance(MINUTE);
            for value in ["a"].iter().chain(values) {
                assign_db(&mut world, &mut cluster, "db:2", value);
                world.advance(pause);
            }
            assert_eq!(world.call_count("data Restore"), 0, "{values:?}");
            let value = values[values.len() - 1];
            assign_db(&mut world, &mut cluster, "db:1", value);
            world.advance(MINUTE);
            assert_eq!((running(&world).as_str(), world.container_count()), ("db:1", 1));
            assert_eq!(world.reported("db").update, UpdateState::Verified);
            assert_eq!(world.call_count("data Restore"), 1, "{values:?} {pause}");
            assert!(!world.engine.data.has_seen("db:1", "db:2"), "{values:?} {pause}");
        }
    }
}

#[test]
fn node_that_missed_the_end_of_a_rollout_restores_nothing() {
    let (mut world, mut cluster) = (World::new(), Cluster::new("a"));
    for image in ["db:1", "db:2"] {
        assign_db(&mut world, &mut cluster, image, "a");
        world.advance(MINUTE);
    }
    cluster.edit("db", |it| it.last_completed = 2);
    assign_db(&mut world, &mut cluster, "db:1", "a");
    assert_eq!(running(&world), "db:1");
    assert!(world.engine.data.has_seen("db:1", "db:2"));
}
