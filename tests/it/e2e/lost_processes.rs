//! Tests the case where a container's process is killed while its supervisor is frozen, so that the
//! engine never notices and keeps reporting the container as running.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::frozen::Frozen;
use crate::support::manifest::Manifest;
use crate::support::timing::SHORT;
use crate::support::until;
use bargee::domain::timing::Timing;

/// Returns the PID of the parent of process `pid`.
pub fn parent_pid(pid: i32) -> i32 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("PPid:")).unwrap();
    line.trim().parse().unwrap()
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b131_recreates_container_reported_running_after_process_died() {
    let agent = Agent::with_timing(shared(), Timing { stats: SHORT, ..Timing::DEFAULT });
    agent.deploy(&[Manifest::service("web"), Manifest::service("other")]);
    agent.until_running(&["web", "other"]);
    let (before, other) = (agent.container("web"), agent.container("other"));
    let pid = i32::try_from(before.inspect["State"]["Pid"].as_i64().unwrap()).unwrap();
    let frozen = Frozen::new(parent_pid(pid));
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    assert!(agent.container("web").is_running(), "the engine must not have noticed the exit");

    let workload =
        agent.until("web", "detected as dead", |workload| !workload.last_error.is_empty());
    assert!(workload.last_error.contains("process is gone"), "{workload:?}");
    agent.until("web", "recreated", |workload| {
        workload.full_state() == "Running(Ok)" && workload.container_id != before.id
    });
    assert_eq!(agent.workload("web").restart_count, 1);
    // The old container can be removed only after its frozen supervisor (shim or conmon) is
    // resumed, because the engine waits for the supervisor.
    drop(frozen);
    until("the old container to be removed", || agent.find(&before.id).is_none().then_some(()));
    // On containerd, the old container's pod sandbox may take a little longer to be removed.
    until("one container per workload", || (agent.containers().len() == 2).then_some(()));
    assert_eq!(agent.container("other").started_at, other.started_at);
}
