//! Tests of `bargee set`, which changes the resource limits of a running workload. The results are
//! verified in the kernel's cgroup files.

use std::path::Path;

use bargee::api::wire::{NodeResources, Workload};
use bargee::domain::resources::cpuset;
use serde_json::json;

use crate::e2e::create::{cgroup_file, cgroup_write};
use crate::support::agent::Agent;
use crate::support::engine::{Kind, shared};
use crate::support::manifest::Manifest;
use crate::support::until;

/// Returns the memory limit in the cgroup of the workload `web`, in MiB.
pub fn memory_limit_mib(agent: &Agent) -> u64 {
    let pid = agent.until_running(&["web"])[0].pid;
    let bytes = cgroup_file(pid, "memory.max", "memory", "memory.limit_in_bytes");
    bytes.parse::<u64>().map_or(0, |bytes| bytes >> 20)
}

fn web(memory: &str) -> Manifest {
    Manifest::service("web").with("resources", json!({"memory": memory, "cpus": 0.5}))
}

#[test]
#[ignore = "test.sh smoke"]
fn limits_change_in_place_and_persist_across_restarts() {
    let mut agent = Agent::on(shared());
    agent.deploy(&[web("64Mi")]);
    assert_eq!(memory_limit_mib(&agent), 64);
    let original = agent.container("web");

    for size in [32, 96] {
        let output = agent.ok(&["set", "web", "--memory", &format!("{size}Mi"), "--cpus", "0.25"]);
        assert!(output.contains("web updated (generation "), "{output}");
        assert_eq!(memory_limit_mib(&agent), size);
    }
    let now = agent.container("web");
    assert_eq!((&now.id, &now.started_at), (&original.id, &original.started_at));
    agent.ok(&["set", "web", "--cpus", "none"]);
    let pid = agent.workload("web").pid;
    let quota = cgroup_file(pid, "cpu.max", "cpu", "cpu.cfs_quota_us");
    assert!(["-1", "max 100000"].contains(&&*quota), "{quota}");

    // Podman forgets limits that were changed in place when the container exits, so the agent must
    // reapply them after a restart.
    agent.ok(&["restart", "web"]);
    assert_eq!(memory_limit_mib(&agent), 96);
    agent.kill9_and_start();
    agent.ok(&["stop", "web"]);
    agent.ok(&["set", "web", "--memory", "48Mi"]);
    agent.ok(&["start", "web"]);
    assert_eq!(memory_limit_mib(&agent), 48);

    // Deploying a manifest overrides the limits set with `bargee set`.
    agent.deploy(&[web("64Mi")]);
    agent.until("web", "resized", |workload| workload.observed_generation == workload.generation);
    assert_eq!(memory_limit_mib(&agent), 64);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn invalid_limits_are_rejected_and_change_nothing() {
    let agent = Agent::on(shared());
    agent.deploy(&[web("64Mi")]);
    assert_eq!(memory_limit_mib(&agent), 64);
    let generation = agent.workload("web").generation;
    let wrong = agent.run(&["set", "web", "--memory", "much"]);
    assert_eq!(wrong.code, 1, "{wrong:?}");
    assert!(wrong.err.contains("spec.resources.memory"), "{wrong:?}");
    agent.run(&["set", "missing", "--memory", "64Mi"]).expect(4, &["set"]);
    assert_eq!(agent.workload("web").generation, generation);

    // cgroup v1 rejects a memory limit below the container's current usage, so the old limit must
    // stay in place.
    let full =
        "dd if=/dev/zero of=/dev/shm/full bs=1M count=20; trap 'exit 0' TERM; sleep 9999 & wait";
    let limits = json!({"memory": "64Mi", "memorySwap": "64Mi"});
    agent.deploy(&[Manifest::shell("full", full).with("resources", limits)]);
    let is_full = |workload: &Workload| workload.memory_usage.is_some_and(|bytes| bytes > 20 << 20);
    agent.until("full", "using more than 20 MiB", is_full);
    if Path::new("/sys/fs/cgroup/memory").exists() {
        let rejected = agent.run(&["set", "full", "--memory", "8Mi", "--memory-swap", "8Mi"]);
        assert_eq!(rejected.code, 1, "{rejected:?}");
        assert!(rejected.err.contains("failed to set limits"), "{rejected:?}");
        agent.until("full", "back on its previous limits", |workload| {
            workload.observed_generation == 3
        });
        assert_eq!(agent.workload("full").restart_count, 0);
    }

    // Docker enforces a minimum memory limit that bargee does not know about. The other engines
    // leave that check to the kernel.
    if Kind::from_env() == Kind::Docker {
        let rejected = agent.run(&["set", "web", "--memory", "1Mi"]);
        assert_eq!(rejected.code, 1, "{rejected:?}");
        assert!(rejected.err.contains("failed to set limits"), "{rejected:?}");
        agent.until("web", "back on its previous limits", |workload| {
            workload.observed_generation == generation + 2
        });
        assert_eq!(memory_limit_mib(&agent), 64);
    }
}

/// Returns the CPUs that a workload's cgroup allows it to run on.
pub fn cpuset(agent: &Agent, name: &str) -> Vec<u32> {
    let pid = agent.until_running(&[name])[0].pid;
    cpuset::parse(&cgroup_file(pid, "cpuset.cpus.effective", "cpuset", "cpuset.cpus"))
}

pub fn node_resources(agent: &Agent) -> NodeResources {
    agent.json(&["node", "resources", "-o", "json"])
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn exclusive_cpus_are_taken_from_other_workloads_and_released() {
    let agent = Agent::on(shared());
    let others = [Manifest::service("one"), Manifest::service("two")];
    agent.deploy(&others);
    let all = cpuset(&agent, "one");
    let plc = Manifest::service("plc").with("resources", json!({"cpus": 1, "cpuBind": true}));
    if all.len() < 2 {
        let rejected = agent.deploy_with(&[], &[plc]);
        assert_eq!(rejected.code, 5, "{rejected:?}");
        return;
    }
    agent.deploy(&[plc]);
    let exclusive = cpuset(&agent, "plc");
    let shared_cpus: Vec<u32> =
        all.iter().copied().filter(|cpu| !exclusive.contains(cpu)).collect();
    assert_eq!(exclusive.len(), 1);
    until("the other workloads to leave the exclusive CPU", || {
        ["one", "two"].iter().all(|name| cpuset(&agent, name) == shared_cpus).then_some(())
    });
    let node = node_resources(&agent);
    assert_eq!((node.cpus, node.used.bound_cpus, node.differences), (all.len(), 1.0, vec![]));

    let all_cpus = json!({"cpus": all.len(), "cpuBind": true});
    let rejected = agent.deploy_with(&[], &[Manifest::service("cam").with("resources", all_cpus)]);
    assert_eq!(rejected.code, 5, "{rejected:?}");

    agent.ok(&["rm", "plc"]);
    until("the other workloads to get all CPUs back", || {
        ["one", "two"].iter().all(|name| cpuset(&agent, name) == all).then_some(())
    });
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn externally_changed_limits_are_reported_and_fixed() {
    let agent = Agent::on(shared());
    agent.deploy(&[web("64Mi")]);
    assert_eq!(memory_limit_mib(&agent), 64);
    assert_eq!(node_resources(&agent).differences, [""; 0]);
    let pid = agent.workload("web").pid;
    cgroup_write(pid, "memory.max", "memory", "memory.limit_in_bytes", "33554432");
    let text = "web: memory limit is 32Mi, expected 64Mi";
    let differences = node_resources(&agent).differences;
    assert!(
        matches!(&differences[..], [difference] if difference.ends_with(text)),
        "{differences:?}"
    );
    let output = agent.run(&["node", "resources", "--fix"]);
    assert!(output.code == 0 && output.err.contains(text), "{output:?}");
    assert_eq!(memory_limit_mib(&agent), 64);
    assert_eq!(node_resources(&agent).differences, [""; 0]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn externally_changed_store_row_is_reported_and_fixed() {
    let mut agent = Agent::on(shared());
    agent.deploy(&[web("64Mi")]);
    assert_eq!(memory_limit_mib(&agent), 64);
    let store = rusqlite::Connection::open(agent.data_dir().join("bargee.db")).unwrap();
    // Stop the workload and restart the agent first. Otherwise the agent would rewrite the
    // workload's database row on its own and undo the corruption.
    agent.ok(&["stop", "web"]);
    agent.restart();
    for sql in [
        "UPDATE workloads SET body = replace(body, '64Mi', '20Mi')",
        "UPDATE workloads SET generation = 99",
        "DELETE FROM workloads",
    ] {
        let text = "default/web: the workload's row in the store is damaged or missing";
        until(sql, || {
            store.execute(sql, []).unwrap();
            (node_resources(&agent).differences == [text]).then_some(())
        });
        agent.ok(&["node", "resources", "--fix"]);
        until("the row to be restored", || {
            node_resources(&agent).differences.is_empty().then_some(())
        });
    }
    drop(store);
    agent.kill9_and_start();
    agent.ok(&["start", "web"]);
    assert_eq!(memory_limit_mib(&agent), 64);
    assert!(!agent.flushed_log().contains("damaged"), "{}", agent.log());
    agent.ok(&["quiesce"]);
    let blocked = agent.run(&["node", "resources", "--fix"]);
    assert!(
        blocked.code == 5 && blocked.err.contains("cannot fix container limits"),
        "{blocked:?}"
    );
}

/// No test machine has a CDI device, so this checks that the engine is asked for the assigned one.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn assigned_gpu_is_requested_from_the_engine() {
    let mut agent = Agent::on(shared());
    agent.set_env("BARGEE_GPUS", "vendor.test/gpu=0");
    agent.restart();
    let with_gpu = |name: &str| Manifest::service(name).with("resources", json!({"gpus": 1}));
    agent.deploy_with(&[], &[with_gpu("web")]);
    let web = agent.until_state("web", "Pending(StartingFailed)");
    assert!(format!("{web:?}").to_lowercase().contains("cdi"), "{web:?}");
    assert_eq!(agent.deploy_with(&[], &[with_gpu("other")]).code, 5);
    let node = node_resources(&agent);
    assert_eq!((node.gpus.len(), node.used.gpus), (1, 1));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn pids_limit_changes_in_place() {
    let agent = Agent::on(shared());
    agent.deploy(&[web("64Mi")]);
    let pid = agent.until_running(&["web"])[0].pid;
    let pids = || cgroup_file(pid, "pids.max", "pids", "pids.max");
    agent.ok(&["set", "web", "--pids", "40", "--memory-reservation", "16Mi"]);
    agent.ok(&["set", "web", "--memory", "32Mi"]);
    assert_eq!((pids().as_str(), memory_limit_mib(&agent)), ("40", 32));
    cgroup_write(pid, "pids.max", "pids", "pids.max", "7");
    let output = agent.run(&["node", "resources", "--fix"]);
    assert!(output.err.contains("PID limit is 7, expected 40"), "{output:?}");
    until("the limit to be restored", || (pids() == "40").then_some(()));
    agent.ok(&["set", "web", "--pids", "none", "--memory-reservation", "none"]);
    // Podman applies its own default limit of 2048 processes when none is set.
    assert_eq!(pids(), if Kind::from_env() == Kind::Podman { "2048" } else { "max" });
    assert_eq!((agent.workload("web").pid, node_resources(&agent).differences), (pid, vec![]));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn rejects_memory_reservations_above_node_capacity() {
    let mut agent = Agent::on(shared());
    agent.set_env("BARGEE_MEMORY", "100Mi");
    agent.restart();
    let reserving = |name: &str, size: &str| {
        Manifest::service(name).with("resources", json!({"memoryReservation": size}))
    };
    agent.deploy(&[reserving("db", "60Mi")]);
    let rejected = agent.deploy_with(&[], &[reserving("web", "50Mi")]);
    assert_eq!(rejected.code, 5, "{rejected:?}");
    assert!(rejected.err.contains("110Mi") && rejected.err.contains("100Mi"), "{rejected:?}");
    assert_eq!(agent.workloads().len(), 1);
    assert_eq!(agent.deploy_with(&["--overcommit"], &[reserving("web", "50Mi")]).code, 0);
}
