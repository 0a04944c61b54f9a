//! Removes containers that belong to no workload: those whose create call finished after the agent
//! gave up on it, those named by a journal entry whose workload is gone, and unrecorded ones with
//! this agent's labels. Each is inspected, stopped and removed independently, without blocking any
//! workload.

use std::collections::{BTreeMap, HashMap};
use std::mem;

use super::{Journal, Transaction};
use crate::domain::ids::{ContainerId, ContainerName, DnsLabel, OperationId};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::{ContainerRef, OperationKind, OperationResult, Signal};
use crate::domain::record::Intent;
use crate::domain::runtime::{ContainerDetails, ContainerSummary, EngineError};
use crate::domain::state::{Cx, PriorityQueue};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::restart::backoff;
use crate::limits;

/// The containers without a workload that are being removed.
#[derive(Debug, Default)]
pub(super) struct OrphanCleanup {
    items: BTreeMap<ContainerName, Orphan>,
    /// The orphaned containers waiting for the next step of their removal, ordered by the time of
    /// that step.
    queue: PriorityQueue<ContainerName, BootInstant>,
    operations: HashMap<OperationId, ContainerName>,
}

/// The progress of removing one container that has no workload.
#[derive(Debug, Default)]
pub(super) struct Orphan {
    container: Option<ContainerId>,
    /// The container's application, whose network may become unused once the container is removed.
    application: Option<DnsLabel>,
    /// True if the engine may still complete an interrupted create call, so that the container's
    /// name must be inspected once more later.
    may_be_created_late: bool,
    /// True once the stop signal has been sent to the orphaned container.
    signaled: bool,
    /// The number of failed attempts to remove the orphaned container, which determines the retry
    /// delay.
    failed_attempts: usize,

    /// True if the orphaned container is waiting for a retry because the last attempt to remove it
    /// failed.
    is_retry: bool,
}

impl Orphan {
    /// Creates the removal state for a container that is named by a journal entry replayed at
    /// startup.
    pub(super) fn from_intent(intent: &Intent) -> Self {
        match intent {
            Intent::Remove { container, .. } | Intent::Replace { container, .. } => {
                Self { container: container.clone(), ..Self::default() }
            }
            _ => Self { may_be_created_late: true, ..Self::default() },
        }
    }
}

impl OrphanCleanup {
    /// Starts removing the container `name`, beginning with an inspect at time `at`.
    pub(super) fn add(&mut self, name: &ContainerName, orphan: Orphan, at: BootInstant) {
        self.items.insert(name.clone(), orphan);
        self.queue.set(name, at);
    }

    pub(super) fn remove(&mut self, name: &ContainerName) {
        self.items.remove(name);
        self.queue.remove(name);
    }

    /// Retries the removal of an orphaned container immediately, if it is only waiting after a
    /// failed attempt.
    pub(super) fn retry_now(&mut self, name: &ContainerName, now: BootInstant) {
        if self.items.get(name).is_some_and(|item| item.is_retry) {
            self.queue.set(name, now);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        self.queue.lowest().filter(|_| self.operations.len() < limits::MAX_ORPHAN_OPERATIONS)
    }
}

impl Journal {
    /// Returns true while any container without a workload is being removed.
    pub fn is_removing_orphans(&self) -> bool {
        !self.orphan_cleanup.items.is_empty()
    }

    /// Starts removing an orphaned container, now that the journal entry for its removal is
    /// durable.
    pub fn on_orphan_journaled(&mut self, cx: &Cx, name: &ContainerName, id: ContainerId) {
        let orphan = Orphan { container: Some(id), ..Orphan::default() };
        self.orphan_cleanup.add(name, orphan, cx.now());
    }

    /// Returns true if the container is already being removed as an orphan, so that no workload
    /// should claim it.
    pub fn is_orphan_being_removed(&self, name: &ContainerName) -> bool {
        self.orphan_cleanup.items.contains_key(name)
    }

    /// Inspects the orphaned containers whose next removal step is scheduled for now or earlier.
    pub fn run_orphan_cleanup(&mut self, cx: &mut Cx) {
        while self.orphan_cleanup.operations.len() < limits::MAX_ORPHAN_OPERATIONS {
            let Some(name) = self.orphan_cleanup.queue.pop_if(|at| *at <= cx.now()) else { break };
            let Some(item) = self.orphan_cleanup.items.get_mut(&name) else { continue };
            item.is_retry = false;
            let op = OperationKind::Inspect(ContainerRef::new(item.container.as_ref(), &name));
            self.start_replay_timer(cx.now(), &name);
            self.orphan_cleanup.operations.insert(cx.out.run(op), name);
        }
    }

