//! Tests that the HTTP front end rejects malformed or ambiguous requests before they reach a
//! handler.

use bargee::limits;

use crate::api::http::{Connection, get};
use crate::support::fake_backend::{ADMIN_TOKEN, FakeBackend, TestServer, serve};

const APPLY: &str = "POST /v1/deploy/microservices:apply HTTP/1.1\r\nHost: x\r\n";
/// A request appended to malformed input. The server must never execute it.
const SMUGGLED_REQUEST: &str = "POST /v1/system/resume HTTP/1.1\r\nHost: x\r\n\r\n";

/// Sends `bytes` over both the Unix socket and TCP, and asserts that the server responds with
/// `status`, closes the connection and executes nothing.
fn assert_rejected(test_server: &TestServer, bytes: &str, status: u16) {
    let with_token =
        bytes.replacen("Host: x", &format!("Authorization: Bearer {ADMIN_TOKEN}\r\nHost: x"), 1);
    let clients = [
        (Connection::open(&test_server.socket), bytes),
        (Connection::tcp(test_server.address), &with_token),
    ];
    for (mut client, bytes) in clients {
        client.send(format!("{bytes}{SMUGGLED_REQUEST}").as_bytes());
        let response = client.read_response();
        assert_eq!(response.status, status, "{bytes:.200}: {response:?}");
        assert!(!response.code().is_empty() && !response.message().is_empty());
        assert_eq!(client.read_to_end(), "");
    }
    test_server
        .fake
        .set(|state| assert!(state.requests.is_empty() && state.applied.is_empty(), "{bytes}"));
}

#[test]
fn rejects_request_smuggling() {
    let test_server = serve(FakeBackend::new());
    for headers in [
        "Content-Length: 0\r\nContent-Length: 44",
        "Content-Length: 0\r\nContent-Length: 0",
        "Content-Length: 0, 44",
        "Content-Length: +44",
        "Content-Length: -1",
        "Content-Length: 0x2c",
        "Content-Length:",
        "Content-Length : 44",
        "Content-Length: 5\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked\r\nContent-Length: 5",
        "Transfer-Encoding: chunked\r\nTransfer-Encoding: identity",
        "Transfer-Encoding: identity",
        "Transfer-Encoding: gzip, chunked",
        "Transfer-Encoding: xchunked",
        "Transfer-Encoding:\r\n chunked",
        "Transfer-Encoding:\x0bchunked",
        "A: b\nContent-Length: 44",
        "A: b\rContent-Length: 44",
        "A: \0",
        "Host: y",
    ] {
        assert_rejected(&test_server, &format!("{APPLY}{headers}\r\n\r\n"), 400);
    }
    for request in [
        "POST /v1/system/resume HTTP/1.0\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "GET /v1/ms HTTP/1.1\r\nHost: x\r\nContent-Length: 44\r\n\r\n",
        "GET /v1/ms HTTP/1.1\r\n\r\n",
        "GET /v1/ms HTTP/1.1\nHost: x\n\n",
        "GET http://x/v1/ms HTTP/1.1\r\nHost: x\r\n\r\n",
        "GET /v1/ms/ä HTTP/1.1\r\nHost: x\r\n\r\n",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        "\x16\x03\x01\x02\0",
    ] {
        assert_rejected(&test_server, request, 400);
    }
}

#[test]
fn rejects_malformed_chunks() {
    let test_server = serve(FakeBackend::new());
    let long = format!("{}1\r\na\r\n0\r\n\r\n", "0".repeat(limits::CHUNK_LINE_BYTES));
    for chunks in [
        "x\r\n",
        "\r\n",
        "+1\r\na\r\n0\r\n\r\n",
        "1 \r\na\r\n0\r\n\r\n",
        "1;a=\nb\r\na\r\n0\r\n\r\n",
        "1\na\n0\n\n",
        "1\r\nab\r\n0\r\n\r\n",
        "1\r\na\r\n0\r\nContent-Length: 44\r\n\r\n",
        "10000000000000001\r\na\r\n0\r\n\r\n",
        &long,
    ] {
        assert_rejected(
            &test_server,
            &format!("{APPLY}Transfer-Encoding: chunked\r\n\r\n{chunks}"),
            400,
        );
    }
}

#[test]
fn rejects_oversized_request_before_reading_it() {
    let test_server = serve(FakeBackend::new());
    assert_rejected(&test_server, &format!("{APPLY}A: {}\r\n\r\n", "a".repeat(1 << 20)), 431);
    assert_rejected(
        &test_server,
        &format!("{APPLY}{}\r\n", "A: a\r\n".repeat(limits::MAX_HEADERS)),
        431,
    );
    assert_rejected(&test_server, &format!("{APPLY}Content-Length: {}\r\n\r\n", 10_u64 << 30), 413);
    assert_rejected(
        &test_server,
        &format!("{APPLY}Content-Length: {}\r\n\r\n", "9".repeat(30)),
        413,
    );
}

#[test]
fn supports_chunked_body_100_continue_and_pipelining() {
    let test_server = serve(FakeBackend::new());
    let mut client = Connection::open(&test_server.socket);
    client.send(
        format!("{APPLY}Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n").as_bytes(),
    );
    assert_eq!(client.head().status, 100);
    client.send(
        format!("2\r\nki\r\n02\r\nnd\r\n0\r\n\r\n{SMUGGLED_REQUEST}{SMUGGLED_REQUEST}").as_bytes(),
    );
    assert_eq!([(); 3].map(|()| client.read_response().status), [200; 3]);
    test_server
        .fake
        .set(|state| assert_eq!((&*state.applied[0].0[0].text, state.requests.len()), ("kind", 2)));
}

#[test]
fn slow_clients_time_out_without_blocking_others() {
    let test_server = serve(FakeBackend::new());
    let partial_requests = ["", "GET /v1/m", &format!("{APPLY}Content-Length: 9\r\n\r\nkind")];
    let slow = partial_requests.map(|bytes| {
        let mut client = Connection::open(&test_server.socket);
        client.send(bytes.as_bytes());
        client
    });
    assert_eq!(get(&test_server.socket, "/v1/ms").status, 200);
    for mut client in slow {
        assert_eq!(client.read_response().code(), "REQUEST_TIMEOUT");
    }
}

#[test]
fn oldest_connection_is_evicted_at_connection_limit() {
    let test_server = serve(FakeBackend::new());
    let mut all: Vec<_> = (0..=limits::MAX_IDLE_TCP_CONNECTIONS)
        .map(|_| Connection::tcp(test_server.address))
        .collect();
    assert_eq!(all[0].read_response().code(), "UNAVAILABLE");
    let last = all.last_mut().unwrap();
    last.request("GET", "/v1/ms", &format!("Authorization: Bearer {ADMIN_TOKEN}\r\n"), b"");
    assert_eq!(last.read_response().status, 200);
}
