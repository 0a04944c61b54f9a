//! Tests the rebuild action, which updates a workload to a new generation of its manifest.

use super::*;
use crate::domain::record::Intent;
use crate::limits;

fn web_manifest(tag: u32) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.image = format!("image:{tag}"))
}

/// Requests a rebuild of `web`. Returns the state of the task after the verification, and the
/// engine calls that preceded the verification.
fn rebuild(world: &mut World) -> (TaskState, Vec<String>) {
    world.engine.calls.clear();
    let task = world.request_action("web", WorkloadAction::Rebuild);
    let calls = world.engine.calls.clone();
    if world.status_of("web").rollout.is_verifying {
        assert_eq!(world.task_state(task), TaskState::Running);
        world.advance(limits::MIN_STABLE_MS);
    }
    (world.task_state(task), calls)
}

/// Asserts that the rebuild is recorded as complete and that a restarted agent does not repeat any
/// of it.
fn assert_rebuild_complete(mut world: World) {
    world.advance(limits::MIN_STABLE_MS + limits::ROW_WRITE_INTERVAL_MS);
    let row = world.stored_record("web");
    assert_eq!(row.observed_generation, row.generation);
    let mut world = world.restart_agent(BOOT);
    let container = world.container_id("web");
    world.advance(600_000);
    assert_eq!((world.call_count("pull"), world.call_count("create")), (0, 0));
    assert_eq!(world.container_id("web"), container);
    assert_eq!(world.container_count(), 1);
    assert_eq!(world.entries.len(), 0);
}

fn strings(items: &[&str]) -> Vec<String> {
    items.iter().map(|item| (*item).to_owned()).collect()
}

const REBUILD_CALLS: [&str; 5] = ["pull image:1", "create image:1", "SIGTERM", "inspect", "start"];

#[test]
fn rebuild_pulls_recreates_and_removes_old_container_once_stable() {
    for pull in [PullPolicy::Missing, PullPolicy::Always, PullPolicy::Never] {
        let mut world = World::new();
        world.apply(&[&workload("web", |spec| spec.pull = pull)]);
        world.advance(5_000);
        for _ in 0..2 {
            let old = world.container_id("web");
            let (task, calls) = rebuild(&mut world);
            let expected_calls =
                if pull == PullPolicy::Never { &REBUILD_CALLS[1..] } else { &REBUILD_CALLS[..] };
            assert_eq!((task, calls), (TaskState::Done, strings(expected_calls)));
            assert_ne!(world.container_id("web"), old);
            assert_eq!(world.container_count(), 1);
        }
        assert_eq!(
            (world.status_of("web").generation, world.status_of("web").observed_generation),
            (3, 3)
        );
        assert_eq!(world.status_of("web").failures.message, "");
        assert_rebuild_complete(world);
    }
}

#[test]
fn status_shows_rebuild_in_progress() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.faults.hanging_calls.push("create");
    rebuild(&mut world);
    let status = world.status_of("web");
    assert_eq!((status.state, status.runtime_state), (State::RunningOk, RuntimeState::Updating));
    assert_reason!(status, StatusReason::Updating(2, UpdateStep::Creating));
    assert_eq!(status.rollout.phase, RolloutPhase::Progressing);
}

#[test]
fn rebuild_resets_counters_and_backoff_but_keeps_last_error() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    for _ in 0..3 {
        world.exit("web", 1);
        world.advance(60_000);
    }
    world.exit("web", 1);
    assert_eq!(world.status_of("web").failures.restart_count, 4);
    world.exit("web", 1);
    let at = world.status_of("web").failures.last_error_at_ms;
    assert_eq!(rebuild(&mut world).0, TaskState::Done);
    let status = world.status_of("web");
    assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 0));
    assert_eq!(
        (status.failures.last_error.full(), status.failures.last_error_at_ms),
        ("exitCode=1 oomKilled=false", at)
    );
    world.advance(limits::MIN_STABLE_MS);
    for _ in 0..2 {
        world.exit("web", 1);
    }
    assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + 10_000)));
}

#[test]
fn rebuild_starts_stopped_or_succeeded_workload() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.request_action("web", WorkloadAction::Stop);
    let expected_calls = ["pull image:1", "create image:1", "start"];
    let expected = (TaskState::Done, strings(&expected_calls));
    assert_eq!(rebuild(&mut world), expected);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_rebuild_complete(world);

    let mut world = World::new();
    world.apply(&[&workload_with_policy("web", RestartPolicy::OnFailure)]);
    world.exit("web", 0);
    assert_eq!(rebuild(&mut world), expected);
    assert_rebuild_complete(world);
}

