//! Tests in which the agent's store is lost or moved, or in which two agents with separate stores
//! share one engine.

use std::fs;

use serde_json::json;

use crate::e2e::adoption::container_runs;
use crate::e2e::convergence::read_system_state;
use crate::support::agent::Agent;
use crate::support::converged::ExpectedState::{Gone, Running};
use crate::support::converged::{ExpectedWorkload, until_converged};
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::proxy::{Proxy, is_change};
use crate::support::until;
use bargee::api::wire;

const NAMES: [&str; 2] = ["db", "web"];

fn service(name: &str, mark: &str) -> Manifest {
    Manifest::service(name).application("shop").bridged().with("env", json!({"MARK": mark}))
}

fn deploy_both(agent: &Agent) {
    agent.deploy(&NAMES.map(|name| service(name, "one")));
    agent.until_running(&NAMES);
}

/// Returns the `bargee.store` label of a workload's only container, which is the ID of the store
/// that created it.
fn store_of(agent: &Agent, name: &str) -> String {
    let label = &agent.container(name).inspect["Config"]["Labels"]["bargee.store"];
    label.as_str().unwrap().to_owned()
}

#[test]
#[ignore = "test.sh --full docker"]
fn adopts_containers_on_request_after_store_is_lost() {
    let mut agent = Agent::on(shared());
    deploy_both(&agent);
    let (before, lost) = (container_runs(&agent), agent.status().store_id);
    agent.kill9();
    fs::remove_dir_all(agent.data_dir()).unwrap();
    agent.start();
    let store = agent.status().store_id;
    assert_ne!(store, lost);
    let message =
        until("the unknown containers to be reported", || agent.condition("ForeignContainers"));
    let names = NAMES.map(|name| format!("bargee-{name}-"));
    assert!(names.iter().all(|name| message.contains(name)), "{message}");

    // A workload redeployed with an unchanged spec keeps its running container. One with a changed
    // spec waits until the user runs `bargee adopt`.
    agent.deploy(&[service("db", "two"), service("web", "one")]);
    agent.until_running(&["web"]);
    let waiting = agent.until_state("db", "Pending(WaitingToStart)");
    assert_eq!(waiting.reason, wire::Reason::ForeignContainer);
    assert_eq!(container_runs(&agent), before);

    let adopted = agent.ok(&["adopt", "db"]);
    assert!(adopted.contains(&names[0]) && !adopted.contains(&names[1]), "{adopted}");
    until("db to be recreated from its new manifest", || {
        let containers = agent.containers();
        (containers.len() == 2 && containers[0].id != before[0].1).then_some(())
    });
    agent.until_running(&["db"]);
    assert_eq!((store_of(&agent, "db"), store_of(&agent, "web")), (store, lost));
    assert_eq!(container_runs(&agent)[1], before[1]);
    until("the condition to clear", || {
        agent.condition("ForeignContainers").is_none().then_some(())
    });

    // The containers taken over with `bargee adopt` now belong to the agent's new store: they
    // survive an agent restart and are removed with their workloads.
    let after = container_runs(&agent);
    agent.kill9_and_start();
    agent.until_running(&NAMES);
    assert_eq!(container_runs(&agent), after);
    agent.ok(&["rm", "db", "web"]);
    assert_eq!(agent.containers(), []);
}

#[test]
#[ignore = "test.sh --full docker"]
fn adopt_all_adopts_containers_of_deployed_workloads() {
    let mut agent = Agent::on(shared());
    deploy_both(&agent);
    let before = container_runs(&agent);
    agent.sigterm();
    fs::remove_dir_all(agent.data_dir()).unwrap();
    agent.start();
    agent.deploy(&[service("db", "two")]);
    agent.until_state("db", "Pending(WaitingToStart)");
    let adopted = agent.ok(&["adopt", "--all"]);
    assert!(adopted.contains("without a matching workload: 1"), "{adopted}");
    agent.until("db", "running its new spec", |workload| {
        workload.state == wire::State::Running && workload.container_id != before[0].1
    });
    assert!(container_runs(&agent).contains(&before[1]));
    agent.deploy(&[service("web", "two")]);
    agent.until_state("web", "Pending(WaitingToStart)");
    agent.ok(&["adopt", "shop/web"]);
    agent.until("web", "running its new spec", |workload| {
        workload.state == wire::State::Running && workload.container_id != before[1].1
    });
    let expected = ["shop/db", "shop/web"].map(|key| ExpectedWorkload::exactly(key, Running(1)));
    until_converged(&expected, || {
        let mut state = read_system_state(&agent)?;
        // Ignore the network that the agent created before its data directory was deleted. No agent
        // tracks it anymore.
        let store_prefix = state.store.get(..8).unwrap().to_owned();
        state.networks.retain(|name| name.contains(&store_prefix));
        Some(state)
    });
}

