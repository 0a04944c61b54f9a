//! Replays the journal at startup: operations that an earlier agent process left unfinished are
//! completed before changes are accepted. All entries are replayed in parallel, and one that takes
//! too long blocks only its own workload.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use crate::domain::ids::{ContainerId, ContainerName, SpecHash, Uid};
use crate::domain::reconciler::Reconciler;
use crate::domain::record::container::ContainerRecord;
use crate::domain::record::journal_entry::{Entry, Intent, Seq};
use crate::domain::record::resources::AppliedResources;
use crate::domain::runtime::container::Observation;
use crate::domain::time::BootInstant;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// The progress of the journal replay at startup.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// The number of readable journal entries found at startup.
    total: usize,
    /// The replayed entries that still keep the agent from accepting changes.
    blocking: BTreeSet<Seq>,
    /// The entries found at startup that have not been resolved yet.
    unresolved: BTreeSet<Seq>,
    /// The replay deadline of each journal entry: 32 s after the first engine operation for its
    /// container was sent.
    deadline_by_entry: BTreeMap<Seq, BootInstant>,
    deadlines: BTreeSet<(BootInstant, Seq)>,
    /// True once the agent accepts changes.
    accepts_changes: bool,
    /// When the replay stops waiting for an unreachable engine.
    engine_deadline: Option<BootInstant>,
    /// The latest time at which the agent starts accepting changes, whether or not the replay has
    /// finished.
    overall_deadline: BootInstant,
}

impl Replay {
    /// Stops a journal entry from blocking changes, because it was resolved, has failed, or only
    /// awaits a recheck for a late create.
    pub(super) fn unblock(&mut self, seq: Seq) {
        self.blocking.remove(&seq);
        if let Some(at) = self.deadline_by_entry.remove(&seq) {
            self.deadlines.remove(&(at, seq));
        }
    }

    /// Removes a journal entry that no longer exists from the replay.
    pub(super) fn remove(&mut self, seq: Seq) {
        self.unblock(seq);
        self.unresolved.remove(&seq);
    }

    /// Sets a journal entry's replay deadline when its first engine operation is sent.
    fn start_timer(&mut self, seq: Seq, deadline: BootInstant) {
        if self.blocking.contains(&seq) && !self.deadline_by_entry.contains_key(&seq) {
            self.deadline_by_entry.insert(seq, deadline);
            self.deadlines.insert((deadline, seq));
        }
    }

    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        if self.accepts_changes {
            return None;
        }
        let entry = self.deadlines.first().map(|(at, _)| *at);
        [entry, self.engine_deadline, Some(self.overall_deadline)].into_iter().flatten().min()
    }
}

impl Reconciler {
    /// Returns true once the journal replay has finished or timed out, so that changes are
    /// accepted.
    pub(in super::super) fn accepts_changes(&self) -> bool {
        self.journal.replay.accepts_changes
    }

    /// Returns the number of journal entries replayed and the total, or `None` once the agent
    /// accepts changes.
    pub(in super::super) fn replay_progress(&self) -> Option<(usize, usize)> {
        let replay = &self.journal.replay;
        (!replay.accepts_changes).then(|| (replay.total - replay.blocking.len(), replay.total))
    }

