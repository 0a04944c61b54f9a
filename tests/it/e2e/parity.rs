//! Checks that twenty workloads show the same states and restart counts on every container engine.
//! `scripts/test.sh` runs this test on each engine against the same expected table.

use std::cell::RefCell;
use std::{fmt, fs};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::e2e::engine_down;
use crate::e2e::lost_processes::parent_pid;
use crate::support::agent::Agent;
use crate::support::engine::TestEngine;
use crate::support::manifest::Manifest;
use crate::support::until;

/// The expected `bargee ps` output once all workloads have reached a steady state: name, status,
/// restart count, and the status message without its countdown.
const STEADY_STATE: &str = "\
again     CrashLoopBackOff    0  exited with code 0; restart 1
done      Completed           0
failed    Error (7)           0
fragile   Running             0
looping   CrashLoopBackOff    0  exited with code 3; restart 1
once      Completed           0
pathless  HostPathUnavailable 0  /nowhere: mount source is not available
picky     Running             0
stopped-a Stopped             0
stopped-b Stopped             0
web-0     Running             0
web-1     Running             0
web-2     Running             0
web-3     Running             0
web-4     Running             0
web-5     Running             0
web-6     Running             0
web-7     Running             0
web-8     Running             0
web-9     Running             0
";

/// Returns the manifests of ten services on a bridge network, and of ten workloads that cover the
/// other states and restart policies.
fn all_manifests() -> Vec<Manifest> {
    let webs = (0..10).map(|n| Manifest::service(&format!("web-{n}")).bridged().fast_restart());
    let slow = |name: &str, line: &str| Manifest::shell(name, line).with("restart.delay", "300s");
    let others = [
        slow("again", "exit 0"),
        Manifest::job("done"),
        Manifest::shell("failed", "exit 7").restart("never"),
        Manifest::service("fragile").restart("never"),
        slow("looping", "exit 3"),
        Manifest::job("once").restart("never"),
        Manifest::service("pathless").with("volumes", serde_json::json!(["/nowhere:/data"])),
        Manifest::service("picky").restart("on-failure").fast_restart(),
        Manifest::service("stopped-a"),
        Manifest::service("stopped-b"),
    ];
    webs.chain(others).collect()
}

/// A table whose rows are split into words, so that comparisons ignore whitespace.
type Table = Vec<Vec<String>>;

fn split_words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// Returns the name, status, restart count and status message of each workload, as shown by `bargee
/// ps`.
fn ps_table(agent: &Agent) -> Table {
    let text = agent.ok(&["ps"]);
    let mut lines = text.lines();
    let head = lines.next().unwrap();
    let column = |line: &str, from: &str, to: &str| {
        let cells = line.chars().skip(head.find(from).unwrap());
        let width = head.find(to).map_or(usize::MAX, |end| end - head.find(from).unwrap());
        cells.take(width).collect::<String>()
    };
    let row = |line: &str| {
        let (name, state) = (column(line, "NAME", "STATUS"), column(line, "STATUS", "UP"));
        let (restarts, info) = (column(line, "RESTARTS", "CPU"), column(line, "MESSAGE", "\n"));
        // Strip the parts of the status message that vary: the restart countdown and the operating
        // system's error text.
        let info = info.split(" in ").next().unwrap_or_default();
        let info = info.split(": No such").next().unwrap_or_default();
        split_words(&format!("{} {state} {restarts} {info}", name.trim_start_matches("default/")))
    };
    lines.map(row).collect()
}

/// The most recent `bargee ps` table, printed in the failure message if the wait for the
/// expected table times out.
struct LastTable(RefCell<Table>);

impl fmt::Display for &LastTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the expected table; the last one was:")?;
        self.0.borrow().iter().try_for_each(|row| write!(f, "\n{}", row.join(" ")))
    }
}

/// Waits until `bargee ps` matches [`STEADY_STATE`], with the rows in `changed` replacing those
/// of the same workloads.
fn wait_for_table(agent: &Agent, changed: &[&str]) {
    let changed: Table = changed.iter().map(|line| split_words(line)).collect();
    let steady_state = STEADY_STATE.lines().map(split_words);
    let apply_changes =
        |row: Vec<String>| changed.iter().find(|other| other[0] == row[0]).cloned().unwrap_or(row);
    let expected: Table = steady_state.map(apply_changes).collect();
    let last = LastTable(RefCell::default());
    until(&last, || {
        let now = ps_table(agent);
        let is_expected = now == expected;
        last.0.replace(now);
        is_expected.then_some(())
    });
}

fn kill9(pid: i32) {
    // The process may already have exited together with another killed process, so errors are
    // ignored.
    let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
}

fn pid(agent: &Agent, name: &str) -> i32 {
    agent.until(name, "running", |workload| workload.pid > 0).pid.try_into().unwrap()
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn states_and_restart_counts_match_on_every_engine() {
    let engine = TestEngine::start();
    let mut agent = Agent::on(&engine);
    agent.deploy(&all_manifests());
    agent.until_running(&["stopped-a", "stopped-b"]);
    agent.ok(&["stop", "stopped-a", "stopped-b"]);
    wait_for_table(&agent, &[]);

    for name in ["web-0", "web-1", "picky", "fragile"] {
        kill9(pid(&agent, name));
    }
    let fragile = "fragile Error (137) 0";
    let (web_1, picky) = ("web-1 Running 1", "picky Running 1");
    wait_for_table(&agent, &["web-0 Running 1", web_1, picky, fragile]);
    kill9(pid(&agent, "web-0"));
    let counted = ["web-0 Running 2", web_1, picky, fragile];
    wait_for_table(&agent, &counted);

    agent.kill9_and_start();
    wait_for_table(&agent, &counted);

    // Killing the engine stops the containers on Docker, but not on Podman or containerd. The
    // workloads' restart counts must stay the same on all three engines.
    engine_down::kill9(&engine);
    until("the engine to be unreachable", || (!agent.status().engine.up).then_some(()));
    engine.start_again();
    until("the engine to be reachable", || agent.status().engine.up.then_some(()));
    wait_for_table(&agent, &counted);

    // Kill a container's supervisor (a containerd shim or Podman's conmon) and also its process,
    // because a container survives the death of conmon.
    let process = pid(&agent, "web-2");
    let supervisor = parent_pid(process);
    let program = fs::read_to_string(format!("/proc/{supervisor}/comm")).unwrap();
    assert!(program.starts_with("containerd-shim") || program == "conmon\n", "{program}");
    kill9(supervisor);
    kill9(process);
    let [web_0, ..] = counted;
    wait_for_table(&agent, &[web_0, web_1, picky, fragile, "web-2 Running 1"]);
}
