//! Tests the limit on concurrent container starts and the order in which waiting workloads are
//! started.

use super::*;
use crate::domain::ids::Source;
use crate::limits::{MAX_CONCURRENT_STARTS, START_ORDER_WAIT_MS};

/// Returns a test world with `count` new workloads, in which start calls hang until the test
/// releases their responses.
fn world_with_hanging_starts(count: usize, change: impl Fn(usize, &mut Spec)) -> World {
    let mut world = World::new();
    world.faults.hanging_calls.push("start");
    let manifests: Vec<_> =
        (0..count).map(|n| workload(&format!("w{n:02}"), |spec| change(n, spec))).collect();
    world.apply(&manifests.iter().collect::<Vec<_>>());
    world
}

/// Delivers the oldest withheld engine response to the reconciler.
fn release_oldest(world: &mut World) {
    let response = world.in_flight.withheld_responses.remove(0);
    world.feed(response);
}

/// Returns the workload names in the order in which their containers were started.
fn start_order(world: &World) -> Vec<String> {
    let made = world.engine.model.all().filter(|container| container.started_at_ns != 0);
    let mut starts: Vec<_> = made
        .map(|container| (container.started_at_ns, container.labels().key.name.to_string()))
        .collect();
    starts.sort();
    starts.into_iter().map(|(_, name)| name).collect()
}

#[test]
fn b38_at_most_four_starts_are_in_flight() {
    let mut world = world_with_hanging_starts(30, |_, _| {});
    assert_eq!(world.call_count("create"), 30, "only starts should be limited, not creates");
    for finished in 0..30 {
        assert_eq!(
            world.in_flight.withheld_responses.len(),
            MAX_CONCURRENT_STARTS.min(30 - finished)
        );
        release_oldest(&mut world);
    }
    assert_eq!((world.in_flight.withheld_responses.len(), world.running_count()), (0, 30));
    assert_eq!(world.call_count("start"), 30);
}

#[test]
fn starts_are_ordered_by_schedule_then_key() {
    // Each group of three workloads shares a `schedule` value, and later groups have lower values,
    // so `w09` starts first.
    let mut world =
        world_with_hanging_starts(12, |n, spec| spec.schedule = 10 - u32::try_from(n / 3).unwrap());
    while !world.in_flight.withheld_responses.is_empty() {
        release_oldest(&mut world);
    }
    let order =
        ["w09", "w10", "w11", "w06", "w07", "w08", "w03", "w04", "w05", "w00", "w01", "w02"];
    assert_eq!(start_order(&world), order);
}

/// Applies the workloads `a`, `b` and `c` with the given `schedule` values, which set their start
/// order.
fn apply_with_schedules(world: &mut World, schedules: [u32; 3]) {
    let manifests = ["a", "b", "c"].into_iter().zip(schedules);
    let manifests: Vec<_> =
        manifests.map(|(name, schedule)| workload(name, |spec| spec.schedule = schedule)).collect();
    world.apply(&manifests.iter().collect::<Vec<_>>());
}

/// Delivers the newest withheld engine response to the reconciler. Returns false if there is none.
fn release_newest(world: &mut World) -> bool {
    let Some(response) = world.in_flight.withheld_responses.pop() else { return false };
    world.feed(response);
    true
}

#[test]
fn schedule_order_holds_when_creates_finish_out_of_order() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        world.faults.hanging_calls.push("create");
        apply_with_schedules(&mut world, [3, 2, 1]);
        while release_newest(&mut world) {}
        assert_eq!(start_order(&world), ["c", "b", "a"]);
    }
}

#[test]
fn schedule_order_holds_after_a_reboot_when_calls_finish_out_of_order() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        apply_with_schedules(&mut world, [3, 2, 1]);
        world.advance(60_000);
        world.cut_power();
        world.faults.hanging_calls.extend(["inspect", "remove", "create"]);
        world.crash_and_restart();
        while release_newest(&mut world) {}
        assert_eq!(world.running_count(), 3);
        assert_eq!(start_order(&world), ["c", "b", "a"]);
    }
}