    /// Starts replaying the journal entries that an earlier agent process left, in order. Called
    /// once at startup, before any event is handled.
    pub(in super::super) fn start_replay(&mut self, entries: Vec<Entry>) {
        self.journal.replay.engine_deadline = Some(self.cx.deadline_in(limits::REPLAY_ENTRY_MS));
        self.journal.replay.overall_deadline = self.cx.deadline_in(limits::REPLAY_MS);
        let mut seqs = Vec::new();
        for mut entry in entries {
            let seq = entry.seq;
            if let Intent::Unreadable { kind, .. } = &entry.intent {
                let text = format!(
                    "journal entry {} ({kind}) cannot be read and was left in place: {}",
                    seq.0, entry.error
                );
                self.cx.out.warn(text);
                self.publish_entry(entry);
                continue;
            }
            entry.token.clone_from(&self.journal.token);
            entry.attempts = entry.attempts.saturating_add(1);
            entry.error.clear();
            seqs.push(seq);
            self.journal.replay.blocking.insert(seq);
            self.journal.replay.unresolved.insert(seq);
            let intent = entry.intent.clone();
            self.publish_entry(entry);
            let instance = intent.container_name().cloned();
            let before = instance.and_then(|name| self.journal.by_container_name.insert(name, seq));
            if let Some(before) = before {
                // A commit with an unknown outcome left an older entry for the same container. The
                // newer entry supersedes it.
                self.journal.replay.unblock(before);
                self.journal.retry_at = Some(self.cx.now());
                self.defer_resolution(before);
            }
            self.replay_intent(&intent);
        }
        self.journal.replay.total = seqs.len();
        self.journal.unclaimed.extend(&seqs);
        self.claim_entries(&seqs);
        self.check_replay();
    }

    /// Replays one journal entry by scheduling the removal of the container it names. If the
    /// workload's record owns that container, the entry is only resolved.
    fn replay_intent(&mut self, intent: &Intent) {
        let (Some(uid), Some(instance)) = (intent.uid(), intent.container_name()) else { return };
        let Some(workload) = self.cx.workloads.get_mut(uid) else {
            let may_be_created_late = matches!(intent, Intent::Create { .. });
            return self.start_orphan_cleanup(
                instance.clone(),
                container_of(intent).cloned(),
                may_be_created_late,
            );
        };
        match intent {
            Intent::Create { .. } => {
                let next = workload.record().next.as_ref().filter(|next| next.name == *instance);
                if next.is_some_and(|next| next.id.is_none()) {
                    workload.names.unconfirmed_creates.push(instance.clone());
                    workload.retire_slot(Slot::Next);
                } else if workload.owns(instance) {
                    workload.names.resolved.push(instance.clone());
                } else {
                    workload.names.unconfirmed_creates.push(instance.clone());
                    workload.retire_by_name(instance);
                }
            }
            Intent::Replace { old, new, .. }
                if workload.record().current.as_ref().is_some_and(|c| c.name == *old) =>
            {
                // The old container is still the current one, so remove the new container, whatever
                // its state.
                workload.names.resolved.push(old.clone());
                workload.retire_by_name(new);
            }
            Intent::Remove { .. } | Intent::Replace { .. } if workload.owns(instance) => {
                workload.names.resolved.push(instance.clone());
            }
            Intent::Remove { .. } | Intent::Replace { .. } => {
                workload.retire_by_name(instance);
            }
            Intent::Unreadable { .. } => {}
        }
        self.cx.workloads.mark(uid);
    }

    /// Starts the replay timeout of a container's journal entry when an engine operation is sent
    /// for it. Does nothing once the replay has ended.
    pub(in super::super) fn start_replay_timer(&mut self, instance: &ContainerName) {
        if self.accepts_changes() {
            return;
        }
        let deadline = self.cx.deadline_in(limits::REPLAY_ENTRY_MS);
        if let Some(&seq) = self.journal.by_container_name.get(instance) {
            self.journal.replay.start_timer(seq, deadline);
        }
    }

    /// Starts accepting changes once every replayed journal entry is resolved, has failed, or only
    /// awaits a recheck for a late create, and after 60 s at the latest.
    pub(super) fn check_replay(&mut self) {
        if self.journal.replay.accepts_changes {
            return;
        }
        if self.cx.env.suspended {
            return self.defer_replay();
        }
        let now = self.cx.now();
        while let Some(&(at, seq)) = self.journal.replay.deadlines.first() {
            if at > now {
                break;
            }
            self.fail_replay(seq, "timed out after 32 s");
        }
        let waited = self.journal.replay.engine_deadline.take_if(|at| *at <= now).is_some();
        if waited && !self.engine_is_ready() {
            let remaining = mem::take(&mut self.journal.replay.blocking);
            if !remaining.is_empty() {
                let text = format!(
                    "journal replay is waiting for the container engine: {} remaining",
                    format_entry_count(remaining.len())
                );
                self.cx.out.warn(text);
            }
        }
        if self.journal.replay.blocking.is_empty() || self.journal.replay.overall_deadline <= now {
            self.start_accepting_changes();
        }
    }

