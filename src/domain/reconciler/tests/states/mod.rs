//! Checks that the tables in `docs/states.md` match the reconciler's behavior. Each row is
//! reproduced in a test world, and the generated table must equal the documented one.

use super::*;
use crate::domain::spec::CrashLoopPolicy;
pub(super) use situations::replace_engine as replace_engine_of;
use situations::*;

mod situations;

const STATES_DOC: &str = include_str!("../../../../../docs/states.md");

const ALL: &[RestartPolicy] =
    &[RestartPolicy::Always, RestartPolicy::OnFailure, RestartPolicy::Never];
const RESTARTS_ON_FAILURE: &[RestartPolicy] = &[RestartPolicy::Always, RestartPolicy::OnFailure];
const ALWAYS: &[RestartPolicy] = &[RestartPolicy::Always];
const STOPS_ON_SUCCESS: &[RestartPolicy] = &[RestartPolicy::OnFailure, RestartPolicy::Never];
const NEVER: &[RestartPolicy] = &[RestartPolicy::Never];

/// Asserts that `table` equals the table marked with `name` in `docs/states.md`.
fn assert_documented(name: &str, table: &str) {
    let begin = format!("<!-- table: {name} -->\n");
    let section =
        STATES_DOC.split_once(&begin).and_then(|(_, rest)| rest.split_once("<!-- end -->"));
    let (section, _) = section.expect("docs/states.md should contain the table's section");
    assert!(
        section.trim() == table.trim(),
        "table `{name}` in docs/states.md is out of date; if the code is right, replace it \
         with:\n\n{table}"
    );
}

/// One row of the documented state table: the restart policies it covers, a description of the
/// situation, and a function that reproduces it.
type Row = (&'static [RestartPolicy], &'static str, fn(RestartPolicy) -> World);

