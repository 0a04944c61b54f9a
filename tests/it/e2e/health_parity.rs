//! Checks that health checks behave the same on every engine. Docker runs them itself, while on
//! Podman and containerd the agent runs them.

use std::fs;

use serde_json::{Value, json};

use crate::support::agent::Agent;
use crate::support::engine::{Kind, MIN_PROBE_TIMEOUT_S, TestEngine, shared, shared_of};
use crate::support::manifest::Manifest;
use crate::support::until;
use bargee::api::wire;

/// Returns the manifest of a service whose health check runs every second and marks it unhealthy
/// after two failures.
fn with_health_check(name: &str, test: impl Into<Value>) -> Manifest {
    let check = json!({"test": test.into(), "interval": "1s", "timeout": "20s", "retries": 2});
    // The health check fails if `/bad` exists. The service deletes that file at startup, so that a
    // container restarted in place is healthy again, just like a recreated one.
    Manifest::shell(name, "rm -f /bad; trap 'exit 0' TERM; sleep 100000 & wait")
        .fast_restart()
        .with("healthCheck", check)
}

/// Runs a shell command in a workload's container and returns its trimmed output.
fn exec(agent: &Agent, name: &str, line: &str) -> String {
    agent.ok(&["exec", name, "--", "sh", "-c", line]).trim().to_owned()
}

