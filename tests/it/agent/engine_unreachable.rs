//! Tests with a container engine that is unreachable or returns invalid responses. The agent must
//! not mistake unknown containers for missing ones, must log the start and the end of the outage
//! once each, and must keep serving API requests.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::support::device::{Device, service};
use crate::support::scripted_engine::{InjectedFault, Route, ScriptedEngine, SocketFile};
use crate::support::{run_in_parallel, until};
use bargee::api::wire;

/// One way in which the fake container engine can fail.
struct Outage {
    begin: fn(&ScriptedEngine),
    /// A substring of the reason that `/health/ready` reports during this outage.
    cause: &'static str,
    /// Whether only container list requests fail. The test also cuts the event stream, which the
    /// agent then logs as a separate problem.
    only_lists: bool,
}

const fn full_outage(begin: fn(&ScriptedEngine), cause: &'static str) -> Outage {
    Outage { begin, cause, only_lists: false }
}

const fn list_outage(begin: fn(&ScriptedEngine), cause: &'static str) -> Outage {
    Outage { begin, cause, only_lists: true }
}

const OUTAGES: [(&str, Outage); 11] = [
    (
        "absent",
        full_outage(|engine| engine.stop_listening(SocketFile::Removed), "no engine socket at"),
    ),
    (
        "stale socket",
        full_outage(
            |engine| engine.stop_listening(SocketFile::LeftBehind),
            "connection refused on socket",
        ),
    ),
    (
        "silent",
        full_outage(|engine| engine.inject_all(InjectedFault::Hang), "did not respond within"),
    ),
    (
        "half",
        full_outage(
            |engine| engine.inject_all(InjectedFault::TruncatedResponse),
            "truncated response",
        ),
    ),
    (
        "garbage",
        full_outage(
            |engine| engine.inject_all(InjectedFault::Garbage),
            "is not a container engine",
        ),
    ),
    (
        "500",
        full_outage(|engine| engine.inject_all(InjectedFault::Status(500)), "the script says 500"),
    ),
    (
        "silent list",
        list_outage(
            |engine| engine.inject(Route::List, InjectedFault::Hang),
            "did not respond within",
        ),
    ),
    (
        "truncated list",
        list_outage(
            |engine| engine.inject(Route::List, InjectedFault::TruncatedResponse),
            "truncated response",
        ),
    ),
    (
        "lost list",
        list_outage(|engine| engine.inject(Route::List, InjectedFault::LostResponse), "connection"),
    ),
    (
        "list of the wrong type",
        list_outage(
            |engine| respond_to_list_with(engine, "{\"a\": 1}"),
            "invalid response from the engine",
        ),
    ),
    (
        "list with incomplete JSON",
        list_outage(
            |engine| respond_to_list_with(engine, "[{\"Id\": \"x\"}, "),
            "invalid response from the engine",
        ),
    ),
];

fn respond_to_list_with(engine: &ScriptedEngine, body: &str) {
    engine.inject(Route::List, InjectedFault::Body(body.to_owned()));
}

fn end_outage(engine: &ScriptedEngine, outage: &Outage) {
    if outage.cause.contains("socket") {
        engine.start_listening();
    }
    engine.clear_faults();
}

#[test]
#[ignore = "test.sh system"]
fn b62_engine_outages_are_logged_once_and_change_nothing() {
    run_in_parallel(&OUTAGES, check_outage);
}

fn check_outage(outage: &Outage) {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    let device = Device::running(&NAMES);
    let before = device.fingerprint();
    let logged = device.log().len();
    device.engine.clear_requests();
    (outage.begin)(&device.engine);
    // An idle agent sends no requests, so close its event stream to make it contact the engine.
    device.engine.close_connections();
    // Wait for the expected reason, because a request that was in flight when the outage began may
    // have failed with a different error.
    let has_expected_reason = |reason: &String| reason.contains(outage.cause);
    until(format!("'{}' to be reported", outage.cause), || {
        device.not_ready_reason().filter(has_expected_reason)
    });

    device.deploy(&service("later"));
    device.allow_retries(2);
    assert_api_responds(&device, &NAMES);
    assert_eq!(device.engine.count_changes(), 0, "{}", device.engine.request_summary());
    assert_eq!(device.fingerprint(), before);
    assert_eq!(device.workload("later").state, wire::State::Pending);
    let lines = lines_since(&device, logged, outage);
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains("container engine is unreachable"), "{lines:?}");

    let logged = device.log().len();
    end_outage(&device.engine, outage);
    device.until_ready();
    device.until_running(&["a", "b", "c", "later"]);
    device.container("later");
    let after = device.fingerprint();
    assert!(before.iter().all(|container| after.contains(container)), "{before:?} {after:?}");
    assert_eq!(device.engine.count(Route::Create), 1);
    let lines = lines_since(&device, logged, outage);
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains("connected to container engine"), "{lines:?}");
}

