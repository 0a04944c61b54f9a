//! Tests API authentication and authorization on the Unix socket and over TCP.

use crate::support::fake_backend::{DB, modified};
use bargee::api::backend::role::Role;
use bargee::domain::runtime::health::failure_message;
use bargee::domain::spec::{Condition, UnmetDependency};
use bargee::domain::status::{RolloutPhase, State, StatusReason};

use bargee::limits;

use crate::api::http::{Connection, HttpResponse};
use crate::api::openapi::operations;
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{
    ADMIN_TOKEN, FakeBackend, READ_ONLY_TOKEN, TestServer, WEB, serve, serve_with, transition, view,
};

/// The routes that a read-only token may use.
const READ_ONLY_ROUTES: &[&str] = &[
    "/health/live",
    "/health/ready",
    "/metrics",
    "/v1/ms",
    "/v1/ms/{id}",
    "/v1/ms/{id}/history",
    "/v1/tasks/{task}",
    "/v1/events",
    "/v1/journal",
    "/v1/journal/{seq}",
    "/v1/registries",
    "/v1/secrets",
    "/v1/models",
    "/v1/models/{name}",
    "/v1/knowledge",
    "/v1/knowledge/{name}",
    "/v1/images",
    "/v1/volumes",
    "/v1/node/resources",
    "/v1/system/status",
    "/v1/system/controlplane",
    "/v1/system/version",
    "/v1/cluster",
    "/v1/cluster/ms",
    "/v1/cluster/ms/{id}",
    "/v1/cluster/ms/{id}/history",
    "/v1/cluster/ms/{id}/rollout",
    "/v1/cluster/applications/{application}/rollout",
    "/v1/cluster/rollouts",
    "/v1/cluster/events",
    "/v1/cluster/registries",
    "/v1/cluster/secrets",
    "/v1/cluster/nodes",
    "/v1/cluster/nodes/{node}",
    "/v1/cluster/nodes/{node}/drain",
    "/v1/cluster/nodes/{node}/resources",
    "/v1/cluster/pools",
    "/v1/cluster/pools/{pool}/resources",
];

fn bearer(token: Option<&str>) -> String {
    token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default()
}

fn connect(test_server: &TestServer, over_tcp: bool) -> Connection {
    if over_tcp {
        Connection::tcp(test_server.address)
    } else {
        Connection::open(&test_server.socket)
    }
}

fn get(test_server: &TestServer, path: &str, headers: &str) -> HttpResponse {
    let mut client = Connection::tcp(test_server.address);
    client.send(format!("GET {path} HTTP/1.1\r\n{headers}\r\n").as_bytes());
    client.read_response()
}

#[test]
fn every_route_enforces_its_role_on_both_listeners() {
    let test_server = serve(FakeBackend::new());
    let tokens = [None, Some("wrong"), Some(READ_ONLY_TOKEN), Some(ADMIN_TOKEN)];
    for operation in operations() {
        let is_read_only =
            operation.method == "GET" && READ_ONLY_ROUTES.contains(&&*operation.path);
        for (over_tcp, token) in [false, true].into_iter().flat_map(|tcp| tokens.map(|t| (tcp, t)))
        {
            let mut client = connect(&test_server, over_tcp);
            client.request(&operation.method, &operation.target(false), &bearer(token), b"");
            let status = client.head().status;
            let expected_rejection = match token {
                None if over_tcp => Some(401),
                Some("wrong") => Some(401),
                Some(READ_ONLY_TOKEN) if !is_read_only => Some(403),
                // The debug endpoints are disabled in this test server.
                _ if operation.path.starts_with("/v1/debug/") => Some(403),
                _ => None,
            };
            let rejection = Some(status).filter(|status| [401, 403].contains(status));
            assert_eq!(
                rejection, expected_rejection,
                "{} {} {token:?}, TCP: {over_tcp}",
                operation.method, operation.path
            );
            assert!(
                operation.statuses.contains(&status),
                "{} {}: {status}",
                operation.method,
                operation.path
            );
        }
    }
}