#[test]
fn control_plane_and_managed_workloads_start_first_after_a_reboot_whatever_their_schedule() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        apply_with_schedules(&mut world, [1, 2, 3]);
        world.advance(60_000);
        world.cut_power();
        for (name, source) in [("b", Source::Managed), ("c", Source::ControlPlane)] {
            let uid = world.stored_record(name).uid.clone();
            world.store.durable.rows.get_mut(&uid).unwrap().source = source;
        }
        world.faults.hanging_calls.extend(["inspect", "remove", "create"]);
        world.crash_and_restart();
        while release_newest(&mut world) {}
        assert_eq!(start_order(&world), ["c", "b", "a"]);
    }
}

#[test]
fn hanging_create_delays_higher_schedules_for_a_bounded_time() {
    let mut world = World::new();
    world.faults.hanging_calls.push("create");
    apply_with_schedules(&mut world, [1, 2, 3]);
    release_newest(&mut world);
    release_newest(&mut world);
    world.advance(START_ORDER_WAIT_MS - 1);
    assert_eq!(world.call_count("start"), 0);
    world.advance(1);
    assert_eq!(start_order(&world), ["b", "c"]);
}

#[test]
fn hanging_create_does_not_delay_equal_schedules() {
    let mut world = World::new();
    world.faults.hanging_calls.push("create");
    apply_with_schedules(&mut world, [1, 1, 1]);
    release_newest(&mut world);
    assert_eq!(start_order(&world), ["c"]);
}

#[test]
fn old_containers_are_removed_after_all_starts() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {}), &workload("b", |_| {})]);
    // Give `a` an old container whose first removal fails.
    world.fail_next(FaultPoint::Remove, &[EngineErrorKind::Transient]);
    world.apply(&[&workload("a", |spec| spec.image = "image:2".to_owned())]);
    world.advance(30_000);
    assert_eq!((world.call_count("remove"), world.container_count()), (1, 3));
    world.cut_power();
    world.engine.calls.clear();
    world.crash_and_restart();
    world.advance(30_000);
    let calls: Vec<&str> = world.engine.calls.iter().map(String::as_str).collect();
    let at = |call_name| calls.iter().rposition(|call| *call == call_name).expect(call_name);
    assert!(at("start") < at("remove"), "{calls:?}");
    assert_eq!((world.running_count(), world.container_count()), (2, 2));
}

#[test]
fn status_shows_wait_for_start_slot() {
    let mut world = world_with_hanging_starts(5, |_, _| {});
    let status = world.status_of("w04");
    assert_eq!(
        (status.state, status.runtime_state),
        (State::PendingStarting, RuntimeState::Created)
    );
    assert_eq!(status.reason, StatusReason::Blocked(Blocker::StartSlot));
    release_oldest(&mut world);
    assert_eq!(world.status_of("w04").reason, StatusReason::Starting);
}

#[test]
fn hanging_starts_do_not_block_stops_removals_or_inspects() {
    let mut world = World::new();
    let running: Vec<_> = ["a", "b", "c"].map(|name| workload(name, |_| {})).to_vec();
    world.apply(&running.iter().collect::<Vec<_>>());
    world.faults.hanging_calls.push("start");
    let more: Vec<_> = (0..8).map(|n| workload(&format!("w{n}"), |_| {})).collect();
    world.apply(&more.iter().collect::<Vec<_>>());
    assert_eq!(world.in_flight.withheld_responses.len(), MAX_CONCURRENT_STARTS);
    world.request_action("a", WorkloadAction::Stop);
    assert_eq!(world.state("a"), State::StoppedOk);
    world.request_action("b", WorkloadAction::Remove);
    // A workload that is queued behind the limit on concurrent starts can be removed too.
    world.request_action("w7", WorkloadAction::Remove);
    assert_eq!(world.workload_statuses.len(), 9);
    world.exit("c", 0);
    assert_eq!(
        world.status_of("c").container.exit_code,
        Some(0),
        "the exited container should have been inspected"
    );
    // A workload that is stopped while it is queued behind the limit on concurrent starts is never
    // started.
    world.request_action("w6", WorkloadAction::Stop);
    while !world.in_flight.withheld_responses.is_empty() {
        release_oldest(&mut world);
    }
    assert_eq!(world.state("w6"), State::StoppedOk);
    assert_eq!(
        world.call_count("start"),
        3 + 6,
        "expected starts of a, b, c and w0 to w5, with c still in backoff"
    );
}

