//! What is malformed or ambiguous gets no further than the guard.

use bargee::limits;

use crate::cli::fake::{FULL, Fake, Served, serve};
use crate::cli::http::{Connection, get};

const APPLY: &str = "POST /v1/deploy/microservices:apply HTTP/1.1\r\nHost: x\r\n";
/// What must not be taken for a request.
const HIDDEN: &str = "POST /v1/system/resume HTTP/1.1\r\nHost: x\r\n\r\n";

/// Sends `bytes` on both sides: they are refused with `status`, and that is the end.
fn refused(served: &Served, bytes: &str, status: u16) {
    let with_token =
        bytes.replacen("Host: x", &format!("Authorization: Bearer {FULL}\r\nHost: x"), 1);
    let sides =
        [(Connection::open(&served.socket), bytes), (Connection::tcp(served.address), &with_token)];
    for (mut client, bytes) in sides {
        client.send(format!("{bytes}{HIDDEN}").as_bytes());
        let answer = client.answer();
        assert_eq!(answer.status, status, "{bytes:.200}: {answer:?}");
        assert!(!answer.code().is_empty() && !answer.message().is_empty());
        assert_eq!(client.rest(), "");
    }
    served.fake.set(|inner| assert!(inner.acts.is_empty() && inner.applied.is_empty(), "{bytes}"));
}

#[test]
fn every_form_of_smuggling_is_refused() {
    let served = serve(Fake::new());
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
        refused(&served, &format!("{APPLY}{headers}\r\n\r\n"), 400);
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
        refused(&served, request, 400);
    }
}

#[test]
fn broken_chunks_are_refused() {
    let served = serve(Fake::new());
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
        refused(&served, &format!("{APPLY}Transfer-Encoding: chunked\r\n\r\n{chunks}"), 400);
    }
}

#[test]
fn what_is_too_large_is_refused_before_it_is_read() {
    let served = serve(Fake::new());
    refused(&served, &format!("{APPLY}A: {}\r\n\r\n", "a".repeat(1 << 20)), 431);
    refused(&served, &format!("{APPLY}{}\r\n", "A: a\r\n".repeat(limits::HEADERS)), 431);
    refused(&served, &format!("{APPLY}Content-Length: {}\r\n\r\n", 10_u64 << 30), 413);
    refused(&served, &format!("{APPLY}Content-Length: {}\r\n\r\n", "9".repeat(30)), 413);
}

#[test]
fn chunks_a_body_that_is_held_back_and_requests_in_a_row_are_served() {
    let served = serve(Fake::new());
    let mut client = Connection::open(&served.socket);
    client.send(
        format!("{APPLY}Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n").as_bytes(),
    );
    assert_eq!(client.head().status, 100);
    client.send(format!("2\r\nki\r\n02\r\nnd\r\n0\r\n\r\n{HIDDEN}{HIDDEN}").as_bytes());
    assert_eq!([(); 3].map(|()| client.answer().status), [200; 3]);
    served
        .fake
        .set(|inner| assert_eq!((&*inner.applied[0].0[0].text, inner.acts.len()), ("kind", 2)));
}

#[test]
fn who_takes_too_long_is_told_so_and_holds_up_nobody() {
    let served = serve(Fake::new());
    let begun = ["", "GET /v1/m", &format!("{APPLY}Content-Length: 9\r\n\r\nkind")];
    let slow = begun.map(|bytes| {
        let mut client = Connection::open(&served.socket);
        client.send(bytes.as_bytes());
        client
    });
    assert_eq!(get(&served.socket, "/v1/ms").status, 200);
    for mut client in slow {
        assert_eq!(client.answer().code(), "REQUEST_TIMEOUT");
    }
}

#[test]
fn in_a_full_house_the_oldest_is_told_so() {
    let served = serve(Fake::new());
    let mut all: Vec<_> =
        (0..=limits::NETWORK_GUESTS).map(|_| Connection::tcp(served.address)).collect();
    assert_eq!(all[0].answer().code(), "UNAVAILABLE");
    let last = all.last_mut().unwrap();
    last.request("GET", "/v1/ms", &format!("Authorization: Bearer {FULL}\r\n"), b"");
    assert_eq!(last.answer().status, 200);
}
