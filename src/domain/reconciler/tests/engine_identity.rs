//! Tests what happens when a different engine or data root replaces the known one, and when the
//! original returns.

use std::collections::BTreeMap;
use std::mem;

use super::engine::kill_engine;
use super::world::{Engine, initial_state};
use super::*;
use crate::domain::ids::{EngineId, EngineKind};
use crate::domain::protocol::{Effect, Rejection};
use crate::domain::reconciler::tests::world::DataRoot;
use crate::domain::reconciler::{InitialState, Reconciler};
use crate::domain::runtime::container::app_network_name;
use crate::domain::runtime::inventory::EngineObject;
use crate::domain::spec::Network;
use crate::domain::status::ConditionType;
use crate::limits;

const REPLACEMENT_WAIT_MS: u64 = limits::ENGINE_REPLACED_MS;

fn engine_id(name: &str) -> Option<EngineId> {
    Some(EngineId::new(name))
}

fn with_volume(spec: &mut Spec) {
    let source = MountSource::Volume("data".to_owned());
    spec.mounts.push(Mount::new(source, "/data"));
}

/// Returns a test world on engine `A` with four workloads: a service, a service with a named
/// volume, a finished job and a stopped service.
fn populated_world() -> World {
    let mut engine = Engine::default();
    engine.identity = engine_id("A");
    let mut world = World::unconnected(Store::new(), engine);
    world.feed(world.stream_up_event());
    let job = workload("job", |spec| spec.restart.policy = RestartPolicy::Never);
    let (web, db) = (workload("web", |_| {}), workload("db", with_volume));
    world.apply(&[&web, &db, &job, &workload("off", |_| {})]);
    world.exit("job", 0);
    world.request_action("off", WorkloadAction::Stop);
    world.advance(31_000);
    assert_eq!(world.store.durable.engine, engine_id("A"));
    world
}

/// Crashes the engine and replaces its data root while it is down. Returns the previous data root.
fn swap_data_root(world: &mut World, (containers, identity): DataRoot) -> DataRoot {
    kill_engine(world);
    replace_data_root(world, (containers, identity))
}

fn replace_data_root(world: &mut World, (containers, identity): DataRoot) -> DataRoot {
    world.engine.is_unreachable = false;
    let containers = mem::replace(&mut world.engine.model.containers, containers);
    (containers, mem::replace(&mut world.engine.identity, identity))
}

fn reconnect(world: &mut World) {
    world.feed(world.stream_up_event());
}

fn empty_data_root(name: &str) -> DataRoot {
    (BTreeMap::new(), engine_id(name))
}

fn replaced_condition(world: &World) -> Option<&str> {
    world.status.conditions.message(ConditionType::EngineReplaced)
}

fn confirm(world: &mut World) -> String {
    match world.send_request(Request::Confirm(None)) {
        Response::Done(text) => text,
        other => panic!("{other:?}"),
    }
}

