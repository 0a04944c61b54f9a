//! Tests that a node's claim to run a workload counts only once an operator has confirmed it.

use super::*;
use crate::domain::cluster::coordination::Halt;
use crate::domain::cluster::desired::Replicas;
use crate::domain::coordinator::admission::{
    ClusterRequest, ClusterResponse, RequestInputs, admit,
};
use crate::domain::coordinator::claims::IgnoredClaim;
use crate::domain::coordinator::scheduler::NotScheduled;
use crate::domain::coordinator::status::ClusterCondition;

fn one_replica() -> Option<Placement> {
    let replicas = Some(Replicas { count: 1, reschedule_after: None });
    Some(Placement::Selector { labels: BTreeMap::new(), pool: None, replicas })
}

/// Returns the nodes `a` and `b` after a wipe, with one replica of `vault` deployed again. Without
/// a claim, the leader would choose `a`.
fn wiped() -> Cluster {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.put(&Key::Unconfirmed, &Token::new("wipe"));
    cluster.deploy("vault", one_replica(), "");
    cluster.settle();
    cluster
}

/// Restores a backup from before the only replica of `name` moved from `a` to `b`.
pub(super) fn restore_before_move(cluster: &mut Cluster, name: &str) {
    cluster.sync_all();
    cluster.put(&Key::Unconfirmed, &Halt::Restoring(Token::new("restore")));
    cluster.write([Entry::absent(&Key::InstanceReport(node("a"), cluster.id("a", name)))]);
    cluster.report_unassigned("b", name);
    for at in ["a", "b"] {
        cluster.edit_report(at, |report| report.applied_change = Some(Token::new("lost")));
    }
    cluster.settle();
}

/// Commits a confirmation, without letting the leader act on it.
pub(super) fn confirm(cluster: &mut Cluster) -> ClusterResponse {
    let inputs = RequestInputs { now_ms: 0, seed: [0; 16] };
    let proposal = admit(&cluster.view, &ClusterRequest::Confirm, inputs).unwrap();
    let objects = proposal.objects.into_iter();
    let objects = objects.map(|(object, value)| Entry { key: object.to_string(), value });
    cluster.write(objects.chain(proposal.writes));
    proposal.response
}

fn verdicts(response: &ClusterResponse) -> Vec<Option<IgnoredClaim>> {
    response.claims.iter().map(|claim| claim.ignored).collect()
}

fn hosts(cluster: &mut Cluster) -> Vec<String> {
    cluster.settle();
    cluster.view.instances_of(&key("vault")).map(|placed| placed.node_name.to_string()).collect()
}

#[test]
fn claim_attracts_nothing_even_if_the_node_fakes_a_loss_and_is_confirmed() {
    for (placement, is_cordoned, expected) in [
        (one_replica(), false, &["a"][..]),
        (one_replica(), true, &["a"][..]),
        (everywhere(), true, &["a"][..]),
        (on("b"), true, &[][..]),
    ] {
        let mut cluster = Cluster::new(&["a", "b"]);
        cluster.edit_settings("b", |node| node.bypass = is_cordoned);
        cluster.report_unassigned("b", "vault");
        cluster.edit_report("b", |report| report.applied_change = Some(Token::new("fake")));
        cluster.deploy("vault", placement, "");
        assert!(verdicts(&confirm(&mut cluster))[0].is_some());
        assert_eq!(hosts(&mut cluster), expected);
        cluster.sync("b");
        assert_eq!(hosts(&mut cluster), expected);
    }
}

#[test]
fn only_replicas_wait_for_the_confirmation() {
    let mut cluster = wiped();
    cluster.deploy("agent", everywhere(), "");
    cluster.settle();
    assert_eq!([cluster.instances("a"), cluster.instances("b")], [["agent"], ["agent"]]);
    let reason = InstanceReason::NotScheduled(NotScheduled::Unconfirmed);
    assert_eq!(cluster.status("vault").1, Some(reason));
    assert_eq!(status::conditions(&cluster.view), [ClusterCondition::Unconfirmed]);

    confirm(&mut cluster);
    assert_eq!(hosts(&mut cluster), ["a"]);
    assert_eq!(status::conditions(&cluster.view), []);
}

#[test]
fn confirmed_claim_places_the_replica_once() {
    let mut cluster = wiped();
    cluster.report_unassigned("b", "vault");
    assert_eq!(hosts(&mut cluster), NONE);
    assert_eq!(verdicts(&confirm(&mut cluster)), [None]);
    assert_eq!(hosts(&mut cluster), ["b"]);

    // The node keeps making its claim while the workload is removed and deployed again.
    cluster.delete("vault");
    cluster.sync("b");
    cluster.deploy("vault", one_replica(), "");
    assert_eq!(hosts(&mut cluster), ["a"]);
}

