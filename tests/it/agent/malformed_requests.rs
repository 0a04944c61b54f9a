//! Sends malformed and stalled HTTP requests to the agent's socket, and checks that other clients
//! are still served.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use crate::support::device::{Device, service};
use crate::support::timing::assert_within;
use bargee::api::wire;

/// The read and write timeout of the test's connections to the agent.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

fn connect(device: &Device) -> UnixStream {
    let stream = UnixStream::connect(device.socket()).unwrap();
    stream.set_read_timeout(Some(CLIENT_TIMEOUT)).unwrap();
    stream.set_write_timeout(Some(CLIENT_TIMEOUT)).unwrap();
    stream
}

/// Sends `bytes` to the agent and disconnects. Write errors are ignored, because the agent may
/// disconnect first.
fn send(device: &Device, bytes: &[u8]) {
    let _ = connect(device).write_all(bytes);
}

/// Sends `bytes` to the agent and returns everything that it sends back before closing the
/// connection.
fn exchange(device: &Device, bytes: &[u8]) -> String {
    let mut stream = connect(device);
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(std::net::Shutdown::Write);
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    String::from_utf8_lossy(&response).into_owned()
}

/// Asserts that the agent still serves other clients, allowing one retry.
///
/// A request with an unknown HTTP version blocks a tiny_http thread forever. A connection that
/// arrives while tiny_http's threads are waking up can be queued behind it until the next
/// connection arrives, which the retry provides.
fn assert_others_are_served(device: &Device, case: &str) {
    let next =
        || exchange(device, b"GET /health/live HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    let is_ok = |response: String| response.starts_with("HTTP/1.1 200");
    assert!(is_ok(next()) || is_ok(next()), "{case}");
    assert_eq!(device.workload("web").state, wire::State::Running, "{case}");
}

#[test]
fn malformed_requests_do_not_affect_other_clients() {
    const APPLY: &str = "POST /v1/deploy/microservices:apply HTTP/1.1\r\nHost: x\r\n";
    let device = Device::running(&["web"]);
    let body = service("evil");
    let memory = device.memory_kib("VmHWM");
    let requests: Vec<(&str, Vec<u8>)> = vec![
        ("nothing", Vec::new()),
        ("half a line", b"GET /v1/m".to_vec()),
        ("half a head", b"GET /v1/ms HTTP/1.1\r\nHost: x\r\nAcce".to_vec()),
        ("no method", b" / HTTP/1.1\r\n\r\n".to_vec()),
        ("no version", b"GET /v1/ms\r\n\r\n".to_vec()),
        ("another version", b"GET /v1/ms HTTP/9.9\r\nHost: x\r\n\r\n".to_vec()),
        ("binary", (0..=255).cycle().take(4_096).collect()),
        ("TLS", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".to_vec()),
        ("HTTP/2", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec()),
        ("bare line feeds", b"GET /v1/ms HTTP/1.1\nHost: x\n\n".to_vec()),
        ("odd header", b"GET /v1/ms HTTP/1.1\r\nno colon here\r\n\r\n".to_vec()),
        ("odd bytes in a header", b"GET /v1/ms HTTP/1.1\r\nX: \xff\xfe\r\n\r\n".to_vec()),
        ("long URL", format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(200_000)).into_bytes()),
        ("long header", format!("GET / HTTP/1.1\r\nX: {}", "x".repeat(1 << 20)).into_bytes()),
        ("many headers", format!("GET / HTTP/1.1\r\n{}\r\n", "X: y\r\n".repeat(20_000)).into()),
        ("short body", format!("{APPLY}Content-Length: 5000\r\n\r\n{body}").into_bytes()),
        ("negative length", format!("{APPLY}Content-Length: -1\r\n\r\n{body}").into_bytes()),
        ("length of letters", format!("{APPLY}Content-Length: many\r\n\r\n{body}").into_bytes()),
        ("no length", format!("{APPLY}\r\n{body}").into_bytes()),
        (
            "overflowing length",
            format!("{APPLY}Content-Length: 99999999999999999999999\r\n\r\n{body}").into_bytes(),
        ),
        ("bad chunks", format!("{APPLY}Transfer-Encoding: chunked\r\n\r\nzz\r\n{body}").into()),
        ("huge chunk", format!("{APPLY}Transfer-Encoding: chunked\r\n\r\nffffffffff\r\nx").into()),
        (
            "chunks without an end",
            format!("{APPLY}Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n").into_bytes(),
        ),
    ];
    for (case, request) in &requests {
        let response = exchange(&device, request);
        assert_others_are_served(&device, case);
        assert!(
            !response.starts_with("HTTP/1.1 200") || *case == "odd header",
            "{case}: {response}"
        );
        send(&device, request);
        assert_others_are_served(&device, case);
    }
    let grown = device.memory_kib("VmHWM").saturating_sub(memory);
    println!("resident memory grew by {grown} KiB from {memory} KiB");
    assert!(grown < 16 << 10, "{grown} KiB");
    assert_eq!(device.workloads().len(), 1, "no malformed request may be applied");
    device.deploy(&service("db"));
    device.until_running(&["web", "db"]);
    assert_eq!(device.log_lines("panic"), [] as [String; 0]);
}

/// A request whose declared body length is too large is rejected before the body is sent.
#[test]
fn oversized_body_is_rejected_immediately() {
    let device = Device::running(&["web"]);
    for length in ["20000000", "100000000000"] {
        let mut stream = connect(&device);
        let head = "POST /v1/deploy/microservices:apply HTTP/1.1\r\nHost: x\r\n";
        stream.write_all(format!("{head}Content-Length: {length}\r\n\r\n#").as_bytes()).unwrap();
        let mut response = Vec::new();
        // The 413 response arrives immediately, after an interim response, but the connection stays
        // open, so do not read to EOF.
        while !String::from_utf8_lossy(&response).contains("HTTP/1.1 413") {
            let mut buffer = [0; 512];
            let read = stream.read(&mut buffer).unwrap();
            assert!(read > 0, "{}", String::from_utf8_lossy(&response));
            response.extend(&buffer[..read]);
        }
        drop(stream);
        assert_others_are_served(&device, length);
    }
}

/// Returns a keep-alive connection to the agent that has already received one response. The HTTP
/// server has assigned a thread to such a connection, so the test knows which threads are in use.
fn established_connection(device: &Device) -> UnixStream {
    let mut stream = connect(device);
    stream.write_all(b"GET /health/live HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    let mut response = [0; 12];
    stream.read_exact(&mut response).unwrap();
    assert_eq!(response, *b"HTTP/1.1 200");
    stream
}

#[test]
fn hundred_idle_clients_do_not_block_others() {
    let device = Device::running(&["web"]);
    let idle: Vec<UnixStream> = (0..100).map(|_| established_connection(&device)).collect();
    let half: Vec<UnixStream> = (0..20)
        .map(|_| {
            let mut stream = established_connection(&device);
            stream.write_all(b"GET /v1/ms HTTP/1.1\r\nHo").unwrap();
            stream
        })
        .collect();
    for _ in 0..20 {
        assert_others_are_served(&device, "with idle clients");
    }
    device.deploy(&service("db"));
    device.until_running(&["db"]);
    let ps = device.cli(&["ps"]);
    assert_eq!(ps.code, 0, "{}", ps.err);
    drop((idle, half));
    assert_others_are_served(&device, "after idle clients");
}

#[test]
fn clients_stalled_in_body_leave_a_thread_for_others() {
    let device = Device::running(&["web"]);
    let stalled: Vec<UnixStream> = (1..bargee::limits::API_THREADS)
        .map(|_| {
            let mut stream = established_connection(&device);
            let head = "POST /v1/deploy/microservices:apply HTTP/1.1\r\nContent-Length: 90000\r\n";
            stream.write_all(format!("{head}\r\n# begun").as_bytes()).unwrap();
            stream
        })
        .collect();
    for _ in 0..20 {
        assert_others_are_served(&device, "with stalled bodies");
    }
    drop(stalled);
    device.deploy(&service("db"));
    device.until_running(&["db"]);
}

#[test]
fn agent_shuts_down_promptly_despite_hanging_clients() {
    let mut device = Device::running(&["web"]);
    let mut hanging: Vec<UnixStream> = (0..10).map(|_| connect(&device)).collect();
    for stream in &mut hanging[..3] {
        stream.write_all(b"GET /v1/events?follow=true HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    }
    hanging[3].write_all(b"POST /v1/deploy/microservices:apply HTTP/1.1\r\nConte").unwrap();
    let start_ms = bargee::os::clock::boot_ms();
    device.sigterm();
    let took = Duration::from_millis(bargee::os::clock::boot_ms() - start_ms);
    assert_within("SIGTERM", took, Duration::from_secs(5));
    assert_eq!(device.container("web").status, "running");
}
