//! Tests engine results that arrive after the desired state has changed.

use super::*;

fn web_manifest(tag: u32) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.image = format!("image:{tag}"))
}

/// A new workload that waits for its application's old network to be removed must start even if the
/// removal fails or times out.
#[test]
fn failed_network_removal_does_not_block_new_workload() {
    for kind in [EngineErrorKind::Timeout, EngineErrorKind::Transient] {
        let mut world = World::new();
        world.apply(&[&workload("a", |_| {})]);
        world.faults.hanging_calls.push("remove network");
        world.fail_next(FaultPoint::RemoveNetwork, &[kind]);
        world.request_action("a", WorkloadAction::Remove);
        world.apply(&[&workload("b", |_| {})]);
        assert_eq!(world.state("b"), State::PendingWaitingToStart);
        world.release_responses();
        world.advance(10_000);
        assert_eq!(world.state("b"), State::RunningOk, "{kind:?}");
    }
}

/// A create or start call that fails after a newer manifest was applied must not count against that
/// manifest. Covers both a workload's first container and an update.
#[test]
fn failure_of_superseded_call_does_not_fail_new_generation() {
    for call in [FaultPoint::Create, FaultPoint::Start] {
        for kind in
            [EngineErrorKind::InvalidSpec, EngineErrorKind::Transient, EngineErrorKind::HostPath]
        {
            for update in [false, true] {
                let mut world = World::new();
                if update {
                    world.apply(&[&web_manifest(1)]);
                }
                world.faults.hanging_calls.push(call.name());
                world.fail_next(call, &[kind]);
                world.apply(&[&web_manifest(2)]);
                world.apply(&[&web_manifest(3)]);
                world.release_responses();
                let context = format!("{call:?} {kind:?} {update}");
                let status = world.status_of("web");
                assert_eq!(status.rollout.failed_update, None, "{context}");
                assert_eq!(status.state, State::RunningOk, "{context}: {}", status.reason);
                assert_eq!(status.observed_generation, status.generation, "{context}");
                assert_eq!(
                    (status.failures.attempts, &*status.failures.last_error),
                    (0, ""),
                    "{context}"
                );
                world.advance(30_000);
                assert_eq!(world.container_count(), 1, "{context}");
            }
        }
    }
}

#[test]
fn crash_of_superseded_container_does_not_fail_new_generation() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.faults.hanging_calls.push("start");
    world.apply(&[&web_manifest(2)]);
    let container = world
        .engine
        .all_mut()
        .find(|container| container.state == ContainerState::Running)
        .unwrap();
    container.state = ContainerState::Exited;
    container.exit_code = 1;
    let (id, uid) = (container.id.clone(), container.labels().uid.clone());
    world.apply(&[&web_manifest(3)]);
    let action = ContainerAction::Died;
    world.feed(Event::Container(ContainerEvent { id, uid, action }));
    // Edit the start call's result, which the reconciler has not received yet, to show that the
    // container exited immediately.
    let Some(Event::OperationDone(_, Ok(OperationResult::Started(details)))) =
        world.in_flight.withheld_responses.first_mut()
    else {
        panic!("expected a start result");
    };
    (details.state, details.exit_code) = (ContainerState::Exited, 1);
    world.release_responses();
    assert_eq!(world.status_of("web").rollout.failed_update, None);
    assert_eq!(world.status_of("web").observed_generation, 3);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn does_not_pull_after_workload_is_stopped_or_removed() {
    for (action, state) in
        [(WorkloadAction::Stop, Some(State::StoppedOk)), (WorkloadAction::Remove, None)]
    {
        let mut world = World::new();
        world.engine.missing_images.push("image:1".to_owned());
        world.faults.hanging_calls.push("create");
        world.apply(&[&web_manifest(1)]);
        world.request_action("web", action);
        world.release_responses();
        assert_eq!(world.call_count("pull"), 0);
        assert_eq!(world.workload_statuses.values().next().map(|view| view.state), state);
    }
}

