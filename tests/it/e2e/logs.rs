//! Tests of `bargee logs -f` across restarts, updates, log rotation and an engine crash. They also
//! cover its resource usage and the redaction of secrets in container output.
//!
//! Set `BARGEE_LONG_LINES=10` to test with a one-gigabyte log.

use std::io;
use std::process::Stdio;

use serde_json::json;

use crate::e2e::engine_down::kill9;
use crate::support::agent::{Agent, Lines, write_file};
use crate::support::engine::{Kind, TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::{open_fd_count, proc_status_field, size_from_env, thread_count, until};
use bargee::api::wire;

/// Returns the manifest of a workload that prints `word` once at startup and runs the shell command
/// `on_sigusr1` whenever it receives SIGUSR1.
fn logging_workload(word: &str, on_sigusr1: &str) -> Manifest {
    let line = format!(
        "trap 'exit 0' TERM; trap '{on_sigusr1}' USR1; echo {word}; while :; do sleep 9999 & \
         wait; done"
    );
    Manifest::shell("web", &line).fast_restart()
}

/// Returns the next log line written by the workload. Notices of a container switch are skipped,
/// but notices of lost lines are not, so that they fail the test.
fn next_workload_line(log: &Lines) -> Option<String> {
    std::iter::from_fn(|| log.next())
        .find(|line| !line.starts_with("[bargee: switching to container"))
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn follow_continues_across_crash_update_and_engine_restart() {
    let engine = TestEngine::start();
    let agent = Agent::on(&engine);
    agent.deploy(&[logging_workload("one", "echo more")]);
    let mut log = agent.follow(&["logs", "-f", "web"]);
    let expect = |line: &str| assert_eq!(next_workload_line(&log).as_deref(), Some(line));
    let trigger_and_expect_output = || {
        until("the signal to be delivered", || {
            (agent.run(&["kill", "-s", "USR1", "web"]).code == 0).then_some(())
        });
        expect("more");
    };
    expect("one");
    trigger_and_expect_output();
    agent.ok(&["kill", "web"]);
    expect("one");
    trigger_and_expect_output();

    kill9(&engine);
    until("the engine to be unreachable", || (!agent.status().engine.up).then_some(()));
    engine.start_again();
    if !engine.kind().has_live_restore() {
        expect("one");
    }
    until("the engine to be reachable", || agent.status().engine.up.then_some(()));
    trigger_and_expect_output();

    agent.deploy(&[logging_workload("two", "echo more")]);
    assert!(log.next().unwrap().starts_with("[bargee: switching to container "));
    expect("two");
    trigger_and_expect_output();
    agent.ok(&["stop", "web"]);
    assert_eq!((next_workload_line(&log), log.wait_for_exit_code()), (None, 0));
    let timed = agent.ok(&["logs", "-t", "--since", "1h", "web"]);
    assert_eq!(timed.lines().map(|line| &line[31..]).collect::<Vec<_>>(), ["two", "more"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn follow_includes_output_of_update_that_fails_immediately() {
    let agent = Agent::on(shared());
    agent.deploy(&[logging_workload("one", "")]);
    let log = agent.follow(&["logs", "-f", "web"]);
    assert_eq!(log.next().as_deref(), Some("one"));
    // After a failed update, the agent reads the failed container's last log lines while it rolls
    // back to the old container. Repeat the update several times to expose a race between the two.
    for generation in 2..5 {
        let message = format!("no config {generation}");
        agent.deploy(&[Manifest::shell("web", &format!("echo {message}; exit 1"))]);
        assert!(std::iter::from_fn(|| log.next()).any(|line| line.contains(&message)));
        agent.until("web", "rolled back", |workload| {
            workload.state == wire::State::Running && workload.failed_update.is_some()
        });
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn follow_continues_across_log_rotation() {
    let agent = Agent::on(shared());
    let on_sigusr1 = "n=$((n+1)); seq -w ${n}000 ${n}099";
    let web = logging_workload("up", on_sigusr1).with("log.maxSize", "12Ki");
    // Podman keeps only one log file, so `log.maxFiles` is not set there.
    agent.deploy(&[if Kind::from_env() == Kind::Podman {
        web
    } else {
        web.with("log.maxFiles", 2)
    }]);
    let log = agent.follow(&["logs", "-f", "web"]);
    assert_eq!(log.next().as_deref(), Some("up"));
    let mut round = 0;
    while round < 3 || agent.ok(&["logs", "web"]).starts_with("up") {
        round += 1;
        agent.ok(&["kill", "-s", "USR1", "web"]);
        for number in round * 1_000..round * 1_000 + 100 {
            assert_eq!(log.next(), Some(number.to_string()));
        }
        assert!(round < 100, "the log was never rotated");
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn disconnected_followers_leak_no_threads_or_descriptors() {
    let agent = Agent::on(shared());
    agent.deploy(&[logging_workload("up", "")]);
    agent.until_running(&["web"]);
    let before = open_fd_count(agent.pid());
    for _ in 0..2 {
        let readers: Vec<_> = (0..10).map(|_| agent.follow(&["logs", "-f", "web"])).collect();
        assert!(readers.iter().all(|log| log.next().as_deref() == Some("up")));
        // The container logs nothing more, so the agent cannot rely on a failed write to notice
        // that the `bargee logs -f` clients have disconnected.
        drop(readers);
        until("the log streaming threads to exit", || {
            (thread_count(agent.pid(), "api-stream") == 0).then_some(())
        });
    }
    // Allow a few extra descriptors, because the agent keeps engine connections and cgroup files
    // open.
    until("the log streams' descriptors to be closed", || {
        (open_fd_count(agent.pid()) < before + 8).then_some(())
    });
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn hundred_megabyte_log_lines_do_not_increase_memory() {
    let lines = size_from_env("BARGEE_LONG_LINES", 1) as u64;
    let agent = Agent::on(shared());
    let on_sigusr1 = format!(
        "for n in $(seq {lines}); do yes 0123456789 | tr -d \"\\n\" | head -c 99999999; \
         echo; done; echo end"
    );
    agent.deploy(&[logging_workload("up", &on_sigusr1).with("log", json!({"maxSize": "2Gi"}))]);
    assert_eq!(agent.follow(&["logs", "-f", "web"]).next().as_deref(), Some("up"));
    let before = proc_status_field(agent.pid(), "VmHWM");
    let mut reader =
        agent.program().args(["logs", "-f", "web"]).stdout(Stdio::piped()).spawn().unwrap();
    agent.ok(&["kill", "-s", "USR1", "web"]);
    let total_bytes = lines * 100_000_000 + "up\nend\n".len() as u64;
    let mut output = reader.stdout.take().unwrap();
    assert_eq!(
        io::copy(&mut io::Read::take(&mut output, total_bytes), &mut io::sink()).unwrap(),
        total_bytes
    );
    let client_kib = proc_status_field(reader.id(), "RssAnon");
    // Subtract with saturation, because even the peak memory value `VmHWM` has been seen to
    // decrease.
    let agent_growth_kib = proc_status_field(agent.pid(), "VmHWM").saturating_sub(before);
    agent.ok(&["stop", "web"]);
    assert_eq!(io::copy(&mut output, &mut io::sink()).unwrap(), 0);
    assert!(reader.wait().unwrap().success());
    assert!(
        client_kib < 8 << 10 && agent_growth_kib < 8 << 10,
        "the client uses {client_kib} KiB, and the agent grew by {agent_growth_kib} KiB"
    );
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn secret_in_health_check_output_is_redacted_everywhere() {
    let agent = Agent::on(shared());
    let file = agent.data_dir().with_file_name("password");
    write_file(&file, b"correct-horse");
    let test = "[ ! -e /broken ] || { echo no login with $PW; exit 1; }";
    let check = json!({"test": test, "interval": "1s", "retries": 1, "onUnhealthy": "none"});
    let web = Manifest::service("web").with("env", json!({"PW": {"file": file}}));
    agent.deploy(&[web.with("healthCheck", check)]);
    agent.until("web", "healthy", |workload| workload.health == Some(wire::Health::Healthy));
    // Change the secret file, and deploy a manifest without the secret. Only the running container
    // then shows that the old value is a secret, which the agent must still redact.
    write_file(&file, b"another");
    agent.deploy(&[Manifest::service("web").with("volumes", json!(["/no/such/path:/x"]))]);
    agent.ok(&["exec", "web", "--", "touch", "/broken"]);
    let output = until("the health check output", || {
        Some(agent.ok(&["inspect", "web"])).filter(|output| output.contains("output="))
    });
    assert!(output.contains("output=no login with ***"), "{output}");
    let all_output = [output, agent.ok(&["events"]), agent.flushed_log()].concat();
    assert!(!all_output.contains("horse"), "{all_output}");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn previous_shows_the_run_before_a_restart_or_a_crash() {
    let agent = Agent::on(shared());
    let line = "echo >> /data/runs; echo run $(wc -l < /data/runs); trap 'echo bye; exit 1' TERM; \
                while :; do sleep 0.1; done";
    let web = Manifest::shell("web", line).with("volumes", ["previous:/data"]).fast_restart();
    agent.deploy(&[web]);
    let until_run = |number: u32| {
        let last_line = format!("run {number}\n");
        until(&last_line, || agent.run(&["logs", "web"]).out.ends_with(&last_line).then_some(()));
        agent.until_running(&["web"]);
    };
    until_run(1);
    assert_eq!(agent.run(&["logs", "--previous", "web"]).code, 5);
    agent.ok(&["restart", "web"]);
    until_run(2);
    assert_eq!(agent.ok(&["logs", "--previous", "web"]), "run 1\nbye\n");
    agent.ok(&["kill", "--signal", "TERM", "web"]);
    until_run(3);
    assert_eq!(agent.ok(&["logs", "--previous", "web"]), "run 2\nbye\n");
}
