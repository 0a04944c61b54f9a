//! The agent as a systemd service, next to engines that systemd starts, stops and restarts.

use bargee::api::wire::{DeployReason, State, Workload};
use serde_json::json;

use super::guest::{Guest, deploy_command};
use crate::support::engine::{IMAGE, Kind};
use crate::support::manifest::Manifest;
use crate::support::wait_past_shutdown_exit_window;

/// Exits with code 0 on SIGTERM, so that a stop by the engine looks like a finished job.
const WAIT_FOR_SIGTERM: &str = "trap 'exit 0' TERM; sleep 100000 & wait";

/// The workloads that must be running again after every engine restart or reboot.
const SERVICES: [&str; 5] = ["db", "web", "on-failure", "long-job", "ignores-sigterm"];

/// Returns a workload that appends its name to `/srv/starts` and then runs `line`.
fn recording(name: &str, line: &str) -> Manifest {
    Manifest::shell(name, &format!("echo {name} >>/srv/starts; {line}"))
        .with("volumes", json!(["/srv:/srv"]))
}

fn manifests() -> [Manifest; 6] {
    let db = format!("rm -f /up; sleep 2; echo db-up >>/srv/starts; touch /up; {WAIT_FOR_SIGTERM}");
    let probe = json!({
        "test": ["CMD", "test", "-e", "/up"], "interval": "5s", "timeout": "30s", "retries": 20,
    });
    [
        recording("migrate", "true").restart("never"),
        recording("db", &db).with("healthCheck", probe),
        recording("web", &format!("httpd -p 80 -h /etc; {WAIT_FOR_SIGTERM}"))
            .bridged()
            .with("ports", json!(["127.0.0.1:8080:80"]))
            .with("dependsOn", json!({"db": "healthy", "migrate": "succeeded"})),
        recording("on-failure", WAIT_FOR_SIGTERM).restart("on-failure"),
        recording("long-job", WAIT_FOR_SIGTERM).restart("never"),
        recording("ignores-sigterm", "exec sleep 100000").with("stop.grace", "2s"),
    ]
}

/// Waits until every service is running, and has been restarted since its status in `before`, if it
/// has one there.
fn until_started(guest: &Guest, before: &[Workload]) -> Vec<Workload> {
    let started = SERVICES.map(|name| {
        let previous = before.iter().find(|workload| workload.name == name);
        guest.until_workload(name, |workload| {
            workload.state == State::Running
                && previous.is_none_or(|previous| previous.started_at != workload.started_at)
        })
    });
    started.into()
}

/// Asserts that each service was started once and `web` after `db` was healthy. Returns the
/// recorded starts, and clears them.
fn assert_started_in_order(guest: &Guest) -> Vec<String> {
    let starts = guest.until(|| {
        let text = guest.ok("cat /srv/starts");
        let starts: Vec<_> = text.lines().map(str::to_owned).collect();
        let is_complete = SERVICES.iter().all(|name| starts.iter().any(|start| start == name));
        if is_complete { Ok(starts) } else { Err(starts) }
    });
    guest.ok(": >/srv/starts");
    for name in SERVICES {
        assert_eq!(starts.iter().filter(|start| *start == name).count(), 1, "{starts:?}");
    }
    let position = |name: &str| starts.iter().position(|start| start == name);
    assert!(position("db-up").is_some() && position("db-up") < position("web"), "{starts:?}");
    starts
}

/// Returns the shell commands that restart, stop and kill an engine. After each command, systemd
/// starts the engine again.
fn engine_disruptions(engine: Kind) -> Vec<String> {
    let unit = engine.name();
    let all_units = match engine {
        Kind::Containerd => unit.to_owned(),
        Kind::Docker | Kind::Podman => format!("{unit}.socket {unit}"),
    };
    vec![
        format!("systemctl restart {unit}"),
        format!("systemctl stop {unit}; systemctl start {unit}"),
        format!("systemctl stop {all_units}; sleep 3; systemctl start {all_units}"),
        format!("systemctl kill --signal KILL --kill-whom main {unit}"),
    ]
}

