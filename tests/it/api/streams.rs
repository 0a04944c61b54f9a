//! Tests the streaming responses for logs and events.

use bargee::domain::status::State;
use bargee::limits;
use serde_json::{Value, json};

use crate::api::http::{Connection, HttpResponse, get};
use crate::support::fake_backend::{
    DB, FakeBackend, NOW, TestServer, WEB, serve, stopped, transition, view,
};

fn open(test_server: &TestServer, path: &str) -> (Connection, HttpResponse) {
    let mut connection = Connection::open(&test_server.socket);
    connection.request("GET", path, "", b"");
    let head = connection.head();
    (connection, head)
}

/// Starts a test server with one workload, and returns it with the sender that feeds that
/// workload's log.
fn with_log() -> (TestServer, crossbeam_channel::Sender<Vec<u8>>) {
    let test_server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let (log, pieces) = crossbeam_channel::unbounded();
    test_server.fake.set(|state| state.streams.log = Some(pieces));
    (test_server, log)
}

#[test]
fn followed_log_is_streamed_as_it_is_written() {
    let (test_server, log) = with_log();
    let (mut stream, head) = open(&test_server, "/v1/ms/web/logs?follow=true&tail=5");
    assert_eq!(head.status, 200);
    assert_eq!(head.header("Content-Type"), Some("text/plain; charset=utf-8"));
    for piece in ["one\n", "two"] {
        log.send(piece.into()).unwrap();
        assert_eq!(stream.chunk(), piece);
    }
    test_server.fake.set(|state| {
        (state.views, state.streams.stored_logs, state.streams.log) = Default::default()
    });
    drop(log);
    assert_eq!(stream.chunk(), "");
    let recorded = test_server.fake.set(|state| state.streams.logs.clone());
    assert_eq!(recorded[0], ("c-web".to_owned(), true, Some(5)));
    assert_eq!(stream.read_to_end(), "", "the connection should close after a stream");
}

#[test]
fn broken_log_stream_omits_final_chunk() {
    let (test_server, log) = with_log();
    log.send(b"half".to_vec()).unwrap();
    log.send(Vec::new()).unwrap();
    let mut stream = Connection::open(&test_server.socket);
    stream.send(b"GET /v1/ms/web/logs HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    assert_eq!(stream.head().status, 200);
    assert_eq!(stream.read_to_end(), "4\r\nhalf\r\n", "an aborted stream has no final chunk");
}

#[test]
fn http_1_0_client_gets_unchunked_log() {
    let (mut test_server, log) = with_log();
    log.send(b"line\n".to_vec()).unwrap();
    let mut stream = Connection::open(&test_server.socket);
    stream.send(b"GET /v1/ms/web/logs HTTP/1.0\r\n\r\n");
    let head = stream.head();
    assert_eq!(head.header("Transfer-Encoding"), None);
    drop(log);
    assert_eq!(stream.read_to_end(), "line\n");
    test_server.stop();
}

#[test]
fn logs_of_workload_without_container_return_409() {
    let test_server = serve(FakeBackend::new().with([stopped("shop", "db", DB)]));
    let response = get(&test_server.socket, "/v1/ms/db/logs");
    assert_eq!((response.status, response.code().as_str()), (409, "CONFLICT"));
    assert!(response.message().contains("shop/db has no container"));
}

#[test]
fn events_are_newline_delimited_json() {
    let test_server = serve(FakeBackend::new());
    test_server.fake.set(|state| {
        state.transitions.push(transition(None, State::PendingInitial, ""));
        state.transitions.push(transition(Some(State::PendingInitial), State::RunningOk, "up"));
    });
    let (mut stream, head) = open(&test_server, "/v1/events?since=1");
    assert_eq!(head.header("Content-Type"), Some("application/x-ndjson"));
    let line: Value = serde_json::from_str(&stream.chunk()).unwrap();
    assert_eq!(
        line,
        json!({
            "seq": 2, "at": NOW.wall_ms, "uid": WEB, "key": "shop/web", "generation": 1,
            "from": "Pending(Initial)", "to": "Running(Ok)", "message": "up",
            "uptimeMs": 100_000, "bootId": "b007", "reason": "engine",
        })
    );
    assert_eq!(stream.chunk(), "", "the stream should end without follow");
}

#[test]
fn followed_events_are_streamed_as_they_happen() {
    let test_server = serve(FakeBackend::new());
    let (mut stream, _) = open(&test_server, "/v1/events?follow=true");
    for (from, to) in [(None, State::PendingInitial), (Some(State::PendingInitial), State::Removed)]
    {
        test_server.fake.set(|state| state.transitions.push(transition(from, to, "")));
        let line: Value = serde_json::from_str(&stream.chunk()).unwrap();
        assert_eq!(line.get("from").is_some(), from.is_some());
        assert_eq!(line["to"], if from.is_some() { "Removed" } else { "Pending(Initial)" });
    }
}

#[test]
fn idle_event_stream_sends_heartbeats() {
    let test_server = serve(FakeBackend::new());
    test_server.fake.set(|state| {
        state.empty_polls = 2;
        state.transitions.push(transition(None, State::PendingInitial, ""));
    });
    let (mut stream, _) = open(&test_server, "/v1/events?follow=true");
    assert_eq!([stream.chunk(), stream.chunk()], ["\n", "\n"]);
    assert!(stream.chunk().starts_with('{'));
}

#[test]
fn streams_are_aborted_when_agent_stops() {
    let (mut test_server, log) = with_log();
    let (mut events, _) = open(&test_server, "/v1/events?follow=true");
    let (mut lines, _) = open(&test_server, "/v1/ms/web/logs?follow=true");
    test_server.stop();
    assert_eq!(
        [events.read_to_end(), lines.read_to_end()],
        ["", ""],
        "an aborted stream has no final chunk"
    );
    drop(log);
}

#[test]
fn stream_over_limit_is_rejected_until_a_client_disconnects() {
    let test_server = serve(FakeBackend::new());
    let path = "/v1/events?follow=true";
    let mut streams: Vec<_> =
        (0..limits::MAX_STREAMS).map(|_| open(&test_server, path).0).collect();
    let rejected = get(&test_server.socket, path);
    assert_eq!((rejected.status, rejected.code().as_str()), (503, "UNAVAILABLE"));
    assert_eq!(
        get(&test_server.socket, "/health/live").status,
        200,
        "other requests should still be served"
    );

    streams.pop();
    // The server must notice that a client of the event stream has disconnected, even though it has
    // no events to write.
    while open(&test_server, path).1.status != 200 {
        std::thread::park_timeout(std::time::Duration::from_millis(20));
    }
}

#[test]
fn stalled_stream_client_does_not_block_others() {
    let (test_server, log) = with_log();
    let (idle, _) = open(&test_server, "/v1/ms/web/logs?follow=true");
    for _ in 0..200 {
        log.send(vec![b'x'; limits::LOG_CHUNK_BYTES]).unwrap();
    }
    assert_eq!(get(&test_server.socket, "/v1/ms/web").status, 200);
    assert!(!log.is_empty(), "log data that the client has not read should not be buffered");
    drop(idle);
}
