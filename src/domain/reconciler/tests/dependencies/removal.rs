//! Tests that a workload is removed or stopped only after the workloads that depend on it.

use super::*;
use crate::domain::protocol::Rejection;
use crate::domain::reconciler::tests::world::initial_state;

use Condition::{Running, Succeeded};

fn web_and_db() -> World {
    let mut world = World::new();
    world.apply(&[&standalone("db"), &dependent("web", &[("db", Running)])]);
    world.advance(60_000);
    world
}

#[test]
fn removal_waits_for_dependents() {
    let mut world = web_and_db();
    let task = world.request_action("db", WorkloadAction::Remove);
    assert_eq!(world.state("db"), State::StoppingWaitingToStop);
    assert_eq!(world.status_of("db").waits.blocking_dependents.listed, [key("web")]);
    world.advance(600_000);
    assert_eq!((world.task_state(task), world.running_count()), (TaskState::Pending, 2));
    world.request_action("web", WorkloadAction::Remove);
    world.advance(60_000);
    assert_eq!((world.task_state(task), world.workload_statuses.len()), (TaskState::Done, 0));
    let removed: Vec<_> = world.transitions.iter().filter(|t| t.to == State::Removed).collect();
    assert_eq!(removed[0].key, "default/web");
}

/// Regression test: a kill request that had been superseded by a removal was sent anyway.
#[test]
fn blocked_removal_does_not_send_superseded_signal() {
    let mut world = web_and_db();
    world.feed(Event::StreamDown(EngineError::new(
        EngineErrorKind::Unreachable,
        "events",
        "",
        "cut",
    )));
    let kill = world.request_action("db", WorkloadAction::Kill("SIGKILL".to_owned()));
    world.request_action("db", WorkloadAction::Remove);
    world.feed(world.stream_up_event());
    world.advance(60_000);
    assert_eq!((world.task_state(kill), world.running_count()), (TaskState::Superseded, 2));
}

#[test]
fn removal_proceeds_when_dependent_stops_or_drops_dependency() {
    let cases: [fn(&mut World); 3] = [
        |world| {
            world.request_action("web", WorkloadAction::Stop);
        },
        |world| drop(world.apply(&[&standalone("web")])),
        |world| drop(world.apply(&[&dependent("web", &[("db", Succeeded)])])),
    ];
    for trigger in cases {
        let mut world = web_and_db();
        world.request_action("db", WorkloadAction::Remove);
        trigger(&mut world);
        world.advance(60_000);
        assert_eq!(world.workload_statuses.len(), 1);
        // A dependency can also be removed if its dependent stops needing it before the removal is
        // requested.
        let mut world = web_and_db();
        trigger(&mut world);
        world.request_action("db", WorkloadAction::Remove);
        world.advance(60_000);
        assert_eq!(world.workload_statuses.len(), 1);
    }
}

