//! `bargee run`: what is run and waited for.
//!
//! `BARGEE_RUNS=1000` has so many of them run, fifty at a time, and the agent die five times.

use std::collections::VecDeque;

use crate::support::agent::{Agent, Lines, Output};
use crate::support::engine::{IMAGE, Kind, TestEngine, shared};
use crate::support::{size, until};

/// Runs a line of shell to its end, with further options.
fn run(agent: &Agent, options: &[&str], line: &str) -> Output {
    agent.run(&[&["run"], options, &[IMAGE, "--", "sh", "-c", line]].concat())
}

/// The same, followed.
fn begin(agent: &Agent, options: &[&str], line: &str) -> Lines {
    agent.follow(&[&["run"], options, &[IMAGE, "--", "sh", "-c", line]].concat())
}

fn until_gone(agent: &Agent) {
    until("nothing to be left", || agent.workloads().is_empty().then_some(()));
    agent.expect_no_trace();
}

#[test]
#[ignore = "test.sh smoke"]
fn it_has_the_output_and_the_exit_code_of_its_command() {
    let agent = Agent::on(shared());
    // containerd before 1.6.22 may drop the end of much that is written just before an exit.
    let ran = run(&agent, &["--rm", "-e", "A=x y"], "seq 3000; sleep 1; echo \"$A\" >&2; exit 7");
    let numbers: String = (1..=3000).map(|n| format!("{n}\n")).collect();
    assert_eq!((ran.code, ran.out), (7, numbers));
    // On a busy machine it is told before what is waited for.
    assert!(ran.err.ends_with("x y\n"), "{}", ran.err);
    assert_eq!(run(&agent, &["--rm"], "exit 0").code, 0);
    until_gone(&agent);

    // Without --rm it stays, as a job that has ended.
    assert_eq!(run(&agent, &["--name", "job"], "echo hi; exit 3").code, 3);
    let job = agent.workload("job");
    assert_eq!((job.state_words().as_str(), job.exit_code), ("Failed(ExecFailed)", Some(3)));
    assert_eq!(agent.ok(&["logs", "job"]), "hi\n");
    let again = run(&agent, &["--name", "job"], "exit 0");
    assert_eq!(again.code, 125);
    assert!(again.err.contains("default/job is there already"), "{}", again.err);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn each_line_comes_once_although_the_log_is_rotated() {
    let agent = Agent::on(shared());
    // On Docker a line takes 75 bytes of the log and on Podman 55, so both begin a second file. The
    // first wait is for Podman, which keeps no other; the second as above.
    let ran = run(&agent, &["--rm"], "sleep 2; seq 250000; sleep 3");
    let wrong = ran.out.lines().zip(1..).find(|(line, n)| *line != n.to_string());
    assert_eq!((ran.code, wrong, ran.out.lines().count()), (0, None, 250_000), "{}", ran.err);
    if Kind::wanted() == Kind::Docker {
        assert_eq!(run(&agent, &["--rm"], "seq 200000").out.lines().count(), 200_000);
    }
    until_gone(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn it_is_a_deploy_in_flight_until_its_end() {
    let mut agent = Agent::on(shared());
    let line = "trap 'exit 0' TERM; echo up; sleep 1000 & wait";
    let mut runs = begin(&agent, &["--name", "job"], line);
    assert_eq!(runs.next().as_deref(), Some("up"));
    assert_eq!(agent.status().deploying, [("default".to_owned(), 1)].into());
    agent.ok(&["kill", "-s", "TERM", "job"]);
    assert_eq!(runs.code(), 0);
    assert_eq!(agent.run(&["run", IMAGE, "--", "nosuch"]).code, 127);
    assert_eq!(agent.status().deploying, [].into());
    // Nor for an agent that has not seen the engine yet.
    agent.sigterm();
    agent.set("BARGEE_ENGINE_URL", "unix:///no/such.sock");
    agent.launch();
    let (_, status) = until("the agent", || agent.get("/v1/system/status"));
    assert!(status.contains("counts") && !status.contains("deploying"), "{status}");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn what_ends_with_its_engine_is_run_again() {
    let engine = TestEngine::start();
    let agent = Agent::on(&engine);
    let line = "[ -e /v/ran ] && exit 3; touch /v/ran; echo up; sleep 1000";
    let mut runs = begin(&agent, &["-v", "v:/v", "--name", "job"], line);
    assert_eq!(runs.next().as_deref(), Some("up"));
    engine.kill();
    engine.start_again();
    assert_eq!((runs.code(), agent.workload("job").restart_count), (3, 0));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn what_cannot_be_run_says_so_at_once() {
    let agent = Agent::on(shared());
    let refused = |words: &[&str]| {
        let ran = agent.run(&[&["run", "--rm"], words].concat());
        (ran.code, ran.err)
    };
    let (code, why) = refused(&[IMAGE, "--", "nosuch"]);
    assert!(code == 127 && why.contains("nosuch"), "{code} {why}");
    let (code, why) = refused(&[IMAGE, "--", "/etc"]);
    assert!(code == 126 && why.contains("/etc"), "{code} {why}");
    let (code, why) = refused(&["127.0.0.1:1/no/such:1"]);
    assert!(code == 125 && why.contains("no/such"), "{code} {why}");
    let (code, why) = refused(&["-v", "/no/such/path:/x", IMAGE, "--", "true"]);
    assert!(code == 125 && why.contains("/no/such/path"), "{code} {why}");
    until_gone(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn what_runs_for_too_long_is_stopped() {
    let agent = Agent::on(shared());
    let line = "trap 'echo told; exit 9' TERM; echo ready; while :; do sleep 0.1; done";
    let ran = run(&agent, &["--rm", "--timeout", "2s"], line);
    assert_eq!((ran.code, ran.out.as_str()), (124, "ready\ntold\n"));
    assert!(ran.err.contains("longer than 2s"), "{}", ran.err);
    until_gone(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn it_goes_on_when_the_agent_is_killed() {
    let mut agent = Agent::on(shared());
    let line = "for n in $(seq 60); do echo $n; sleep 0.1; done; exit 7";
    let mut runs = begin(&agent, &["--rm"], line);
    for n in 1..=10 {
        assert_eq!(runs.next(), Some(n.to_string()));
    }
    agent.kill9_and_start();
    for n in 11..=60 {
        assert_eq!(runs.next(), Some(n.to_string()));
    }
    assert_eq!((runs.next(), runs.code()), (None, 7));
    until_gone(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn who_ends_leaves_nothing() {
    let agent = Agent::on(shared());
    let line = "trap 'exit 0' TERM; echo up; sleep 1000 & wait";
    let mut told = begin(&agent, &["--rm"], line);
    assert_eq!(told.next().as_deref(), Some("up"));
    told.signal("SIGINT");
    assert_eq!((told.next(), told.code()), (None, 130));
    until_gone(&agent);

    let killed = begin(&agent, &["--rm"], "echo up; sleep 2");
    assert_eq!(killed.next().as_deref(), Some("up"));
    drop(killed);
    // It goes on to its end, and the agent removes it a while later.
    until("its end", || (agent.workloads()[0].exit_code == Some(0)).then_some(()));
    let name = agent.workloads()[0].name.clone();
    agent.ok(&["rm", &name]);
    until_gone(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn each_of_many_has_its_exit_code_however_often_the_agent_dies() {
    let count = size("BARGEE_RUNS", 100);
    let (at_a_time, deaths) = if count >= 1_000 { (50, 5) } else { (20, 2) };
    let mut agent = Agent::on(shared());
    let mut running: VecDeque<(usize, Lines)> = VecDeque::new();
    for n in 0..count + at_a_time {
        if n >= at_a_time {
            let (n, mut one) = running.pop_front().unwrap();
            assert_eq!(one.next(), Some(n.to_string()));
            let code = i32::try_from(n % 100).unwrap();
            assert_eq!((one.next(), one.code()), (None, code), "run {n}");
        }
        if n < count {
            let line = format!("echo {n}; exit {}", n % 100);
            running.push_back((n, begin(&agent, &["--rm"], &line)));
        }
        if (1..=deaths).any(|death| n == death * count / (deaths + 1)) {
            agent.kill9_and_start();
        }
    }
    until_gone(&agent);
}
