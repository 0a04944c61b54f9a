//! The process of one actor (a simulated node or coordinator), and a coordinator's connection to
//! the cluster store. Most faults are injected here.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use bargee::cluster::Platform;
use bargee::cluster::store::{ClusterStore, ClusterStoreError, Lease, StoreResult, Watch};
use bargee::domain::cluster::transaction::{Entry, Transaction, Value};
use bargee::domain::time::{Millis, Now};
use bargee::testkit::cluster::{FakePlatform, MemoryStore};
use crossbeam_channel::{Sender, unbounded};
use parking_lot::Mutex;

use super::Cluster;

/// The network and process state of one simulated node or coordinator (an actor). It survives the
/// restarts of the actor's process.
#[derive(Clone)]
pub struct Connection(Arc<State>);

#[derive(Default)]
struct State {
    name: String,
    partitioned_until_ms: AtomicU64,
    restart_at_ms: AtomicU64,
    /// The number of times that the actor was killed, which identifies its current process.
    kills: AtomicU64,
    is_paused: AtomicBool,
    /// True if the node or coordinator must tick for a reason other than an unread watch change.
    is_woken: AtomicBool,
    calls: AtomicU64,
    watches: Mutex<Vec<RelayedWatch>>,
}

/// A watch of the store, and the channel on which the actor receives its changes.
struct RelayedWatch {
    source: Watch,
    sink: Sender<Vec<Entry>>,
    /// The batches of key changes that the store has sent and the watcher has not received yet.
    in_transit: VecDeque<Vec<Entry>>,
    is_silent: bool,
}

impl RelayedWatch {
    /// Passes the store's changes on to the watcher, possibly late. Returns false if the watch has
    /// ended.
    fn deliver(&mut self, cluster: &Cluster) -> bool {
        let has_ended = loop {
            match self.source.changes.try_recv() {
                Ok(batch) => self.in_transit.push_back(batch),
                Err(error) => break error.is_disconnected(),
            }
        };
        let mut batches = Vec::new();
        while !self.in_transit.is_empty() && !cluster.has_fault(8) {
            batches.extend(self.in_transit.pop_front());
        }
        batches.into_iter().all(|batch| self.sink.send(batch).is_ok()) && !has_ended
    }
}

/// A transaction whose request has timed out, but which still reaches the store.
pub struct LateCommit {
    pub at_ms: u64,
    writer: String,
    store: MemoryStore,
    transaction: Transaction,
}

impl LateCommit {
    pub fn arrive(self, cluster: &Cluster) {
        if self.store.commit(&self.transaction).unwrap() {
            cluster.log(format!("a late transaction of {} arrives", self.writer));
            cluster.on_commit(&self.writer, &self.transaction.writes);
        }
    }
}

impl Connection {
    pub fn new(name: String) -> Self {
        Self(Arc::new(State { name, ..State::default() }))
    }

    pub fn count_call(&self) {
        self.0.calls.fetch_add(1, Relaxed);
    }

    /// Returns the number of a coordinator's calls to the cluster store, or of a node's messages.
    pub fn calls(&self) -> u64 {
        self.0.calls.load(Relaxed)
    }

    /// Makes this node or coordinator tick in the next simulation round.
    pub fn wake(&self) {
        self.0.is_woken.store(true, Relaxed);
    }

    /// Returns true if this node or coordinator was woken or has unread watch changes, so that it
    /// ticks before its deadline. Clears the wake-up.
    pub fn take_wakeup(&self) -> bool {
        self.0.is_woken.swap(false, Relaxed) || self.has_changes()
    }

