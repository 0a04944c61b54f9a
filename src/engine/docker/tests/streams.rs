//! Tests the Docker client's streaming calls: events, logs and pulls.

use std::io::Read;
use std::thread;

use super::*;
use crate::domain::ids::ContainerId;
use crate::domain::protocol::ContainerAction;
use crate::domain::runtime::EngineErrorKind;
use crate::domain::status::PullProgress;
use crate::engine::{LogOptions, PullRequest};
use crate::os::cancel::Cancel;
use crate::os::http::stdcopy::MergedOutput;
use crate::os::http::stub::{begin_chunks, chunk, until_closed};

fn event(action: &str) -> String {
    format!(
        r#"{{"Type":"container","Action":"{action}","Actor":{{"ID":"c1","Attributes":
        {{"bargee.uid":"u1"}}}}}}"#
    )
    .replace('\n', "")
        + "\n"
}

/// Returns a request handler that sends `chunks`. It then ends the response properly if
/// `is_complete` is set, and otherwise closes the connection.
fn stream_of(
    chunks: Vec<String>,
    is_complete: bool,
) -> impl Fn(&StubRequest, &mut UnixStream) -> AfterResponse {
    move |_, stream| {
        begin_chunks(stream);
        for bytes in &chunks {
            chunk(stream, bytes.as_bytes());
        }
        if !is_complete {
            return AfterResponse::Close;
        }
        chunk(stream, b"");
        AfterResponse::Keep
    }
}

#[test]
fn reads_events_across_chunks_until_stream_ends() {
    for is_complete in [true, false] {
        let start = event("start");
        let (first, second) = start.split_at(30);
        let chunks =
            vec![first.into(), second.into(), "garbage\n".into(), event("top") + &event("die")];
        let (server, docker) = engine(LONG_TIMEOUTS, stream_of(chunks, is_complete));
        let mut events = docker.events().unwrap();
        assert_eq!(events.next().unwrap().action, ContainerAction::Started);
        assert_eq!(events.next().unwrap().action, ContainerAction::Died);
        assert_eq!(events.next().unwrap_err().kind, EngineErrorKind::Unreachable);
        assert_eq!(
            requests(&server),
            ["GET /v1.41/events?filters=%7B%22type%22%3A%5B%22container%22%5D%2C%22label%22%3A%5B\
              %22bargee.uid%22%5D%2C%22event%22%3A%5B%22start%22%2C%22die%22%2C%22destroy%22%2C\
              %22oom%22%2C%22pause%22%2C%22unpause%22%2C%22update%22%2C%22rename%22%2C\
              %22health_status%22%5D%7D"]
        );
    }
}

/// Starts a scripted engine whose streaming responses send `first` and then stay open without
/// further data.
fn idle_stream_engine(first: &'static [u8]) -> (HttpStub, Docker) {
    engine(MEDIUM_TIMEOUTS, move |request, stream| {
        if request.line.contains("/json") {
            return send_response(stream, 200, &inspect_response("host"));
        }
        begin_chunks(stream);
        chunk(stream, first);
        until_closed(stream)
    })
}

#[test]
fn idle_event_stream_stays_open_until_closed() {
    let (_server, docker) = idle_stream_engine(b"{}\n");
    let mut events = docker.events().unwrap();
    thread::scope(|scope| {
        let waiting = scope.spawn(move || events.next());
        // Let an image pull stall for longer than the read timeout. The idle event stream must stay
        // open for that long.
        let stalled = docker.pull("nginx".into(), &Cancel::default(), &mut |_| {}).unwrap_err();
        assert_eq!(stalled.kind, EngineErrorKind::Timeout);
        assert!(!waiting.is_finished());
        docker.close_events();
        assert_eq!(waiting.join().unwrap().unwrap_err().kind, EngineErrorKind::Unreachable);
    });
    // After the event stream is closed, the client can still make calls and open a new stream.
    docker.inspect("c1").unwrap();
    docker.events().unwrap();
}

#[test]
fn opening_event_stream_closes_previous_one() {
    let (_server, docker) = idle_stream_engine(b"{}\n");
    let mut first = docker.events().unwrap();
    let _second = docker.events().unwrap();
    assert_eq!(first.next().map(|_| ()).unwrap_err().kind, EngineErrorKind::Unreachable);
}

#[test]
fn shutdown_ends_every_stream_and_call() {
    let (_server, docker) = idle_stream_engine(&[1, 0, 0, 0, 0, 0, 0, 2, b'h', b'i']);
    let mut events = docker.events().unwrap();
    let follow = LogOptions { follow: true, tail: Some(5) };
    let mut log =
        MergedOutput::new(super::open_log(&docker, &ContainerId::new("c1"), follow).unwrap());
    let mut buffer = [0; 16];
    assert_eq!(log.read(&mut buffer).unwrap(), 2);
    assert_eq!(&buffer[..2], b"hi");
    thread::scope(|scope| {
        let event = scope.spawn(move || events.next().map(|_| ()));
        let line = scope.spawn(move || log.read(&mut buffer));
        docker.shutdown();
        assert_eq!(event.join().unwrap().unwrap_err().kind, EngineErrorKind::Unreachable);
        assert!(line.join().unwrap().is_err());
    });
    assert_eq!(docker.list().unwrap_err().kind, EngineErrorKind::Unreachable);
    assert_eq!(docker.events().map(|_| ()).unwrap_err().kind, EngineErrorKind::Unreachable);
}

