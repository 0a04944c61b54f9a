//! Tests how the reconciler handles an engine that is unreachable, restarts, drops events or
//! returns wrong results.

use super::*;
use crate::domain::ids::ContainerName;
use crate::domain::spec::hash::spec_hash;
use crate::limits;

fn unreachable_error() -> EngineError {
    EngineError::new(EngineErrorKind::Unreachable, "connect", "", "refused")
}

/// Simulates an engine crash that also kills every container, as happens with Docker.
pub(super) fn kill_engine(world: &mut World) {
    for container in world.engine.all_mut().filter(|m| m.state.is_live()) {
        container.state = ContainerState::Exited;
        container.exit_code = 137;
    }
    world.engine.is_unreachable = true;
    world.engine.abort_deferred();
    world.feed(Event::StreamDown(unreachable_error()));
}

pub(super) fn revive_engine(world: &mut World) {
    world.engine.is_unreachable = false;
    world.feed(world.stream_up_event());
}

#[test]
fn idle_agent_lists_once_a_minute_and_writes_nothing() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {}), &workload("b", |_| {})]);
    world.advance(60_000);
    world.engine.calls.clear();
    let rows = world.store.durable.rows.clone();
    world.advance(3_600_000);
    assert_eq!(world.engine.calls.len(), 60);
    assert_eq!(world.call_count("list"), 60);
    assert_eq!(world.store.durable.rows, rows);
}

#[test]
fn restarted_agent_lists_once_and_changes_nothing() {
    let mut world = World::new();
    let many: Vec<_> = (0..10).map(|n| workload(&format!("w{n}"), |_| {})).collect();
    world.apply(&many.iter().collect::<Vec<_>>());
    world.advance(6_000);
    let before = world.engine.model.containers.clone();
    let world = world.restart_agent(BOOT);
    assert_eq!(world.engine.calls, ["list"]);
    for (id, container) in &before {
        assert_eq!(world.engine.model.containers[id].started_at_ns, container.started_at_ns);
    }
    assert!(world.workload_statuses.values().all(|view| view.state == State::RunningOk));
    assert!(
        world.workload_statuses.values().all(|view| view.container.pid == 1),
        "PIDs should be known without an inspect call"
    );
}

#[test]
fn restart_just_before_agent_crash_is_observed_and_counted() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {}), &workload("other", |_| {})]);
    world.advance(31_000);
    // The first workload's exit is written to the store immediately. The second waits for the next
    // batched write, so it is still unsaved when the agent crashes.
    world.exit("other", 1);
    world.exit("web", 1);
    assert_eq!(world.call_count("start"), 4);
    let world = world.restart_agent(BOOT);
    let status = world.status_of("web");
    let container = world.engine.find(world.container_id("web").as_str()).unwrap();
    assert_eq!(status.container.started_at_ms, container.started_at_ns / 1_000_000);
    assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 1));
    assert_eq!(status.failures.last_error, "exitCode=1 oomKilled=false");
}

#[test]
fn restarted_agent_distinguishes_new_run_from_recorded_run() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.request_action("web", WorkloadAction::Stop);
    world.advance(6_000);
    // The agent crashes before it has persisted that this request started the container.
    world.request_action("web", WorkloadAction::Start);
    assert_eq!(world.stored_record("web").current.as_ref().unwrap().run.as_ref().unwrap().pid, 0);
    let world = world.restart_agent(BOOT);
    assert_eq!(world.engine.calls, ["list", "inspect"]);
    let started_at_ns =
        world.engine.find(world.container_id("web").as_str()).unwrap().started_at_ns;
    assert_eq!(world.status_of("web").container.started_at_ms, started_at_ns / 1_000_000);
    assert_eq!(world.status_of("web").failures.restart_count, 0);
}

#[test]
fn engine_restart_counts_as_interruption_for_every_policy() {
    let mut world = World::new();
    world.apply(&[
        &workload_with_policy("always", RestartPolicy::Always),
        &workload_with_policy("on-failure", RestartPolicy::OnFailure),
        &workload_with_policy("never", RestartPolicy::Never),
    ]);
    world.advance(5_000);
    kill_engine(&mut world);
    world.advance(20_000);
    assert_eq!(world.state("always"), State::RunningOk, "the last observed state should be kept");
    revive_engine(&mut world);
    for name in ["always", "on-failure", "never"] {
        assert_eq!(world.state(name), State::RunningOk, "{name}");
        assert_eq!(world.status_of(name).failures.restart_count, 0, "{name}");
        assert_eq!(world.status_of(name).failures.last_error, "", "{name}");
    }
    assert_eq!(world.container_count(), 3);
    let lines: Vec<_> = world.logs.iter().filter(|l| l.contains("container engine")).collect();
    assert_eq!(lines.len(), 3, "expected logs for connected, unreachable, connected: {lines:?}");
}

