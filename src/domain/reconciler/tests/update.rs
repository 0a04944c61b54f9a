//! Tests workload updates, and rollback when an update fails.

use super::*;
use crate::domain::ids::ContainerName;
use crate::domain::spec::hash::spec_hash;
use crate::limits;

fn web_manifest(tag: u32) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.image = format!("image:{tag}"))
}

#[test]
fn update_creates_then_stops_and_removes_old_container_once_stable() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let old = world.container_id("web");
    world.engine.calls.clear();
    assert_eq!(world.apply(&[&web_manifest(2)]), [(2, Change::Replaced)]);
    assert_eq!(
        world.engine.calls,
        ["create image:2", "SIGTERM", "inspect", "start"],
        "the old container should be stopped only after the new one is created"
    );
    assert_ne!(world.container_id("web"), old);
    let status = world.status_of("web");
    assert_eq!((status.generation, status.observed_generation), (2, 2));
    assert_eq!(status.failures.restart_count, 0);
    assert_eq!(status.failures.message, "");
    world.engine.calls.clear();
    world.advance(limits::MIN_STABLE_MS - 1);
    assert_eq!(world.container_count(), 2);
    world.advance(1);
    assert_eq!(
        world.engine.calls,
        ["inspect", "remove"],
        "the new container should be inspected before the old one is removed"
    );
    assert_eq!(world.container_count(), 1);
    assert_eq!(world.status_of("web").reason, RUNS_NORMALLY);
}

#[test]
fn change_outside_spec_hash_keeps_container() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let old = world.container_id("web");
    world.engine.calls.clear();
    let changed = workload("web", |spec| {
        spec.image = "image:1".to_owned();
        spec.restart.policy = RestartPolicy::Never;
        spec.stop.grace = Millis::seconds(1);
    });
    assert_eq!(world.apply(&[&changed]), [(2, Change::UpdatedInPlace)]);
    assert_eq!(world.container_id("web"), old);
    assert_eq!(world.status_of("web").observed_generation, 2);
    assert!(world.engine.calls.is_empty());
    assert_eq!(world.apply(&[&changed]), [(2, Change::Unchanged)]);
}

#[test]
fn failed_pull_during_update_leaves_old_container_running() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let old = world.container_id("web");
    world.engine.missing_images.push("image:2".to_owned());
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
    world.engine.calls.clear();
    world.apply(&[&web_manifest(2)]);
    assert_eq!(world.call_count("SIG"), 0, "the old container should never be stopped");
    assert_eq!(world.container_id("web"), old);
    assert_eq!(world.state("web"), State::RunningOk);
    let (generation, cause) = world.status_of("web").rollout.failed_update.clone().unwrap();
    assert_eq!(generation, 2);
    assert!(cause.contains("Transient"), "{cause:?}");
    assert_eq!(world.status_of("web").observed_generation, 1);
    world.apply(&[&web_manifest(3)]);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").observed_generation, 3);
    assert_eq!(world.status_of("web").rollout.failed_update, None);
}

#[test]
fn rolls_back_when_new_container_cannot_start() {
    for kind in [EngineErrorKind::InvalidSpec, EngineErrorKind::Transient] {
        let mut world = World::new();
        world.apply(&[&web_manifest(1)]);
        let old = world.container_id("web");
        world.fail_next(FaultPoint::Start, &[kind]);
        world.apply(&[&web_manifest(2)]);
        assert_eq!(world.container_id("web"), old);
        assert_eq!(world.state("web"), State::RunningOk);
        assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
        assert_eq!(
            world.status_of("web").failures.restart_count,
            0,
            "a rollback should not count as a restart"
        );
        assert_eq!(world.container_count(), 1, "the failed container should be removed");
        assert!(world.status_of("web").failures.message.contains(&format!("{kind:?}")));
    }
}

#[test]
fn reapplying_old_manifest_keeps_old_container() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let old = world.container_id("web");
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec]);
    world.apply(&[&web_manifest(2)]);
    world.apply(&[&web_manifest(1)]);
    assert_eq!(world.container_id("web"), old);
    let status = world.status_of("web");
    assert_eq!((status.generation, status.observed_generation), (3, 3));
    assert_eq!(status.rollout.failed_update, None);
}

