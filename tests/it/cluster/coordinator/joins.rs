//! Tests of who may join a cluster, and of approval and revocation.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bargee::cluster::coordinator::{Admission, InitError, initialize};
use bargee::cluster::pki;
use bargee::cluster::store::ClusterStoreError;
use bargee::domain::cluster::assignment::Head;
use bargee::domain::cluster::desired::{NodeSettings, Placement};
use bargee::domain::cluster::keys::{Key, ObjectKey};
use bargee::domain::cluster::membership::RefusalReason::{self, *};
use bargee::domain::cluster::membership::{
    ClusterSettings, JoinRequest, JoinToken, Joined, NodePeer, StoredJoinToken, token_id,
};
use bargee::domain::coordinator::admission::tokens::TokenOptions;
use bargee::domain::coordinator::admission::{ClusterRequest, NodeEdit};
use bargee::domain::coordinator::status::{self, InstanceReason};
use bargee::domain::time::Millis;
use bargee::limits;
use bargee::testkit::cluster::{Call, MemoryStore, Phase};

use super::harness::{Cluster, Member, apply, node, run_job, workload};

pub fn init(cluster: &Cluster) -> Result<(), InitError> {
    let settings = ClusterSettings { addresses: vec!["fleet:7443".into()], heartbeat: None };
    initialize(&*cluster.store, &*cluster.platform, settings, "label".into())
}

/// Returns a cluster that has a CA and one coordinator.
pub fn initialized() -> (Cluster, MemoryStore, Member) {
    let (cluster, memory) = Cluster::in_memory();
    init(&cluster).unwrap();
    let coordinator = cluster.start("a");
    (cluster, memory, coordinator)
}

/// Returns a device that has a new key and asks for `name`.
pub fn device(name: &str) -> NodePeer {
    let key = pki::public_key(&pki::generate_key().unwrap()).unwrap();
    NodePeer { name: node(name), key, address: "192.0.2.1:1".into() }
}

impl Member {
    pub fn token(&self, edit: impl FnOnce(&mut TokenOptions)) -> JoinToken {
        let mut options = TokenOptions::default();
        edit(&mut options);
        self.handle.create_join_token(&options).unwrap()
    }

    pub fn join(&self, token: &JoinToken, device: &NodePeer) -> Result<Joined, RefusalReason> {
        let request = JoinRequest { secret: token.secret.clone(), name: device.name.clone() };
        self.handle.join(&request, &device.key).map_err(|refusal| refusal.reason)
    }

    /// Lets a new device join with a token of its own.
    pub fn add(&self, name: &str) -> NodePeer {
        let device = device(name);
        self.join(&self.token(|_| {}), &device).unwrap();
        device
    }

    /// Returns whether a connecting device is approved, or why it is refused.
    pub fn admits(&self, device: &NodePeer) -> Result<bool, RefusalReason> {
        match self.handle.admit(device).unwrap() {
            Admission::Accepted { .. } => Ok(true),
            Admission::Pending => Ok(false),
            Admission::Refused(refusal) => Err(refusal.reason),
        }
    }

    pub fn remove(&self, name: &str) {
        self.handle.execute(ClusterRequest::RemoveNode { node: node(name), force: true }).unwrap();
    }
}

fn labels(memory: &MemoryStore, name: &str) -> Vec<String> {
    let settings: NodeSettings = memory.json(&Key::Object(ObjectKey::Node(node(name)))).unwrap();
    settings.labels.into_keys().collect()
}

fn label(key: &str) -> impl FnOnce(&mut TokenOptions) {
    move |options| drop(options.labels.insert(key.into(), "yes".into()))
}

/// Runs `other` just before the next commit of `coordinator`.
fn race(coordinator: &Member, other: impl Fn() + Send + Sync + 'static) {
    let store = coordinator.store.clone();
    coordinator.store.set_hook(move |call, _| {
        if matches!(call, Call::Commit(_)) {
            store.clear_hook();
            other();
        }
        Ok(())
    });
}

