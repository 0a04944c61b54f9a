//! Removes containers that belong to no workload: creates that finished after the agent gave up on
//! them, containers named by a journal entry whose workload is gone, and orphans. Each is
//! inspected, stopped and removed independently, without blocking any workload.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;

use super::JournalDelta;
use crate::domain::ids::{ContainerId, ContainerName, DnsLabel, OperationId, Uid};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::operation::{ContainerRef, OperationKind, OperationResult, Signal};
use crate::domain::reconciler::Reconciler;
use crate::domain::record::journal_entry::{Intent, Seq};
use crate::domain::runtime::container::{ContainerDetails, ContainerSummary};
use crate::domain::runtime::error::EngineError;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::restart::backoff;
use crate::limits;

/// The containers without a workload that are being removed.
#[derive(Debug, Default)]
pub(super) struct OrphanCleanup {
    items: BTreeMap<ContainerName, Orphan>,
    /// The containers waiting for their next engine operation, ordered by when it is due.
    queue: BTreeSet<(BootInstant, ContainerName)>,
    operations: HashMap<OperationId, ContainerName>,
}

#[derive(Debug)]
struct Orphan {
    container: Option<ContainerId>,
    /// The container's application, whose network may become unused once the container is removed.
    application: Option<DnsLabel>,
    /// True if an interrupted create may still complete, so that the name must be checked once more
    /// later.
    may_be_created_late: bool,
    /// True once the stop signal has been sent.
    signaled: bool,
    /// The number of failed attempts, which determines the backoff.
    failed_attempts: usize,
    /// When the container's next engine operation is due, or `None` while one is in flight.
    due: Option<BootInstant>,
    /// True if the container is waiting because the last attempt failed.
    is_retry: bool,
}

impl OrphanCleanup {
    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        let has_free_slot = self.operations.len() < limits::MAX_ORPHAN_OPERATIONS;
        self.queue.first().map(|(at, _)| *at).filter(|_| has_free_slot)
    }

    fn pop_due(&mut self, now: BootInstant) -> Option<ContainerName> {
        let (at, name) = self.queue.pop_first()?;
        if at > now {
            self.queue.insert((at, name));
            return None;
        }
        if let Some(item) = self.items.get_mut(&name) {
            item.due = None;
            item.is_retry = false;
        }
        Some(name)
    }

    /// Schedules the next engine operation for container `name` at time `at`.
    fn schedule(&mut self, name: ContainerName, at: BootInstant) {
        let Some(item) = self.items.get_mut(&name) else { return };
        if let Some(before) = item.due.replace(at) {
            self.queue.remove(&(before, name.clone()));
        }
        self.queue.insert((at, name));
    }

    pub(super) fn contains(&self, name: &ContainerName) -> bool {
        self.items.contains_key(name)
    }

    pub(super) fn remove(&mut self, name: &ContainerName) {
        if let Some(at) = self.items.remove(name).and_then(|item| item.due) {
            self.queue.remove(&(at, name.clone()));
        }
    }

    /// Makes the container's next operation due immediately, if it is only waiting to retry a
    /// failed attempt.
    pub(super) fn retry_now(&mut self, name: &ContainerName, now: BootInstant) {
        if self.items.get(name).is_some_and(|item| item.is_retry) {
            self.schedule(name.clone(), now);
        }
    }
}

impl Reconciler {
    /// Starts removing a container that belongs to no workload. Set `may_be_created_late` if an
    /// interrupted create may still produce it.
    pub(super) fn start_orphan_cleanup(
        &mut self,
        name: ContainerName,
        container: Option<ContainerId>,
        may_be_created_late: bool,
    ) {
        self.schedule_orphan_cleanup(name, container, may_be_created_late, self.cx.now());
    }

    pub(super) fn schedule_orphan_cleanup(
        &mut self,
        name: ContainerName,
        container: Option<ContainerId>,
        may_be_created_late: bool,
        at: BootInstant,
    ) {
        let orphan_cleanup = &mut self.journal.orphan_cleanup;
        orphan_cleanup.remove(&name);
        let item = Orphan {
            container,
            application: None,
            may_be_created_late,
            signaled: false,
            failed_attempts: 0,
            due: None,
            is_retry: false,
        };
        orphan_cleanup.items.insert(name.clone(), item);
        orphan_cleanup.schedule(name, at);
    }

    /// Returns true if the container is already being removed as an orphan, so that no workload
    /// should claim it.
    pub(in super::super) fn is_orphan_being_removed(&self, name: &ContainerName) -> bool {
        self.journal.orphan_cleanup.contains(name)
    }

    /// Sends the inspect operations that are due for orphaned containers.
    pub(super) fn run_orphan_cleanup(&mut self) {
        let must_wait = self.cx.env.suspended || !self.engine_is_ready();
        if self.journal.orphan_cleanup.queue.is_empty() || must_wait {
            return;
        }
        while self.journal.orphan_cleanup.operations.len() < limits::MAX_ORPHAN_OPERATIONS {
            let Some(name) = self.journal.orphan_cleanup.pop_due(self.cx.now()) else { break };
            let Some(item) = self.journal.orphan_cleanup.items.get(&name) else { continue };
            let op = OperationKind::Inspect(ContainerRef::new(item.container.as_ref(), &name));
            self.start_replay_timer(&name);
            self.send_orphan_operation(name, op);
        }
    }

    fn send_orphan_operation(&mut self, name: ContainerName, op: OperationKind) {
        let id = self.cx.out.run(op);
        self.journal.orphan_cleanup.operations.insert(id, name);
    }

