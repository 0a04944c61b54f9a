//! Tests restarts and updates on engines that cannot start an exited container again. A restart
//! creates a new container, and an update removes the old container before it creates the new one.

use super::*;
use crate::domain::ids::SpecHash;

/// Returns a test world whose engine needs a new container for each restart, with revision 1 of
/// `web` stable. Once applied, revision 2 will exit with `code` after `ms` milliseconds.
fn stable_recreating_world(ms: u64, code: i32) -> World {
    make_stable(World::with_recreate_on_restart(), ms, code)
}

/// Returns the logged engine calls other than list, and clears the log.
fn take_calls(world: &mut World) -> Vec<String> {
    let mut calls = std::mem::take(&mut world.engine.calls);
    calls.retain(|call| call != "list");
    calls
}

/// Returns the generation and spec hash from the labels of the running container.
fn running_revision(world: &World) -> (u64, SpecHash) {
    let mut live = world.engine.model.all().filter(|container| container.state.is_live());
    let tags = live.next().expect("a container should be running").labels();
    (tags.generation, tags.spec_hash.clone())
}

#[test]
fn exited_container_is_kept_until_backoff_ends_then_recreated() {
    let mut world = World::with_recreate_on_restart();
    world.apply(&[&web_manifest(1)]);
    assert_eq!(take_calls(&mut world), ["create image:1", "start"]);
    for (restarts, delay) in [10_000, 20_000, 40_000, 80_000].into_iter().enumerate() {
        let old = world.container_id("web");
        world.advance(1_000);
        world.exit("web", 1);
        assert_eq!(take_calls(&mut world), ["inspect"]);
        assert_eq!(world.status_of("web").runtime_state, RuntimeState::Exiting);
        assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + delay)));
        world.advance(delay - 1);
        assert_eq!(
            world.container_id("web"),
            old,
            "the exited container should be kept so that its logs can be read"
        );
        assert_eq!(take_calls(&mut world), [""; 0]);
        world.advance(1);
        assert_eq!(take_calls(&mut world), ["remove", "create image:1", "start"]);
        assert_ne!(world.container_id("web"), old);
        assert_eq!(world.status_of("web").failures.restart_count, restarts as u64 + 1);
        assert_eq!(world.container_count(), 1);
    }
    assert!(world.store.durable.entries.is_empty());
}

#[test]
fn failed_start_recreates_container_and_counts_as_failure() {
    let mut world = World::with_recreate_on_restart();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::InvalidSpec; 5]);
    world.apply(&[&web_manifest(1)]);
    assert_eq!(world.state("web"), State::PendingStartingFailed);
    assert_eq!(take_calls(&mut world), ["create image:1", "start"]);
    world.advance(10_000);
    assert_eq!(take_calls(&mut world), ["remove", "create image:1", "start"]);
    assert_eq!(world.status_of("web").failures.attempts, 2);
    world.advance(10 * MINUTE);
    let status = world.status_of("web");
    assert_eq!((status.runtime_state, status.failures.attempts), (RuntimeState::Failed, 5));
    assert_eq!(world.call_count("create"), 3);
    world.request_action("web", WorkloadAction::Restart);
    assert_eq!(
        (world.state("web"), world.status_of("web").failures.restart_count),
        (State::RunningOk, 0)
    );
}

#[test]
fn stopped_or_finished_workload_keeps_container_until_next_start() {
    let mut world = World::with_recreate_on_restart();
    world.engine.exiting_images.insert("image:2".to_owned(), (1_000, 0));
    world.apply(&[&web_manifest(1)]);
    world.request_action("web", WorkloadAction::Stop);
    let old = world.container_id("web");
    world.advance(10 * MINUTE);
    assert_eq!((world.state("web"), world.container_id("web")), (State::StoppedOk, old));
    take_calls(&mut world);
    world.request_action("web", WorkloadAction::Start);
    assert_eq!(take_calls(&mut world), ["remove", "create image:1", "start"]);
    world.request_action("web", WorkloadAction::Restart);
    assert_eq!(take_calls(&mut world), ["SIGTERM", "inspect", "remove", "create image:1", "start"]);
    assert_eq!(
        (world.state("web"), world.status_of("web").failures.restart_count),
        (State::RunningOk, 0)
    );

    let mut world = World::with_recreate_on_restart();
    world.engine.exiting_images.insert("image:2".to_owned(), (1_000, 0));
    world.apply(&[&job_manifest(2)]);
    world.advance(10 * MINUTE);
    assert_eq!(world.state("web"), State::SucceededOk);
    assert_eq!((world.call_count("create"), world.container_count()), (1, 1));
    assert_eq!(world.status_of("web").container.exit_code, Some(0));
}

