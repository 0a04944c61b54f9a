//! Tests requests, crashes and outages that occur during rollout verification, the 30 s after an
//! update in which the old container is kept for rollback.

use super::super::engine::{kill_engine, revive_engine};
use super::*;

#[test]
fn newer_generation_replaces_unverified_and_keeps_stable_container() {
    let mut world = stable_world(600_000, 1);
    world.engine.exiting_images.insert("image:3".to_owned(), (3_000, 1));
    let old = world.container_id("web");
    world.apply(&[&web_manifest(2)]);
    world.advance(10_000);
    world.apply(&[&web_manifest(3)]);
    assert_eq!(container_images(&world), ["image:1", "image:3"]);
    world.advance(3_000);
    assert_eq!((world.container_id("web"), container_images(&world)), (old, vec!["image:1"]));
    let status = world.status_of("web");
    assert_eq!((status.generation, status.observed_generation), (3, 1));
    assert_eq!(status.rollout.failed_update.as_ref().unwrap().0, 3);
}

/// A workload is updated twice in quick succession. The container of revision 3 cannot be created,
/// so revision 2, which is not stable yet, keeps running.
#[test]
fn failed_create_of_newer_generation_keeps_unverified_one_running() {
    let mut world = stable_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec]);
    world.apply(&[&web_manifest(3)]);
    assert_eq!((running_image(&world), world.status_of("web").observed_generation), ("image:2", 2));
    world.advance(30_000);
    assert_eq!(
        container_images(&world),
        ["image:2"],
        "revision 2 should become stable although it is superseded"
    );
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 3);

    let mut world = stable_world(3_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec]);
    world.apply(&[&web_manifest(3)]);
    world.advance(3_000);
    assert_eq!(container_images(&world), ["image:1"]);
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 3);
}

#[test]
fn failed_start_of_newer_generation_rolls_back_to_stable_revision() {
    let mut world = stable_world(600_000, 1);
    let old = world.container_id("web");
    world.apply(&[&web_manifest(2)]);
    world.advance(10_000);
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
    world.apply(&[&web_manifest(3)]);
    assert_eq!((world.container_id("web"), container_images(&world)), (old, vec!["image:1"]));
}

#[test]
fn reapplying_previous_revision_reuses_its_container() {
    let mut world = stable_world(600_000, 1);
    let old = world.container_id("web");
    world.apply(&[&web_manifest(2)]);
    world.engine.calls.clear();
    world.apply(&[&web_manifest(1)]);
    assert_eq!((world.container_id("web"), container_images(&world)), (old, vec!["image:1"]));
    assert_eq!(world.engine.calls, ["SIGTERM", "inspect", "start", "remove"]);
    let status = world.status_of("web");
    assert_eq!((status.observed_generation, status.generation), (3, 3));
    assert_eq!(
        (status.rollout.failed_update.as_ref(), status.failures.last_error.full()),
        (None, "")
    );
}

/// A workload is updated from version 1 to 2 and then to 3. Version 2 crashes before becoming
/// stable, while the image of version 3 is being pulled, so the agent rolls back to version 1.
#[test]
fn crash_while_pulling_newer_generation_rolls_back_to_stable() {
    let mut world = stable_world(3_000, 1);
    world.engine.missing_images.push("image:3".to_owned());
    world.faults.hanging_calls.push("pull");
    world.apply(&[&web_manifest(2)]);
    world.apply(&[&web_manifest(3)]);
    world.advance(3_000);
    assert_eq!(
        (running_image(&world), world.status_of("web").rollout.failed_update.as_ref()),
        ("image:1", None)
    );
    world.release_responses();
    world.advance(30_000);
    assert_eq!(
        (container_images(&world), world.status_of("web").observed_generation),
        (vec!["image:3"], 3)
    );
}

#[test]
fn stop_keeps_both_containers_and_start_resumes_verification() {
    let mut world = stable_world(20_000, 1);
    let old = world.container_id("web");
    world.apply(&[&web_manifest(2)]);
    world.advance(10_000);
    world.request_action("web", WorkloadAction::Stop);
    assert_eq!((world.state("web"), world.running_count()), (State::StoppedOk, 0));
    world.advance(60 * MINUTE);
    assert_eq!(container_images(&world), ["image:1", "image:2"]);
    assert_eq!(world.status_of("web").rollout.failed_update, None);
    world.request_action("web", WorkloadAction::Start);
    assert_eq!(running_image(&world), "image:2");
    world.advance(20_000);
    assert_eq!((world.container_id("web"), running_image(&world)), (old, "image:1"));
}