#[test]
fn only_the_local_socket_may_trust_an_image() {
    let test_server = serve(FakeBackend::new());
    for (over_tcp, expected) in [(false, 200), (true, 403)] {
        let mut client = connect(&test_server, over_tcp);
        client.request(
            "POST",
            "/v1/images:load?trust=true",
            &bearer(Some(ADMIN_TOKEN)),
            b"archive",
        );
        assert_eq!(client.head().status, expected);
    }
}

#[test]
fn anonymous_client_gets_401_except_on_public_routes() {
    let test_server = serve_with(FakeBackend::new(), vec!["health"]);
    let status = |path| get(&test_server, path, "Host: x\r\n").status;
    let paths = ["/health/live", "/health/ready", "/metrics", "/v1/ms", "/v1/nothing"];
    assert_eq!(paths.map(status), [200, 200, 401, 401, 401]);
    let rejected =
        get(&test_server, "/v1/ms", &format!("Host: x\r\nAuthorization: Basic {ADMIN_TOKEN}\r\n"));
    assert_eq!((rejected.status, rejected.header("WWW-Authenticate")), (401, Some("Bearer")));
    assert!(!rejected.body.contains(ADMIN_TOKEN));
    let test_server = serve_with(FakeBackend::new(), vec!["metrics"]);
    assert_eq!(
        paths.map(|path| get(&test_server, path, "Host: x\r\n").status),
        [401, 401, 200, 401, 401]
    );
}

#[test]
fn rejects_browser_requests_and_unknown_hosts() {
    let test_server = serve(FakeBackend::new());
    for over_tcp in [false, true] {
        for headers in [
            "Host: x\r\nOrigin: http://evil.example",
            "Host: x\r\nOrigin: null",
            "Host: x\r\nSec-Fetch-Site: cross-site",
            "Host: evil.example:7373",
            "Host: 127.0.0.1.evil.example",
        ] {
            let (mut page, token) = (connect(&test_server, over_tcp), bearer(Some(ADMIN_TOKEN)));
            page.send(
                format!("POST /v1/system/resume HTTP/1.1\r\n{token}{headers}\r\n\r\n").as_bytes(),
            );
            let response = page.read_response();
            assert_eq!(response.code(), "FORBIDDEN", "{headers}");
            assert_eq!(response.header("Access-Control-Allow-Origin"), None);
        }
    }
    test_server.fake.set(|state| assert!(state.requests.is_empty()));
    for host in ["localhost:7373", "10.0.0.7:7373", "[::ffff:10.0.0.7]:7373", "GATE.example"] {
        let headers = format!("Host: {host}\r\n{}", bearer(Some(READ_ONLY_TOKEN)));
        assert_eq!(get(&test_server, "/v1/ms", &headers).status, 200, "{host}");
    }
}

#[test]
fn read_only_token_sees_no_manifest() {
    let test_server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    for path in ["/v1/ms", "/v1/ms/web"] {
        let sees_manifest = |token| {
            let headers = format!("Host: x\r\n{}", bearer(Some(token)));
            get(&test_server, path, &headers).body.contains("manifest")
        };
        assert_eq!((sees_manifest(READ_ONLY_TOKEN), sees_manifest(ADMIN_TOKEN)), (false, true));
    }
}

