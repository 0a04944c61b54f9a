//! End-to-end tests of the CLI commands that act on a workload, such as `stop`, `restart`, `kill`,
//! `exec`, `logs` and `events`.

use serde_json::Value;

use crate::support::agent::Agent;
use crate::support::engine::{Kind, shared};
use crate::support::manifest::Manifest;
use bargee::api::wire;

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn stop_sends_signal_then_kills_after_grace_period() {
    let agent = Agent::on(shared());
    let polite = "trap 'echo told; exit 5' USR1; echo ready; sleep 100000 & wait";
    let polite = Manifest::shell("polite", polite).with("stop.signal", "USR1");
    let stubborn = "trap 'echo told' TERM; echo ready; while :; do sleep 0.1; done";
    let stubborn = Manifest::shell("stubborn", stubborn);
    agent.deploy(&[polite, stubborn.with("stop.grace", "2s")]);
    agent.until_running(&["polite", "stubborn"]);
    for name in ["polite", "stubborn"] {
        // The workload is reported as running before its shell has installed the signal trap, so
        // wait for its `ready` line.
        assert_eq!(agent.follow(&["logs", "-f", name]).next().as_deref(), Some("ready"));
    }
    assert_eq!(
        agent.ok(&["stop", "polite", "stubborn"]),
        "default/polite stopped\ndefault/stubborn stopped\n"
    );
    for (name, code) in [("polite", 5), ("stubborn", 137)] {
        let workload = agent.workload(name);
        assert_eq!(workload.full_state(), "Stopped(Ok)");
        assert_eq!((workload.exit_code, workload.restart_count), (Some(code), 0), "{name}");
        assert_eq!(agent.ok(&["logs", name]), "ready\ntold\n", "{name}");
        assert_eq!(workload.error_message, "", "a stop by the agent is not a failure");
    }
    assert_eq!(agent.ok(&["ps"]).matches(" Stopped ").count(), 2);
}