#[test]
fn restart_resets_verification_period() {
    let mut world = stable_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(20_000);
    world.request_action("web", WorkloadAction::Restart);
    world.advance(29_999);
    assert_eq!(
        (container_images(&world), running_image(&world)),
        (vec!["image:1", "image:2"], "image:2")
    );
    world.advance(1);
    assert_eq!(container_images(&world), ["image:2"]);
    assert_eq!(world.status_of("web").failures.restart_count, 0);
}

#[test]
fn removal_deletes_old_and_new_container() {
    let mut world = stable_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.request_action("web", WorkloadAction::Remove);
    assert_eq!((world.workload_statuses.len(), world.container_count()), (0, 0));
    assert!(world.store.durable.entries.is_empty());
}

#[test]
fn engine_restart_does_not_fail_update() {
    let mut world = stable_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(20_000);
    kill_engine(&mut world);
    revive_engine(&mut world);
    assert_eq!(
        (running_image(&world), world.status_of("web").rollout.failed_update.as_ref()),
        ("image:2", None)
    );
    world.advance(29_999);
    assert_eq!(
        container_images(&world),
        ["image:1", "image:2"],
        "the verification period should start over"
    );
    world.advance(1);
    assert_eq!(container_images(&world), ["image:2"]);
}

#[test]
fn reboot_does_not_fail_update() {
    let mut world = stable_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(20_000);
    for container in world.engine.all_mut() {
        (container.state, container.exit_code) = (ContainerState::Exited, 255);
    }
    world.now = 1_000;
    let mut world = world.restart_agent("boot-2");
    assert_eq!(
        (running_image(&world), world.status_of("web").rollout.failed_update.as_ref()),
        ("image:2", None)
    );
    world.advance(30_000);
    assert_eq!(container_images(&world), ["image:2"]);
}

#[test]
fn restarted_agent_resumes_verification() {
    let mut world = stable_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(20_000);
    let mut world = world.restart_agent(BOOT);
    world.advance(9_999);
    assert_eq!(container_images(&world), ["image:1", "image:2"]);
    world.advance(1);
    assert_eq!(container_images(&world), ["image:2"]);
}

/// If an update's new container exited while the agent was down, an engine crash may have caused
/// the exit. The agent therefore starts the container once more before deciding whether the update
/// failed.
#[test]
fn exit_while_agent_is_down_does_not_fail_update() {
    let exit_unobserved = |call: Option<&'static str>| {
        let mut world = stable_world(600_000, 1);
        world.faults.hanging_calls.extend(call);
        world.apply(&[&web_manifest(2)]);
        if call.is_none() {
            // Wait until the running container's state has been persisted.
            world.advance(6_000);
        }
        let running = world.engine.all_mut().find(|m| m.state == ContainerState::Running);
        running.expect("the new container should be running").state = ContainerState::Exited;
        world.now += 60 * MINUTE;
        world.restart_agent(BOOT)
    };
    for call in [None, Some("start")] {
        let mut world = exit_unobserved(call);
        assert_eq!(
            (running_image(&world), world.status_of("web").rollout.failed_update.as_ref()),
            ("image:2", None)
        );
        world.advance(30_000);
        assert_eq!(container_images(&world), ["image:2"], "{call:?}");
        let mut world = exit_unobserved(call);
        world.exit("web", 1);
        assert_eq!(container_images(&world), ["image:1"], "{call:?}");
    }
}

