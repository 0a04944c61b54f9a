//! Tests of the commands `bargee start`, `stop`, `restart`, `rebuild`, `kill` and `rm`.

use bargee::api::backend::BackendError;
use bargee::cli::Clock;
use bargee::domain::protocol::{Rejection, WorkloadAction};
use bargee::domain::status::{StatusReason, TaskState, WorkloadStatus};
use insta::assert_snapshot;

use crate::cli::terminal::{CommandOutput, Terminal};
use crate::support::fake_backend::{DB, FakeBackend, TestServer, WEB, serve, stopped, view};

/// Starts a fake agent with two workloads. When the CLI polls the task for its first action, it
/// gets each of `states` in turn.
fn agent(states: &[TaskState], message: &str) -> TestServer {
    let web = WorkloadStatus { reason: StatusReason::StopRequested, ..view("shop", "web", WEB) };
    let server = serve(FakeBackend::new().with([web, stopped("shop", "db", DB)]));
    server.fake.set(|state| {
        state.tasks.insert(1, states.iter().copied().collect());
        state.task_message = message.into();
    });
    server
}

fn received_actions(server: &TestServer) -> Vec<WorkloadAction> {
    server.fake.set(|state| state.actions.iter().map(|(_, action)| action.clone()).collect())
}

#[test]
fn each_action_waits_for_its_task() {
    let server = agent(&[TaskState::Pending, TaskState::Running, TaskState::Done], "");
    assert_snapshot!(Terminal::of(&server).transcript(&[
        "stop web",
        "start shop/db",
        "restart shop.web",
        "kill web --signal HUP",
        "ms rm 11111111",
    ]));
    let kill = WorkloadAction::Kill("SIGHUP".into());
    let expected = [
        WorkloadAction::Stop,
        WorkloadAction::Start,
        WorkloadAction::Restart,
        kill,
        WorkloadAction::Remove,
    ];
    assert_eq!(received_actions(&server), expected);
}

#[test]
fn json_output_lists_the_tasks() {
    let tasks = Terminal::of(&agent(&[TaskState::Done], "")).run("stop web -o json").json();
    assert_eq!(tasks["items"][0]["state"], "done");
    assert_eq!(tasks["items"][0]["key"], "shop/web");
}

#[test]
fn no_wait_prints_the_task_id() {
    let server = agent(&[TaskState::Pending], "");
    let commands = ["stop web --no-wait", "start db --no-wait -o yaml"];
    assert_snapshot!(Terminal::of(&server).transcript(&commands));
}

#[test]
fn continues_after_errors_and_exits_with_the_first() {
    let server = agent(&[TaskState::Failed], "the disk is slow");
    assert_snapshot!(Terminal::of(&server).transcript(&["stop unknown web db"]));
}

#[test]
fn superseded_task_is_a_conflict() {
    let output = Terminal::of(&agent(&[TaskState::Superseded], "a later start")).run("stop web");
    let error = "error: shop/web: stop was superseded by a later start\n";
    assert_eq!(output, CommandOutput::new(5, "", error));
}

#[test]
fn slow_task_is_reported_once_and_times_out() {
    assert_snapshot!(Terminal::of(&agent(&[TaskState::Running], "")).transcript(&["rm web"]));
}

#[test]
fn slow_task_can_still_succeed() {
    let server = agent(&[TaskState::Pending], "");
    let terminal = Terminal::of(&server).on_sleep(|now| {
        if now > 20_000 {
            server.fake.set(|state| state.tasks.insert(1, [TaskState::Done].into()));
        }
    });
    let note = "shop/web: stop in progress: Terminating\n";
    assert_eq!(terminal.run("stop web"), CommandOutput::new(0, "shop/web stopped\n", note));
}

#[test]
fn does_not_wait_for_an_unreachable_engine() {
    let server = agent(&[TaskState::Pending], "");
    server.fake.set(|state| {
        state.status.engine_up = false;
        state.status.engine_error = "connection refused".into();
    });
    assert_snapshot!(Terminal::of(&server).transcript(&["stop web"]));
}

#[test]
fn message_of_a_successful_task_goes_to_stderr() {
    let output =
        Terminal::of(&agent(&[TaskState::Done], "used the local image")).run("rebuild web");
    let note = "shop/web: ready\nshop/web: used the local image\n";
    assert_eq!(output, CommandOutput::new(0, "shop/web rebuilt\n", note));
}

