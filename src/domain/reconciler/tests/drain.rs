//! Tests draining: the agent stops its workloads before it exits, and the next agent starts them
//! again.

use super::*;
use crate::domain::protocol::Rejection;
use crate::domain::record::Desired;
use crate::domain::status::ConditionType;
use crate::limits;

const POLICIES: [RestartPolicy; 3] =
    [RestartPolicy::Always, RestartPolicy::OnFailure, RestartPolicy::Never];

impl World {
    pub fn drain(&mut self) {
        self.engine.calls.clear();
        self.feed(Event::Drain(None));
    }

    fn signals(&self) -> Vec<&str> {
        let signals = self.engine.calls.iter().filter(|call| call.starts_with("SIG"));
        signals.map(String::as_str).collect()
    }
}

/// Builds a manifest with the given start order (`schedule`) and stop grace period in seconds.
fn scheduled(name: &str, schedule: u32, grace: u64) -> Arc<WorkloadManifest> {
    workload(name, |spec| {
        spec.schedule = schedule;
        spec.stop.grace = Millis::seconds(grace);
    })
}

fn ignore_next_signals(world: &mut World, count: usize) {
    world.fail_next(FaultPoint::IgnoreSignal, &vec![EngineErrorKind::Transient; count]);
}

#[test]
fn drain_stops_all_workloads_and_next_agent_restarts_them() {
    for policy in POLICIES {
        let mut world = World::new();
        world.apply(&[
            &super::workload_with_policy("a", policy),
            &super::workload_with_policy("b", policy),
        ]);
        world.apply(&[&workload("off", |_| {})]);
        world.request_action("off", WorkloadAction::Stop);
        world.advance(60_000);
        world.drain();
        assert_eq!((world.signals(), world.finished_drains), (vec!["SIGTERM"; 2], 1), "{policy:?}");
        assert_eq!(world.running_count(), 0);
        world.advance(600_000);
        world.shut_down_agent();
        assert_eq!(
            (world.running_count(), world.call_count("start"), world.finished_drains),
            (0, 0, 1)
        );
        for boot in [BOOT, "boot-2"] {
            world = world.restart_agent(boot);
            assert_eq!(world.state("a"), State::RunningOk, "{policy:?} {boot}");
            assert_eq!(world.state("off"), State::StoppedOk);
            let row = world.stored_record("a");
            assert_eq!(
                (row.runs.restart_count, row.backoff.exponent, &*row.errors.last),
                (0, 0, "")
            );
            world.drain();
            world.shut_down_agent();
        }
    }
}

#[test]
fn drain_persists_stop_before_sending_signal() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {})]);
    world.faults.store_hangs = true;
    world.drain();
    assert_eq!(world.signals().len(), 0, "{:?}", world.engine.calls);
    assert_eq!(world.running_count(), 1);
}

#[test]
fn drain_stops_in_reverse_schedule_order_and_ties_in_parallel() {
    let mut world = World::new();
    let (a, b) = (scheduled("a", 10, 5), scheduled("b", 20, 5));
    world.apply(&[&a, &b, &scheduled("c", 20, 5), &scheduled("d", 30, 5)]);
    world.engine.ignores_sigterm.extend(["a", "b", "c", "d"]);
    world.drain();
    let running = |world: &World| {
        let mut names: Vec<String> = world
            .engine
            .model
            .all()
            .filter(|container| container.state == ContainerState::Running)
            .map(|container| container.labels().key.name.to_string())
            .collect();
        names.sort();
        names.concat()
    };
    assert_eq!((world.signals().len(), running(&world)), (1, "abcd".to_owned()));
    world.advance(5_000);
    assert_eq!((world.signals().len(), running(&world)), (4, "abc".to_owned()));
    world.advance(5_000);
    assert_eq!((world.signals().len(), running(&world)), (7, "a".to_owned()));
    world.advance(5_000);
    let kills = world.call_count("SIGKILL");
    assert_eq!((kills, running(&world), world.finished_drains), (4, String::new(), 1));
}

