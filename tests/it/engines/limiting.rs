//! `bargee set`: limits that are changed while the workload runs, as the kernel has them.

use std::path::Path;

use bargee::api::wire::{NodeResources, Workload};
use bargee::domain::cores;
use serde_json::json;

use crate::engines::making::{cgroup_file, cgroup_write};
use crate::support::agent::Agent;
use crate::support::engine::{Kind, shared};
use crate::support::manifest::Manifest;
use crate::support::until;

/// Memory in MiB, as the kernel limits `web` to it.
pub fn memory(agent: &Agent) -> u64 {
    let pid = agent.until_running(&["web"])[0].pid;
    let bytes = cgroup_file(pid, "memory.max", "memory", "memory.limit_in_bytes");
    bytes.parse::<u64>().map_or(0, |bytes| bytes >> 20)
}

fn web(memory: &str) -> Manifest {
    Manifest::service("web").with("resources", json!({"memory": memory, "cpus": 0.5}))
}

#[test]
#[ignore = "test.sh smoke"]
fn limits_change_while_it_runs_and_stay_over_restarts() {
    let mut agent = Agent::on(shared());
    agent.deploy(&[web("64Mi")]);
    assert_eq!(memory(&agent), 64);
    let made = agent.container("web");

    for size in [32, 96] {
        let said = agent.ok(&["set", "web", "--memory", &format!("{size}Mi"), "--cpus", "0.25"]);
        assert!(said.contains("web updated (generation "), "{said}");
        assert_eq!(memory(&agent), size);
    }
    let now = agent.container("web");
    assert_eq!((&now.id, &now.started_at), (&made.id, &made.started_at));
    agent.ok(&["set", "web", "--cpus", "none"]);
    let pid = agent.workload("web").pid;
    let quota = cgroup_file(pid, "cpu.max", "cpu", "cpu.cfs_quota_us");
    assert!(["-1", "max 100000"].contains(&&*quota), "{quota}");

    // Podman forgets them with the end of a run.
    agent.ok(&["restart", "web"]);
    assert_eq!(memory(&agent), 96);
    agent.kill9_and_start();
    agent.ok(&["stop", "web"]);
    agent.ok(&["set", "web", "--memory", "48Mi"]);
    agent.ok(&["start", "web"]);
    assert_eq!(memory(&agent), 48);

    // What a manifest says counts from then on.
    agent.deploy(&[web("64Mi")]);
    agent.until("web", "its limits", |one| one.observed_generation == one.generation);
    assert_eq!(memory(&agent), 64);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn what_cannot_be_is_refused_and_changes_nothing() {
    let agent = Agent::on(shared());
    agent.deploy(&[web("64Mi")]);
    assert_eq!(memory(&agent), 64);
    let generation = agent.workload("web").generation;
    let wrong = agent.run(&["set", "web", "--memory", "much"]);
    assert_eq!(wrong.code, 1, "{wrong:?}");
    assert!(wrong.err.contains("spec.resources.memory"), "{wrong:?}");
    agent.run(&["set", "nobody", "--memory", "64Mi"]).expect(4, &["set"]);
    assert_eq!(agent.workload("web").generation, generation);

    // What is in use stays: version 1 of control groups refuses to take it away.
    let full =
        "dd if=/dev/zero of=/dev/shm/full bs=1M count=20; trap 'exit 0' TERM; sleep 9999 & wait";
    let limits = json!({"memory": "64Mi", "memorySwap": "64Mi"});
    agent.deploy(&[Manifest::shell("full", full).with("resources", limits)]);
    let is_full = |one: &Workload| one.memory_usage.is_some_and(|bytes| bytes > 20 << 20);
    agent.until("full", "its memory in use", is_full);
    if Path::new("/sys/fs/cgroup/memory").exists() {
        let refused = agent.run(&["set", "full", "--memory", "8Mi", "--memory-swap", "8Mi"]);
        assert_eq!(refused.code, 1, "{refused:?}");
        assert!(refused.err.contains("its limits stay as they were"), "{refused:?}");
        agent.until("full", "the limits of before", |one| one.observed_generation == 3);
        assert_eq!(agent.workload("full").restart_count, 0);
    }

    // Docker has a least size, of which bargee knows nothing; the others leave it to the kernel.
    if Kind::wanted() == Kind::Docker {
        let refused = agent.run(&["set", "web", "--memory", "1Mi"]);
        assert_eq!(refused.code, 1, "{refused:?}");
        assert!(refused.err.contains("its limits stay as they were"), "{refused:?}");
        agent.until("web", "the limits of before", |one| one.observed_generation == generation + 2);
        assert_eq!(memory(&agent), 64);
    }
}

/// The processors that the kernel keeps a workload to.
pub fn cpuset(agent: &Agent, name: &str) -> Vec<u32> {
    let pid = agent.until_running(&[name])[0].pid;
    cores::parse(&cgroup_file(pid, "cpuset.cpus.effective", "cpuset", "cpuset.cpus"))
}

pub fn resources(agent: &Agent) -> NodeResources {
    agent.json(&["node", "resources", "-o", "json"])
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn processors_of_ones_own_are_taken_from_the_others_and_given_back() {
    let agent = Agent::on(shared());
    let others = [Manifest::service("one"), Manifest::service("two")];
    agent.deploy(&others);
    let all = cpuset(&agent, "one");
    let plc = Manifest::service("plc").with("resources", json!({"cpus": 1, "cpuBind": true}));
    if all.len() < 2 {
        let refused = agent.deploy_with(&[], &[plc]);
        assert!(refused.err.contains("one has to be left for the others"), "{refused:?}");
        return;
    }
    agent.deploy(&[plc]);
    let own = cpuset(&agent, "plc");
    let rest: Vec<u32> = all.iter().copied().filter(|cpu| !own.contains(cpu)).collect();
    assert_eq!(own.len(), 1);
    until("the others to make room", || {
        ["one", "two"].iter().all(|name| cpuset(&agent, name) == rest).then_some(())
    });
    let node = resources(&agent);
    assert_eq!((node.cpus, node.used.bound_cpus, node.differences), (all.len(), 1.0, vec![]));

    let all_of_it = json!({"cpus": all.len(), "cpuBind": true});
    let refused = agent.deploy_with(&[], &[Manifest::service("cam").with("resources", all_of_it)]);
    assert!(refused.err.contains("one has to be left for the others"), "{refused:?}");

    agent.ok(&["rm", "plc"]);
    until("the others to have all again", || {
        ["one", "two"].iter().all(|name| cpuset(&agent, name) == all).then_some(())
    });
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn limits_that_somebody_else_changed_are_told_and_mended() {
    let agent = Agent::on(shared());
    agent.deploy(&[web("64Mi")]);
    assert_eq!(memory(&agent), 64);
    assert_eq!(resources(&agent).differences, [""; 0]);
    let pid = agent.workload("web").pid;
    cgroup_write(pid, "memory.max", "memory", "memory.limit_in_bytes", "33554432");
    let text = "web: its limit of memory is 32Mi instead of 64Mi";
    let differences = resources(&agent).differences;
    assert!(matches!(&differences[..], [one] if one.ends_with(text)), "{differences:?}");
    let said = agent.run(&["node", "resources", "--fix"]);
    assert!(said.code == 0 && said.err.contains(text), "{said:?}");
    until("the limit to be mended", || (memory(&agent) == 64).then_some(()));
    assert_eq!(resources(&agent).differences, [""; 0]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn a_row_that_somebody_else_changed_is_told_and_mended() {
    let mut agent = Agent::on(shared());
    agent.deploy(&[web("64Mi")]);
    assert_eq!(memory(&agent), 64);
    let store = rusqlite::Connection::open(agent.data_dir().join("bargee.db")).unwrap();
    // Or it would write the row anew by itself.
    agent.ok(&["stop", "web"]);
    agent.restart();
    for sql in [
        "UPDATE workloads SET body = replace(body, '64Mi', '20Mi')",
        "UPDATE workloads SET generation = 99",
        "DELETE FROM workloads",
    ] {
        let text = "default/web: its row in the store is damaged or missing";
        until(sql, || {
            store.execute(sql, []).unwrap();
            (resources(&agent).differences == [text]).then_some(())
        });
        agent.ok(&["node", "resources", "--fix"]);
        until("the row to be mended", || resources(&agent).differences.is_empty().then_some(()));
    }
    drop(store);
    agent.kill9_and_start();
    agent.ok(&["start", "web"]);
    assert_eq!(memory(&agent), 64);
    assert!(!agent.settled_log().contains("damaged"), "{}", agent.log());
    agent.ok(&["quiesce"]);
    let held = agent.run(&["node", "resources", "--fix"]);
    assert!(held.code == 5 && held.err.contains("no container is mended now"), "{held:?}");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn the_number_of_processes_changes_while_it_runs() {
    let agent = Agent::on(shared());
    agent.deploy(&[web("64Mi")]);
    let pid = agent.until_running(&["web"])[0].pid;
    let pids = || cgroup_file(pid, "pids.max", "pids", "pids.max");
    agent.ok(&["set", "web", "--pids", "40", "--memory-reservation", "16Mi"]);
    agent.ok(&["set", "web", "--memory", "32Mi"]);
    assert_eq!((pids().as_str(), memory(&agent)), ("40", 32));
    cgroup_write(pid, "pids.max", "pids", "pids.max", "7");
    let said = agent.run(&["node", "resources", "--fix"]);
    assert!(said.err.contains("its limit of processes is 7 instead of 40"), "{said:?}");
    until("the limit to be mended", || (pids() == "40").then_some(()));
    agent.ok(&["set", "web", "--pids", "none", "--memory-reservation", "none"]);
    // Podman has a limit of its own.
    assert_eq!(pids(), if Kind::wanted() == Kind::Podman { "2048" } else { "max" });
    assert_eq!((agent.workload("web").pid, resources(&agent).differences), (pid, vec![]));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn more_memory_than_there_is_cannot_be_reserved() {
    let mut agent = Agent::on(shared());
    agent.set("BARGEE_MEMORY", "100Mi");
    agent.restart();
    let keeps = |name: &str, size: &str| {
        Manifest::service(name).with("resources", json!({"memoryReservation": size}))
    };
    agent.deploy(&[keeps("db", "60Mi")]);
    let refused = agent.deploy_with(&[], &[keeps("web", "50Mi")]);
    assert_eq!(refused.code, 5, "{refused:?}");
    assert!(refused.err.contains("110Mi") && refused.err.contains("100Mi"), "{refused:?}");
    assert_eq!(agent.workloads().len(), 1);
    assert_eq!(agent.deploy_with(&["--overcommit"], &[keeps("web", "50Mi")]).code, 0);
}