    /// Handles the result of an operation on an orphaned container. Returns the application of
    /// a container that was removed, because its network may now be unused.
    pub fn on_operation_done(
        &mut self,
        cx: &mut Cx,
        operation: OperationId,
        result: &Result<OperationResult, EngineError>,
    ) -> Option<DnsLabel> {
        let name = self.orphan_cleanup.operations.remove(&operation)?;
        let now = cx.now();
        let item = self.orphan_cleanup.items.get_mut(&name)?;
        let emptied = item.application.take_if(|_| matches!(result, Ok(OperationResult::Removed)));
        match result {
            Ok(OperationResult::Found(details)) => self.on_orphan_found(cx, name, details),
            Ok(OperationResult::NotFound | OperationResult::Removed)
                if item.may_be_created_late =>
            {
                self.orphan_cleanup.items.remove(&name);
                self.schedule_late_create_check(cx, name);
            }
            Ok(OperationResult::Signaled) => {
                self.orphan_cleanup.queue.set(&name, now + Millis(limits::STOP_GRACE_MS));
            }
            // The orphaned container was removed or never existed, so its cleanup is finished.
            Ok(_) => self.finish_orphan_cleanup(cx, &name),
            Err(error) => {
                item.failed_attempts = item.failed_attempts.saturating_add(1);
                item.is_retry = true;
                let at = now + backoff::removal_delay(item.failed_attempts);
                self.orphan_cleanup.queue.set(&name, at);
                self.fail_entry(cx, &name, &error.to_string());
            }
        }
        emptied
    }

    /// Stops or removes an orphaned container after inspecting it. The container is touched only if
    /// it has this agent's labels and no workload owns it.
    fn on_orphan_found(&mut self, cx: &mut Cx, name: ContainerName, details: &ContainerDetails) {
        let labels = details.labels.as_ref();
        let ours = labels
            .is_some_and(|labels| labels.store == cx.env.store && labels.container_name == name);
        let owner = labels.and_then(|labels| cx.workloads.get(&labels.uid));
        let owned = owner.is_some_and(|workload| workload.owns(&name));
        if !ours || owned {
            return self.finish_orphan_cleanup(cx, &name);
        }

        let Some(item) = self.orphan_cleanup.items.get_mut(&name) else { return };
        let id = details.id.clone();
        item.container = Some(id.clone());
        item.application = labels.map(|labels| labels.key.application.clone());
        item.may_be_created_late &= details.is_partially_created();
        if cx.env.suspended {
            return self.orphan_cleanup.queue.set(&name, cx.now());
        }
        let op = if details.state.is_live() && !mem::replace(&mut item.signaled, true) {
            let signal = details.stop_signal.as_deref().map(Signal::from_name);
            OperationKind::Signal(id, signal.unwrap_or_default())
        } else {
            OperationKind::Remove(ContainerRef::Id(id))
        };
        self.orphan_cleanup.operations.insert(cx.out.run(op), name);
    }

    fn finish_orphan_cleanup(&mut self, cx: &mut Cx, name: &ContainerName) {
        self.orphan_cleanup.items.remove(name);
        if let Some(seq) = self.by_container_name.remove(name) {
            let mut transaction = Transaction::default();
            self.resolve(&mut transaction, seq);
            self.commit(cx, CommitKind::Bookkeeping, transaction);
        }
    }

    /// Removes containers that have this agent's labels but appear in no workload record and no
    /// journal entry, once they have been listed for two periodic resyncs. Never runs while the
    /// state database is new or may be missing records.
    pub fn sweep_orphans(&mut self, cx: &mut Cx, orphans: &[ContainerSummary]) {
        if cx.env.suspended {
            return;
        }
        let before = mem::take(&mut self.orphan_candidates);
        if !cx.store.is_complete() {
            return;
        }
        let now = cx.now();
        for candidate in orphans {
            let name = &candidate.labels.container_name;
            if self.has_entry_for(name) || self.is_orphan_being_removed(name) {
                continue;
            }
            let since = before.get(&candidate.id).copied().unwrap_or(now);
            if now.since(since) < cx.env.timing.orphan {
                self.orphan_candidates.insert(candidate.id.clone(), since);
                continue;
            }
            let text = format!(
                "removing orphaned container {name}: it was created by this agent but belongs \
                 to no workload"
            );
            cx.out.warn(text);
            let (uid, id) = (candidate.labels.uid.clone(), candidate.id.clone());
            let intent =
                Intent::Remove { uid, container_name: name.clone(), container: Some(id.clone()) };
            self.commit_records(cx, CommitKind::OrphanRemoval(name.clone(), id), [], Some(intent));
        }
    }
}
