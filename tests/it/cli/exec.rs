//! Commands in containers: the route, and `bargee exec`.

use bargee::domain::runtime::error::{EngineError, EngineErrorKind};
use bargee::domain::runtime::streams::Output::{self, Err, Exited, Out};
use crossbeam_channel::Sender;

use crate::api::http::{Connection, post};
use crate::cli::terminal::{Ran, Terminal};
use crate::support::fake_backend::{DB, FakeBackend, TestServer, WEB, serve, stopped, view};

const PATH: &str = "/v1/ms/web/exec/sessions";

/// A served fake, and the end through which its next command is told what it does.
fn with_command() -> (TestServer, Sender<Result<Output, EngineError>>) {
    let served =
        serve(FakeBackend::new().with([view("shop", "web", WEB), stopped("shop", "db", DB)]));
    let (command, does) = crossbeam_channel::unbounded();
    served.fake.set(|inner| inner.command = Some(does));
    (served, command)
}

#[test]
fn a_command_has_its_outputs_and_its_exit_code() {
    let (served, command) = with_command();
    for does in [Out(b"a\n".to_vec()), Err(b"b\n".to_vec()), Out(b"c".to_vec()), Exited(3)] {
        command.send(Ok(does)).unwrap();
    }
    let ran = Terminal::of(&served).run("exec web -- ls -l --color -o x /");
    assert_eq!(ran, Ran { exit: 3, out: "a\nc".into(), err: "b\n".into() });
    let asked = served.fake.set(|inner| inner.commands.clone());
    let words = ["ls", "-l", "--color", "-o", "x", "/"].map(str::to_owned);
    assert_eq!(asked, [("c-web".to_owned(), words.to_vec())]);
}

#[test]
fn the_dashes_may_be_left_out() {
    let (served, command) = with_command();
    command.send(Ok(Exited(0))).unwrap();
    assert_eq!(Terminal::of(&served).run("exec web ls -- -l").exit, 0);
    let asked = served.fake.set(|inner| inner.commands.remove(0).1);
    assert_eq!(asked, ["ls", "--", "-l"]);
}

#[test]
fn a_command_whose_end_is_not_known_has_failed() {
    let (served, command) = with_command();
    command.send(Ok(Out(b"a\n".to_vec()))).unwrap();
    let away = EngineError::new(
        EngineErrorKind::Unreachable,
        "run a command in",
        "c-web",
        "the engine went away",
    );
    command.send(std::result::Result::Err(away)).unwrap();
    let ran = Terminal::of(&served).run("exec web -- ls");
    let told = "error: what came of the command is not known: run a command in c-web: the engine \
                went away\n";
    assert_eq!(ran, Ran { exit: 1, out: "a\n".into(), err: told.into() });
}

#[test]
fn a_quiet_command_ends_when_its_client_leaves() {
    let (served, command) = with_command();
    let mut client = Connection::open(&served.socket);
    client.request("POST", PATH, "", br#"{"command":["sleep","1000"]}"#);
    let head = client.head();
    let kind = "application/vnd.docker.multiplexed-stream";
    assert_eq!((head.status, head.header("Content-Type")), (200, Some(kind)));
    served.fake.set(|inner| inner.command = None);
    drop(client);
    // It is dropped, and nobody hears any more.
    while command.send(Ok(Out(b"still here".to_vec()))).is_ok() {
        std::thread::yield_now();
    }
}

#[test]
fn a_command_ends_with_the_agent() {
    let (mut served, _command) = with_command();
    let mut client = Connection::open(&served.socket);
    client.request("POST", PATH, "", br#"{"command":["sleep","1000"]}"#);
    assert_eq!(client.head().status, 200);
    served.stop();
    let mut last = client.chunk();
    while !last.contains("error") {
        last = client.chunk();
    }
    assert!(last.ends_with(r#"{"error":"the agent is stopping"}"#), "{last}");
}

#[test]
fn what_cannot_be_run_is_refused() {
    let (served, _command) = with_command();
    let refused = |path: &str, body: &str| {
        let answer = post(&served.socket, path, "application/json", body.as_bytes());
        (answer.status, answer.message())
    };
    for (body, why) in [
        ("", "the body must be"),
        (r#"{"command":[]}"#, "no program is named"),
        (r#"{"command":["ls"],"user":"0"}"#, "unknown field `user`"),
        (r#"{"command":["ls"],"stdin":true}"#, "stdin needs the connection itself"),
    ] {
        let (status, message) = refused(PATH, body);
        assert_eq!(status, 400, "{body}");
        assert!(message.contains(why), "{message}");
    }
    let ls = r#"{"command":["ls"]}"#;
    let idle = "shop/db does not run, so nothing can be run in it";
    assert_eq!(refused("/v1/ms/db/exec/sessions", ls), (409, idle.to_owned()));
    assert_eq!(refused("/v1/ms/none/exec/sessions", ls).0, 404);
    served.fake.set(|inner| inner.command = None);
    assert_eq!(refused(PATH, ls).0, 409, "its container ended just now");
    let ran = Terminal::of(&served).run("exec db -- ls");
    assert_eq!((ran.exit, ran.err), (5, format!("error: {idle}\n")));
}