#[test]
fn b07_new_generation_skips_restart_backoff() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    for _ in 0..4 {
        world.exit("web", 1);
        world.advance(300_000);
    }
    world.exit("web", 1);
    world.apply(&[&web_manifest(2)]);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").observed_generation, 2);
}

#[test]
fn pull_policy_always_pulls_once_per_generation() {
    let always = |tag: u32| {
        workload("web", move |spec| {
            spec.image = format!("image:{tag}");
            spec.pull = PullPolicy::Always;
        })
    };
    let mut world = World::new();
    world.apply(&[&always(1)]);
    world.exit("web", 1);
    world.advance(60_000);
    assert_eq!(world.call_count("pull"), 1);
    world.apply(&[&always(2)]);
    assert_eq!(world.call_count("pull"), 2);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn pull_policy_never_reports_missing_image_without_pulling() {
    let mut world = World::new();
    world.engine.missing_images.push("image:1".to_owned());
    world.apply(&[&workload("web", |spec| spec.pull = PullPolicy::Never)]);
    assert_eq!(world.call_count("pull"), 0);
    assert_reason!(
        world.status_of("web"),
        StatusReason::StartBackOff { ref error, .. } | StatusReason::Rejected { ref error, .. }
            if error.contains("never pulls it")
    );
    world.engine.missing_images.clear();
    world.advance(10_000);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn stopped_workload_is_updated_at_next_start() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.request_action("web", WorkloadAction::Stop);
    world.engine.calls.clear();
    world.apply(&[&web_manifest(2)]);
    assert!(world.engine.calls.is_empty(), "{:?}", world.engine.calls);
    assert_eq!(world.state("web"), State::StoppedOk);
    assert_eq!(world.status_of("web").observed_generation, 1);
    world.request_action("web", WorkloadAction::Start);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").observed_generation, 2);
    world.advance(30_000);
    assert_eq!(world.container_count(), 1);
}

#[test]
fn start_after_deploy_does_not_run_the_old_version_during_the_pull() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.request_action("web", WorkloadAction::Stop);
    world.engine.missing_images.push("image:2".to_owned());
    world.faults.hanging_calls.push("pull");
    world.apply(&[&web_manifest(2)]);
    world.request_action("web", WorkloadAction::Start);
    assert_eq!(world.running_count(), 0);
    assert_reason!(world.status_of("web"), StatusReason::Pulling(_));
    world.release_responses();
    assert_eq!((world.running_count(), world.status_of("web").observed_generation), (1, 2));

    // The container is supervised as usual during the pull of a later update.
    world.advance(30_000);
    world.engine.missing_images.push("image:3".to_owned());
    world.faults.hanging_calls.push("pull");
    world.apply(&[&web_manifest(3)]);
    world.exit("web", 1);
    assert_eq!(world.running_count(), 1);
}

#[test]
fn timed_out_create_is_inspected_before_retry() {
    let mut world = World::new();
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::Timeout]);
    world.apply(&[&web_manifest(1)]);
    world.advance(5_000);
    assert_eq!(
        world.engine.calls,
        ["list", "create image:1", "inspect", "create image:1", "start"]
    );
    assert_eq!(world.container_count(), 1);
}

#[test]
fn old_container_restarts_without_mounts_of_new_revision() {
    let mounted = workload("web", |spec| spec.mounts = vec![disk_mount()]);
    let mut world = World::new();
    world.engine.host.missing_paths.push("/mnt/disk");
    world.apply(&[&web_manifest(1)]);
    world.apply(&[&mounted]);
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
    world.exit("web", 1);
    world.advance(10_000);
    assert_eq!(world.state("web"), State::RunningOk);
    // If a container was created with a bind mount whose host path is now missing, the agent does
    // not restart the container until the path appears.
    world.engine.host.missing_paths.clear();
    world.request_action("web", WorkloadAction::Remove);
    world.apply(&[&mounted]);
    world.engine.host.missing_paths.push("/mnt/disk");
    world.exit("web", 1);
    world.advance(10_000);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.engine.host.missing_paths.clear();
    world.advance(5_000);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn rolls_back_when_network_is_missing() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let old = world.container_id("web");
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::NetworkNotFound]);
    world.apply(&[&web_manifest(2)]);
    assert_eq!((world.container_id("web"), world.state("web")), (old, State::RunningOk));
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
    assert_eq!(world.container_count(), 1);
}

