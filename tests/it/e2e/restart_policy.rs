//! Tests of restart policies and backoff, and of recovery from containers being stopped, killed or
//! removed outside bargee.

use crate::support::agent::Agent;
use crate::support::engine::{Kind, shared};
use crate::support::manifest::Manifest;
use crate::support::until;
use bargee::api::wire;

/// Returns the seconds between two engine timestamps that are less than a day apart.
fn seconds_between(from: &str, to: &str) -> f64 {
    let of_day = |time: &str| {
        let (_, time) = time.trim_end_matches('Z').split_once('T').unwrap();
        time.split(':').fold(0.0, |sum, part| sum * 60.0 + part.parse::<f64>().unwrap())
    };
    (of_day(to) - of_day(from)).rem_euclid(86_400.0)
}

// Not on containerd: the test reads event times from the Docker API.
#[test]
#[ignore = "test.sh --full docker podman"]
fn restarts_crashed_container_ten_seconds_after_exit() {
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::shell("web", "exit 1")]);
    let waiting = agent.until("web", "in restart backoff", |workload| workload.next_attempt_at > 0);
    assert_eq!(waiting.full_state(), "Pending(Starting)");
    assert_eq!((waiting.reason, waiting.restart_count), (wire::Reason::CrashLoopBackOff, 0));
    assert_eq!(waiting.error_message, "exitCode=1 oomKilled=false");
    assert_eq!(waiting.restart_count, 0);
    let first = agent.container("web");

    agent.until("web", "restarted", |workload| workload.restart_count == 1);
    let second = agent.container("web");
    assert_eq!(second.id, first.id);
    assert_ne!(second.started_at, first.started_at);
    let waited = seconds_between(&first.finished_at, &second.started_at);
    assert!(waited >= 10.0, "{waited}");
}

// Not on containerd: the test reads event times from the Docker API.
#[test]
#[ignore = "test.sh --full docker podman"]
fn b35_each_restart_is_counted_once_and_doubles_the_backoff() {
    let agent = Agent::on(shared());
    let history = agent.docker().record_events();
    agent
        .deploy(&[Manifest::shell("web", "exit 1").fast_restart().with("restart.recreate", false)]);
    let web = agent.until("web", "restarted three times", |workload| workload.restart_count == 3);
    let id = web.container_id;
    agent.ok(&["stop", "web"]);
    let web = agent.workload("web");
    let events = history.for_container(&id);
    let times = |action: &str| {
        let matching = events.iter().filter(|event| event["Action"] == action);
        matching.map(|event| event["timeNano"].as_u64().unwrap()).collect::<Vec<_>>()
    };
    let (starts, exits) = (times("start"), times("die"));
    assert_eq!(web.restart_count, starts.len() as u64 - 1, "{events:?}");
    for (delay, (end, start)) in [1, 2, 4].into_iter().zip(exits.iter().zip(&starts[1..])) {
        assert!(start - end >= delay * 1_000_000_000, "{delay} s: {events:?}");
    }
}

#[test]
#[ignore = "test.sh smoke"]
fn restart_policy_decides_whether_exit_causes_restart() {
    let agent = Agent::on(shared());
    let exiting_with = |policy: &str, code: u8| {
        let name = format!("{policy}-{code}");
        Manifest::shell(&name, &format!("exit {code}")).restart(policy).fast_restart()
    };
    let policies = ["always", "on-failure", "never"];
    let recreate_on_restart = Kind::from_env().recreates_on_restart();
    // Skip the engine's event history on containerd, where a container can never be started twice
    // anyway.
    let history = (!recreate_on_restart).then(|| agent.docker().record_events());
    let all = policies.iter().flat_map(|policy| [exiting_with(policy, 0), exiting_with(policy, 7)]);
    agent.deploy(&all.collect::<Vec<_>>());

    for name in ["always-0", "always-7", "on-failure-7"] {
        let workload = agent.until(name, "restarted twice", |workload| workload.restart_count >= 2);
        let error = if name == "always-0" { "" } else { "exitCode=7 oomKilled=false" };
        assert_eq!(workload.error_message, error, "{name}");
    }
    for name in ["on-failure-0", "never-0"] {
        let workload = agent.until_state(name, "Succeeded(Ok)");
        assert_eq!((workload.exit_code, workload.restart_count), (Some(0), 0), "{name}");
    }
    let failed = agent.until_state("never-7", "Failed(ExecFailed)");
    assert_eq!((failed.exit_code, failed.restart_count), (Some(7), 0));
    // The containers of the workloads that have finished must have been started exactly once.
    for name in ["on-failure-0", "never-0", "never-7"] {
        let id = agent.container(name).id;
        assert!(history.as_ref().is_none_or(|history| history.start_count(&id) == 1), "{name}");
    }
}