    /// Accepts changes without finishing the journal replay, because reconciliation is suspended.
    /// Nothing is inspected or removed in that state, and nothing is created that could conflict
    /// with an unfinished entry.
    fn defer_replay(&mut self) {
        self.journal.replay.accepts_changes = true;
        let remaining = mem::take(&mut self.journal.replay.blocking).len();
        if remaining > 0 {
            let text = format!(
                "journal replay is deferred until reconciliation resumes: {} remaining",
                format_entry_count(remaining)
            );
            self.cx.out.info(text);
        }
    }

    fn start_accepting_changes(&mut self) {
        let replay = &mut self.journal.replay;
        replay.accepts_changes = true;
        let (total, resolved) = (replay.total, replay.total - replay.unresolved.len());
        if resolved < total {
            let text = format!(
                "journal replay resolved {}; continuing with {} more in the background",
                format_entry_count(resolved),
                total - resolved
            );
            self.cx.out.info(text);
        } else if total > 0 {
            self.cx.out.info(format!("journal replay finished: {}", format_entry_count(total)));
        }
    }

    fn fail_replay(&mut self, seq: Seq, reason: &str) {
        self.journal.replay.unblock(seq);
        let Some(entry) = self.journal.entries.get(&seq) else { return };
        let Some(instance) = entry.intent.container_name().cloned() else { return };
        self.fail_entry(&instance, reason);
    }

    /// Schedules a recheck for each of the workload's container names that an interrupted create
    /// may still produce, after the first inspect found nothing.
    pub(super) fn schedule_late_create_checks(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        for name in mem::take(&mut workload.names.recheck) {
            self.schedule_late_create_check(name);
        }
    }

    /// Schedules a later inspect of `name`, because the engine may still complete an interrupted
    /// create. The wait does not block the replay or any workload.
    pub(super) fn schedule_late_create_check(&mut self, name: ContainerName) {
        let Some(&seq) = self.journal.by_container_name.get(&name) else { return };
        self.journal.replay.unblock(seq);
        let at = self.cx.now() + self.cx.env.timing.late_create;
        self.schedule_orphan_cleanup(name, None, false, at);
    }
}

fn format_entry_count(count: usize) -> String {
    if count == 1 { "1 entry".to_owned() } else { format!("{count} entries") }
}

fn container_of(intent: &Intent) -> Option<&ContainerId> {
    match intent {
        Intent::Remove { container, .. } | Intent::Replace { container, .. } => container.as_ref(),
        Intent::Create { .. } | Intent::Unreadable { .. } => None,
    }
}

impl Workload {
    /// Returns true if the named container is the workload's current container, the one being
    /// created, or its rollback target.
    pub(super) fn owns(&self, instance: &ContainerName) -> bool {
        let own = |i: &ContainerRecord| i.name == *instance;
        let previous = self.record().previous.as_ref().map(|previous| &previous.container);
        let created = self.record().current.iter().chain(previous).filter(|i| i.id.is_some());
        created.chain(&self.record().next).any(own)
    }

    /// Queues the named container for removal, unless it is already queued or the workload owns it.
    /// The container is looked up by name instead of by an unverified ID, so that its labels have
    /// to confirm who owns it.
    fn retire_by_name(&mut self, instance: &ContainerName) {
        if self.owns(instance) || self.record().retired.iter().any(|i| i.name == *instance) {
            return;
        }
        let instance = ContainerRecord {
            name: instance.clone(),
            id: None,
            generation: 0,
            rebuild: 0,
            spec_hash: SpecHash::new(""),
            run: None,
            stable: false,
            manifest: None,
            image: None,
            image_id: None,
            resources: AppliedResources::default(),
        };
        self.retire(instance, Observation::Unknown);
    }
}