#[test]
#[ignore = "test.sh --full docker"]
fn moved_store_keeps_its_id_and_containers() {
    let proxy = Proxy::start(&shared().socket());
    let mut agent = Agent::new(shared(), &proxy.url());
    agent.start();
    deploy_both(&agent);
    let (before, store) = (container_runs(&agent), agent.status().store_id);
    for (name, stop_agent) in [("moved", Agent::sigterm as fn(&mut Agent)), ("again", Agent::kill9)]
    {
        stop_agent(&mut agent);
        let moved = agent.data_dir().with_file_name(name);
        fs::rename(agent.data_dir(), &moved).unwrap();
        agent.set_data_dir(moved);
        proxy.take_requests();
        agent.start();
        agent.until_running(&NAMES);
        assert_eq!(agent.post("/v1/journal/replay").0, 200);
        let changes: Vec<_> = proxy.take_requests().into_iter().filter(|r| is_change(r)).collect();
        assert_eq!(changes, [""; 0]);
        assert_eq!(
            (container_runs(&agent), agent.status().store_id),
            (before.clone(), store.clone())
        );
        assert_eq!(agent.status().conditions, []);
    }
}

/// Returns the ID and start time of each container that belongs to this agent's store, excluding
/// those of another agent with the same node name.
fn own_containers(agent: &Agent) -> Vec<(String, String)> {
    let store = agent.status().store_id;
    let mut all = agent.containers();
    all.retain(|container| container.inspect["Config"]["Labels"]["bargee.store"] == *store);
    all.into_iter().map(|container| (container.id, container.started_at)).collect()
}

fn assert_own_workloads_converge(agent: &Agent, removed: bool) {
    let expected = |key| ExpectedWorkload::exactly(key, if removed { Gone } else { Running(1) });
    let expected = ["shop/db", "shop/web"].map(expected);
    until_converged(&expected, || {
        let mut state = read_system_state(agent)?;
        let store_id = state.store.clone();
        state.containers.retain(|container| container.labels["bargee.store"] == store_id);
        state.networks.retain(|name| name.contains(&store_id[..8]));
        Some(state)
    });
}

#[test]
#[ignore = "test.sh --full docker"]
fn agents_with_same_node_name_ignore_each_others_containers() {
    let mut first = Agent::on(shared());
    deploy_both(&first);
    let first_containers = own_containers(&first);
    let mut second = Agent::new(shared(), &shared().url());
    second.set_node(first.node());
    second.start();
    assert_eq!(second.condition("ForeignContainers"), None);
    deploy_both(&second);
    assert_own_workloads_converge(&second, false);
    let second_containers = own_containers(&second);
    let all = || {
        assert_eq!(first.containers().len(), 4);
        (own_containers(&first), own_containers(&second))
    };
    assert_eq!(all(), (first_containers.clone(), second_containers.clone()));
    let adopted = second.ok(&["adopt", "--all"]);
    assert!(adopted.contains("nothing was adopted"), "{adopted}");

    // The two agents must leave each other's containers alone in whatever order they are stopped
    // and restarted.
    second.kill9_and_start();
    first.restart();
    first.sigterm();
    second.restart();
    first.start();
    for agent in [&first, &second] {
        agent.until_running(&NAMES);
        assert_own_workloads_converge(agent, false);
        assert_eq!(agent.condition("ForeignContainers"), None);
    }
    assert_eq!(
        (own_containers(&first), own_containers(&second)),
        (first_containers.clone(), second_containers)
    );

    second.ok(&["rm", "shop/db", "shop/web"]);
    assert_own_workloads_converge(&second, true);
    assert_eq!(own_containers(&first), first_containers);
    assert_own_workloads_converge(&first, false);
}