#[test]
fn drain_uses_manifest_grace_period_capped_by_configuration() {
    for (max_grace, ms) in [(None, 120_000), (Some(Millis(20_000)), 20_000)] {
        let mut world = World::new();
        world.apply(&[&scheduled("a", 1, 120), &scheduled("b", 1, 120)]);
        ignore_next_signals(&mut world, 2);
        // Workload `a` is already being stopped when the agent begins to stop all workloads for
        // shutdown.
        world.request_action("a", WorkloadAction::Stop);
        world.feed(Event::Drain(max_grace));
        world.advance(ms - 1);
        assert_eq!((world.running_count(), world.finished_drains), (2, 0), "{max_grace:?}");
        world.advance(1);
        assert_eq!((world.running_count(), world.finished_drains), (0, 1), "{max_grace:?}");
    }
}

#[test]
fn drain_kills_remaining_containers_after_180s() {
    let mut world = World::new();
    world.apply(&[&scheduled("a", 1, 600), &scheduled("b", 2, 600), &scheduled("c", 3, 600)]);
    ignore_next_signals(&mut world, 1);
    world.drain();
    world.advance(limits::DRAIN_TIMEOUT_MS - 1);
    assert_eq!((world.signals(), world.running_count()), (vec!["SIGTERM"], 3));
    world.advance(1);
    assert_eq!(world.signals(), ["SIGTERM", "SIGKILL", "SIGKILL", "SIGKILL"]);
    assert_eq!((world.running_count(), world.finished_drains), (0, 1));
    let world = world.restart_agent(BOOT);
    assert_eq!((world.running_count(), world.stored_record("a").runs.restart_count), (3, 0));
}

#[test]
fn drain_gives_up_on_unkillable_container() {
    let mut world = World::new();
    world.apply(&[&scheduled("a", 1, 600), &scheduled("b", 1, 600)]);
    ignore_next_signals(&mut world, 3);
    world.drain();
    world.advance(limits::DRAIN_TIMEOUT_MS + limits::DRAIN_KILL_MS - 1);
    assert_eq!((world.running_count(), world.finished_drains), (1, 0));
    world.advance(1);
    assert_eq!(world.finished_drains, 1);
    let last = world.logs.last().unwrap();
    assert!(last.contains("1 workload not stopped: default/"), "{last}");
}

#[test]
fn drain_gives_up_when_engine_stays_unreachable() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {})]);
    super::engine::kill_engine(&mut world);
    world.drain();
    world.advance(limits::DRAIN_BLOCKED_MS - 1);
    assert_eq!(world.finished_drains, 0);
    world.advance(1);
    assert_eq!(world.finished_drains, 1);
    let last = world.logs.last().unwrap();
    assert!(
        last.contains("the container engine is unreachable; 1 workload not stopped: default/a"),
        "{last}"
    );

    // If the container engine comes back in time, the agent still stops all workloads before it
    // exits.
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {})]);
    ignore_next_signals(&mut world, 1);
    world.drain();
    world.feed(Event::StreamDown(EngineError::new(
        EngineErrorKind::Unreachable,
        "events",
        "",
        "cut",
    )));
    world.advance(5_000);
    super::engine::revive_engine(&mut world);
    world.advance(5_000);
    assert_eq!((world.running_count(), world.finished_drains), (0, 1));
}

#[test]
fn drain_leaves_workloads_running_when_store_fails() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {})]);
    world.store.fails = true;
    world.drain();
    world.advance(60_000);
    assert_eq!((world.running_count(), world.finished_drains, world.signals().len()), (1, 1, 0));
    let last = world.logs.last().unwrap();
    assert!(last.contains("cannot be written to the store"), "{last}");
}