#[test]
fn logs_of_missing_container_fail_immediately() {
    let (server, docker) = engine(LONG_TIMEOUTS, |_, stream| send_response(stream, 404, "{}"));
    for follow in [false, true] {
        let options = LogOptions { follow, tail: Some(10) };
        let error =
            super::open_log(&docker, &ContainerId::new("c1"), options).map(|_| ()).unwrap_err();
        assert_eq!(error.kind, EngineErrorKind::ContainerNotFound, "{error}");
    }
    assert_eq!(requests(&server), ["GET /v1.41/containers/c1/json"; 2]);
}

const DOWNLOADING: &str =
    "{\"status\":\"Downloading\",\"id\":\"a\",\"progressDetail\":{\"current\":1,\"total\":4}}\r\n";
const FINAL_STATUS: &str = "{\"status\":\"Status: Downloaded newer image for shop/web:2\"}\r\n";

/// Pulls from a scripted engine that streams `lines` and afterward has the image if `image_exists`.
/// Returns the result and the number of progress reports.
fn pull(
    lines: &[&str],
    is_complete: bool,
    image_exists: bool,
) -> (Result<bool, EngineErrorKind>, usize) {
    let stream_lines = stream_of(vec![lines.concat()], is_complete);
    let (_server, docker) =
        engine(LONG_TIMEOUTS, move |request, stream| match &request.line[..9] {
            "GET /v1.4" => {
                send_response(stream, if image_exists { 200 } else { 404 }, "{\"Id\":\"sha256:1\"}")
            }
            _ => stream_lines(request, stream),
        });
    let mut reports = 0;
    let result = docker.pull("shop/web:2".into(), &Cancel::default(), &mut |progress| {
        assert_eq!(progress, PullProgress { done_bytes: 1, total_bytes: 4 });
        reports += 1;
    });
    (result.map_err(|error| error.kind), reports)
}

#[test]
fn tls_error_from_an_insecure_registry_points_to_the_daemon_config() {
    let body = r#"{"message":"http: server gave HTTP response to HTTPS client"}"#;
    let (_server, docker) =
        engine(LONG_TIMEOUTS, move |_, stream| send_response(stream, 500, body));
    for insecure in [false, true] {
        let auth = crate::engine::RegistryAuth { credentials: None, insecure };
        let request = crate::engine::PullRequest { auth: Some(&auth), .."r:80/web".into() };
        let error = docker.pull(request, &Cancel::default(), &mut |_| {}).unwrap_err();
        assert_eq!(error.message.contains("daemon.json"), insecure, "{error}");
    }
}

#[test]
fn pull_succeeds_only_without_errors_and_with_image_present() {
    assert_eq!(pull(&[DOWNLOADING, FINAL_STATUS], true, true), (Ok(true), 1));
    assert_eq!(pull(&["garbage\n", FINAL_STATUS], true, true), (Ok(false), 0));
    assert_eq!(
        pull(&[DOWNLOADING, FINAL_STATUS], true, false),
        (Err(EngineErrorKind::Transient), 1)
    );
    assert_eq!(pull(&[DOWNLOADING], false, true), (Err(EngineErrorKind::InvalidResponse), 1));
    let failed = "{\"errorDetail\":{\"message\":\"denied\"},\"error\":\"denied\"}";
    assert_eq!(pull(&[failed], true, true), (Err(EngineErrorKind::Transient), 0));
}

#[test]
fn pull_without_final_status_fails_although_an_older_image_has_the_tag() {
    assert_eq!(pull(&[DOWNLOADING], true, true), (Err(EngineErrorKind::Transient), 1));
    assert_eq!(pull(&[], true, true), (Err(EngineErrorKind::Transient), 0));
}

#[test]
fn pull_requests_a_single_tag_and_platform() {
    let (server, docker) = engine(LONG_TIMEOUTS, |request, stream| match &request.line[..4] {
        "POST" => stream_of(vec![FINAL_STATUS.to_owned()], true)(request, stream),
        _ => send_response(stream, 200, "{\"Id\":\"sha256:1\"}"),
    });
    docker.pull("registry:5000/shop/web".into(), &Cancel::default(), &mut |_| {}).unwrap();
    let pull_request =
        PullRequest { image: "shop/web:1", platform: Some("linux/arm64"), auth: None };
    docker.pull(pull_request, &Cancel::default(), &mut |_| {}).unwrap();
    assert_eq!(
        requests(&server),
        [
            "POST /v1.41/images/create?fromImage=registry%3A5000%2Fshop%2Fweb&tag=latest",
            "GET /v1.41/images/registry%3A5000%2Fshop%2Fweb/json",
            "POST /v1.41/images/create?fromImage=shop%2Fweb&tag=1&platform=linux%2Farm64",
            "GET /v1.41/images/shop%2Fweb%3A1/json",
        ]
    );
}
