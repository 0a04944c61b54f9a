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
use crate::domain::ids::{TaskId, Uid};
use crate::domain::protocol::Effect;
use crate::domain::record::{Entry, Seq};
use crate::domain::status::{NodeStatus, Task, Transition, WorkloadStatus};
use crate::domain::time::BootInstant;
use crate::limits;
use crate::store::events::NumberedTransition;

/// A thread-safe cache of the agent's latest published state: workloads, node status, tasks,
/// journal entries and state transitions.
#[derive(Debug)]
pub struct StatusCache {
    published: RwLock<Published>,
    counters: Mutex<Counters>,
    revision: AtomicU64,
    transitions: Mutex<TransitionBuffer>,
    transition_added: Condvar,
    /// Notifies the store writer of new state transitions. The writer needs a channel instead of
    /// the condition variable because it also waits for other inputs.
    transition_signal: (Sender<()>, Receiver<()>),
    /// The channels that are notified of a new workload status, node status or state transition.
    subscribers: Mutex<Vec<Sender<()>>>,
    /// Shows whether the monitor thread is still responsive and keeps the status cache up to date.
    pub heartbeat: Heartbeat,
    stopping: AtomicBool,
}

#[derive(Debug, Default)]
struct Published {
    workloads: BTreeMap<Uid, Arc<WorkloadStatus>>,
    status: Arc<NodeStatus>,
    tasks: BTreeMap<TaskId, Arc<Task>>,
    /// The entries of the journal of unfinished container operations, each with the time at which
    /// it was first published.
    entries: BTreeMap<Seq, (Arc<Entry>, BootInstant)>,
}

#[derive(Debug)]
struct TransitionBuffer {
    last: u64,
    items: VecDeque<NumberedTransition>,
}

impl StatusCache {
    /// Creates a status cache that holds only the workload state transitions recovered from the
    /// store. New transitions are numbered after `last`.
    pub fn new(transitions: Vec<NumberedTransition>, last: u64) -> Self {
        Self {
            published: RwLock::default(),
            counters: Mutex::default(),
            revision: AtomicU64::default(),
            transitions: Mutex::new(TransitionBuffer { last, items: transitions.into() }),
            transition_added: Condvar::new(),
            transition_signal: bounded(1),
            subscribers: Mutex::default(),
            heartbeat: Heartbeat::default(),
            stopping: AtomicBool::default(),
        }
    }