/// The agent crashed after rolling back but before the rollback was persisted, which can happen
/// when flash storage stalls.
#[test]
fn unpersisted_rollback_is_adopted_after_agent_crash() {
    let mut world = stable_world(20_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(10_000);
    let (old, row) =
        (world.stored_record("web").previous.clone().unwrap(), world.stored_record("web").clone());
    world.advance(10_000);
    assert_eq!(running_image(&world), "image:1");
    let (uid, id) = (row.uid.clone(), old.container.id.unwrap());
    let started = world.engine.find(id.as_str()).unwrap().started_at_ns;
    world.store.durable.rows.insert(uid, row);
    world.engine.unremovable.clear();
    let world = world.restart_agent(BOOT);
    assert_eq!((running_image(&world), world.container_id("web")), ("image:1", id.clone()));
    assert_eq!(
        world.engine.find(id.as_str()).unwrap().started_at_ns,
        started,
        "the old container should not be restarted"
    );
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
}

#[test]
fn failed_start_during_verification_rolls_back() {
    for kind in [
        EngineErrorKind::Transient,
        EngineErrorKind::InvalidSpec,
        EngineErrorKind::HostPath,
        EngineErrorKind::NetworkNotFound,
    ] {
        let mut world = stable_world(600_000, 1);
        world.apply(&[&web_manifest(2)]);
        world.advance(20_000);
        world.fail_next(FaultPoint::Start, &[kind]);
        kill_engine(&mut world);
        revive_engine(&mut world);
        assert_eq!(
            (running_image(&world), container_images(&world)),
            ("image:1", vec!["image:1"]),
            "{kind:?}"
        );
        assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
    }
}

/// If the new container of an update fails while still running, as with a failed health check, it
/// is stopped gracefully before the old one starts.
#[test]
fn rollback_stops_running_container_before_starting_old_one() {
    let mut world = stable_world(600_000, 1);
    let old = world.container_id("web");
    world.apply(&[&web_manifest(2)]);
    world.advance(20_000);
    world.engine.calls.clear();
    let uid = world.status_of("web").uid.clone();
    let failure = crate::domain::workload::UpdateFailure::Retryable("check failed".into());
    world
        .reconciler
        .cx
        .update(&uid, |workload, context| workload.fail_verification(failure, context));
    world.reconciler.cx.workloads.mark(&uid);
    world.feed(Event::Deadline);
    assert_eq!((world.container_id("web"), container_images(&world)), (old, vec!["image:1"]));
    assert_eq!(world.engine.calls, ["SIGTERM", "inspect", "start", "read output", "remove"]);
    let status = world.status_of("web");
    assert_eq!(status.rollout.failed_update, Some((2, "check failed".into())));
    assert_eq!((status.failures.restart_count, world.live_duplicates.len()), (0, 0));
}

/// If the rollback container is started outside the agent, the agent stops it but keeps it, so that
/// a rollback is still possible.
#[test]
fn externally_started_rollback_container_is_stopped_and_kept() {
    let mut world = stable_world(20_000, 1);
    let old = world.container_id("web");
    world.apply(&[&web_manifest(2)]);
    let uid = world.status_of("web").uid.clone();
    let container = world.engine.find_mut(old.as_str());
    (container.state, container.started_at_ns) = (ContainerState::Running, 7);
    let action = ContainerAction::Started;
    world.feed(Event::Container(ContainerEvent { id: old.clone(), uid, action }));
    assert_eq!(
        (running_image(&world), container_images(&world)),
        ("image:2", vec!["image:1", "image:2"])
    );
    world.advance(20_000);
    assert_eq!((world.container_id("web"), running_image(&world)), (old, "image:1"));
}

#[test]
fn first_container_is_marked_stable_without_engine_calls() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.engine.calls.clear();
    world.advance(limits::MIN_STABLE_MS + limits::ROW_WRITE_INTERVAL_MS);
    assert!(world.stored_record("web").current.as_ref().unwrap().stable);
    assert_eq!(world.engine.calls, [""; 0]);
}

/// An old container that could not be removed is started outside the agent. The current container
/// must not restart until the old one has stopped.
#[test]
fn externally_started_retired_container_is_stopped_before_restart() {
    let mut world = stable_world(600_000, 1);
    let old = world.container_id("web");
    world.apply(&[&web_manifest(2)]);
    world.engine.unremovable.push(old.clone());
    world.advance(30_000);
    assert_eq!(container_images(&world), ["image:1", "image:2"]);
    let uid = world.status_of("web").uid.clone();
    let id = world.container_id("web");
    world.engine.find_mut(id.as_str()).state = ContainerState::Exited;
    let container = world.engine.find_mut(old.as_str());
    (container.state, container.started_at_ns) = (ContainerState::Running, 7);
    for (id, action) in [(&old, ContainerAction::Started), (&id, ContainerAction::Died)] {
        world.queue(Event::Container(ContainerEvent { id: id.clone(), uid: uid.clone(), action }));
    }
    world.feed(Event::Deadline);
    assert_eq!((running_image(&world), &world.live_duplicates), ("image:2", &Vec::new()));
    assert_eq!(world.engine.find(old.as_str()).unwrap().state, ContainerState::Exited);
}