#[test]
fn duplicate_names_are_submitted_once() {
    let server = agent(&[TaskState::Done], "");
    let output = Terminal::of(&server).run("start web db web");
    assert_eq!(output, CommandOutput::new(0, "shop/web started\nshop/db started\n", ""));
    assert_eq!(received_actions(&server).len(), 2);
}

#[test]
fn fails_if_the_agent_forgets_the_task() {
    let server = agent(&[TaskState::Running], "");
    let terminal = Terminal::of(&server).on_sleep(|_| server.fake.set(|state| state.tasks.clear()));
    let output = terminal.run("stop web");
    assert_eq!(output.exit, 1);
    assert!(output.err.starts_with("error: web: the result is unknown: "), "{}", output.err);
}

#[test]
fn ambiguous_name_is_a_conflict() {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB), view("lab", "web", DB)]));
    assert_snapshot!(Terminal::of(&server).transcript(&["stop web"]));
}

#[test]
fn rejections_map_to_exit_codes() {
    let server = agent(&[TaskState::Done], "");
    let reason = || "some reason".to_owned();
    for (error, exit) in [
        (BackendError::Rejected(Rejection::Conflict(reason())), 5),
        (BackendError::Rejected(Rejection::Busy(reason())), 1),
        (BackendError::Rejected(Rejection::ShuttingDown(reason())), 1),
        (BackendError::Unavailable(reason()), 1),
        (BackendError::Timeout, 1),
    ] {
        server.fake.set(|state| state.action_error = Some(error.clone()));
        let output = Terminal::of(&server).run("stop web");
        assert_eq!(output.exit, exit, "{error:?}");
        let has_reason = output.err.starts_with("error: some reason\n");
        assert!(has_reason || matches!(error, BackendError::Timeout), "{}", output.err);
    }
}

#[test]
fn retries_while_the_task_queue_is_full() {
    let server = agent(&[TaskState::Done], "");
    let busy = BackendError::Rejected(Rejection::Busy("too many tasks".to_owned()));
    server.fake.set(|state| state.action_error = Some(busy));
    let terminal = Terminal::of(&server).on_sleep(|now| {
        server.fake.set(|state| state.action_error.take_if(|_| now >= 3_000));
    });
    let output = terminal.run("stop shop/web shop/db");
    assert_eq!(output, CommandOutput::new(0, "shop/web stopped\nshop/db stopped\n", ""));
    assert_eq!(terminal.clock.now_ms(), 3_000);
}

#[test]
fn does_not_retry_a_busy_agent_whose_engine_is_unreachable() {
    let server = agent(&[TaskState::Done], "");
    let busy = BackendError::Rejected(Rejection::Busy("a signal is already pending".to_owned()));
    server.fake.set(|state| {
        state.action_error = Some(busy);
        state.status.engine_up = false;
        state.status.engine_error = "connection refused".into();
    });
    assert_snapshot!(Terminal::of(&server).transcript(&["kill web"]));
}

#[test]
fn rm_volumes_reaches_the_agent() {
    let server = agent(&[TaskState::Done], "");
    for command in ["rm db --volumes", "rm db --volumes --force"] {
        assert_eq!(Terminal::of(&server).run(command).exit, 0, "{command}");
    }
    let expected = [false, true].map(|force| WorkloadAction::RemoveWithVolumes { force });
    assert_eq!(received_actions(&server), expected);
}

#[test]
fn cascade_and_force_reach_the_agent() {
    let server = agent(&[TaskState::Done], "");
    for command in ["rm db --cascade", "rm db -f", "rm --force --cascade db", "stop --cascade db"] {
        assert_eq!(Terminal::of(&server).run(command).exit, 0, "{command}");
    }
    let actions = received_actions(&server);
    assert_eq!(
        actions,
        [
            WorkloadAction::Remove,
            WorkloadAction::RemoveNow,
            WorkloadAction::RemoveNow,
            WorkloadAction::Stop
        ]
    );
    let cascades = server.fake.set(|state| state.cascades.clone());
    assert_eq!(cascades, [WorkloadAction::Remove, WorkloadAction::RemoveNow, WorkloadAction::Stop]);
}
