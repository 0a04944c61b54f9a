//! Replays the journal at startup: operations that an earlier agent process left unfinished are
//! completed before changes are accepted. All entries are replayed in parallel, and one that takes
//! too long blocks only its own workload.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::Journal;
use crate::domain::ids::{ContainerId, ContainerName, Uid};
use crate::domain::record::journal_entry::{Entry, Intent, Seq};
use crate::domain::state::Cx;
use crate::domain::status::node::ReplayProgress;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// The progress of the journal replay at startup.
#[derive(Debug, Default)]
pub(crate) struct Replay {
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
    pub(crate) fn remove(&mut self, seq: Seq) {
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

    pub(crate) fn next_deadline(&self) -> Option<BootInstant> {
        if self.accepts_changes {
            return None;
        }
        let entry = self.deadlines.first().map(|(at, _)| *at);
        [entry, self.engine_deadline, Some(self.overall_deadline)].into_iter().flatten().min()
    }
}

impl Journal {
    /// Returns true once the journal replay has finished or timed out, so that changes are
    /// accepted.
    pub(crate) fn accepts_changes(&self) -> bool {
        self.replay.accepts_changes
    }

    /// Returns the progress of the replay, or `None` once the agent accepts changes.
    pub(crate) fn replay_progress(&self) -> Option<ReplayProgress> {
        let replay = &self.replay;
        let done = replay.total - replay.blocking.len();
        (!replay.accepts_changes).then_some(ReplayProgress { done, total: replay.total })
    }

    /// Starts replaying the journal entries that an earlier agent process left, in order. Called
    /// once at startup, before any event is handled.
    pub(crate) fn start_replay(&mut self, cx: &mut Cx, engine_ready: bool, entries: Vec<Entry>) {
        self.replay.engine_deadline = Some(cx.deadline_in(limits::REPLAY_ENTRY_MS));
        self.replay.overall_deadline = cx.deadline_in(limits::REPLAY_MS);
        let mut seqs = Vec::new();
        for mut entry in entries {
            let seq = entry.seq;
            if let Intent::Unreadable { kind, .. } = &entry.intent {
                let text = format!(
                    "journal entry {} ({kind}) cannot be read and was left in place: {}",
                    seq.0, entry.error
                );
                cx.out.warn(text);
                self.publish_entry(cx, entry);
                continue;
            }
            entry.token.clone_from(&self.token);
            entry.attempts = entry.attempts.saturating_add(1);
            entry.error.clear();
            seqs.push(seq);
            self.replay.blocking.insert(seq);
            self.replay.unresolved.insert(seq);
            let intent = entry.intent.clone();
            self.publish_entry(cx, entry);
            let container_name = intent.container_name().cloned();
            let before = container_name.and_then(|name| self.by_container_name.insert(name, seq));
            if let Some(before) = before {
                // A commit with an unknown outcome left an older entry for the same container. The
                // newer entry supersedes it.
                self.replay.unblock(before);
                self.retry_at = Some(cx.now());
                self.defer_resolution(cx, before);
            }
            self.replay_intent(cx, &intent);
        }
        self.replay.total = seqs.len();
        self.unclaimed.extend(&seqs);
        self.claim_entries(cx, &seqs);
        self.check_replay(cx, engine_ready);
    }

    /// Replays one journal entry by scheduling the removal of the container it names. If the
    /// workload's record owns that container, the entry is only resolved.
    fn replay_intent(&mut self, cx: &mut Cx, intent: &Intent) {
        let (Some(uid), Some(container_name)) = (intent.uid(), intent.container_name()) else {
            return;
        };
        let Some(workload) = cx.workloads.get_mut(uid) else {
            let may_be_created_late = matches!(intent, Intent::Create { .. });
            return self.schedule_orphan_cleanup(
                container_name.clone(),
                container_of(intent).cloned(),
                may_be_created_late,
                cx.now(),
            );
        };
        workload.replay(intent);
        cx.workloads.mark(uid);
    }