#[test]
fn drain_blocks_starts_pulls_and_changes() {
    let mut world = World::new();
    world.engine.missing_images.push("image:2".to_owned());
    let long_grace = |spec: &mut Spec| spec.stop.grace = Millis::seconds(100);
    world.apply(&[&workload("a", long_grace), &workload("b", long_grace)]);
    world.exit("b", 1);
    world.faults.hanging_calls.push("pull");
    world.apply(&[&workload("c", |spec| spec.image = "image:2".to_owned())]);
    ignore_next_signals(&mut world, 1);
    world.drain();
    assert_eq!(world.call_count("cancel"), 1);
    let request = world.build_apply(&[&workload("d", |_| {})]);
    let uid = world.status_of("a").uid.clone();
    let requests = [
        request,
        Request::Action(WorkloadAction::Start, uid),
        Request::Quiesce(Millis(1)),
        Request::Resume,
    ];
    for request in requests {
        let response = world.send_request(request);
        assert!(matches!(response, Response::Rejected(Rejection::ShuttingDown(_))), "{response:?}");
    }
    world.scan_new_file_during_drain();
    world.advance(99_000);
    let unexpected_calls = world
        .engine
        .calls
        .iter()
        .filter(|call| !matches!(call.as_str(), "list" | "inspect" | "SIGTERM" | "cancel 1"));
    assert_eq!(unexpected_calls.count(), 0, "{:?}", world.engine.calls);
    assert!(world.status.conditions.contains(ConditionType::Draining));
    assert_eq!((world.finished_drains, world.store.durable.rows.len()), (0, 3));
    world.advance(1_000);
    assert_eq!(world.finished_drains, 1);
    world.engine.missing_images.clear();
    let mut world = world.restart_agent(BOOT);
    world.advance(60_000);
    assert_eq!(world.running_count(), 3);
}

impl World {
    /// Reports a new manifest file, which the agent must ignore while it stops all workloads for
    /// shutdown.
    fn scan_new_file_during_drain(&mut self) {
        self.scan_files(&[("x.yaml", super::directory::valid_file(&[&workload("x", |_| {})]))]);
    }
}

#[test]
fn drain_stops_container_once_in_flight_start_completes() {
    let mut world = World::new();
    world.faults.hanging_calls.push("start");
    world.apply(&[&workload("a", |_| {})]);
    world.drain();
    assert_eq!((world.running_count(), world.finished_drains), (1, 0));
    world.release_responses();
    assert_eq!((world.running_count(), world.finished_drains), (0, 1));
}

#[test]
fn interrupted_drain_recovers_without_counting_restarts() {
    for policy in POLICIES {
        let mut world = World::new();
        let build_manifest = |name, schedule| {
            workload(name, |spec| {
                spec.restart.policy = policy;
                spec.schedule = schedule;
            })
        };
        world.apply(&[&build_manifest("a", 1), &build_manifest("b", 2), &build_manifest("c", 3)]);
        world.advance(60_000);
        world.engine.ignores_sigterm.push("b");
        world.drain();
        assert_eq!(
            (world.running_count(), world.signals().len(), world.finished_drains),
            (2, 2, 0)
        );
        let (running_id, before) =
            (world.container_id("b"), world.stored_record("b").runs.restart_count);
        let mut world = world.restart_agent(BOOT);
        assert_eq!((world.running_count(), world.call_count("start")), (3, 1), "{policy:?}");
        assert_eq!(world.container_id("b"), running_id);
        world.advance(60_000);
        let counts = ["a", "b", "c"].map(|name| world.stored_record(name).runs.restart_count);
        assert_eq!((world.running_count(), counts), (3, [before; 3]));
    }
}

/// An agent persists a container stop and then crashes, possibly after sending the signal. The next
/// agent attributes a container exit 1 s later to that stop, but not an exit two minutes later.
#[test]
fn much_later_exit_is_not_attributed_to_crashed_agents_stop() {
    for (wait, state) in [(1_000, State::RunningOk), (120_000, State::SucceededOk)] {
        let mut world = World::new();
        world.apply(&[&workload_with_policy("job", RestartPolicy::Never)]);
        world.advance(60_000);
        ignore_next_signals(&mut world, 1);
        world.drain();
        assert!(world.stored_record("job").requests.stop.is_some());
        let mut world = world.restart_agent(BOOT);
        assert_eq!((world.state("job"), world.running_count()), (State::RunningOk, 1));
        world.advance(wait);
        assert_eq!(world.call_count("SIGKILL"), 0, "the running container should not be killed");
        world.exit("job", 0);
        world.advance(1_000);
        assert_eq!(world.state("job"), state, "{wait}");
    }
}