#[test]
fn does_not_pull_image_of_superseded_generation() {
    let never = workload("web", |spec| {
        spec.image = "image:2".to_owned();
        spec.pull = PullPolicy::Never;
    });
    let mut world = World::new();
    world.engine.missing_images.push("image:1".to_owned());
    world.faults.hanging_calls.push("create");
    world.apply(&[&web_manifest(1)]);
    world.apply(&[&never]);
    world.release_responses();
    assert_eq!(world.call_count("pull"), 0);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").failures.last_error, "");
}

/// Pulling the image of an update may take hours, so the old container must still be restarted when
/// it crashes.
#[test]
fn old_container_is_supervised_while_update_is_pulling() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.advance(30_000);
    world.engine.missing_images.push("image:2".to_owned());
    world.faults.hanging_calls.push("pull");
    world.apply(&[&web_manifest(2)]);
    let old = world.container_id("web");
    world.exit("web", 1);
    assert_eq!(world.status_of("web").failures.last_error, "exitCode=1 oomKilled=false");
    assert_eq!((world.running_count(), world.status_of("web").failures.restart_count), (1, 1));
    // While an update's image is being pulled, the old container crashes a second time and then
    // fails to start. The agent retries with the usual backoff and does not count either as a
    // failure of the update.
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
    world.exit("web", 1);
    world.advance(10_000);
    assert_eq!(world.call_count("start"), 3, "the second attempt should wait for the backoff");
    world.advance(20_000);
    assert_eq!((world.running_count(), world.status_of("web").failures.restart_count), (1, 2));
    assert_eq!(world.call_count("start"), 4);
    // The old container vanishes during an update, so there is nothing to roll back to. The
    // workload waits for the image pull that is already in progress.
    world.engine.model.containers.clear();
    let uid = world.status_of("web").uid.clone();
    let action = ContainerAction::Removed;
    world.feed(Event::Container(ContainerEvent { id: old, uid, action }));
    assert_eq!(world.call_count("pull"), 1);
    world.release_responses();
    world.advance(30_000);
    assert_eq!(world.status_of("web").rollout.failed_update, None);
    assert_eq!(
        (world.state("web"), world.status_of("web").observed_generation),
        (State::RunningOk, 2)
    );
}

#[test]
fn signal_is_sent_while_update_is_pulling() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.engine.missing_images.push("image:2".to_owned());
    world.faults.hanging_calls.push("pull");
    world.apply(&[&web_manifest(2)]);
    let task = world.request_action("web", WorkloadAction::Kill("SIGHUP".to_owned()));
    assert_eq!(world.task_state(task), TaskState::Done);
}

/// The agent completes a container stop that it has begun, unless the container has exited and been
/// restarted since receiving the stop signal.
#[test]
fn earlier_stop_does_not_affect_externally_restarted_container() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.request_action("web", WorkloadAction::Stop);
    // The container exits and is restarted externally before the agent notices. Then the user
    // requests a start.
    let id = world.container_id("web");
    world.engine.find_mut(id.as_str()).started_at_ns += 1;
    world.request_action("web", WorkloadAction::Start);
    let uid = world.status_of("web").uid.clone();
    let action = ContainerAction::Started;
    world.feed(Event::Container(ContainerEvent { id, uid, action }));
    world.advance(60_000);
    assert_eq!(world.call_count("SIG"), 1, "{:?}", world.engine.calls);
    assert_eq!(world.state("web"), State::RunningOk);
}

/// A container restart is in flight when the restart policy changes to `never`. If that restart
/// fails, it is not retried.
#[test]
fn failed_restart_is_not_retried_after_policy_changes_to_never() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        world.apply(&[&workload("web", |_| {})]);
        world.advance(60_000);
        world.faults.hanging_calls = vec!["create", "start"];
        world.fail_next(FaultPoint::Create, &[EngineErrorKind::Transient]);
        world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
        world.exit("web", 0);
        world.advance(20_000);
        world.apply(&[&workload("web", |spec| spec.restart.policy = RestartPolicy::Never)]);
        world.release_responses();
        world.advance(600_000);
        assert_eq!(world.state("web"), State::SucceededOk, "{}", world.status_of("web").reason);
    }
}
