//! Tests of `bargee exec` and its API route.

use bargee::domain::runtime::Output::{self, Err, Exited, Out};
use bargee::domain::runtime::{EngineError, EngineErrorKind, ExecCommand};
use crossbeam_channel::Sender;
use insta::assert_snapshot;

use crate::api::http::{Connection, post};
use crate::cli::terminal::{CommandOutput, Terminal};
use crate::support::fake_backend::{DB, FakeBackend, TestServer, WEB, serve, stopped, view};

const PATH: &str = "/v1/ms/web/exec/sessions";

/// Returns a fake agent, and a sender through which the test supplies the output of the next
/// `bargee exec` command.
fn agent() -> (TestServer, Sender<Result<Output, EngineError>>) {
    let server =
        serve(FakeBackend::new().with([view("shop", "web", WEB), stopped("shop", "db", DB)]));
    let (process, receiver) = crossbeam_channel::unbounded();
    server.fake.set(|state| state.streams.command = Some(receiver));
    (server, process)
}

#[test]
fn forwards_output_and_exit_code() {
    let (server, process) = agent();
    for item in [Out(b"a\n".to_vec()), Err(b"b\n".to_vec()), Out(b"c".to_vec()), Exited(3)] {
        process.send(Ok(item)).unwrap();
    }
    let output = Terminal::of(&server).run("exec web -- ls -l --color -o x /");
    assert_eq!(output, CommandOutput::new(3, "a\nc", "b\n"));
    let received = server.fake.set(|state| state.streams.commands.clone());
    let argv = ["ls", "-l", "--color", "-o", "x", "/"].map(str::to_owned);
    assert_eq!(received, [("c-web".to_owned(), ExecCommand::new(&argv))]);
}

#[test]
fn double_dash_is_optional() {
    let (server, process) = agent();
    process.send(Ok(Exited(0))).unwrap();
    assert_eq!(Terminal::of(&server).run("exec web ls -- -l").exit, 0);
    let received = server.fake.set(|state| state.streams.commands.remove(0).1.args);
    assert_eq!(received, ["ls", "--", "-l"]);
}

#[test]
fn fails_when_the_exit_code_is_unknown() {
    let (server, process) = agent();
    process.send(Ok(Out(b"a\n".to_vec()))).unwrap();
    let error = EngineError::new(
        EngineErrorKind::Unreachable,
        "run a command in",
        "c-web",
        "connection reset",
    );
    process.send(std::result::Result::Err(error)).unwrap();
    assert_snapshot!(Terminal::of(&server).transcript(&["exec web -- ls"]));
}

#[test]
fn session_ends_when_the_client_disconnects() {
    let (server, process) = agent();
    let mut client = Connection::open(&server.socket);
    client.request("POST", PATH, "", br#"{"command":["sleep","1000"]}"#);
    let head = client.head();
    let kind = "application/vnd.docker.multiplexed-stream";
    assert_eq!((head.status, head.header("Content-Type")), (200, Some(kind)));
    server.fake.set(|state| state.streams.command = None);
    drop(client);
    // Sending exec output fails once the API server has dropped the exec session.
    while process.send(Ok(Out(b"still here".to_vec()))).is_ok() {
        std::thread::yield_now();
    }
}

#[test]
fn session_ends_when_the_agent_stops() {
    let (mut server, _process) = agent();
    let mut client = Connection::open(&server.socket);
    client.request("POST", PATH, "", br#"{"command":["sleep","1000"]}"#);
    assert_eq!(client.head().status, 200);
    server.stop();
    let mut last = client.chunk();
    while !last.contains("error") {
        last = client.chunk();
    }
    assert!(last.ends_with(r#"{"error":"the agent is stopping"}"#), "{last}");
}

#[test]
fn invalid_requests_are_rejected() {
    let (server, _process) = agent();
    let reject = |path: &str, body: &str| {
        let response = post(&server.socket, path, "application/json", body.as_bytes());
        (response.status, response.message())
    };
    for (body, expected) in [
        ("", "the body must be"),
        (r#"{"command":[]}"#, "no program specified"),
        (r#"{"command":["ls"],"uid":0}"#, "unknown field `uid`"),
        (r#"{"command":["ls"],"workingDir":"etc"}"#, "must be an absolute path"),
        (r#"{"command":["ls"],"env":{"A=B":""}}"#, "must not be empty or contain '='"),
        (r#"{"command":["ls"],"stdin":true}"#, "stdin requires a connection upgrade"),
    ] {
        let (status, message) = reject(PATH, body);
        assert_eq!(status, 400, "{body}");
        assert!(message.contains(expected), "{message}");
    }
    let ls = r#"{"command":["ls"]}"#;
    let not_running = "failed to run command: shop/db is not running";
    assert_eq!(reject("/v1/ms/db/exec/sessions", ls), (409, not_running.to_owned()));
    assert_eq!(reject("/v1/ms/none/exec/sessions", ls).0, 404);
    server.fake.set(|state| state.streams.command = None);
    assert_eq!(reject(PATH, ls).0, 409, "the container has just exited");
    let output = Terminal::of(&server).run("exec db -- ls");
    assert_eq!((output.exit, output.err), (5, format!("error: {not_running}\n")));
}
