//! What readers see: replaced piece by piece by the monitor, shared with everybody, never waiting
//! for the monitor's work.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use parking_lot::{Condvar, Mutex, RwLock};

use crate::api::metrics::Counters;
use crate::domain::effect::Effect;
use crate::domain::intent::{Entry, Seq};
use crate::domain::names::{EngineKind, Uid};
use crate::domain::time::BootInstant;
use crate::domain::view::{NodeStatus, Task, TaskId, Transition, WorkloadStatus};
use crate::limits;
use crate::os::clock;
use crate::store::events::NumberedTransition;

/// The published state of the agent.
#[derive(Debug)]
pub struct StatusCache {
    workloads: RwLock<BTreeMap<Uid, Arc<WorkloadStatus>>>,
    status: RwLock<Arc<NodeStatus>>,
    tasks: RwLock<BTreeMap<TaskId, Arc<Task>>>,
    /// Each with the time at which it was first shown.
    entries: RwLock<BTreeMap<Seq, (Arc<Entry>, BootInstant)>>,
    counters: Mutex<Counters>,
    revision: AtomicU64,
    transitions: Mutex<TransitionBuffer>,
    transition_added: Condvar,
    /// The same for the store, which waits for more than that.
    transition_signal: (Sender<()>, Receiver<()>),
    /// Streams end and waits return.
    pub stopping: AtomicBool,
    /// The event stream is closed on purpose, to be opened again.
    reopen_requested: AtomicBool,
    /// The engine is to say what it calls itself ahead of the next listing.
    identity_requested: AtomicBool,
}

#[derive(Debug)]
struct TransitionBuffer {
    last: u64,
    items: VecDeque<NumberedTransition>,
}

impl StatusCache {
    /// Nothing yet, at the revision that the store reached, but the transitions that it kept and
    /// the number after which they go on.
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
            stopping: AtomicBool::new(false),
            reopen_requested: AtomicBool::new(false),
            identity_requested: AtomicBool::new(false),
        }
    }

    // --- the monitor's side --------------------------------------------------------------------

    /// Carries out an effect that is about what is shown; hands any other back.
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

    /// Shows a workload, or that it is gone.
    pub fn set_workload(&self, uid: Uid, status: Option<Arc<WorkloadStatus>>) {
        let Some(status) = status else { return drop(self.workloads.write().remove(&uid)) };
        let generation = status.generation;
        let before = self.workloads.write().insert(uid, status);
        if before.is_none_or(|before| before.generation != generation) {
            self.counters.lock().deploys += 1;
        }
    }

    /// What was shown so far is what the store had, and no deploy.
    pub fn reset_deploy_count(&self) {
        self.counters.lock().deploys = 0;
    }

    /// Counts something.
    pub fn update_counters(&self, change: impl FnOnce(&mut Counters)) {
        change(&mut self.counters.lock());
    }

    /// Shows the agent's status.
    pub fn set_status(&self, status: Arc<NodeStatus>) {
        *self.status.write() = status;
    }

    /// The kind of engine that answered last; `None`: none ever did, and the config names none.
    pub fn engine_kind(&self) -> Option<EngineKind> {
        self.status.read().engine_kind
    }

    /// Shows a task.
    pub fn set_task(&self, task: Arc<Task>) {
        self.tasks.write().insert(task.id, task);
    }

    /// Forgets a task.
    pub fn remove_task(&self, id: TaskId) {
        self.tasks.write().remove(&id);
    }

    /// What the store counts. It comes before what was declared is shown, and that before the
    /// answer, so a read after the answer is of this revision at least.
    pub fn set_revision(&self, revision: u64) {
        self.revision.store(revision, Ordering::Release);
    }

    /// Shows a journal entry, or that it is settled.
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

    /// Adds a transition and wakes who waits for one.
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

    /// The event stream is about to be closed on purpose.
    pub fn request_stream_reopen(&self) {
        self.reopen_requested.store(true, Ordering::Release);
    }

    /// Whether the stream that just ended was closed on purpose; said once.
    pub fn take_reopen_request(&self) -> bool {
        self.reopen_requested.swap(false, Ordering::AcqRel)
    }

    /// The engine is to say what it calls itself ahead of the next listing.
    pub fn request_identity(&self) {
        self.identity_requested.store(true, Ordering::Release);
    }

    /// Whether the engine is to say what it calls itself; said once.
    pub fn take_identity_request(&self) -> bool {
        self.identity_requested.swap(false, Ordering::AcqRel)
    }

    /// Wakes who waits, so that it sees that the agent stops.
    pub fn wake_readers(&self) {
        // Under the lock, so that nobody is between its check and its wait.
        let _ring = self.transitions.lock();
        self.transition_added.notify_all();
    }

    // --- the readers' side ---------------------------------------------------------------------

    /// All workloads, by key.
    pub fn workloads(&self) -> Vec<Arc<WorkloadStatus>> {
        let mut statuses: Vec<Arc<WorkloadStatus>> =
            self.workloads.read().values().cloned().collect();
        statuses.sort_by(|a, b| a.manifest.key.cmp(&b.manifest.key));
        statuses
    }

    /// One workload.
    pub fn workload(&self, uid: &Uid) -> Option<Arc<WorkloadStatus>> {
        self.workloads.read().get(uid).cloned()
    }

    /// What was counted.
    pub fn counters(&self) -> Counters {
        let oldest_entry = self.entries.read().values().map(|(_, since)| *since).min();
        Counters { oldest_entry, ..self.counters.lock().clone() }
    }

    /// The highest number that a transition may have had.
    pub fn last_transition(&self) -> u64 {
        self.transitions.lock().last
    }

    /// Has something when there was a transition since it last had; for one reader.
    pub fn transition_receiver(&self) -> &Receiver<()> {
        &self.transition_signal.1
    }

    /// The agent's status.
    pub fn status(&self) -> Arc<NodeStatus> {
        self.status.read().clone()
    }

    /// A task.
    pub fn task(&self, id: TaskId) -> Option<Arc<Task>> {
        self.tasks.read().get(&id).cloned()
    }

    /// The journal, in order.
    pub fn entries(&self) -> Vec<Arc<Entry>> {
        self.entries.read().values().map(|(entry, _)| entry.clone()).collect()
    }

    /// The number of declarations shown.
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    /// The agent is stopping.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Transitions after `since`; waits up to `wait` for the first.
    pub fn transitions(&self, since: u64, wait: Duration) -> Vec<NumberedTransition> {
        let mut ring = self.transitions.lock();
        // Not by the last number, which is ahead of them after a crash.
        let is_caught_up = ring.items.back().is_none_or(|(number, _)| *number <= since);
        if is_caught_up && !wait.is_zero() && !self.is_stopping() {
            let _ = self.transition_added.wait_for(&mut ring, wait);
        }
        let first = ring.items.partition_point(|(number, _)| *number <= since);
        ring.items.range(first..).cloned().collect()
    }
}