#[test]
fn replica_that_moved_after_the_backup_stays_on_its_new_node() {
    for (stop_after, is_drained) in [(None, false), (Some(Millis(60_000)), false), (None, true)] {
        let mut cluster = Cluster::new(&["a", "b", "c"]);
        cluster.deploy("vault", one_replica(), "");
        cluster.edit("vault", |record| record.policy.stop_after_disconnect = stop_after);
        restore_before_move(&mut cluster, "vault");
        cluster.edit_settings("a", |node| (node.bypass, node.drain) = (is_drained, is_drained));
        let response = confirm(&mut cluster);
        assert_eq!(verdicts(&response), [None]);
        assert!(response.changes.iter().all(|change| change.node == node("b")));

        let plan = cluster.plan();
        cluster.write_plan(plan);
        assert!(!cluster.node("a").needs_confirm());
        assert_eq!(cluster.instances("a"), ["-vault"], "in the change that the node resumes with");
        cluster.sync("a");
        assert_eq!(hosts(&mut cluster), ["b"]);
        assert!(cluster.node("a").settings.unwrap().withdrawn.is_empty());
    }
}

#[test]
fn claim_takes_a_replica_that_its_node_may_run_only_if_that_node_is_drained() {
    for (has_reported, is_drained) in [(true, false), (false, false), (false, true)] {
        let mut cluster = Cluster::new(&["a", "b", "c"]);
        cluster.deploy("vault", one_replica(), "");
        restore_before_move(&mut cluster, "vault");
        if has_reported {
            cluster.report_unassigned("a", "vault");
        } else {
            let applied = cluster.head("a").changes.pop();
            cluster.edit_report("a", |report| report.applied_change = applied);
        }
        cluster.edit_settings("a", |node| (node.bypass, node.drain) = (is_drained, is_drained));
        let ignored = (!is_drained).then_some(IgnoredClaim::NoFreeReplica);
        assert_eq!(verdicts(&confirm(&mut cluster)), [ignored]);
        assert_eq!(hosts(&mut cluster), if is_drained { &["a", "b"][..] } else { &["a"] });
        assert!(is_drained || cluster.instances("a") == ["vault"]);
    }
}

#[test]
fn only_as_many_claims_as_replicas_are_honored_and_connected_nodes_come_first() {
    let mut cluster = wiped();
    cluster.report_unassigned("a", "vault");
    cluster.report_unassigned("b", "vault");
    cluster.disconnect("a");
    assert_eq!(verdicts(&confirm(&mut cluster)), [Some(IgnoredClaim::NoFreeReplica), None]);
    assert_eq!(hosts(&mut cluster), ["b"]);
}

#[test]
fn claim_that_arrives_after_the_confirmation_is_ignored() {
    let mut cluster = wiped();
    cluster.disconnect("b");
    assert!(confirm(&mut cluster).warnings[0].ends_with(": b"));
    cluster.connect("b");
    cluster.report_unassigned("b", "vault");
    assert_eq!(verdicts(&confirm(&mut cluster)), [Some(IgnoredClaim::AlreadyConfirmed)]);
    assert_eq!(hosts(&mut cluster), ["a"]);
}

#[test]
fn claim_is_ignored_if_the_node_is_cordoned_before_or_after_the_confirmation() {
    for is_before in [true, false] {
        let mut cluster = wiped();
        cluster.report_unassigned("b", "vault");
        cluster.edit_settings("b", |node| node.bypass = is_before);
        assert_eq!(verdicts(&confirm(&mut cluster)), [is_before.then_some(IgnoredClaim::Cordoned)]);
        cluster.edit_settings("b", |node| node.bypass = !is_before);
        assert_eq!(hosts(&mut cluster), ["a"]);
    }
}

#[test]
fn claim_is_not_stored_for_a_workload_that_is_unknown_or_placed_elsewhere() {
    let mut cluster = wiped();
    cluster.deploy("db", on("a"), "");
    cluster.report_unassigned("a", "later");
    cluster.report_unassigned("b", "db");
    let response = confirm(&mut cluster);
    assert_eq!(
        verdicts(&response),
        [IgnoredClaim::NotDeployed, IgnoredClaim::NotSelected].map(Some)
    );
    assert_eq!(response.nodes, []);
}

#[test]
fn made_up_state_does_not_reach_other_nodes() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.deploy("db", on("a"), "");
    cluster.deploy("web", on("b"), "dependsOn: {db: running}");
    cluster.sync_all();
    cluster.edit_instance_report("a", "db", |it| it.status.as_mut().unwrap().state = "evil".into());
    cluster.settle();
    assert_eq!(cluster.remote("b", "db").unwrap().state, "Unknown");
}
