//! The contract of `ClusterStore`. Each case runs against the in-memory store, SQLite, etcd and
//! Redis.

use std::sync::Arc;
use std::thread;

use bargee::cluster::store::{StoreKind, StoreOptions, connect};
use bargee::domain::cluster::transaction::batches;
use bargee::domain::time::Millis;
use bargee::limits::{CLUSTER_TRANSACTION_BYTES, CLUSTER_TRANSACTION_OPERATIONS};
use bargee::testkit::cluster::{FakePlatform, MemoryStore};

use super::embedded::Embedded;
use super::*;
use crate::support::cluster_store::StoreServer;
use crate::support::until;

macro_rules! contract {
    ($($case:ident,)*) => {
        mod memory {$(
            #[test]
            fn $case() {
                super::$case(&mut super::Backend::memory());
            }
        )*}
        mod sqlite {$(
            #[test]
            fn $case() {
                super::$case(&mut super::Backend::sqlite());
            }
        )*}
        on_server!(etcd, Etcd, $($case,)*);
        on_server!(redis, Redis, $($case,)*);
    };
}

macro_rules! on_server {
    ($module:ident, $kind:ident, $($case:ident,)*) => {
        mod $module {$(
            #[test]
            #[ignore = "test.sh cluster"]
            fn $case() {
                super::$case(&mut super::Backend::server(super::StoreKind::$kind));
            }
        )*}
    };
}

contract! {
    transaction_applies_all_writes_only_if_all_conditions_hold,
    only_requests_that_every_store_supports_are_accepted,
    list_returns_all_keys_under_the_prefix_in_order,
    lease_expires_unless_it_is_kept_alive,
    watch_delivers_whole_transactions,
    watch_that_starts_during_writes_misses_nothing,
    lease_is_acquired_only_if_all_conditions_hold,
    restore_and_wipe_end_watches_and_leases,
}

const LONG_TTL: Millis = Millis::seconds(600);

enum Backend {
    Memory(MemoryStore, FakePlatform),
    Sqlite(Arc<dyn ClusterStore>, Embedded),
    Server(Box<StoreServer>),
}

impl Backend {
    fn memory() -> Self {
        let platform = FakePlatform::new(1);
        Self::Memory(MemoryStore::new(&platform), platform)
    }

    fn sqlite() -> Self {
        let embedded = Embedded::new();
        Self::Sqlite(embedded.open(), embedded)
    }

    fn server(kind: StoreKind) -> Self {
        Self::Server(Box::new(StoreServer::start(kind)))
    }

    fn client(&self) -> Arc<dyn ClusterStore> {
        match self {
            Self::Memory(store, _) => Arc::new(store.clone()),
            Self::Sqlite(store, _) => Arc::clone(store),
            Self::Server(server) => server.client(),
        }
    }

    /// Backs up the cluster store, runs `change`, and restores the backup.
    fn undo(&mut self, change: impl FnOnce()) {
        match self {
            Self::Memory(store, _) => {
                let backup = store.backup();
                change();
                store.restore(&backup);
            }
            Self::Sqlite(store, embedded) => embedded.undo(&**store, change),
            Self::Server(server) => {
                let backup = server.backup();
                change();
                server.restore(&backup);
            }
        }
    }

    fn wipe(&mut self) {
        match self {
            Self::Memory(store, _) => store.wipe(),
            Self::Sqlite(store, embedded) => embedded.wipe(&**store),
            Self::Server(server) => server.wipe(),
        }
    }

    /// Advances the store's fake clock, if it has one.
    fn let_time_pass(&self) {
        match self {
            Self::Memory(_, platform) => platform.advance(Millis(900)),
            Self::Sqlite(store, embedded) => embedded.advance(&**store, Millis(900)),
            Self::Server(_) => {}
        }
    }
}

