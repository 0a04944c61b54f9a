//! Tests containers that the engine reports as running although their process is gone.

use super::*;
use crate::domain::spec::{Port, Protocol};

const PROCESS_LOST_MESSAGE: &str =
    "the container's process is gone, although the engine reports it as running";

fn workload_with_policy(name: &str, policy: RestartPolicy) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.restart.policy = policy)
}

fn with_port(spec: &mut Spec) {
    let protocol = Protocol::Tcp;
    let port = Port { host_ip: None, host_port: Some(80), container_port: 80, protocol };
    spec.ports.push(port);
}

/// Returns a test world in which `web`, with the given restart policy, and one other workload have
/// been running for 31 s.
fn running_world(restart_policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.apply(&[&workload_with_policy("web", restart_policy), &workload("other", |_| {})]);
    world.advance(31_000);
    world.engine.calls.clear();
    world
}

/// Tells the reconciler that the process `pid` of `web`'s container no longer exists.
fn report_lost_process(world: &mut World, pid: u32) {
    let id = world.container_id("web");
    world.feed(Event::ProcessGone(id, pid));
}

#[test]
fn b131_recreates_container_whose_process_is_lost() {
    for restart_policy in [RestartPolicy::Always, RestartPolicy::OnFailure] {
        let mut world = running_world(restart_policy);
        let before = world.container_id("web");
        report_lost_process(&mut world, 1);
        // The old container is removed last, because its removal may take a long time.
        assert_eq!(world.engine.calls, ["inspect", "create image:1", "start", "remove"]);
        let status = world.status_of("web");
        assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 1));
        assert_eq!(status.failures.last_error, PROCESS_LOST_MESSAGE);
        assert_ne!(world.container_id("web"), before);
        assert_eq!((world.running_count(), world.container_count()), (2, 2));
        world.advance(120_000);
        assert_eq!(
            world.status_of("web").failures.restart_count,
            1,
            "the restart should be counted once"
        );
    }
}

/// Podman reports a container as "stopping" forever if the stop was interrupted, for example
/// because the client that requested it exited.
#[test]
fn recreates_stopping_container_whose_process_is_lost() {
    let mut world = running_world(RestartPolicy::Always);
    let id = world.container_id("web");
    world.engine.find_mut(id.as_str()).state = ContainerState::Stopping;
    let (uid, action) = (world.status_of("web").uid.clone(), ContainerAction::Changed);
    world.feed(Event::Container(ContainerEvent { id: id.clone(), uid, action }));
    assert_eq!(world.status_of("web").state, State::StoppingStopping);
    report_lost_process(&mut world, 1);
    // A container in a transitional state is inspected again after a polling interval.
    world.advance(crate::limits::TRANSITIONAL_STATE_POLL_INTERVAL_MS);
    let status = world.status_of("web");
    assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 1));
    assert_eq!(status.failures.last_error, PROCESS_LOST_MESSAGE);
    assert_ne!(world.container_id("web"), id);
}

#[test]
fn lost_container_with_ports_is_removed_before_recreation() {
    let mut world = World::new();
    world.apply(&[&workload("web", with_port)]);
    world.advance(31_000);
    world.engine.calls.clear();
    report_lost_process(&mut world, 1);
    assert_eq!(world.engine.calls, ["inspect", "remove", "create image:1", "start"]);
}

/// The engine may take two minutes to respond to a container removal. A workload whose container is
/// being recreated should wait for that only if it needs the old container's ports.
#[test]
fn recreate_on_restart_waits_for_removal_only_with_ports() {
    for ports in [false, true] {
        let mut world = World::with_recreate_on_restart();
        let change = |spec: &mut Spec| {
            if ports {
                with_port(spec)
            }
        };
        world.apply(&[&workload("web", change)]);
        world.advance(31_000);
        let before = world.container_id("web");
        // The old container cannot be removed, but the fake engine allows a new one to be created
        // next to it.
        world.engine.unremovable.push(before.clone());
        world.faults.hanging_calls.push("remove");
        report_lost_process(&mut world, 1);
        let new = world.engine.model.all().filter(|container| container.id != before);
        assert_eq!(
            new.filter(|made| made.state == ContainerState::Running).count(),
            usize::from(!ports)
        );
        world.release_responses();
        assert_eq!(
            (world.state("web"), world.status_of("web").failures.restart_count),
            (State::RunningOk, 1)
        );
        assert_ne!(world.container_id("web"), before);
    }
}

