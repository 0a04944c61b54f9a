//! End-to-end tests on a real containerd. They cover behavior that works differently than on
//! Docker, because an exited containerd container cannot be started again and containers survive a
//! restart of containerd.

mod compose;
mod engine_down;
mod images_and_volumes;
mod names;
mod recovery;

use std::fs;

use bargee::api::wire::Workload;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::agent::Agent;
use crate::support::engine::{Kind, TestEngine, shared_of};
use crate::support::until;

/// Returns the containerd instance shared by the tests in this module.
fn engine() -> &'static TestEngine {
    shared_of(Kind::Containerd)
}

fn kill9(pid: u32) {
    kill(Pid::from_raw(pid.try_into().unwrap()), Signal::SIGKILL).unwrap();
}

/// Returns the PID of the containerd shim that supervises a workload's container.
fn shim_pid(workload: &Workload) -> u32 {
    let status = fs::read_to_string(format!("/proc/{}/status", workload.pid)).unwrap();
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:")).unwrap();
    parent.trim().parse().unwrap()
}

/// Waits until the workload runs in a different container than in `before`, and the old container
/// has been removed.
fn wait_until_recreated(agent: &Agent, before: &Workload) -> Workload {
    let name = before.name.as_str();
    let after = agent.until(name, "recreated", |workload| {
        workload.full_state() == "Running(Ok)" && workload.container_id != before.container_id
    });
    until(format_args!("{name} to have only one container"), || {
        let pods = agent.pods();
        let matching = pods.iter().filter(|pod| pod.labels.key.name.as_str() == name);
        (matching.count() == 1).then_some(())
    });
    after
}

/// Asserts that the agent has left no containers, pod sandboxes or log directories behind.
fn assert_nothing_left(agent: &Agent) {
    assert_eq!(agent.pods(), []);
    let logs = fs::read_dir(agent.data_dir().join("logs")).unwrap();
    assert_eq!(logs.count(), 0);
}
