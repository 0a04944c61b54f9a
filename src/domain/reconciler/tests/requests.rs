//! Tests apply requests, workload actions (start, stop, restart, kill, remove) and the tasks that
//! track them.

use super::*;
use crate::domain::protocol::Rejection;
use crate::limits;

#[test]
fn stopped_workload_stays_stopped_until_started() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    let stop = world.request_action("web", WorkloadAction::Stop);
    assert_eq!(world.task_state(stop), TaskState::Done);
    assert_eq!(world.state("web"), State::StoppedOk);
    assert_eq!(
        world.status_of("web").failures.message,
        "",
        "a requested stop should not be an error"
    );
    let mut world = world.restart_agent(BOOT);
    world.advance(600_000);
    assert_eq!(world.state("web"), State::StoppedOk);
    let start = world.request_action("web", WorkloadAction::Start);
    assert_eq!(world.task_state(start), TaskState::Done);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").failures.restart_count, 0);
}

#[test]
fn apply_does_not_start_stopped_workload() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.request_action("web", WorkloadAction::Stop);
    world.apply(&[&workload("web", |spec| spec.user = Some("1".to_owned()))]);
    assert_eq!(world.state("web"), State::StoppedOk);
}

#[test]
fn stop_is_persisted_first_and_escalates_to_sigkill() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    let task = world.request_action("web", WorkloadAction::Stop);
    assert!(world.stored_record("web").requests.stop.is_some());
    assert_eq!(world.state("web"), State::StoppingRequestedAtRuntime);
    assert_eq!(world.task_state(task), TaskState::Running);
    world.advance(9_999);
    assert_eq!(world.call_count("SIGKILL"), 0);
    world.advance(1);
    assert_eq!(world.call_count("SIGKILL"), 1);
    assert_eq!(world.task_state(task), TaskState::Done);
}

#[test]
fn requested_restart_is_persisted_and_not_in_restart_count() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    let id = world.container_id("web");
    let starts = world.call_count("start");
    let task = world.request_action("web", WorkloadAction::Restart);
    assert_eq!(world.task_state(task), TaskState::Done);
    assert_eq!(world.call_count("start"), starts + 1);
    assert_eq!(world.container_id("web"), id);
    assert_eq!(world.stored_record("web").requests.restart.requested, 1);
    assert_eq!(world.status_of("web").failures.restart_count, 0);
}

#[test]
fn exit_after_kill_request_counts_as_crash() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    let task = world.request_action("web", WorkloadAction::Kill("SIGUSR1".to_owned()));
    assert_eq!(world.task_state(task), TaskState::Done);
    assert_eq!(world.call_count("SIGUSR1"), 1);
    assert_eq!(world.status_of("web").failures.message, "exitCode=143 oomKilled=false");
    world.advance(10_000);
    assert_eq!(world.status_of("web").failures.restart_count, 1);
    world.exit("web", 1);
    let task = world.request_action("web", WorkloadAction::Kill("SIGKILL".to_owned()));
    assert_eq!(
        world.task_state(task),
        TaskState::Failed,
        "signaling a container that is not running should fail"
    );
}

#[test]
fn start_reruns_finished_job() {
    let mut world = World::new();
    world.apply(&[&workload_with_policy("job", RestartPolicy::Never)]);
    world.exit("job", 0);
    let starts = world.call_count("start");
    world.request_action("job", WorkloadAction::Start);
    assert_eq!(world.call_count("start"), starts + 1);
    world.exit("job", 4);
    assert_eq!(world.state("job"), State::FailedExecFailed);
}

#[test]
fn removing_last_workload_also_removes_network() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {}), &workload("b", |_| {})]);
    let task = world.request_action("a", WorkloadAction::Remove);
    assert_eq!(world.task_state(task), TaskState::Done);
    assert_eq!(world.call_count("remove network"), 0);
    world.request_action("b", WorkloadAction::Remove);
    assert_eq!(world.call_count("remove network"), 1);
    assert!(
        world.engine.model.containers.is_empty()
            && world.store.durable.rows.is_empty()
            && world.workload_statuses.is_empty()
    );
}

#[test]
fn apply_during_removal_creates_new_workload_that_waits() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    let old = world.status_of("web").uid.clone();
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.request_action("web", WorkloadAction::Remove);
    assert_eq!(world.apply(&[&workload("web", |_| {})]), [(1, Change::Created)]);
    assert_eq!(world.running_count(), 1, "only the old container should be running");
    let new = world.workload_statuses.values().find(|v| v.uid != old).unwrap();
    assert_eq!(new.state, State::PendingWaitingToStart);
    world.advance(10_000);
    assert_eq!(world.status_of("web").state, State::RunningOk);
    assert_ne!(world.status_of("web").uid, old);
    assert_eq!(world.container_count(), 1);
}

#[test]
fn request_is_rejected_without_effect_when_store_fails() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.store.fails = true;
    let uid = world.status_of("web").uid.clone();
    let response = world.send_request(Request::Action(WorkloadAction::Stop, uid));
    assert!(matches!(response, Response::Rejected(Rejection::Store(_))), "{response:?}");
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.call_count("SIG"), 0);
    world.store.fails = false;
    world.request_action("web", WorkloadAction::Stop);
    assert_eq!(world.state("web"), State::StoppedOk);
}