#[test]
fn rebuild_retries_permanently_failed_workload() {
    let mut world = World::new();
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec; 5]);
    world.apply(&[&web_manifest(1)]);
    world.advance(600_000);
    assert_eq!(world.status_of("web").runtime_state, RuntimeState::Failed);
    let (task, calls) = rebuild(&mut world);
    assert_eq!(task, TaskState::Done);
    assert_eq!(calls, ["pull image:1", "create image:1", "start"]);
    assert_rebuild_complete(world);

    // A rebuild also recovers a workload whose container was created but could not be started.
    let mut world = World::new();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::InvalidSpec; 5]);
    world.apply(&[&web_manifest(1)]);
    world.advance(600_000);
    let (task, calls) = rebuild(&mut world);
    assert_eq!(task, TaskState::Done);
    assert_eq!(calls, ["pull image:1", "remove", "create image:1", "start"]);
    assert_rebuild_complete(world);
}

/// While a rebuild pulls the image of a stopped workload or finished job, the agent must not start
/// the old container. Otherwise the workload would run the old image, or the job would run twice.
#[test]
fn inactive_workload_is_not_started_during_rebuild_pull() {
    for stopped in [true, false] {
        let mut world = World::new();
        world.apply(&[&workload_with_policy("web", RestartPolicy::OnFailure)]);
        match stopped {
            true => {
                world.request_action("web", WorkloadAction::Stop);
            }
            false => world.exit("web", 0),
        }
        world.faults.hanging_calls.push("pull");
        let (task, calls) = rebuild(&mut world);
        assert_eq!((task, calls), (TaskState::Running, strings(&["pull image:1"])));
        world.advance(50_000);
        assert_eq!(world.call_count("start"), 0);
        let status = world.status_of("web");
        assert_eq!(status.state, State::PendingStarting);
        assert_reason!(status, StatusReason::Pulling(_));
        // If the pull fails, the rebuild uses the image that is already on the device.
        world.faults.hanging_calls.clear();
        let Some(Event::PullDone(pull, _)) = world.in_flight.withheld_responses.pop() else {
            panic!("expected a pull result")
        };
        let error = EngineError::new(EngineErrorKind::Transient, "pull", "image:1", "no route");
        world.feed(Event::PullDone(pull, Err(error)));
        assert_eq!((world.state("web"), world.call_count("create image:1")), (State::RunningOk, 1));
    }
}

/// A rebuild's pull may take hours, so the old container must still be restarted when it crashes.
#[test]
fn old_container_is_supervised_during_rebuild_pull() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.faults.hanging_calls.push("pull");
    rebuild(&mut world);
    world.exit("web", 1);
    world.advance(10_000);
    let status = world.status_of("web");
    assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 1));
    assert_reason!(status, StatusReason::Updating(2, UpdateStep::Pulling(_)));
}

#[test]
fn rebuild_retries_generation_of_failed_update() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec; 2]);
    world.apply(&[&web_manifest(2)]);
    assert_eq!(rebuild(&mut world).0, TaskState::Failed);
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 3);
    assert_eq!(
        (world.state("web"), world.status_of("web").observed_generation),
        (State::RunningOk, 1)
    );
    assert_eq!(rebuild(&mut world).0, TaskState::Done);
    let status = world.status_of("web");
    assert_eq!((status.observed_generation, status.rollout.failed_update.as_ref()), (4, None));
    assert_rebuild_complete(world);
}

/// An unreachable registry does not prevent a rebuild, because the local image is enough for a
/// fresh container.
#[test]
fn rebuild_uses_local_image_when_pull_fails() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.advance(60_000);
    let old = world.container_id("web");
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient; 9]);
    world.engine.calls.clear();
    let task = world.request_action("web", WorkloadAction::Rebuild);
    world.advance(limits::MIN_STABLE_MS);
    assert_eq!(world.task_state(task), TaskState::Done);
    let message = &world.tasks[&task].message;
    assert!(message.starts_with("rebuilt from the local image because"), "{message:?}");
    assert_eq!((world.call_count("pull"), world.call_count("create")), (1, 1));
    assert_ne!(world.container_id("web"), old);
    assert_eq!(world.status_of("web").failures.last_error, "");
    assert_rebuild_complete(world);
}