#[test]
fn joined_node_gets_a_certificate_and_labels_and_the_store_gets_no_secret() {
    let (cluster, memory, a) = initialized();
    assert!(matches!(init(&cluster), Err(InitError::AlreadyInitialized)));
    let (token, n1) = (a.token(label("oslo")), device("n1"));
    let Joined { enrollment, approved, .. } = a.join(&token, &n1).unwrap();
    assert!(approved);
    assert_eq!((&enrollment.name, &enrollment.addresses), (&n1.name, &token.addresses));
    assert_eq!(token.authorities, [enrollment.authorities[0].fingerprint()]);
    assert!(pki::verify(&enrollment.certificate, &enrollment.authorities).is_ok());
    assert_eq!(labels(&memory, "n1"), ["oslo"]);
    assert_eq!([&n1, &device("n1")].map(|peer| a.admits(peer)), [Ok(true), Err(NameTaken)]);
    let stored = cluster.store.list("").unwrap().into_iter().filter_map(|entry| entry.value);
    assert!(stored.into_iter().all(|it| !String::from_utf8_lossy(&it).contains(&token.secret)));
}

#[test]
fn refused_join_changes_nothing() {
    let (cluster, _, a) = initialized();
    let (used, removed) = (a.token(|_| {}), a.token(|_| {}));
    let (expired, good) = (a.token(|options| options.ttl = Millis(1)), a.token(|_| {}));
    a.join(&used, &device("taken")).unwrap();
    a.handle.execute(ClusterRequest::RemoveJoinToken(token_id(&removed.secret))).unwrap();
    let edit = NodeEdit { create: true, ..NodeEdit::default() };
    a.handle.execute(ClusterRequest::EditNode(node("prepared"), edit)).unwrap();
    a.handle.execute(apply(&[workload("vault", "placement: {node: placed}")])).unwrap();
    cluster.platform.sleep(Millis(1));
    let before = cluster.store.list("").unwrap();
    for (token, name, reason) in [
        (&used, "new", TokenUsed),
        (&expired, "new", TokenExpired),
        (&removed, "new", UnknownToken),
        (&good, "taken", NameTaken),
        (&good, "prepared", NameReserved),
        (&good, "placed", NameReserved),
    ] {
        assert_eq!(a.join(token, &device(name)), Err(reason), "{name}");
    }
    assert_eq!(cluster.store.list("").unwrap(), before);

    let named = a.token(|options| options.name = Some(node("placed")));
    assert_eq!(a.join(&named, &device("host")).unwrap().enrollment.name, node("placed"));
}

#[test]
fn guessed_secret_costs_no_call_to_the_store() {
    let (_, _, a) = initialized();
    let (token, calls) = (a.token(|_| {}), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&calls);
    a.store.set_hook(move |_, _| {
        counted.fetch_add(1, Ordering::Relaxed);
        Ok(())
    });
    assert_eq!(
        a.join(&JoinToken { secret: "0".repeat(44), ..token }, &device("n1")),
        Err(UnknownToken)
    );
    assert_eq!(calls.load(Ordering::Relaxed), 0);
}

#[test]
fn join_whose_answer_is_lost_can_be_repeated_and_uses_the_token_once() {
    let (cluster, memory, a) = initialized();
    let (token, n1) =
        (a.token(|options| (options.uses, options.ttl) = (2, Millis(10))), device("n1"));
    a.store.set_hook(|call, phase| match (call, phase) {
        (Call::Commit(_), Phase::After) => Err(ClusterStoreError::Unreachable("lost".into())),
        _ => Ok(()),
    });
    assert_eq!(a.join(&token, &n1), Err(Unavailable));
    a.store.clear_hook();
    cluster.platform.sleep(Millis(10));
    let renamed = NodePeer { name: node("renamed"), ..n1 };
    assert_eq!(a.join(&token, &renamed).unwrap().enrollment.name, node("n1"));
    let stored: StoredJoinToken = memory.json(&Key::JoinToken(token_id(&token.secret))).unwrap();
    assert_eq!((stored.uses_left, memory.keys("members/").len()), (1, 1));
}

#[test]
fn join_loses_a_race_for_the_token_or_the_name() {
    let (cluster, _, a) = initialized();
    let b = cluster.start("b");
    let token = a.token(|_| {});
    let (other, same) = (b.clone(), token.clone());
    race(&a, move || drop(other.join(&same, &device("n1")).unwrap()));
    assert_eq!(a.join(&token, &device("n2")), Err(TokenUsed));

    let (token, other) = (a.token(|_| {}), b.clone());
    race(&a, move || assert_eq!(other.admits(&device("n3")), Ok(false)));
    assert_eq!(a.join(&token, &device("n3")), Err(NameTaken));

    let vault = apply(&[workload("vault", "placement: {node: n4}")]);
    race(&a, move || drop(b.handle.execute(vault.clone()).unwrap()));
    assert_eq!(a.join(&token, &device("n4")), Err(NameReserved));
}