#[test]
fn recreates_removed_container_while_store_fails() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(31_000);
    world.store.fails = true;
    let id = world.container_id("web");
    world.engine.take(id.as_str());
    let uid = world.status_of("web").uid.clone();
    world.feed(Event::Container(ContainerEvent { id, uid, action: ContainerAction::Removed }));
    assert_eq!(
        world.call_count("create"),
        1,
        "the agent should try to persist the name before creating the container"
    );
    world.advance(limits::ENGINE_POLL_INTERVAL_MS);
    assert_eq!(world.call_count("create"), 2);
    assert_eq!(world.state("web"), State::RunningOk);
    let recreated_id = world.container_id("web");
    // The restarted agent finds the container by its labels, although the container was never
    // recorded in the store.
    let world = world.restart_agent(BOOT);
    assert_eq!(world.container_count(), 1);
    assert_eq!(world.container_id("web"), recreated_id);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn stop_is_delayed_until_its_commit_succeeds() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(31_000);
    world.store.status_writes_fail = true;
    world.request_action("web", WorkloadAction::Stop);
    world.advance(limits::ENGINE_POLL_INTERVAL_MS - 1_000);
    assert_eq!(world.call_count("SIG"), 0, "no signal may be sent before the stop is persisted");
    world.store.status_writes_fail = false;
    world.advance(limits::ENGINE_POLL_INTERVAL_MS);
    assert_eq!(world.state("web"), State::StoppedOk);
    assert_eq!(world.status_of("web").failures.restart_count, 0);
}

#[test]
fn next_agent_completes_interrupted_stop() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.request_action("web", WorkloadAction::Stop);
    let mut world = world.restart_agent(BOOT);
    world.advance(1_000);
    assert_eq!(world.state("web"), State::StoppedOk);
    assert_eq!(world.status_of("web").failures.restart_count, 0);
}

#[test]
fn waiting_for_mount_writes_nothing() {
    let mut world = World::new();
    world.engine.host.missing_paths.push("/mnt/disk");
    world.apply(&[&workload("web", |spec| spec.mounts = vec![disk_mount()])]);
    world.advance(10_000);
    let commits = world.store.commits;
    world.advance(3_600_000);
    assert!(world.call_count("check") > 700);
    assert_eq!(world.store.commits, commits);
}

#[test]
fn later_failure_replaces_the_wait_for_a_mount() {
    let mut world = World::new();
    world.engine.host.missing_paths.push("/mnt/disk");
    world.apply(&[&workload("web", |spec| spec.mounts = vec![disk_mount()])]);
    world.engine.host.missing_paths.clear();
    world.fail_next(FaultPoint::Check, &[EngineErrorKind::Transient]);
    world.advance(limits::HOST_PATH_POLL_INTERVAL_MS);
    assert_reason!(world.status_of("web"), StatusReason::StartBackOff { .. });
}

#[test]
fn removed_containers_are_dropped_from_index() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    for tag in 2..20 {
        world.apply(&[&workload("web", |spec| spec.image = format!("image:{tag}"))]);
        let id = world.container_id("web");
        world.engine.take(id.as_str());
        let uid = world.status_of("web").uid.clone();
        let action = ContainerAction::Removed;
        world.feed(Event::Container(ContainerEvent { id, uid, action }));
        world.advance(60_000);
    }
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.reconciler.cx.workloads.container_owners().len(), 1);
}

#[test]
fn full_task_queue_accepts_stop_that_supersedes_queued_task() {
    let mut world = World::new();
    let many: Vec<_> =
        (0..limits::TASK_QUEUE).map(|n| workload(&format!("w{n}"), |_| {})).collect();
    world.apply(&many.iter().collect::<Vec<_>>());
    world.apply(&[&workload("other", |_| {})]);
    world.engine.is_unreachable = true;
    let unreachable = EngineError::new(EngineErrorKind::Unreachable, "connect", "", "refused");
    world.feed(Event::StreamDown(unreachable));
    for n in 0..limits::TASK_QUEUE {
        world.request_action(&format!("w{n}"), WorkloadAction::Restart);
    }
    let uid = world.status_of("other").uid.clone();
    let response = world.send_request(Request::Action(WorkloadAction::Restart, uid));
    assert!(matches!(response, Response::Rejected(Rejection::Busy(_))), "{response:?}");
    let stop = world.request_action("w0", WorkloadAction::Stop);
    assert_eq!(world.task_state(stop), TaskState::Pending);
}

#[test]
fn hanging_store_receives_only_one_status_commit() {
    let mut world = World::new();
    world.apply(&[
        &workload_with_policy("a", RestartPolicy::Never),
        &workload_with_policy("b", RestartPolicy::Never),
    ]);
    world.advance(10_000);
    world.faults.store_hangs = true;
    world.engine.calls.clear();
    world.exit("a", 0);
    world.advance(60_000);
    world.exit("b", 0);
    world.advance(60_000);
    assert_eq!(world.call_count("commit"), 1, "{:?}", world.engine.calls);
    assert_eq!(
        world.state("b"),
        State::SucceededOk,
        "workloads should be supervised while the store hangs"
    );
    // A job's exit is persisted as soon as the hanging store responds, without waiting for the next
    // periodic write, which happens every 5 s.
    world.faults.store_hangs = false;
    let hung = world.in_flight.hung_commit.take().unwrap();
    world.feed(Event::Committed(hung, Ok(())));
    assert_eq!(world.stored_record("b").runs.last_exit.as_ref().unwrap().code(), Some(0));
}