/// An engine that shuts down first stops its containers and emits an exit event for each.
#[test]
fn exit_inspected_across_engine_restart_is_an_interruption() {
    for listed_before in [false, true] {
        let mut world = World::new();
        world.apply(&[&workload_with_policy("job", RestartPolicy::Never)]);
        world.advance(5_000);
        let container = world.engine.find_mut(world.container_id("job").clone().as_str());
        container.state = ContainerState::Exited;
        let (id, uid, details) =
            (container.id.clone(), container.labels().uid.clone(), container.details());
        world.faults.hanging_calls.push("inspect");
        let action = ContainerAction::Died;
        world.feed(Event::Container(ContainerEvent { id, uid: uid.clone(), action }));
        world.faults.hanging_calls.clear();
        world.engine.is_unreachable = true;
        world.feed(Event::StreamDown(unreachable_error()));
        let step = world.reconciler.cx.workloads.get(&uid).unwrap().in_flight().unwrap().id;
        let response = Event::OperationDone(step, Ok(OperationResult::Found(Box::new(details))));
        if listed_before {
            revive_engine(&mut world);
            world.feed(response);
        } else {
            world.feed(response);
            revive_engine(&mut world);
        }
        assert_eq!(world.state("job"), State::RunningOk, "listed before: {listed_before}");
        assert_eq!(world.status_of("job").failures.last_error, "");
    }
}

/// With socket activation, the inspect that follows an exit event waits for the next daemon. Its
/// result can arrive before the agent has found out why the event stream ended.
#[test]
fn exit_inspected_before_the_outage_is_known_is_an_interruption() {
    let mut world = World::new();
    world.apply(&[&workload_with_policy("web", RestartPolicy::OnFailure)]);
    world.faults.hanging_calls.push("inspect");
    world.exit("web", 0);
    world.feed(Event::StreamLost);
    world.release_responses();
    world.feed(Event::StreamDown(unreachable_error()));
    revive_engine(&mut world);
    let status = world.status_of("web");
    assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 0));
}

/// An engine that shuts down finishes a start that is in progress, and then stops the container.
#[test]
fn exit_after_start_during_engine_restart_is_an_interruption() {
    for (times_out, outage_is_known) in [(true, true), (false, true), (false, false)] {
        let mut world = World::new();
        world.apply(&[&workload_with_policy("web", RestartPolicy::Always)]);
        world.advance(60_000);
        world.faults.hanging_calls.push("start");
        world.exit("web", 1);
        world.faults.hanging_calls.clear();
        let start = world.reconciler.cx.workloads.iter().find_map(|web| web.in_flight());
        let start = start.unwrap().id;
        world.exit_silently("web", 137);
        let details = world.engine.find_mut(world.container_id("web").clone().as_str()).details();
        let result = match times_out {
            true => Err(EngineError::new(EngineErrorKind::Timeout, "start", "", "no response")),
            false => Ok(OperationResult::Started(Box::new(details))),
        };
        world.feed(Event::StreamLost);
        if outage_is_known {
            kill_engine(&mut world);
        }
        world.feed(Event::OperationDone(start, result));
        kill_engine(&mut world);
        revive_engine(&mut world);
        world.advance(10_000);
        let status = world.status_of("web");
        let outcome = (status.state, status.failures.restart_count);
        assert_eq!(outcome, (State::RunningOk, 1), "{times_out} {outage_is_known}");
    }
}

/// A daemon that is shutting down can still answer the ping that follows the end of its event
/// stream. The stream then only seems broken, and the next list is the first call that fails.
#[test]
fn outage_that_only_a_failed_list_reveals_is_an_interruption() {
    use EngineErrorKind::{Transient, Unreachable};
    for (list_error, restart_count) in [(Unreachable, 0), (Transient, 1)] {
        let mut world = World::new();
        world.apply(&[&workload("web", |_| {})]);
        world.advance(31_000);
        world.exit_silently("web", 137);
        world.fail_next(FaultPoint::List, &[list_error]);
        world.feed(Event::StreamLost);
        world.feed(Event::StreamDown(EngineError { kind: Transient, ..unreachable_error() }));
        revive_engine(&mut world);
        let status = world.status_of("web");
        let expected = (State::RunningOk, restart_count);
        assert_eq!((status.state, status.failures.restart_count), expected, "{list_error:?}");
    }
}