#[test]
fn lost_process_with_policy_never_is_reported_as_lost() {
    let mut world = running_world(RestartPolicy::Never);
    report_lost_process(&mut world, 1);
    world.advance(120_000);
    let status = world.status_of("web");
    assert_eq!(status.state, State::FailedLost);
    assert_reason!(status, StatusReason::Failed(ref exit) if exit.error() == PROCESS_LOST_MESSAGE);
    assert_eq!(status.container.exit_code, None);
    assert_eq!(
        world.engine.calls,
        ["inspect", "list", "list"],
        "the container should not be inspected again"
    );
}

/// The container is restarted while the event stream is down. The engine reports "running" both
/// before and after, so only the start time differs.
#[test]
fn detects_restart_of_lost_container_while_stream_is_down() {
    let mut world = running_world(RestartPolicy::Never);
    report_lost_process(&mut world, 1);
    assert_eq!(world.state("web"), State::FailedLost);
    let error = EngineError::new(EngineErrorKind::Transient, "read events", "", "the stream ended");
    world.feed(Event::StreamDown(error));
    let id = world.container_id("web");
    world.engine.find_mut(id.as_str()).started_at_ns += 1;
    world.feed(world.stream_up_event());
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn lost_process_report_for_exited_container_is_a_normal_exit() {
    let mut world = running_world(RestartPolicy::Always);
    let before = world.container_id("web");
    let container = world.engine.find_mut(before.as_str());
    (container.state, container.exit_code) = (ContainerState::Exited, 3);
    report_lost_process(&mut world, 1);
    assert_eq!(world.engine.calls, ["inspect", "start"]);
    assert_eq!(
        (world.status_of("web").failures.last_error.full(), world.container_id("web")),
        ("exitCode=3 oomKilled=false", before)
    );
}

#[test]
fn ignores_stale_lost_process_report() {
    let mut world = running_world(RestartPolicy::Always);
    // A report that a process is gone is ignored if its PID is not the container's current process.
    report_lost_process(&mut world, 2);
    assert!(world.engine.calls.is_empty(), "{:?}", world.engine.calls);
    // The container is restarted after its PID was found missing but before the inspect call
    // returns.
    let id = world.container_id("web");
    world.faults.hanging_calls.push("inspect");
    report_lost_process(&mut world, 1);
    let container = world.engine.find_mut(id.as_str());
    container.started_at_ns += 1;
    let details = OperationResult::Found(Box::new(container.details()));
    let Event::OperationDone(step, _) = world.in_flight.withheld_responses.remove(0) else {
        panic!("expected an inspect result")
    };
    world.faults.hanging_calls.clear();
    world.feed(Event::OperationDone(step, Ok(details)));
    assert_eq!((world.container_id("web"), world.call_count("remove")), (id, 0));
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn unremovable_lost_container_does_not_block_recreation() {
    let mut world = World::new();
    world.apply(&[&workload("web", with_port), &workload("other", |_| {})]);
    world.advance(31_000);
    let before = world.container_id("web");
    world.engine.unremovable.push(before.clone());
    report_lost_process(&mut world, 1);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_ne!(world.container_id("web"), before);
    world.engine.unremovable.clear();
    world.advance(600_000);
    assert_eq!(
        world.container_count(),
        2,
        "the old container should be removed once that is possible"
    );
    assert_eq!(world.status_of("web").failures.restart_count, 1);
}

#[test]
fn lost_process_after_short_run_backs_off() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    report_lost_process(&mut world, 1);
    let status = world.status_of("web");
    assert_eq!(status.state, State::PendingStarting);
    assert_reason!(
        status,
        StatusReason::Restarting { ref exit, restart: 1 } if exit.error() == PROCESS_LOST_MESSAGE
    );
    assert!(status.next_attempt.is_some());
    world.advance(10_000);
    assert_eq!(world.state("web"), State::RunningOk);
}
