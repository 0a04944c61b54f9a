//! The state that all components of the reconciler share while they handle an event.

use std::sync::Arc;

use crate::domain::ids::{BootId, CommitId, StoreId, Uid};
use crate::domain::message::Message;
use crate::domain::persistence::{CommitKind, Persistence};
use crate::domain::protocol::{Effect, Write};
use crate::domain::runtime::Capabilities;
use crate::domain::spec::LocalSecrets;
use crate::domain::status::{ConditionType, PullTraffic, Transition, TransitionReason};
use crate::domain::time::{BootInstant, Millis, Now};
use crate::domain::timing::{Context, Timing};
use crate::domain::workload::Workload;
use crate::limits::TRANSITION_INFO_BYTES;

mod change_log;
mod outbox;
mod queue;
mod table;

pub(crate) use change_log::ChangeCursor;
pub(crate) use outbox::Outbox;
pub(crate) use queue::PriorityQueue;
pub(crate) use table::{QueueKey, Rank, WorkloadTable};

/// The node's identity, the current time and the agent's settings. The reconciler's components only
/// read these, unless a field says otherwise.
#[derive(Debug)]
pub(crate) struct Env {
    /// The name of this node.
    pub node: String,
    pub store: StoreId,
    /// The identifier of the cluster that the node has joined. `ClusterSource` sets it if the node
    /// joins after the agent's start.
    pub cluster_identifier: Option<String>,
    pub boot: BootId,
    /// The device's own secrets. Only a committed change replaces them.
    pub secrets: Arc<LocalSecrets>,
    /// The time of the event that the reconciler is handling.
    pub now: Now,
    /// True once the wall clock is known to show the real time.
    pub is_clock_set: bool,
    pub timing: Timing,
    /// How the connected engine differs from Docker. Only `EngineMonitor` changes this.
    pub capabilities: Capabilities,
    /// True while reconciliation is paused or the agent is stopping all workloads. The agent then
    /// starts no engine operations except to inspect containers and to carry out that stop. Only
    /// `NodeMode` changes this field.
    pub suspended: bool,
}

impl Env {
    /// Returns the time, boot ID, timing settings and engine capabilities that a workload's state
    /// transitions need.
    pub fn context(&self) -> Context<'_> {
        Context { now: self.now, boot: &self.boot, timing: &self.timing, engine: self.capabilities }
    }
}

/// The context that the reconciler passes to each component.
#[derive(Debug)]
pub(crate) struct Cx {
    pub env: Env,
    pub workloads: WorkloadTable,
    pub store: Persistence,
    pub out: Outbox,
}

impl Cx {
    /// Returns the time of the event that the reconciler is handling, on the boot clock.
    pub fn now(&self) -> BootInstant {
        self.env.now.instant
    }

    /// Returns the instant `ms` milliseconds from now.
    pub fn deadline_in(&self, ms: u64) -> BootInstant {
        self.now() + Millis(ms)
    }

    /// Returns the time at which to retry an operation that has just failed: now plus the standard
    /// retry interval.
    pub fn retry_at(&self) -> BootInstant {
        self.now() + self.env.timing.retry
    }

    /// Calls `change` on the workload `uid`, if it exists.
    pub fn update(&mut self, uid: &Uid, change: impl FnOnce(&mut Workload, Context)) {
        if let Some(workload) = self.workloads.get_mut(uid) {
            change(workload, self.env.context());
        }
    }

    /// Calls `change` on the workload `uid` and queues it for reconciliation, if it exists.
    pub fn update_and_mark(&mut self, uid: &Uid, change: impl FnOnce(&mut Workload, Context)) {
        self.update(uid, change);
        self.workloads.mark(uid);
    }

    /// Sends a transaction to the store and returns its ID.
    pub fn commit(&mut self, kind: CommitKind, writes: Vec<Write>) -> CommitId {
        let commit = self.store.begin(kind, writes);
        let id = commit.id;
        self.out.emit(Effect::Persist(commit));
        id
    }

    /// Queues a workload's record for the next batched write to the store if the record has unsaved
    /// changes. If the workload has requested an early write, the batch is also written sooner.
    pub fn queue_flush_if_dirty(&mut self, uid: &Uid) {
        let Some(workload) = self.workloads.get_mut(uid) else { return };
        if workload.is_dirty() {
            self.store.queue_flush(uid);
        }
        if workload.take_flush_request() {
            self.store.expedite_flush();
        }
    }

    /// Queues a workload's record for the next batched write to the store, because an earlier write
    /// of it has failed.
    pub fn rewrite_record(&mut self, uid: &Uid) {
        if let Some(workload) = self.workloads.get_mut(uid) {
            workload.mark_dirty();
            self.store.queue_flush(uid);
        }
    }

    /// Adds an event to a workload's history that leaves its state unchanged.
    pub fn emit_event(&mut self, uid: &Uid, text: &str, traffic: Option<PullTraffic>) {
        let Some(status) = self.workloads.get(uid).and_then(Workload::status) else { return };
        self.out.emit(Effect::Transition(Transition {
            at_ms: self.env.now.wall_ms,
            at: self.env.now.instant,
            boot: self.env.boot.clone(),
            reason: TransitionReason::Engine,
            uid: uid.clone(),
            key: status.manifest.key.to_string(),
            generation: status.generation,
            from: Some(status.state),
            to: status.state,
            health: status.health,
            message: Message::from(text).truncated(TRANSITION_INFO_BYTES),
            exit_code: None,
            container: status.container.id.clone(),
            traffic: traffic.unwrap_or_default(),
        }));
    }

    /// Sets a node condition or updates its message. Returns true if the condition is new.
    pub fn set_condition(&mut self, kind: ConditionType, message: impl Into<Message>) -> bool {
        self.out.conditions.set(kind, message, self.env.now.instant)
    }

    /// Sets a node condition, and logs its message as a warning if the condition is new.
    pub fn warn_condition(&mut self, kind: ConditionType, message: String) {
        if self.set_condition(kind, message.as_str()) {
            self.out.warn(message);
        }
    }
}