#[test]
fn b58_recreating_container_of_same_generation_does_not_pull() {
    let always = workload("web", |spec| spec.pull = PullPolicy::Always);
    let mut world = World::new();
    world.apply(&[&always]);
    world.advance(10_000);
    let mut world = world.restart_agent(BOOT);
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
    world.engine.model.containers.clear();
    world.advance(120_000);
    assert_eq!((world.call_count("pull"), world.state("web")), (0, State::RunningOk));
}

#[test]
fn rolls_back_when_new_container_start_conflicts() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let old = world.container_id("web");
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Conflict]);
    world.apply(&[&web_manifest(2)]);
    world.advance(30_000);
    assert_eq!(world.container_id("web"), old);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
}

/// The create call of an update returned an error, but the engine creates the container later
/// anyway.
#[test]
fn late_create_of_failed_update_does_not_replace_running_container() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let old = world.container_id("web");
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec]);
    world.apply(&[&web_manifest(2)]);
    let mut late = world.engine.find(old.as_str()).unwrap().clone();
    late.id = ContainerId::new("late");
    late.state = ContainerState::Created;
    late.labels_mut().spec_hash = spec_hash(&web_manifest(2));
    late.labels_mut().container_name = ContainerName::new("bargee-web-late");
    world.engine.insert("bargee-web-late", late);
    world.advance(60_000);
    assert_eq!((world.container_id("web"), world.state("web")), (old, State::RunningOk));
    assert_eq!((world.container_count(), world.call_count("SIG")), (1, 0));
}

/// The store failed to persist the name of the new container, and the agent crashes after creating
/// it.
#[test]
fn unrecorded_new_container_still_undergoes_rollout_verification() {
    for (tag, expected_generation) in [("crashing:2", 1), ("image:2", 2)] {
        let mut world = World::new();
        world.engine.crashing_images.push("crashing:2".to_owned());
        world.apply(&[&web_manifest(1)]);
        world.advance(31_000);
        world.store.status_writes_fail = true;
        world.faults.hanging_calls.push("create");
        world.apply(&[&workload("web", |spec| spec.image = tag.to_owned())]);
        world.advance(limits::ENGINE_POLL_INTERVAL_MS);
        assert_eq!(world.container_count(), 2);
        world.store.status_writes_fail = false;
        world.faults.hanging_calls.clear();
        world.crash_and_restart();
        world.advance(30_000);
        assert_eq!((world.state("web"), world.container_count()), (State::RunningOk, 1));
        assert_eq!(world.status_of("web").observed_generation, expected_generation);
    }
}

#[test]
fn rollout_phase_and_observation_time_follow_the_container() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    let progress = |world: &World| {
        let status = world.status_of("web");
        (status.rollout.phase, status.container.observed_at.map(|at| at.0))
    };
    let started_at = world.now;
    world.advance(120_000);
    assert_eq!(progress(&world), (RolloutPhase::Complete, Some(started_at)));

    let updated_at = world.now;
    world.apply(&[&workload("web", |spec| spec.image = "image:2".to_owned())]);
    world.advance(29_999);
    assert_eq!(progress(&world), (RolloutPhase::Verifying, Some(updated_at)));
    world.advance(1);
    assert_eq!(progress(&world), (RolloutPhase::Complete, Some(updated_at)));

    world.apply(&[&workload("web", |spec| spec.image = "image:3".to_owned())]);
    world.advance(12_000);
    world.exit("web", 1);
    assert_eq!(progress(&world), (RolloutPhase::RolledBack, Some(world.now)));
}
