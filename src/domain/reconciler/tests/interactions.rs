//! Tests how these features interact: rollback of failed updates, health checks, pausing
//! reconciliation (quiesce), stopping all workloads at shutdown (drain), rebuilds and stops.

use super::*;
use crate::domain::runtime::Health;
use crate::domain::spec::{Check, HealthCheck, Test};
use crate::domain::time::Millis;
use crate::limits;

const MINUTE: u64 = 60_000;

fn web_manifest(tag: u32) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.image = format!("image:{tag}"))
}

fn with_health_check(name: &str, change: impl FnOnce(&mut Spec)) -> Arc<WorkloadManifest> {
    workload(name, |spec| {
        spec.health_check = Some(HealthCheck::On(Check::new(Test::Shell("probe".to_owned()))));
        change(spec);
    })
}

/// Returns the logged engine calls other than list and inspect.
fn mutating_calls(world: &World) -> Vec<&str> {
    let calls = world.engine.calls.iter().map(String::as_str);
    calls.filter(|call| !matches!(*call, "list" | "inspect")).collect()
}

/// Runs revision 1 until it is stable, then updates to revision 2 and advances 10 s. Revision 2
/// will crash after another 10 s.
fn start_failing_update(world: &mut World) {
    world.engine.exiting_images.insert("image:2".to_owned(), (20_000, 1));
    world.apply(&[&web_manifest(1)]);
    world.advance(MINUTE);
    world.apply(&[&web_manifest(2)]);
    world.advance(10_000);
}

#[test]
fn rolls_back_before_running_overdue_update_retry() {
    let expected_calls = ["start", "create image:2", "SIGTERM", "start"];
    let mut world = World::new();
    start_failing_update(&mut world);
    world.quiesce(limits::DEFAULT_QUIESCE_MS);
    world.advance(limits::DEFAULT_QUIESCE_MS - 1);
    assert_eq!((world.running_count(), world.status_of("web").waits.awaits_resume), (0, true));
    world.engine.calls.clear();
    world.advance(1);
    assert_eq!(mutating_calls(&world)[..4], expected_calls);

    // Case: the engine is unreachable when it is time to retry the failed update.
    let mut world = World::new();
    start_failing_update(&mut world);
    world.advance(10_000);
    super::engine::kill_engine(&mut world);
    world.advance(10 * MINUTE);
    world.engine.calls.clear();
    super::engine::revive_engine(&mut world);
    assert_eq!(mutating_calls(&world), expected_calls);

    // Case: the workload is stopped when it is time to retry the failed update.
    let mut world = World::new();
    start_failing_update(&mut world);
    world.advance(10_000);
    world.request_action("web", WorkloadAction::Stop);
    world.advance(10 * MINUTE);
    world.engine.calls.clear();
    world.request_action("web", WorkloadAction::Start);
    assert_eq!(mutating_calls(&world), expected_calls);

    // Case: the agent has stopped all workloads and shut down, and is not running when it is time
    // to retry the failed update.
    let mut world = World::new();
    start_failing_update(&mut world);
    world.advance(20_000);
    world.feed(Event::Drain(None));
    world.shut_down_agent();
    world.now += 10 * MINUTE;
    world.engine.calls.clear();
    let world = world.restart_agent(BOOT);
    assert_eq!(mutating_calls(&world), expected_calls);
}

/// The agent retries a failed update even if the old container keeps failing to start after the
/// rollback.
#[test]
fn update_is_retried_when_old_revision_cannot_start() {
    let mut world = World::new();
    start_failing_update(&mut world);
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient; 100]);
    world.advance(10_000);
    assert_eq!((world.running_count(), world.status_of("web").failures.attempts), (0, 1));
    world.advance(4 * MINUTE);
    world.engine.faults.clear();
    world.engine.exiting_images.clear();
    let failed = world.status_of("web").rollout.failed_update.clone();
    assert_eq!(failed.map(|(generation, _)| generation), Some(2));
    world.advance(2 * MINUTE);
    assert_eq!((world.status_of("web").observed_generation, world.running_count()), (2, 1));
}

#[test]
fn quiesce_fails_pending_signal_and_never_sends_it() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let id = world.container_id("web");
    let uid = world.status_of("web").uid.clone();
    world.faults.hanging_calls.push("inspect");
    let action = ContainerAction::Changed;
    world.feed(Event::Container(ContainerEvent { id, uid, action }));
    let task = world.request_action("web", WorkloadAction::Kill("SIGHUP".to_owned()));
    assert_eq!(world.task_state(task), TaskState::Pending);
    world.quiesce(limits::DEFAULT_QUIESCE_MS);
    assert_eq!(world.task_state(task), TaskState::Failed);
    world.release_responses();
    world.resume();
    world.advance(MINUTE);
    assert_eq!(mutating_calls(&world), [""; 0]);
}

