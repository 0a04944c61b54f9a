//! `logs -f` over restarts, updates, rotation and an engine that dies; what it costs; and what else
//! is told of the words of a container.
//!
//! `BARGEE_LONG_LINES=10` makes a log of a gigabyte.

use std::io;
use std::process::Stdio;

use serde_json::json;

use crate::engines::engine_down::kill9;
use crate::support::agent::{Agent, Lines, write_file};
use crate::support::engine::{Kind, TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::{descriptors_of, size, status_of, threads_of, until};

/// It says `word` once a run, and more whenever it is sent SIGUSR1.
fn talker(word: &str, more: &str) -> Manifest {
    let line = format!(
        "trap 'exit 0' TERM; trap '{more}' USR1; echo {word}; while :; do sleep 9999 & wait; done"
    );
    Manifest::shell("web", &line).hasty()
}

/// The next line of the workload's own; nothing may be said to be missing before it.
fn next(log: &Lines) -> Option<String> {
    std::iter::from_fn(|| log.next()).find(|line| !line.starts_with("[bargee: from here on"))
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn it_goes_on_over_a_crash_an_update_and_the_death_of_the_engine() {
    let engine = TestEngine::start();
    let agent = Agent::on(&engine);
    agent.deploy(&[talker("one", "echo more")]);
    let mut log = agent.follow(&["logs", "-f", "web"]);
    let expect = |line: &str| assert_eq!(next(&log).as_deref(), Some(line));
    let says_more = || {
        until("the signal", || (agent.run(&["kill", "-s", "USR1", "web"]).code == 0).then_some(()));
        expect("more");
    };
    expect("one");
    says_more();
    agent.ok(&["kill", "web"]);
    expect("one");
    says_more();

    kill9(&engine);
    until("the engine to be away", || (!agent.status().engine.up).then_some(()));
    engine.start_again();
    if !engine.kind().is_outlived() {
        expect("one");
    }
    until("the engine to be back", || agent.status().engine.up.then_some(()));
    says_more();

    agent.deploy(&[talker("two", "echo more")]);
    assert!(log.next().unwrap().starts_with("[bargee: from here on container "));
    expect("two");
    says_more();
    agent.ok(&["stop", "web"]);
    assert_eq!((next(&log), log.code()), (None, 0));
    let timed = agent.ok(&["logs", "-t", "--since", "1h", "web"]);
    assert_eq!(timed.lines().map(|line| &line[31..]).collect::<Vec<_>>(), ["two", "more"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn what_an_update_wrote_that_fails_at_once_is_not_left_out() {
    let agent = Agent::on(shared());
    agent.deploy(&[talker("one", "")]);
    let log = agent.follow(&["logs", "-f", "web"]);
    assert_eq!(log.next().as_deref(), Some("one"));
    // When its last lines are known, beside the return of the old one, is a race.
    for generation in 2..5 {
        let words = format!("no config {generation}");
        agent.deploy(&[Manifest::shell("web", &format!("echo {words}; exit 1"))]);
        assert!(std::iter::from_fn(|| log.next()).any(|line| line.contains(&words)));
        agent.until("web", "back", |one| one.state == "Running" && one.failed_update.is_some());
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn it_goes_on_over_rotations() {
    let agent = Agent::on(shared());
    let more = "n=$((n+1)); seq -w ${n}000 ${n}099";
    let web = talker("up", more).with("log.maxSize", "12Ki");
    // Podman keeps one file.
    agent.deploy(&[if Kind::wanted() == Kind::Podman { web } else { web.with("log.maxFiles", 2) }]);
    let log = agent.follow(&["logs", "-f", "web"]);
    assert_eq!(log.next().as_deref(), Some("up"));
    let mut round = 0;
    // On containerd logs are rotated with the full compare, which a resume begins with.
    while round < 3 || agent.ok(&["logs", "web"]).starts_with("up") {
        round += 1;
        agent.ok(&["kill", "-s", "USR1", "web"]);
        for number in round * 1_000..round * 1_000 + 100 {
            assert_eq!(log.next(), Some(number.to_string()));
        }
        agent.ok(&["quiesce"]);
        agent.ok(&["resume"]);
        assert!(round < 100, "it is never rotated");
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn twenty_that_vanish_leave_nothing() {
    let agent = Agent::on(shared());
    agent.deploy(&[talker("up", "")]);
    agent.until_running(&["web"]);
    let before = descriptors_of(agent.pid());
    for _ in 0..2 {
        let readers: Vec<_> = (0..10).map(|_| agent.follow(&["logs", "-f", "web"])).collect();
        assert!(readers.iter().all(|log| log.next().as_deref() == Some("up")));
        // The log is quiet, so that no write finds them gone.
        drop(readers);
        until("their threads to end", || {
            (threads_of(agent.pid(), "api-stream") == 0).then_some(())
        });
    }
    // Connections to the engine are kept, and files of the control group.
    until("their files to be closed", || (descriptors_of(agent.pid()) < before + 8).then_some(()));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn lines_of_a_hundred_megabytes_leave_memory_flat() {
    let lines = size("BARGEE_LONG_LINES", 1) as u64;
    let agent = Agent::on(shared());
    let more = format!(
        "for n in $(seq {lines}); do yes 0123456789 | tr -d \"\\n\" | head -c 99999999; \
         echo; done; echo end"
    );
    agent.deploy(&[talker("up", &more).with("log", json!({"maxSize": "2Gi"}))]);
    assert_eq!(agent.follow(&["logs", "-f", "web"]).next().as_deref(), Some("up"));
    let before = status_of(agent.pid(), "VmHWM");
    let mut reader =
        agent.program().args(["logs", "-f", "web"]).stdout(Stdio::piped()).spawn().unwrap();
    agent.ok(&["kill", "-s", "USR1", "web"]);
    let all = lines * 100_000_000 + "up\nend\n".len() as u64;
    let mut output = reader.stdout.take().unwrap();
    assert_eq!(io::copy(&mut io::Read::take(&mut output, all), &mut io::sink()).unwrap(), all);
    let own = status_of(reader.id(), "RssAnon");
    // Even the highest mark is seen to go down.
    let agents = status_of(agent.pid(), "VmHWM").saturating_sub(before);
    agent.ok(&["stop", "web"]);
    assert_eq!(io::copy(&mut output, &mut io::sink()).unwrap(), 0);
    assert!(reader.wait().unwrap().success());
    assert!(own < 8 << 10 && agents < 8 << 10, "{own} KiB, and {agents} KiB more");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn what_a_health_check_says_of_a_secret_is_told_nowhere() {
    let agent = Agent::on(shared());
    let file = agent.data_dir().with_file_name("password");
    write_file(&file, b"correct-horse");
    let test = "[ ! -e /broken ] || { echo no login with $PW; exit 1; }";
    let check = json!({"test": test, "interval": "1s", "retries": 1, "onUnhealthy": "none"});
    let web = Manifest::service("web").with("env", json!({"PW": {"file": file}}));
    agent.deploy(&[web.with("healthCheck", check)]);
    agent.until("web", "healthy", |one| one.health == "healthy");
    // Only the container still knows the value, and that it is a secret.
    write_file(&file, b"another");
    agent.deploy(&[Manifest::service("web").with("volumes", json!(["/no/such/path:/x"]))]);
    agent.ok(&["exec", "web", "--", "touch", "/broken"]);
    let told = until("what the check said", || {
        Some(agent.ok(&["inspect", "web"])).filter(|told| told.contains("output="))
    });
    assert!(told.contains("output=no login with ***"), "{told}");
    let told = [told, agent.ok(&["events"]), agent.settled_log()].concat();
    assert!(!told.contains("horse"), "{told}");
}
