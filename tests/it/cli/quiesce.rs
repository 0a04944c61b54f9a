//! Tests of `bargee quiesce` and `bargee resume`, which pause and resume reconciliation, and of the
//! API and other commands during the pause.

use std::sync::Arc;

use crate::support::fake_backend::{modified, restarting};
use bargee::domain::ids::{BootId, Uid};
use bargee::domain::protocol::{Applied, Change, Request};
use bargee::domain::record::Quiesce;
use bargee::domain::status::{RuntimeState, State, TaskState};

use bargee::domain::time::{BootInstant, Millis};
use insta::assert_snapshot;
use serde_json::json;

use crate::api::http::get;
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{DB, FakeBackend, NOW, TestServer, WEB, serve, view};

/// Starts a fake agent with one crashed and one running workload, and with reconciliation paused
/// for another 14 minutes.
fn quiesced_agent() -> TestServer {
    let crashed = modified(view("shop", "web", WEB), |status| {
        status.state = State::PendingStarting;
        status.runtime_state = RuntimeState::Exiting;
        status.reason = restarting(1);
        status.waits.awaits_resume = true;
    });
    let server = serve(FakeBackend::new().with([crashed, view("shop", "db", DB)]));
    server.fake.set(|state| {
        let (since, until) = (NOW.instant - Millis(60_000), NOW.instant + Millis(840_000));
        state.status.quiesced = Some(Quiesce { boot: BootId::new("b"), since, until });
        state.tasks.insert(1, [TaskState::Pending].into());
    });
    server
}

#[test]
fn duration_is_optional() {
    let server = serve(FakeBackend::new());
    for command in ["quiesce", "quiesce --for 90s", "quiesce --for=24h", "resume"] {
        assert_eq!(Terminal::of(&server).run(command).exit, 0, "{command}");
    }
    let requests = server.fake.set(|state| state.requests.clone());
    let pauses = [900_000, 90_000, 86_400_000].map(|ms| Request::Quiesce(Millis(ms)));
    assert_eq!(requests, [&pauses[..], &[Request::Resume]].concat());
}

#[test]
fn action_does_not_wait_while_quiesced() {
    let server = quiesced_agent();
    assert_snapshot!(Terminal::of(&server).transcript(&["stop web db"]));
    let task = get(&server.socket, "/v1/tasks/1").json();
    assert_eq!((&task["state"], &task["blocked"]), (&json!("pending"), &json!(true)));
    assert_eq!(task["message"], "reconciliation is paused for another 840s");
    let done = get(&server.socket, "/v1/tasks/2").json();
    assert_eq!(
        (&done["state"], done.get("blocked"), done.get("message")),
        (&json!("done"), None, None)
    );
    assert_eq!(Terminal::of(&server).run("stop web --no-wait").exit, 0);
}

#[test]
fn deploy_does_not_wait_while_quiesced() {
    let server = quiesced_agent();
    let key = server.fake.set(|state| state.views[0].manifest.key.clone());
    let applied = Applied { key, uid: Uid::new(WEB), generation: 2, change: Change::Replaced };
    server.fake.set(|state| state.apply_results.push_back(Ok(vec![applied])));
    assert_snapshot!(Terminal::of(&server).transcript(&["deploy -f - --wait"]));
}

#[test]
fn workloads_and_status_show_the_pause() {
    let server = quiesced_agent();
    let web = get(&server.socket, "/v1/ms/web").json();
    assert_eq!(web["quiesced"], true);
    assert_eq!(
        web["stateInfo"],
        "reconciliation is paused for another 840s; exited with code 1; restart 1"
    );
    let db = get(&server.socket, "/v1/ms/db").json();
    assert_eq!((db.get("quiesced"), db.get("stateInfo")), (None, None));
    let status = get(&server.socket, "/v1/system/status").json();
    let (since, until) = (NOW.wall_ms - 60_000, NOW.wall_ms + 840_000);
    assert_eq!(status["quiesced"], json!({"since": since, "until": until}));
    assert_eq!(status["ready"], true);
    assert_snapshot!(Terminal::of(&server).transcript(&["status"]));
}

#[test]
fn workload_in_backoff_shows_the_pause() {
    let server = quiesced_agent();
    server.fake.set(|state| {
        let web = Arc::make_mut(&mut state.views[0]);
        web.waits.awaits_resume = false;
        web.next_attempt = Some(BootInstant(NOW.instant.0 + 5_000));
    });
    let web = get(&server.socket, "/v1/ms/web").json();
    assert_eq!(
        web["stateInfo"],
        "reconciliation is paused for another 840s; exited with code 1; restart 1"
    );
}
