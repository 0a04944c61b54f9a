//! Runs the engine conformance suite inside a test VM or container, against the engine that systemd
//! manages there.

use std::env;
use std::path::Path;
use std::process::Command;

use super::guest::{Guest, is_vm};
use crate::support::engine::Kind;

/// The conformance cases that need a VM instead of a container, because they use cgroup
/// controllers, the host's devices or a writable `/proc/sys`.
const NEED_VM: &[&str] = &[
    "exposes_device_with_permissions",
    "privileged_container_has_all_capabilities",
    "sets_sysctls",
    "runs_with_configured_command_environment_and_user",
    "exceeding_memory_limit_kills_process",
    "reports_oom_kill",
    "sets_cpu_quota",
    "sets_and_updates_cpu_shares",
    "applies_device_cgroup_rules",
    "sets_cpuset_and_rejects_unknown_cpus",
    "sets_memory_reservation_and_swap_limit",
    "sets_pids_limit",
    "updates_limits_of_running_container",
    "updated_limits_apply_from_next_start",
];

#[test]
#[ignore = "test.sh --full systemd sid vm"]
fn engine_passes_conformance_suite() {
    let guest = Guest::with_engine();
    // Copy `scripts/` to the same path in the guest as on the host, because that path is compiled
    // into the test binary.
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts");
    guest.copy(&scripts, scripts.to_str().unwrap());
    let stripped = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    let tests = env::current_exe().unwrap();
    assert!(Command::new("strip").arg("-o").arg(&stripped).arg(tests).status().unwrap().success());
    guest.copy(&stripped, "/root/tests");

    let socket = match guest.engine {
        Kind::Docker => "/run/docker.sock",
        Kind::Podman => "/run/podman/podman.sock",
        Kind::Containerd => "/run/containerd/containerd.sock",
    };
    let skipped = if is_vm() { &[] } else { NEED_VM };
    let skip: Vec<_> = skipped.iter().map(|case| format!("--skip {case}")).collect();
    let output = guest.ok(&format!(
        "BARGEE_TEST_ENGINE_SOCKET={socket} ./tests --ignored --test-threads 2 {} \
         conformance::lists::{}::",
        skip.join(" "),
        guest.engine.name(),
    ));
    let summary = output.lines().last().unwrap();
    println!("{summary}");
    assert!(!summary.contains(" 0 passed"), "the filter matched no conformance case");
}