const RUNNING: &[Row] = &[
    (ALL, "accepted while the engine is unreachable", accepted_without_engine),
    (ALL, "not inspected since the agent started", not_yet_inspected),
    (ALL, "a mount source is missing", mount_missing),
    (ALL, "an external volume is missing", volume_missing),
    (ALL, "a secret is missing", secret_missing),
    (ALL, "a container outside bargee uses its data", data_in_use),
    (ALL, "a dependency is not met", waiting_for_dependency),
    (ALWAYS, "stopped while a dependency is updated", stopped_for_dependency_update),
    (ALL, "an old workload still has its name", waiting_for_old_workload),
    (ALL, "another workload still has its host port", waiting_for_host_port),
    (ALL, "another workload still has its GPU", waiting_for_gpu),
    (ALL, "its container belongs to another store", blocked_by_foreign_container),
    (ALL, "the engine was replaced", |p| on_lost_engine(p, false)),
    (ALL, "the engine was replaced; it has named volumes", |p| on_lost_engine(p, true)),
    (ALL, "the engine restart command is running", waiting_for_engine_restart),
    (ALL, "waiting for a pull slot", queued_pull),
    (ALL, "cleaning up after an interrupted pull", repairing),
    (ALL, "pulling the image", pulling),
    (ALL, "syncing the pulled image to disk", syncing),
    (ALL, "creating the container", |p| with_hanging_call(p, "create")),
    (ALL, "waiting for a start slot", queued_start),
    (ALL, "starting the container", |p| with_hanging_call(p, "start")),
    (ALL, "transient pull or create error", pull_failed),
    (ALL, "transient start error", |p| start_failed(p, EngineErrorKind::Transient, 1)),
    (ALL, "rejected as invalid up to four times", |p| {
        start_failed(p, EngineErrorKind::InvalidSpec, 4)
    }),
    (ALL, "rejected as invalid five times", |p| start_failed(p, EngineErrorKind::InvalidSpec, 5)),
    (ALL, "running `postStart` hooks", post_start_running),
    (ALL, "a `postStart` hook failed", post_start_failed),
    (ALL, "running `preStop` hooks", pre_stop_running),
    (ALL, "running", running),
    (ALL, "running, but a mount source was replaced", mount_replaced),
    (ALL, "preparing an update", |p| updating(p, "create")),
    (ALL, "an update waits for a dependent", update_blocked_by_dependent),
    (ALL, "an update waits for its window", waiting_for_window),
    (ALL, "an update waits for its release", waiting_for_release),
    (ALL, "stopping for a restart or update", |p| updating(p, "SIGTERM")),
    (ALL, "taking a snapshot", |p| updating_with_snapshot(p, "data Take")),
    (ALL, "restoring a snapshot", |p| updating_with_snapshot(p, "data Restore")),
    (ALL, "starting an update's new container", |p| updating(p, "start")),
    (ALL, "verifying an update", |p| updating(p, "")),
    (ALL, "an update with a volume is not healthy yet", migrating),
    (ALWAYS, "a failed update was kept and restarted", update_kept),
    (ALL, "an update failed with a transient error", |p| {
        update_failed(p, EngineErrorKind::Transient)
    }),
    (ALL, "an update was rejected as invalid", |p| update_failed(p, EngineErrorKind::InvalidSpec)),
    (ALL, "stopping an unhealthy update", |p| unhealthy(p, UnhealthyCase::RollingBack)),
    (RESTARTS_ON_FAILURE, "stopping an unhealthy container", |p| {
        unhealthy(p, UnhealthyCase::Stopping)
    }),
    (RESTARTS_ON_FAILURE, "stopped because it was unhealthy", |p| {
        unhealthy(p, UnhealthyCase::Exited)
    }),
    (ALL, "unhealthy, with `onUnhealthy: none`", |p| unhealthy(p, UnhealthyCase::ReportOnly)),
    (ALWAYS, "exited with 0", |p| exited(p, 0)),
    (STOPS_ON_SUCCESS, "exited with 0", |p| exited(p, 0)),
    (RESTARTS_ON_FAILURE, "exited with an error", |p| exited(p, 1)),
    (NEVER, "exited with an error", |p| exited(p, 1)),
    (STOPS_ON_SUCCESS, "a scheduled job has not run yet", |p| scheduled(p, None)),
    (STOPS_ON_SUCCESS, "a scheduled job has succeeded", |p| scheduled(p, Some(0))),
    (NEVER, "a scheduled job has failed", |p| scheduled(p, Some(1))),
    (RESTARTS_ON_FAILURE, "in a crash loop, with `stuck: retry`", |p| {
        crash_looping(p, CrashLoopPolicy::Retry)
    }),
    (RESTARTS_ON_FAILURE, "in a crash loop, with `stuck: hold`", |p| {
        crash_looping(p, CrashLoopPolicy::GiveUp)
    }),
    (RESTARTS_ON_FAILURE, "running again after a crash loop", |p| {
        restarted_often(p, CrashLoopPolicy::Retry)
    }),
    (RESTARTS_ON_FAILURE, "the container vanished", vanished),
    (NEVER, "the container vanished", vanished),
    (RESTARTS_ON_FAILURE, "reported as running, but the process is gone", process_lost),
    (NEVER, "reported as running, but the process is gone", process_lost),
    (ALL, "starting after an engine restart or a reboot", interrupted),
    (ALL, "the engine reports `stopping`", |p| in_container_state(p, ContainerState::Stopping)),
    (ALL, "the engine reports `removing`", |p| in_container_state(p, ContainerState::Removing)),
    (ALL, "the engine reports `restarting`", |p| in_container_state(p, ContainerState::Restarting)),
    (ALL, "the engine reports `paused`", |p| in_container_state(p, ContainerState::Paused)),
    (ALL, "the engine reports an unknown state", |p| {
        in_container_state(p, ContainerState::Unknown("hibernating".to_owned()))
    }),
];

const STOPPED: &[Row] = &[
    (ALL, "not inspected since the agent started", stopped_not_yet_inspected),
    (ALL, "running, but the engine is unreachable", stop_without_engine),
    (ALL, "a cascading stop waits for a dependent", stop_blocked_by_dependent),
    (ALL, "running after the stop signal", |p| ignoring_sigterm(p, WorkloadAction::Stop)),
    (ALL, "running after SIGKILL", |p| surviving_sigkill(p, WorkloadAction::Stop)),
    (ALL, "not running, or never created", stopped),
    (ALL, "the engine was replaced", stopped_on_lost_engine),
];

const DELETED: &[Row] = &[
    (ALL, "the removal waits for a dependent", removal_blocked_by_dependent),
    (ALL, "running after the stop signal", |p| ignoring_sigterm(p, WorkloadAction::Remove)),
    (ALL, "running after SIGKILL", |p| surviving_sigkill(p, WorkloadAction::Remove)),
    (ALL, "removing the container", |p| removal(p, true)),
    (ALL, "the engine failed to remove the container", |p| removal(p, false)),
];