#[test]
#[ignore = "test.sh smoke"]
fn exec_runs_command_and_kills_it_when_client_exits() {
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web")]);
    agent.until_state("web", "Running(Ok)");
    let output =
        agent.run(&["exec", "web", "--", "sh", "-c", "echo $BARGEE_NAME; echo no >&2; exit 7"]);
    assert_eq!((output.code, output.out.as_str(), output.err.as_str()), (7, "web\n", "no\n"));
    assert_eq!(agent.run(&["exec", "web", "--", "nosuch"]).code, 127);
    let count = || agent.ok(&["exec", "web", "--", "sh", "-c", "set -- /proc/[0-9]*; echo $#"]);
    let before = count();
    let client = agent.follow(&["exec", "web", "--", "sh", "-c", "echo up; sleep 1234; true"]);
    assert_eq!(client.next().as_deref(), Some("up"));
    assert_ne!(count(), before);
    drop(client);
    crate::support::until("the command to exit", || (count() == before).then_some(()));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn restart_command_starts_once_and_does_not_count_as_restart() {
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web")]);
    let before = agent.until_state("web", "Running(Ok)");
    let recreate_on_restart = Kind::from_env().recreates_on_restart();
    let history = (!recreate_on_restart).then(|| agent.docker().record_events());
    assert_eq!(agent.ok(&["restart", "web"]), "default/web restarted\n");
    let after = agent.workload("web");
    assert_eq!(after.container_id != before.container_id, recreate_on_restart);
    assert!(after.started_at > before.started_at);
    assert_eq!((after.full_state().as_str(), after.restart_count), ("Running(Ok)", 0));
    assert!(history.is_none_or(|history| history.start_count(&after.container_id) == 1));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn exit_after_kill_command_follows_restart_policy() {
    let agent = Agent::on(shared());
    let line = "trap 'echo hup' HUP; echo ready; while :; do sleep 0.1; done";
    let web = |name: &str| Manifest::shell(name, line).fast_restart();
    agent.deploy(&[web("web"), web("job").restart("never")]);
    let before = agent.until_running(&["web", "job"]);
    let log = agent.follow(&["logs", "-f", "web"]);
    assert_eq!(log.next().as_deref(), Some("ready"));
    assert_eq!(agent.ok(&["kill", "-s", "HUP", "web"]), "default/web signaled\n");
    assert_eq!(log.next().as_deref(), Some("hup"));
    assert_eq!(agent.workload("web").started_at, before[0].started_at);

    agent.ok(&["kill", "web", "job"]);
    let web = agent.until("web", "running again", |workload| {
        workload.state == wire::State::Running && workload.started_at > before[0].started_at
    });
    assert_eq!((web.restart_count, web.last_error.as_str()), (1, "exitCode=137 oomKilled=false"));
    let job = agent.until_state("job", "Failed(ExecFailed)");
    assert_eq!((job.exit_code, job.restart_count), (Some(137), 0));
    let rejected = agent.run(&["kill", "job"]);
    assert_eq!(rejected.code, 1);
    assert!(rejected.err.contains("is not running"), "{}", rejected.err);
    // An explicit `bargee start` runs the failed workload again, regardless of its restart policy.
    agent.ok(&["start", "job"]);
    assert_eq!(agent.workload("job").full_state(), "Running(Ok)");
}

// Not on containerd: the CRI cannot pause a container.
#[test]
#[ignore = "test.sh --full docker podman"]
fn paused_container_can_be_removed() {
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web").with("stop.grace", "1s")]);
    let web = agent.until_state("web", "Running(Ok)");
    agent.docker().post(&format!("/containers/{}/pause", web.container_id), &Value::Null);
    agent.until_state("web", "Failed(Unknown)");
    agent.ok(&["rm", "web"]);
    agent.assert_engine_clean();
}

#[test]
#[ignore = "test.sh smoke"]
fn logs_supports_tail_and_follows_until_workload_stops() {
    let agent = Agent::on(shared());
    let line = "trap 'echo last; exit 0' TERM; seq 6; while :; do sleep 0.1; done";
    agent.deploy(&[Manifest::shell("web", line)]);
    agent.until_running(&["web"]);
    let mut followed = agent.follow(&["logs", "-f", "web"]);
    let lines: Vec<_> = (0..6).map(|_| followed.next().unwrap()).collect();
    assert_eq!(lines, ["1", "2", "3", "4", "5", "6"]);
    assert_eq!(agent.ok(&["logs", "--tail", "2", "web"]), "5\n6\n");
    let tail = agent.follow(&["logs", "-f", "-n", "1", "web"]);
    assert_eq!(tail.next().as_deref(), Some("6"));
    agent.ok(&["stop", "web"]);
    for lines in [&followed, &tail] {
        assert_eq!(lines.next().as_deref(), Some("last"));
        assert_eq!(lines.next(), None);
    }
    assert_eq!(followed.wait_for_exit_code(), 0);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn events_report_each_transition_once_and_in_order() {
    let agent = Agent::on(shared());
    let events = agent.events();
    agent.deploy(&[Manifest::service("web").application("told")]);
    agent.until_running(&["web"]);
    agent.ok(&["stop", "web"]);
    agent.ok(&["start", "web"]);
    agent.ok(&["rm", "web"]);
    let transitions = events.until("told/web", "Removed");
    let states: Vec<_> = transitions.iter().map(|transition| transition.to.as_str()).collect();
    let expected = [
        "Pending(Starting)",
        "Running(Ok)",
        "Stopping(RequestedAtRuntime)",
        "Stopped(Ok)",
        "Pending(Starting)",
        "Running(Ok)",
        "Stopping(RequestedAtRuntime)",
        "Removed",
    ];
    assert_eq!(states, expected, "{transitions:#?}");
    for pair in transitions.windows(2) {
        assert_eq!(pair[0].to, pair[1].from);
        assert!(pair[0].seq < pair[1].seq);
    }
    let text = agent.ok(&["events"]);
    assert!(text.contains("told/web  Terminating -> Removed"), "{text}");
    let reasons: Vec<_> =
        transitions.iter().map(|transition| transition.reason.to_string()).collect();
    assert_eq!(reasons[..5], ["specChanged", "engine", "request", "engine", "request"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn json_output_matches_api_and_engine() {
    use bargee::api::wire::{List, Workload};
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web")]);
    let web = agent.until_state("web", "Running(Ok)");
    let list: List<Workload> = agent.json(&["ps"]);
    assert_eq!(list.items.len(), 1);
    let listed = &list.items[0];
    assert_eq!((&listed.uid, &listed.container_id), (&web.uid, &web.container_id));
    let container = agent.container("web");
    assert_eq!(web.container_id, container.id);
    assert_eq!(u64::from(web.pid), container.inspect["State"]["Pid"].as_u64().unwrap());
    assert_eq!(web.image_id, container.inspect["Image"].as_str().unwrap());
    for name in ["web", "default/web", &web.uid, &web.uid[..8]] {
        let text = agent.ok(&["inspect", name, "-o", "json"]);
        assert!(text.contains(&web.container_id), "{name}: {text}");
    }
    assert_eq!(agent.run(&["inspect", "none"]).code, 4);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn tmpfs_keeps_its_mode_after_restart() {
    let agent = Agent::on(shared());
    let tmpfs = serde_json::json!(["/cache:mode=1777"]);
    agent.deploy(&[Manifest::service("web").with("user", "1000").with("tmpfs", tmpfs)]);
    agent.until_running(&["web"]);
    agent.ok(&["restart", "web"]);
    assert_eq!(agent.ok(&["exec", "web", "--", "stat", "-c", "%a", "/cache"]), "1777\n");
}
