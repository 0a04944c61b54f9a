//! Who may do what, and where.

use bargee::api::access::Rights;
use bargee::domain::view::{State, View};
use bargee::limits;

use crate::cli::fake::{FULL, Fake, READ, Served, WEB, serve, serve_with, transition, view};
use crate::cli::http::{Answer, Connection};
use crate::cli::openapi::operations;
use crate::cli::terminal::Terminal;

/// All that a read-only token may do.
const READS: [&str; 15] = [
    "/health/live",
    "/health/ready",
    "/metrics",
    "/v1/ms",
    "/v1/ms/{id}",
    "/v1/tasks/{task}",
    "/v1/events",
    "/v1/journal",
    "/v1/journal/{seq}",
    "/v1/registries",
    "/v1/images",
    "/v1/volumes",
    "/v1/node/resources",
    "/v1/system/status",
    "/v1/system/version",
];

fn bearer(token: Option<&str>) -> String {
    token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default()
}

fn connect(served: &Served, over_tcp: bool) -> Connection {
    if over_tcp { Connection::tcp(served.address) } else { Connection::open(&served.socket) }
}

fn get(served: &Served, path: &str, headers: &str) -> Answer {
    let mut client = Connection::tcp(served.address);
    client.send(format!("GET {path} HTTP/1.1\r\n{headers}\r\n").as_bytes());
    client.answer()
}

#[test]
fn each_route_by_each_token_on_each_side() {
    let served = serve(Fake::new());
    let tokens = [None, Some("wrong"), Some(READ), Some(FULL)];
    for one in operations() {
        let reads = one.method == "GET" && READS.contains(&&*one.path);
        for (over_tcp, token) in [false, true].into_iter().flat_map(|tcp| tokens.map(|t| (tcp, t)))
        {
            let mut client = connect(&served, over_tcp);
            client.request(&one.method, &one.target(false), &bearer(token), b"");
            let status = client.head().status;
            let refusal = match token {
                None if over_tcp => Some(401),
                Some("wrong") => Some(401),
                Some(READ) if !reads => Some(403),
                // These are off.
                _ if one.path.starts_with("/v1/debug/") => Some(403),
                _ => None,
            };
            let refused = Some(status).filter(|status| [401, 403].contains(status));
            assert_eq!(refused, refusal, "{} {} {token:?}, TCP: {over_tcp}", one.method, one.path);
            assert!(one.statuses.contains(&status), "{} {}: {status}", one.method, one.path);
        }
    }
}

#[test]
fn without_a_token_nobody_hears_even_what_there_is() {
    let served = serve_with(Fake::new(), vec!["health"]);
    let status = |path| get(&served, path, "Host: x\r\n").status;
    let paths = ["/health/live", "/health/ready", "/metrics", "/v1/ms", "/v1/nothing"];
    assert_eq!(paths.map(status), [200, 200, 401, 401, 401]);
    let refused = get(&served, "/v1/ms", &format!("Host: x\r\nAuthorization: Basic {FULL}\r\n"));
    assert_eq!((refused.status, refused.header("WWW-Authenticate")), (401, Some("Bearer")));
    assert!(!refused.body.contains(FULL));
    let served = serve_with(Fake::new(), vec!["metrics"]);
    assert_eq!(
        paths.map(|path| get(&served, path, "Host: x\r\n").status),
        [401, 401, 200, 401, 401]
    );
}

#[test]
fn a_page_of_another_origin_cannot_act() {
    let served = serve(Fake::new());
    for over_tcp in [false, true] {
        for headers in [
            "Host: x\r\nOrigin: http://evil.example",
            "Host: x\r\nOrigin: null",
            "Host: x\r\nSec-Fetch-Site: cross-site",
            "Host: evil.example:7373",
            "Host: 127.0.0.1.evil.example",
        ] {
            let (mut page, token) = (connect(&served, over_tcp), bearer(Some(FULL)));
            page.send(
                format!("POST /v1/system/resume HTTP/1.1\r\n{token}{headers}\r\n\r\n").as_bytes(),
            );
            let answer = page.answer();
            assert_eq!(answer.code(), "FORBIDDEN", "{headers}");
            assert_eq!(answer.header("Access-Control-Allow-Origin"), None);
        }
    }
    served.fake.set(|inner| assert!(inner.acts.is_empty()));
    for host in ["localhost:7373", "10.0.0.7:7373", "[::ffff:10.0.0.7]:7373", "GATE.example"] {
        let headers = format!("Host: {host}\r\n{}", bearer(Some(READ)));
        assert_eq!(get(&served, "/v1/ms", &headers).status, 200, "{host}");
    }
}

#[test]
fn a_reader_sees_nothing_that_a_workload_is_given_and_cannot_say_who_he_is() {
    let served = serve(Fake::new().with([view("shop", "web", WEB)]));
    for path in ["/v1/ms", "/v1/ms/web"] {
        let sees = |token| {
            let headers = format!("Host: x\r\nBargee-Caller: full 1 x\r\n{}", bearer(Some(token)));
            get(&served, path, &headers).body.contains("manifest")
        };
        assert_eq!((sees(READ), sees(FULL)), (false, true));
    }
}

#[test]
fn nor_what_a_health_check_wrote() {
    let words = "unhealthy: exitCode=1 output=secret".to_owned();
    let [info, error_message, last_error] = [(); 3].map(|()| words.clone());
    let failed_update = Some((2, words.clone()));
    let web = View { info, error_message, last_error, failed_update, ..view("shop", "web", WEB) };
    let served = serve(Fake::new().with([web]));
    served.fake.set(|inner| {
        inner.transitions.push(transition(None, State::RunningOk, &words));
        inner.task_message = words;
    });
    assert_eq!(Terminal::of(&served).run("restart web --no-wait").exit, 0);
    for path in ["/v1/ms", "/v1/ms/web", "/v1/tasks/1", "/v1/events"] {
        let told = |token| {
            let mut client = Connection::tcp(served.address);
            client.request(
                "GET",
                path,
                &format!("Connection: close\r\n{}", bearer(Some(token))),
                b"",
            );
            let told = client.rest();
            (told.contains("exitCode=1"), told.contains("secret"))
        };
        assert_eq!((told(READ), told(FULL)), ((true, false), (true, true)), "{path}");
    }
}

#[test]
fn readers_who_take_nothing_of_large_answers_hold_up_nobody() {
    let many = (0..1_000).map(|number| view("shop", &format!("w{number}"), WEB));
    let served = serve(Fake::new().with(many));
    let slow = [(); limits::API_THREADS].map(|()| {
        let mut client = Connection::open(&served.socket);
        client.request("GET", "/v1/ms", &bearer(Some(READ)), b"");
        assert_eq!(client.head().status, 200);
        client
    });
    assert_eq!(crate::cli::http::get(&served.socket, "/health/live").status, 200);
    drop(slow);
}

#[test]
fn the_streams_of_a_token_end_with_it() {
    let served = serve(Fake::new());
    let mut stream = Connection::tcp(served.address);
    stream.request("GET", "/v1/events?follow", &bearer(Some(READ)), b"");
    assert_eq!(stream.head().status, 200);
    served.access.set_tokens(Rights::Read, &["another".to_owned()]);
    assert_eq!(stream.rest(), "", "no last chunk");
    assert_eq!(Terminal::of(&served).run("token rotate --read-only").out, "new-read\n");
}