#[test]
fn container_being_created_keeps_its_manifest_after_new_apply() {
    let mut world = World::with_recreate_on_restart();
    world.faults.hanging_calls.push("create");
    world.apply(&[&web_manifest(1)]);
    world.apply(&[&web_manifest(2)]);
    assert_eq!(world.stored_record("web").next.as_ref().unwrap().manifest, Some(web_manifest(1)));
}

#[test]
fn update_checks_then_replaces_container_and_keeps_old_manifest() {
    let mut world = stable_recreating_world(600_000, 1);
    let old = world.stored_record("web").current.clone().unwrap();
    world.apply(&[&web_manifest(2)]);
    let expected_calls =
        ["check image:2", "SIGTERM", "inspect", "remove", "create image:2", "start"];
    assert_eq!(take_calls(&mut world), expected_calls);
    assert_eq!((running_image(&world), running_revision(&world).0), ("image:2", 2));
    assert_reason!(world.status_of("web"), StatusReason::Verifying { generation: 2, .. });
    world.advance(10_000);
    let target = world.stored_record("web").previous.clone().unwrap().container;
    assert_eq!((target.id, target.generation), (None, 1));
    assert_eq!((target.spec_hash, target.manifest.unwrap()), (old.spec_hash, web_manifest(1)));
    world.advance(20_000);
    world.advance(10_000);
    let row = world.stored_record("web");
    assert_eq!((&row.previous, row.current.as_ref().unwrap().stable), (&None, true));
    assert_eq!(row.current.as_ref().unwrap().manifest, None);
}

#[test]
fn rollback_recreates_container_of_old_revision() {
    for ms in [3_000, 29_999] {
        let mut world = stable_recreating_world(ms, 1);
        let before = running_revision(&world);
        world.apply(&[&web_manifest(2)]);
        take_calls(&mut world);
        world.advance(ms);
        let rollback_calls = ["inspect", "read output", "remove", "create image:1", "start"];
        assert_eq!(take_calls(&mut world), rollback_calls);
        assert_eq!((running_image(&world), running_revision(&world)), ("image:1", before.clone()));
        let status = world.status_of("web");
        assert_eq!((status.generation, status.observed_generation), (2, 1));
        assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 0));
        let cause = "exited with code 1";
        assert_eq!(status.rollout.failed_update, Some((2, cause.into())));
        assert_eq!(status.next_attempt, Some(BootInstant(world.now + 5 * MINUTE)));
        // After a rollback, the agent replaces each exited container with a new one created from
        // the old manifest, even after an agent restart.
        world.advance(30_000);
        world.exit("web", 1);
        world.advance(20_000);
        assert_eq!((running_image(&world), running_revision(&world)), ("image:1", before.clone()));
        let mut world = world.restart_agent(BOOT);
        world.advance(10_000);
        world.exit("web", 1);
        world.advance(60_000);
        assert_eq!((running_image(&world), running_revision(&world)), ("image:1", before));
        world.engine.exiting_images.clear();
        world.advance(6 * MINUTE);
        assert_eq!((running_image(&world), running_revision(&world).0), ("image:2", 2));
        assert_eq!(world.status_of("web").rollout.failed_update, None);
    }
}

#[test]
fn rolls_back_when_create_or_start_is_rejected() {
    for call in [FaultPoint::Create, FaultPoint::Start] {
        let mut world = stable_recreating_world(600_000, 1);
        world.fail_next(call, &[EngineErrorKind::InvalidSpec]);
        world.apply(&[&web_manifest(2)]);
        assert_eq!(running_image(&world), "image:1", "{call:?}");
        assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
        assert!(!world.status_of("web").rollout.will_retry);
        assert_eq!(world.container_count(), 1);
    }
}

#[test]
fn update_is_retried_after_old_revision_fails_permanently() {
    let mut world = stable_recreating_world(600_000, 1);
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::Transient]);
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::InvalidSpec; 5]);
    world.apply(&[&web_manifest(2)]);
    world.advance(4 * MINUTE);
    assert_eq!(world.status_of("web").runtime_state, RuntimeState::Failed);
    world.advance(MINUTE);
    assert_eq!((running_image(&world), world.state("web")), ("image:2", State::RunningOk));
}

