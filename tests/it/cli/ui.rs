//! Tests of `bargee ui`, which runs as a child process because it ends only on a signal.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use bargee::limits;
use serde_json::{Value, json};

use crate::api::dashboard_access::{PAGE, Session, log_in, send, server};
use crate::api::http::{Connection, get};
use crate::cli::terminal::Terminal;
use crate::support::clear_settings;
use crate::support::fake_backend::ADMIN_TOKEN;

/// A running `bargee ui`. Dropping it kills the process.
struct Ui {
    process: Child,
    urls: BufReader<ChildStdout>,
}

impl Ui {
    fn start(socket: &Path, options: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_bargee"));
        clear_settings(&mut command).args(["ui", "--port", "0", "--socket"]).arg(socket);
        command.args(options).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.spawn().unwrap();
        Self { urls: BufReader::new(process.stdout.take().unwrap()), process }
    }

    /// Reads the next URL, and returns its address and the body of a login with its code.
    fn read_url(&mut self) -> (SocketAddr, Value) {
        let mut url = String::new();
        self.urls.read_line(&mut url).unwrap();
        let rest = url.trim_end().strip_prefix("http://").unwrap();
        let (address, code) = rest.split_once("/ui/#code=").unwrap();
        (address.parse().unwrap(), json!({"code": code}))
    }

    fn press_enter(&mut self) {
        self.process.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    }

    fn log_in(&mut self) -> Session {
        let (address, login) = self.read_url();
        Session::start(address, &login)
    }
}

impl Drop for Ui {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn url_logs_in_once_and_enter_prints_another() {
    let server = server();
    let mut ui = Ui::start(&server.socket, &[]);
    let (address, login) = ui.read_url();
    assert_eq!(Session::start(address, &login).status("POST", "/v1/ms/web/restart"), 202);
    assert_eq!(log_in(address, &login).status, 401);
    ui.press_enter();
    assert_eq!(ui.log_in().status("GET", PAGE), 200);
}

#[test]
fn codes_and_sessions_work_only_through_their_own_process() {
    let server = server();
    let (mut admin, mut reader) =
        (Ui::start(&server.socket, &[]), Ui::start(&server.socket, &["--read-only"]));
    let (reader, (address, login)) = (reader.log_in(), admin.read_url());
    assert_eq!(reader.status("GET", PAGE), 200);
    assert_eq!(reader.status("POST", "/v1/ms/web/restart"), 403);

    let elsewhere = [reader.address, server.address];
    assert_eq!(elsewhere.map(|address| log_in(address, &login).status), [401, 401]);
    let headers = Session::start(address, &login).headers();
    assert_eq!(elsewhere.map(|at| send(at, "GET", PAGE, &headers).head().status), [401, 401]);
}

#[test]
fn port_never_has_the_rights_of_the_socket() {
    let server = server();
    let mut ui = Ui::start(&server.socket, &[]);
    let (address, _) = ui.read_url();
    assert_eq!(log_in(address, &json!({"token": ADMIN_TOKEN})).status, 401);
    let bearer = format!("Authorization: Bearer {ADMIN_TOKEN}\r\n");
    for (request, headers) in [
        ("POST /v1/system/resume", ""),
        ("POST /v1/system/resume", bearer.as_str()),
        ("POST /v1/ms/web/restart", ""),
        ("POST /v1/ui/7/codes", ""),
        ("POST /v1/ui/7/connect", "Connection: Upgrade\r\nUpgrade: tcp\r\n"),
        ("GET /metrics", ""),
        ("GET /ui/../v1/ms", ""),
        ("GET /ui/pages/workloads", ""),
    ] {
        let attack = format!("{request} HTTP/1.1\r\nHost: x\r\n{headers}\r\n");
        let mut first = Connection::tcp(address);
        first.send(attack.as_bytes());
        assert_eq!(first.head().status, 401, "{attack}");

        let mut pipelined = Connection::tcp(address);
        pipelined.send(format!("GET /ui/ HTTP/1.1\r\nHost: x\r\n\r\n{attack}").as_bytes());
        let statuses = [pipelined.read_response().status, pipelined.head().status];
        assert_eq!(statuses, [200, 401], "{attack}");
    }
    server.fake.set(|state| assert!(state.requests.is_empty() && state.actions.is_empty()));
}

#[test]
fn idle_connections_to_the_port_do_not_evict_clients_of_the_socket() {
    let server = server();
    let mut ui = Ui::start(&server.socket, &[]);
    let session = ui.log_in();
    let mut cli = Connection::open(&server.socket);
    let _flood: Vec<_> = (0..=limits::MAX_IDLE_UNIX_CONNECTIONS)
        .map(|_| {
            let mut client = send(session.address, "GET", "/", "");
            assert_eq!(client.read_response().status, 302);
            client
        })
        .collect();
    cli.request("GET", "/v1/ms", "", b"");
    assert_eq!((cli.head().status, session.status("GET", PAGE)), (200, 200));
}

#[test]
fn log_streams_of_sessions_leave_room_for_the_cli() {
    let server = server();
    let (_log, receiver) = crossbeam_channel::unbounded();
    server.fake.set(|state| state.streams.log = Some(receiver));
    let mut ui = Ui::start(&server.socket, &[]);
    let session = ui.log_in();
    let _streams = [(); limits::MAX_SESSION_STREAMS].map(|()| session.follow_logs());
    assert_eq!(session.status("GET", "/v1/ms/web/logs?follow"), 503);
    assert_eq!(get(&server.socket, "/v1/images").status, 200);
}

#[test]
fn token_holder_cannot_create_codes() {
    let server = server();
    let bearer = format!("Authorization: Bearer {ADMIN_TOKEN}\r\n");
    assert_eq!(send(server.address, "POST", "/v1/ui/7/codes", &bearer).head().status, 409);
}

#[test]
fn fails_without_a_free_port_or_a_local_agent() {
    let (terminal, taken) = (Terminal::without_agent(), TcpListener::bind("127.0.0.1:0").unwrap());
    let output = terminal.run(&format!("ui --port {}", taken.local_addr().unwrap().port()));
    assert!(output.exit == 1 && output.err.contains("choose a port with --port"), "{output:?}");
    assert_eq!(terminal.run("ui --port 0").exit, 10);
    assert_eq!(terminal.run("ui --host gate:7373").exit, 2);
}
