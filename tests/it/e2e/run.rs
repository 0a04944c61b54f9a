//! Tests of `bargee run`, which runs a one-off container and waits for it to exit.
//!
//! With `BARGEE_RUNS=1000`, the stress test runs 1000 such containers, fifty at a time, and kills
//! the agent five times.

use std::collections::VecDeque;
use std::fs;

use crate::support::agent::{Agent, Lines, Output};
use crate::support::engine::{IMAGE, Kind, TestEngine, shared};
use crate::support::pty::Pty;
use crate::support::{size_from_env, until};

/// Runs a shell command with `bargee run` and the given options, and waits for it to finish.
fn run(agent: &Agent, options: &[&str], line: &str) -> Output {
    agent.run(&[&["run"], options, &[IMAGE, "--", "sh", "-c", line]].concat())
}

/// Starts a shell command with `bargee run` and the given options, and returns its output as a
/// stream of lines.
fn spawn_run(agent: &Agent, options: &[&str], line: &str) -> Lines {
    agent.follow(&[&["run"], options, &[IMAGE, "--", "sh", "-c", line]].concat())
}

fn wait_until_all_removed(agent: &Agent) {
    until("all workloads to be removed", || agent.workloads().is_empty().then_some(()));
    agent.assert_engine_clean();
}