#[test]
#[ignore = "test.sh smoke"]
fn failing_or_hanging_check_causes_restart_with_backoff() {
    let agent = Agent::on(shared());
    let fails = with_health_check("fails", "echo no good; exit 3");
    let hangs = with_health_check("hangs", json!(["CMD", "sleep", "500"]))
        .with("healthCheck.timeout", format!("{MIN_PROBE_TIMEOUT_S}s"))
        .with("healthCheck.retries", 1);
    agent.deploy(&[fails, hangs]);
    let timed_out = format!("Health check exceeded timeout ({MIN_PROBE_TIMEOUT_S}s)");
    for (name, message) in [
        ("fails", "unhealthy: exitCode=3 output=no good".to_owned()),
        ("hangs", format!("unhealthy: exitCode=-1 output={timed_out}")),
    ] {
        let waiting = agent.until(name, "in restart backoff", |workload| {
            workload.full_state() == "Pending(Starting)" && workload.next_attempt_at > 0
        });
        assert_eq!(waiting.reason, wire::Reason::Unhealthy);
        assert_eq!(waiting.error_message, message);
        let again = agent.until(name, "restarted twice", |workload| workload.restart_count >= 2);
        assert_eq!(again.last_error, message);
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn workload_becomes_healthy_again_when_check_recovers() {
    let agent = Agent::on(shared());
    let test = "test ! -e /bad";
    let shown = with_health_check("shown", test).with("healthCheck.onUnhealthy", "none");
    agent.deploy(&[with_health_check("web", test), shown]);
    let wait_until_healthy = |name| {
        agent.until(name, "healthy", |workload| workload.health == Some(wire::Health::Healthy))
    };
    let (web, shown) = (wait_until_healthy("web"), wait_until_healthy("shown"));
    for name in ["web", "shown"] {
        exec(&agent, name, "touch /bad");
    }
    agent.until("web", "restarted", |workload| workload.restart_count == 1);
    let again = wait_until_healthy("web");
    assert_eq!((again.restart_count, &*again.last_error), (1, "unhealthy: exitCode=1"));
    assert_ne!(again.started_at, web.started_at);

    let bad = agent
        .until("shown", "unhealthy", |workload| workload.health == Some(wire::Health::Unhealthy));
    assert_eq!((&*bad.state_info, bad.started_at), ("unhealthy: exitCode=1", shown.started_at));
    exec(&agent, "shown", "rm /bad");
    let again = wait_until_healthy("shown");
    assert_eq!((again.restart_count, again.started_at), (0, shown.started_at));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn two_hundred_probes_leak_no_processes() {
    let agent = Agent::on(shared());
    let (timeout, probe_count) = if agent.engine() == "docker" {
        (format!("{MIN_PROBE_TIMEOUT_S}s"), 8)
    } else {
        ("100ms".to_owned(), 200)
    };
    let frequently_probed = |name: &str, then: &str| {
        let check = json!({"test": format!("echo >> /tmp/probes; {then}"), "interval": "100ms",
            "timeout": timeout, "onUnhealthy": "none"});
        Manifest::service(name).with("healthCheck", check)
    };
    // The hanging probe uses the shell's `exec`, because Docker kills only the probe process and
    // not its children.
    agent.deploy(&[
        frequently_probed("good", "exit 0"),
        frequently_probed("hangs", "exec sleep 500"),
    ]);
    agent.until_running(&["good", "hangs"]);
    for (name, probe_count) in [("good", 200), ("hangs", probe_count)] {
        let quarters = [1, 2, 3, 4].map(|quarter| (probe_count * quarter / 4).to_string());
        let count = format!(
            "touch /tmp/probes; for n in {}; do
            until [ $(wc -l < /tmp/probes) -ge $n ]; do sleep 0.2; done; echo $n; done",
            quarters.join(" ")
        );
        let progress = agent.follow(&["exec", name, "--", "sh", "-c", &count]);
        for n in quarters {
            assert_eq!(progress.next(), Some(n), "probes of {name}");
        }
        assert_eq!(progress.next(), None);
        // The container may have four processes at most: its shell, the shell's `sleep`, the
        // command that counts them, and one health probe.
        let count: u32 = exec(&agent, name, "set -- /proc/[0-9]*; echo $#").parse().unwrap();
        assert!(count <= 4, "{count} processes in {name}");
        assert_eq!(agent.workload(name).restart_count, 0);
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn health_checks_continue_after_agent_restart() {
    let mut agent = Agent::on(shared());
    agent.deploy(&[with_health_check("web", "test ! -e /bad")]);
    let before =
        agent.until("web", "healthy", |workload| workload.health == Some(wire::Health::Healthy));
    agent.restart();
    // The health is unknown until the new agent has observed the container.
    let now = agent.until("web", "observed", |workload| workload.health.is_some());
    assert_eq!((now.health, now.started_at), (Some(wire::Health::Healthy), before.started_at));
    exec(&agent, "web", "touch /bad");
    let again = agent.until("web", "restarted", |workload| workload.restart_count == 1);
    assert_eq!(again.last_error, "unhealthy: exitCode=1");
}

/// Podman records every exec in its database, which writes about 200 KB to disk each time. The
/// agent's health probes must avoid those writes.
#[test]
#[ignore = "test.sh --full podman"]
fn probes_do_not_write_to_podman_database() {
    // Use a private Podman instance, because any other test's activity would change its database.
    let engine = TestEngine::start_kind(Kind::Podman);
    let agent = Agent::on(&engine);
    let frequently_probed = |name: &str, test: &str| {
        with_health_check(name, test)
            .with("healthCheck.interval", "100ms")
            .with("healthCheck.onUnhealthy", "none")
    };
    let (good, bad) = ("echo >> /tmp/probes", "echo >> /tmp/probes; echo no good; exit 3");
    agent.deploy(&[frequently_probed("good", good), frequently_probed("bad", bad)]);
    agent.until("good", "healthy", |workload| workload.health == Some(wire::Health::Healthy));
    agent.until("bad", "unhealthy", |workload| workload.health == Some(wire::Health::Unhealthy));
    let data = engine.directory().join("podman");
    let database = || {
        ["libpod/bolt_state.db", "db.sql"].iter().find_map(|name| fs::read(data.join(name)).ok())
    };
    let before = database().unwrap();
    for name in ["good", "bad"] {
        let count = "$(wc -l < /tmp/probes)";
        let wait_for_probes =
            format!("n={count}; until [ {count} -ge $((n + 25)) ]; do sleep 0.1; done");
        exec(&agent, name, &wait_for_probes);
    }
    assert!(database().unwrap() == before, "Podman's database was modified");
    assert_eq!(agent.workload("good").health, Some(wire::Health::Healthy));
    assert_eq!(agent.workload("bad").state_info, "unhealthy: exitCode=3 output=no good");
}

#[test]
#[ignore = "test.sh --full podman"]
fn restarted_agent_kills_probe_left_by_crashed_agent() {
    let mut agent = Agent::on(shared_of(Kind::Podman));
    let test = "echo >> /tmp/probes; sleep 12345; true";
    let check = json!({"test": test, "interval": "100ms", "timeout": "10m"});
    agent.deploy(&[Manifest::service("web").with("healthCheck", check)]);
    agent.until_running(&["web"]);
    // Waits until the given number of health probes has started and only one is still running. A
    // running probe has two processes: a shell and its `sleep`.
    let wait_for_single_probe = |agent: &Agent, started: &str| {
        until("exactly one running probe", || {
            let count =
                exec(agent, "web", "wc -l < /tmp/probes; grep -l 1234[5] /proc/*/cmdline | wc -l");
            (count.split_whitespace().collect::<Vec<_>>() == [started, "2"]).then_some(())
        });
    };
    wait_for_single_probe(&agent, "1");
    agent.kill9_and_start();
    wait_for_single_probe(&agent, "2");
}
