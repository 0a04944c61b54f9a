//! Tests of health checks that the container engine runs and whose results bargee acts on.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::agent::Agent;
use crate::support::docker_api::DockerApi;
use crate::support::engine::{MIN_PROBE_TIMEOUT_S, shared};
use crate::support::manifest::Manifest;
use crate::support::{pause, until};
use bargee::api::wire;

/// Returns the manifest of a service whose health check runs every second and marks it unhealthy
/// after two failures.
fn with_health_check(name: &str, test: impl Into<Value>) -> Manifest {
    let timeout = format!("{MIN_PROBE_TIMEOUT_S}s");
    let check = json!({"test": test.into(), "interval": "1s", "timeout": timeout, "retries": 2});
    Manifest::service(name).fast_restart().with("healthCheck", check)
}

/// Returns the manifest of a service whose health check result is only reported and never causes a
/// restart.
fn with_report_only_check(name: &str, test: impl Into<Value>) -> Manifest {
    with_health_check(name, test).with("healthCheck.onUnhealthy", "none")
}

/// Runs a shell command in a container through the Docker API and asserts that it succeeds.
fn exec(docker: &DockerApi, container: &str, line: &str) {
    let exec = json!({"Cmd": ["sh", "-c", line]});
    let created = docker.post(&format!("/containers/{container}/exec"), &exec);
    let path = format!("/exec/{}", created["Id"].as_str().unwrap());
    docker.post(&format!("{path}/start"), &json!({"Detach": true}));
    until("the command to exit", || {
        let state = docker.read(&format!("{path}/json"));
        (state["Running"] == false).then(|| assert_eq!(state["ExitCode"], 0))
    });
}

#[test]
#[ignore = "test.sh --full docker"]
fn b41_unhealthy_workload_is_restarted_with_doubling_backoff() {
    let agent = Agent::on(shared());
    let (history, event_stream) = (agent.docker().record_events(), agent.events());
    agent.deploy(&[with_health_check("web", "echo no good; exit 3")]);
    let message = "unhealthy: exitCode=3 output=no good";
    let waiting = agent.until("web", "in restart backoff", |workload| workload.next_attempt_at > 0);
    let waiting = match waiting.state {
        wire::State::Stopping => agent.until_state("web", "Pending(Starting)"),
        _ => waiting,
    };
    assert_eq!(waiting.reason, wire::Reason::Unhealthy);
    assert_eq!((&*waiting.error_message, waiting.restart_count), (message, 0));
    assert_eq!(waiting.health, None);

    let web = agent.until("web", "restarted twice", |workload| workload.restart_count == 2);
    assert_eq!((&*web.last_error, &web.container_id), (message, &waiting.container_id));
    agent.ok(&["stop", "web"]);
    let events = history.for_container(&web.container_id);
    let times = |action: &str| {
        let matching = events.iter().filter(|event| event["Action"] == action);
        matching.map(|event| event["timeNano"].as_u64().unwrap()).collect::<Vec<_>>()
    };
    let (starts, exits) = (times("start"), times("die"));
    assert_eq!(starts.len() as u64, agent.workload("web").restart_count + 1, "{events:?}");
    for (delay, (end, start)) in [1, 2].into_iter().zip(exits.iter().zip(&starts[1..])) {
        assert!(start - end >= delay * 1_000_000_000, "{delay} s: {events:?}");
    }
    // Every health change must appear in the agent's events, along with the health check's output.
    let transitions = event_stream.until("default/web", "Stopped(Ok)");
    let changes = transitions.iter().map(|transition| (transition.to.as_str(), transition.health));
    let first: Vec<_> = changes.skip_while(|(to, _)| *to != "Running(Ok)").take(3).collect();
    let stopping = ("Stopping(RequestedAtRuntime)", Some(wire::Health::Unhealthy));
    assert_eq!(
        first,
        [("Running(Ok)", Some(wire::Health::Starting)), stopping, ("Pending(Starting)", None)]
    );
    let mut unhealthy =
        transitions.iter().filter(|event| event.health == Some(wire::Health::Unhealthy));
    assert!(unhealthy.any(|event| event.message.contains(message)));
}

