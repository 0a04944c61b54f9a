//! Replay: what an earlier process left in flight is brought to an end before changes are accepted.
//! All entries are replayed side by side; one that takes too long holds nothing but its own
//! workload.

use std::collections::{BTreeMap, BTreeSet};

use super::super::Reconciler;
use crate::domain::effect::Level;
use crate::domain::given::AppliedResources;
use crate::domain::intent::{Entry, Intent, Seq};
use crate::domain::lifecycle::{Slot, Workload};
use crate::domain::names::{ContainerId, ContainerName, SpecHash, Uid};
use crate::domain::observed::Observation;
use crate::domain::record::ContainerRecord;
use crate::domain::time::BootInstant;
use crate::limits;

/// How far the replay is.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// Entries there were at the start that could be read.
    total: usize,
    /// Those of them that hold up changes still.
    blocking: BTreeSet<Seq>,
    /// Those that are there still.
    unresolved: BTreeSet<Seq>,
    /// When a look at the instance of an entry was first sent, and 32 s after it.
    deadline_by_entry: BTreeMap<Seq, BootInstant>,
    deadlines: BTreeSet<(BootInstant, Seq)>,
    /// Changes are accepted.
    accepts_changes: bool,
    /// From then on an engine that is away holds nothing up any more.
    engine_deadline: Option<BootInstant>,
    /// When changes are accepted at the latest.
    overall_deadline: BootInstant,
}

impl Replay {
    /// The entry is settled, failed, or only waits for its second look.
    pub(super) fn unblock(&mut self, seq: Seq) {
        self.blocking.remove(&seq);
        if let Some(at) = self.deadline_by_entry.remove(&seq) {
            self.deadlines.remove(&(at, seq));
        }
    }

    /// An entry is gone.
    pub(super) fn remove(&mut self, seq: Seq) {
        self.unblock(seq);
        self.unresolved.remove(&seq);
    }

    /// The first step for it was sent.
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
    /// Changes are accepted: the replay has ended, or took too long.
    pub(in super::super) fn accepts_changes(&self) -> bool {
        self.journal.replay.accepts_changes
    }

    /// Entries replayed and entries found, while changes are not accepted yet.
    pub(in super::super) fn replay_progress(&self) -> Option<(usize, usize)> {
        let replay = &self.journal.replay;
        (!replay.accepts_changes).then(|| (replay.total - replay.blocking.len(), replay.total))
    }

    /// Takes in what an earlier process left, in order. Called once, before anything else happens.
    pub(in super::super) fn start_replay(&mut self, entries: Vec<Entry>) {
        self.journal.replay.engine_deadline = Some(self.deadline_in(limits::REPLAY_ENTRY_MS));
        self.journal.replay.overall_deadline = self.deadline_in(limits::REPLAY_MS);
        let mut seqs = Vec::new();
        for mut entry in entries {
            let seq = entry.seq;
            if let Intent::Unreadable { kind, .. } = &entry.intent {
                let text = format!(
                    "journal entry {} ({kind}) cannot be read and was left in place: {}",
                    seq.0, entry.error
                );
                self.log(Level::Warn, text);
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
                // A commit of unknown outcome left it: the newer one takes its place.
                self.journal.replay.unblock(before);
                self.journal.retry_at = Some(self.now.instant);
                self.defer_resolution(before);
            }
            self.replay_intent(&intent);
        }
        self.journal.replay.total = seqs.len();
        self.journal.unclaimed.extend(&seqs);
        self.claim_entries(&seqs);
        self.check_replay();
    }

    /// Has the instance that the entry names removed, unless the row says that it is the workload's
    /// own: then there is nothing to do but to settle.
    fn replay_intent(&mut self, intent: &Intent) {
        let (Some(uid), Some(instance)) = (intent.uid(), intent.container_name()) else { return };
        let Some(workload) = self.workloads.get_mut(uid) else {
            let may_be_created_late = matches!(intent, Intent::Create { .. });
            return self.start_orphan_cleanup(
                instance.clone(),
                container_of(intent).cloned(),
                may_be_created_late,
            );
        };
        match intent {
            Intent::Create { .. } => {
                let next = workload.record.next.as_ref().filter(|next| next.name == *instance);
                if next.is_some_and(|next| next.id.is_none()) {
                    workload.unconfirmed_creates.push(instance.clone());
                    workload.retire_slot(Slot::Next);
                } else if workload.owns(instance) {
                    workload.resolved_names.push(instance.clone());
                } else {
                    workload.unconfirmed_creates.push(instance.clone());
                    workload.retire_by_name(instance);
                }
            }
            Intent::Replace { old, new, .. }
                if workload.record.current.as_ref().is_some_and(|c| c.name == *old) =>
            {
                // The old one is in place, whatever came of the new one: that one goes.
                workload.resolved_names.push(old.clone());
                workload.retire_by_name(new);
            }
            Intent::Remove { .. } | Intent::Replace { .. } if workload.owns(instance) => {
                workload.resolved_names.push(instance.clone());
            }
            Intent::Remove { .. } | Intent::Replace { .. } => {
                workload.retire_by_name(instance);
            }
            Intent::Unreadable { .. } => {}
        }
        self.mark(uid);
    }

