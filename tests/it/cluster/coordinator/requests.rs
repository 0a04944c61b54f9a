//! Tests of cluster requests that race with each other, or that the leader has to complete.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bargee::cluster::coordinator::{ClusterError, NotServing};
use bargee::cluster::store::ClusterStoreError;
use bargee::domain::cluster::assignment::{Allocation, Head};
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::transaction::{Entry, Transaction};
use bargee::domain::coordinator::admission::{ClusterApply, ClusterRequest};
use bargee::domain::protocol::Rejection;
use bargee::testkit::cluster::{Call, Phase};
use parking_lot::Mutex;

use super::harness::{Cluster, Member, apply, fleet, key, node, workload, written_kinds};

/// Runs `action` once, just before the coordinator `member` next commits a change to the desired
/// state. If `action` returns an error, the commit fails with it.
fn before_commit(
    member: &Member,
    action: impl Fn(&Transaction) -> Result<(), ClusterStoreError> + Send + Sync + 'static,
) {
    let connection = member.store.clone();
    member.store.set_hook(move |call, phase| match (call, phase) {
        (Call::Commit(commit), Phase::Before) if written_kinds(commit).contains("apply") => {
            connection.clear_hook();
            action(commit)
        }
        _ => Ok(()),
    });
}

#[test]
fn concurrent_applies_cannot_form_a_cycle() {
    // With 100 further workloads, the apply needs several transactions, so it has already written
    // them to `staged/` when it loses the race.
    for further in [0, 100] {
        let (cluster, _) = Cluster::in_memory();
        let (a, b) = (cluster.start("a"), cluster.start("b"));
        let other = b.handle.clone();
        before_commit(&a, move |_| {
            let db = workload("db", "dependsOn: {web: running}, placement: {node: n0}");
            other.execute(apply(&[db])).unwrap();
            Ok(())
        });
        let mut manifests = fleet(0..further, 8);
        manifests.push(workload("web", "dependsOn: {db: running}"));
        let result = a.handle.execute(apply(&manifests));
        let cycle = "dependency cycle: shop/web -> shop/db -> shop/web".to_owned();
        assert_eq!(result, Err(ClusterError::Rejected(Rejection::Manifest(cycle))));
        cluster.settle(&[&a, &b]);
        assert_eq!(cluster.workloads().into_keys().collect::<Vec<_>>(), [key("db")]);
    }
}

#[test]
fn large_apply_is_counted_but_invisible_until_its_commit_and_is_staged_once() {
    let (cluster, _) = Cluster::in_memory();
    let (a, b) = (cluster.start("a"), cluster.start("b"));
    let commits = Arc::new(AtomicUsize::new(0));
    let (other, connection, counter) = (b.handle.clone(), a.store.clone(), Arc::clone(&commits));
    before_commit(&a, move |_| {
        assert_eq!(
            other.read(|view| (view.workloads().len(), view.objects_in_flight())),
            Ok((0, 100))
        );
        other.execute(apply(&fleet(100..101, 8))).unwrap();
        let counter = Arc::clone(&counter);
        connection.set_hook(move |call, _| {
            if let Call::Commit(Transaction { writes, .. }) = call {
                counter.fetch_add(1, Ordering::Relaxed);
                assert!(
                    writes.iter().all(|it| !it.key.starts_with("staged/") || it.value.is_none())
                );
            }
            Ok(())
        });
        Ok(())
    });
    a.handle.execute(apply(&fleet(0..100, 8))).unwrap();
    assert!(commits.load(Ordering::Relaxed) > 0);
    assert_eq!(a.handle.read(|view| view.workloads().len()), Ok(101));
    assert_eq!(a.handle.status().counters.deploys, 100);
}

#[test]
fn delayed_commit_of_a_discarded_apply_has_no_effect() {
    let (cluster, _) = Cluster::in_memory();
    let a = cluster.start("a");
    let delayed = Arc::new(Mutex::new(Transaction::default()));
    let in_network = Arc::clone(&delayed);
    before_commit(&a, move |commit| {
        in_network.lock().clone_from(commit);
        Err(ClusterStoreError::Unreachable("timed out".to_owned()))
    });
    let result = a.handle.execute(apply(&fleet(0..100, 8)));
    assert!(matches!(result, Err(ClusterError::OutcomeUnknown(_))), "{result:?}");

    // The delayed commit reaches the store after the journal replay has decided to discard the
    // apply, but before it has deleted the staged workloads.
    let (store, results) = (Arc::clone(&cluster.store), Arc::new(Mutex::new(Vec::new())));
    let recorded = Arc::clone(&results);
    a.store.set_hook(move |call, _| {
        if matches!(call, Call::List(prefix) if prefix.starts_with("staged/")) {
            recorded.lock().push(store.commit(&delayed.lock()));
        }
        Ok(())
    });
    cluster.settle(&[&a]);
    results.lock().dedup();
    assert_eq!(*results.lock(), [Ok(false)]);
    assert!(cluster.workloads().is_empty());
}

