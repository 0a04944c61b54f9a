//! Tests of the cluster's CA: its rotation, and what a coordinator puts back into a store that has
//! lost data.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use bargee::cluster::coordinator::NotServing;
use bargee::cluster::pki;
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::membership::RefusalReason::*;
use bargee::domain::cluster::membership::{Enrollment, EnrollmentVersion, NodePeer};
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::coordinator::admission::{ClusterRequest, NodeEdit, SettingsEdit};
use bargee::domain::time::Millis;

use super::harness::{Cluster, Member, apply, node, workload};
use super::joins::{device, init, initialized};

fn rotate(coordinator: &Member) {
    coordinator.handle.execute(ClusterRequest::RotateCa(pki::create_ca().unwrap())).unwrap();
}

/// Sends a node the current enrollment, as its connection does.
fn enroll(coordinator: &Member, node: &NodePeer) -> Enrollment {
    let new = coordinator.handle.enrollment_for(node, &EnrollmentVersion::default()).unwrap();
    coordinator.handle.record_enrollment(node, &new.version).unwrap();
    new
}

fn is_rotating(cluster: &Cluster, coordinator: &Member) -> bool {
    cluster.run_for(&[coordinator], Millis::seconds(1));
    coordinator.handle.authority().unwrap().next.is_some()
}

fn is_unconfirmed(coordinator: &Member) -> bool {
    coordinator.handle.read(|view| view.is_unconfirmed()).unwrap()
}

#[test]
fn old_ca_is_retired_when_every_node_has_the_new_one() {
    let (cluster, _, a) = initialized();
    let (n1, n2, old_token) = (a.add("n1"), a.add("n2"), a.token(|_| {}));
    let old = enroll(&a, &n2);
    rotate(&a);
    let (both, new_token) = (enroll(&a, &n1), a.token(|_| {}));
    // Only the holder of the node's key can say that the node has the new CA.
    a.handle.record_enrollment(&device("n2"), &both.version).unwrap();
    assert!(is_rotating(&cluster, &a));
    assert_eq!(both.authorities[..1], old.authorities);

    enroll(&a, &n2);
    assert!(!is_rotating(&cluster, &a));
    let new = a.handle.enrollment_for(&n1, &both.version).unwrap();
    assert_eq!(new.authorities, both.authorities[1..]);
    assert!(pki::verify(&both.certificate, &new.authorities).is_ok());
    assert_eq!(a.handle.enrollment_for(&n1, &new.version), None);
    assert_eq!(a.join(&old_token, &device("n3")), Err(TokenExpired));
    assert!(a.join(&new_token, &device("n3")).is_ok());
}

#[test]
fn node_that_a_forced_rotation_cuts_off_joins_again_under_its_name() {
    let (cluster, _, a) = initialized();
    let n1 = device("n1");
    a.join(&a.token(|options| drop(options.labels.insert("a".into(), "b".into()))), &n1).unwrap();
    assert!(a.handle.execute(ClusterRequest::RetireCa).is_err());
    rotate(&a);
    a.handle.execute(ClusterRequest::RetireCa).unwrap();
    assert!(!is_rotating(&cluster, &a));
    let joined = a.join(&a.token(|_| {}), &n1).unwrap();
    assert!(joined.approved && !joined.was_member);
}

#[test]
fn rotation_waits_while_the_store_may_not_list_all_nodes() {
    let (cluster, memory, a) = initialized();
    memory.wipe();
    cluster.run_until(&[&a], || !memory.keys("cluster/authority").is_empty());
    rotate(&a);
    assert!(is_rotating(&cluster, &a));
    a.handle.execute(ClusterRequest::Confirm).unwrap();
    assert!(!is_rotating(&cluster, &a));
}

#[test]
fn offline_nodes_that_the_store_has_lost_hold_up_a_rotation_and_can_be_removed() {
    let (cluster, memory, a) = initialized();
    let backup = memory.backup();
    let (offline, stolen) = (a.add("offline"), a.add("stolen"));
    // Another coordinator removes a node that `a` knows.
    a.add("removed");
    cluster.start("b").remove("removed");
    a.tick();
    memory.restore(&backup);
    cluster.run_for(&[&a], Millis::seconds(30));
    assert_eq!(memory.keys("members/"), ["members/offline", "members/stolen"]);
    assert_eq!(a.admits(&offline), Ok(false));

    a.remove("stolen");
    a.handle.execute(ClusterRequest::ApproveNodes(Vec::new())).unwrap();
    a.handle.execute(ClusterRequest::Confirm).unwrap();
    rotate(&a);
    assert!(is_rotating(&cluster, &a));
    assert_eq!([&offline, &stolen].map(|it| a.admits(it)), [Ok(true), Err(Revoked)]);
    enroll(&a, &offline);
    assert!(!is_rotating(&cluster, &a));
}

#[test]
fn node_gets_new_addresses_but_never_older_cas() {
    let (_, _, a) = initialized();
    let n1 = a.add("n1");
    let has = enroll(&a, &n1).version;
    let edit = SettingsEdit { addresses: Some(vec!["new".into()]), heartbeat: None };
    a.handle.execute(ClusterRequest::UpdateSettings(edit)).unwrap();
    assert_eq!(a.handle.enrollment_for(&n1, &has).unwrap().addresses, ["new:7443"]);
    let newer = EnrollmentVersion { authority: has.authority + 1, ..has };
    assert_eq!(a.handle.enrollment_for(&n1, &newer), None);
}

