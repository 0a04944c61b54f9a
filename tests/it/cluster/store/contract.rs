//! The contract of `ClusterStore`. Each case runs against the in-memory store, etcd and Redis.

use std::sync::Arc;
use std::thread;

use bargee::cluster::store::{Credentials, StoreKind, StoreOptions, connect};
use bargee::domain::cluster::transaction::batches;
use bargee::domain::time::Millis;
use bargee::limits::{CLUSTER_TRANSACTION_BYTES, CLUSTER_TRANSACTION_OPERATIONS};
use bargee::testkit::cluster::{FakePlatform, MemoryStore};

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
    node_user_is_confined_to_its_own_keys,
    restore_and_wipe_end_watches_and_leases,
}

const LONG_TTL: Millis = Millis::seconds(600);

enum Backend {
    Memory(MemoryStore, FakePlatform),
    Server(Box<StoreServer>),
}

impl Backend {
    fn memory() -> Self {
        let platform = FakePlatform::new(1);
        Self::Memory(MemoryStore::new(&platform), platform)
    }

    fn server(kind: StoreKind) -> Self {
        Self::Server(Box::new(StoreServer::start(kind)))
    }

    fn client(&self) -> Arc<dyn ClusterStore> {
        match self {
            Self::Memory(store, _) => Arc::new(store.clone()),
            Self::Server(server) => server.client(),
        }
    }

    /// Enables authentication, and returns a client that uses the restricted store account of the
    /// node `name`.
    fn confine(&mut self, name: &str) -> Arc<dyn ClusterStore> {
        match self {
            Self::Memory(store, _) => Arc::new(store.node_user(&node(name))),
            Self::Server(server) => {
                server.enable_auth();
                let user = server.client().create_node_user(&node(name), "pass").unwrap();
                let credentials = Some(Credentials { user, password: "pass".to_owned() });
                connect(&StoreOptions { credentials, ..server.options() }).unwrap()
            }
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
            Self::Server(server) => server.wipe(),
        }
    }

    /// Advances the in-memory store's fake clock. Does nothing on etcd or Redis.
    fn let_time_pass(&self) {
        if let Self::Memory(_, platform) = self {
            platform.advance(Millis(900));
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
    assert_rejected(store.acquire(&absent("assign/n/head"), value("1"), LONG_TTL));
    assert_rejected(store.watch("report/n/"));
    assert!(store.list("").unwrap() == largest);
}

fn list_returns_all_keys_under_the_prefix_in_order(backend: &mut Backend) {
    let store = &*backend.client();
    let mut all: Vec<Entry> = (0..600).map(|index| put(&format!("wal/a/{index}"), "1")).collect();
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
    let watch = store.watch("").unwrap();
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
    let (all, assigned) = (store.watch("").unwrap(), store.watch("assign/n/").unwrap());
    assert_eq!((&all.initial[..], &assigned.initial[..]), (&initial[..], &initial[..1]));

    let transactions = [
        vec![put("assign/n2/head", "1"), put("nodes/n2", "")],
        vec![put("report/n2/instances/i", "1"), put("report/n2/node", "1")],
        vec![absent("report/n2/instances/i"), put("report/n2/node", "2")],
        vec![absent("assign/n/head"), put("assign/n/x", "1"), absent("report/n/node")],
    ];
    for writes in &transactions {
        write(store, writes);
        assert_eq!(&next_batch(&all), writes);
    }
    assert_eq!(next_batch(&assigned), transactions[3][..2]);

    for Watch { changes, guard, .. } in [all, assigned] {
        drop(guard);
        assert_ends(&changes);
    }
}

fn watch_that_starts_during_writes_misses_nothing(backend: &mut Backend) {
    const ROUNDS: usize = 100;
    let store = &*backend.client();
    let keys = ["a".to_owned()].into_iter().chain((0..40).map(|n| format!("assign/n{n}/head")));
    let keys: Vec<String> = keys.collect();
    let write_round = |round: usize| {
        write(store, &keys.iter().map(|key| put(key, &round.to_string())).collect::<Vec<_>>());
    };
    write_round(0);
    thread::scope(|scope| {
        scope.spawn(|| (1..=ROUNDS).for_each(write_round));
        let (watch, mut mirror, mut seen) = (store.watch("").unwrap(), Mirror::default(), 0);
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

fn node_user_is_confined_to_its_own_keys(backend: &mut Backend) {
    let confined = &*backend.confine("n");
    let admin = &*backend.client();
    let assigned = confined.watch("assign/n/").unwrap();
    let stored = [put("assign/n/head", "1"), put("assign/n2/head", "1"), put("meta", "1")];
    write(admin, &stored);
    assert_eq!(next_batch(&assigned), stored[..1]);
    assert_eq!(confined.get("assign/n/head"), Ok(Some(value("1"))));

    for key in ["meta", "assign/n2/head", "report/n2/node"] {
        assert_denied(confined.get(key));
        assert_denied(commit(confined, &[absent(key)], &[put("report/n/node", "1")]));
    }
    for key in ["meta", "assign/n/head", "report/n2/node"] {
        assert_denied(commit(confined, &[], &[put("report/n/node", "1"), put(key, "2")]));
        assert_denied(commit(confined, &[], &[absent(key)]));
    }
    for prefix in ["", "assign/", "report/", "report/n2/"] {
        assert_denied(confined.list(prefix));
    }
    assert_denied(confined.watch(""));
    assert_denied(confined.watch("assign/n2/"));
    assert_denied(confined.acquire(&absent("selfmon/active"), value("1"), LONG_TTL));
    assert_denied(confined.create_node_user(&node("n2"), "pass"));
    assert_eq!(admin.list("").unwrap(), stored);

    let reports = [put("report/n/heartbeat", "1"), put("report/n/node", "1")];
    let lease = confined.acquire(&absent(&reports[0].key), value("1"), LONG_TTL).unwrap().unwrap();
    assert_eq!(confined.keep_alive(&lease), Ok(true));
    assert_eq!(commit(confined, &reports[..1], &reports[1..]), Ok(true));
    assert_eq!(confined.list("report/n/").unwrap(), reports);
}

fn restore_and_wipe_end_watches_and_leases(backend: &mut Backend) {
    let store = &*backend.client();
    let lease = store.acquire(&absent("a"), value("1"), LONG_TTL).unwrap().unwrap();
    let watch = store.watch("assign/n/").unwrap();
    backend.undo(|| write(store, &[put("b", "1")]));
    assert_ends(&watch.changes);

    let watch = store.watch("").unwrap();
    assert_eq!(watch.initial, [put("a", "1")]);
    assert_eq!(store.keep_alive(&lease), Ok(true));
    backend.wipe();
    assert_ends(&watch.changes);
    assert_eq!(store.keep_alive(&lease), Ok(false));
    assert_eq!(store.list(""), Ok(vec![]));
}
