//! Tests which anonymous volumes are deleted with a workload, and how a scaled Compose service takes
//! them over.

use super::*;
use crate::domain::protocol::Rejection;
use crate::domain::record::OneOffRun;
use crate::domain::spec::{Condition, Dependency};

/// Returns a test world with the workload `db`, whose container has an anonymous volume.
fn world_with_anonymous_volume() -> World {
    let mut world = World::new();
    world.apply(&[&workload("db", |_| {})]);
    world.engine.all_mut().for_each(|container| container.anonymous_volumes = vec!["/data".into()]);
    world.request_action("db", WorkloadAction::Restart);
    world
}

fn volume_calls(world: &World) -> Vec<&str> {
    world.engine.calls.iter().filter_map(|call| call.strip_prefix("delete volumes: ")).collect()
}

#[test]
fn update_deletes_no_volume_and_removal_only_empty_ones() {
    let mut world = world_with_anonymous_volume();
    // The new image declares no volume, but the old image's volume still exists.
    world.apply(&[&workload("db", |spec| spec.image = "image:2".into())]);
    world.advance(60_000);
    assert_eq!((world.container_count(), volume_calls(&world)), (1, vec![]));
    world.request_action("db", WorkloadAction::Remove);
    assert_eq!(volume_calls(&world), ["Empty"]);
    assert!(world.store.durable.rows.is_empty());
}

#[test]
fn request_to_delete_volumes_survives_agent_crash() {
    let mut world = world_with_anonymous_volume();
    world.fail_next(FaultPoint::Remove, &[EngineErrorKind::Transient]);
    world.request_action("db", WorkloadAction::RemoveWithVolumes { force: false });
    assert_eq!(volume_calls(&world), [""; 0], "the container still uses the volume");
    world.crash_and_restart();
    world.advance(60_000);
    assert_eq!(volume_calls(&world), ["All"]);
    assert!(world.store.durable.rows.is_empty());
}

#[test]
fn volumes_of_auto_removed_run_cannot_be_made_permanent_and_are_deleted() {
    let mut world = World::new();
    let job = workload_with_policy("job", RestartPolicy::Never);
    let one_off = OneOffRun { auto_remove: true, ..OneOffRun::default() };
    world.send_request(Request::Run(job.clone(), Uid::new("job"), one_off));
    world.engine.all_mut().for_each(|container| container.anonymous_volumes = vec!["/data".into()]);
    world.request_action("job", WorkloadAction::Restart);
    let apply = world.build_apply(&[&job]);
    let response = world.send_request(apply);
    assert!(matches!(response, Response::Rejected(Rejection::Conflict(_))), "{response:?}");
    world.request_action("job", WorkloadAction::Remove);
    assert_eq!(volume_calls(&world), ["All"]);
}

/// Returns the first replica of a Compose service, named `name` at its current scale.
fn replica(name: &str, alternate: &str) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.compose = compose_service("default", Some(alternate)))
}

fn waits_for(
    world: &World,
    name: &str,
    predecessor: &str,
    blocker: fn(WorkloadKey) -> Blocker,
) -> bool {
    let blocker = blocker(world.status_of(predecessor).manifest.key.clone());
    world.status_of(name).reason == StatusReason::Blocked(blocker)
}

#[test]
fn scaling_replaces_the_first_replica_and_never_runs_both() {
    let web = |db: &WorkloadManifest| {
        let condition = Condition::Running;
        let dependency = Dependency::new(condition);
        workload("web", |spec| spec.depends_on = [(db.key.clone(), dependency)].into())
    };
    let (single, scaled) = (replica("db", "db-1"), replica("db-1", "db"));
    let mut world = World::new();
    world.apply(&[&single, &web(&single)]);
    for (old, new) in [(&single, &scaled), (&scaled, &single)] {
        world.fail_next(FaultPoint::Remove, &[EngineErrorKind::Transient]);
        assert_eq!(world.apply(&[new, &web(new)])[2].1, Change::Removed);
        let (name, predecessor) = (new.key.name.as_str(), old.key.name.as_str());
        assert!(waits_for(&world, name, predecessor, Blocker::PredecessorRemoval));
        world.advance(20_000);
        assert_eq!(world.state(new.key.name.as_str()), State::RunningOk);
        assert_eq!(world.container_count(), 2);
    }
}

#[test]
fn replica_from_an_older_agent_is_awaited_but_not_removed() {
    let mut world = world_with_anonymous_volume();
    assert_eq!(world.apply(&[&replica("db-1", "db")]), [(1, Change::Created)]);
    assert!(waits_for(&world, "db-1", "db", Blocker::Predecessor));
    world.request_action("db", WorkloadAction::Remove);
    assert_eq!(world.state("db-1"), State::RunningOk);
}