#[test]
fn b65_containers_are_not_recreated_while_old_engine_may_return() {
    let mut world = populated_world();
    let before = world.store.durable.rows.clone();
    let original = swap_data_root(&mut world, empty_data_root("B"));
    let ids = ["web", "db", "job", "off"].map(|name| world.container_id(name));
    world.engine.calls.clear();
    reconnect(&mut world);
    let message = replaced_condition(&world).expect("the engine-replaced condition should be set");
    assert!(
        message.contains("now B, previously A") && message.contains("bargee confirm"),
        "{message}"
    );
    let lines = world.logs.iter().filter(|line| line.contains("now B, previously A"));
    assert_eq!(lines.count(), 1, "{:?}", world.logs);
    assert_eq!(
        world.status_of("job").state,
        State::SucceededOk,
        "a finished job should not wait for the old engine"
    );
    for (name, state) in [("web", State::PendingWaitingToStart), ("off", State::StoppedOk)] {
        let status = world.status_of(name);
        assert_reason!(status, StatusReason::EngineLost { .. });
        assert_eq!((status.state, status.container.pid), (state, 0), "{name}");
    }
    assert_eq!(
        world.status_of("web").next_attempt,
        Some(BootInstant(world.now + REPLACEMENT_WAIT_MS))
    );
    assert_eq!(world.status_of("db").next_attempt, None);
    assert_reason!(
        world.status_of("db"),
        StatusReason::EngineLost { ref volumes } if *volumes == ["data"]
    );
    world.advance(REPLACEMENT_WAIT_MS - 1);
    assert!(world.engine.calls.iter().all(|call| call == "list"), "{:?}", world.engine.calls);
    assert_eq!(ids, ["web", "db", "job", "off"].map(|name| world.container_id(name)));

    // The disk that holds the engine's original data root is mounted late, so the original
    // containers reappear.
    swap_data_root(&mut world, original);
    reconnect(&mut world);
    assert_eq!(replaced_condition(&world), None);
    assert_eq!(["web", "db"].map(|name| world.state(name)), [State::RunningOk; 2]);
    assert_eq!(world.state("job"), State::SucceededOk);
    assert_eq!(world.state("off"), State::StoppedOk);
    assert_eq!(ids, ["web", "db", "job", "off"].map(|name| world.container_id(name)));
    assert_eq!(
        (world.call_count("create"), world.call_count("remove"), world.call_count("start")),
        (0, 0, 2)
    );
    world.advance(31_000);
    for (uid, row) in &world.store.durable.rows {
        assert_eq!(row.runs.restart_count, before[uid].runs.restart_count);
        assert_eq!((row.errors.last.full(), &row.engine_lost_since), ("", &None));
    }
    assert_eq!(world.store.durable.engine, engine_id("A"));
}

#[test]
fn recreates_after_timeout_but_needs_confirmation_for_volumes() {
    let mut world = populated_world();
    swap_data_root(&mut world, empty_data_root("B"));
    reconnect(&mut world);
    world.advance(REPLACEMENT_WAIT_MS + 1);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.state("job"), State::SucceededOk, "a finished job should stay finished");
    assert_eq!(world.state("db"), State::PendingWaitingToStart);
    assert_eq!(
        (
            world.status_of("web").failures.restart_count,
            world.status_of("web").failures.last_error.full()
        ),
        (0, "")
    );
    assert_eq!(
        world.store.durable.engine,
        engine_id("A"),
        "the old ID should be kept while a workload waits for it"
    );
    let message =
        replaced_condition(&world).expect("the engine-replaced condition should be set").to_owned();
    assert!(message.contains("default/db") && !message.contains("default/web"), "{message}");
    world.advance(10 * REPLACEMENT_WAIT_MS);
    assert_eq!(world.state("db"), State::PendingWaitingToStart);

    let confirmation = confirm(&mut world);
    assert!(
        confirmation.contains("default/db") && !confirmation.contains("default/web"),
        "{confirmation}"
    );
    assert_eq!(world.state("db"), State::RunningOk);
    assert_eq!(replaced_condition(&world), None);
    assert_eq!(world.store.durable.engine, engine_id("B"));
    assert_eq!(world.running_count(), 2);
    assert!(confirm(&mut world).starts_with("nothing is waiting"));
    for name in ["db", "web"] {
        let status = world.status_of(name);
        assert_eq!(
            (status.failures.restart_count, status.failures.last_error.full()),
            (0, ""),
            "{name}"
        );
    }
}

#[test]
fn confirmation_accepts_new_engine_for_all_workloads() {
    let mut world = populated_world();
    swap_data_root(&mut world, empty_data_root("B"));
    reconnect(&mut world);
    // If the store cannot persist the user's confirmation of the engine replacement, the
    // confirmation has no effect.
    world.store.fails = true;
    assert!(matches!(
        world.send_request(Request::Confirm(None)),
        Response::Rejected(Rejection::Store(_))
    ));
    assert_eq!(world.state("db"), State::PendingWaitingToStart);
    world.store.fails = false;
    world.advance(10_000);
    confirm(&mut world);
    assert_eq!(["web", "db"].map(|name| world.state(name)), [State::RunningOk; 2]);
    assert_eq!(world.running_count(), 2);
    // If the engine switches to another data root and back before the agent reconnects, no
    // `EngineReplaced` condition is raised.
    let other = swap_data_root(&mut world, (BTreeMap::new(), engine_id("C")));
    swap_data_root(&mut world, other);
    reconnect(&mut world);
    assert_eq!(replaced_condition(&world), None);
}