/// A rebuild fails if the new container cannot be created or started. A failed image pull is fatal
/// only if the policy is `pull: always` or the image is not on the device.
#[test]
fn failed_rebuild_keeps_old_container_running_and_reports_error() {
    for (call, has_image) in [
        (FaultPoint::Pull, true),
        (FaultPoint::Pull, false),
        (FaultPoint::Create, true),
        (FaultPoint::Start, true),
    ] {
        let mut world = World::new();
        let pull = if call == FaultPoint::Pull && has_image {
            PullPolicy::Always
        } else {
            PullPolicy::Missing
        };
        world.apply(&[&workload("web", |spec| {
            spec.image = "image:1".to_owned();
            spec.pull = pull;
        })]);
        if !has_image {
            world.engine.missing_images.push("image:1".to_owned());
            world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
        }
        world.advance(60_000);
        let old = world.container_id("web");
        world.fail_next(call, &[EngineErrorKind::Transient]);
        world.engine.calls.clear();
        let task = world.request_action("web", WorkloadAction::Rebuild);
        assert_eq!(world.task_state(task), TaskState::Failed, "{call:?}");
        assert!(world.tasks[&task].message.contains("Transient"), "{:?}", world.tasks[&task]);
        let status = world.status_of("web");
        assert_eq!((status.state, status.container.id.as_ref()), (State::RunningOk, Some(&old)));
        assert_eq!(status.rollout.phase, RolloutPhase::RolledBack);
        assert_eq!(world.call_count("SIG"), usize::from(call == FaultPoint::Start), "{call:?}");
        world.advance(5 * 60_000 + 120_000);
        assert_rebuild_complete(world);
    }
}

/// The workload has no old container to fall back to, so the rebuild uses the local image when the
/// pull fails.
#[test]
fn rebuild_without_old_container_does_not_wait_for_registry() {
    let mut world = World::new();
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec; 5]);
    world.apply(&[&web_manifest(1)]);
    world.advance(600_000);
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient; 3]);
    assert_eq!(rebuild(&mut world).0, TaskState::Done);
    assert_eq!((world.state("web"), world.call_count("pull")), (State::RunningOk, 1));
}

#[test]
fn rebuild_survives_agent_crash() {
    for call in ["pull", "create", "start"] {
        let mut world = World::new();
        world.apply(&[&web_manifest(1)]);
        world.advance(5_000);
        let old = world.container_id("web");
        world.faults.hanging_calls.push(call);
        rebuild(&mut world);
        let mut world = world.restart_agent(BOOT);
        world.advance(30_000);
        assert_ne!(world.container_id("web"), old, "{call}");
        // The new agent may replace the container that the crashed agent had begun to create.
        assert!(world.call_count("create") <= 1);
        assert_rebuild_complete(world);
    }
}

/// A container that was already being created when a rebuild was requested did not come from a
/// fresh pull, so the rebuild must still replace it.
#[test]
fn container_created_before_request_does_not_satisfy_rebuild() {
    for call in ["create", "start"] {
        let mut world = World::new();
        world.apply(&[&web_manifest(1)]);
        world.advance(5_000);
        world.faults.hanging_calls.push(call);
        world.apply(&[&web_manifest(2)]);
        let task = world.request_action("web", WorkloadAction::Rebuild);
        world.faults.hanging_calls.clear();
        world.engine.calls.clear();
        world.release_responses();
        world.advance(limits::MIN_STABLE_MS);
        assert_eq!(world.task_state(task), TaskState::Done, "{call}");
        assert_eq!(
            (world.call_count("pull image:2"), world.call_count("create image:2")),
            (1, 1),
            "{call}"
        );
        assert_rebuild_complete(world);
    }
}

#[test]
fn stop_postpones_rebuild_until_the_next_start() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.faults.hanging_calls.push("create");
    let task = world.request_action("web", WorkloadAction::Rebuild);
    world.faults.hanging_calls.clear();
    world.request_action("web", WorkloadAction::Stop);
    world.release_responses();
    assert_eq!(world.task_state(task), TaskState::Superseded);
    assert_eq!((world.state("web"), world.container_count()), (State::StoppedOk, 1));
    world.engine.calls.clear();
    world.request_action("web", WorkloadAction::Start);
    assert_eq!((world.call_count("create"), world.call_count("start")), (1, 1));
    assert_rebuild_complete(world);
}

/// The journal entry of a rebuild names both the old container and its replacement.
#[test]
fn rebuild_is_journaled_as_replacement() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let old = world.stored_record("web").current.as_ref().unwrap().name.clone();
    world.faults.hanging_calls.push("remove");
    rebuild(&mut world);
    let new = world.stored_record("web").current.as_ref().unwrap().name.clone();
    let intents: Vec<_> = world.entries.values().map(|entry| entry.intent.clone()).collect();
    let [Intent::Replace { old: entry_old, new: entry_new, .. }] = &intents[..] else {
        panic!("{intents:?}");
    };
    assert_eq!((entry_old, entry_new), (&old, &new));
}
