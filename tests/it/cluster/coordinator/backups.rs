//! Tests of backups and restores, and of coordinators that run meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bargee::cluster::backup::{Backup, RestoreError, Restored, restore};
use bargee::cluster::coordinator::{ClusterError, NotServing};
use bargee::cluster::store::{ClusterStore, ClusterStoreError};
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::membership::{self, Authority, Ca, ClusterSettings, Der};
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::ids::Token;
use bargee::domain::time::Millis;
use bargee::limits::CLUSTER_FINAL_BACKUP_MS;
use bargee::testkit::cluster::{FakePlatform, HookedStore, MemoryStore, Phase};

use super::harness::{Cluster, Member, apply, fleet, node};

/// Returns a cluster with `count` workloads, its coordinator, and the connected node `n0`.
fn source(count: usize) -> (Cluster, MemoryStore, Member) {
    let (cluster, memory) = Cluster::in_memory();
    let a = cluster.start("a");
    memory.put(member("n0", Some("token")));
    cluster.connect("n0", None);
    a.handle.execute(apply(&fleet(0..count, 1))).unwrap();
    cluster.settle(&[&a]);
    (cluster, memory, a)
}

/// Returns an empty store. Its random numbers differ from those of [`source`].
fn target() -> (Cluster, MemoryStore) {
    let (cluster, platform) = (Cluster::in_memory().0, FakePlatform::new(2));
    let memory = MemoryStore::new(&platform);
    (Cluster { store: Arc::new(memory.clone()), platform: Arc::new(platform), ..cluster }, memory)
}

/// Returns the record of an approved node whose key's fingerprint is its name.
fn member(name: &str, token: Option<&str>) -> Entry {
    let (key, token) = (name.to_owned(), token.map(Token::new));
    Entry::json(&Key::Member(node(name)), &membership::Member { key, approved: true, token })
}

fn authority(id: &str, revision: u64) -> Entry {
    let current = Ca { certificate: Der(vec![1]), key: Der(vec![2]) };
    let (id, identifier) = (Token::new(id), id.to_owned());
    Entry::json(&Key::Authority, &Authority { id, identifier, revision, current, next: None })
}

fn backup(from: &Member, is_final: bool) -> Vec<u8> {
    let mut file = Vec::new();
    from.handle.backup(is_final).unwrap().write(&mut file).unwrap();
    file
}

fn load(into: &Cluster, file: &[u8]) -> Result<Restored, RestoreError> {
    restore(&*into.store, &*into.platform, Backup::read(file)?)
}

fn holds(cluster: &Cluster, entry: &Entry) -> bool {
    cluster.store.get(&entry.key).unwrap() == entry.value
}

#[test]
fn restore_has_everything_but_leases_and_join_tokens_and_needs_a_confirmation() {
    let (_, memory, a) = source(3);
    let token = Entry::json(&Key::JoinToken(Token::new("t")), &());
    memory.put(token.clone());
    let (new, restored) = target();
    restored.put(token);
    let file = backup(&a, false);
    new.platform.sleep(Millis::seconds(7_500));
    let result = load(&new, &file).unwrap();
    assert_eq!(result.age.0 / 3_600_000, 2);
    assert_eq!((result.workloads, result.nodes, result.needs_confirm), (3, 1, true));

    let [old, new] = [&memory, &restored].map(|store| store.list("").unwrap());
    let only_in = |ours: &[Entry], theirs: &[Entry]| -> Vec<String> {
        ours.iter().filter(|it| !theirs.contains(it)).map(|it| it.key.clone()).collect()
    };
    let left_out = ["report/n0/heartbeat", "selfmon/active", "services/a", "tokens/t"];
    assert_eq!(only_in(&old, &new), left_out);
    assert_eq!(only_in(&new, &old), ["cluster/unconfirmed"]);
}

#[test]
fn final_backup_stops_every_coordinator_even_before_it_notices() {
    let (cluster, memory, a) = source(1);
    let b = cluster.member("b");
    b.watches.hold_next();
    b.tick();
    let (file, before) = (backup(&a, true), memory.list("").unwrap());
    assert!(b.handle.execute(apply(&fleet(1..2, 1))).is_err());
    assert_eq!(memory.list("").unwrap(), before);

    let later = cluster.member("c");
    cluster.run_for(&[&a, &b, &later], Millis::seconds(100));
    for one in [&a, &b, &later] {
        assert_eq!(one.handle.status().not_serving, Some(NotServing::Retired));
    }
    assert_eq!(backup(&later, true), file);
    assert!(matches!(load(&cluster, &file), Err(RestoreError::Retired)));
}