#[test]
fn drain_fails_pending_signal_task() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let id = world.container_id("web");
    let uid = world.status_of("web").uid.clone();
    world.faults.hanging_calls.push("inspect");
    let action = ContainerAction::Changed;
    world.feed(Event::Container(ContainerEvent { id, uid, action }));
    let task = world.request_action("web", WorkloadAction::Kill("SIGHUP".to_owned()));
    world.feed(Event::Drain(None));
    assert_eq!(world.task_state(task), TaskState::Failed);
}

fn scheduled_job(name: &str, schedule: u32) -> Arc<WorkloadManifest> {
    workload(name, |spec| {
        spec.schedule = schedule;
        spec.restart.policy = RestartPolicy::Never;
        spec.stop.grace = Millis::seconds(60);
    })
}

/// When the device shuts down, containers also get a signal from outside the agent, so one may exit
/// before the agent's own ordered shutdown (the drain) stops it.
#[test]
fn exit_after_inspect_during_drain_counts_as_interruption() {
    let mut world = World::new();
    let never = |spec: &mut Spec| {
        spec.schedule = 1;
        spec.restart.policy = RestartPolicy::Never;
    };
    world.apply(&[&with_health_check("a", never), &scheduled_job("b", 2)]);
    world.advance(MINUTE);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.feed(Event::Drain(None));
    world.set_health("a", Health::Healthy);
    world.exit("a", 143);
    world.advance(MINUTE);
    world.shut_down_agent();
    assert_eq!(world.finished_drains, 1);
    let row = world.stored_record("a");
    assert_eq!((row.errors.last.full(), row.runs.restart_count), ("", 0));
    let world = world.restart_agent(BOOT);
    assert_eq!((world.state("a"), world.running_count()), (State::RunningOk, 2));
}

#[test]
fn exit_after_inspect_during_drain_does_not_fail_update() {
    let mut world = World::new();
    let old = with_health_check("a", |spec| spec.schedule = 1);
    let new =
        with_health_check("a", |spec| (spec.schedule, spec.image) = (1, "image:2".to_owned()));
    world.apply(&[&old, &scheduled_job("b", 2)]);
    world.set_health("a", Health::Healthy);
    world.advance(MINUTE);
    world.apply(&[&new]);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.feed(Event::Drain(None));
    world.set_health("a", Health::Healthy);
    world.exit("a", 143);
    world.advance(MINUTE);
    world.shut_down_agent();
    let world = world.restart_agent(BOOT);
    assert_eq!(world.status_of("a").rollout.failed_update, None);
    assert_eq!(world.status_of("a").observed_generation, 2);
}

#[test]
fn schedule_change_committed_during_drain_does_not_block_it() {
    let mut world = World::new();
    world.apply(&[&scheduled_job("a", 1)]);
    world.advance(MINUTE);
    world.faults.store_hangs = true;
    let request_id = world.next_request_id();
    let request = world.build_apply(&[&scheduled_job("a", 7)]);
    world.feed(Event::Request(request_id, request));
    let hung = world.in_flight.hung_commit.take().expect("a commit should be pending");
    world.faults.store_hangs = false;
    world.feed(Event::Drain(None));
    assert_eq!(world.finished_drains, 0);
    world.feed(Event::Committed(hung, Ok(())));
    assert_eq!((world.running_count(), world.finished_drains), (0, 1));
}

/// The container kept for rollback is running only because it was started outside the agent. A
/// drain, which stops all workloads before a shutdown, must stop it too.
#[test]
fn drain_stops_running_rollback_container() {
    let drain_deadline_ms = limits::DRAIN_TIMEOUT_MS + limits::DRAIN_KILL_MS;
    for (max_grace, within_ms) in [(None, drain_deadline_ms), (Some(Millis(5_000)), 10_000)] {
        let mut world = World::new();
        let revision = |tag: u32| {
            workload("web", |spec| {
                spec.image = format!("image:{tag}");
                spec.stop.grace = Millis::seconds(600);
            })
        };
        world.apply(&[&revision(1)]);
        world.advance(MINUTE);
        let old = world.container_id("web");
        world.apply(&[&revision(2)]);
        world.engine.ignores_sigterm.push("web");
        let container = world.engine.find_mut(old.as_str());
        (container.state, container.started_at_ns) = (ContainerState::Running, 7);
        let uid = world.status_of("web").uid.clone();
        world.feed(Event::Drain(max_grace));
        let action = ContainerAction::Started;
        world.feed(Event::Container(ContainerEvent { id: old, uid, action }));
        world.advance(within_ms);
        assert_eq!((world.running_count(), world.finished_drains), (0, 1), "{max_grace:?}");
        assert!(world.logs.last().unwrap().starts_with("drained: "), "{:?}", world.logs.last());
    }
}