#[test]
#[ignore = "test.sh smoke"]
fn run_forwards_output_and_exit_code() {
    let agent = Agent::on(shared());
    // The command sleeps before exiting, because containerd before 1.6.22 may drop the end of large
    // output written just before an exit.
    let output =
        run(&agent, &["--rm", "-e", "A=x y"], "seq 3000; sleep 1; echo \"$A\" >&2; exit 7");
    let numbers: String = (1..=3000).map(|n| format!("{n}\n")).collect();
    assert_eq!((output.code, output.out), (7, numbers));
    // On a busy machine, stderr may start with a message about what `bargee run` is waiting for, so
    // check only its end.
    assert!(output.err.ends_with("x y\n"), "{}", output.err);
    assert_eq!(run(&agent, &["--rm"], "exit 0").code, 0);
    wait_until_all_removed(&agent);

    // Without `--rm`, the workload that `bargee run` created remains as a finished job.
    assert_eq!(run(&agent, &["--name", "job"], "echo hi; exit 3").code, 3);
    let job = agent.workload("job");
    assert_eq!((job.full_state().as_str(), job.exit_code), ("Failed(ExecFailed)", Some(3)));
    assert_eq!(agent.ok(&["logs", "job"]), "hi\n");
    let again = run(&agent, &["--name", "job"], "exit 0");
    assert_eq!(again.code, 125);
    assert!(again.err.contains("default/job already exists"), "{}", again.err);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn run_prints_each_line_once_across_log_rotation() {
    let agent = Agent::on(shared());
    // The test prints enough lines to rotate the container's log: each takes 75 bytes on Docker and
    // 55 on Podman. The command sleeps before printing because Podman keeps no rotated file. It
    // sleeps after printing because containerd before 1.6.22 may drop output written just before an
    // exit.
    let output = run(&agent, &["--rm"], "sleep 2; seq 250000; sleep 3");
    let wrong = output.out.lines().zip(1..).find(|(line, n)| *line != n.to_string());
    assert_eq!(
        (output.code, wrong, output.out.lines().count()),
        (0, None, 250_000),
        "{}",
        output.err
    );
    if Kind::from_env() == Kind::Docker {
        // Without the sleeps, a slow Docker drops the end too, so compare with its log files.
        let printed = run(&agent, &["--name", "burst"], "seq 200000").out.lines().count();
        let id = agent.workload("burst").container_id;
        let details = agent.docker().read(&format!("/containers/{id}/json"));
        let path = details["LogPath"].as_str().unwrap();
        let files = [path, &format!("{path}.1")].map(|file| fs::read_to_string(file).unwrap());
        assert_eq!(printed, files.concat().lines().count());
        agent.ok(&["rm", "burst"]);
    }
    wait_until_all_removed(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn run_counts_as_deploying_until_it_exits() {
    let mut agent = Agent::on(shared());
    let line = "trap 'exit 0' TERM; echo up; sleep 1000 & wait";
    let mut client = spawn_run(&agent, &["--name", "job"], line);
    assert_eq!(client.next().as_deref(), Some("up"));
    assert_eq!(agent.status().deploying, [("default".to_owned(), 1)].into());
    agent.ok(&["kill", "-s", "TERM", "job"]);
    assert_eq!(client.wait_for_exit_code(), 0);
    assert_eq!(agent.run(&["run", IMAGE, "--", "nosuch"]).code, 127);
    assert_eq!(agent.status().deploying, [].into());
    // Finished `bargee run` workloads must not be reported as deploying, even by a restarted agent
    // that has not reached the engine yet.
    agent.sigterm();
    agent.set_env("BARGEE_ENGINE_URL", "unix:///no/such.sock");
    agent.launch();
    let (_, status) = until("the agent to respond", || agent.get("/v1/system/status"));
    assert!(status.contains("counts") && !status.contains("deploying"), "{status}");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn run_interrupted_by_engine_crash_is_started_again() {
    let engine = TestEngine::start();
    let agent = Agent::on(&engine);
    let line = "[ -e /v/ran ] && exit 3; touch /v/ran; echo up; sleep 1000";
    let mut client = spawn_run(&agent, &["-v", "v:/v", "--name", "job"], line);
    assert_eq!(client.next().as_deref(), Some("up"));
    engine.kill();
    engine.start_again();
    assert_eq!((client.wait_for_exit_code(), agent.workload("job").restart_count), (3, 0));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn run_fails_immediately_when_container_cannot_start() {
    let agent = Agent::on(shared());
    let failed_run = |args: &[&str]| {
        let output = agent.run(&[&["run", "--rm"], args].concat());
        (output.code, output.err)
    };
    let (code, stderr) = failed_run(&[IMAGE, "--", "nosuch"]);
    assert!(code == 127 && stderr.contains("nosuch"), "{code} {stderr}");
    let (code, stderr) = failed_run(&[IMAGE, "--", "/etc"]);
    assert!(code == 126 && stderr.contains("/etc"), "{code} {stderr}");
    let (code, stderr) = failed_run(&["127.0.0.1:1/no/such:1"]);
    assert!(code == 125 && stderr.contains("no/such"), "{code} {stderr}");
    let (code, stderr) = failed_run(&["-v", "/no/such/path:/x", IMAGE, "--", "true"]);
    assert!(code == 125 && stderr.contains("/no/such/path"), "{code} {stderr}");
    wait_until_all_removed(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn run_is_stopped_after_timeout() {
    let agent = Agent::on(shared());
    let line = "trap 'echo told; exit 9' TERM; echo ready; while :; do sleep 0.1; done";
    let output = run(&agent, &["--rm", "--timeout", "2s"], line);
    assert_eq!((output.code, output.out.as_str()), (124, "ready\ntold\n"));
    assert!(output.err.contains("timed out after 2s"), "{}", output.err);
    wait_until_all_removed(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn run_continues_across_agent_crash() {
    let mut agent = Agent::on(shared());
    let line = "for n in $(seq 60); do echo $n; sleep 0.1; done; exit 7";
    let mut client = spawn_run(&agent, &["--rm"], line);
    for n in 1..=10 {
        assert_eq!(client.next(), Some(n.to_string()));
    }
    agent.kill9_and_start();
    for n in 11..=60 {
        assert_eq!(client.next(), Some(n.to_string()));
    }
    assert_eq!((client.next(), client.wait_for_exit_code()), (None, 7));
    wait_until_all_removed(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn interrupted_or_killed_client_leaves_nothing_behind() {
    let agent = Agent::on(shared());
    let line = "trap 'exit 0' TERM; echo up; sleep 1000 & wait";
    let mut interrupted = spawn_run(&agent, &["--rm"], line);
    assert_eq!(interrupted.next().as_deref(), Some("up"));
    interrupted.signal("SIGINT");
    assert_eq!((interrupted.next(), interrupted.wait_for_exit_code()), (None, 130));
    wait_until_all_removed(&agent);

    let killed = spawn_run(&agent, &["--rm"], "echo up; sleep 2");
    assert_eq!(killed.next().as_deref(), Some("up"));
    drop(killed);
    // After `bargee run` is killed, its container runs to completion. The agent would remove the
    // workload only after a delay, so the test removes it.
    until("the container to exit", || (agent.workloads()[0].exit_code == Some(0)).then_some(()));
    let name = agent.workloads()[0].name.clone();
    agent.ok(&["rm", &name]);
    wait_until_all_removed(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn many_runs_return_their_exit_codes_despite_agent_crashes() {
    let count = size_from_env("BARGEE_RUNS", 100);
    let (concurrency, crashes) = if count >= 1_000 { (50, 5) } else { (20, 2) };
    let mut agent = Agent::on(shared());
    let mut running: VecDeque<(usize, Lines)> = VecDeque::new();
    for n in 0..count + concurrency {
        if n >= concurrency {
            let (n, mut client) = running.pop_front().unwrap();
            assert_eq!(client.next(), Some(n.to_string()));
            let code = i32::try_from(n % 100).unwrap();
            assert_eq!((client.next(), client.wait_for_exit_code()), (None, code), "run {n}");
        }
        if n < count {
            let line = format!("echo {n}; exit {}", n % 100);
            running.push_back((n, spawn_run(&agent, &["--rm"], &line)));
        }
        if (1..=crashes).any(|crash| n == crash * count / (crashes + 1)) {
            agent.kill9_and_start();
        }
    }
    wait_until_all_removed(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn interactive_run_has_stdin_and_a_terminal_and_ends_with_its_client() {
    let mut agent = Agent::on(shared());
    let line = "echo first; wc -c; echo last >&2; exit 3";
    let input = "0123456789abcde\n".repeat(1 << 14);
    let piped = agent.run_with_stdin(&["run", "--rm", "-i", IMAGE, "sh", "-c", line], &input);
    if Kind::from_env() == Kind::Containerd {
        assert_eq!((piped.code, agent.workloads().len()), (125, 0), "{piped:?}");
        return;
    }
    assert_eq!((piped.code, &*piped.out), (3, "first\n262144\n"), "{piped:?}");
    assert!(piped.err.ends_with("last\n"), "{piped:?}");
    assert_eq!(agent.run(&["run", "--rm", "-it", IMAGE, "nosuch"]).code, 127);

    let open_shell = |agent: &Agent| {
        let line = "PS1='ready> ' exec sh";
        let pty = Pty::run(agent.program().args(["run", "--rm", "-it", IMAGE, "sh", "-c", line]));
        pty.until("ready> ");
        pty
    };
    let mut pty = open_shell(&agent);
    assert!(!pty.echoes(), "the terminal must be in raw mode");
    pty.press("stty size\r");
    pty.until("30 100\r\n");
    pty.resize(132, 43);
    pty.press("until stty size | grep '43 132'; do sleep 0.1; done; exit 9\r");
    assert_eq!(pty.wait_for_exit_code(), 9);
    assert!(pty.echoes(), "the terminal mode must be restored");

    // Neither a killed client nor a killed agent leaves a container behind.
    drop(open_shell(&agent));
    let mut pty = open_shell(&agent);
    agent.kill9_and_start();
    assert_eq!(pty.wait_for_exit_code(), 125);
    wait_until_all_removed(&agent);
}