#[test]
#[ignore = "test.sh --full systemd sid vm"]
fn engine_restarts_and_reboots_count_no_restart_and_keep_order() {
    let guest = Guest::with_agent();
    guest.ok(&deploy_command(&manifests()));
    let mut services = until_started(&guest, &[]);
    assert!(assert_started_in_order(&guest).contains(&"migrate".to_owned()));

    let disruptions = engine_disruptions(guest.engine);
    for command in disruptions.iter().map(Some).chain([None]) {
        println!("{}", command.map_or("reboot", String::as_str));
        wait_past_shutdown_exit_window();
        match command {
            // `reset-failed` clears the unit's start rate limit.
            Some(command) => drop(guest.ok(&format!("systemctl reset-failed; {command}"))),
            None => guest.reboot(),
        }
        if command.is_some() && guest.engine.has_live_restore() {
            // A finished one-off run shows that the agent has reconnected to the engine.
            guest.ok(&format!("bargee run --rm {IMAGE} -- true"));
            for before in &services {
                assert_eq!(guest.until_running(&before.name).pid, before.pid);
            }
            assert_eq!(guest.ok("cat /srv/starts"), "");
        } else {
            services = until_started(&guest, &services);
            assert!(!assert_started_in_order(&guest).contains(&"migrate".to_owned()));
        }
        for workload in guest.workloads().unwrap() {
            assert_eq!(workload.restart_count, 0, "{workload:#?}");
        }
        guest.until_workload("migrate", |job| job.state == State::Succeeded);
        guest.ok("curl -sf --retry 10 --retry-all-errors 127.0.0.1:8080/passwd");
    }
}

#[test]
#[ignore = "test.sh --full systemd"]
fn agent_listens_on_privileged_port_and_restarts_no_container() {
    let guest = Guest::with_engine();
    guest.ok("printf '%s\\n' BARGEE_API_LISTEN=127.0.0.1:80 BARGEE_API_PUBLIC=health \
              >>/etc/default/bargee");
    guest.install();
    // Query the agent without waiting, because the installer must not return before the agent
    // listens.
    guest.ok("curl -sf 127.0.0.1:80/health/live");
    guest.ok(&deploy_command(&[Manifest::service("web")]));
    let before = guest.until_running("web");

    guest.ok("systemctl restart bargee");
    guest.install();
    let after = guest.until_running("web");
    assert_eq!((after.pid, after.restart_count), (before.pid, 0));
    // The installer may turn off the systemd unit's sandboxing only if Podman is the engine in use,
    // not merely because Podman is installed, as it is in every guest.
    let is_sandboxed = guest.ok("systemctl show --value -p NoNewPrivileges bargee") == "yes";
    assert_eq!(is_sandboxed, guest.engine != Kind::Podman);
}

#[test]
#[ignore = "test.sh --full systemd"]
fn snapshot_is_restored_from_inside_the_sandbox() {
    let guest = Guest::with_agent();
    guest.ok("mkdir -p /home/db/private && cd /home/db && echo rows >private/table && \
              chown -R 70:70 . && chmod 2700 private");
    let version = |line: &str| {
        let manifest = Manifest::shell("db", line)
            .with("volumes", json!(["/home/db:/db", "wal:/wal"]))
            .with("update.snapshot", json!(["/db", "/wal"]));
        deploy_command(&[manifest])
    };
    guest.ok(&version(WAIT_FOR_SIGTERM));
    guest.until_running("db");
    let show = "bargee exec db -- sh -c 'cat /db/private/table; stat -c %u:%a /db/*; ls /wal'";
    let before = guest.ok(show);

    guest.ok(&version("rm -r /db/private; touch /wal/converted; exit 1"));
    guest.until_workload("db", |db| db.result.reason == DeployReason::RolledBack && db.pid != 0);
    assert_eq!(guest.ok(show), before);
    assert!(guest.ok("bargee volume ls").contains("_db.failed-2-"));
}