    /// Starts the replay timeout of a container's journal entry when an engine operation is sent
    /// for it. Does nothing once the replay has ended.
    pub(crate) fn start_replay_timer(&mut self, cx: &mut Cx, container_name: &ContainerName) {
        if self.accepts_changes() {
            return;
        }
        let deadline = cx.deadline_in(limits::REPLAY_ENTRY_MS);
        if let Some(&seq) = self.by_container_name.get(container_name) {
            self.replay.start_timer(seq, deadline);
        }
    }

    /// Starts accepting changes once every replayed journal entry is resolved, has failed, or only
    /// awaits a recheck for a late create, and after 60 s at the latest.
    pub(crate) fn check_replay(&mut self, cx: &mut Cx, engine_ready: bool) {
        if self.replay.accepts_changes {
            return;
        }
        if cx.env.suspended {
            return self.defer_replay(cx);
        }
        let now = cx.now();
        while let Some(&(at, seq)) = self.replay.deadlines.first() {
            if at > now {
                break;
            }
            let reason = format!("timed out after {}", Millis(limits::REPLAY_ENTRY_MS));
            self.fail_replay(cx, seq, &reason);
        }
        let waited = self.replay.engine_deadline.take_if(|at| *at <= now).is_some();
        if waited && !engine_ready {
            let remaining = mem::take(&mut self.replay.blocking);
            if !remaining.is_empty() {
                let text = format!(
                    "journal replay is waiting for the container engine: {} remaining",
                    format_entry_count(remaining.len())
                );
                cx.out.warn(text);
            }
        }
        if self.replay.blocking.is_empty() || self.replay.overall_deadline <= now {
            self.start_accepting_changes(cx);
        }
    }

    /// Accepts changes without finishing the journal replay, because reconciliation is suspended.
    /// Nothing is inspected or removed in that state, and nothing is created that could conflict
    /// with an unfinished entry.
    fn defer_replay(&mut self, cx: &mut Cx) {
        self.replay.accepts_changes = true;
        let remaining = mem::take(&mut self.replay.blocking).len();
        if remaining > 0 {
            let text = format!(
                "journal replay is deferred until reconciliation resumes: {} remaining",
                format_entry_count(remaining)
            );
            cx.out.info(text);
        }
    }

    fn start_accepting_changes(&mut self, cx: &mut Cx) {
        let replay = &mut self.replay;
        replay.accepts_changes = true;
        let (total, resolved) = (replay.total, replay.total - replay.unresolved.len());
        if resolved < total {
            let text = format!(
                "journal replay resolved {}; continuing with {} more in the background",
                format_entry_count(resolved),
                total - resolved
            );
            cx.out.info(text);
        } else if total > 0 {
            cx.out.info(format!("journal replay finished: {}", format_entry_count(total)));
        }
    }

    fn fail_replay(&mut self, cx: &mut Cx, seq: Seq, reason: &str) {
        self.replay.unblock(seq);
        let Some(entry) = self.entries.get(&seq) else { return };
        let Some(container_name) = entry.intent.container_name().cloned() else { return };
        self.fail_entry(cx, &container_name, reason);
    }

    /// Schedules a recheck for each of the workload's container names that an interrupted create
    /// may still produce, after the first inspect found nothing.
    pub(super) fn schedule_late_create_checks(&mut self, cx: &mut Cx, uid: &Uid) {
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        for name in workload.take_names_to_recheck() {
            self.schedule_late_create_check(cx, name);
        }
    }

    /// Schedules a later inspect of `name`, because the engine may still complete an interrupted
    /// create. The wait does not block the replay or any workload.
    pub(super) fn schedule_late_create_check(&mut self, cx: &mut Cx, name: ContainerName) {
        let Some(&seq) = self.by_container_name.get(&name) else { return };
        self.replay.unblock(seq);
        let at = cx.now() + cx.env.timing.late_create;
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