#[test]
fn pending_stop_and_removal_survive_drain() {
    let mut world = World::new();
    world.apply(&[&scheduled("a", 1, 100), &scheduled("b", 1, 100)]);
    ignore_next_signals(&mut world, 2);
    world.request_action("a", WorkloadAction::Stop);
    world.request_action("b", WorkloadAction::Remove);
    world.drain();
    world.advance(100_000);
    assert_eq!(
        (world.running_count(), world.finished_drains, world.call_count("remove")),
        (0, 1, 0)
    );
    assert_eq!(world.stored_record("b").desired, Desired::Deleted);
    let mut world = world.restart_agent(BOOT);
    world.advance(60_000);
    assert_eq!((world.state("a"), world.workload_statuses.len()), (State::StoppedOk, 1));
}

#[test]
fn drain_stops_nothing_while_quiesced() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {})]);
    world.quiesce(600_000);
    world.drain();
    world.shut_down_agent();
    assert_eq!((world.running_count(), world.finished_drains, world.signals().len()), (1, 1, 0));
}

#[test]
fn drain_without_workloads_finishes_immediately() {
    let mut world = World::new();
    world.drain();
    assert_eq!(world.finished_drains, 1);
}

#[test]
fn rollout_verification_resumes_after_drain() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {})]);
    world.advance(60_000);
    world.apply(&[&workload("a", |spec| spec.image = "image:2".to_owned())]);
    world.advance(10_000);
    world.drain();
    assert_eq!((world.running_count(), world.finished_drains), (0, 1));
    world.shut_down_agent();
    let mut world = world.restart_agent(BOOT);
    assert_eq!(
        (world.state("a"), world.status_of("a").rollout.failed_update.clone()),
        (State::RunningOk, None)
    );
    world.advance(60_000);
    assert_eq!((world.status_of("a").observed_generation, world.container_count()), (2, 1));
}

/// Builds a manifest with a health check and the given start order (`schedule`).
fn with_health_check(name: &str, schedule: u32) -> Arc<WorkloadManifest> {
    use crate::domain::spec::{Check, HealthCheck, Test};
    workload(name, |spec| {
        spec.schedule = schedule;
        spec.health_check = Some(HealthCheck::On(Check::new(Test::Shell("probe".to_owned()))));
    })
}

#[test]
fn becoming_unhealthy_during_drain_is_not_a_failure() {
    use crate::domain::runtime::Health;
    let mut world = World::new();
    world.apply(&[&with_health_check("a", 1), &scheduled("b", 2, 10)]);
    world.set_health("a", Health::Healthy);
    world.advance(60_000);
    world.engine.ignores_sigterm.push("b");
    world.drain();
    world.set_health("a", Health::Unhealthy);
    assert_eq!(world.signals(), ["SIGTERM"], "`a` should not be stopped before its turn");
    world.advance(10_000);
    assert_eq!((world.running_count(), world.finished_drains), (0, 1));
    world.shut_down_agent();
    let world = world.restart_agent(BOOT);
    let row = world.stored_record("a");
    assert_eq!((world.running_count(), row.runs.restart_count, row.backoff.exponent), (2, 0, 0));
}

#[test]
fn drain_stop_does_not_wait_for_start_slot() {
    let mut world = World::new();
    let update = |name: &str| workload(name, |spec| spec.image = "image:2".to_owned());
    world.apply(&[&workload("a", |_| {})]);
    world.advance(60_000);
    world.faults.hanging_calls.push("start");
    let names = ["s1", "s2", "s3", "s4"];
    world.apply(&names.map(|name| workload(name, |_| {})).each_ref());
    world.apply(&[&update("a")]);
    assert_eq!(
        world.running_count(),
        5,
        "the update should wait for a start slot before stopping `a`"
    );
    world.drain();
    assert_eq!(world.signals(), ["SIGTERM"]);
    world.release_responses();
    assert_eq!((world.running_count(), world.finished_drains), (0, 1));
}
