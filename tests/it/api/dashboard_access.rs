//! Tests of the dashboard's static files, logins and sessions on the TCP listener.

use std::io::Read;
use std::net::SocketAddr;

use bargee::api::backend::role::Role;
use bargee::domain::status::ReplayProgress;
use bargee::limits;
use bargee::os::http::remote::{Remote, RemoteUrl};
use serde_json::{Value, json};

use crate::api::cluster::Cluster;
use crate::api::http::{Connection, HttpResponse};
use crate::api::openapi::operations;
use crate::support::DEADLINE;
use crate::support::certificates::Certificates;
use crate::support::fake_backend::{
    ADMIN_TOKEN, FakeBackend, READ_ONLY_TOKEN, TestServer, WEB, serve, serve_tls, view,
};

pub const PAGE: &str = "/ui/pages/workloads";
const JSON: &str = "Content-Type: application/json\r\n";

/// The routes of the API that an admin's session may use.
const SESSION_ROUTES: &[&str] = &[
    "/v1/ms/{id}/start",
    "/v1/ms/{id}/stop",
    "/v1/ms/{id}/restart",
    "/v1/ms/{id}/rollback",
    "/v1/ms/{id}/logs",
    "/v1/tasks/{task}",
    "/v1/cluster/ms/{id}/start",
    "/v1/cluster/ms/{id}/stop",
    "/v1/cluster/ms/{id}/restart",
    "/v1/cluster/ms/{id}/logs",
    "/v1/cluster/ms/{id}/rollout:pause",
    "/v1/cluster/ms/{id}/rollout:resume",
    "/v1/cluster/ms/{id}/rollout:undo",
    "/v1/cluster/nodes/{node}/approve",
    "/v1/cluster/nodes:approve",
];

/// The secrets of a dashboard session, as header lines, and the address that issued them.
pub struct Session {
    pub address: SocketAddr,
    cookie: String,
    csrf_token: String,
}

impl Session {
    pub fn start(address: SocketAddr, login: &Value) -> Self {
        let response = log_in(address, login);
        assert_eq!(response.status, 200, "{response:?}");
        let cookie = response.header("Set-Cookie").unwrap().split(';').next().unwrap();
        let csrf_token = response.json()["csrfToken"].as_str().unwrap().to_owned();
        let cookie = format!("Cookie: {cookie}\r\n");
        Self { address, cookie, csrf_token: format!("X-CSRF-Token: {csrf_token}\r\n") }
    }

    fn with_token(server: &TestServer, token: &str) -> Self {
        Self::start(server.address, &json!({"token": token}))
    }

    pub fn headers(&self) -> String {
        format!("{}{}", self.cookie, self.csrf_token)
    }

    pub fn status(&self, method: &str, path: &str) -> u16 {
        send(self.address, method, path, &self.headers()).head().status
    }

    /// Opens a stream of the logs of `web` that stays open until the agent ends it.
    pub fn follow_logs(&self) -> Connection {
        let mut stream = send(self.address, "GET", "/v1/ms/web/logs?follow", &self.headers());
        assert_eq!(stream.head().status, 200);
        stream
    }
}

pub fn log_in(address: SocketAddr, login: &Value) -> HttpResponse {
    let mut client = Connection::tcp(address);
    client.request("POST", "/ui/session", JSON, login.to_string().as_bytes());
    client.read_response()
}

pub fn send(address: SocketAddr, method: &str, path: &str, headers: &str) -> Connection {
    let mut client = Connection::tcp(address);
    client.request(method, path, headers, b"");
    client
}

pub fn server() -> TestServer {
    serve(FakeBackend::new().with([view("shop", "web", WEB)]))
}

#[test]
fn static_files_need_no_login_and_have_security_headers() {
    let server = server();
    let mut client = Connection::tcp(server.address);
    let mut get = |path| {
        client.request("GET", path, "Sec-Fetch-Site: cross-site\r\n", b"");
        client.read_response()
    };
    for path in ["/", "/ui"] {
        let response = get(path);
        assert_eq!((response.status, response.header("Location")), (302, Some("/ui/")));
    }
    for path in ["/ui/", "/ui/app.js", "/ui/app.css", "/ui/icon.svg"] {
        let response = get(path);
        let policy = response.header("Content-Security-Policy").unwrap();
        assert!(policy.starts_with("default-src 'none'; script-src 'self';"), "{policy}");
        assert!(policy.ends_with("frame-ancestors 'none'"), "{policy}");
        let names = ["Cache-Control", "X-Content-Type-Options", "Cross-Origin-Resource-Policy"];
        let values = names.map(|name| response.header(name).unwrap());
        assert_eq!((response.status, values), (200, ["no-cache", "nosniff", "same-origin"]));
    }
}

