//! Tests the API's routes and error responses from a client's point of view.

use std::sync::Arc;

use crate::support::fake_backend::{modified, restarting};
use bargee::api::backend::BackendError;
use bargee::domain::ids::{DnsLabel, Uid, WorkloadKey};
use bargee::domain::protocol::{Applied, Change, Rejection, WorkloadAction};
use bargee::domain::spec::ValidationError;
use bargee::domain::status::{
    ConditionType, PullProgress, RuntimeState, State, TaskState, WorkloadStatus,
};
use bargee::domain::time::{BootInstant, Now};
use bargee::limits;
use serde_json::json;

use crate::api::http::{Connection, call, get, post};
use crate::support::fake_backend::{DB, FakeBackend, NOW, WEB, serve, stopped, view};

const APPLY: &str = "/v1/deploy/microservices:apply";

#[test]
fn readiness_check_reports_why_agent_is_not_ready() {
    let test_server = serve(FakeBackend::new());
    let ready = || get(&test_server.socket, "/health/ready");
    assert_eq!(get(&test_server.socket, "/health/live").json(), json!({"ok": true}));
    assert_eq!(ready().status, 200);
    test_server.fake.set(|state| state.status.listed = false);
    assert_eq!(ready().status, 503);
    assert!(ready().json()["reason"].as_str().unwrap().contains("not been listed yet"));
    test_server.fake.set(|state| {
        state.status.engine_up = false;
        state.status.engine_error = "no socket".into();
    });
    assert_eq!(
        ready().json(),
        json!({"ok": false, "reason": "container engine is unreachable: no socket"})
    );
    assert_eq!(get(&test_server.socket, "/health/live").status, 200);
}

#[test]
fn running_workload_has_expected_json_fields() {
    let test_server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let response = get(&test_server.socket, "/v1/ms/web");
    assert_eq!(response.status, 200);
    assert_eq!(response.header("Content-Type"), Some("application/json"));
    assert_eq!(
        response.json(),
        json!({
            "uid": WEB, "application": "shop", "name": "web", "source": "local",
            "node": "gate-1", "engine": "docker", "image": "nginx:1.27",
            "imageId": "sha256:abc", "desiredState": "running", "generation": 1,
            "observedGeneration": 1, "state": "Running", "substate": "Ok",
            "reason": "Running", "observedAt": NOW.wall_ms - 100_000,
            "rollout": {"phase": "Complete", "generation": 1},
            "result": {"generation": 1, "status": "Succeeded", "reason": "Ready"},
            "runtimeState": "RUNNING", "containerId": "c-web", "pid": 77,
            "ipAddress": "10.0.0.2", "ports": ["0.0.0.0:8080->80/tcp"],
            "createdAt": NOW.wall_ms - 90_000, "startedAt": NOW.wall_ms - 61_000,
            "cpuUsage": 12.35, "memoryUsage": 3 << 20, "errorMessage": "",
            "manifest": {"kind": "Workload", "metadata": {"name": "web"}},
        })
    );
}

#[test]
fn start_time_is_corrected_after_clock_jump_from_1970() {
    let seen = Now { instant: BootInstant(NOW.instant.0 - 61_000), wall_ms: 6_000 };
    let old = modified(view("shop", "web", WEB), |status| {
        status.container.started_at_ms = 5_000;
        status.container.run_observed_at = Some(seen);
    });
    let test_server = serve(FakeBackend::new().with([old]));
    let started = || get(&test_server.socket, "/v1/ms/web").json()["startedAt"].as_u64().unwrap();
    assert_eq!(started(), NOW.wall_ms - 61_000 - 1_000);
    // A small clock adjustment, such as NTP slewing, does not change the container start time that
    // the API reports.
    let seen = Now { wall_ms: NOW.wall_ms - 61_000 + 29_000, ..seen };
    let view =
        modified(view("shop", "web", WEB), |status| status.container.run_observed_at = Some(seen));
    test_server.fake.set(|state| state.views = vec![Arc::new(view)]);
    assert_eq!(started(), NOW.wall_ms - 61_000);
}