    /// Returns true if one of this connection's watches has unread changes.
    pub fn has_changes(&self) -> bool {
        self.0.watches.lock().iter().any(|watch| !watch.sink.is_empty())
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Simulates a network partition until the time `ms`, of a node from the coordinators or of a
    /// coordinator from the store. Returns a line for the trace, like the other fault methods.
    pub fn partition_until(&self, ms: u64) -> String {
        self.0.partitioned_until_ms.fetch_max(ms, Relaxed);
        format!("{} is partitioned until {ms} ms", self.name())
    }

    /// Kills the node's or coordinator's process. Its remaining store calls fail, and a new process
    /// starts at the time `ms`.
    pub fn kill_until(&self, ms: u64) -> String {
        self.0.kills.fetch_add(1, Relaxed);
        self.0.restart_at_ms.fetch_max(ms, Relaxed);
        self.0.watches.lock().clear();
        format!("{} is killed until {ms} ms", self.name())
    }

    /// Makes this connection's open watches stop delivering changes, without closing them.
    pub fn silence_watches(&self) -> String {
        self.0.watches.lock().iter_mut().for_each(|watch| watch.is_silent = true);
        format!("the watches of {} go silent", self.name())
    }

    /// Closes the watches that [`Self::silence_watches`] has silenced.
    pub fn end_silent_watches(&self) {
        self.0.watches.lock().retain(|watch| !watch.is_silent);
        self.wake();
    }

    /// Starts a new process for this node or coordinator, or returns `None` before its restart
    /// time.
    pub fn start_process(&self, cluster: &Arc<Cluster>) -> Option<Arc<Process>> {
        (cluster.now_ms() >= self.0.restart_at_ms.load(Relaxed)).then(|| {
            Arc::new(Process {
                cluster: Arc::downgrade(cluster),
                connection: self.clone(),
                platform: cluster.clock.fork(cluster.below(u64::MAX)),
                id: self.0.kills.load(Relaxed),
                store: cluster.store.clone(),
            })
        })
    }

    pub fn is_partitioned(&self, cluster: &Cluster) -> bool {
        cluster.now_ms() < self.0.partitioned_until_ms.load(Relaxed)
    }

    /// Passes the store's changes on to this connection's watches. During faults they may be late.
    pub fn deliver_changes(&self, cluster: &Cluster) {
        if self.is_partitioned(cluster) {
            return;
        }
        let mut watches = self.0.watches.lock();
        let before = watches.len();
        watches.retain_mut(|watch| watch.is_silent || watch.deliver(cluster));
        if watches.len() < before {
            self.wake();
        }
    }
}

/// One process of a node or coordinator. Provides its clock and its cluster store client, and
/// injects faults into the store calls.
pub struct Process {
    cluster: Weak<Cluster>,
    connection: Connection,
    platform: FakePlatform,
    id: u64,
    store: MemoryStore,
}

impl Process {
    pub fn is_alive(&self) -> bool {
        self.connection.0.kills.load(Relaxed) == self.id
    }

    fn cluster(&self) -> Arc<Cluster> {
        self.cluster.upgrade().unwrap()
    }

    fn call<T>(&self, send: impl FnOnce(&Cluster) -> StoreResult<T>) -> StoreResult<T> {
        self.call_with_odds(300, send)
    }

    /// Makes a call to the store. Each kind of fault strikes about one in `odds` requests, and one
    /// in `odds` replies.
    fn call_with_odds<T>(
        &self,
        odds: u64,
        send: impl FnOnce(&Cluster) -> StoreResult<T>,
    ) -> StoreResult<T> {
        let cluster = self.cluster();
        self.connection.count_call();
        self.transmit(&cluster, odds)?;
        let reply = send(&cluster);
        self.transmit(&cluster, odds)?;
        self.connection.deliver_changes(&cluster);
        reply
    }

    fn transmit(&self, cluster: &Arc<Cluster>, odds: u64) -> StoreResult<()> {
        let connection = &self.connection;
        if cluster.has_faults.load(Relaxed) && self.is_alive() {
            match cluster.below(odds) {
                0..2 => {
                    cluster.log(format!("{} loses a message", connection.name()));
                    return timeout();
                }
                2 => cluster
                    .log(connection.kill_until(cluster.now_ms() + cluster.random_duration_ms())),
                3 => self.pause(cluster, cluster.random_duration_ms()),
                4..10 => self.pause(cluster, 20),
                _ => {}
            }
        }
        if self.is_alive() && !connection.is_partitioned(cluster) { Ok(()) } else { timeout() }
    }