#[test]
fn engine_restart_while_no_agent_runs_is_an_interruption() {
    for (daemon_age_ms, expected) in [(1_000, State::RunningOk), (60_000, State::SucceededOk)] {
        let mut world = World::new();
        world.apply(&[&workload_with_policy("web", RestartPolicy::OnFailure)]);
        world.advance(10_000);
        world.exit_silently("web", 0);
        world.start_agent();
        let started_at = Some(BootInstant(world.now - daemon_age_ms));
        world.feed(Event::StreamUp(EngineInfo { started_at, ..EngineInfo::default() }));
        assert_eq!(world.state("web"), expected, "{daemon_age_ms}");
    }
}

#[test]
fn engine_unreachable_at_agent_start_counts_as_interruption() {
    let mut world = World::new();
    world.apply(&[&workload_with_policy("never", RestartPolicy::Never)]);
    world.advance(6_000);
    kill_engine(&mut world);
    let mut world = world.restart_agent(BOOT);
    revive_engine(&mut world);
    assert_eq!(world.state("never"), State::RunningOk);
    assert_eq!(world.status_of("never").failures.last_error, "");
}

#[test]
fn stopped_workload_stays_stopped_after_engine_restart() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.request_action("web", WorkloadAction::Stop);
    kill_engine(&mut world);
    revive_engine(&mut world);
    world.advance(600_000);
    assert_eq!(world.state("web"), State::StoppedOk);
}

#[test]
fn failed_list_call_removes_and_creates_nothing() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.engine.calls.clear();
    world.fail_next(
        FaultPoint::List,
        &[EngineErrorKind::Transient, EngineErrorKind::InvalidResponse, EngineErrorKind::Timeout],
    );
    world.advance(60_000);
    assert_eq!(world.state("web"), State::RunningOk);
    world.advance(15_000);
    assert_eq!(world.engine.calls, ["list"; 4]);
    assert_eq!(world.container_count(), 1);
}

#[test]
fn failed_inspect_is_treated_as_unknown_not_absent() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(30_000);
    world.fail_next(
        FaultPoint::Inspect,
        &[EngineErrorKind::Transient, EngineErrorKind::InvalidResponse],
    );
    world.exit("web", 1);
    assert_eq!(world.call_count("create"), 1);
    assert_eq!(world.state("web"), State::RunningOk, "the last observed state should be kept");
    world.advance(15_000);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").failures.restart_count, 1);
    assert_eq!(world.container_count(), 1);
}

#[test]
fn call_that_keeps_failing_backs_off_and_shows_in_the_status() {
    use EngineErrorKind::{Conflict, ContainerNotFound, Timeout};
    let resized = workload("web", |spec| spec.resources.memory_bytes = Some(64 << 20));
    let updated = workload("web", |spec| spec.image = "image:2".to_owned());
    for (point, kind, change) in [
        (FaultPoint::Resize, ContainerNotFound, &resized),
        (FaultPoint::Resize, Conflict, &resized),
        (FaultPoint::Start, ContainerNotFound, &updated),
        (FaultPoint::Start, Timeout, &updated),
        (FaultPoint::Create, Timeout, &updated),
    ] {
        let mut world = World::new();
        world.apply(&[&workload("web", |_| {})]);
        world.fail_next(point, &[kind; 100]);
        world.apply(&[change]);
        world.advance(600_000);
        assert_eq!(world.engine.faults[&point].len(), 100 - 9, "{point:?} {kind:?}");
        assert_reason!(world.status_of("web"), StatusReason::EngineCallFailing(_));
        world.engine.faults.clear();
        world.advance(limits::RESTART_MAX_DELAY_MS);
        let status = world.status_of("web");
        assert_eq!((&status.reason, status.observed_generation), (&RUNS_NORMALLY, 2));
    }
}

