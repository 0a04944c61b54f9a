//! The whole program on a real containerd: where what it promises comes about otherwise than on
//! Docker, because a container there runs once and containers outlive their engine.

mod engine_down;
mod keeping;
mod stock;

use std::fs;

use bargee::api::wire::Workload;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::agent::Agent;
use crate::support::engine::{Kind, TestEngine, shared_of};
use crate::support::until;

/// The containerd that these tests share.
fn engine() -> &'static TestEngine {
    shared_of(Kind::Containerd)
}

/// Ends a process at once.
fn kill9(pid: u32) {
    kill(Pid::from_raw(pid.try_into().unwrap()), Signal::SIGKILL).unwrap();
}

/// Who supervises the container of a workload.
fn shim_pid(workload: &Workload) -> u32 {
    let status = fs::read_to_string(format!("/proc/{}/status", workload.pid)).unwrap();
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:")).unwrap();
    parent.trim().parse().unwrap()
}

/// Waits until it runs again after it was `before`, in another container that is the only one.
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

/// Nothing is left of what the agent made: no container, no sandbox, no folder of a log.
fn assert_nothing_left(agent: &Agent) {
    assert_eq!(agent.pods(), []);
    let logs = fs::read_dir(agent.data_dir().join("logs")).unwrap();
    assert_eq!(logs.count(), 0);
}