#[test]
fn failed_start_frees_its_slot() {
    let mut world = World::new();
    world.faults.hanging_calls.push("start");
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Timeout; MAX_CONCURRENT_STARTS]);
    let manifests: Vec<_> = (0..5).map(|n| workload(&format!("w{n}"), |_| {})).collect();
    world.apply(&manifests.iter().collect::<Vec<_>>());
    for _ in 0..MAX_CONCURRENT_STARTS {
        release_oldest(&mut world);
    }
    assert_eq!(
        (world.in_flight.withheld_responses.len(), world.call_count("start")),
        (1, 5),
        "w4 should be starting"
    );
}

/// Workload records are written while the workloads are queued behind the limit on concurrent
/// starts, so a queued start does not also have to wait for the store.
#[test]
fn records_are_written_while_waiting_for_start_slot() {
    let mut world = World::new();
    let manifests: Vec<_> = (0..30).map(|n| workload(&format!("w{n:02}"), |_| {})).collect();
    world.apply(&manifests.iter().collect::<Vec<_>>());
    world.advance(60_000);
    world.faults.hanging_calls.push("start");
    // Every workload has run long enough to be restarted without backoff.
    for n in 0..30 {
        world.exit(&format!("w{n:02}"), 1);
    }
    assert_eq!(world.in_flight.withheld_responses.len(), MAX_CONCURRENT_STARTS);
    // The store now hangs, which must not block the container starts that are already queued.
    world.faults.store_hangs = true;
    for _ in 0..30 {
        release_oldest(&mut world);
    }
    assert_eq!(world.running_count(), 30);
}

/// An update must not stop its old container while the limit on concurrent starts prevents the new
/// one from starting.
#[test]
fn update_keeps_old_container_running_until_start_slot_is_free() {
    let mut world = World::new();
    world.apply(&[&workload("x", |_| {})]);
    world.advance(60_000);
    world.faults.hanging_calls.push("start");
    let others: Vec<_> = (0..5).map(|n| workload(&format!("w{n}"), |_| {})).collect();
    world.apply(&others.iter().collect::<Vec<_>>());
    world.apply(&[&workload("x", |spec| spec.image = "image:2".to_owned())]);
    let status = world.status_of("x");
    assert_eq!((status.state, status.runtime_state), (State::RunningOk, RuntimeState::Updating));
    assert_eq!(status.reason, StatusReason::Updating(2, UpdateStep::Blocked(Blocker::StartSlot)));
    assert_eq!((world.call_count("create image:2"), world.call_count("SIGTERM")), (1, 0));
    // The update's new container must wait, because another workload was queued earlier behind the
    // limit on concurrent starts.
    release_oldest(&mut world);
    assert_eq!(world.call_count("SIGTERM"), 0);
    release_oldest(&mut world);
    assert_eq!((world.call_count("SIGTERM"), world.call_count("start")), (1, 7));
    world.faults.hanging_calls.clear();
    while !world.in_flight.withheld_responses.is_empty() {
        release_oldest(&mut world);
    }
    assert_eq!((world.running_count(), world.status_of("x").observed_generation), (6, 2));
}