#[test]
#[ignore = "test.sh smoke"]
fn b08_recovers_containers_removed_killed_or_stopped_externally() {
    let agent = Agent::on(shared());
    let quick = |name: &str| Manifest::service(name).fast_restart().with("restart.maxDelay", "1s");
    // Use SIGKILL as the stop signal: Podman begins a forced removal by sending that signal, and
    // SIGTERM would cause a clean exit.
    let removed = quick("removed").with("stop.signal", "SIGKILL");
    let line = "trap 'exit 0' TERM; echo ready; sleep 100000 & wait";
    let stopped = quick("stopped").with("command", vec!["sh", "-c", line]);
    agent.deploy(&[removed, quick("killed"), stopped]);
    let before = agent.until_running(&["removed", "killed", "stopped"]);
    // The kernel discards a SIGTERM that a container's PID 1 has no handler for yet.
    until("the SIGTERM handler", || (agent.ok(&["logs", "stopped"]) == "ready\n").then_some(()));
    let recreate_on_restart = Kind::from_env().recreates_on_restart();

    agent.remove(&before[0].container_id);
    agent.signal(&before[1].container_id, "SIGKILL");
    match &before[2].container_id {
        id if recreate_on_restart => agent.signal(id, "SIGTERM"),
        id => agent.stop_container(id),
    }
    for workload in before {
        let again = agent.until(&workload.name, "running again", |now| {
            now.state == wire::State::Running && now.started_at != workload.started_at
        });
        assert_eq!(again.restart_count, 1, "{}", workload.name);
        // After its container was stopped or killed outside bargee, a workload keeps that
        // container, unless the engine cannot restart exited containers.
        let is_kept = !recreate_on_restart && workload.name != "removed";
        assert_eq!(again.container_id == workload.container_id, is_kept, "{}", workload.name);
        assert!(agent.container(&workload.name).is_running());
    }
    // Podman and containerd stop a container before removing it; the agent may see that exit.
    let last_error = agent.workload("removed").last_error;
    let is_killed =
        Kind::from_env() != Kind::Docker && last_error == "exitCode=137 oomKilled=false";
    assert!(is_killed || last_error == "the container vanished", "{last_error}");
    assert_eq!(agent.workload("killed").last_error, "exitCode=137 oomKilled=false");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn gives_up_after_five_failed_start_attempts() {
    let agent = Agent::on(shared());
    let wrong = Manifest::new("web", &["/no/such/command"]);
    agent.deploy(&[wrong.with("restart", serde_json::json!({"delay": "1s", "maxDelay": "1s"}))]);
    let failed = agent.until("web", "failed permanently", |workload| {
        workload.runtime_state == wire::RuntimeState::Failed
    });
    assert_eq!(failed.full_state(), "Pending(StartingFailed)");
    assert_eq!((failed.failure_count, failed.restart_count), (5, 0));
    assert!(failed.error_message.contains("/no/such/command"), "{failed:?}");

    agent.deploy(&[Manifest::service("web")]);
    let running = agent.until_state("web", "Running(Ok)");
    assert_eq!((running.failure_count, running.restart_count), (0, 0));
    until("one container", || (agent.containers().len() == 1).then_some(()));
}

// Debian 12's Podman cannot change a restart policy. `testbed::engine_versions` has newer ones.
#[test]
#[ignore = "test.sh --full docker"]
fn restart_policy_of_the_engine_is_reset() {
    let mut agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web").with("resources.memory", "64Mi")]);
    agent.until_running(&["web"]);
    let before = agent.container("web");
    let set_policy = |agent: &Agent| {
        let body = serde_json::json!({"RestartPolicy": {"Name": "always"}});
        agent.docker().post(&format!("/containers/{}/update", before.id), &body);
    };
    let until_reset = |agent: &Agent| {
        until("the policy to be reset", || {
            let now = agent.container("web").inspect;
            (now["HostConfig"] == before.inspect["HostConfig"]).then_some(())
        })
    };
    set_policy(&agent);
    until_reset(&agent);

    agent.sigterm();
    set_policy(&agent);
    agent.start();
    until_reset(&agent);
    assert_eq!(agent.container("web").inspect["State"]["Pid"], before.inspect["State"]["Pid"]);

    agent.ok(&["stop", "web"]);
    agent.until_state("web", "Stopped(Ok)");
    set_policy(&agent);
    until_reset(&agent);
}
