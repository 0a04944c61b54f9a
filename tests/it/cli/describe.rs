//! Tests of the `bargee describe` and `bargee stats` commands.

use std::sync::Arc;

use bargee::domain::runtime::Health;
use bargee::domain::status::State;
use insta::assert_snapshot;
use serde_json::json;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{
    DB, FakeBackend, JOB, TestServer, WEB, crashed, modified, rolled_back, serve, stopped,
    transition, view,
};

/// Starts a fake agent with a rolled-back workload, a crashed one and a stopped one.
fn agent() -> TestServer {
    let manifest = json!({"spec": {
        "image": "nginx:1.28",
        "command": ["--password", "hunter2"],
        "env": {"PASSWORD": "hunter2", "TOKEN": {"file": "/token"}},
        "volumes": [
            "/srv:/www:ro",
            {"source": "data", "target": "/data", "driverOptions": {"o": "password=hunter2"}},
        ],
        "restart": {"policy": "always"},
    }});
    let web = modified(rolled_back(view("shop", "web", WEB)), |status| {
        Arc::make_mut(&mut status.manifest).json = manifest.to_string().into();
        status.health = Some(Health::Healthy);
        status.container.limits.cpus_milli = Some(500);
        status.container.limits.memory_bytes = Some(12 << 20);
    });
    let others = [crashed(view("shop", "db", DB), 7), stopped("shop", "job", JOB)];
    serve(FakeBackend::new().with([web]).with(others))
}

#[test]
fn describe_explains_each_workload_without_secrets() {
    let server = agent();
    server.fake.set(|state| {
        state.transitions = vec![
            transition(None, State::PendingStarting, ""),
            transition(Some(State::PendingStarting), State::RunningOk, ""),
        ];
    });
    let transcript = Terminal::of(&server).transcript(&["describe web unknown db job"]);
    assert!(!transcript.contains("hunter2"), "{transcript}");
    assert_snapshot!(transcript);
}

#[test]
fn stats_prints_one_snapshot_in_a_pipe() {
    assert_snapshot!(Terminal::of(&agent()).transcript(&[
        "stats",
        "stats job web",
        "stats -o json"
    ]));
}

#[test]
fn stats_redraws_a_terminal_only_after_a_change() {
    let server = agent();
    let env = vec![("TERM".into(), "xterm".into())];
    let terminal = Terminal { stdout_width: Some(80), env, ..Terminal::of(&server) };
    let terminal = terminal.on_sleep(|now_ms| {
        server.fake.set(|state| match now_ms / bargee::limits::STATS_REFRESH_MS {
            1 => {}
            2 => state.views = vec![Arc::new(stopped("shop", "web", WEB))],
            _ => state.views.clear(),
        });
    });
    assert!(!terminal.run("stats --no-stream").out.contains('\x1b'));
    let output = terminal.run("stats web");
    assert_eq!((output.exit, output.out.matches("\x1b[H").count()), (4, 2), "{output:?}");
}
