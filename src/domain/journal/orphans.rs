//! Removes containers that belong to no workload: creates that finished after the agent gave up on
//! them, containers named by a journal entry whose workload is gone, and orphans. Each is
//! inspected, stopped and removed independently, without blocking any workload.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;

use super::{Journal, JournalDelta};
use crate::domain::ids::{ContainerId, ContainerName, DnsLabel, OperationId, Uid};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::operation::{ContainerRef, OperationKind, OperationResult, Signal};
use crate::domain::record::journal_entry::{Intent, Seq};
use crate::domain::runtime::container::{ContainerDetails, ContainerSummary};
use crate::domain::runtime::error::EngineError;
use crate::domain::state::Cx;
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
    pub(crate) fn next_deadline(&self) -> Option<BootInstant> {
        let has_free_slot = self.operations.len() < limits::MAX_ORPHAN_OPERATIONS;
        self.queue.first().map(|(at, _)| *at).filter(|_| has_free_slot)
    }

    pub(crate) fn pop_due(&mut self, now: BootInstant) -> Option<ContainerName> {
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

    pub(crate) fn remove(&mut self, name: &ContainerName) {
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

impl Journal {
    /// Returns true while any container without a workload is being removed.
    pub fn is_removing_orphans(&self) -> bool {
        !self.orphan_cleanup.items.is_empty()
    }

    /// Starts removing a container that belongs to no workload at time `at`. Set
    /// `may_be_created_late` if an interrupted create may still produce it.
    pub(crate) fn schedule_orphan_cleanup(
        &mut self,
        name: ContainerName,
        container: Option<ContainerId>,
        may_be_created_late: bool,
        at: BootInstant,
    ) {
        let orphan_cleanup = &mut self.orphan_cleanup;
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
    pub(crate) fn is_orphan_being_removed(&self, name: &ContainerName) -> bool {
        self.orphan_cleanup.items.contains_key(name)
    }

    /// Sends the inspect operations that are due for orphaned containers.
    pub(crate) fn run_orphan_cleanup(&mut self, cx: &mut Cx) {
        while self.orphan_cleanup.operations.len() < limits::MAX_ORPHAN_OPERATIONS {
            let Some(name) = self.orphan_cleanup.pop_due(cx.now()) else { break };
            let Some(item) = self.orphan_cleanup.items.get(&name) else { continue };
            let op = OperationKind::Inspect(ContainerRef::new(item.container.as_ref(), &name));
            self.start_replay_timer(cx, &name);
            self.send_orphan_operation(cx, name, op);
        }
    }

    fn send_orphan_operation(&mut self, cx: &mut Cx, name: ContainerName, op: OperationKind) {
        let id = cx.out.run(op);
        self.orphan_cleanup.operations.insert(id, name);
    }

    /// Handles the result of an operation on an orphaned container. Returns the application of
    /// a container that was removed, because its network may now be unused.
    pub(crate) fn on_operation_done(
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
                self.orphan_cleanup.schedule(name, now + Millis(limits::STOP_GRACE_MS));
            }
            // The container was removed or never existed.
            Ok(_) => self.finish_orphan_cleanup(cx, &name),
            Err(error) => {
                item.failed_attempts = item.failed_attempts.saturating_add(1);
                item.is_retry = true;
                let at = now + backoff::removal_delay(item.failed_attempts);
                self.orphan_cleanup.schedule(name.clone(), at);
                self.fail_entry(cx, &name, &error.to_string());
            }
        }
        emptied
    }

    /// Stops or removes an inspected orphan. The container is touched only if it has this store's
    /// labels and no workload owns it.
    fn on_orphan_found(&mut self, cx: &mut Cx, name: ContainerName, details: &ContainerDetails) {
        let labels = details.labels.as_ref();
        let ours = labels
            .is_some_and(|labels| labels.store == cx.env.store && labels.container_name == name);
        let owner = labels.and_then(|labels| cx.workloads.get(&labels.uid));
        let owned = owner.is_some_and(|workload| workload.owns(&name));
        if !ours || owned {
            return self.finish_orphan_cleanup(cx, &name);
        }
        let is_suspended = cx.env.suspended;
        let Some(item) = self.orphan_cleanup.items.get_mut(&name) else { return };
        let id = details.id.clone();
        item.container = Some(id.clone());
        item.application = labels.map(|labels| labels.key.application.clone());
        item.may_be_created_late &= details.is_partially_created();
        if is_suspended {
            let now = cx.now();
            return self.orphan_cleanup.schedule(name, now);
        }
        if details.state.is_live() && !item.signaled {
            item.signaled = true;
            let signal = details.stop_signal.as_deref().map(Signal::from_name).unwrap_or_default();
            return self.send_orphan_operation(cx, name, OperationKind::Signal(id, signal));
        }
        self.send_orphan_operation(cx, name, OperationKind::Remove(ContainerRef::Id(id)));
    }

    fn finish_orphan_cleanup(&mut self, cx: &mut Cx, name: &ContainerName) {
        self.orphan_cleanup.items.remove(name);
        if let Some(seq) = self.by_container_name.remove(name) {
            self.resolve_orphan_entry(cx, seq);
        }
    }

    fn resolve_orphan_entry(&mut self, cx: &mut Cx, seq: Seq) {
        let mut writes = Vec::new();
        self.push_resolution(seq, &mut writes);
        self.commit_with_delta(
            cx,
            CommitKind::Bookkeeping,
            writes,
            JournalDelta::resolving(vec![seq]),
        );
    }

    /// Removes containers that have this store's labels but appear in no record and no journal
    /// entry, once they have been listed for two full compares. Never runs while the store is new
    /// or may be missing records.
    pub(crate) fn sweep_orphans(&mut self, cx: &mut Cx, orphans: &[ContainerSummary]) {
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
                "removing orphaned container {name}: it was created by this store but belongs to \
                 no workload"
            );
            cx.out.warn(text);
            self.journal_orphan_removal(
                cx,
                candidate.labels.uid.clone(),
                name.clone(),
                candidate.id.clone(),
            );
        }
    }

    fn journal_orphan_removal(
        &mut self,
        cx: &mut Cx,
        uid: Uid,
        container_name: ContainerName,
        id: ContainerId,
    ) {
        let container = Some(id.clone());
        let intent = Intent::Remove { uid, container_name: container_name.clone(), container };
        let mut writes = Vec::new();
        let appended = Some(self.append_entry(cx, intent, &mut writes));
        self.commit_with_delta(
            cx,
            CommitKind::OrphanRemoval(container_name, id),
            writes,
            JournalDelta { appended, ..JournalDelta::default() },
        );
    }
}
