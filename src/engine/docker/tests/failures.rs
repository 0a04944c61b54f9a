//! Tests the Docker client against servers that are unreachable, unresponsive, truncate their
//! responses, or are not container engines.

use std::io::Write;
use std::os::unix::net::UnixListener;

use super::*;
use crate::domain::ids::{ContainerId, EngineKind};
use crate::domain::runtime::EngineErrorKind;
use crate::engine::Engine;
use crate::os::cancel::Cancel;
use crate::os::http::stub::{begin_chunks, chunk, until_closed};

fn list_error(docker: &Docker) -> (EngineErrorKind, String) {
    let error = docker.list().unwrap_err();
    (error.kind, error.message)
}

fn list_error_kind(
    serve: impl Fn(&StubRequest, &mut UnixStream) -> AfterResponse + Send + Sync + 'static,
) -> EngineErrorKind {
    let (_server, docker) = engine(LONG_TIMEOUTS, serve);
    list_error(&docker).0
}

#[test]
fn unreachable_engine_error_includes_a_hint() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let docker = Docker::new(Flavor::Docker, &socket, Timeouts::default());

    let (kind, message) = list_error(&docker);
    assert_eq!(kind, EngineErrorKind::Unreachable);
    assert!(message.contains("no engine socket at") && message.contains("installed"), "{message}");

    drop(UnixListener::bind(&socket).unwrap());
    let (kind, message) = list_error(&docker);
    assert_eq!(kind, EngineErrorKind::Unreachable);
    assert!(message.contains("is not running"), "{message}");
    assert_eq!(docker.ping().unwrap_err().kind, EngineErrorKind::Unreachable);
    assert_eq!(docker.events().map(|_| ()).unwrap_err().kind, EngineErrorKind::Unreachable);
}

#[test]
fn failed_list_is_never_treated_as_empty() {
    let complete = r#"[{"Id":"c1"}]"#;
    assert_eq!(list_error_kind(|_, _| AfterResponse::Close), EngineErrorKind::Unreachable);
    assert_eq!(
        list_error_kind(|_, stream| send_response(stream, 200, "{}")),
        EngineErrorKind::InvalidResponse
    );
    assert_eq!(
        list_error_kind(|_, stream| send_response(stream, 200, "")),
        EngineErrorKind::InvalidResponse
    );
    assert_eq!(
        list_error_kind(move |_, stream| send_response(stream, 200, &complete[..6])),
        EngineErrorKind::InvalidResponse
    );
    assert_eq!(
        list_error_kind(|_, stream| send_response(stream, 404, "[]")),
        EngineErrorKind::Transient
    );
    assert_eq!(
        list_error_kind(|_, stream| send_response(stream, 204, "")),
        EngineErrorKind::Transient
    );
    let garbage = |_: &StubRequest, stream: &mut UnixStream| {
        stream.write_all(b"\x00\xff\x00garbage\r\n\r\n").unwrap();
        AfterResponse::Close
    };
    assert_eq!(list_error_kind(garbage), EngineErrorKind::InvalidResponse);
}

#[test]
fn truncated_body_is_invalid_response_with_any_framing() {
    let by_length = |_: &StubRequest, stream: &mut UnixStream| {
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n[]").unwrap();
        AfterResponse::Close
    };
    assert_eq!(list_error_kind(by_length), EngineErrorKind::InvalidResponse);
    let by_chunks = |_: &StubRequest, stream: &mut UnixStream| {
        begin_chunks(stream);
        chunk(stream, b"[]");
        AfterResponse::Close
    };
    assert_eq!(list_error_kind(by_chunks), EngineErrorKind::InvalidResponse);
    let by_closing = |_: &StubRequest, stream: &mut UnixStream| {
        stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n[{\"Id\":").unwrap();
        AfterResponse::Close
    };
    assert_eq!(list_error_kind(by_closing), EngineErrorKind::InvalidResponse);
    let head = |_: &StubRequest, stream: &mut UnixStream| {
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Le").unwrap();
        AfterResponse::Close
    };
    assert_eq!(list_error_kind(head), EngineErrorKind::Unreachable);
}

#[test]
fn unfinished_response_times_out() {
    let (_server, docker) = engine(MEDIUM_TIMEOUTS, |_, stream| {
        begin_chunks(stream);
        chunk(stream, b"[");
        until_closed(stream)
    });
    assert_eq!(list_error(&docker).0, EngineErrorKind::Timeout);
}

#[test]
fn server_error_is_transient_and_keeps_engine_message() {
    let (_server, docker) = engine(LONG_TIMEOUTS, |_, stream| {
        send_response(stream, 500, r#"{"message":"driver failed: disk full"}"#)
    });
    let (kind, message) = list_error(&docker);
    assert_eq!((kind, message.as_str()), (EngineErrorKind::Transient, "driver failed: disk full"));
    assert_eq!(docker.inspect("c1").unwrap_err().kind, EngineErrorKind::Transient);
    let id = ContainerId::new("c1");
    let errors = [
        docker.start(&id).unwrap_err(),
        docker.signal(&id, "SIGTERM").unwrap_err(),
        docker.remove("c1").unwrap_err(),
        docker.remove_network("n").unwrap_err(),
        docker.create(&full_container()).unwrap_err(),
        docker.pull("nginx".into(), &Cancel::default(), &mut |_| {}).unwrap_err(),
        docker.events().map(|_| ()).unwrap_err(),
    ];
    for error in errors {
        assert_eq!(error.kind, EngineErrorKind::Transient, "{error}");
    }
}

#[test]
fn ping_fails_if_server_is_not_an_engine() {
    let server = HttpStub::new(|_, stream| send_response(stream, 200, "hello"));
    let error = client(&server, LONG_TIMEOUTS).ping().unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::InvalidResponse);
    assert!(error.message.contains("API version"), "{error}");
}

#[test]
fn every_call_times_out_on_unresponsive_engine() {
    let (_server, docker) = engine(SHORT_TIMEOUTS, |_, stream| until_closed(stream));
    let id = ContainerId::new("c1");
    let errors = [
        docker.list().unwrap_err(),
        docker.inspect("c1").unwrap_err(),
        docker.start(&id).unwrap_err(),
        docker.signal(&id, "SIGTERM").unwrap_err(),
        docker.remove("c1").unwrap_err(),
        docker.remove_network("n").unwrap_err(),
        docker.create(&full_container()).unwrap_err(),
        docker.pull("nginx".into(), &Cancel::default(), &mut |_| {}).unwrap_err(),
        docker.events().map(|_| ()).unwrap_err(),
        super::open_log(&docker, &id, Default::default()).map(|_| ()).unwrap_err(),
    ];
    for error in errors {
        assert_eq!(error.kind, EngineErrorKind::Timeout, "{error}");
    }
}

#[test]
fn rejects_relative_and_overlong_socket_paths() {
    let is_valid = |socket: &str| {
        Engine::new(EngineKind::Docker, socket.as_ref(), "/".as_ref(), Timeouts::default()).is_ok()
    };
    assert!(!is_valid("") && !is_valid("docker.sock"));
    assert!(!is_valid(&format!("/{}", "x".repeat(107))));
    assert!(is_valid(&format!("/{}", "x".repeat(106))));
}