#[test]
fn token_that_a_coordinator_has_not_received_yet_is_not_called_unknown() {
    let (cluster, _, a) = initialized();
    let b = cluster.member("b");
    b.watches.hold_next();
    b.tick();
    let (token, n1) = (a.token(|_| {}), device("n1"));
    assert_eq!(b.join(&token, &n1), Err(Unavailable));
    cluster.run_until(&[&a, &b], || b.handle.status().not_serving.is_none());
    assert!(b.join(&token, &n1).is_ok());
}

#[test]
fn node_cannot_approve_itself_or_collect_labels_with_another_token() {
    let (_, memory, a) = initialized();
    let needs_approval = a.token(|options| {
        label("secret")(options);
        (options.needs_approval, options.uses) = (true, 2);
    });
    let (n1, n2) = (device("n1"), device("n2"));
    assert!(!a.join(&needs_approval, &n1).unwrap().approved);
    assert_eq!(a.join(&a.token(|_| {}), &n1), Err(NameReserved));
    assert_eq!(a.admits(&n1), Ok(false));

    a.join(&a.token(label("oslo")), &n2).unwrap();
    a.join(&a.token(label("secret")), &n2).unwrap();
    assert_eq!(labels(&memory, "n2"), ["oslo"]);
}

#[test]
fn member_that_joins_again_uses_no_token_and_gets_no_label() {
    let (cluster, _, a) = initialized();
    let (own, n1) = (device("own"), a.add("n1"));
    a.handle.join_local(&own.name, &own.key).unwrap();
    let token = a.token(label("oslo"));
    let before = cluster.store.list("").unwrap();
    assert!([&own, &n1].iter().all(|member| a.join(&token, member).unwrap().was_member));
    assert_eq!(cluster.store.list("").unwrap(), before);
}

#[test]
fn key_has_only_one_name() {
    let (_, _, a) = initialized();
    let n1 = a.add("n1");
    assert_eq!(a.join(&a.token(|options| options.name = Some(node("n2"))), &n1), Err(NameTaken));
    assert_eq!(a.admits(&NodePeer { name: node("n2"), ..n1 }), Err(NameTaken));
}

#[test]
fn all_pending_nodes_are_approved_even_if_they_exceed_a_transaction() {
    let (_, _, a) = initialized();
    let numbers = 0..limits::CLUSTER_TRANSACTION_OPERATIONS;
    let peers: Vec<_> = numbers.map(|number| device(&format!("n{number}"))).collect();
    assert!(peers.iter().all(|peer| a.admits(peer) == Ok(false)));
    a.handle.execute(ClusterRequest::ApproveNodes(vec![node("n0")])).unwrap();
    assert_eq!([a.admits(&peers[0]), a.admits(&peers[1])], [Ok(true), Ok(false)]);
    a.handle.execute(ClusterRequest::ApproveNodes(Vec::new())).unwrap();
    assert!(peers.iter().all(|peer| a.admits(peer) == Ok(true)));
}

#[test]
fn approval_does_not_bring_back_a_node_that_is_removed_meanwhile() {
    let (cluster, memory, a) = initialized();
    let b = cluster.start("b");
    assert_eq!(a.admits(&device("n1")), Ok(false));
    race(&a, move || b.remove("n1"));
    assert!(a.handle.execute(ClusterRequest::ApproveNodes(Vec::new())).is_err());
    assert!(memory.keys("members/").is_empty());
}