/// Waits for new lines in the agent's log after byte offset `logged`, and returns them.
///
/// Omits lines that report the engine's event stream as a separate problem. The agent logs such
/// lines if only container list requests fail. It also logs them if the stream is cut during a
/// reconnect just before the engine goes down.
fn lines_since(device: &Device, logged: usize, outage: &Outage) -> Vec<String> {
    let was_cut = |line: &str| line.contains("the connection was lost");
    let is_separate_stream_line =
        |line: &&str| line.contains("event stream") && (outage.only_lists || was_cut(line));
    until("a new log line", || {
        let log = device.log();
        let lines = log[logged..].lines().filter(|line| !is_separate_stream_line(line));
        Some(lines.map(str::to_owned).collect::<Vec<_>>()).filter(|lines| !lines.is_empty())
    })
}

fn assert_api_responds(device: &Device, names: &[&str]) {
    assert_eq!(device.get("/health/live").unwrap().0, 200);
    assert!(device.not_ready_reason().is_some());
    let ps = device.cli(&["ps"]);
    assert_eq!(ps.code, 0, "{}", ps.err);
    for name in names {
        assert!(ps.out.contains(&format!("default/{name} ")), "{}", ps.out);
        assert_eq!(
            device.workload(name).state,
            wire::State::Running,
            "the last observed state must be kept"
        );
    }
    let inspect = device.cli(&["inspect", names[0], "-o", "json"]);
    assert_eq!(inspect.code, 0, "{}", inspect.err);
    assert_eq!(device.cli(&["status"]).code, 0);
}

#[test]
fn b62_agent_started_during_outage_applies_deploys_afterward() {
    run_in_parallel(&OUTAGES[..6], |outage| {
        let mut device = Device::new();
        (outage.begin)(&device.engine);
        device.launch();
        device.deploy(&service("early"));
        let reason = until("the outage to be reported", || {
            device.not_ready_reason().filter(|reason| reason.contains(outage.cause))
        });
        assert!(reason.contains("container engine is unreachable"), "{reason}");
        device.allow_retries(2);
        device.expect_logged("container engine is unreachable", 1);
        assert_eq!(device.engine.containers(), []);
        end_outage(&device.engine, outage);
        device.until_running(&["early"]);
        device.expect_logged("connected to container engine", 1);
        assert_eq!(device.engine.containers().len(), 1);
    });
}

#[test]
#[ignore = "test.sh system"]
fn b62_agent_reports_missing_socket_permission_and_recovers() {
    let mut device = Device::unprivileged();
    let chmod = |name: &str, mode| {
        fs::set_permissions(device.path(name), fs::Permissions::from_mode(mode)).unwrap();
    };
    chmod("engine/engine.sock", 0o600);
    device.launch();
    let chmod = |name: &str, mode| {
        fs::set_permissions(device.path(name), fs::Permissions::from_mode(mode)).unwrap();
    };
    device.deploy(&service("web"));
    let reason = until("the permission error to be reported", || {
        device.not_ready_reason().filter(|reason| reason.contains("permission denied on"))
    });
    assert!(reason.contains("add its user to the group"), "{reason}");
    device.allow_retries(2);
    device.expect_logged("container engine is unreachable", 1);
    chmod("engine/engine.sock", 0o666);
    device.until_running(&["web"]);
    let before = device.fingerprint();

    // Revoke access to the engine socket while the agent is running. The agent must not treat that
    // as an empty container list.
    chmod("engine", 0o700);
    device.engine.close_connections();
    until("the permission error to be noticed", || device.not_ready_reason());
    device.allow_retries(2);
    assert_eq!(device.workload("web").state, wire::State::Running);
    device.expect_logged("container engine is unreachable", 2);
    chmod("engine", 0o755);
    device.until_ready();
    assert_eq!(device.fingerprint(), before);
}

#[test]
fn containers_that_die_with_engine_restart_without_being_counted() {
    let device = Device::running(&["a", "b"]);
    let before: Vec<_> = ["a", "b"].map(|name| device.container(name)).into();
    device.engine.stop_listening(SocketFile::LeftBehind);
    until("the engine to be unreachable", || device.not_ready_reason());
    for container in &before {
        device.engine.exit(&container.name, 137);
    }
    device.engine.start_listening();
    for (name, before) in ["a", "b"].iter().zip(&before) {
        let again = device.until_started_again(name, before);
        assert_eq!(again.id, before.id);
        let workload = device.until_state(name, "Running(Ok)");
        assert_eq!((workload.restart_count, workload.last_error.as_str()), (0, ""));
    }
    assert_eq!(device.engine.containers().len(), 2);
}
