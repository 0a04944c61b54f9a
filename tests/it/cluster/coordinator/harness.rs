//! Runs coordinators on any cluster store, and checks the contents of that store.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bargee::cluster::Platform;
use bargee::cluster::coordinator::{Coordinator, CoordinatorLoop};
use bargee::cluster::store::{ClusterStore, Lease, StoreResult, Watch};
use bargee::domain::cluster::assignment::{Allocation, Head, Instance, digest};
use bargee::domain::cluster::coordination::ApplyHead;
use bargee::domain::cluster::desired::{ClusterDocuments, ClusterWorkload, OneOff, Placement};
use bargee::domain::cluster::keys::{Key, ObjectKey, assignments_prefix};
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::cluster::transaction::{Entry, Transaction, Value};
use bargee::domain::coordinator::admission::{ClusterApply, ClusterRequest, RunRequest};
use bargee::domain::ids::{NodeName, Token, Uid, WorkloadKey};
use bargee::domain::report::{Heartbeat, NodeReport};
use bargee::domain::time::{BootInstant, Millis};
use bargee::manifest;
use bargee::testkit::cluster::{FakePlatform, HookedStore, MemoryStore};
use crossbeam_channel::{Receiver, Sender, unbounded};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

/// A cluster store, and the clock, lease TTLs and intervals that its coordinators use.
#[derive(Clone)]
pub struct Cluster {
    pub store: Arc<dyn ClusterStore>,
    pub platform: Arc<dyn Platform>,
    pub timing: ClusterTiming,
    /// The longest sleep between two ticks of the coordinators.
    pub step: Millis,
}

/// One coordinator process.
#[derive(Clone)]
pub struct Member {
    pub handle: Coordinator,
    /// The coordinator's connection to the store.
    pub store: HookedStore,
    pub watches: HeldWatches,
    role: Arc<Mutex<Option<CoordinatorLoop>>>,
}

impl Member {
    pub fn tick(&self) -> BootInstant {
        self.role.lock().as_mut().unwrap().tick()
    }

    pub fn shutdown(&self) {
        self.role.lock().take().unwrap().shutdown();
    }

    pub fn is_leader(&self) -> bool {
        self.handle.status().is_leader
    }
}

impl Cluster {
    /// Returns a cluster on an empty in-memory store, with a fake clock and the production lease
    /// TTLs and intervals.
    pub fn in_memory() -> (Self, MemoryStore) {
        let platform = FakePlatform::new(1);
        let memory = MemoryStore::new(&platform);
        let (store, platform) = (Arc::new(memory.clone()), Arc::new(platform));
        (Self { store, platform, timing: ClusterTiming::DEFAULT, step: Millis(1_000) }, memory)
    }

    /// Creates a coordinator whose loop has not run yet, so it is not connected to the store.
    pub fn member(&self, address: &str) -> Member {
        let (hold_next, held) = Default::default();
        let watches = HeldWatches { inner: Arc::clone(&self.store), hold_next, held };
        let store = HookedStore::new(watches.clone());
        let (connection, platform) = (Arc::new(store.clone()), Arc::clone(&self.platform));
        let role = CoordinatorLoop::new(connection, platform, address.to_owned(), self.timing);
        Member { handle: role.handle(), store, watches, role: Arc::new(Mutex::new(Some(role))) }
    }

    /// Starts a coordinator, and runs it until it serves requests.
    pub fn start(&self, address: &str) -> Member {
        let member = self.member(address);
        self.run_until(&[&member], || member.handle.status().not_serving.is_none());
        member
    }

    /// Like [`Self::member`], for a coordinator that keeps its copy of the CA in `directory`.
    pub fn member_with_cache(&self, address: &str, directory: &Path) -> Member {
        let member = self.member(address);
        let role = member.role.lock().take().unwrap();
        *member.role.lock() = Some(role.with_trust_cache(directory.to_owned()));
        member
    }

    /// Like [`Self::start`], for a coordinator that keeps its copy of the CA in `directory`.
    pub fn start_with_cache(&self, address: &str, directory: &Path) -> Member {
        let member = self.member_with_cache(address, directory);
        self.run_until(&[&member], || member.handle.status().not_serving.is_none());
        member
    }

    pub fn now(&self) -> BootInstant {
        self.platform.now().instant
    }