fn transaction_applies_all_writes_only_if_all_conditions_hold(backend: &mut Backend) {
    let store = &*backend.client();
    let binary = Entry { key: "report/n/node".to_owned(), value: Some([0, 0xff, b'\n'].into()) };
    let stored = [put("a", "1"), put("empty", ""), binary.clone()];
    assert_eq!(commit(store, &[absent("a")], &stored), Ok(true));
    assert_eq!(store.get("empty"), Ok(Some(value(""))));
    assert_eq!(store.get("b"), Ok(None));

    let writes = [absent("a"), put("b", "2"), absent("never"), absent("report/n/node")];
    for wrong in [absent("a"), put("a", "2"), absent("empty"), put("b", ""), absent(&binary.key)] {
        let expected = [put("empty", ""), wrong];
        assert_eq!(commit(store, &expected, &writes), Ok(false), "{expected:?}");
        assert_eq!(commit(store, &expected, &[]), Ok(false), "{expected:?}");
    }
    assert_eq!(store.list("").unwrap(), stored);
    assert_eq!(commit(store, &stored, &[]), Ok(true));
    assert_eq!(commit(store, &stored, &writes), Ok(true));
    assert_eq!(store.list("").unwrap(), [put("b", "2"), put("empty", "")]);
}

fn only_requests_that_every_store_supports_are_accepted(backend: &mut Backend) {
    let store = &*backend.client();
    let size = CLUSTER_TRANSACTION_BYTES / CLUSTER_TRANSACTION_OPERATIONS - "k000".len();
    let entry = |index| put(&format!("k{index:03}"), &"x".repeat(size));
    let largest: Vec<Entry> = (0..CLUSTER_TRANSACTION_OPERATIONS).map(entry).collect();
    write(store, &largest);

    assert_rejected(commit(store, &[absent("a")], &largest));
    assert_rejected(commit(store, &[], &[put("a", "1"), absent("a")]));
    assert!(store.list("").unwrap() == largest);
}

fn list_returns_all_keys_under_the_prefix_in_order(backend: &mut Backend) {
    let store = &*backend.client();
    let mut all: Vec<Entry> = (0..2_100).map(|index| put(&format!("wal/a/{index}"), "1")).collect();
    all.extend((0..40).map(|index| put(&format!("assign/n{index}/head"), "2")));
    all.extend(["wal/a", "wal/a0", "wal/ab/1", "report/n1/node"].map(|key| put(key, "3")));
    batches(all.clone()).iter().for_each(|batch| write(store, batch));
    if let Backend::Server(server) = backend {
        let other = StoreOptions { prefix: "/bargee2".to_owned(), ..server.options() };
        write(&*connect(&other).unwrap(), &[put("wal/a/other-cluster", "4")]);
    }

    all.sort_by(|a, b| a.key.cmp(&b.key));
    for prefix in ["", "wal/a/", "assign/", "assign/n1/", "report/", "report/n1/", "none/"] {
        let expected: Vec<_> =
            all.iter().filter(|it| it.key.starts_with(prefix)).cloned().collect();
        assert_eq!(store.list(prefix).unwrap(), expected, "{prefix}");
    }
}

fn lease_expires_unless_it_is_kept_alive(backend: &mut Backend) {
    let store = &*backend.client();
    // Use a long TTL, so that the lease does not expire between renewals on a busy machine.
    let ttl = Millis::seconds(10);
    let acquire = |expected: Entry, text| store.acquire(&expected, value(text), ttl).unwrap();
    acquire(absent("overwritten"), "1").unwrap();
    write(store, &[put("overwritten", "2")]);
    acquire(absent("report/kept/heartbeat"), "1").unwrap();
    assert_eq!(acquire(absent("report/kept/heartbeat"), "2"), None);
    let kept = acquire(put("report/kept/heartbeat", "1"), "3").unwrap();
    let listed = acquire(absent("selfmon/active"), "1").unwrap();
    let watch = store.watch().unwrap();
    let watched = acquire(absent("report/new/heartbeat"), "1").unwrap();
    assert_eq!(next_batch(&watch), [put("report/new/heartbeat", "1")]);

    let mut changes = Vec::new();
    until("two leases to expire", || {
        assert_eq!(store.keep_alive(&kept), Ok(true));
        backend.let_time_pass();
        changes.extend(watch.changes.try_iter().flatten());
        (changes.len() >= 2).then_some(())
    });
    changes.sort_by(|a, b| a.key.cmp(&b.key));
    assert_eq!(changes, [absent(&watched.key), absent(&listed.key)]);
    assert_eq!(store.list("").unwrap(), [put("overwritten", "2"), put(&kept.key, "3")]);
    assert!(acquire(absent(&listed.key), "2").is_some());
    assert_eq!((store.keep_alive(&listed), store.keep_alive(&watched)), (Ok(false), Ok(false)));
}