#[test]
fn full_compare_repairs_external_changes() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {}), &workload("db", |_| {})]);
    world.advance(31_000);
    // Remove one container and stop the other outside the agent, without emitting engine events.
    let id = world.container_id("web");
    world.engine.take(id.as_str());
    let id = world.container_id("db");
    world.engine.find_mut(id.as_str()).state = ContainerState::Exited;
    world.advance(limits::FULL_COMPARE_MS);
    assert_eq!(world.running_count(), 2);
}

#[test]
fn full_compare_notices_a_restart_without_events() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(31_000);
    let (id, restarted_at_ms) = (world.container_id("web"), world.engine.wall_ms(world.now));
    world.engine.find_mut(id.as_str()).started_at_ns = restarted_at_ms * 1_000_000;
    world.engine.calls.clear();
    world.advance(2 * limits::FULL_COMPARE_MS);
    assert_eq!(world.engine.calls, ["list", "inspect", "list"]);
    assert_eq!(world.status_of("web").container.started_at_ms, restarted_at_ms);
}

#[test]
fn b11_duplicate_container_is_stopped_and_removed() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    let id = world.container_id("web");
    let mut duplicate = world.engine.find(id.as_str()).unwrap().clone();
    duplicate.id = ContainerId::new("twin");
    duplicate.labels_mut().container_name =
        crate::domain::ids::ContainerName::new("bargee-web-twin");
    world.engine.insert("bargee-web-twin", duplicate);
    world.advance(limits::FULL_COMPARE_MS);
    assert_eq!(world.container_count(), 1);
    assert_eq!(world.container_id("web"), id);
    assert_eq!(world.call_count("SIGTERM"), 1);
}

#[test]
fn missing_start_event_reopens_stream_and_enables_polling() {
    let mut world = World::new();
    world.engine.quirks.drops_start_events = true;
    world.apply(&[&workload("web", |_| {})]);
    world.engine.calls.clear();
    world.advance(limits::START_EVENT_MS);
    assert_eq!(world.engine.calls, ["reopen", "list"]);
    world.advance(limits::ENGINE_POLL_INTERVAL_MS);
    assert_eq!(world.call_count("list"), 2, "the engine should be polled every 5 s");
    world.feed(world.stream_up_event());
    world.engine.calls.clear();
    world.advance(60_000);
    assert_eq!(
        world.call_count("list"),
        12,
        "polling should continue until the new stream delivers an event"
    );
    world.engine.quirks.drops_start_events = false;
    world.exit("web", 1);
    world.advance(limits::RESTART_DELAY_MS);
    world.engine.calls.clear();
    world.advance(120_000);
    assert_eq!(
        world.call_count("list"),
        2,
        "polling should stop once the stream works: {:?}",
        world.engine.calls
    );
}

#[test]
fn container_missing_from_list_is_verified_by_inspect() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {}), &workload("db", |_| {})]);
    world.advance(30_000);
    let before = world.engine.model.containers.clone();
    world.engine.calls.clear();
    world.engine.quirks.returns_empty_list = true;
    world.advance(limits::FULL_COMPARE_MS);
    assert_eq!(world.engine.calls, ["list", "inspect", "inspect"]);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.container_count(), before.len());
    // A later container exit counts as a crash, even though the engine returned an incomplete
    // container list after its event stream was lost.
    world.feed(Event::StreamDown(EngineError::new(
        EngineErrorKind::Transient,
        "read",
        "",
        "ended",
    )));
    world.feed(world.stream_up_event());
    world.engine.quirks.returns_empty_list = false;
    world.exit("web", 1);
    assert_eq!(world.status_of("web").failures.last_error, "exitCode=1 oomKilled=false");
}

#[test]
fn start_event_for_own_start_causes_no_inspect() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(30_000);
    assert_eq!(world.call_count("inspect"), 0, "{:?}", world.engine.calls);
    // A start event that the agent did not cause does trigger an inspect call.
    let (id, uid) = (world.container_id("web"), world.status_of("web").uid.clone());
    let action = ContainerAction::Started;
    world.feed(Event::Container(ContainerEvent { id, uid, action }));
    assert_eq!(world.call_count("inspect"), 1);
}

