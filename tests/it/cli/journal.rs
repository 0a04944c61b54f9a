//! Tests of `bargee journal`, `bargee adopt` and `bargee confirm`, and their API routes.

use std::sync::Arc;

use bargee::api::backend::BackendError;
use bargee::domain::ids::{ContainerId, ContainerName, Uid};
use bargee::domain::protocol::{Rejection, Request};
use bargee::domain::record::{Entry, Intent, Seq};
use bargee::domain::status::ConditionType;
use insta::assert_snapshot;
use serde_json::json;

use crate::api::http::{call, get};
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{
    DB, FakeBackend, JOB, NOW, TOKEN, TestServer, WEB, serve, view,
};

fn entry(seq: u64, intent: Intent) -> Entry {
    Entry {
        seq: Seq(seq),
        intent,
        token: "another".into(),
        at_ms: NOW.wall_ms - 61_000,
        attempts: 0,
        error: String::new(),
    }
}

fn name(text: &str) -> ContainerName {
    ContainerName::new(text)
}

/// Returns one journal entry of each kind. The `Remove` entry refers to a workload that no longer
/// exists.
fn entries() -> Vec<Entry> {
    let create = Intent::Create { uid: Uid::new(WEB), container_name: name("bargee-web-1") };
    let remove = Intent::Remove {
        uid: Uid::new(DB),
        container_name: name("bargee-db-1"),
        container: Some(ContainerId::new("c1")),
    };
    let replace = Intent::Replace {
        uid: Uid::new(WEB),
        old: name("bargee-web-1"),
        container: None,
        new: name("bargee-web-2"),
    };
    let unreadable = Intent::Unreadable { kind: "fold-space".into(), text: "{\"x\": 1".into() };
    vec![
        Entry { token: TOKEN.into(), ..entry(7, create) },
        Entry { attempts: 2, error: "connection\nrefused".into(), ..entry(8, remove) },
        entry(9, replace),
        entry(u64::MAX, unreadable),
    ]
}

fn agent() -> TestServer {
    let server =
        serve(FakeBackend::new().with([view("shop", "web", WEB), view("lab", "job", JOB)]));
    server.fake.set(|state| state.journal = entries().into_iter().map(Arc::new).collect());
    server
}

fn requests(server: &TestServer) -> Vec<Request> {
    server.fake.set(|state| state.requests.clone())
}

#[test]
fn api_lists_entries() {
    let server = agent();
    let at = NOW.wall_ms - 61_000;
    let items = json!([
        {
            "key": "/wal/gate-1/00000000000000000007", "seq": 7, "type": "create-workload",
            "direction": "create", "uid": WEB, "workload": "shop/web",
            "containerName": "bargee-web-1", "at": at, "attempts": 0, "claimed": true,
        },
        {
            "key": "/wal/gate-1/00000000000000000008", "seq": 8, "type": "create-workload",
            "direction": "remove", "uid": DB, "containerName": "bargee-db-1",
            "at": at, "attempts": 2,
            "error": "connection\nrefused", "claimed": false,
        },
        {
            "key": "/wal/gate-1/00000000000000000009", "seq": 9, "type": "replace-workload",
            "uid": WEB, "workload": "shop/web", "containerName": "bargee-web-1",
            "replacementName": "bargee-web-2", "at": at, "attempts": 0, "claimed": false,
        },
        {
            "key": "/wal/gate-1/18446744073709551615", "seq": u64::MAX, "type": "fold-space",
            "at": at, "attempts": 0, "claimed": false,
        },
    ]);
    assert_eq!(get(&server.socket, "/v1/journal").json(), json!({"items": items}));
    assert_eq!(get(&server.socket, "/v1/journal/8").json(), items[1]);
    let unreadable = get(&server.socket, &format!("/v1/journal/{}", u64::MAX)).json();
    assert_eq!(unreadable["text"], "{\"x\": 1");
    let missing = get(&server.socket, "/v1/journal/6");
    assert_eq!((missing.status, missing.code().as_str()), (404, "NOT_FOUND"));
}