    /// Ticks the coordinators in `members` until none has work due and `is_done` returns true.
    /// Panics after 45 seconds on the cluster's clock.
    #[track_caller]
    pub fn run_until(&self, members: &[&Member], is_done: impl FnMut() -> bool) {
        assert!(self.run(members, Millis::seconds(45), is_done), "timed out");
    }

    pub fn run_for(&self, members: &[&Member], duration: Millis) {
        self.run(members, duration, || false);
    }

    /// Ticks `members` until the store [is settled](Self::is_settled).
    #[track_caller]
    pub fn settle(&self, members: &[&Member]) {
        self.run_until(members, || self.is_settled());
    }

    fn run(&self, members: &[&Member], limit: Millis, mut is_done: impl FnMut() -> bool) -> bool {
        let limit = self.now() + limit;
        while self.now() < limit {
            let next = members.iter().map(|member| member.tick()).min().unwrap();
            if next > self.now() && is_done() {
                return true;
            }
            self.platform.sleep(next.min(limit).since(self.now()).clamp(Millis(1), self.step));
        }
        false
    }

    pub fn json<T: DeserializeOwned>(&self, key: &Key) -> Option<T> {
        let value = self.store.get(&key.to_string()).unwrap()?;
        Some(serde_json::from_slice(&value).unwrap())
    }

    fn all<T: DeserializeOwned>(&self, prefix: &str) -> Vec<(Key, T)> {
        let decode = |entry: Entry| {
            let value = serde_json::from_slice(&entry.value?).ok()?;
            Some((Key::parse(&entry.key)?, value))
        };
        self.store.list(prefix).unwrap().into_iter().filter_map(decode).collect()
    }

    /// Returns the workloads stored under `workloads/`, without those that a large apply has only
    /// written to `staged/`.
    pub fn workloads(&self) -> BTreeMap<WorkloadKey, ClusterWorkload> {
        let named = self.all("workloads/").into_iter().map(|(key, workload)| match key {
            Key::Object(ObjectKey::Workload(key)) => (key, workload),
            other => panic!("{other} is not a workload"),
        });
        named.collect()
    }

    /// Returns true if the coordinators have no work left: no journal entry or other temporary key
    /// remains, each workload has exactly one assignment, of its current generation, and each
    /// node's allocated resources and `head` digest match its assignments.
    pub fn is_settled(&self) -> bool {
        let transient = ["wal/", "wal-replay/", "staged/", "processing/", "repair/"];
        if transient.iter().any(|prefix| !self.store.list(prefix).unwrap().is_empty())
            || self.json(&Key::ApplyHead).is_some_and(|head: ApplyHead| head.staged)
        {
            return false;
        }
        let mut assigned = Vec::new();
        let mut nodes: BTreeMap<NodeName, Allocation> = BTreeMap::new();
        for (key, instance) in self.all::<Instance>("assign/") {
            let (Key::Instance(node, _), Instance::Assignment(one)) = (key, instance) else {
                return false;
            };
            nodes.entry(node).or_default().memory_bytes += one.allocation.memory_bytes;
            assigned.push((one.workload.clone(), one.generation, one.one_off));
        }
        assigned.sort_by(|a, b| a.0.cmp(&b.0));
        let wanted = self.workloads().into_iter();
        wanted.map(|(key, one)| (key, one.generation, one.one_off)).eq(assigned)
            && nodes.into_iter().all(|(node, sum)| {
                self.has_valid_head(&node) && self.json(&Key::Allocation(node)) == Some(sum)
            })
    }

    fn has_valid_head(&self, node: &NodeName) -> bool {
        let (key, entries) = (Key::Head(node.clone()), self.store.list(&assignments_prefix(node)));
        let entries = entries.unwrap();
        let others = entries.iter().filter(|entry| entry.key != key.to_string());
        let actual = digest(others.map(|entry| (&entry.key, entry.value.as_ref().unwrap())));
        self.json(&key).is_some_and(|head: Head| head.digest == actual)
    }

    /// Writes the report and the heartbeat of a node. The heartbeat expires after its TTL.
    pub fn connect(&self, name: &str, applied_change: Option<Token>) {
        let report =
            NodeReport { cpus: 4, memory_bytes: 1 << 30, applied_change, ..Default::default() };
        let writes = vec![Entry::json(&Key::NodeReport(node(name)), &report)];
        assert!(self.store.commit(&Transaction { expected: Vec::new(), writes }).unwrap());
        let (key, token) = (Key::Heartbeat(node(name)), self.platform.token());
        let heartbeat = Heartbeat { boot_id: "boot".to_owned(), token, ..Default::default() };
        let value = Entry::json(&key, &heartbeat).value.unwrap();
        self.store
            .acquire(&Entry::absent(&key), value, self.timing.min_heartbeat_ttl)
            .unwrap()
            .unwrap();
    }
}

