//! Tests of the API and the CLI while the agent replays its journal of unfinished operations after
//! a restart.

use bargee::cli::Clock;
use bargee::domain::status::{ReplayProgress, TaskState};
use bargee::limits;
use serde_json::json;

use crate::api::http::{call, get, post};
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, TestServer, WEB, serve, view};

fn recovering() -> TestServer {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    server.fake.set(|state| state.status.recovering = Some(ReplayProgress { done: 3, total: 12 }));
    server
}

const MESSAGE: &str = "recovering 3 of 12: only the journal and status are available \
                       until the journal replay finishes";

#[test]
fn health_status_and_journal_are_served() {
    let server = recovering();
    for path in ["/health/live", "/v1/system/version", "/v1/journal"] {
        assert_eq!(get(&server.socket, path).status, 200, "{path}");
    }
    assert_eq!(get(&server.socket, "/v1/journal/7").code(), "NOT_FOUND");
    let ready = get(&server.socket, "/health/ready");
    assert_eq!(ready.status, 503);
    assert_eq!(ready.json(), json!({"ok": false, "reason": "recovering 3 of 12"}));
    let status = get(&server.socket, "/v1/system/status").json();
    assert_eq!((&status["recovering"], &status["ready"]), (&json!("3 of 12"), &json!(false)));
    let out = Terminal::of(&server).run("status").out;
    assert!(out.ends_with("\nrecovering    3 of 12\n"), "{out}");
}

#[test]
fn other_routes_are_rejected() {
    let server = recovering();
    let routes = [
        ("GET", "/v1/ms"),
        ("GET", "/v1/ms/web"),
        ("DELETE", "/v1/ms/web"),
        ("POST", "/v1/ms/web/stop"),
        ("GET", "/v1/ms/web/logs"),
        ("GET", "/v1/tasks/1"),
        ("GET", "/v1/events"),
        ("GET", "/v1/system/config"),
        ("POST", "/v1/system/adopt"),
        ("POST", "/v1/journal/replay"),
        ("POST", "/v1/journal/7/replay"),
        ("DELETE", "/v1/journal/7"),
    ];
    for (method, path) in routes {
        let response = call(&server.socket, method, path);
        assert_eq!((response.status, response.code().as_str()), (503, "UNAVAILABLE"), "{path}");
        assert_eq!(response.message(), MESSAGE);
        assert_eq!(response.header("Retry-After"), Some("1"), "{path}");
    }
    let apply =
        post(&server.socket, "/v1/deploy/microservices:apply", "application/yaml", b"kind: W");
    assert_eq!((apply.status, apply.message().as_str()), (503, MESSAGE));
    server.fake.set(|state| {
        assert!(state.applied.is_empty() && state.actions.is_empty() && state.requests.is_empty());
        state.status.recovering = None;
    });
    assert_eq!(get(&server.socket, "/v1/ms").status, 200);
}

#[test]
fn commands_wait_until_the_replay_ends() {
    for command in
        ["ps", "deploy -f -", "stop web db", "rm web", "logs web", "events", "adopt --all"]
    {
        let server = recovering();
        server.fake.set(|state| state.views.push(view("shop", "db", "x").into()));
        let terminal = Terminal::of(&server).on_sleep(|now| {
            let progress =
                if now < 5_000 { Some(ReplayProgress { done: 4, total: 12 }) } else { None };
            server.fake.set(|state| state.status.recovering = progress);
        });
        let output = terminal.run(command);
        let note = format!("{MESSAGE}; waiting up to 60s\n");
        assert_eq!((output.exit, output.err), (0, note), "{command}");
    }
}

#[test]
fn requests_of_one_command_share_the_timeout() {
    let server = recovering();
    let terminal = Terminal::of(&server);
    let output = terminal.run("stop web db");
    assert_eq!(output.exit, 1);
    let error = format!("error: {MESSAGE}\nhint: run `bargee journal ls` to see what is left\n");
    assert_eq!(output.err, format!("{MESSAGE}; waiting up to 60s\n{error}{error}"));
    assert_eq!(terminal.clock.now_ms(), limits::CLI_RECOVERING_MS);
}

#[test]
fn other_rejections_are_not_retried() {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let text = "the store is full".to_owned();
    let error = bargee::api::backend::BackendError::Unavailable(text);
    server.fake.set(|state| state.action_error = Some(error));
    let terminal = Terminal::of(&server).on_sleep(|_| panic!("waited"));
    let output = terminal.run("stop web");
    assert_eq!(output.exit, 1);
    assert!(output.err.starts_with("error: the store is full\n"), "{}", output.err);
}

#[test]
fn second_replay_gets_a_new_timeout() {
    let server = recovering();
    let states = [TaskState::Pending, TaskState::Done];
    server.fake.set(|state| state.tasks.insert(1, states.into()));
    let terminal = Terminal::of(&server).on_sleep(|now| {
        // Simulate a second agent restart while the CLI is polling for the result of `bargee stop`.
        let is_replaying = now < 50_000 || (50_001..100_000).contains(&now);
        let progress = is_replaying.then_some(ReplayProgress { done: 3, total: 12 });
        server.fake.set(|state| state.status.recovering = progress);
    });
    let output = terminal.run("stop web");
    assert_eq!((output.exit, output.out.as_str()), (0, "shop/web stopped\n"));
    assert_eq!(output.err, format!("{MESSAGE}; waiting up to 60s\n"), "printed only once");
}