#[test]
fn api_requests_reach_the_agent() {
    let server = agent();
    let calls = [
        ("POST", "/v1/journal/replay", Request::Replay(None)),
        ("POST", "/v1/journal/7/replay", Request::Replay(Some(Seq(7)))),
        ("DELETE", "/v1/journal/8", Request::DropEntry(Seq(8))),
        ("POST", "/v1/system/adopt", Request::Adopt(None)),
        ("POST", "/v1/system/adopt?name=shop/web", Request::Adopt(Some(Uid::new(WEB)))),
        ("POST", "/v1/system/adopt?name=2222", Request::Adopt(Some(Uid::new(JOB)))),
        ("POST", "/v1/system/confirm", Request::Confirm(None)),
    ];
    for (index, (method, path, _)) in calls.iter().enumerate() {
        let response = call(&server.socket, method, path);
        let message = format!("act {} was carried out", index + 1);
        assert_eq!(
            (response.status, response.json()),
            (200, json!({ "message": message })),
            "{path}"
        );
    }
    assert_eq!(requests(&server), calls.map(|(_, _, request)| request));
    assert_eq!(call(&server.socket, "POST", "/v1/system/adopt?name=db").status, 404);
    let error = BackendError::Rejected(Rejection::NotFound("there is no entry 6".into()));
    server.fake.set(|state| state.request_error = Some(error));
    assert_eq!(call(&server.socket, "DELETE", "/v1/journal/6").status, 404);
    assert_eq!(requests(&server).len(), 7);
}

#[test]
fn ls_prints_a_table() {
    let server = agent();
    let terminal = Terminal::of(&server);
    assert_eq!(
        terminal.run("journal ls -o json").json(),
        get(&server.socket, "/v1/journal").json()
    );
    let full = terminal.transcript(&["journal ls"]);
    server.fake.set(|state| state.journal.clear());
    assert_snapshot!(full + "\n" + &terminal.transcript(&["journal ls"]));
}

#[test]
fn show_prints_the_whole_entry() {
    let unreadable = format!("journal show {} -o json", u64::MAX);
    let commands = ["journal show 9", &unreadable, "journal show 6"];
    assert_snapshot!(Terminal::of(&agent()).transcript(&commands));
}

#[test]
fn commands_print_the_agents_response() {
    let server = agent();
    let commands = [
        ("journal replay", Request::Replay(None)),
        ("journal replay 8", Request::Replay(Some(Seq(8)))),
        ("journal drop 8 --yes", Request::DropEntry(Seq(8))),
        ("journal drop -y 9", Request::DropEntry(Seq(9))),
        ("adopt web", Request::Adopt(Some(Uid::new(WEB)))),
        ("ms adopt --all", Request::Adopt(None)),
        ("confirm", Request::Confirm(None)),
        (
            "confirm EngineMigrationPending",
            Request::Confirm(Some(ConditionType::EngineMigrationPending)),
        ),
    ];
    for (index, (command, _)) in commands.iter().enumerate() {
        let output = Terminal::of(&server).run(command);
        let out = format!("act {} was carried out\n", index + 1);
        assert_eq!((output.exit, output.out, output.err.as_str()), (0, out, ""), "{command}");
    }
    assert_eq!(requests(&server), commands.map(|(_, request)| request));
    let json = Terminal::of(&server).run("adopt web -o json").out;
    assert_eq!(json, "{\n  \"message\": \"act 9 was carried out\"\n}\n");
    assert_eq!(Terminal::of(&server).run("adopt db").exit, 4);
    let error = BackendError::Rejected(Rejection::Conflict("replay in progress".into()));
    server.fake.set(|state| state.request_error = Some(error));
    let output = Terminal::of(&server).run("journal drop 8 --yes");
    assert_eq!((output.exit, output.err.as_str()), (5, "error: replay in progress\n"));
}

#[test]
fn drop_explains_the_effect_and_asks() {
    let server = agent();
    let answering = |stdin| Terminal {
        stdin,
        stdin_is_terminal: true,
        stderr_is_terminal: true,
        ..Terminal::of(&server)
    };
    let commands = [7, 8, 9, u64::MAX, 6].map(|seq| format!("journal drop {seq}"));
    assert_snapshot!(answering("").transcript(&commands.each_ref().map(String::as_str)));
    for no in ["n\n", "\n", "yellow\n"] {
        assert_eq!(answering(no).run("journal drop 8").exit, 1, "{no}");
    }
    assert!(requests(&server).is_empty());
    for yes in ["y\n", "YES\n"] {
        assert_eq!(answering(yes).run("journal drop 8").exit, 0, "{yes}");
    }
    assert_eq!(requests(&server), [Request::DropEntry(Seq(8)), Request::DropEntry(Seq(8))]);
}

#[test]
fn drop_without_a_terminal_requires_yes() {
    let server = agent();
    for (stderr_is_terminal, stdin_is_terminal) in [(false, false), (true, false), (false, true)] {
        let terminal = Terminal {
            stdin: "y\n",
            stdin_is_terminal,
            stderr_is_terminal,
            ..Terminal::of(&server)
        };
        let output = terminal.run("journal drop 8");
        assert_eq!((output.exit, output.out.as_str()), (2, ""));
        assert!(output.err.contains("`bargee journal drop 8 --yes`"), "{}", output.err);
    }
    assert!(requests(&server).is_empty());
}