#[test]
fn documented_state_table_matches_reconciler() {
    let mut table = "| desired | policy | situation | state | runtime state | `stateInfo` |\n\
                     |---|---|---|---|---|---|\n"
        .to_owned();
    for (desired, rows) in [("running", RUNNING), ("stopped", STOPPED), ("deleted", DELETED)] {
        for (policies, description, situation) in rows {
            let cells: Vec<String> =
                policies.iter().map(|p| format_status(&situation(*p))).collect();
            assert!(cells.iter().all(|other| *other == cells[0]), "{description}: {cells:?}");
            let policies = format_policies(policies);
            table.push_str(&format!("| {desired} | {policies} | {description} | {} |\n", cells[0]));
        }
    }
    assert_documented("states", &table);
}

#[test]
fn probe_output_is_marked_as_sensitive_in_every_situation() {
    let mut quoted = 0;
    for (policies, description, situation) in RUNNING.iter().chain(STOPPED).chain(DELETED) {
        let mut world = situation(policies[0]);
        // Check the status messages twice, 15 s apart, to also cover the states that follow the
        // initial one, such as a rollback.
        for _ in 0..2 {
            let statuses = world.workload_statuses.values().flat_map(|status| {
                let failed_update = status.rollout.failed_update.clone().unwrap_or_default().1;
                let (error, last_error) =
                    (status.failures.message.clone(), status.failures.last_error.clone());
                [status.reason.message(None), error, last_error, failed_update]
            });
            let events = world.transitions.iter().map(|transition| transition.message.clone());
            let tasks = world.tasks.values().map(|task| task.message.clone());
            for message in statuses.chain(events).chain(tasks) {
                assert!(!message.redacted().contains("bad"), "{description}: {message:?}");
                quoted += usize::from(message.full().contains("output=bad"));
            }
            world.advance(15_000);
        }
    }
    assert!(quoted > 20, "only {quoted} messages quote the probe");
}

fn format_policies(policies: &[RestartPolicy]) -> String {
    if policies.len() == ALL.len() {
        return "any".to_owned();
    }
    let policy_name = |policy: &RestartPolicy| match policy {
        RestartPolicy::Always => "always",
        RestartPolicy::OnFailure => "on-failure",
        RestartPolicy::Never => "never",
    };
    policies.iter().map(policy_name).collect::<Vec<_>>().join(", ")
}

fn format_state(state: State) -> String {
    let (state, substate) = state.parts();
    format!("{state}({substate})")
}

/// Formats the status of workload `w` as table cells. If two workloads have that name, uses the
/// newer one, which is not being removed.
fn format_status(world: &World) -> String {
    let statuses = world.workload_statuses.values().filter(|v| v.manifest.key.name.as_str() == "w");
    let status = statuses
        .max_by_key(|v| v.desired == super::super::Desired::Running)
        .expect("workload w should have a status");
    let info = insert_placeholders(status.reason.message(None).full());
    let info = match (info.is_empty(), info.contains('`')) {
        (true, _) => info,
        (false, true) => format!("`` {info} ``"),
        (false, false) => format!("`{info}`"),
    };
    format!("{} | {} | {info}", format_state(status.state), status.runtime_state)
}

/// Replaces the fake engine's error messages and the random container name suffix with the
/// placeholders used in the documentation.
fn insert_placeholders(info: &str) -> String {
    let fake_errors = [
        "pull x: Transient",
        "start x: Transient",
        "remove x: Transient",
        "create x: InvalidSpec",
        "create x: Transient",
    ];
    let info = info.replace("exitCode=1 output=bad", "CAUSE");
    let mut info =
        info.replace("x: HostPath", "PATH: CAUSE").replace("start x: InvalidSpec", "CAUSE");
    info = info.replace("volume x ", "volume NAME ").replace("DataInUse", "CAUSE");
    for error in fake_errors {
        info = info.replace(error, "CAUSE");
    }
    if let Some(at) = info.find("bargee-w-") {
        let suffix_start = at + "bargee-w-".len();
        info.replace_range(suffix_start..suffix_start + 8, "1a2b3c4d");
    }
    info
}

