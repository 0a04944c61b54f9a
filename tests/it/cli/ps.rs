//! Tests of the `bargee ps` and `bargee inspect` commands.

use std::sync::Arc;

use crate::support::fake_backend::{downloading, modified, restarting};
use bargee::domain::ids::Source;
use bargee::domain::record::Desired;
use bargee::domain::runtime::Health;
use bargee::domain::status::{PullProgress, RuntimeState, State, StatusReason, WorkloadStatus};
use bargee::domain::time::{BootInstant, Millis};
use insta::assert_snapshot;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{
    DB, FakeBackend, JOB, NOW, TestServer, WEB, serve, stopped, view,
};

/// Starts a fake agent with three workloads: one running, one stopped, and one pulling its image.
fn agent() -> TestServer {
    let pulling = modified(stopped("shop", "job", JOB), |status| {
        status.state = State::PendingStarting;
        status.runtime_state = RuntimeState::Pulling;
        status.reason = downloading(1);
        status.pull.progress = Some(PullProgress { done_bytes: 1_536 << 10, total_bytes: 4 << 20 });
        status.pull.progress_at = Some(BootInstant(NOW.instant.0 - 25_000));
        status.desired = Desired::Running;
        status.failures.restart_count = 4;
    });
    serve(FakeBackend::new().with([view("shop", "web", WEB), stopped("shop", "db", DB), pulling]))
}

#[test]
fn hides_stopped_workloads_unless_all_is_given() {
    assert_snapshot!(Terminal::of(&agent()).transcript(&["ps", "ms ps -a"]));
}

#[test]
fn source_selects_the_workloads_of_one_source() {
    let assigned = modified(view("shop", "db", DB), |status| status.source = Source::Cluster);
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB), assigned]));
    let table = Terminal::of(&server).run("ps --source cluster").out;
    assert!(table.contains("shop/db") && !table.contains("shop/web"), "{table}");
}

#[test]
fn environment_values_from_an_iofog_controller_are_masked() {
    for source in [Source::Managed, Source::ControlPlane] {
        let workload = modified(view("shop", "web", WEB), |status| {
            let manifest = Arc::make_mut(&mut status.manifest);
            manifest.spec.env.insert("PW".to_owned(), "hunter2".to_owned());
            manifest.json = r#"{"spec":{"env":{"PW":"hunter2"}}}"#.into();
            status.source = source;
        });
        let server = serve(FakeBackend::new().with([workload]));
        let list = Terminal::of(&server).run(&format!("ps --source {} -o json", source.as_str()));
        assert_eq!(list.json()["items"][0]["manifest"]["spec"]["env"]["PW"], "***");
        let shown = Terminal::of(&server).run("inspect web -o yaml").out;
        assert!(shown.contains("PW") && !shown.contains("hunter2"), "{shown}");
    }
}

#[test]
fn mentions_hidden_workloads_when_the_list_is_empty() {
    let server = serve(FakeBackend::new().with([stopped("shop", "db", DB)]));
    assert_snapshot!(Terminal::of(&server).transcript(&["ps", "ps -o yaml"]));
}

#[test]
fn only_the_message_wraps_to_the_terminal() {
    let server = agent();
    let tables = [Some(125), Some(80), None]
        .map(|stdout_width| Terminal { stdout_width, ..Terminal::of(&server) }.run("ps").out);
    let [wide, narrow, piped] = tables;
    assert!(wide.lines().all(|line| line.len() <= 125), "{wide}");
    assert_eq!(narrow, piped);
    assert_snapshot!(wide);
}

#[test]
fn shows_health_and_the_next_attempt() {
    let healthy = WorkloadStatus { health: Some(Health::Healthy), ..view("shop", "web", WEB) };
    let unhealthy = WorkloadStatus {
        health: Some(Health::Unhealthy),
        reason: StatusReason::Running {
            unhealthy: Some("unhealthy: exitCode=1".into()),
            crash_looping: false,
        },
        ..view("shop", "db", DB)
    };
    let backing_off = WorkloadStatus {
        state: State::PendingStarting,
        reason: restarting(3),
        next_attempt: Some(NOW.instant + Millis::seconds(32)),
        ..view("shop", "job", JOB)
    };
    let server = serve(FakeBackend::new().with([healthy, unhealthy, backing_off]));
    assert_snapshot!(Terminal::of(&server).transcript(&["ps"]));
    assert_eq!(Terminal::of(&server).run("inspect db -o json").json()["health"], "unhealthy");
}

#[test]
fn json_output_lists_the_same_workloads() {
    let server = agent();
    for (command, expected) in
        [("ps -o json", &["web", "job"][..]), ("ps -a -o json", &["web", "db", "job"])]
    {
        let list = Terminal::of(&server).run(command).json();
        let names: Vec<_> =
            list["items"].as_array().unwrap().iter().map(|item| item["name"].clone()).collect();
        assert_eq!(names, expected);
    }
}

#[test]
fn control_characters_are_replaced() {
    let hostile = WorkloadStatus {
        reason: StatusReason::HostPathUnavailable("a\x1b[2Jb\nc".into()),
        ..view("shop", "web", WEB)
    };
    let output = Terminal::of(&serve(FakeBackend::new().with([hostile]))).run("ps");
    assert!(output.out.ends_with("a?[2Jb c\n"), "{}", output.out);
}

#[test]
fn inspect_keeps_the_field_order_and_formats_the_manifest() {
    assert_snapshot!(Terminal::of(&agent()).transcript(&["inspect db", "inspect db -o json"]));
}

#[test]
fn inspect_continues_after_an_unknown_name() {
    let output = Terminal::of(&agent()).run("inspect web unknown db -o json");
    assert_eq!((output.exit, output.json().as_array().unwrap().len()), (4, 2));
    assert!(output.err.contains("'unknown'"), "{}", output.err);
}