#[test]
#[ignore = "test.sh --full docker"]
fn unhealthy_workload_becomes_healthy_after_restart() {
    let agent = Agent::on(shared());
    let line = "rm -f /bad; trap 'exit 0' TERM; sleep 100000 & wait";
    let check = json!({"test": ["CMD", "test", "!", "-e", "/bad"], "interval": "1s", "retries": 1});
    agent.deploy(&[Manifest::shell("web", line).fast_restart().with("healthCheck", check)]);
    let before =
        agent.until("web", "healthy", |workload| workload.health == Some(wire::Health::Healthy));
    assert!(agent.ok(&["ps"]).contains("Running (healthy)"));

    exec(agent.docker(), &before.container_id, "touch /bad");
    agent.until("web", "restarted", |workload| workload.restart_count == 1);
    let after = agent
        .until("web", "healthy again", |workload| workload.health == Some(wire::Health::Healthy));
    assert_eq!((after.restart_count, &after.container_id), (1, &before.container_id));
    assert_ne!(after.started_at, before.started_at);
    assert!(after.last_error.starts_with("unhealthy: exitCode=1"), "{}", after.last_error);
}

#[test]
#[ignore = "test.sh --full docker"]
fn b41_report_only_and_image_health_checks_do_not_restart() {
    let agent = Agent::on(shared());
    agent.docker().build_image("checked", "HEALTHCHECK --interval=1s --retries=1 CMD exit 1");
    let from_image = |name: &str| Manifest::service(name).with("image", "checked:1");
    let off = from_image("off").with("healthCheck", json!({"test": ["NONE"]}));
    agent.deploy(&[with_report_only_check("web", "exit 4"), from_image("image"), off]);

    let web = agent
        .until("web", "unhealthy", |workload| workload.health == Some(wire::Health::Unhealthy));
    let message = "unhealthy: exitCode=4";
    assert_eq!((&*web.state_info, &*web.error_message), (message, message));
    let image = agent
        .until("image", "unhealthy", |workload| workload.health == Some(wire::Health::Unhealthy));
    assert_eq!((&*image.state_info, &*image.error_message), ("unhealthy: exitCode=1", ""));
    pause(Duration::from_secs(3));
    for before in [web, image, agent.workload("off")] {
        let now = agent.workload(&before.name);
        assert_eq!(now.full_state(), "Running(Ok)");
        assert_eq!((now.started_at, now.restart_count), (before.started_at, 0));
    }
    assert_eq!(agent.workload("off").health, None);
    assert!(agent.container("off").inspect["State"]["Health"].is_null());
}

#[test]
#[ignore = "test.sh --full docker"]
fn b43_hanging_probes_are_killed_and_do_not_accumulate() {
    let agent = Agent::on(shared());
    let hangs = with_report_only_check("web", json!(["CMD", "sleep", "500"]));
    agent.deploy(&[hangs]);
    let web = agent
        .until("web", "unhealthy", |workload| workload.health == Some(wire::Health::Unhealthy));
    let output = format!("Health check exceeded timeout ({MIN_PROBE_TIMEOUT_S}s)");
    assert_eq!(web.error_message, format!("unhealthy: exitCode=-1 output={output}"));
    let path = format!("/containers/{}", web.container_id);
    let streak = || {
        let state = agent.docker().read(&format!("{path}/json"));
        state["State"]["Health"]["FailingStreak"].as_u64().unwrap()
    };
    let first = streak();
    until("four more probes", || (streak() >= first + 4).then_some(()));
    // The container may have three processes at most: its shell, the shell's `sleep`, and one
    // health probe.
    let top = agent.docker().read(&format!("{path}/top"));
    assert!(top["Processes"].as_array().unwrap().len() <= 3, "{top}");
    assert_eq!(agent.workload("web").started_at, web.started_at);
}

#[test]
#[ignore = "test.sh --full docker"]
fn b41_unhealthy_restart_happens_exactly_once_despite_agent_crashes() {
    let mut agent = Agent::on(shared());
    // The container ignores SIGTERM, so the agent can be killed between sending the stop signal and
    // the container's exit.
    let ignores_sigterm = Manifest::shell("web", "trap '' TERM; while :; do sleep 1; done");
    let check = json!({"test": "exit 1", "interval": "2s", "retries": 1});
    let docker = DockerApi::new(&shared().socket());
    let history = docker.record_events();
    agent.deploy(&[ignores_sigterm.with("healthCheck", check).with("stop.grace", "6s")]);
    let first =
        agent.until("web", "being stopped", |workload| workload.state == wire::State::Stopping);
    agent.kill9_and_start();
    // The restarted agent finishes stopping the unhealthy container, and then applies the usual
    // restart backoff for a container that ran only briefly.
    let waiting = agent.until_state("web", "Pending(Starting)");
    assert_eq!((waiting.restart_count, &waiting.container_id), (0, &first.container_id));
    assert!(
        waiting.reason == wire::Reason::Unhealthy && waiting.next_attempt_at > 0,
        "{waiting:?}"
    );
    agent.kill9_and_start();
    let again = agent.until("web", "restarted", |workload| workload.restart_count == 1);
    assert_eq!(again.last_error, "unhealthy: exitCode=1");
    agent.kill9_and_start();
    assert_eq!(agent.workload("web").restart_count, 1);
    assert_eq!(history.start_count(&first.container_id), 2);
}

