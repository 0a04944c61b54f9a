//! Regression tests for problems that users have reported with similar agents. Each test name
//! starts with the ID of a report in `tests/field_reports.md`.

use super::engine::{kill_engine, revive_engine};
use super::*;
use crate::domain::ids::SpecHash;
use crate::limits;

/// Makes the reconciler list all containers and compare them with the desired state.
fn trigger_full_compare(world: &mut World) {
    world.feed(world.stream_up_event());
}

/// Queues an engine event for a workload's container, without processing it yet.
fn queue_container_event(world: &mut World, id: &ContainerId, uid: &Uid, action: ContainerAction) {
    world.queue(Event::Container(ContainerEvent { id: id.clone(), uid: uid.clone(), action }));
}

/// A container is removed outside the agent, and the engine never finishes the removal.
#[test]
fn b05_container_stuck_in_removal_is_replaced_after_a_minute() {
    for (name, ran_ms) in [("old", 40_000), ("young", 1_000)] {
        let mut world = World::new();
        world.apply(&[&workload(name, |_| {}), &workload("other", |_| {})]);
        world.advance(ran_ms);
        let hanging = world.container_id(name);
        world.engine.unremovable.push(hanging.clone());
        let container = world.engine.find_mut(hanging.as_str());
        (container.state, container.exit_code) = (ContainerState::Removing, 137);
        trigger_full_compare(&mut world);
        assert_eq!(world.status_of(name).runtime_state, RuntimeState::Deleting);
        world.advance(limits::EXTERNAL_REMOVAL_TIMEOUT_MS - 1);
        assert_eq!((world.container_id(name), world.running_count()), (hanging.clone(), 1));
        world.advance(limits::RESTART_DELAY_MS + limits::TRANSITIONAL_STATE_POLL_INTERVAL_MS);
        assert_eq!((world.state(name), world.running_count()), (State::RunningOk, 2));
        assert_ne!(world.container_id(name), hanging);
        assert_eq!(world.status_of(name).failures.restart_count, 1);
        assert_eq!(world.status_of(name).failures.last_error, "exitCode=137 oomKilled=false");
        let errors: Vec<_> = world.entries.values().map(|entry| entry.error.as_str()).collect();
        assert!(errors.len() == 1 && errors[0].contains("device busy"), "{errors:?}");
        // The container that was stuck in the `removing` state is removed as soon as the engine
        // allows it.
        world.engine.unremovable.clear();
        world.advance(60_000);
        assert_eq!((world.running_count(), world.container_count()), (2, 2));
        assert_eq!(world.status_of(name).failures.restart_count, 1, "{name}");
    }
}

/// A container removal that was started outside the agent and is slow, but finishes within the
/// timeout, is not treated as stuck.
#[test]
fn b05_slow_external_removal_counts_as_vanished_container() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(40_000);
    let removing_id = world.container_id("web");
    world.engine.find_mut(removing_id.as_str()).state = ContainerState::Removing;
    trigger_full_compare(&mut world);
    world.advance(limits::EXTERNAL_REMOVAL_TIMEOUT_MS - 1_000);
    world.engine.model.containers.clear();
    world.advance(limits::TRANSITIONAL_STATE_POLL_INTERVAL_MS);
    assert_eq!(
        (world.state("web"), world.status_of("web").failures.restart_count),
        (State::RunningOk, 1)
    );
    assert_eq!(world.status_of("web").failures.last_error, "the container vanished");
}

#[test]
fn b10_restart_count_survives_engine_and_agent_restarts() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    for count in 1..=3 {
        world.exit("web", 1);
        world.advance(300_000);
        assert_eq!(world.status_of("web").failures.restart_count, count);
    }
    kill_engine(&mut world);
    world.advance(60_000);
    revive_engine(&mut world);
    assert_eq!(
        world.status_of("web").failures.restart_count,
        3,
        "an engine crash should not count as a restart"
    );
    let mut world = world.restart_agent(BOOT);
    world.exit("web", 1);
    world.advance(300_000);
    assert_eq!(
        (world.state("web"), world.status_of("web").failures.restart_count),
        (State::RunningOk, 4)
    );
}

/// With restart policy `always`, a workload is started again if its container exits, dies or
/// vanishes while the agent is down.
#[test]
fn b28_policy_always_starts_container_from_any_stopped_state() {
    let cases = [0, 1, 137, 143, 255].map(|code| (Some(ContainerState::Exited), code));
    for (phase, code) in cases.into_iter().chain([(Some(ContainerState::Dead), 1), (None, 0)]) {
        let mut world = World::new();
        world.apply(&[&workload("web", |_| {})]);
        world.advance(40_000);
        let name = world.engine.names().remove(0);
        match &phase {
            Some(phase) => {
                let container = world.engine.find_mut(&name);
                (container.state, container.exit_code) = (phase.clone(), code);
            }
            None => world.engine.model.containers.clear(),
        }
        let mut world = world.restart_agent(BOOT);
        world.advance(limits::RESTART_DELAY_MS);
        let actual = (world.state("web"), world.running_count(), world.container_count());
        assert_eq!(actual, (State::RunningOk, 1, 1), "{phase:?} {code}");
    }
    // The restarted agent also starts a container that was created but never started.
    let mut world = World::new();
    world.faults.hanging_calls.push("start");
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
    world.apply(&[&workload("web", |_| {})]);
    assert_eq!(world.engine.model.all().next().unwrap().state, ContainerState::Created);
    let world = world.restart_agent(BOOT);
    assert_eq!((world.state("web"), world.running_count()), (State::RunningOk, 1));
}