#[test]
fn status_message_attributes_stop_to_drain() {
    let mut world = World::new();
    world.apply(&[&scheduled_job("a", 1)]);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.feed(Event::Drain(None));
    assert_reason!(world.status_of("a"), StatusReason::Stopping { cause: StopCause::Shutdown, .. });
}

#[test]
fn start_and_restart_do_not_wait_for_rebuild_pull() {
    for action in [WorkloadAction::Start, WorkloadAction::Restart] {
        let mut world = World::new();
        world.apply(&[&web_manifest(1)]);
        world.request_action("web", WorkloadAction::Stop);
        world.faults.hanging_calls.push("pull");
        world.request_action("web", WorkloadAction::Rebuild);
        assert_eq!(
            world.running_count(),
            0,
            "the rebuild must not start before its image is pulled"
        );
        let task = world.request_action("web", action.clone());
        assert_eq!(
            (world.running_count(), world.task_state(task)),
            (1, TaskState::Done),
            "{action:?}"
        );
        let old = world.container_id("web");
        world.release_responses();
        assert_ne!(world.container_id("web"), old);
    }
}

#[test]
fn container_that_recovers_before_stop_is_persisted_keeps_running() {
    let mut world = World::new();
    world.apply(&[&with_health_check("web", |_| {})]);
    world.set_health("web", Health::Healthy);
    world.advance(MINUTE);
    world.store.fails = true;
    world.set_health("web", Health::Unhealthy);
    world.advance(MINUTE);
    world.set_health("web", Health::Healthy);
    world.advance(1_000);
    world.store.fails = false;
    world.engine.calls.clear();
    world.advance(MINUTE);
    assert_eq!(
        (mutating_calls(&world), world.status_of("web").failures.restart_count),
        (vec![], 0)
    );
}

/// The previous agent may already have sent the stop signal, so the container's exit is not a crash
/// even if the new agent cannot persist the stop again.
#[test]
fn exit_after_unpersistable_repeated_stop_is_not_a_crash() {
    let mut world = World::new();
    world.apply(&[&workload_with_policy("job", RestartPolicy::Never)]);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.request_action("job", WorkloadAction::Restart);
    world.store.fails = true;
    world.crash_and_restart();
    world.advance(1_000);
    world.exit("job", 143);
    world.advance(10_000);
    assert_eq!(
        (world.state("job"), &*world.status_of("job").failures.last_error),
        (State::RunningOk, "")
    );
}

/// The agent does not record health check failures while it is about to stop the workload. If that
/// stop is canceled, the agent must still report the failed health check as the reason why the
/// update failed.
#[test]
fn reports_health_failure_that_began_while_stop_was_pending() {
    let mut world = World::new();
    world.apply(&[&with_health_check("web", |_| {})]);
    world.set_health("web", Health::Healthy);
    world.advance(MINUTE);
    world.apply(&[&with_health_check("web", |spec| spec.image = "image:2".to_owned())]);
    world.quiesce(limits::DEFAULT_QUIESCE_MS);
    world.request_action("web", WorkloadAction::Stop);
    world.set_health("web", Health::Unhealthy);
    world.request_action("web", WorkloadAction::Start);
    world.resume();
    let cause = "unhealthy: exitCode=1 output=bad";
    assert_eq!(world.status_of("web").rollout.failed_update, Some((2, unhealthy_error())));
    assert_eq!(world.status_of("web").failures.last_error, cause);
}

/// After a rollback, the old container crashes, restarts and becomes stable again. The status field
/// `error_message` then shows why the update failed, not why the old container crashed.
#[test]
fn error_message_returns_to_update_failure_after_crash_recovery() {
    let mut world = World::new();
    world.engine.rejected_images.push("image:2".to_owned());
    world.apply(&[&web_manifest(1)]);
    world.advance(MINUTE);
    world.apply(&[&web_manifest(2)]);
    let cause = world.status_of("web").rollout.failed_update.clone().unwrap().1;
    assert_eq!(world.status_of("web").failures.message, cause);
    world.exit("web", 9);
    world.advance(limits::MIN_STABLE_MS - 1);
    let crash = "exitCode=9 oomKilled=false";
    assert_eq!(world.status_of("web").failures.message, crash);
    world.advance(1);
    let status = world.status_of("web");
    assert_eq!((&*status.failures.message, &*status.failures.last_error), (&*cause, crash));
    let commits = world.store.commits;
    world.advance(10 * MINUTE);
    assert!(world.store.commits <= commits + 1, "the error message should be persisted only once");
}