#[test]
fn state_info_reports_how_long_engine_is_unreachable() {
    let test_server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    test_server.fake.set(|state| {
        state.status.engine_up = false;
        state.status.engine_error = "no socket".into();
        state.status.unreachable_since = Some(BootInstant(NOW.instant.0 - 32_000));
    });
    let workload = get(&test_server.socket, "/v1/ms/web").json();
    assert_eq!(workload["stateInfo"], "container engine has been unreachable for 32s");
    assert_eq!(workload["state"], "Running", "the last observed state is kept");
}

#[test]
fn failing_workload_has_error_and_retry_fields() {
    let failing = modified(stopped("shop", "db", DB), |status| {
        status.state = State::PendingStarting;
        status.runtime_state = RuntimeState::Exiting;
        status.reason = restarting(3);
        status.next_attempt = Some(NOW.instant + bargee::domain::time::Millis(31_001));
        status.pull.progress = Some(PullProgress { done_bytes: 1, total_bytes: 2 });
        status.container.exit_code = Some(0);
        status.failures.message = "boom".into();
        status.failures.last_error = "boom".into();
        status.failures.last_error_at_ms = 5;
        status.failures.restart_count = 2;
        status.failures.attempts = 3;
        status.rollout.failed_update = Some((4, "no image".into()));
        status.rollout.failed_output = "one\ntwo\n".into();
        status.rollout.output_pending = true;
        status.rollout.will_retry = true;
    });
    let test_server = serve(FakeBackend::new().with([failing]));
    let workload = get(&test_server.socket, "/v1/ms/db").json();
    let expected = json!({
        "stateInfo": "exited with code 1; restart 3 in 32s", "nextAttemptAt": NOW.wall_ms + 31_001,
        "pullProgress": {"doneBytes": 1, "totalBytes": 2}, "exitCode": 0,
        "errorMessage": "boom", "lastError": "boom", "lastErrorAt": 5, "restartCount": 2,
        "failureCount": 3, "failedUpdate": {
            "generation": 4, "message": "no image", "willRetry": true,
            "output": ["one", "two"], "outputPending": true,
        },
    });
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(&workload[field], value, "{field}");
    }
    for absent in ["observedGeneration", "containerId", "pid", "startedAt", "cpuUsage", "ports"] {
        assert!(workload.get(absent).is_none(), "{absent}");
    }
}

#[test]
fn observed_at_is_the_latest_confirmation_by_the_engine() {
    let seconds_ago = |seconds: u64| BootInstant(NOW.instant.0 - seconds * 1_000);
    for (changed, is_unresponsive, expected) in [
        (Some(50), false, Some(20)),
        (Some(5), false, Some(5)),
        (Some(50), true, Some(50)),
        (None, false, None),
    ] {
        let observed_at = changed.map(seconds_ago);
        let web = modified(view("shop", "web", WEB), |status| {
            status.container.observed_at = observed_at;
            status.container.is_unresponsive = is_unresponsive;
        });
        let test_server = serve(FakeBackend::new().with([web]));
        test_server.fake.set(|state| state.last_list = Some(seconds_ago(20)));
        let workload = get(&test_server.socket, "/v1/ms/web").json();
        let expected = expected.map(|seconds: u64| NOW.wall_ms - seconds * 1_000);
        assert_eq!(workload["observedAt"].as_u64(), expected, "{changed:?}");
    }
}

#[test]
fn stopped_workload_reports_no_usage() {
    let test_server = serve(FakeBackend::new().with([stopped("shop", "web", WEB)]));
    let workload = get(&test_server.socket, "/v1/ms/web").json();
    for absent in ["cpuUsage", "memoryUsage"] {
        assert!(workload.get(absent).is_none(), "{absent}");
    }
}

#[test]
fn overdue_retry_has_no_countdown() {
    let due = WorkloadStatus {
        reason: restarting(3),
        next_attempt: Some(BootInstant(1)),
        ..view("a", "b", DB)
    };
    let test_server = serve(FakeBackend::new().with([due]));
    let workload = get(&test_server.socket, "/v1/ms/b").json();
    assert_eq!(workload["stateInfo"], "exited with code 1; restart 3");
    assert!(workload.get("nextAttemptAt").is_none());
}