#[test]
fn new_store_adopts_matching_containers_and_blocks_on_others() {
    let mut world = World::new();
    world.apply(&[&workload("same", |_| {}), &workload("other", |_| {})]);
    let same = world.container_id("same");
    // Simulate a lost state database: the new one is empty, and the containers are labeled with the
    // old one's ID.
    for container in world.engine.all_mut() {
        container.labels_mut().store = StoreId::new("ffffffffffffffff");
    }
    let containers = world.engine.model.containers.clone();
    world.store = Store::default();
    world.crash_and_restart();
    world.engine.calls.clear();
    world.apply(&[
        &workload("same", |_| {}),
        &workload("other", |spec| spec.user = Some("1".to_owned())),
        &workload("third", |_| {}),
    ]);
    assert_eq!(world.state("same"), State::RunningOk);
    assert_eq!(world.container_id("same"), same);
    assert_eq!(world.state("other"), State::PendingWaitingToStart);
    assert_reason!(world.status_of("other"), StatusReason::Blocked(Blocker::ForeignContainer(_)));
    assert_eq!(world.state("third"), State::RunningOk);
    assert_eq!(world.container_count(), containers.len() + 1);
    // The blocked workload starts once the conflicting container, created with the lost state
    // database, has been removed.
    world
        .engine
        .model
        .containers
        .retain(|_, container| !container.name.starts_with("bargee-other"));
    world.advance(limits::FULL_COMPARE_MS);
    assert_eq!(world.state("other"), State::RunningOk);
}

#[test]
fn workloads_with_timed_out_calls_share_one_slot() {
    let mut world = World::new();
    let many: Vec<_> = (0..5).map(|n| workload(&format!("w{n}"), |_| {})).collect();
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::Timeout; 5]);
    world.apply(&many.iter().collect::<Vec<_>>());
    world.faults.hanging_calls.push("inspect");
    let before = world.reconciler.operations.ids().len();
    world.advance(limits::ENGINE_POLL_INTERVAL_MS);
    assert_eq!(world.reconciler.operations.ids().len(), before + 1);
}

#[test]
fn exit_event_before_start_result_is_not_lost() {
    let mut world = World::new();
    world.fail_next(FaultPoint::ExitAfterStart, &[EngineErrorKind::Transient]);
    world.apply(&[&workload_with_policy("job", RestartPolicy::Never)]);
    assert_eq!(world.state("job"), State::SucceededOk);
}

#[test]
fn conflicting_name_without_container_is_abandoned() {
    let mut world = World::new();
    world.fail_next(
        FaultPoint::Create,
        &[EngineErrorKind::NameConflict, EngineErrorKind::NameConflict],
    );
    world.apply(&[&workload("web", |_| {})]);
    assert_eq!(
        world.engine.calls,
        ["list", "create image:1", "inspect", "create image:1", "inspect"]
    );
    let reserved = world.stored_record("web").next.clone();
    assert_eq!(reserved, None, "the next attempt should use a new name");
    world.advance(10_000);
    assert_eq!(world.state("web"), State::RunningOk);
}

/// The agent was killed while the engine was still creating a container, so the name is in use but
/// the container is not visible yet. Once the container appears, the restarted agent must use it
/// for the workload.
#[test]
fn late_create_after_name_conflict_is_adopted() {
    let mut world = World::new();
    world.fail_next(
        FaultPoint::Create,
        &[EngineErrorKind::NameConflict, EngineErrorKind::NameConflict],
    );
    let web = workload("web", |_| {});
    world.apply(&[&web]);
    let name = "bargee-web-00000001";
    let labels = OwnerLabels {
        uid: world.stored_record("web").uid.clone(),
        key: web.key.clone(),
        container_name: ContainerName::new(name),
        generation: 1,
        spec_hash: spec_hash(&web),
        store: StoreId::new("0123456789abcdef"),
        node: "node".to_owned(),
        namespace_owners: Box::default(),
        gpus: Box::default(),
    };
    let late = fake_container("late", labels, ContainerState::Created);
    world.engine.insert(name, late);
    world.advance(10_000);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.engine.names(), [name]);
}

#[test]
fn exit_while_only_stream_is_down_is_a_normal_exit() {
    let mut world = World::new();
    world.apply(&[
        &workload_with_policy("done", RestartPolicy::Never),
        &workload_with_policy("failed", RestartPolicy::OnFailure),
    ]);
    world.advance(1_000);
    for (name, code) in [("done", 0), ("failed", 1)] {
        let id = world.container_id(name);
        let container = world.engine.find_mut(id.as_str());
        (container.state, container.exit_code) = (ContainerState::Exited, code);
    }
    world.feed(Event::StreamDown(EngineError::new(
        EngineErrorKind::Transient,
        "read",
        "",
        "ended",
    )));
    world.feed(world.stream_up_event());
    assert_eq!(world.state("done"), State::SucceededOk);
    assert_eq!(world.status_of("failed").failures.message, "exitCode=1 oomKilled=false");
    world.advance(10_000);
    assert_eq!(world.status_of("failed").failures.restart_count, 1);
}

