//! Holds the latest status for the API and other readers. The monitor thread updates it item by
//! item, so readers never wait for reconciliation.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use parking_lot::{Condvar, Mutex, RwLock};

use super::monitor::heartbeat::Heartbeat;
use crate::api::backend::counters::Counters;
use crate::domain::ids::{EngineKind, TaskId, Uid};
use crate::domain::protocol::effect::Effect;
use crate::domain::record::journal_entry::{Entry, Seq};
use crate::domain::status::node::NodeStatus;
use crate::domain::status::task::Task;
use crate::domain::status::transition::Transition;
use crate::domain::status::workload::WorkloadStatus;
use crate::domain::time::BootInstant;
use crate::limits;
use crate::os::clock;
use crate::store::events::NumberedTransition;

/// A thread-safe cache of the agent's latest published state: workloads, node status, tasks,
/// journal entries and state transitions.
#[derive(Debug)]
pub struct StatusCache {
    workloads: RwLock<BTreeMap<Uid, Arc<WorkloadStatus>>>,
    status: RwLock<Arc<NodeStatus>>,
    tasks: RwLock<BTreeMap<TaskId, Arc<Task>>>,
    /// The journal entries, each with the time at which it was first published.
    entries: RwLock<BTreeMap<Seq, (Arc<Entry>, BootInstant)>>,
    counters: Mutex<Counters>,
    revision: AtomicU64,
    transitions: Mutex<TransitionBuffer>,
    transition_added: Condvar,
    /// Notifies the store writer of new state transitions. The writer needs a channel instead of
    /// the condition variable because it also waits for other inputs.
    transition_signal: (Sender<()>, Receiver<()>),
    /// Shows whether the monitor thread still keeps this cache up to date.
    pub heartbeat: Heartbeat,
    /// Set when the agent shuts down, so that streaming responses end and blocking reads return.
    pub stopping: AtomicBool,
    /// Set when the engine's event stream is being closed deliberately in order to reopen it.
    reopen_requested: AtomicBool,
    /// Set when the engine's ID must be queried before the next container list call.
    identity_requested: AtomicBool,
}

#[derive(Debug)]
struct TransitionBuffer {
    last: u64,
    items: VecDeque<NumberedTransition>,
}

impl StatusCache {
    /// Creates an empty cache at the store's `revision`. `kept` holds the state transitions
    /// recovered from the store, and new transitions are numbered after `last`.
    pub fn new(revision: u64, (kept, last): (Vec<NumberedTransition>, u64)) -> Self {
        Self {
            workloads: RwLock::default(),
            status: RwLock::default(),
            tasks: RwLock::default(),
            entries: RwLock::default(),
            revision: AtomicU64::new(revision),
            counters: Mutex::default(),
            transitions: Mutex::new(TransitionBuffer { last, items: kept.into() }),
            transition_signal: bounded(1),
            transition_added: Condvar::new(),
            heartbeat: Heartbeat::default(),
            stopping: AtomicBool::new(false),
            reopen_requested: AtomicBool::new(false),
            identity_requested: AtomicBool::new(false),
        }
    }

    // --- updates by the monitor thread ---

    /// Applies `effect` if it publishes status. Returns any other effect unchanged.
    pub fn apply_effect(&self, effect: Effect) -> Option<Effect> {
        match effect {
            Effect::Publish(uid, view) => self.set_workload(uid, view),
            Effect::PublishStatus(status) => self.set_status(status),
            Effect::PublishTask(task) => self.set_task(task),
            Effect::DropTask(id) => self.remove_task(id),
            Effect::PublishEntry(seq, entry) => self.set_journal_entry(seq, entry),
            Effect::Transition(transition) => self.add_transition(transition),
            other => return Some(other),
        }
        None
    }

    /// Publishes a workload's status, or removes the workload from the cache if the status is
    /// `None`.
    pub fn set_workload(&self, uid: Uid, status: Option<Arc<WorkloadStatus>>) {
        let Some(status) = status else { return drop(self.workloads.write().remove(&uid)) };
        let generation = status.generation;
        let before = self.workloads.write().insert(uid, status);
        if before.is_none_or(|before| before.generation != generation) {
            self.counters.lock().deploys += 1;
        }
    }

    /// Resets the deploy counter, so that workloads loaded from the store at startup do not count
    /// as deploys.
    pub fn reset_deploy_count(&self) {
        self.counters.lock().deploys = 0;
    }

    /// Applies `change` to the metrics counters.
    pub fn update_counters(&self, change: impl FnOnce(&mut Counters)) {
        change(&mut self.counters.lock());
    }

    /// Publishes the node status.
    pub fn set_status(&self, status: Arc<NodeStatus>) {
        *self.status.write() = status;
    }

    /// Returns the kind of engine that responded last, or `None` if none ever has and the
    /// configuration names none.
    pub fn engine_kind(&self) -> Option<EngineKind> {
        self.status.read().engine_kind
    }

    pub fn set_task(&self, task: Arc<Task>) {
        self.tasks.write().insert(task.id, task);
    }