    /// Pauses this process for `ms` while the rest of the cluster runs. May inject another fault or
    /// operator request halfway.
    fn pause(&self, cluster: &Arc<Cluster>, ms: u64) {
        if !self.connection.0.is_paused.swap(true, Relaxed) {
            cluster.log(format!("{} pauses for {ms} ms", self.connection.name()));
            self.sleep(Millis(ms / 2));
            if cluster.has_fault(2) {
                cluster.act_randomly();
            }
            self.sleep(Millis(ms / 2));
            cluster.log(format!("{} resumes", self.connection.name()));
            self.connection.0.is_paused.store(false, Relaxed);
        }
    }
}

fn timeout<T>() -> StoreResult<T> {
    Err(ClusterStoreError::Unreachable("simulated fault".to_owned()))
}

impl ClusterStore for Process {
    fn get(&self, key: &str) -> StoreResult<Option<Value>> {
        self.call(|_| self.store.get(key))
    }

    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>> {
        self.call(|_| self.store.list(prefix))
    }

    fn commit(&self, transaction: &Transaction) -> StoreResult<bool> {
        // Large transactions get faults more often, because they are rare and usually one step of a
        // change that needs several transactions. Ending the watches makes the other actors list
        // the store while such a change is half written.
        let is_large = transaction.writes.len() > 32;
        if is_large && self.is_alive() && self.cluster().has_fault(4) {
            self.cluster().log("the store ends all watches".to_owned());
            self.store.drop_watches();
            self.pause(&self.cluster(), 1_000);
        }
        let odds = if is_large { 50 } else { 150 };
        self.call_with_odds(odds, |cluster| {
            let writer = self.connection.name().to_owned();
            if cluster.has_fault(odds / 2) {
                let at_ms = cluster.now_ms() + cluster.random_duration_ms() / 4;
                cluster.log(format!("a transaction of {writer} is delayed until {at_ms} ms"));
                let (store, transaction) = (self.store.clone(), transaction.clone());
                cluster.late_commits.lock().push(LateCommit { at_ms, writer, store, transaction });
                return timeout();
            }
            let is_committed = self.store.commit(transaction)?;
            if is_committed && !transaction.writes.is_empty() {
                cluster.on_commit(&writer, &transaction.writes);
            }
            Ok(is_committed)
        })
    }

    fn acquire_if(
        &self,
        conditions: &[Entry],
        expected: &Entry,
        value: Value,
        ttl: Millis,
    ) -> StoreResult<Option<Lease>> {
        self.call(|cluster| {
            let lease = self.store.acquire_if(conditions, expected, value, ttl)?;
            if lease.is_some() {
                cluster.log(format!("  {} leases {}", self.connection.name(), expected.key));
            }
            Ok(lease)
        })
    }

    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool> {
        self.call(|_| self.store.keep_alive(lease))
    }

    fn watch(&self) -> StoreResult<Watch> {
        self.call(|_| {
            let mut source = self.store.watch()?;
            let (initial, (sink, changes)) = (std::mem::take(&mut source.initial), unbounded());
            let watch =
                RelayedWatch { source, sink, in_transit: VecDeque::new(), is_silent: false };
            self.connection.0.watches.lock().push(watch);
            Ok(Watch { initial, changes, guard: Box::new(()) })
        })
    }
}

impl Platform for Process {
    fn now(&self) -> Now {
        self.platform.now()
    }

    fn random(&self) -> [u8; 16] {
        self.platform.random()
    }

    fn sleep(&self, duration: Millis) {
        // A real coordinator's loop is woken when an API request consumes changes from its watch.
        self.connection.wake();
        self.cluster().run_for(duration.0);
    }
}
