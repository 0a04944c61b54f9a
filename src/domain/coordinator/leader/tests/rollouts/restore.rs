//! Tests of the time between `bargee cluster restore` and `bargee cluster confirm`.

use super::super::claims::{confirm, restore_before_move};
use super::*;
use crate::domain::cluster::coordination::Halt;

/// Returns a cluster that was restored from a backup with `web:1` on all nodes.
fn restored(spec: &str) -> Cluster {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, spec);
    cluster.sync_all();
    cluster.put(&Key::Unconfirmed, &Halt::Restoring(Token::new("restore")));
    cluster
}

#[test]
fn no_node_gets_a_new_manifest_and_no_rollout_fails_before_the_confirmation() {
    let mut cluster = restored(ROLLING_BACK);
    cluster.deploy_web(2, ROLLING_BACK);
    cluster.deploy("agent", everywhere(), "");
    cluster.deploy("db", on("a"), "");
    cluster.settle();
    cluster.wait_minutes(600);
    assert_eq!(cluster.generations(), "1111");
    assert_eq!(cluster.instances("a"), ["web"]);
    let reason = status::instances_of(&cluster.view, &key("web")).remove(0).reason;
    assert_eq!(reason, Some(InstanceReason::NeedsConfirm));

    cluster.write([Entry::absent(&Key::Unconfirmed)]);
    cluster.settle();
    assert_eq!(cluster.generations(), "2211");
    assert_eq!(cluster.instances("a"), ["agent", "db", "web"]);
    cluster.wait_minutes(600);
    assert_eq!(cluster.record("web").unwrap().generation, 3, "the deadline applies again");
}

#[test]
fn dependents_are_not_stopped_for_an_update_that_waits_for_the_confirmation() {
    let mut cluster = restored(IN_PAIRS);
    cluster.write([Entry::absent(&Key::Unconfirmed)]);
    cluster.deploy("db", on("a"), "");
    cluster.deploy("api", on("b"), "dependsOn: {db: {condition: running, onUpdate: restart}}");
    cluster.sync_all();
    cluster.put(&Key::Unconfirmed, &Halt::Restoring(Token::new("restore")));
    cluster.deploy_image("db", on("a"), "image:2", "");
    cluster.settle();
    assert_eq!(cluster.assignment("b", "api").stopped_for, keys([]));

    cluster.write([Entry::absent(&Key::Unconfirmed)]);
    cluster.settle();
    assert_eq!(cluster.assignment("b", "api").stopped_for, keys(["db"]));
}

#[test]
fn rollout_continues_on_the_node_that_a_replica_has_moved_to() {
    let (mut cluster, spec) = (Cluster::new(&NODES), "placement: {replicas: 1}");
    cluster.deploy_web(1, spec);
    restore_before_move(&mut cluster, "web");
    cluster.deploy_web(2, spec);
    let changes = confirm(&mut cluster).changes;
    assert_eq!(Vec::from_iter(changes.iter().map(|it| (&it.node, it.to))), [(&node("b"), Some(1))]);
    cluster.sync_all();
    assert_eq!(cluster.assignment("b", "web").generation, 2);
    cluster.assert_rollout("2", Phase::Complete, None);
}