/// A row of the event table in `docs/states.md`: the description of an event and a function that
/// triggers it. The function returns false if the event cannot occur in the workload's current
/// state.
type EventCase = (&'static str, fn(&mut World) -> bool);

const SITUATIONS: &[fn() -> World] = &[
    || running(RestartPolicy::Always),
    || exited(RestartPolicy::Always, 1),
    || start_failed(RestartPolicy::Always, EngineErrorKind::InvalidSpec, 5),
    || crash_looping(RestartPolicy::Always, CrashLoopPolicy::GiveUp),
    || exited(RestartPolicy::OnFailure, 0),
    || stopped(RestartPolicy::Always),
];

const EVENT_CASES: &[EventCase] = &[
    ("the process exits with 1", |world| exit_if_running(world, 1)),
    ("the process exits with 0", |world| exit_if_running(world, 0)),
    ("the container is started outside bargee", start_externally),
    ("the container vanishes", |world| {
        vanish(world);
        true
    }),
    ("the backoff expires", |world| {
        let waits = world.status_of("w").next_attempt.is_some();
        world.advance(10_000);
        waits
    }),
    ("the engine becomes unreachable", |world| {
        lose_engine(world);
        true
    }),
    ("the engine returns with all containers stopped", |world| {
        lose_engine(world);
        restart_engine(world);
        true
    }),
    ("the device reboots", |world| {
        // Wait 5 s so that the observed state is persisted before the reboot.
        world.advance(5_000);
        let fresh = World::new();
        let mut old = std::mem::replace(world, fresh);
        for made in old.engine.all_mut().filter(|made| made.state == ContainerState::Running) {
            made.state = ContainerState::Exited;
            made.exit_code = 137;
        }
        old.now = 1_000;
        *world = old.restart_agent("boot-2");
        true
    }),
    ("a new image is deployed", |world| {
        world.apply(&[&workload("w", |spec| {
            spec.image = "image:2".to_owned();
            spec.restart.policy = world.status_of("w").manifest.spec.restart.policy;
        })]);
        true
    }),
    ("`start`", |world| trigger_action(world, WorkloadAction::Start)),
    ("`stop`", |world| trigger_action(world, WorkloadAction::Stop)),
    ("`restart`", |world| trigger_action(world, WorkloadAction::Restart)),
    ("`rebuild`", |world| trigger_action(world, WorkloadAction::Rebuild)),
    ("`rm`", |world| trigger_action(world, WorkloadAction::Remove)),
];

#[test]
fn documented_event_table_matches_reconciler() {
    let mut table = "| |".to_owned();
    for situation in SITUATIONS {
        let world = situation();
        let status = world.status_of("w");
        table.push_str(&format!(" {} {} |", format_state(status.state), status.runtime_state));
    }
    table.push_str(&format!("\n|---|{}\n", "---|".repeat(SITUATIONS.len())));
    for (name, trigger) in EVENT_CASES {
        table.push_str(&format!("| {name} |"));
        for situation in SITUATIONS {
            let mut world = situation();
            world.engine.calls.clear();
            let triggered = trigger(&mut world);
            let cell = if triggered { format_outcome(&world) } else { "-".to_owned() };
            table.push_str(&format!(" {cell} |"));
        }
        table.push('\n');
    }
    assert_documented("events", &table);
}

/// Formats the workload's resulting state and the engine calls other than list as a table cell.
fn format_outcome(world: &World) -> String {
    let state = match world.workload_statuses.values().next() {
        Some(status) => format_state(status.state),
        None => "gone".to_owned(),
    };
    let calls: Vec<&str> = world
        .engine
        .calls
        .iter()
        .map(|call| call.split(" image").next().unwrap_or(call))
        .filter(|call| *call != "list")
        .collect();
    if calls.is_empty() { state } else { format!("{state}: `{}`", calls.join(", ")) }
}

fn exit_if_running(world: &mut World, code: i32) -> bool {
    let is_running = world.running_count() == 1;
    if is_running {
        world.exit("w", code);
    }
    is_running
}

fn start_externally(world: &mut World) -> bool {
    let id = world.container_id("w");
    let now = world.now;
    let container = world.engine.find_mut(id.as_str());
    if container.state == ContainerState::Running {
        return false;
    }
    container.state = ContainerState::Running;
    container.started_at_ns = (now + 1) * 1_000_000;
    send_container_event(world, id, ContainerAction::Started);
    true
}

fn trigger_action(world: &mut World, action: WorkloadAction) -> bool {
    world.request_action("w", action);
    true
}