/// A missing image or an occupied port is detected before the old container is stopped, so that
/// container keeps running.
#[test]
fn failed_preflight_leaves_old_container_running() {
    let mut world = stable_recreating_world(600_000, 1);
    let old = world.container_id("web");
    world.engine.missing_images.push("image:2".to_owned());
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
    world.apply(&[&web_manifest(2)]);
    assert_eq!(take_calls(&mut world), ["check image:2", "pull image:2"]);
    assert_eq!((world.container_id("web"), world.state("web")), (old, State::RunningOk));
    world.advance(5 * MINUTE);
    assert_eq!(running_image(&world), "image:2");
    let expected_calls = ["check image:2", "pull image:2", "check image:2", "SIGTERM"];
    assert_eq!(take_calls(&mut world)[..4], expected_calls);

    let mut world = stable_recreating_world(600_000, 1);
    world.engine.host.taken_ports.push(80);
    let port = crate::domain::spec::workload::Port {
        host_ip: None,
        host_port: Some(80),
        container_port: 80,
        protocol: crate::domain::spec::workload::Protocol::Tcp,
    };
    world.apply(&[&workload("web", |spec| spec.ports = vec![port])]);
    assert_eq!((running_image(&world), world.call_count("SIGTERM")), ("image:1", 0));
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
}

#[test]
fn newer_generation_during_verification_keeps_stable_rollback_target() {
    let mut world = stable_recreating_world(600_000, 1);
    world.engine.exiting_images.insert("image:3".to_owned(), (3_000, 1));
    world.apply(&[&web_manifest(2)]);
    world.advance(5_000);
    world.apply(&[&web_manifest(3)]);
    assert_eq!(running_image(&world), "image:3");
    world.advance(3_000);
    assert_eq!((running_image(&world), running_revision(&world).0), ("image:1", 1));
}

#[test]
fn reapplying_stable_revision_skips_verification() {
    let mut world = stable_recreating_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(5_000);
    take_calls(&mut world);
    world.apply(&[&web_manifest(1)]);
    let expected_calls = ["SIGTERM", "inspect", "remove", "create image:1", "start"];
    assert_eq!(take_calls(&mut world), expected_calls);
    let row = world.stored_record("web");
    assert_eq!((&row.previous, row.current.as_ref().unwrap().stable), (&None, true));
    assert_eq!((running_revision(&world).0, &world.status_of("web").reason), (3, &RUNS_NORMALLY));
}

/// An update is applied while the workload has no container, because it crashed and is being
/// recreated. If the update fails, it must still roll back to the last stable spec.
#[test]
fn rolls_back_to_stable_revision_that_had_no_container() {
    let mut world = stable_recreating_world(3_000, 1);
    world.exit("web", 1);
    world.exit("web", 1);
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::Transient]);
    world.advance(20_000);
    assert_eq!(world.container_count(), 0);
    world.apply(&[&web_manifest(2)]);
    assert_eq!(running_image(&world), "image:2");
    world.advance(3_000);
    assert_eq!((running_image(&world), running_revision(&world).0), ("image:1", 1));
}

/// The update arrives before the agent has connected to the engine. The old manifest must be kept,
/// because the engine may need it to recreate the container for a rollback.
#[test]
fn old_manifest_is_kept_while_engine_capabilities_are_unknown() {
    let mut world = stable_recreating_world(3_000, 1);
    world.engine.is_unreachable = true;
    world.feed(Event::StreamDown(EngineError::new(
        EngineErrorKind::Unreachable,
        "connect",
        "",
        "refused",
    )));
    world.start_agent();
    world.advance(40_000);
    world.apply(&[&web_manifest(2)]);
    world.engine.is_unreachable = false;
    world.feed(world.stream_up_event());
    world.advance(1_000);
    assert_eq!(running_image(&world), "image:2");
    world.advance(3_000);
    assert_eq!(running_image(&world), "image:1");
}

/// Once an update has recorded the old container's removal in the journal, the removal cannot be
/// undone. The old manifest must be persisted by then so that a rollback can recreate the
/// container.
#[test]
fn rollback_target_is_durable_before_old_container_is_removed() {
    let mut world = stable_recreating_world(600_000, 1);
    world.faults.hanging_calls.push("remove");
    world.apply(&[&web_manifest(2)]);
    let row = world.stored_record("web");
    let target = row.previous.as_ref().unwrap();
    assert_eq!((row.current.as_ref(), row.retired.len()), (None, 1));
    assert_eq!(target.container.manifest.as_ref(), Some(&web_manifest(1)));
    assert!(world.store.intends_removal(row.retired[0].name.as_str()));
}