#[test]
fn wiped_store_gets_the_ca_and_revocations_back_from_the_data_directory() {
    let ((cluster, memory), directory) = (Cluster::in_memory(), tempfile::tempdir().unwrap());
    init(&cluster).unwrap();
    let a = cluster.start_with_cache("a", directory.path());
    let (kept, own, removed) = (a.add("kept"), a.add("own"), a.add("removed"));
    let authority = a.handle.authority();
    // The coordinator is killed as soon as it has answered.
    a.remove("removed");
    memory.wipe();

    let a = cluster.start_with_cache("a", directory.path());
    assert!(is_unconfirmed(&a));
    let token = a.token(|_| {});
    assert_eq!(a.join(&token, &device("kept")), Err(NameTaken));
    assert!(a.join(&token, &device("removed")).is_ok());
    let b = cluster.start("b");
    assert_eq!(b.handle.authority(), authority);
    assert_eq!(b.token(|_| {}).addresses, ["fleet:7443"]);
    assert_eq!(
        [&kept, &own, &removed].map(|it| b.admits(it)),
        [Ok(false), Ok(false), Err(Revoked)]
    );
    assert!(a.handle.join_local(&own.name, &own.key).unwrap().approved);

    let file = || fs::metadata(directory.path().join("trust.json")).unwrap();
    a.tick();
    let before = file();
    cluster.run_for(&[&a], Millis::seconds(120));
    assert_eq!(
        (file().mode() & 0o777, file().modified().unwrap()),
        (0o600, before.modified().unwrap())
    );
}

#[test]
fn restored_store_brings_back_no_revoked_node_or_retired_ca() {
    let (cluster, memory, a) = initialized();
    let (kept, removed) = (a.add("kept"), a.add("removed"));
    let backup = memory.backup();
    a.remove("removed");
    rotate(&a);
    a.handle.execute(ClusterRequest::RetireCa).unwrap();
    let authority = a.handle.authority().map(Arc::unwrap_or_clone);
    memory.restore(&backup);
    assert_eq!(a.admits(&removed), Err(Revoked));

    cluster.run_until(&[&a], || memory.json(&Key::Authority) == authority);
    assert_eq!(memory.keys("members/"), ["members/kept"]);
    assert_eq!(memory.keys("revoked/").len(), 1);
    assert!(is_unconfirmed(&a));
    assert_eq!(a.admits(&kept), Ok(true));
}

#[test]
fn removal_of_a_node_is_repeated_after_a_restore() {
    let (cluster, memory, a) = initialized();
    a.add("gone");
    cluster.connect("gone", None);
    let edit = NodeEdit { labels: [("a".into(), Some("b".into()))].into(), ..NodeEdit::default() };
    a.handle.execute(ClusterRequest::EditNode(node("gone"), edit)).unwrap();
    a.handle.execute(apply(&[workload("web", "placement: {selector: {a: b}}")])).unwrap();
    cluster.settle(&[&a]);
    let backup = memory.backup();
    a.remove("gone");
    memory.restore(&backup);
    let keys = || ["members/", "nodes/", "report/", "alloc/"].map(|prefix| memory.keys(prefix));
    assert!(keys().iter().all(|keys| !keys.is_empty()));

    cluster.run_until(&[&a], || keys().iter().all(Vec::is_empty));
    assert_eq!(a.handle.read(|view| view.nodes().len()), Ok(0));
}

#[test]
fn used_token_does_not_come_back_with_a_restore_while_the_coordinator_is_stopped() {
    let ((cluster, memory), directory) = (Cluster::in_memory(), tempfile::tempdir().unwrap());
    init(&cluster).unwrap();
    let token = cluster.start("first").token(|_| {});
    let backup = memory.backup();
    let a = cluster.start_with_cache("a", directory.path());
    a.join(&token, &device("n1")).unwrap();
    a.tick();
    memory.restore(&backup);

    let a = cluster.start_with_cache("a", directory.path());
    assert_eq!(a.join(&token, &device("n2")), Err(UnknownToken));
    assert!(is_unconfirmed(&a));
    a.handle.execute(ClusterRequest::Confirm).unwrap();
    a.tick();
    assert!(!is_unconfirmed(&a));
}

#[test]
fn coordinator_refuses_a_store_with_another_ca() {
    let (cluster, memory, a) = initialized();
    let authority = a.handle.authority();
    memory.wipe();
    init(&cluster).unwrap();
    let before = cluster.store.list("").unwrap();
    cluster.run_for(&[&a], Millis::seconds(30));
    assert_eq!(a.handle.status().not_serving, Some(NotServing::OtherCluster));
    assert!(a.handle.admit(&device("n1")).is_err());
    assert_eq!((a.handle.authority(), cluster.store.list("").unwrap()), (authority, before));

    memory.put(Entry::absent(&Key::Authority));
    cluster.run_until(&[&a], || a.handle.status().not_serving.is_none());
}

#[test]
fn coordinator_serves_nothing_until_its_damaged_trust_file_is_deleted() {
    let ((cluster, _), directory) = (Cluster::in_memory(), tempfile::tempdir().unwrap());
    init(&cluster).unwrap();
    let path = directory.path().join("trust.json");
    fs::File::create(&path).unwrap();
    let a = cluster.member_with_cache("a", directory.path());
    cluster.run_for(&[&a], Millis::seconds(30));
    assert!(matches!(a.handle.status().not_serving, Some(NotServing::UnreadableTrust(_))));
    assert_eq!((a.handle.authority(), fs::read(&path).unwrap()), (None, Vec::new()));

    fs::remove_file(&path).unwrap();
    cluster.run_until(&[&a], || a.handle.status().not_serving.is_none());
    assert!(a.handle.authority().is_some() && path.exists());
}
