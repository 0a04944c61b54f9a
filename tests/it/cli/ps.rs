//! Tests of the `bargee ps` and `bargee inspect` commands.

use std::sync::Arc;

use bargee::domain::ids::Source;
use bargee::domain::record::Desired;
use bargee::domain::runtime::Health;
use bargee::domain::status::{
    Blocker, PullPace, PullProgress, RuntimeState, State, StatusReason, WorkloadStatus,
};
use bargee::domain::time::{BootInstant, Millis};
use bargee::limits;
use insta::assert_snapshot;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{
    DB, FakeBackend, JOB, NOW, TestServer, WEB, crashed, downloading, modified, restarting,
    rolled_back, serve, stopped, transition, view,
};

/// Starts a fake agent with three workloads: one running, one stopped, and one pulling its image.
fn agent() -> TestServer {
    let pulling = modified(stopped("shop", "job", JOB), |status| {
        status.state = State::PendingStarting;
        status.runtime_state = RuntimeState::Pulling;
        status.reason = downloading(1);
        status.pull.progress = Some(PullProgress { done_bytes: 1_536 << 10, total_bytes: 4 << 20 });
        let progress_at = BootInstant(NOW.instant.0 - 25_000);
        status.pull.pace = Some(PullPace { progress_at, bytes_per_second: 1_024 });
        status.desired = Desired::Running;
        status.failures.restart_count = 4;
    });
    serve(FakeBackend::new().with([view("shop", "web", WEB), stopped("shop", "db", DB), pulling]))
}

#[test]
fn lists_all_workloads() {
    let server = agent();
    let terminal = Terminal::of(&server);
    assert_snapshot!(terminal.transcript(&["ps", "ps -q", "ps -q -o json"]));
    for command in ["ms ps -a", "ls"] {
        assert_eq!(terminal.run(command), terminal.run("ps"));
    }
}

#[test]
fn application_selects_its_workloads() {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB), view("lab", "db", DB)]));
    assert_eq!(Terminal::of(&server).run("ps -q --application lab").out, "lab/db\n");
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
fn fits_the_terminal_and_still_says_why_workloads_fail() {
    let image = Some("registry.example.com/platform/team/database:16.4".to_owned());
    let db = modified(crashed(view("shop", "db", DB), 1), |status| status.container.image = image);
    let job = stopped("shop", "job", JOB);
    let server = serve(FakeBackend::new().with([rolled_back(view("shop", "web", WEB)), db, job]));
    let run =
        |stdout_width, command| Terminal { stdout_width, ..Terminal::of(&server) }.run(command);
    let outputs = [40, 80, 140].map(|width| {
        let output = run(Some(width), "ps").out;
        let mut table = output.lines().take(4);
        assert!(table.all(|line| line.chars().count() <= width.into()), "{output}");
        output
    });
    assert_snapshot!(outputs.join("\n"));
    assert_eq!(run(Some(80), "ps --wide"), run(None, "ps"));
}

#[test]
fn color_needs_a_terminal_that_supports_it() {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    for (is_terminal, variables, is_colored) in [
        (true, &[("TERM", "xterm")][..], true),
        (false, &[("TERM", "xterm")], false),
        (true, &[("TERM", "dumb")], false),
        (true, &[("TERM", "xterm"), ("NO_COLOR", "1")], false),
    ] {
        let terminal = Terminal {
            stdout_width: is_terminal.then_some(80),
            stderr_is_terminal: is_terminal,
            env: variables.iter().map(|&(name, value)| (name.into(), value.into())).collect(),
            ..Terminal::of(&server)
        };
        assert_eq!(terminal.run("ps").out.contains("\x1b[32mRunning\x1b[0m"), is_colored);
        for command in ["stats unknown", "inspect unknown", "ps --unknown"] {
            let error = terminal.run(command).err;
            assert_eq!(error.starts_with("\x1b[31merror:\x1b[0m "), is_colored, "{error}");
        }
    }
}

#[test]
fn watch_prints_the_table_again_only_after_a_change() {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let event = || transition(None, State::PendingInitial, "");
    server.fake.set(|state| state.transitions.push(event()));
    // `ps --watch` sleeps once after each event, so this hook runs once per event. The first and
    // third events do not change the table.
    let terminal = Terminal::of(&server).on_sleep(|now_ms| {
        server.fake.set(|state| {
            match now_ms / limits::WATCH_SETTLE_MS {
                2 => state.views = vec![Arc::new(stopped("shop", "web", WEB))],
                3 => state.stopping = true,
                _ => {}
            }
            state.transitions.push(event());
        });
    });
    let output = terminal.run("ps --watch");
    assert_eq!(output.exit, 1);
    assert_snapshot!(output.out);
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
fn running_workload_is_unknown_while_the_engine_is_unreachable() {
    let server = agent();
    server.fake.set(|state| {
        state.status.engine_up = false;
        state.status.engine_error = "no socket".into();
        state.status.unreachable_since = Some(BootInstant(NOW.instant.0 - 32_000));
    });
    assert_snapshot!(Terminal::of(&server).transcript(&["ps"]));
}

#[test]
fn json_output_lists_the_same_workloads() {
    let server = agent();
    let list = Terminal::of(&server).run("ps -o json").json();
    let names: Vec<_> =
        list["items"].as_array().unwrap().iter().map(|item| &item["name"]).collect();
    assert_eq!(names, ["web", "db", "job"]);
}

#[test]
fn control_characters_are_replaced() {
    let hostile = WorkloadStatus {
        reason: StatusReason::Blocked(Blocker::HostPath("a\x1b[2Jb\nc".into())),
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