#[test]
fn removed_key_is_refused_everywhere_and_its_assignments_cannot_be_claimed() {
    let (cluster, _, a) = initialized();
    let b = cluster.member("b");
    let n1 = a.add("n1");
    cluster.connect("n1", None);
    a.handle.execute(apply(&[workload("vault", "placement: {selector: {}}")])).unwrap();
    cluster.settle(&[&a]);
    b.watches.hold_next();
    b.tick();
    a.remove("n1");
    assert_eq!([a.admits(&n1), b.admits(&n1)], [Err(Revoked); 2]);
    let token = a.token(|_| {});
    assert_eq!(a.join(&token, &n1), Err(Revoked));
    assert_eq!(a.handle.join_local(&n1.name, &n1.key).unwrap_err().reason, Revoked);

    // The leader has not deleted the assignment yet.
    assert_eq!(a.join(&token, &device("n1")), Err(NameReserved));
    cluster.run_until(&[&a], || a.handle.read(|view| view.nodes().is_empty()) == Ok(true));
    assert!(a.join(&token, &device("n1")).is_ok());
}

#[test]
fn removed_node_finds_its_last_change_when_it_joins_again_unless_the_store_has_lost_it() {
    for (name, is_lost) in [("n1", false), ("n2", false), ("n1", true), ("n2", true)] {
        let (cluster, memory, a) = initialized();
        let changes = |name| memory.json::<Head>(&Key::Head(node(name))).unwrap().changes;
        let deploy = |name| {
            a.handle.execute(apply(&[workload(name, "placement: {selector: {}}")])).unwrap();
            cluster.run_for(&[&a], Millis::seconds(1));
        };
        a.add("n1");
        cluster.connect("n1", None);
        deploy("web");
        let backup = memory.backup();
        deploy("db");
        let applied = changes("n1").pop().unwrap();
        if is_lost {
            memory.restore(&backup);
            cluster.run_for(&[&a], Millis::seconds(10));
        }
        a.remove("n1");
        cluster.run_until(&[&a], || a.handle.read(|view| view.nodes().is_empty()) == Ok(true));
        cluster.run_for(&[&a], Millis::seconds(1));
        assert_eq!(memory.keys("assign/"), ["assign/n1/head"]);

        a.join(&a.token(|options| options.name = Some(node(name))), &device("n1")).unwrap();
        cluster.run_for(&[&a], Millis::seconds(1));
        assert_eq!(changes(name).contains(&applied), !is_lost, "{name}");
        assert_eq!(a.handle.read(|view| view.is_committed(&node(name))), Ok(true));
    }
}

#[test]
fn one_off_job_is_removed_with_its_node_and_does_not_reserve_the_name() {
    let anywhere = Placement::Selector { labels: [].into(), pool: None, replicas: None };
    for placement in [Placement::Node(node("n1")), anywhere] {
        let (cluster, memory, a) = initialized();
        a.add("n1");
        cluster.connect("n1", None);
        let ClusterRequest::Run(mut job) = run_job("job") else { unreachable!() };
        job.placement = placement;
        a.handle.execute(ClusterRequest::Run(job)).unwrap();
        cluster.run_for(&[&a], Millis::seconds(1));
        assert_eq!(memory.keys("assign/n1/").len(), 2);
        cluster.connect("n2", None);
        a.remove("n1");
        cluster.run_until(&[&a], || memory.keys("workloads/").is_empty());
        a.add("n1");
        cluster.run_for(&[&a], Millis::seconds(1));
        assert_eq!(memory.keys("assign/"), ["assign/n1/head"]);
    }
}

#[test]
fn instance_on_a_removed_node_says_so_until_the_node_joins_again() {
    let (cluster, _, a) = initialized();
    let reason = || a.handle.read(|view| status::instances(view)[0].reason.clone()).unwrap();
    a.add("n1");
    a.handle.execute(apply(&[workload("web", "placement: {node: n1}")])).unwrap();
    cluster.run_for(&[&a], Millis::seconds(1));
    a.remove("n1");
    assert_eq!(reason(), Some(InstanceReason::NodeRemoved));
    a.join(&a.token(|options| options.name = Some(node("n1"))), &device("n1")).unwrap();
    assert_eq!(reason(), Some(InstanceReason::NodeNeverConnected));
}

#[test]
fn new_token_deletes_those_that_expired_long_ago() {
    let (cluster, memory, a) = initialized();
    a.token(|options| options.ttl = Millis(1));
    a.token(|options| options.ttl = Millis(3));
    cluster.platform.sleep(Millis(limits::JOIN_TOKEN_RETENTION_MS + 2));
    a.token(|_| {});
    assert_eq!(memory.keys("tokens/").len(), 2);
}