#[test]
fn accepts_changes_and_starts_new_workloads_on_replaced_engine() {
    let mut world = populated_world();
    let original = swap_data_root(&mut world, empty_data_root("B"));
    reconnect(&mut world);
    world.apply(&[&workload("new", with_volume)]);
    assert_eq!(world.state("new"), State::RunningOk);
    // A workload that is updated to have no named volumes can be recreated on the replacement
    // engine without the user's confirmation.
    world.apply(&[&workload("db", |_| {})]);
    assert!(world.status_of("db").next_attempt.is_some());
    let uid = world.status_of("web").uid.clone();
    world.request_action("web", WorkloadAction::Remove);
    assert!(
        !world.store.durable.rows.contains_key(&uid),
        "a removal should not wait for the old engine"
    );
    let task = world.request_action("db", WorkloadAction::Kill("SIGHUP".to_owned()));
    assert_eq!(world.task_state(task), TaskState::Failed);

    // A restarted agent keeps waiting for the replaced engine to return, even though a workload
    // added since then has its container on the new engine.
    let mut world = world.restart_agent(BOOT);
    assert!(replaced_condition(&world).is_some());
    assert_eq!(world.state("new"), State::RunningOk);
    assert_eq!(world.state("db"), State::PendingWaitingToStart);
    assert_eq!(world.call_count("create"), 0);

    // When the original engine returns, workloads that were added in the meantime are created on
    // it.
    swap_data_root(&mut world, original);
    reconnect(&mut world);
    world.advance(31_000);
    assert_eq!(replaced_condition(&world), None);
    assert_eq!(["new", "db"].map(|name| world.state(name)), [State::RunningOk; 2]);
    world.advance(600_000);
    assert_eq!(
        world.running_count(),
        2,
        "the workload removed in the meantime should not run on the original engine"
    );
    assert_eq!(world.status_of("new").failures.restart_count, 0);
}