#[test]
fn lists_are_filtered() {
    let test_server =
        serve(FakeBackend::new().with([view("shop", "web", WEB), stopped("shop", "db", DB)]));
    let names = |query: &str| {
        let list = get(&test_server.socket, &format!("/v1/ms{query}")).json();
        let items = list["items"].as_array().unwrap().clone();
        items.iter().map(|item| item["name"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(names(""), ["web", "db"]);
    assert_eq!(names("?state=stopped"), ["db"]);
    assert_eq!(names("?source=local&application=shop"), ["web", "db"]);
    assert!(names("?application=other").is_empty());
    assert!(names("?source=managed").is_empty());
}

#[test]
fn workload_actions_are_accepted_as_tasks() {
    let test_server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let calls = [
        ("POST", "/v1/ms/web/start", WorkloadAction::Start),
        ("POST", "/v1/ms/shop.web/stop", WorkloadAction::Stop),
        ("POST", "/v1/ms/shop%2Fweb/restart", WorkloadAction::Restart),
        ("POST", "/v1/ms/web/rebuild", WorkloadAction::Rebuild),
        ("POST", "/v1/ms/1111/kill?signal=HUP", WorkloadAction::Kill("SIGHUP".into())),
        ("DELETE", "/v1/ms/web", WorkloadAction::Remove),
    ];
    for (at, (method, path, _)) in calls.iter().enumerate() {
        let response = call(&test_server.socket, method, path);
        assert_eq!(response.status, 202, "{path}");
        assert_eq!(response.json(), json!({"task": at + 1, "revision": 44}), "{path}");
    }
    let recorded = test_server.fake.set(|state| state.actions.clone());
    let expected: Vec<_> =
        calls.into_iter().map(|(_, _, action)| (WEB.to_owned(), action)).collect();
    assert_eq!(recorded, expected);
}

#[test]
fn task_route_reports_state_and_message() {
    let test_server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    test_server.fake.set(|state| {
        state.tasks.insert(1, [TaskState::Failed].into());
        state.task_message = "too bad".into();
    });
    call(&test_server.socket, "POST", "/v1/ms/web/stop");
    let expected = json!({
        "id": 1, "action": "stop", "uid": WEB, "key": "shop/web", "state": "failed",
        "message": "too bad",
    });
    assert_eq!(get(&test_server.socket, "/v1/tasks/1").json(), expected);
    let unknown = get(&test_server.socket, "/v1/tasks/2");
    assert_eq!((unknown.status, unknown.code().as_str()), (404, "NOT_FOUND"));
}

#[test]
fn apply_accepts_file_list_or_raw_manifest() {
    let test_server = serve(FakeBackend::new());
    let key = WorkloadKey {
        application: DnsLabel::parse("shop").unwrap(),
        name: DnsLabel::parse("web").unwrap(),
    };
    let applied = Applied { key, uid: Uid::new(WEB), generation: 3, change: Change::Replaced };
    test_server.fake.set(|state| state.apply_results.push_back(Ok(vec![applied])));
    let files = br#"{"files":[{"name":"a.yaml","text":"x"},{"name":"b.yaml","text":"y"}]}"#;
    let response = post(&test_server.socket, APPLY, "application/json", files);
    assert_eq!(response.status, 200);
    assert_eq!(
        response.json(),
        json!({"revision": 43, "items": [
            {"key": "shop/web", "uid": WEB, "generation": 3, "change": "replaced"},
        ]})
    );
    post(&test_server.socket, &format!("{APPLY}?dryRun=true"), "application/yaml", b"kind: W");
    let recorded = test_server.fake.set(|state| state.applied.clone());
    let names: Vec<Vec<&str>> = recorded
        .iter()
        .map(|(files, _)| files.iter().map(|file| file.name.as_str()).collect())
        .collect();
    assert_eq!(names, [vec!["a.yaml", "b.yaml"], vec!["request body"]]);
    assert_eq!([recorded[0].1.dry_run, recorded[1].1.dry_run], [false, true]);
    assert_eq!(recorded[1].0[0].text, "kind: W");
}

#[test]
fn backend_errors_map_to_http_errors() {
    let test_server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let problem = ValidationError {
        file: "a.yaml".into(),
        line: 2,
        field: "spec.image".into(),
        message: "is missing".into(),
        conflict: None,
    };
    let text = "because".to_owned();
    let cases = [
        (BackendError::Invalid(vec![problem]), 422, "INVALID_ARGUMENT"),
        (BackendError::Rejected(Rejection::Conflict(text.clone())), 409, "CONFLICT"),
        (BackendError::Rejected(Rejection::Busy(text.clone())), 429, "BUSY"),
        (BackendError::Rejected(Rejection::Store(text.clone())), 503, "UNAVAILABLE"),
        (BackendError::Rejected(Rejection::NotFound(text.clone())), 404, "NOT_FOUND"),
        (BackendError::Timeout, 504, "DEADLINE_EXCEEDED"),
        (BackendError::Unavailable(text), 503, "UNAVAILABLE"),
    ];
    for (error, status, code) in cases {
        test_server.fake.set(|state| {
            state.apply_results = [Err(error.clone())].into();
            state.action_error = Some(error);
        });
        let responses = [
            post(&test_server.socket, APPLY, "application/yaml", b"x"),
            call(&test_server.socket, "POST", "/v1/ms/web/stop"),
        ];
        for response in responses {
            assert_eq!((response.status, response.code().as_str()), (status, code));
            assert_eq!(response.header("Retry-After"), (status == 429).then_some("1"));
        }
    }
}

#[test]
fn invalid_requests_return_json_errors() {
    let test_server = serve(FakeBackend::new());
    let cases = [
        ("GET", "/v1/nothing", 404, "NOT_FOUND"),
        ("GET", "/v1/ms/missing", 404, "NOT_FOUND"),
        ("POST", "/v1/ms/missing/stop", 404, "NOT_FOUND"),
        ("GET", "/v1/ms/missing/logs", 404, "NOT_FOUND"),
        ("PUT", "/v1/ms", 405, "METHOD_NOT_ALLOWED"),
        ("GET", "/v1/ms?sort=name", 400, "INVALID_ARGUMENT"),
    ];
    for (method, path, status, code) in cases {
        let response = call(&test_server.socket, method, path);
        assert_eq!((response.status, response.code().as_str()), (status, code), "{method} {path}");
    }
    assert_eq!(call(&test_server.socket, "PUT", "/v1/ms").header("Allow"), Some("GET"));
}

#[test]
fn ambiguous_name_error_lists_matches() {
    let test_server =
        serve(FakeBackend::new().with([view("shop", "web", WEB), view("lab", "web", DB)]));
    let response = get(&test_server.socket, "/v1/ms/web");
    assert_eq!((response.status, response.code().as_str()), (409, "CONFLICT"));
    assert_eq!(
        response.json()["error"]["details"],
        json!([{"uid": WEB, "key": "shop/web"}, {"uid": DB, "key": "lab/web"}])
    );
}

#[test]
fn system_routes_report_status_version_and_config() {
    let fake = FakeBackend::new().with([view("shop", "web", WEB), stopped("shop", "db", DB)]);
    fake.set(|state| {
        state.status.tasks = 3;
        state.status.conditions.set(
            ConditionType::ForeignContainers,
            "another store",
            BootInstant(0),
        );
    });
    let test_server = serve(fake);
    assert_eq!(
        get(&test_server.socket, "/v1/system/status").json(),
        json!({
            "node": "gate-1", "storeId": "5707e", "version": "9.9.9", "ready": true,
            "revision": 42, "health": "degraded",
            "problems": [{
                "type": "Condition", "subject": "ForeignContainers", "message": "another store",
            }],
            "engine": {
                "name": "docker", "version": "20.10.24", "apiVersion": "1.41", "up": true,
            },
            "eventStream": "up", "counts": {"Running": 1, "Stopped": 1},
            "queue": {"tasks": 3, "limit": limits::TASK_QUEUE},
            "journal": {"entries": 0, "failing": 0},
            "conditions": [{
                "type": "ForeignContainers", "message": "another store",
                "since": NOW.wall_ms - NOW.instant.0,
            }],
        })
    );
    let version = get(&test_server.socket, "/v1/system/version").json();
    assert_eq!(version, json!({"version": "9.9.9"}));
    let config = get(&test_server.socket, "/v1/system/config");
    assert_eq!(config.body, r#"{"node":"gate-1","engine":"docker"}"#);
}

#[test]
fn rejects_oversized_body_whether_fixed_length_or_chunked() {
    let test_server = serve(FakeBackend::new());
    let oversized = vec![b'x'; limits::BODY_BYTES + 1];
    let fixed_length = post(&test_server.socket, APPLY, "application/yaml", &oversized);
    assert_eq!((fixed_length.status, fixed_length.code().as_str()), (413, "TOO_LARGE"));

    let mut chunked = Connection::open(&test_server.socket);
    let head = format!("POST {APPLY} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n");
    chunked.send(head.as_bytes());
    chunked.send(format!("{:x}\r\n", oversized.len()).as_bytes());
    chunked.send(&oversized);
    chunked.send(b"\r\n0\r\n\r\n");
    assert_eq!(chunked.read_response().status, 413);

    let at_limit = &oversized[1..];
    assert_eq!(post(&test_server.socket, APPLY, "application/yaml", at_limit).status, 200);
    let applied_count = test_server.fake.set(|state| state.applied.len());
    assert_eq!(applied_count, 1, "only the body within the size limit should reach the agent");
}

#[test]
fn huge_content_length_does_not_crash_agent() {
    let test_server = serve(FakeBackend::new());
    let mut oversized_client = Connection::open(&test_server.socket);
    let head =
        format!("POST {APPLY} HTTP/1.1\r\nHost: x\r\nContent-Length: 900000000000000\r\n\r\n");
    oversized_client.send(head.as_bytes());
    oversized_client.send(b"kind");
    assert_eq!(oversized_client.read_response().status, 413);
    drop(oversized_client);
    let mut disconnecting_client = Connection::open(&test_server.socket);
    let length = limits::BODY_DRAIN_BYTES;
    disconnecting_client
        .send(format!("GET /v1/ms HTTP/1.1\r\nContent-Length: {length}\r\n\r\n").as_bytes());
    drop(disconnecting_client);
    for _ in 0..limits::API_THREADS + 1 {
        assert_eq!(get(&test_server.socket, "/health/live").status, 200);
    }
}

#[test]
fn truncated_body_is_not_applied() {
    let test_server = serve(FakeBackend::new());
    let mut short = Connection::open(&test_server.socket);
    let head = format!("POST {APPLY} HTTP/1.1\r\nHost: x\r\nContent-Length: 4000\r\n\r\nkind");
    short.send(head.as_bytes());
    drop(short);
    // Send a complete manifest and check that only this one is applied. If the server had accepted
    // the earlier, truncated request body, that manifest would have been applied first.
    assert_eq!(post(&test_server.socket, APPLY, "application/yaml", b"whole").status, 200);
    test_server.fake.set(|state| {
        assert!(state.applied.iter().all(|(files, _)| files[0].text == "whole"));
    });
}

#[test]
fn handler_panic_returns_500_and_worker_survives() {
    let test_server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    test_server.fake.set(|state| state.panics = true);
    for _ in 0..2 * limits::API_THREADS {
        let response = get(&test_server.socket, "/v1/ms");
        assert_eq!((response.status, response.code().as_str()), (500, "INTERNAL"));
        assert!(response.message().contains("GET /v1/ms"));
    }
    test_server.fake.set(|state| state.panics = false);
    assert_eq!(get(&test_server.socket, "/v1/ms").status, 200);
}

#[test]
fn keep_alive_connection_is_reused() {
    let test_server = serve(FakeBackend::new());
    let mut connection = Connection::open(&test_server.socket);
    for _ in 0..3 {
        connection.request("GET", "/v1/nothing", "", b"");
        assert_eq!(connection.read_response().status, 404);
    }
}

#[test]
fn response_to_head_has_no_body_and_http_1_0_closes_the_connection() {
    let test_server = serve(FakeBackend::new());
    let mut connection = Connection::open(&test_server.socket);
    connection.request("HEAD", "/health/live", "", b"");
    let response = connection.head();
    let headers = ["Allow", "Cache-Control", "X-Content-Type-Options"];
    assert_eq!(headers.map(|name| response.header(name)), ["GET", "no-store", "nosniff"].map(Some));
    connection.send(b"GET /v1/system/version HTTP/1.0\r\nConnection: keep-alive\r\n\r\n");
    let rest = connection.read_to_end();
    assert!(rest.starts_with("HTTP/1.0 200 ") && rest.ends_with(r#""9.9.9"}"#), "{rest}");
    assert!(rest.contains("\r\nConnection: close\r\n"), "{rest}");
}