/// The agent uses the first container list after reconnecting to find containers that an engine
/// restart stopped. A late response to a list call sent before the disconnect must not be used for
/// this.
#[test]
fn stale_list_result_does_not_hide_engine_restart() {
    let mut world = World::new();
    world.apply(&[&workload_with_policy("never", RestartPolicy::Never)]);
    world.advance(30_000);
    world.faults.withhold_lists = true;
    world.advance(limits::FULL_COMPARE_MS);
    let old = world.in_flight.withheld_responses.pop().expect("a list result should be withheld");
    world.faults.withhold_lists = false;
    kill_engine(&mut world);
    world.feed(old);
    assert!(
        !world.reconciler.engine.is_up(),
        "a stale list result should not mark the engine as connected"
    );
    revive_engine(&mut world);
    assert_eq!(world.state("never"), State::RunningOk);
}

#[test]
fn foreign_container_using_reserved_name_is_left_alone() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.faults.hanging_calls.push("create");
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::Transient]);
    world.apply(&[&workload("web", |spec| spec.image = "image:2".to_owned())]);
    let name = world.stored_record("web").next.as_ref().unwrap().name.to_string();
    let labels = OwnerLabels {
        uid: Uid::new("foreign"),
        key: WorkloadKey {
            application: DnsLabel::parse("x").unwrap(),
            name: DnsLabel::parse("x").unwrap(),
        },
        container_name: ContainerName::new("other"),
        generation: 1,
        spec_hash: spec_hash(&workload("x", |_| {})),
        store: StoreId::new("other"),
        node: "node".to_owned(),
        namespace_owners: Box::default(),
        gpus: Box::default(),
    };
    world.engine.insert(&name, fake_container("foreign", labels, ContainerState::Running));
    world.release_responses();
    world.advance(60_000);
    assert_eq!(world.state("web"), State::RunningOk);
    assert!(world.stored_record("web").retired.is_empty());
    assert_eq!(world.engine.find(&name).unwrap().state, ContainerState::Running);
    assert!(world.call_count("inspect") < 5, "{:?}", world.engine.calls);
}

#[test]
fn stream_opened_after_start_is_not_expected_to_report_it() {
    let mut world = World::new();
    world.engine.quirks.drops_start_events = true;
    world.apply(&[&workload("web", |_| {})]);
    world.advance(1_000);
    world.feed(Event::StreamDown(EngineError::new(
        EngineErrorKind::Transient,
        "read",
        "",
        "ended",
    )));
    world.advance(2_000);
    world.feed(world.stream_up_event());
    world.advance(60_000);
    assert_eq!(world.call_count("reopen"), 0);
}

/// One old container that the engine cannot remove must not block the removal of a running
/// duplicate container that is queued after it.
#[test]
fn b05_unremovable_container_does_not_block_other_removals() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    let old = world.container_id("web");
    world.engine.unremovable.push(old);
    // Offset the clock so that removal retries do not coincide with the periodic list calls.
    world.advance(3_000);
    world.apply(&[&workload("web", |spec| spec.image = "image:2".to_owned())]);
    assert_eq!(
        world.state("web"),
        State::RunningOk,
        "the unremovable container should not block the update"
    );
    let mut duplicate = world.engine.find(world.container_id("web").as_str()).unwrap().clone();
    duplicate.id = ContainerId::new("twin");
    duplicate.labels_mut().container_name = ContainerName::new("bargee-web-twin");
    world.engine.insert("bargee-web-twin", duplicate);
    world.advance(2 * limits::FULL_COMPARE_MS);
    assert_eq!((world.running_count(), world.container_count()), (1, 2));
    // Removing the workload stops its running container, even though the old container still cannot
    // be removed.
    world.request_action("web", WorkloadAction::Remove);
    world.advance(60_000);
    assert_eq!((world.running_count(), world.container_count()), (0, 1));
    assert_eq!(world.state("web"), State::StoppingDeleteFailed);
    world.engine.unremovable.clear();
    world.advance(60_000);
    assert!(world.engine.model.containers.is_empty() && world.store.durable.rows.is_empty());
}
