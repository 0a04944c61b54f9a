//! Tests the rules for the control plane, the workload that runs an ioFog Controller.

use super::*;
use crate::domain::ids::Source;
use crate::domain::protocol::Rejection;
use crate::domain::status::{ControllerConnection, ControllerState};

const DELETE_WITH_VOLUMES: WorkloadAction = WorkloadAction::RemoveWithVolumes { force: true };

/// Deploys `control_plane` together with the workloads `others`, with `--prune`.
fn deploy(world: &mut World, control_plane: &str, others: &[&str]) -> Response {
    let names = std::iter::once(&control_plane).chain(others);
    let manifests: Vec<_> = names.map(|name| workload(name, |_| {})).collect();
    let Request::Apply(apply) = world.build_apply(&manifests.iter().collect::<Vec<_>>()) else {
        panic!("expected an apply request");
    };
    let control_plane = Some(manifests[0].key.clone());
    world.send_request(Request::Apply(Apply { control_plane, prune: true, ..apply }))
}

fn world_with_control_plane() -> World {
    let mut world = World::new();
    deploy(&mut world, "pot", &[]);
    assert_eq!(world.state("pot"), State::RunningOk);
    world
}

/// Sends `action` for the control plane as the given kind of request.
fn act(
    world: &mut World,
    request: fn(WorkloadAction, Uid) -> Request,
    action: WorkloadAction,
) -> Response {
    let uid = world.status_of("pot").uid.clone();
    world.send_request(request(action, uid))
}

#[track_caller]
fn assert_conflict(response: Response, advice: &str) {
    let Response::Rejected(Rejection::Conflict(text)) = response else { panic!("{response:?}") };
    assert!(text.contains(advice), "{text}");
}

#[test]
fn mixed_deploy_is_atomic_and_allows_one_control_plane() {
    let mut world = World::new();
    deploy(&mut world, "pot", &["web"]);
    assert_eq!(world.stored_record("pot").source, Source::ControlPlane);
    assert_eq!(world.stored_record("web").source, Source::Local);
    assert_conflict(deploy(&mut world, "other", &["web", "db"]), "controlplane delete");
    let as_workload = world.build_apply(&[&workload("pot", |_| {})]);
    assert_conflict(world.send_request(as_workload), "ControlPlane manifest");
    assert_eq!(world.store.durable.rows.len(), 2);
}

#[test]
fn prune_neither_removes_the_control_plane_nor_empties_its_namespace() {
    let mut world = world_with_control_plane();
    let Request::Apply(apply) = world.build_apply(&[&workload("web", |_| {})]) else {
        panic!("expected an apply request");
    };
    world.send_request(Request::Apply(Apply { prune: true, ..apply }));
    deploy(&mut world, "pot", &[]);
    assert_eq!([world.state("pot"), world.state("web")], [State::RunningOk; 2]);
}

#[test]
fn only_controlplane_delete_removes_it_and_keeps_its_volumes() {
    let mut world = world_with_control_plane();
    for request in [Request::Action, Request::Cascade] {
        assert_conflict(act(&mut world, request, WorkloadAction::Remove), "controlplane delete");
    }
    act(&mut world, Request::Action, WorkloadAction::Stop);
    assert_eq!(world.running_count(), 0);
    act(&mut world, Request::ControlPlane, WorkloadAction::RemoveNow);
    assert!(world.store.durable.rows.is_empty());
    assert_eq!(world.call_count("delete volumes"), 0);
}

#[test]
fn provisioned_node_allows_only_controlplane_restart() {
    use WorkloadAction::{Kill, Rebuild, Restart, Start, Stop};
    let mut world = world_with_control_plane();
    let (url, agent_id) = ("http://127.0.0.1:51121".to_owned(), "agent".to_owned());
    let connection = ControllerConnection { url, agent_id, state: ControllerState::Connecting };
    world.feed(Event::ControllerConnection(Some(connection)));
    for action in [Stop, Start, Restart, Rebuild, Kill("SIGKILL".into())] {
        assert_conflict(act(&mut world, Request::Action, action), "controlplane restart");
    }
    assert_conflict(act(&mut world, Request::ControlPlane, DELETE_WITH_VOLUMES), "deprovision");
    let Response::Accepted(task) = act(&mut world, Request::ControlPlane, Restart) else {
        panic!("the restart should be accepted");
    };
    assert_eq!(world.task_state(task), TaskState::Done);

    world.feed(Event::ControllerConnection(None));
    act(&mut world, Request::ControlPlane, DELETE_WITH_VOLUMES);
    assert!(world.store.durable.rows.is_empty());
}

#[test]
fn deleting_volumes_survives_a_power_cut_and_blocks_a_new_control_plane() {
    let mut world = world_with_control_plane();
    world.fail_next(FaultPoint::Remove, &[EngineErrorKind::Transient]);
    act(&mut world, Request::ControlPlane, DELETE_WITH_VOLUMES);
    assert_conflict(deploy(&mut world, "pot", &[]), "being deleted");
    assert_eq!(world.call_count("delete volumes"), 0);
    world.cut_power();
    world.crash_and_restart();
    world.advance(60_000);
    assert_eq!(world.call_count("delete volumes: All"), 1);
    assert!(matches!(deploy(&mut world, "other", &[]), Response::Applied(..)));
}