#[test]
fn large_apply_stays_atomic_if_the_store_is_restored_while_it_runs() {
    const WORKLOADS: usize = 70;
    // The apply makes eight commits. The backup and the restore each happen just before one of them.
    for (backup_at, restore_at) in (1..8).flat_map(|late| (0..late).map(move |early| (early, late)))
    {
        let (cluster, memory) = Cluster::in_memory();
        let a = cluster.start("a");
        let (commits, backup) = (AtomicUsize::new(0), Mutex::new(None));
        a.store.set_hook(move |call, phase| {
            if matches!((call, phase), (Call::Commit(_), Phase::Before)) {
                let number = commits.fetch_add(1, Ordering::Relaxed);
                if number == backup_at {
                    *backup.lock() = Some(memory.backup());
                } else if number == restore_at {
                    memory.restore(backup.lock().as_ref().unwrap());
                }
            }
            Ok(())
        });
        let result = a.handle.execute(apply(&fleet(0..WORKLOADS, 8)));
        cluster.settle(&[&a]);
        let count = cluster.workloads().len();
        assert!(count == 0 || count == WORKLOADS, "{backup_at}, {restore_at}: {count}, {result:?}");
    }
}

#[test]
fn request_is_not_answered_from_a_stale_view() {
    let (cluster, _) = Cluster::in_memory();
    let (a, b) = (cluster.start("a"), cluster.member("b"));
    a.handle.execute(apply(&fleet(0..1, 8))).unwrap();
    b.watches.hold_next();
    b.tick();
    a.handle.execute(apply(&fleet(0..1, 16))).unwrap();
    let result = b.handle.execute(apply(&fleet(0..1, 8)));
    assert!(matches!(result, Err(ClusterError::NotServing(NotServing::Behind(_)))), "{result:?}");
    b.tick();
    assert_eq!(b.handle.execute(apply(&fleet(0..1, 8))).unwrap().workloads[0].generation, 3);
}

#[test]
fn repair_has_the_leader_derive_the_allocation() {
    let (cluster, memory) = Cluster::in_memory();
    let a = cluster.start("a");
    a.handle.execute(apply(&fleet(0..1, 8))).unwrap();
    cluster.settle(&[&a]);
    memory.put(Entry::json(&Key::Allocation(node("n0")), &Allocation::default()));
    a.handle.execute(ClusterRequest::RepairNode(node("n0"))).unwrap();
    assert_eq!(memory.keys("repair/"), ["repair/n0"]);
    cluster.settle(&[&a]);
}

#[test]
fn forced_node_removal_deletes_all_keys_of_the_node() {
    let (cluster, memory) = Cluster::in_memory();
    let a = cluster.start("a");
    cluster.connect("n0", None);
    memory.put(Entry { key: "report/n0/garbage".to_owned(), value: Some([0].into()) });
    a.handle.execute(apply(&[workload("web", "placement: {selector: {}}")])).unwrap();
    cluster.settle(&[&a]);
    let remove = |force| a.handle.execute(ClusterRequest::RemoveNode { node: node("n0"), force });
    assert!(matches!(remove(false), Err(ClusterError::Rejected(Rejection::Conflict(_)))));
    remove(true).unwrap();
    cluster.run_until(&[&a], || memory.keys("").iter().all(|key| !key.contains("/n0")));
}

#[test]
fn wiped_store_is_rebuilt_from_an_export_and_confirmed() {
    let (cluster, memory) = Cluster::in_memory();
    let a = cluster.start("a");
    a.handle.execute(apply(&fleet(0..1, 8))).unwrap();
    cluster.settle(&[&a]);
    let head = || memory.json::<Head>(&Key::Head(node("n0"))).unwrap();
    let (old, documents) = (head(), a.handle.export().unwrap());

    memory.wipe();
    cluster.connect("n0", old.changes.last().cloned());
    cluster.run_until(&[&a], || a.handle.read(|view| view.workloads().len()) == Ok(0));
    let request = ClusterApply { documents, ..Default::default() };
    a.handle.execute(ClusterRequest::Apply(request)).unwrap();
    cluster.settle(&[&a]);
    assert!(head().cluster != old.cluster && !head().changes.contains(&old.changes[0]));
    a.handle.execute(ClusterRequest::Confirm).unwrap();
    cluster.run_until(&[&a], || head().changes.contains(&old.changes[0]));
}