    pub fn remove_task(&self, id: TaskId) {
        self.tasks.write().remove(&id);
    }

    /// Publishes the store's revision number. The revision is set before the change is published,
    /// which happens before the API responds. A read after the response therefore sees at least
    /// this revision.
    pub fn set_revision(&self, revision: u64) {
        self.revision.store(revision, Ordering::Release);
    }

    /// Publishes a journal entry, or removes it from the cache if `entry` is `None` because it was
    /// resolved.
    pub fn set_journal_entry(&self, seq: Seq, entry: Option<Arc<Entry>>) {
        let mut entries = self.entries.write();
        let before = entries.remove(&seq);
        match entry {
            Some(entry) => {
                let since =
                    before.map_or_else(|| BootInstant(clock::boot_ms()), |(_, since)| since);
                entries.insert(seq, (entry, since));
            }
            None if before.is_some_and(|(entry, _)| entry.attempts > 0) => {
                self.counters.lock().replayed += 1
            }
            None => {}
        }
    }

    /// Appends a workload state transition and wakes the readers that are waiting for one.
    pub fn add_transition(&self, transition: Transition) {
        let mut ring = self.transitions.lock();
        ring.last += 1;
        let number = ring.last;
        ring.items.push_back((number, Arc::new(transition)));
        if ring.items.len() > limits::TRANSITIONS_KEPT {
            ring.items.pop_front();
        }
        drop(ring);
        self.transition_added.notify_all();
        let _ = self.transition_signal.0.try_send(());
    }

    /// Records that the engine's event stream is about to be closed deliberately in order to reopen
    /// it.
    pub fn request_stream_reopen(&self) {
        self.reopen_requested.store(true, Ordering::Release);
    }

    /// Returns true if the event stream was closed deliberately, and clears that flag.
    pub fn take_reopen_request(&self) -> bool {
        self.reopen_requested.swap(false, Ordering::AcqRel)
    }

    /// Requests that the engine's ID be queried before the next container list call.
    pub fn request_identity(&self) {
        self.identity_requested.store(true, Ordering::Release);
    }

    /// Returns true if the engine's ID should be queried, and clears that flag.
    pub fn take_identity_request(&self) -> bool {
        self.identity_requested.swap(false, Ordering::AcqRel)
    }

    /// Wakes the readers that are waiting for a state transition, so that they notice the agent is
    /// shutting down.
    pub fn wake_readers(&self) {
        // Hold the lock, so that no reader is between checking the shutdown flag and starting to
        // wait.
        let _ring = self.transitions.lock();
        self.transition_added.notify_all();
    }

    // --- reads ---

    /// Returns the status of all workloads, sorted by key.
    pub fn workloads(&self) -> Vec<Arc<WorkloadStatus>> {
        let mut statuses: Vec<Arc<WorkloadStatus>> =
            self.workloads.read().values().cloned().collect();
        statuses.sort_by(|a, b| a.manifest.key.cmp(&b.manifest.key));
        statuses
    }

    pub fn workload(&self, uid: &Uid) -> Option<Arc<WorkloadStatus>> {
        self.workloads.read().get(uid).cloned()
    }

    /// Returns a snapshot of the metrics counters.
    pub fn counters(&self) -> Counters {
        let oldest_entry = self.entries.read().values().map(|(_, since)| *since).min();
        Counters { oldest_entry, ..self.counters.lock().clone() }
    }

    /// Returns the highest sequence number that may have been assigned to a state transition.
    pub fn last_transition(&self) -> u64 {
        self.transitions.lock().last
    }

    /// Returns a channel that becomes ready when a state transition has been added since it was
    /// last read. Supports only one reader.
    pub fn transition_receiver(&self) -> &Receiver<()> {
        &self.transition_signal.1
    }

    /// Returns the node status.
    pub fn status(&self) -> Arc<NodeStatus> {
        self.status.read().clone()
    }

    pub fn task(&self, id: TaskId) -> Option<Arc<Task>> {
        self.tasks.read().get(&id).cloned()
    }

    /// Returns the journal entries in sequence order.
    pub fn entries(&self) -> Vec<Arc<Entry>> {
        self.entries.read().values().map(|(entry, _)| entry.clone()).collect()
    }

    /// Returns the store revision, which counts the committed changes to the desired state.
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    /// Returns true once the agent has begun to shut down.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Returns the state transitions numbered after `since`. If there are none yet, waits up to
    /// `wait` for the first.
    pub fn transitions(&self, since: u64, wait: Duration) -> Vec<NumberedTransition> {
        let mut ring = self.transitions.lock();
        // Compare with the newest stored transition instead of `last`, which is ahead of the stored
        // transitions after a crash.
        let is_caught_up = ring.items.back().is_none_or(|(number, _)| *number <= since);
        if is_caught_up && !wait.is_zero() && !self.is_stopping() {
            let _ = self.transition_added.wait_for(&mut ring, wait);
        }
        let first = ring.items.partition_point(|(number, _)| *number <= since);
        ring.items.range(first..).cloned().collect()
    }
}