#[test]
fn b34_restart_count_survives_container_recreation() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    for count in 1..=6 {
        let id = world.container_id("web");
        if count % 2 == 0 {
            world.engine.model.containers.clear();
            trigger_full_compare(&mut world);
        } else {
            world.exit("web", 1);
        }
        world.advance(300_000);
        assert_eq!(world.status_of("web").failures.restart_count, count);
        assert_eq!(world.container_id("web") == id, count % 2 == 1);
    }
    assert_eq!(world.call_count("create"), 4);
}

/// One container exit produces `kill` and `die` events, in any order and repeatedly, and also shows
/// up in the container list. The agent must restart the container only once.
#[test]
fn b35_repeated_exit_events_cause_one_restart() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(31_000);
    let (id, uid) = (world.container_id("web"), world.status_of("web").uid.clone());
    let exit_action = ContainerAction::Died;
    for action in [ContainerAction::Changed, exit_action, ContainerAction::OutOfMemory, exit_action]
    {
        queue_container_event(&mut world, &id, &uid, action);
    }
    world.exit("web", 137);
    queue_container_event(&mut world, &id, &uid, exit_action);
    trigger_full_compare(&mut world);
    world.advance(60_000);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!((world.call_count("start"), world.status_of("web").failures.restart_count), (2, 1));
}

/// The device boots without any network access, so no registry can be reached.
#[test]
fn b59_offline_boot_starts_all_workloads_from_local_images() {
    let mut world = World::new();
    let with_pull_policy = |pull| move |spec: &mut Spec| spec.pull = pull;
    let all = [
        workload("missing", with_pull_policy(PullPolicy::Missing)),
        workload("always", with_pull_policy(PullPolicy::Always)),
        workload("never", with_pull_policy(PullPolicy::Never)),
    ];
    world.apply(&all.iter().collect::<Vec<_>>());
    world.advance(10_000);
    world.cut_power();
    world.engine.calls.clear();
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient; 9]);
    world.crash_and_restart();
    for name in ["missing", "always", "never"] {
        assert_eq!(world.state(name), State::RunningOk, "{name}");
    }
    assert_eq!(
        (world.now, world.call_count("pull")),
        (1_000, 0),
        "workloads should start immediately, without a pull"
    );
}

/// During an engine outage, the event stream thread tries to reconnect every 5 s and gets varying
/// errors. The outage must be logged only once.
#[test]
fn b94_day_long_engine_outage_is_logged_once() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(60_000);
    world.logs.clear();
    for n in 0..24 * 720 {
        let cause = ["refused", "no such file"][n % 2];
        let unreachable = EngineError::new(EngineErrorKind::Unreachable, "connect", "", cause);
        world.engine.is_unreachable = true;
        world.feed(Event::StreamDown(unreachable));
        world.advance(5_000);
    }
    assert_eq!(world.logs.len(), 1, "{:?}", &world.logs[..2.min(world.logs.len())]);
    revive_engine(&mut world);
    assert_eq!(world.logs.len(), 2, "{:?}", world.logs);
}

/// Another version of bargee may have computed a container's spec hash from different inputs, so
/// such a hash must not cause the container to be recreated.
#[test]
fn b115_containers_with_other_hash_version_are_kept_until_changed() {
    let mut world = World::new();
    let (web, db) = (workload("web", |_| {}), workload("db", |_| {}));
    world.apply(&[&web, &db]);
    world.advance(6_000);
    for hash in ["0-0123456789abcdef", "77-0123456789abcdef"].map(SpecHash::new) {
        for container in world.engine.all_mut() {
            container.labels_mut().spec_hash = hash.clone();
        }
        for row in world.store.durable.rows.values_mut() {
            row.current.as_mut().unwrap().spec_hash = hash.clone();
        }
        let before = world.engine.model.containers.clone();
        world.crash_and_restart();
        world.engine.calls.clear();
        world.advance(3_600_000);
        assert_eq!(world.call_count("list"), world.engine.calls.len(), "{:?}", world.engine.calls);
        assert_eq!(world.engine.model.containers, before);
        assert_eq!(world.apply(&[&web, &db]), [(1, Change::Unchanged), (1, Change::Unchanged)]);
        assert_eq!(world.engine.model.containers, before);
    }
    let db_before = world.container_id("db");
    let changed = workload("web", |spec| spec.user = Some("1".to_owned()));
    assert_eq!(world.apply(&[&changed, &db]), [(2, Change::Replaced), (1, Change::Unchanged)]);
    assert_eq!((world.state("web"), world.container_id("db")), (State::RunningOk, db_before));
}