#[test]
fn restarting_dependent_blocks_removal_but_failed_one_does_not() {
    let mut world = World::new();
    let web = workload("web", |spec| {
        add_dependency(spec, "db", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    world.apply(&[&standalone("db"), &dependent("api", &[("db", Running)]), &web]);
    world.request_action("db", WorkloadAction::Remove);
    world.exit("api", 1);
    world.exit("web", 1);
    assert_eq!(world.state("api"), State::PendingStarting);
    assert_eq!(world.status_of("db").waits.blocking_dependents.listed, [key("api")]);
    world.request_action("api", WorkloadAction::Stop);
    world.advance(60_000);
    assert_eq!(world.workload_statuses.len(), 2);
}

#[test]
fn dependent_that_has_not_started_does_not_block_removal() {
    let mut world = World::new();
    world.apply(&[&standalone("db"), &dependent("web", &[("db", Running), ("other", Running)])]);
    world.request_action("db", WorkloadAction::Remove);
    world.advance(60_000);
    assert_eq!(world.workload_statuses.len(), 1);
}

#[test]
fn reapplying_manifest_cancels_blocked_removal() {
    let mut world = web_and_db();
    let task = world.request_action("db", WorkloadAction::Remove);
    let container = world.container_id("db");
    world.apply(&[&standalone("db")]);
    assert_eq!(
        (world.state("db"), world.task_state(task)),
        (State::RunningOk, TaskState::Superseded)
    );
    world.request_action("web", WorkloadAction::Remove);
    world.advance(60_000);
    assert_eq!((world.state("db"), world.container_id("db")), (State::RunningOk, container));
}

#[test]
fn forced_removal_ignores_dependents() {
    let mut world = web_and_db();
    let task = world.request_action("db", WorkloadAction::RemoveNow);
    world.advance(60_000);
    assert_eq!((world.task_state(task), world.state("web")), (TaskState::Done, State::RunningOk));
    // The user can also force a workload removal that is already waiting for dependent workloads.
    // The removal then no longer reports them as blocking.
    let mut world = web_and_db();
    world.request_action("db", WorkloadAction::Remove);
    world.engine.ignores_sigterm.push("db");
    world.request_action("db", WorkloadAction::RemoveNow);
    let status = world.status_of("db");
    assert_eq!(
        (status.state, &*status.waits.blocking_dependents.listed),
        (State::StoppingRequestedAtRuntime, &[][..])
    );
    world.advance(60_000);
    assert_eq!(world.workload_statuses.len(), 1);
}

/// Returns a test world with three running workloads: `c` depends on `b`, which depends on `a`.
fn chain() -> World {
    let mut world = World::new();
    world.apply(&[
        &standalone("a"),
        &dependent("b", &[("a", Running)]),
        &dependent("c", &[("b", Running)]),
    ]);
    world.advance(60_000);
    world.transitions.clear();
    world
}

/// Returns the names of the workloads in the order in which they entered `state`.
fn transition_order(world: &World, state: State) -> Vec<&str> {
    let changes = world.transitions.iter().filter(|t| t.to == state);
    changes.map(|t| t.key.strip_prefix("default/").unwrap()).collect()
}

#[test]
fn cascade_removes_or_stops_dependents_first() {
    let cascade = |world: &mut World, action: WorkloadAction| {
        let uid = world.status_of("a").uid.clone();
        match world.send_request(Request::Cascade(action, uid)) {
            Response::Accepted(task) => task,
            other => panic!("{other:?}"),
        }
    };
    let mut world = chain();
    let task = cascade(&mut world, WorkloadAction::Remove);
    world.advance(60_000);
    assert_eq!((world.task_state(task), world.workload_statuses.len()), (TaskState::Done, 0));
    assert_eq!(transition_order(&world, State::Removed), ["c", "b", "a"]);

    let mut world = chain();
    let task = cascade(&mut world, WorkloadAction::Stop);
    world.advance(60_000);
    assert_eq!((world.task_state(task), world.running_count()), (TaskState::Done, 0));
    assert_eq!(transition_order(&world, State::StoppedOk), ["c", "b", "a"]);
    // Unless the user requests a cascading stop, the agent stops a workload without waiting for the
    // workloads that depend on it.
    let mut world = chain();
    world.request_action("a", WorkloadAction::Stop);
    world.advance(60_000);
    assert_eq!((world.state("a"), world.running_count()), (State::StoppedOk, 2));
}

#[test]
fn cascade_skips_finished_jobs_and_lists_affected_workloads() {
    let mut world = World::new();
    let job = workload("job", |spec| {
        add_dependency(spec, "a", Running);
        spec.restart.policy = RestartPolicy::OnFailure;
    });
    world.apply(&[&standalone("a"), &dependent("b", &[("a", Running)]), &job]);
    world.advance(60_000);
    world.exit("job", 0);
    let uid = world.status_of("a").uid.clone();
    let Response::Accepted(task) = world.send_request(Request::Cascade(WorkloadAction::Stop, uid))
    else {
        panic!()
    };
    world.advance(60_000);
    assert_eq!(world.state("job"), State::SucceededOk);
    let tasks: Vec<_> = world.tasks.values().map(|task| (task.id, &*task.message)).collect();
    assert_eq!(
        tasks,
        [(task, "including dependents default/b")],
        "expected a single task for the cascade request"
    );
}

#[test]
fn drain_stops_dependents_first() {
    let mut world = World::new();
    // By the manifests' start order (`schedule`) alone, workload `x` would be stopped after `y`.
    // But `x` depends on `y`, so it must stop first.
    let first = workload("x", |spec| {
        add_dependency(spec, "y", Running);
        spec.schedule = 1;
    });
    let chain =
        [dependent("c", &[("b", Running)]), dependent("b", &[("a", Running)]), standalone("a")];
    world.apply(&[&first, &standalone("y"), &chain[0], &chain[1], &chain[2]]);
    world.advance(60_000);
    world.transitions.clear();
    world.drain();
    let stops = transition_order(&world, State::StoppingRequestedAtRuntime);
    let stop_index = |name| stops.iter().position(|stop| *stop == name);
    assert!(
        stop_index("x") < stop_index("y")
            && stop_index("c") < stop_index("b")
            && stop_index("b") < stop_index("a")
    );
    assert_eq!((stops.len(), world.running_count()), (5, 0));
}

#[test]
fn drain_order_includes_workloads_pending_removal() {
    let mut world = web_and_db();
    world.request_action("db", WorkloadAction::Remove);
    world.engine.ignores_sigterm.extend(["db", "web"]);
    world.drain();
    let sent = |world: &World| {
        world.engine.calls.iter().filter(|call| call.starts_with("SIGTERM")).count()
    };
    assert_eq!((sent(&world), world.state("web")), (1, State::StoppingRequestedAtRuntime));
    world.advance(60_000);
    assert_eq!((sent(&world), world.running_count()), (2, 0));
}

#[test]
fn canceled_removal_counts_against_memory_and_cpus() {
    let changes: [fn(&mut Spec); 2] = [
        |spec| {
            spec.resources.memory_reservation_bytes =
                Some(initial_state(BOOT, &Store::new()).capacity.memory_bytes)
        },
        |spec| (spec.resources.cpus_milli, spec.resources.cpu_bind) = (Some(40_000), true),
    ];
    for take_most_of_the_node in changes {
        let mut world = World::new();
        let db = workload("db", take_most_of_the_node);
        world.apply(&[&db, &dependent("web", &[("db", Condition::Running)])]);
        world.request_action("db", WorkloadAction::Remove);
        world.apply(&[&workload("other", take_most_of_the_node)]);
        let cancel_removal = world.build_apply(&[&db]);
        let response = world.send_request(cancel_removal);
        assert!(matches!(response, Response::Rejected(Rejection::Conflict(_))), "{response:?}");
    }
}
