//! Tests of the SQLite store that the contract does not cover: what it keeps on disk, and how it
//! handles a file that it cannot use.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

use bargee::cluster::store::{Lease, open_embedded};
use bargee::domain::time::Millis;
use bargee::limits::CLUSTER_WATCH_QUEUE;
use bargee::testkit::cluster::FakePlatform;
use tempfile::TempDir;

use super::*;

const FILES: [&str; 2] = ["store.db", "store.db-wal"];
const TTL: Millis = Millis::seconds(30);

/// The place of an embedded store, and its clock.
pub struct Embedded {
    directory: TempDir,
    platform: FakePlatform,
}

impl Embedded {
    pub fn new() -> Self {
        Self { directory: tempfile::tempdir().unwrap(), platform: FakePlatform::new(1) }
    }

    pub fn open(&self) -> Arc<dyn ClusterStore> {
        open_embedded(&self.file("store.db"), Arc::new(self.platform.clone())).unwrap()
    }

    /// Advances the clock, and waits until `store` has expired the leases that are due.
    pub fn advance(&self, store: &dyn ClusterStore, duration: Millis) {
        self.platform.advance(duration);
        write(store, &[]);
    }

    /// Deletes the database while `store` is open, and waits until `store` has noticed that.
    pub fn wipe(&self, store: &dyn ClusterStore) {
        fs::remove_file(self.file("store.db")).unwrap();
        assert_eq!(store.list(""), Ok(vec![]));
    }

    /// Copies the files of `store`, runs `change`, and puts the copy back.
    pub fn undo(&self, store: &dyn ClusterStore, change: impl FnOnce()) {
        let copy = self.bytes();
        change();
        for (name, bytes) in FILES.into_iter().zip(copy) {
            fs::remove_file(self.file(name)).unwrap();
            File::create(self.file(name)).unwrap().write_all(&bytes).unwrap();
        }
        write(store, &[]);
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join("coordinator").join(name)
    }

    fn bytes(&self) -> [Vec<u8>; 2] {
        FILES.map(|name| fs::read(self.file(name)).unwrap())
    }
}

fn lease(store: &dyn ClusterStore, key: &str) -> Lease {
    store.acquire(&absent(key), value("1"), TTL).unwrap().unwrap()
}

#[test]
fn after_a_crash_node_leases_get_a_full_ttl_and_those_of_coordinators_are_gone() {
    let (before, after) = (Embedded::new(), Embedded::new());
    let store = &*before.open();
    write(store, &[put("a", "1"), put("b", "1"), put("empty", "")]);
    write(store, &[absent("b")]);
    lease(store, "report/expired/heartbeat");
    before.advance(store, TTL);
    for key in ["report/n/heartbeat", "selfmon/active", "services/a", "wal-replay/a"] {
        lease(store, key);
    }
    before.advance(store, Millis(TTL.0 - 1));
    // The files of an open store are what a killed process leaves behind.
    fs::create_dir(after.file("")).unwrap();
    for name in FILES {
        assert_eq!(fs::metadata(before.file(name)).unwrap().permissions().mode() & 0o777, 0o600);
        fs::copy(before.file(name), after.file(name)).unwrap();
    }

    let store = &*after.open();
    after.advance(store, Millis(TTL.0 - 1));
    let kept = [put("a", "1"), put("empty", ""), put("report/n/heartbeat", "1")];
    assert_eq!(store.list("").unwrap(), kept);
    after.advance(store, Millis(1));
    assert_eq!(store.list("").unwrap(), kept[..2]);
}

#[test]
fn renewals_and_probes_write_nothing() {
    let embedded = Embedded::new();
    let store = &*embedded.open();
    let leases = ["report/n/heartbeat", "selfmon/active"].map(|key| lease(store, key));
    let before = embedded.bytes();
    for round in 0..10 {
        embedded.advance(store, Millis(TTL.0 / 3));
        leases.iter().for_each(|lease| assert_eq!(store.keep_alive(lease), Ok(true)));
        write(store, &[put("selfmon/probe", &round.to_string())]);
    }
    assert!(embedded.bytes() == before);
}

#[test]
fn concurrent_transactions_see_each_other_and_a_slow_watch_misses_none() {
    const WRITERS: usize = 8;
    let embedded = Embedded::new();
    let store = &*embedded.open();
    // This key is not stored on disk, which keeps the test fast.
    let counter = |count: usize| put("selfmon/probe", &count.to_string());
    write(store, &[counter(0)]);
    let (watch, total) = (store.watch().unwrap(), 2 * CLUSTER_WATCH_QUEUE);
    let increment = |from: &usize| commit(store, &[counter(*from)], &[counter(from + 1)]).unwrap();
    let increments: usize = thread::scope(|scope| {
        let writers = [(); WRITERS].map(|()| scope.spawn(|| (0..total).filter(increment).count()));
        writers.into_iter().map(|writer| writer.join().unwrap()).sum()
    });
    assert_eq!(increments, total);
    while next_batch(&watch) != [counter(total)] {}
}

#[test]
fn locked_or_damaged_file_is_unreachable_instead_of_empty() {
    let embedded = Embedded::new();
    let first = embedded.open();
    write(&*first, &[put("a", "1")]);
    let second = embedded.open();
    assert_unreachable(second.get("a"));
    drop(first);
    assert_eq!(commit(&*second, &[put("a", "1")], &[]), Ok(true));
    drop(second);

    let mut file = File::options().write(true).open(embedded.file("store.db")).unwrap();
    file.write_all(b"damaged").unwrap();
    let store = embedded.open();
    assert_unreachable(store.list(""));
    assert_unreachable(commit(&*store, &[], &[put("b", "1")]));
    assert!(fs::read(embedded.file("store.db")).unwrap().starts_with(b"damaged"));
}

#[test]
fn deleted_secret_leaves_no_trace_in_the_files() {
    let embedded = Embedded::new();
    let store = &*embedded.open();
    let has_trace = || embedded.bytes().concat().windows(7).any(|bytes| bytes == b"hunter2");
    for key in ["secrets/shop/db/v1", "assign/n/secrets/v1"] {
        // The longer value does not fit in one page.
        for text in ["hunter2".to_owned(), "hunter2".repeat(5_000)] {
            write(store, &[put(key, &text)]);
            assert!(has_trace());
            write(store, &[absent(key)]);
            assert!(!has_trace(), "{key}");
        }
    }
}
