//! Tests slow stops, and containers that do not exit when signaled.

use super::*;

const FAULTS: [EngineErrorKind; 200] = [EngineErrorKind::Transient; 200];

fn many_workloads(count: usize, change: impl Fn(&mut Spec)) -> Vec<Arc<WorkloadManifest>> {
    (0..count).map(|n| workload(&format!("w{n:03}"), &change)).collect()
}

fn apply(world: &mut World, manifests: &[Arc<WorkloadManifest>]) {
    world.apply(&manifests.iter().collect::<Vec<_>>());
}

/// Returns how often each engine call other than list was made, and clears the call log.
fn take_call_counts(world: &mut World) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for call in std::mem::take(&mut world.engine.calls) {
        if call != "list" {
            *counts.entry(call).or_default() += 1;
        }
    }
    counts
}

fn counts(expected: &[(&str, usize)]) -> BTreeMap<String, usize> {
    expected.iter().map(|(call, count)| ((*call).to_owned(), *count)).collect()
}

#[test]
fn slow_containers_get_one_sigterm_then_sigkill_after_grace() {
    let mut world = World::new();
    let grace = |spec: &mut Spec| spec.stop.grace = Millis::seconds(120);
    apply(&mut world, &many_workloads(200, grace));
    world.advance(60_000);
    take_call_counts(&mut world);
    world.fail_next(FaultPoint::IgnoreSignal, &FAULTS);
    apply(
        &mut world,
        &many_workloads(200, |spec| {
            grace(spec);
            spec.image = "image:2".to_owned();
        }),
    );
    assert_eq!(take_call_counts(&mut world), counts(&[("create image:2", 200), ("SIGTERM", 200)]));
    world.advance(119_999);
    assert_eq!(take_call_counts(&mut world), counts(&[]));
    // A new workload starts without delay while 200 other containers are being stopped.
    world.apply(&[&workload("other", |_| {})]);
    assert_eq!(world.state("other"), State::RunningOk);
    assert_eq!(take_call_counts(&mut world), counts(&[("create image:1", 1), ("start", 1)]));
    world.advance(1);
    let expected = [("SIGKILL", 200), ("inspect", 200), ("start", 200)];
    assert_eq!(take_call_counts(&mut world), counts(&expected));
    assert_eq!(world.running_count(), 201);
    // Each new container is inspected once more before its predecessor is removed.
    world.advance(30_000);
    assert_eq!(take_call_counts(&mut world), counts(&[("inspect", 200), ("remove", 200)]));
    assert_eq!(world.running_count(), 201);
}

#[test]
fn sigkill_is_repeated_every_10s_and_reported() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.fail_next(FaultPoint::IgnoreSignal, &FAULTS);
    world.request_action("web", WorkloadAction::Stop);
    assert_reason!(
        world.status_of("web"),
        StatusReason::Stopping { cause: StopCause::Request, killed: false }
    );
    world.advance(9_999);
    assert_eq!(world.call_count("SIGKILL"), 0);
    for kills in 1..=6 {
        world.advance(if kills == 1 { 1 } else { 10_000 });
        assert_eq!(world.call_count("SIGKILL"), kills);
        let status = world.status_of("web");
        assert_eq!(status.state, State::StoppingRequestedAtRuntime);
        assert_reason!(status, StatusReason::Stopping { killed: true, .. });
        assert_eq!(status.next_attempt, Some(BootInstant(world.now + 10_000)));
    }
    world.exit("web", 137);
    assert_eq!(
        (world.state("web"), &world.status_of("web").reason),
        (State::StoppedOk, &StatusReason::Stopped)
    );
    // Starting the container again clears the state of the earlier stop, so the workload's status
    // no longer mentions that stop's SIGKILL.
    world.engine.faults.clear();
    world.request_action("web", WorkloadAction::Start);
    world.fail_next(FaultPoint::IgnoreSignal, &FAULTS);
    world.request_action("web", WorkloadAction::Restart);
    assert_reason!(
        world.status_of("web"),
        StatusReason::Stopping { cause: StopCause::RestartOrUpdate, .. }
    );
}

/// Stops five workloads whose SIGTERM calls all time out, then returns how many follow-up signal
/// calls are in flight at once.
fn in_flight_after_timeouts(world: &mut World) -> usize {
    apply(world, &many_workloads(5, |_| {}));
    world.fail_next(FaultPoint::Signal, &[EngineErrorKind::Timeout; 5]);
    for n in 0..5 {
        world.request_action(&format!("w{n:03}"), WorkloadAction::Stop);
    }
    assert_eq!(world.call_count("SIGTERM"), 5);
    world.faults.hanging_calls.push("SIG");
    // Although the SIGTERM calls timed out, the containers are inspected successfully, and SIGKILL
    // is sent when their grace period ends.
    world.advance(30_000);
    world.in_flight.withheld_responses.len()
}

#[test]
fn timed_out_signals_share_one_slot_even_if_inspect_succeeds() {
    let mut world = World::new();
    assert_eq!(in_flight_after_timeouts(&mut world), 1);
    assert!(world.call_count("inspect") >= 1);
    // Once the engine responds again, the containers are killed one after another.
    world.release_responses();
    world.advance(1);
    assert_eq!(world.running_count(), 0);
}

#[test]
fn engine_reconnect_resets_timeout_throttling() {
    let mut world = World::new();
    in_flight_after_timeouts(&mut world);
    world.in_flight.withheld_responses.clear();
    super::engine::kill_engine(&mut world);
    let unreachable =
        EngineError::new(EngineErrorKind::Unreachable, "call", "", "connection reset");
    let steps: Vec<_> = world.reconciler.operations.ids();
    steps
        .into_iter()
        .for_each(|step| world.queue(Event::OperationDone(step, Err(unreachable.clone()))));
    world.faults.hanging_calls = vec!["inspect"];
    super::engine::revive_engine(&mut world);
    assert_eq!(
        world.in_flight.withheld_responses.len(),
        5,
        "all containers should be inspected concurrently"
    );
    world.release_responses();
    for n in 0..5 {
        assert_eq!(world.state(&format!("w{n:03}")), State::StoppedOk);
    }
}