#[test]
fn no_read_only_route_shows_probe_or_container_output() {
    let error = failure_message(1, "secret");
    let web = modified(view("shop", "web", WEB), |status| {
        status.reason = StatusReason::RolledBack {
            generation: 2,
            error: error.clone(),
            next_attempt: Some(2),
            unhealthy: Some(error.clone()),
        };
        status.failures.message = error.clone();
        status.failures.last_error = error.clone();
        status.rollout.phase = RolloutPhase::RolledBack;
        status.rollout.failed_update = Some((2, error.clone()));
        status.rollout.failed_output = "secret".into();
    });
    let (key, condition) = (web.manifest.key.clone(), Condition::Healthy);
    let unmet_dependencies = vec![UnmetDependency { key, condition, is_being_replaced: false }];
    let dependent = modified(view("shop", "db", DB), |status| {
        status.waits.unmet_dependencies = unmet_dependencies
    });
    let test_server = serve(FakeBackend::new().with([web, dependent]));
    test_server.fake.set(|state| {
        state.transitions.push(transition(None, State::RunningOk, &error));
        state.task_message = error;
    });
    assert_eq!(Terminal::of(&test_server).run("restart web --no-wait").exit, 0);
    let read = |route: &str, token| {
        let path = route.replace("{id}", "web").replace("{task}", "1").replace("{seq}", "1");
        let mut client = Connection::tcp(test_server.address);
        client.request("GET", &path, &format!("Connection: close\r\n{}", bearer(Some(token))), b"");
        client.read_to_end()
    };
    for route in READ_ONLY_ROUTES {
        let response = read(route, READ_ONLY_TOKEN);
        assert!(!response.contains("secret"), "{route}: {response}");
    }
    for route in ["/v1/ms", "/v1/ms/{id}", "/v1/tasks/{task}", "/v1/events"] {
        assert!(read(route, READ_ONLY_TOKEN).contains("exitCode=1"), "{route}");
        assert!(read(route, ADMIN_TOKEN).contains("exitCode=1 output=secret"), "{route}");
    }
    let response = read("/v1/ms/{id}", READ_ONLY_TOKEN);
    assert!(
        response.contains("(exitCode=1); the previous generation"),
        "text after the output is kept: {response}"
    );
}

#[test]
fn stalled_readers_of_large_responses_do_not_block_others() {
    let many = (0..1_000).map(|number| view("shop", &format!("w{number}"), WEB));
    let test_server = serve(FakeBackend::new().with(many));
    let slow = [(); limits::API_THREADS].map(|()| {
        let mut client = Connection::open(&test_server.socket);
        client.request("GET", "/v1/ms", &bearer(Some(READ_ONLY_TOKEN)), b"");
        assert_eq!(client.head().status, 200);
        client
    });
    assert_eq!(crate::api::http::get(&test_server.socket, "/health/live").status, 200);
    drop(slow);
}

#[test]
fn revoking_a_token_ends_its_streams() {
    let test_server = serve(FakeBackend::new());
    let mut stream = Connection::tcp(test_server.address);
    stream.request("GET", "/v1/events?follow", &bearer(Some(READ_ONLY_TOKEN)), b"");
    assert_eq!(stream.head().status, 200);
    test_server.access.set_tokens(Role::ReadOnly, &["another".to_owned()]);
    assert_eq!(stream.read_to_end(), "", "an aborted stream has no final chunk");
    assert_eq!(Terminal::of(&test_server).run("token rotate --read-only").out, "new-read\n");
}

#[test]
fn internal_socket_executes_nothing_that_the_front_end_did_not_authorize() {
    let test_server = serve(FakeBackend::new());
    let internal_socket = test_server.socket.with_file_name("http.sock");
    for headers in [bearer(Some(ADMIN_TOKEN)), "Bargee-Request-Key: 3\r\n".to_owned()] {
        let mut client = Connection::open(&internal_socket);
        client.request("POST", "/v1/system/resume", &headers, b"");
        assert_eq!(client.head().status, 500, "{headers}");
    }
    test_server.fake.set(|state| assert!(state.requests.is_empty()));
}

#[test]
fn request_cannot_borrow_the_authorization_of_the_one_before_it() {
    let test_server = serve(FakeBackend::new());
    let second = "POST /v1/system/resume HTTP/1.1\r\nHost: x\r\n\r\n";
    // With `Connection: upgrade`, tiny_http would take everything that follows as the body.
    let headers = format!("{}Connection: upgrade\r\n", bearer(Some(ADMIN_TOKEN)));
    let first = format!(
        "POST /v1/deploy/microservices:apply HTTP/1.1\r\nHost: x\r\n{headers}\
         Content-Length: {}\r\n\r\n{second}",
        second.len()
    );
    let mut client = Connection::tcp(test_server.address);
    client.send(format!("{first}{second}").as_bytes());
    assert_eq!([(); 2].map(|()| client.read_response().status), [200, 401]);
    test_server.fake.set(|state| {
        assert_eq!((&*state.applied[0].0[0].text, state.requests.len()), (second, 0));
    });
}