fn watch_delivers_whole_transactions(backend: &mut Backend) {
    let store = &*backend.client();
    let initial = [put("assign/n/head", "1"), put("meta", "1"), put("report/n/node", "1")];
    write(store, &initial);
    let watch = store.watch().unwrap();
    assert_eq!(watch.initial, initial);

    let transactions = [
        vec![put("assign/n2/head", "1"), put("nodes/n2", "")],
        vec![put("report/n2/instances/i", "1"), put("report/n2/node", "1")],
        vec![absent("report/n2/instances/i"), put("report/n2/node", "2")],
        vec![absent("assign/n/head"), put("assign/n/x", "1"), absent("report/n/node")],
    ];
    for writes in &transactions {
        write(store, writes);
        assert_eq!(&next_batch(&watch), writes);
    }
    drop(watch.guard);
    assert_ends(&watch.changes);
}

fn watch_that_starts_during_writes_misses_nothing(backend: &mut Backend) {
    const ROUNDS: usize = 100;
    let store = &*backend.client();
    // With these keys, the first and the last key of a round are on different pages of a list.
    let filler = (0..2_100).map(|index| put(&format!("assign/n2/{index}"), "1"));
    batches(filler).iter().for_each(|batch| write(store, batch));
    let keys = ["a".to_owned()].into_iter().chain((0..40).map(|n| format!("assign/n{n}/head")));
    let keys: Vec<String> = keys.collect();
    let write_round = |round: usize| {
        write(store, &keys.iter().map(|key| put(key, &round.to_string())).collect::<Vec<_>>());
    };
    write_round(0);
    thread::scope(|scope| {
        scope.spawn(|| (1..=ROUNDS).for_each(write_round));
        let (watch, mut mirror, mut seen) = (store.watch().unwrap(), Mirror::default(), 0);
        mirror.apply(watch.initial.clone());
        loop {
            let round: usize = str::from_utf8(&mirror.0["a"]).unwrap().parse().unwrap();
            assert!(round >= seen, "round {round} arrived after round {seen}");
            assert!(keys.iter().all(|key| mirror.0[key] == mirror.0["a"]), "{:?}", mirror.0);
            if round == ROUNDS {
                break;
            }
            seen = round;
            mirror.apply(next_batch(&watch));
        }
    });
}

fn lease_is_acquired_only_if_all_conditions_hold(backend: &mut Backend) {
    let store = &*backend.client();
    write(store, &[put("members/n", "1")]);
    let acquire = |condition: Entry| {
        let conditions = [absent("other"), condition];
        store.acquire_if(&conditions, &absent("a"), value("1"), LONG_TTL).unwrap()
    };
    assert_eq!((acquire(put("members/n", "2")), acquire(absent("members/n"))), (None, None));
    assert_eq!(store.get("a"), Ok(None));
    assert_eq!(store.keep_alive(&acquire(put("members/n", "1")).unwrap()), Ok(true));
}

fn restore_and_wipe_end_watches_and_leases(backend: &mut Backend) {
    let store = &*backend.client();
    let lease = store.acquire(&absent("a"), value("1"), LONG_TTL).unwrap().unwrap();
    let watch = store.watch().unwrap();
    backend.undo(|| {
        write(store, &[put("b", "1")]);
        assert_eq!(next_batch(&watch), [put("b", "1")]);
    });
    assert_ends(&watch.changes);

    let watch = store.watch().unwrap();
    assert_eq!(watch.initial, [put("a", "1")]);
    assert_eq!(store.keep_alive(&lease), Ok(true));
    backend.wipe();
    assert_ends(&watch.changes);
    assert_eq!(store.keep_alive(&lease), Ok(false));
    assert_eq!(store.list(""), Ok(vec![]));
}