#[test]
#[ignore = "test.sh --full docker"]
fn adopts_healthy_workload_and_detects_health_change_while_down() {
    let mut agent = Agent::on(shared());
    let test = "test ! -e /bad";
    agent.deploy(&[with_health_check("web", test), with_report_only_check("left", test)]);
    let wait_until_healthy = |agent: &Agent| {
        ["web", "left"].map(|name| {
            agent.until(name, "healthy", |workload| workload.health == Some(wire::Health::Healthy))
        })
    };
    let before = wait_until_healthy(&agent);
    agent.restart();
    for (now, before) in wait_until_healthy(&agent).iter().zip(&before) {
        assert_eq!((now.started_at, now.restart_count), (before.started_at, 0));
        assert_eq!(now.container_id, before.container_id);
    }
    agent.kill9();
    for workload in &before {
        exec(agent.docker(), &workload.container_id, "touch /bad");
    }
    for workload in &before {
        until("the engine to report the container as unhealthy", || {
            let state = &agent.container(&workload.name).inspect["State"];
            (state["Health"]["Status"] == "unhealthy").then_some(())
        });
    }
    agent.start();
    agent.until("left", "unhealthy", |workload| workload.health == Some(wire::Health::Unhealthy));
    agent.until("web", "restarted", |workload| workload.restart_count == 1);
    assert_eq!(agent.workload("left").started_at, before[1].started_at);
}

#[test]
#[ignore = "test.sh --full docker"]
fn rolls_back_when_new_container_turns_unhealthy() {
    let agent = Agent::on(shared());
    let test = "test ! -e /bad || { echo bad version; exit 1; }";
    agent.deploy_with(&["--wait"], &[with_health_check("web", test)]).expect(0, &["deploy"]);
    let old = agent.workload("web");
    let history = agent.docker().record_events();

    let line = "touch /bad; trap 'exit 0' TERM; sleep 100000 & wait";
    let bad = with_health_check("web", test).with("command", json!(["sh", "-c", line]));
    let output = agent.deploy_with(&["--wait"], &[bad]);
    assert_eq!(output.code, 1, "{output:?}");
    let message = "unhealthy: exitCode=1 output=bad version";
    let expected_error = format!("update to generation 2 failed and was rolled back: {message}");
    assert!(output.err.contains(&expected_error), "{}", output.err);
    let web = agent.until("web", "healthy after the rollback", |workload| {
        workload.health == Some(wire::Health::Healthy)
    });
    assert_eq!((&web.container_id, web.observed_generation), (&old.container_id, 1));
    assert_eq!((web.restart_count, &*web.error_message), (0, message));
    assert_eq!(web.failed_update.unwrap().message, message);
    until("the new container to be removed", || (agent.containers().len() == 1).then_some(()));
    assert_eq!(
        history.start_count(&old.container_id),
        1,
        "the old container must be started again exactly once"
    );
}

#[test]
#[ignore = "test.sh --full docker"]
fn deploy_waits_for_health_and_names_unhealthy_workloads() {
    let agent = Agent::on(shared());
    let soon = with_health_check("soon", "test -e /ok || touch /ok");
    let never = with_report_only_check("never", "echo still broken; exit 1");
    let output = agent.deploy_with(&["--wait"], std::slice::from_ref(&soon));
    output.expect(0, &["deploy"]);
    assert_eq!(agent.workload("soon").health, Some(wire::Health::Healthy));
    let output = agent.deploy_with(&["--wait"], &[soon, never]);
    assert_eq!(output.code, 1, "{output:?}");
    let expected_error =
        "error: default/never: Running (unhealthy): unhealthy: exitCode=1 output=still broken";
    assert!(output.err.contains(expected_error), "{}", output.err);
    assert!(
        !output.err.contains("for default/soon") && !output.err.contains("error: default/soon"),
        "{}",
        output.err
    );
}