#[test]
fn pages_are_compressed_and_not_sent_to_a_client_that_has_them() {
    let server = server();
    let session = Session::with_token(&server, ADMIN_TOKEN);
    let get = |extra: &str| send(server.address, "GET", PAGE, &(session.headers() + extra));
    let plain = get("").read_response();
    assert_eq!((plain.status, plain.header("Cache-Control")), (200, Some("no-store")));

    let mut client = get("Accept-Encoding: br, gzip\r\nConnection: close\r\n");
    assert_eq!(client.head().header("Content-Encoding"), Some("gzip"));
    let mut text = String::new();
    flate2::read::GzDecoder::new(client.into_reader()).read_to_string(&mut text).unwrap();
    assert_eq!(text, plain.body);

    let condition = format!("If-None-Match: {}\r\n", plain.header("ETag").unwrap());
    let mut client = get(&format!("{condition}Connection: close\r\n"));
    assert_eq!((client.head().status, client.read_to_end().as_str()), (304, ""));
    let mut other =
        send(server.address, "GET", "/ui/pages/graph", &(session.headers() + &condition));
    assert_eq!(other.head().status, 200);
}

#[test]
fn cookie_is_named_after_the_port_and_is_secure_only_over_tls() {
    let set_cookie = |mut client: Connection, host: &str| {
        let body = json!({"token": ADMIN_TOKEN}).to_string();
        let headers = format!("Host: {host}\r\n{JSON}Content-Length: {}\r\n", body.len());
        client.send(format!("POST /ui/session HTTP/1.1\r\n{headers}\r\n{body}").as_bytes());
        let response = client.read_response();
        let (name, rest) = response.header("Set-Cookie").unwrap().split_once('=').unwrap();
        format!("{name}={}", &rest[64..])
    };
    let server = server();
    assert_eq!(
        set_cookie(Connection::tcp(server.address), "[::1]:8001"),
        "bargee-session-8001=; Path=/; HttpOnly; SameSite=Strict"
    );
    let certificates = Certificates::new();
    let server = serve_tls(FakeBackend::new(), &certificates);
    let url = RemoteUrl::parse(&format!("https://{}", server.address)).unwrap();
    let stream = Remote::new(url, None, &certificates.client_options()).unwrap().open(DEADLINE);
    assert_eq!(
        set_cookie(Connection::from_stream(stream.unwrap()), "gate.example"),
        "bargee-session=; Path=/; HttpOnly; SameSite=Strict; Secure"
    );
}

#[test]
fn login_needs_an_admin_or_read_only_token_in_json_from_the_own_origin() {
    let server = server();
    for (token, read_only) in [(ADMIN_TOKEN, false), (READ_ONLY_TOKEN, true)] {
        assert_eq!(log_in(server.address, &json!({"token": token})).json()["readOnly"], read_only);
    }
    for (login, status) in [
        (json!({"token": "wrong"}), 401),
        (json!({"code": ADMIN_TOKEN}), 401),
        (json!({}), 400),
        (json!({"token": "x".repeat(limits::LOGIN_BODY_BYTES)}), 413),
    ] {
        assert_eq!(log_in(server.address, &login).status, status, "{login:.80}");
    }
    for (headers, status) in
        [("Content-Type: text/plain\r\n", 400), (&format!("{JSON}Origin: http://x:81\r\n"), 403)]
    {
        let (mut client, login) = (Connection::tcp(server.address), json!({"token": ADMIN_TOKEN}));
        client.request("POST", "/ui/session", headers, login.to_string().as_bytes());
        assert_eq!(client.head().status, status, "{headers}");
    }
}