/// The receiver of a held watch's changes from the store, and the sender that passes them on to the
/// coordinator.
type HeldWatch = (Receiver<Vec<Entry>>, Sender<Vec<Entry>>);

/// A cluster store wrapper that can hold back a watch's changes until the test delivers them.
#[derive(Clone)]
pub struct HeldWatches {
    inner: Arc<dyn ClusterStore>,
    hold_next: Arc<AtomicBool>,
    held: Arc<Mutex<Option<HeldWatch>>>,
}

impl HeldWatches {
    /// Holds back the changes of the next watch that is opened, but not those of later ones.
    pub fn hold_next(&self) {
        self.hold_next.store(true, Ordering::Relaxed);
    }

    /// Delivers the held watch's oldest batch of key changes. Returns false if there is none.
    pub fn deliver_one(&self) -> bool {
        let (from, to) = self.held.lock().clone().unwrap();
        from.try_recv().is_ok_and(|batch| to.send(batch).is_ok())
    }
}

impl ClusterStore for HeldWatches {
    fn get(&self, key: &str) -> StoreResult<Option<Value>> {
        self.inner.get(key)
    }

    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>> {
        self.inner.list(prefix)
    }

    fn commit(&self, transaction: &Transaction) -> StoreResult<bool> {
        self.inner.commit(transaction)
    }

    fn acquire_if(
        &self,
        conditions: &[Entry],
        expected: &Entry,
        value: Value,
        ttl: Millis,
    ) -> StoreResult<Option<Lease>> {
        self.inner.acquire_if(conditions, expected, value, ttl)
    }

    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool> {
        self.inner.keep_alive(lease)
    }

    fn watch(&self) -> StoreResult<Watch> {
        let mut watch = self.inner.watch()?;
        if self.hold_next.swap(false, Ordering::Relaxed) {
            let (sender, receiver) = unbounded();
            *self.held.lock() = Some((std::mem::replace(&mut watch.changes, receiver), sender));
        }
        Ok(watch)
    }
}

pub fn node(name: &str) -> NodeName {
    NodeName::parse(name).unwrap()
}

pub fn key(name: &str) -> WorkloadKey {
    WorkloadKey::parse(&format!("shop/{name}")).unwrap()
}

/// Returns the manifest of `shop/{name}`. `spec` has further fields in YAML's flow style.
pub fn workload(name: &str, spec: &str) -> String {
    let metadata = format!("metadata: {{application: shop, name: {name}}}");
    format!("apiVersion: bargee/v1\nkind: Workload\n{metadata}\nspec: {{image: app, {spec}}}\n")
}

/// Returns a workload manifest `shop/wN` for each N in `numbers`, spread over three nodes.
pub fn fleet(numbers: std::ops::Range<usize>, reserved_mib: u64) -> Vec<String> {
    let resources = format!("resources: {{memoryReservation: {reserved_mib}Mi}}");
    let spec = |number: usize| format!("{resources}, placement: {{node: n{}}}", number % 3);
    numbers.map(|number| workload(&format!("w{number}"), &spec(number))).collect()
}

pub fn documents(manifests: &[String]) -> ClusterDocuments {
    manifest::parse_for_cluster(&[("test.yaml".to_owned(), manifests.join("---\n"))], None).unwrap()
}

pub fn apply(manifests: &[String]) -> ClusterRequest {
    ClusterRequest::Apply(ClusterApply { documents: documents(manifests), ..Default::default() })
}

/// Returns the request to run `shop/job` on node `n0`.
pub fn run_job(uid: &str) -> ClusterRequest {
    let manifest =
        documents(&[workload("job", "restart: {policy: never}")]).workloads.remove(0).manifest;
    let (placement, one_off) = (Placement::Node(node("n0")), OneOff::default());
    ClusterRequest::Run(Box::new(RunRequest { manifest, placement, uid: Uid::new(uid), one_off }))
}

/// Returns the first segments of the keys that a transaction writes, such as `assign`.
pub fn written_kinds(transaction: &Transaction) -> BTreeSet<&str> {
    transaction.writes.iter().filter_map(|entry| entry.key.split('/').next()).collect()
}