    /// Handles the result of an operation on an orphaned container. Returns false if `operation`
    /// was not such an operation.
    pub(in super::super) fn on_orphan_operation_done(
        &mut self,
        operation: OperationId,
        result: &Result<OperationResult, EngineError>,
    ) -> bool {
        let Some(name) = self.journal.orphan_cleanup.operations.remove(&operation) else {
            return false;
        };
        let now = self.cx.now();
        let Some(item) = self.journal.orphan_cleanup.items.get_mut(&name) else { return true };
        let emptied = item.application.take_if(|_| matches!(result, Ok(OperationResult::Removed)));
        match result {
            Ok(OperationResult::Found(details)) => self.on_orphan_found(name, details),
            Ok(OperationResult::NotFound | OperationResult::Removed)
                if item.may_be_created_late =>
            {
                self.journal.orphan_cleanup.items.remove(&name);
                self.schedule_late_create_check(name);
            }
            Ok(OperationResult::Signaled) => {
                self.journal.orphan_cleanup.schedule(name, now + Millis(limits::STOP_GRACE_MS));
            }
            // The container was removed or never existed.
            Ok(_) => self.finish_orphan_cleanup(&name),
            Err(error) => {
                item.failed_attempts = item.failed_attempts.saturating_add(1);
                item.is_retry = true;
                let at = now + backoff::removal_delay(item.failed_attempts);
                self.journal.orphan_cleanup.schedule(name.clone(), at);
                self.fail_entry(&name, &error.to_string());
            }
        }
        if let Some(application) = emptied {
            self.note_possibly_unused_network(application);
        }
        true
    }

    /// Stops or removes an inspected orphan. The container is touched only if it has this store's
    /// labels and no workload owns it.
    fn on_orphan_found(&mut self, name: ContainerName, details: &ContainerDetails) {
        let labels = details.labels.as_ref();
        let ours = labels.is_some_and(|labels| {
            labels.store == self.cx.env.store && labels.container_name == name
        });
        let owner = labels.and_then(|labels| self.cx.workloads.get(&labels.uid));
        let owned = owner.is_some_and(|workload| workload.owns(&name));
        if !ours || owned {
            return self.finish_orphan_cleanup(&name);
        }
        let is_suspended = self.cx.env.suspended;
        let Some(item) = self.journal.orphan_cleanup.items.get_mut(&name) else { return };
        let id = details.id.clone();
        item.container = Some(id.clone());
        item.application = labels.map(|labels| labels.key.application.clone());
        item.may_be_created_late &= details.is_partially_created();
        if is_suspended {
            let now = self.cx.now();
            return self.journal.orphan_cleanup.schedule(name, now);
        }
        if details.state.is_live() && !item.signaled {
            item.signaled = true;
            let signal = details.stop_signal.as_deref().map(Signal::from_name).unwrap_or_default();
            return self.send_orphan_operation(name, OperationKind::Signal(id, signal));
        }
        self.send_orphan_operation(name, OperationKind::Remove(ContainerRef::Id(id)));
    }

    fn finish_orphan_cleanup(&mut self, name: &ContainerName) {
        self.journal.orphan_cleanup.items.remove(name);
        if let Some(seq) = self.journal.by_container_name.remove(name) {
            self.resolve_orphan_entry(seq);
        }
    }

    pub(super) fn resolve_orphan_entry(&mut self, seq: Seq) {
        let mut writes = Vec::new();
        self.journal.push_resolution(seq, &mut writes);
        self.commit_with_delta(CommitKind::Bookkeeping, writes, JournalDelta::resolving(vec![seq]));
    }

    // --- orphans -------------------------------------------------------------------------------

    /// Removes containers that have this store's labels but appear in no record and no journal
    /// entry, once they have been listed for two full compares. Never runs while the store is new
    /// or may be missing records.
    pub(in super::super) fn sweep_orphans(&mut self, orphans: &[ContainerSummary]) {
        if self.cx.env.suspended {
            return;
        }
        let before = mem::take(&mut self.journal.orphan_candidates);
        if !self.cx.store.is_complete() {
            return;
        }
        let now = self.cx.now();
        for candidate in orphans {
            let name = &candidate.labels.container_name;
            if self.journal.has_entry_for(name) || self.is_orphan_being_removed(name) {
                continue;
            }
            let since = before.get(&candidate.id).copied().unwrap_or(now);
            if now.since(since) < self.cx.env.timing.orphan {
                self.journal.orphan_candidates.insert(candidate.id.clone(), since);
                continue;
            }
            let text = format!(
                "removing orphaned container {name}: it was created by this store but belongs to \
                 no workload"
            );
            self.cx.out.warn(text);
            self.journal_orphan_removal(
                candidate.labels.uid.clone(),
                name.clone(),
                candidate.id.clone(),
            );
        }
    }

    fn journal_orphan_removal(&mut self, uid: Uid, instance: ContainerName, id: ContainerId) {
        let container = Some(id.clone());
        let intent = Intent::Remove { uid, container_name: instance.clone(), container };
        let mut writes = Vec::new();
        let appended = Some(self.append_entry(intent, &mut writes));
        self.commit_with_delta(
            CommitKind::OrphanRemoval(instance, id),
            writes,
            JournalDelta { appended, ..JournalDelta::default() },
        );
    }

    /// Starts removing an orphaned container, now that the journal entry for its removal is
    /// durable.
    pub(in super::super) fn on_orphan_removal_journaled(
        &mut self,
        name: ContainerName,
        id: ContainerId,
    ) {
        self.start_orphan_cleanup(name, Some(id), false);
    }
}