#[test]
fn request_needs_the_cookie_and_csrf_token_of_one_session_and_the_own_origin() {
    let server = server();
    let [own, other] = [(); 2].map(|()| Session::with_token(&server, ADMIN_TOKEN));
    let both = own.headers();
    for (headers, status) in [
        (format!("{both}Origin: http://x\r\nSec-Fetch-Site: same-origin\r\n"), 200),
        (format!("Cookie: shop=ä; bargee-session=planted\r\n{both}"), 200),
        ("Sec-Fetch-Site: same-origin\r\n".to_owned(), 401),
        (own.cookie.clone(), 401),
        (own.csrf_token.clone(), 401),
        (format!("{}{}", own.cookie, other.csrf_token), 401),
        (format!("{both}Origin: http://x:8080\r\n"), 403),
        (format!("{both}Origin: null\r\n"), 403),
        (format!("{both}Sec-Fetch-Site: same-site\r\n"), 403),
    ] {
        assert_eq!(send(server.address, "GET", PAGE, &headers).head().status, status, "{headers}");
    }
    let mut rebound = Connection::tcp(server.address);
    rebound.send(format!("GET {PAGE} HTTP/1.1\r\nHost: evil.example\r\n{both}\r\n").as_bytes());
    assert_eq!(rebound.head().status, 403);
    let bearer = format!("Origin: http://x\r\nAuthorization: Bearer {ADMIN_TOKEN}\r\n");
    assert_eq!(send(server.address, "GET", "/v1/ms", &bearer).head().status, 403);
}

#[test]
fn sessions_reach_only_the_routes_of_the_dashboard() {
    let server = server();
    let admin = Session::with_token(&server, ADMIN_TOKEN);
    let reader = Session::with_token(&server, READ_ONLY_TOKEN);
    assert_eq!(reader.status("GET", PAGE), 200);
    for operation in operations() {
        let (method, path) = (operation.method.as_str(), operation.path.as_str());
        let allows = |session: &Session| session.status(method, &operation.target(false)) != 403;
        assert_eq!(allows(&admin), SESSION_ROUTES.contains(&path), "{method} {path}");
        assert_eq!(allows(&reader), path == "/v1/tasks/{task}", "{method} {path}");
    }
}

#[test]
fn logout_and_token_rotation_end_a_session_and_its_streams() {
    let server = server();
    let (_log, receiver) = crossbeam_channel::unbounded();
    server.fake.set(|state| state.streams.log = Some(receiver));
    let [first, second] = [(); 2].map(|()| Session::with_token(&server, ADMIN_TOKEN));
    let reader = Session::with_token(&server, READ_ONLY_TOKEN);
    let statuses = || [&first, &second, &reader].map(|session| session.status("GET", PAGE));
    let mut streams = [first.follow_logs(), second.follow_logs()];

    assert_eq!(first.status("DELETE", "/ui/session"), 200);
    assert_eq!(streams[0].read_to_end(), "");
    assert_eq!(statuses(), [401, 200, 200]);

    server.access.set_tokens(Role::Admin, &["another".to_owned()]);
    assert_eq!(streams[1].read_to_end(), "");
    server.access.set_tokens(Role::Admin, &[ADMIN_TOKEN.to_owned()]);
    assert_eq!(statuses(), [401, 401, 200]);
}

#[test]
fn read_only_logins_evict_only_read_only_sessions() {
    let server = server();
    let oldest = [ADMIN_TOKEN, READ_ONLY_TOKEN].map(|token| Session::with_token(&server, token));
    for _ in 0..limits::MAX_SESSIONS {
        Session::with_token(&server, READ_ONLY_TOKEN);
    }
    assert_eq!(oldest.map(|session| session.status("GET", PAGE)), [200, 401]);
}

#[test]
fn recovering_agent_accepts_logins_and_reports_its_progress() {
    let server = server();
    server.fake.set(|state| state.status.recovering = Some(ReplayProgress { done: 1, total: 3 }));
    let session = Session::with_token(&server, ADMIN_TOKEN);
    assert_eq!(session.status("GET", "/ui/"), 200);
    let response = send(server.address, "GET", PAGE, &session.headers()).read_response();
    assert_eq!((response.status, &response.json()["error"]["details"]["total"]), (503, &json!(3)));
}

#[test]
fn coordinator_without_the_node_role_serves_the_dashboard() {
    let cluster = Cluster::with_nodes(&["n1"]);
    let session = Session::with_token(&cluster.server, READ_ONLY_TOKEN);
    for path in ["/ui/", "/ui/pages/", "/ui/pages/cluster/nodes"] {
        assert_eq!(session.status("GET", path), 200, "{path}");
    }
}
