//! Tests a node's relation to its cluster: the connection, and a store that has lost data.

use super::*;
use crate::domain::cluster::membership::{Refusal, RefusalReason};
use crate::domain::operations::create_request;
use crate::domain::protocol::ClusterConnection;
use crate::domain::runtime::container::label;
use crate::domain::status::JoinStatus;

fn conditions(world: &World) -> Vec<ConditionType> {
    world.status.conditions.iter().map(|condition| condition.kind).collect()
}

#[test]
fn node_that_has_applied_nothing_needs_no_head() {
    let mut world = World::new();
    let commits = world.store.commits;
    Cluster::default().send(&mut world);
    assert_eq!((conditions(&world), world.store.commits), (vec![], commits));
    assert!(world.status.cluster.is_synced);
}

#[test]
fn wiped_restored_or_foreign_store_changes_nothing() {
    let (mut world, mut cluster) = node_with(&[&plain("old")]);
    let mut restored = cluster.clone();
    restored.head().changes.push(Token::new("after-restore"));
    cluster.assign(&dependent("web", "db")).send(&mut world);
    world.advance(60_000);
    world.crash_and_restart();
    let (mut foreign, before) = (Cluster::new("b"), world.store.durable.clone());
    foreign.add_change();
    for mut other in [Cluster::default(), restored, foreign] {
        let (deletion, allocation) = (Deletion::default(), Allocation::default());
        let tombstone =
            Tombstone { workload: key("old"), deletion, allocation, stops_within: None };
        other.0.tombstones.insert(id("old"), tombstone);
        other.remote("db", &[Condition::Running]).send(&mut world);
        assert_eq!(conditions(&world), [ConditionType::ClusterStoreChanged]);
        assert!(world.node_report().conditions[0].message.contains("bargee cluster confirm"));
        let response = world.send_request(Request::Confirm(None));
        assert!(matches!(response, Response::Rejected(Rejection::Conflict(_))), "{response:?}");
        assert_eq!(world.store.durable, before);
        assert_eq!(world.state("web"), State::PendingWaitingToStart);
        cluster.send(&mut world);
        assert_eq!(conditions(&world), []);
    }
}

#[test]
fn confirmed_store_of_another_cluster_is_followed() {
    let (mut world, _) = node_with(&[&plain("web")]);
    let mut other = Cluster::new("b");
    other.assign_as("second", &plain("web")).send(&mut world);
    other.head().changes.insert(0, world.node_report().applied_change.unwrap());
    other.send(&mut world);
    assert_eq!(conditions(&world), []);
    assert_eq!(world.store.durable.applied_change.as_ref().unwrap().cluster, Token::new("b"));
    assert_eq!((world.reported("second").generation, world.call_count("start")), (1, 1));
}

#[test]
fn connection_state_sets_one_condition_that_is_not_reported() {
    use ConditionType::*;
    let revoked = Refusal { reason: RefusalReason::Revoked, message: "removed".into() };
    let mut world = World::new();
    for (connection, expected) in [
        (ClusterConnection::Unreachable("refused".into()), vec![CoordinatorUnreachable]),
        (ClusterConnection::NameInUse, vec![NodeNameInUse]),
        (ClusterConnection::Unavailable("no store".into()), vec![ClusterStoreUnavailable]),
        (ClusterConnection::PendingApproval, vec![NodePendingApproval]),
        (ClusterConnection::Refused(revoked), vec![NodeRefused]),
        (ClusterConnection::Connected, vec![]),
    ] {
        world.feed(Event::ClusterConnection(connection));
        assert_eq!(conditions(&world), expected);
        assert_eq!(world.node_report().conditions, []);
    }
}

#[test]
fn revoked_node_advises_leaving_to_change_a_cluster_workload() {
    let (mut world, _) = node_with(&[&plain("web")]);
    world.feed(Event::ClusterJoin(JoinStatus::Joined("identifier".to_owned())));
    let revoked = Refusal { reason: RefusalReason::Revoked, message: "removed".into() };
    world.feed(Event::ClusterConnection(ClusterConnection::Refused(revoked)));
    let response = world.send_request(Request::Action(WorkloadAction::Remove, Uid::new("web")));
    assert!(format!("{response:?}").contains("bargee cluster leave"), "{response:?}");
}

#[test]
fn join_clears_its_condition_and_labels_cluster_containers() {
    let (mut world, _) = node_with(&[&plain("web")]);
    world.apply(&[&plain("local")]);
    world.feed(Event::ClusterJoin(JoinStatus::NotJoined("no network".to_owned())));
    assert_eq!(conditions(&world), [ConditionType::ClusterNotJoined]);
    world.feed(Event::ClusterJoin(JoinStatus::Joined("identifier".to_owned())));
    assert_eq!(conditions(&world), []);
    assert_eq!(world.call_count("create"), 2);
    for (name, expected) in [("web", Some("identifier")), ("local", None)] {
        let cx = &world.reconciler.cx;
        let workload = cx.workloads.by_key(&key(name)).unwrap();
        let new = create_request(cx, workload, workload.record().current.clone().unwrap(), None);
        assert_eq!(new.build().labels.get(label::CLUSTER).map(String::as_str), expected);
    }
}

#[test]
fn node_that_has_left_ignores_its_open_connection() {
    let (mut world, mut cluster) = node_with(&[&plain("web")]);
    world.feed(Event::ClusterJoin(JoinStatus::Joined("identifier".to_owned())));
    assert!(matches!(world.send_request(Request::LeaveCluster), Response::Done(_)));
    cluster.assign(&plain("db")).send(&mut world);
    assert_eq!((world.stored_record("web").source, world.container_count()), (Source::Local, 1));
    assert_eq!(world.store.durable.applied_change, None);
}