#[test]
fn replacement_wait_survives_agent_restart_and_resets_on_reboot() {
    let mut world = populated_world();
    swap_data_root(&mut world, empty_data_root("B"));
    reconnect(&mut world);
    world.advance(REPLACEMENT_WAIT_MS / 2);
    let mut world = world.restart_agent(BOOT);
    world.advance(REPLACEMENT_WAIT_MS / 2 - 1);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.advance(2);
    assert_eq!(world.state("web"), State::RunningOk);

    let mut world = self::populated_world();
    swap_data_root(&mut world, empty_data_root("B"));
    reconnect(&mut world);
    world.advance(REPLACEMENT_WAIT_MS / 2);
    let mut world = world.restart_agent("boot-2");
    world.advance(REPLACEMENT_WAIT_MS - 1);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.advance(2);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn replacement_wait_elapses_while_engine_is_unreachable() {
    let mut world = populated_world();
    swap_data_root(&mut world, empty_data_root("B"));
    reconnect(&mut world);
    let other = swap_data_root(&mut world, empty_data_root("B"));
    world.advance(2 * REPLACEMENT_WAIT_MS);
    assert_eq!(world.running_count(), 0);
    replace_data_root(&mut world, other);
    reconnect(&mut world);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn engine_with_known_containers_is_accepted_despite_new_id() {
    let mut world = populated_world();
    let (containers, _) = swap_data_root(&mut world, empty_data_root("B"));
    replace_data_root(&mut world, (containers, engine_id("A after an upgrade")));
    reconnect(&mut world);
    assert_eq!(replaced_condition(&world), None);
    assert_eq!(world.running_count(), 2);
    assert_eq!(world.store.durable.engine, engine_id("A after an upgrade"));
}

#[test]
fn losing_all_of_several_containers_counts_as_engine_replacement() {
    // An engine replacement must be detected even if the engine ID does not reveal it, because the
    // engine never reported an ID or the ID is unchanged.
    for identity in [None, engine_id("A")] {
        let mut world = populated_world();
        world.store.durable.engine.clone_from(&identity);
        world.engine.model.containers.clear();
        world.engine.identity = identity;
        let mut world = world.restart_agent(BOOT);
        assert!(replaced_condition(&world).is_some());
        world.advance(REPLACEMENT_WAIT_MS + 1);
        assert_eq!(world.running_count(), 1);
    }
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(31_000);
    world.engine.model.containers.clear();
    let world = world.restart_agent(BOOT);
    assert_eq!((replaced_condition(&world), world.running_count()), (None, 1));
}

/// Removes all containers while no agent runs, and returns whether the next agent holds them back.
fn is_held_after_removal(mut world: World) -> bool {
    world.engine.model.containers.clear();
    let world = world.restart_agent(BOOT);
    let is_held = replaced_condition(&world).is_some();
    assert_eq!(world.running_count(), if is_held { 0 } else { 2 });
    is_held
}

#[test]
fn id_from_the_data_root_proves_that_containers_were_only_removed() {
    for (id, is_held) in [("A", false), ("B", true)] {
        let mut world = populated_world();
        (world.engine.identity, world.engine.is_id_in_data_root) = (engine_id(id), true);
        assert_eq!(is_held_after_removal(world), is_held, "{id}");
    }
}

#[test]
fn original_data_root_ends_the_wait_even_without_its_containers() {
    let mut world = populated_world();
    world.engine.is_id_in_data_root = true;
    for (id, running) in [("B", 0), ("A", 2)] {
        swap_data_root(&mut world, empty_data_root(id));
        reconnect(&mut world);
        assert_eq!(world.running_count(), running, "{id}");
    }
    assert_eq!(replaced_condition(&world), None);
}

#[test]
fn strongest_kind_of_remaining_object_decides_whether_the_engine_is_the_same() {
    let application = DnsLabel::parse("default").unwrap();
    let network = app_network_name(&StoreId::new("0123456789abcdef"), &application);
    let all = [
        EngineObject::Volume(vec!["bargee-default.data".to_owned()]),
        EngineObject::Network(network),
        EngineObject::Image("sha256:1".to_owned()),
    ];
    let specs: [fn(&mut Spec); 3] = [with_volume, |_| {}, |spec| spec.network = Network::Host];
    for (strongest, spec) in specs.into_iter().enumerate() {
        for (objects, is_held) in
            [(&all[strongest..=strongest], false), (&all[strongest + 1..], true)]
        {
            let mut world = World::new();
            world.apply(&[&workload("a", spec), &workload("b", spec)]);
            world.advance(40_000);
            for row in world.store.durable.rows.values_mut() {
                row.current.as_mut().unwrap().image_id = Some("sha256:1".to_owned());
            }
            world.engine.objects = objects.to_vec();
            assert_eq!(is_held_after_removal(world), is_held, "{objects:?}");
        }
    }
}

#[test]
fn empty_list_after_a_failed_one_is_checked_by_an_inspect() {
    let mut world = populated_world();
    let transitions = world.transitions.len();
    world.fail_next(FaultPoint::List, &[EngineErrorKind::Transient]);
    world.engine.quirks.returns_empty_list = true;
    world.advance(limits::FULL_COMPARE_MS);
    assert_eq!((replaced_condition(&world), world.status.engine_up), (None, true));
    assert_eq!(world.transitions[transitions..], []);
}

#[test]
fn losing_some_containers_is_not_an_engine_replacement() {
    let mut world = populated_world();
    let lost = world.container_id("db");
    world.engine.take(lost.as_str());
    let world = world.restart_agent(BOOT);
    assert_eq!((replaced_condition(&world), world.running_count()), (None, 2));
}

#[test]
fn containers_removed_while_engine_is_up_are_recreated_immediately() {
    let mut world = populated_world();
    world.engine.model.containers.clear();
    // The engine's event stream drops briefly while the containers are removed, but the engine
    // stays reachable.
    world.feed(Event::StreamLost);
    world.feed(Event::StreamDown(EngineError::new(
        EngineErrorKind::Transient,
        "events",
        "",
        "ended",
    )));
    reconnect(&mut world);
    assert_eq!((replaced_condition(&world), world.running_count()), (None, 2));
}

#[test]
fn instant_engine_replacement_does_not_recreate_containers() {
    let mut world = populated_world();
    // The old engine emits an exit event as it shuts down, and the resulting inspect call reaches
    // the new engine.
    world.faults.hanging_calls.push("inspect");
    let id = world.container_id("web");
    let uid = world.status_of("web").uid.clone();
    let action = ContainerAction::Died;
    world.feed(Event::Container(ContainerEvent { id, uid, action }));
    world.feed(Event::StreamLost);
    replace_data_root(&mut world, empty_data_root("B"));
    let step = match world.in_flight.withheld_responses.remove(0) {
        Event::OperationDone(step, _) => step,
        other => panic!("{other:?}"),
    };
    world.faults.hanging_calls.clear();
    world.feed(Event::OperationDone(step, Ok(OperationResult::NotFound)));
    assert_eq!(world.call_count("create"), 4, "only the four initial creates should have happened");
    world.feed(Event::StreamDown(EngineError::new(
        EngineErrorKind::Transient,
        "events",
        "",
        "ended",
    )));
    assert!(replaced_condition(&world).is_some());
    reconnect(&mut world);
    world.advance(REPLACEMENT_WAIT_MS - 10_000);
    assert_eq!((world.call_count("create"), world.running_count()), (4, 0));
}

#[test]
fn original_engine_is_recognized_after_replacement_was_confirmed() {
    let mut world = populated_world();
    let original = swap_data_root(&mut world, empty_data_root("B"));
    reconnect(&mut world);
    confirm(&mut world);
    assert_eq!(world.running_count(), 2);
    swap_data_root(&mut world, original);
    reconnect(&mut world);
    world.advance(31_000);
    assert_eq!((replaced_condition(&world), world.running_count()), (None, 2));
    assert_eq!(world.status_of("web").failures.restart_count, 0);
    assert_eq!(world.store.durable.engine, engine_id("A"));
    assert!(world.live_duplicates.is_empty(), "{:?}", world.live_duplicates);
}

#[test]
fn failed_engine_id_write_is_retried_only_on_reconnect() {
    let mut engine = Engine::default();
    engine.identity = engine_id("A");
    let mut store = Store::new();
    store.fails = true;
    let mut world = World::unconnected(store, engine);
    reconnect(&mut world);
    world.advance(120_000);
    assert_eq!((world.store.commits, &world.store.durable.engine), (1, &None));
    world.store.fails = false;
    reconnect(&mut world);
    assert_eq!(world.store.durable.engine, engine_id("A"));
}

/// A nightly `docker system prune` removes the containers of finished jobs. A later engine or agent
/// restart must not mistake this for a replaced engine.
#[test]
fn pruned_containers_of_finished_jobs_do_not_imply_replacement() {
    let mut engine = Engine::default();
    engine.identity = engine_id("A");
    let mut world = World::unconnected(Store::new(), engine);
    reconnect(&mut world);
    let job = |name| {
        workload(name, |spec| {
            spec.restart.policy = RestartPolicy::Never;
            with_volume(spec);
        })
    };
    world.apply(&[&job("import"), &job("export")]);
    ["import", "export"].into_iter().for_each(|name| world.exit(name, 0));
    world.advance(61_000);
    world.engine.model.containers.clear();
    world.advance(61_000);
    kill_engine(&mut world);
    world.engine.is_unreachable = false;
    reconnect(&mut world);
    assert_eq!(replaced_condition(&world), None);
    let mut world = world.restart_agent(BOOT);
    assert_eq!(replaced_condition(&world), None);
    assert_eq!(["import", "export"].map(|name| world.state(name)), [State::SucceededOk; 2]);
    world.advance(61_000);
    // If a job's container was pruned and the user applies a changed manifest, the job starts
    // immediately.
    world.apply(&[&workload("import", |spec| {
        spec.restart.policy = RestartPolicy::Never;
        spec.image = "other:2".to_owned();
    })]);
    assert_eq!(world.state("import"), State::RunningOk);
}

/// The store has an ID for the engine, but the engine now fails to report one.
#[test]
fn single_missing_container_implies_replacement_without_engine_id() {
    let mut engine = Engine::default();
    engine.identity = engine_id("A");
    let mut world = World::unconnected(Store::new(), engine);
    reconnect(&mut world);
    world.apply(&[&workload("db", with_volume)]);
    world.advance(31_000);
    swap_data_root(&mut world, (BTreeMap::new(), None));
    reconnect(&mut world);
    assert!(replaced_condition(&world).is_some());
    world.advance(31_000);
    assert_eq!(world.running_count(), 0);
}

/// After the container engine is replaced, a workload may wait forever for the original engine to
/// return. When the agent stops all workloads at shutdown, it must skip such a workload, even if it
/// is first in the stop order.
#[test]
fn drain_skips_workloads_on_lost_engine() {
    let mut world = populated_world();
    swap_data_root(&mut world, empty_data_root("B"));
    reconnect(&mut world);
    let new = workload("new", |spec| spec.schedule = 1);
    world.apply(&[&new]);
    world.engine.calls.clear();
    world.feed(Event::Drain(None));
    assert_eq!((world.running_count(), world.finished_drains), (0, 1), "{:?}", world.engine.calls);
    let world = world.restart_agent(BOOT);
    assert!(replaced_condition(&world).is_some());
    assert_eq!(world.status_of("new").failures.restart_count, 0);
}

/// When the container engine is replaced, the agent must record in the store which workloads wait
/// for the old engine, and only then create containers on the new one. Otherwise, after a power
/// cut, the agent would find those containers and mistake the new engine for the original.
#[test]
fn engine_loss_is_persisted_before_creating_on_new_engine() {
    let mut world = populated_world();
    swap_data_root(&mut world, empty_data_root("B"));
    reconnect(&mut world);
    assert!(world.store.durable.rows.values().all(|row| row.engine_lost_since.is_some()));
}

/// The engine kind is persisted so that manifests can be validated against its capabilities while
/// it is unreachable.
#[test]
fn engine_kind_is_persisted() {
    let info = |name: &str| EngineInfo { name: name.to_owned(), ..EngineInfo::default() };
    let mut world = World::unconnected(Store::new(), Engine::default());
    assert_eq!(
        world.status.engine_kind,
        Some(EngineKind::Docker),
        "the kind should come from the configuration"
    );
    assert_eq!(world.store.durable.engine_name, None);
    for (name, known) in [
        ("docker", EngineKind::Docker),
        ("podman", EngineKind::Podman),
        ("something else", EngineKind::Podman),
    ] {
        world.feed(Event::StreamUp(info(name)));
        assert_eq!(world.status.engine_kind, Some(known));
        assert_eq!(world.store.durable.engine_name, Some(known));
    }
    // With `engine: auto`, the agent starts with the persisted engine kind.
    let stored = world.store.durable.engine_name;
    let start = InitialState { engine: None, ..initial_state("boot-1", &world.store) };
    let (_, effects) = Reconciler::new(start, world.clocks());
    let status = effects.iter().find_map(|effect| match effect {
        Effect::PublishStatus(status) => Some(status.engine_kind),
        _ => None,
    });
    assert_eq!(status, Some(stored));
}

#[test]
fn workload_with_anonymous_volume_is_not_recreated_without_confirmation() {
    let mut world = populated_world();
    let id = world.container_id("web");
    world.engine.find_mut(id.as_str()).anonymous_volumes = vec!["/data".into()];
    world.request_action("web", WorkloadAction::Restart);
    swap_data_root(&mut world, empty_data_root("B"));
    reconnect(&mut world);
    world.advance(2 * REPLACEMENT_WAIT_MS);
    let reason = StatusReason::EngineLost { volumes: vec!["/data".into()] };
    assert_eq!(world.status_of("web").reason, reason);
}