    /// Applies the reconciler's `effect` to the status cache if it is a status update. Returns any
    /// other effect unchanged.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn apply_effect(&self, effect: Effect) -> Option<Effect> {
        let is_status = matches!(
            effect,
            Effect::Publish(..) | Effect::PublishStatus(_) | Effect::Transition(_)
        );
        match effect {
            Effect::Publish(uid, Some(status)) => self.set_workload(uid, status),
            Effect::Publish(uid, None) => drop(self.published.write().workloads.remove(&uid)),
            Effect::PublishStatus(status) => self.published.write().status = status,
            Effect::PublishTask(task) => drop(self.published.write().tasks.insert(task.id, task)),
            Effect::DropTask(id) => drop(self.published.write().tasks.remove(&id)),
            Effect::PublishEntry(seq, Some(entry)) => self.set_entry(seq, entry),
            Effect::PublishEntry(seq, None) => self.remove_entry(seq),
            Effect::Transition(transition) => self.add_transition(transition),
            Effect::Persist(_)
            | Effect::Run(_)
            | Effect::Release(_)
            | Effect::Pull(..)
            | Effect::CancelPull(_)
            | Effect::PollTag(_)
            | Effect::RemoveUnusedImage(_)
            | Effect::List(_)
            | Effect::Probe(..)
            | Effect::Identify
            | Effect::ReopenStream
            | Effect::RecoverEngine(_)
            | Effect::UseRegistries(_)
            | Effect::Catalog(_)
            | Effect::Respond(..)
            | Effect::Log(..)
            | Effect::RunHooks(_)
            | Effect::CancelHooks(_)
            | Effect::Drained(_) => return Some(effect),
        }
        if is_status {
            self.notify_subscribers();
        }
        None
    }

    fn notify_subscribers(&self) {
        let is_gone = |to: &Sender<()>| to.try_send(()).is_err_and(|e| e.is_disconnected());
        self.subscribers.lock().retain(|subscriber| !is_gone(subscriber));
    }

    fn set_workload(&self, uid: Uid, status: Arc<WorkloadStatus>) {
        let generation = status.generation;
        let before = self.published.write().workloads.insert(uid, status);
        if before.is_none_or(|before| before.generation != generation) {
            self.counters.lock().deploys += 1;
        }
    }

    fn set_entry(&self, seq: Seq, entry: Arc<Entry>) {
        let entries = &mut self.published.write().entries;
        let since = entries.get(&seq).map_or_else(|| super::now().instant, |(_, since)| *since);
        entries.insert(seq, (entry, since));
    }

    fn remove_entry(&self, seq: Seq) {
        let removed = self.published.write().entries.remove(&seq);
        if removed.is_some_and(|(entry, _)| entry.attempts > 0) {
            self.counters.lock().replayed += 1;
        }
    }

    /// Appends a workload state transition and wakes the readers that are waiting for one.
    fn add_transition(&self, transition: Transition) {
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

    /// Applies `change` to the metrics counters.
    pub fn update_counters(&self, change: impl FnOnce(&mut Counters)) {
        change(&mut self.counters.lock());
    }

    /// Publishes the store's revision, which is the number of committed changes to the desired
    /// state. The agent sets the revision before it responds to the API request that made the
    /// change, so the client's next read sees at least this revision.
    pub fn set_revision(&self, revision: u64) {
        self.revision.store(revision, Ordering::Release);
    }

    /// Marks the agent as stopping, so that streaming responses end and blocking reads return.
    pub fn begin_shutdown(&self) {
        // Set the shutdown flag while the buffer of state transitions is locked. Otherwise a reader
        // could check the flag, miss the wake-up, and then start to wait.
        let _ring = self.transitions.lock();
        self.stopping.store(true, Ordering::Release);
        self.transition_added.notify_all();
    }

    /// Returns the status of all workloads, sorted by key.
    pub fn workloads(&self) -> Vec<Arc<WorkloadStatus>> {
        let mut statuses: Vec<_> = self.published.read().workloads.values().cloned().collect();
        statuses.sort_by(|a, b| a.manifest.key.cmp(&b.manifest.key));
        statuses
    }

    pub fn workload(&self, uid: &Uid) -> Option<Arc<WorkloadStatus>> {
        self.published.read().workloads.get(uid).cloned()
    }

    /// Returns a snapshot of the metrics counters.
    pub fn counters(&self) -> Counters {
        let oldest_entry = self.published.read().entries.values().map(|(_, since)| *since).min();
        Counters { oldest_entry, ..self.counters.lock().clone() }
    }

    /// Returns an upper bound on the sequence numbers given to workload state transitions so far.
    pub fn last_transition(&self) -> u64 {
        self.transitions.lock().last
    }

    /// Returns a channel that becomes ready when a state transition has been added since it was
    /// last read. Supports only one reader.
    pub fn transition_receiver(&self) -> &Receiver<()> {
        &self.transition_signal.1
    }

    /// Returns a new channel that becomes ready when the status of the node or of a workload has
    /// changed, or a state transition has been added, since the channel was last read. The channel
    /// may also become ready without a change. Drop the channel to unsubscribe.
    pub fn subscribe(&self) -> Receiver<()> {
        // Only a send detects a dropped channel. Without one, closed API streams would accumulate.
        self.notify_subscribers();
        let (sender, changes) = bounded(1);
        self.subscribers.lock().push(sender);
        changes
    }

    /// Returns the node status.
    pub fn status(&self) -> Arc<NodeStatus> {
        self.published.read().status.clone()
    }

    pub fn task(&self, id: TaskId) -> Option<Arc<Task>> {
        self.published.read().tasks.get(&id).cloned()
    }

    /// Returns the entries of the journal of unfinished container operations, in sequence order.
    pub fn entries(&self) -> Vec<Arc<Entry>> {
        self.published.read().entries.values().map(|(entry, _)| entry.clone()).collect()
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
        // To see whether the reader has every workload state transition, compare `since` with the
        // number of the newest buffered transition. The `last` counter cannot be used, because it
        // skips ahead after a crash.
        let is_caught_up = ring.items.back().is_none_or(|(number, _)| *number <= since);
        if is_caught_up && !wait.is_zero() && !self.is_stopping() {
            let _ = self.transition_added.wait_for(&mut ring, wait);
        }
        let first = ring.items.partition_point(|(number, _)| *number <= since);
        ring.items.range(first..).cloned().collect()
    }
}
