//! Coordinators that die, pause or shut down while they lead the cluster.

use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::cluster::transaction::Entry;

use super::harness::{
    RUNNING, SHORT_LEADERSHIP, STEADY, TestCluster, fingerprint, service, until_addresses, within,
};
use crate::support::agent::Agent;
use crate::support::frozen::Frozen;
use crate::support::timing::NEVER;
use crate::support::until;

fn is_leader(coordinator: &Agent) -> bool {
    coordinator.status().cluster.unwrap().leader
}

/// Starts two coordinators, and returns the leader and the follower. Nodes know both addresses.
pub fn two_coordinators(cluster: &TestCluster) -> (Agent, Agent) {
    let leader = cluster.coordinator();
    until("the first coordinator to lead", || is_leader(&leader).then_some(()));
    let follower = cluster.coordinator();
    follower.publish(&[&leader, &follower]);
    (leader, follower)
}

pub fn until_elected(coordinator: &Agent) {
    within(25, "the election", || until("a new leader", || is_leader(coordinator).then_some(())));
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn follower_takes_over_from_a_killed_leader() {
    let cluster = TestCluster::start_external(SHORT_LEADERSHIP);
    let mut leader = cluster.coordinator();
    let node = cluster.node(&leader);
    // The node is connected to the leader, and learns the follower's address from it.
    let follower = cluster.coordinator();
    leader.publish(&[&leader, &follower]);
    until_addresses(&node, &[&leader, &follower]);
    leader.deploy_to_cluster(&[service("web", &node)]);
    follower.until_instance("web", RUNNING);
    let before = node.container("web");

    leader.kill9();
    follower.deploy_to_cluster(&[service("db", &node)]);
    until_elected(&follower);
    follower.until_instance("db", RUNNING);
    assert_eq!(node.container("web").started_at, before.started_at);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn leader_that_was_paused_past_its_ttl_undoes_nothing() {
    let cluster = TestCluster::start_external(SHORT_LEADERSHIP);
    let (leader, follower) = two_coordinators(&cluster);
    follower.publish(&[&follower]);
    let node = cluster.node(&follower);

    // While the leader is paused, its cluster store watch queues every change, so it sees outdated
    // states when it resumes.
    let frozen = Frozen::new(leader.pid().try_into().unwrap());
    follower.deploy_to_cluster(&[service("gone", &node)]);
    until_elected(&follower);
    follower.until_instance("gone", RUNNING);
    follower.ok(&["rm", "--cluster", "gone"]);
    follower.deploy_to_cluster(&[service("web", &node)]);
    follower.until_instance("web", RUNNING);
    let assignments = || cluster.store.as_ref().unwrap().client().list("assign/").unwrap();
    let before = (assignments(), fingerprint(&node));

    drop(frozen);
    leader.until_instance("web", RUNNING);
    until("both coordinators to agree on the leader", || {
        let (old, new) = (leader.cluster_info()?, follower.cluster_info()?);
        let agree = old.leader == new.leader && is_leader(&leader) != is_leader(&follower);
        (agree && old.coordinators.len() == 2).then_some(())
    });
    let without_head = |mut all: Vec<Entry>| {
        // The leader may still trim the change IDs in the node's `head` key once the node has
        // acknowledged them.
        all.retain(|entry| !entry.key.ends_with("/head"));
        all
    };
    assert_eq!(without_head(assignments()), without_head(before.0));
    assert_eq!(fingerprint(&node), before.1);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn leader_resigns_and_unregisters_on_sigterm() {
    let timing = ClusterTiming { leader_ttl: NEVER, service_ttl: NEVER, ..STEADY };
    let cluster = TestCluster::start_external(timing);
    let (mut leader, follower) = two_coordinators(&cluster);
    leader.sigterm();
    until_elected(&follower);
    until("the old leader to be unregistered", || {
        (follower.cluster_info()?.coordinators == [follower.cluster_address()]).then_some(())
    });
}
