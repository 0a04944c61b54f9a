//! Resource limits with cgroup v2, as the guest's kernel reports them.

use std::collections::BTreeSet;

use bargee::api::wire::{NodeResources, Reason};
use serde_json::json;

use super::guest::{Guest, deploy_command};
use crate::support::manifest::Manifest;

/// Returns the limits on the cgroup of a workload and its ancestors, as `file=value`. crun nests
/// the container's cgroup inside a systemd scope, and a limit on either one applies.
fn kernel_limits(guest: &Guest, name: &str) -> BTreeSet<String> {
    let pid = guest.until_running(name).pid;
    let text = guest.ok(&format!(
        "cd /sys/fs/cgroup$(cut -d: -f3 /proc/{pid}/cgroup)
         while [[ $PWD != *.slice ]]; do
             grep -H '' cpu.max memory.max memory.low memory.swap.max; cd ..
         done"
    ));
    text.lines().map(|line| line.replacen(':', "=", 1)).collect()
}

/// Asserts that the kernel enforces no limit on a workload. Some engines cannot remove a limit from
/// a running container, so a value that has no practical effect also passes.
fn assert_unlimited(guest: &Guest, name: &str) {
    let limits = kernel_limits(guest, name);
    for limit in &limits {
        let (file, value) = limit.split_once('=').unwrap();
        let value = value.split(' ').next().unwrap().parse().unwrap_or(u64::MAX);
        let allowed = match file {
            "cpu.max" => 100_000 * 1_024..=u64::MAX,
            // Docker accepts no reservation below 6 MiB.
            "memory.low" => 0..=6 << 20,
            _ => 1 << 60..=u64::MAX,
        };
        assert!(allowed.contains(&value), "{limit}: {limits:?}");
    }
}

fn assert_no_drift(guest: &Guest) {
    let resources: NodeResources =
        serde_json::from_str(&guest.ok("bargee node resources -o json")).unwrap();
    assert_eq!(resources.differences, [""; 0]);
}

#[test]
#[ignore = "test.sh --full vm"]
fn limits_are_enforced_and_removed_with_cgroup_v2() {
    let guest = Guest::with_agent();
    let resources = json!({"cpus": 0.25, "memory": "64Mi", "memoryReservation": "32Mi"});
    let limited = Manifest::service("limited").with("resources", resources);
    guest.ok(&deploy_command(&[limited]));
    let limits = kernel_limits(&guest, "limited");
    for limit in ["cpu.max=25000 100000", "memory.max=67108864", "memory.low=33554432"] {
        assert!(limits.contains(limit), "{limit}: {limits:?}");
    }
    assert_no_drift(&guest);

    guest.ok("bargee set limited --cpus none --memory none --memory-reservation none");
    assert_unlimited(&guest, "limited");
    assert_no_drift(&guest);
    // Check the limits again after a systemd reload, which rewrites the cgroup from systemd's own
    // copy of the limits.
    guest.ok("systemctl daemon-reload");
    assert_unlimited(&guest, "limited");
    let before = guest.until_running("limited");
    guest.ok("bargee restart limited");
    guest.until_workload("limited", |workload| ![0, before.pid].contains(&workload.pid));
    assert_unlimited(&guest, "limited");

    let resources = json!({"memory": "32Mi", "memorySwap": "32Mi"});
    let hog = Manifest::new("hog", &["tail", "/dev/zero"]).restart("never");
    guest.ok(&deploy_command(&[hog.with("resources", resources)]));
    guest.until_workload("hog", |workload| workload.reason == Reason::OomKilled);
}