#[test]
fn recent_final_backup_needs_no_confirmation_and_its_nodes_get_time_to_connect() {
    let file = backup(&source(3).2, true);
    let (new, _) = target();
    let running = new.start("b");
    new.run_for(&[&running], Millis::seconds(300));
    assert!(!load(&new, &file).unwrap().needs_confirm);
    new.run_for(&[&running], Millis::seconds(30));
    assert_eq!(running.handle.read(|view| view.nodes()[&node("n0")].is_up()), Ok(true));
    assert!(new.is_settled() && holds(&new, &Entry::absent(&Key::Unconfirmed)));

    let (late, _) = target();
    late.platform.sleep(Millis(2 * CLUSTER_FINAL_BACKUP_MS));
    assert!(load(&late, &file).unwrap().needs_confirm);
}

#[test]
fn final_backup_needs_a_confirmation_once_its_cluster_has_run_again() {
    let (cluster, memory, a) = source(3);
    memory.put(authority("a", 1));
    let file = backup(&a, true);
    for needs_confirm in [false, true] {
        cluster.run_for(&[&a], Millis::seconds(30));
        memory.wipe();
        cluster.run_for(&[&a], Millis::seconds(30));
        assert!(!holds(&cluster, &Entry::absent(&Key::Unconfirmed)));
        assert_eq!(load(&cluster, &file).unwrap().needs_confirm, needs_confirm);
    }
}

#[test]
fn interrupted_restore_is_not_served_and_is_finished_by_repeating_it() {
    let (old, _, a) = source(70);
    let file = backup(&a, true);
    for last_write in 0.. {
        let (new, memory) = target();
        let (store, writes) = (HookedStore::new(memory), AtomicUsize::new(0));
        store.set_hook(move |call, phase| {
            let is_write = call.is_write() && phase == Phase::Before;
            match is_write && writes.fetch_add(1, Ordering::Relaxed) > last_write {
                true => Err(ClusterStoreError::Unreachable("killed".to_owned())),
                false => Ok(()),
            }
        });
        if restore(&store, &*new.platform, Backup::read(&file[..]).unwrap()).is_ok() {
            return assert!(last_write >= 4, "only {last_write} writes were interrupted");
        }
        let b = new.member("b");
        new.run_for(&[&b], Millis::seconds(5));
        assert_eq!(b.handle.backup(false).err(), Some(NotServing::Restoring.into()));
        load(&new, &file).unwrap();
        new.run_until(&[&b], || b.is_leader());
        assert_eq!(new.workloads(), old.workloads());
    }
}

#[test]
fn restore_keeps_revocations_rotations_and_addresses_that_the_backup_lacks() {
    let (_, memory, a) = source(1);
    let settings = |address: &str, heartbeat| {
        Entry::json(&Key::Settings, &ClusterSettings { addresses: vec![address.into()], heartbeat })
    };
    for entry in [authority("a", 1), member("stolen", None), settings("old:1", Some(Millis(5)))] {
        memory.put(entry);
    }
    let (new, memory) = target();
    let revoked = Entry::json(&Key::Revoked("stolen".to_owned()), &node("stolen"));
    let kept = [authority("a", 3), revoked, member("own", None)];
    kept.iter().cloned().chain([settings("new:1", None)]).for_each(|entry| memory.put(entry));
    memory.put(member("other", None));
    assert_eq!(load(&new, &backup(&a, false)).unwrap().nodes, 2);
    assert_eq!(new.start("b").handle.read(|view| view.is_restored()), Ok(true));
    let merged = [settings("new:1", Some(Millis(5))), member("stolen", None).deletion()];
    for entry in kept.iter().chain(&merged) {
        assert!(holds(&new, entry), "{}", entry.key);
    }
}

#[test]
fn restore_changes_nothing_if_the_file_or_the_store_is_unsuitable() {
    let (old, memory, a) = source(1);
    memory.put(authority("a", 1));
    let file = backup(&a, false);
    assert!(matches!(load(&old, &file), Err(RestoreError::NotEmpty)));

    let (new, memory) = target();
    let lines: Vec<&[u8]> = file.split_inclusive(|byte| *byte == b'\n').collect();
    let renamed = String::from_utf8(file.clone()).unwrap().replace("shop/w0", "shop/w1");
    let (truncated, twice) = (lines[..lines.len() - 1].concat(), file.repeat(2));
    for invalid in [&b""[..], b"kind: Workload\n", &truncated, &twice, renamed.as_bytes()] {
        assert!(matches!(load(&new, invalid), Err(RestoreError::Invalid(_))));
    }
    memory.put(member("n1", Some("token")));
    assert!(matches!(load(&new, &file), Err(RestoreError::NotEmpty)));
    memory.put(authority("b", 1));
    assert!(matches!(load(&new, &file), Err(RestoreError::OtherCluster)));
    assert_eq!(memory.keys(""), ["cluster/authority", "members/n1"]);
}

#[test]
fn store_that_has_lost_data_is_not_backed_up() {
    let (_, memory, a) = source(1);
    memory.put(Entry::json(&Key::Unconfirmed, &Token::new("wiped")));
    assert!(matches!(a.handle.backup(true), Err(ClusterError::Rejected(_))));
    assert!(memory.keys("cluster/halt").is_empty());
}