    /// A step for an instance was sent: if it is one that is replayed, its time runs from now on.
    pub(in super::super) fn start_replay_timer(&mut self, instance: &ContainerName) {
        if self.accepts_changes() {
            return;
        }
        let deadline = self.deadline_in(limits::REPLAY_ENTRY_MS);
        if let Some(&seq) = self.journal.by_container_name.get(instance) {
            self.journal.replay.start_timer(seq, deadline);
        }
    }

    /// Changes are accepted once every entry was settled, failed, or only waits for its second
    /// look; after 60 s in any case.
    pub(super) fn check_replay(&mut self) {
        if self.journal.replay.accepts_changes {
            return;
        }
        if self.is_suspended() {
            return self.defer_replay();
        }
        let now = self.now.instant;
        while let Some(&(at, seq)) = self.journal.replay.deadlines.first() {
            if at > now {
                break;
            }
            self.fail_replay(seq, "timed out after 32 s");
        }
        let waited = self.journal.replay.engine_deadline.take_if(|at| *at <= now).is_some();
        if waited && !self.engine_is_ready() {
            let remaining = std::mem::take(&mut self.journal.replay.blocking);
            if !remaining.is_empty() {
                let text = format!(
                    "journal replay is waiting for the container engine: {} remaining",
                    format_entry_count(remaining.len())
                );
                self.log(Level::Warn, text);
            }
        }
        if self.journal.replay.blocking.is_empty() || self.journal.replay.overall_deadline <= now {
            self.start_accepting_changes();
        }
    }

    /// While reconciling is held nothing is looked for or removed, and nothing is made that what is
    /// left could be in the way of: its end need not be waited for.
    fn defer_replay(&mut self) {
        self.journal.replay.accepts_changes = true;
        let remaining = std::mem::take(&mut self.journal.replay.blocking).len();
        if remaining > 0 {
            let text = format!(
                "journal replay is deferred until reconciliation resumes: {} remaining",
                format_entry_count(remaining)
            );
            self.log(Level::Info, text);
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
            self.log(Level::Info, text);
        } else if total > 0 {
            self.log(
                Level::Info,
                format!("journal replay finished: {}", format_entry_count(total)),
            );
        }
    }

    fn fail_replay(&mut self, seq: Seq, reason: &str) {
        self.journal.replay.unblock(seq);
        let Some(entry) = self.journal.entries.get(&seq) else { return };
        let Some(instance) = entry.intent.container_name().cloned() else { return };
        self.fail_entry(&instance, reason);
    }

    /// Names of which the first look found nothing are looked up once more, by themselves.
    pub(super) fn schedule_late_create_checks(&mut self, uid: &Uid) {
        let Some(workload) = self.workloads.get_mut(uid) else { return };
        for name in std::mem::take(&mut workload.recheck_names) {
            self.schedule_late_create_check(name);
        }
    }

    /// An engine may still make the container of this name. That holds nothing up.
    pub(super) fn schedule_late_create_check(&mut self, name: ContainerName) {
        let Some(&seq) = self.journal.by_container_name.get(&name) else { return };
        self.journal.replay.unblock(seq);
        let at = self.now.instant + self.timing.late_create;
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
    /// The instance stands for the workload, is being made to, or may do so again.
    pub(super) fn owns(&self, instance: &ContainerName) -> bool {
        let own = |i: &ContainerRecord| i.name == *instance;
        let previous = self.record.previous.as_ref().map(|previous| &previous.container);
        let created = self.record.current.iter().chain(previous).filter(|i| i.id.is_some());
        created.chain(&self.record.next).any(own)
    }

    /// Puts `instance` among those that go, unless it is there or is the workload's own. It is
    /// looked up by its name, not by an id that nothing else vouches for: so its labels have to say
    /// whose it is.
    fn retire_by_name(&mut self, instance: &ContainerName) {
        if self.owns(instance) || self.record.retired.iter().any(|i| i.name == *instance) {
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
