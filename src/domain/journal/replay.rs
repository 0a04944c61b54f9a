//! Replays the journal at startup: operations that an earlier agent process left unfinished are
//! completed before changes are accepted. All entries are replayed in parallel, and one that takes
//! too long blocks only its own workload.

use std::collections::BTreeSet;
use std::mem;

use super::Journal;
use super::orphans::Orphan;
use crate::domain::ids::ContainerName;
use crate::domain::record::{Entry, Intent, Seq};
use crate::domain::state::{Cx, PriorityQueue};
use crate::domain::status::ReplayProgress;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;
use crate::util::text::count_of;

/// The progress of the journal replay at startup.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// The number of readable journal entries found at startup.
    total: usize,
    /// The journal entries being replayed at startup that still keep the agent from accepting
    /// changes.
    blocking: BTreeSet<Seq>,
    /// The journal entries found at startup whose operations have not been finished yet.
    pub(super) unresolved: BTreeSet<Seq>,
    /// The replay deadline of each journal entry: 32 s after the first engine operation for its
    /// container was sent.
    deadlines: PriorityQueue<Seq, BootInstant>,
    /// True once the journal replay at startup no longer keeps the agent from accepting changes to
    /// the desired state.
    accepts_changes: bool,
    /// When the journal replay at startup stops waiting for an unreachable container engine.
    engine_deadline: Option<BootInstant>,
    /// The latest time at which a starting agent accepts changes to the desired state, whether or
    /// not the journal replay has finished.
    overall_deadline: BootInstant,
}

impl Replay {
    /// Stops waiting for one journal entry at startup, so that it no longer keeps the agent from
    /// accepting changes. Called when the entry has finished or failed, or only needs a later check
    /// for a container that the engine created late.
    pub(super) fn unblock(&mut self, seq: Seq) {
        self.blocking.remove(&seq);
        self.deadlines.remove(&seq);
    }

    /// Stops waiting for the journal entries that are being replayed at startup, so that the agent
    /// can accept changes. Returns the number of unfinished entries as text, such as `2 entries`,
    /// if there are any.
    fn unblock_all(&mut self) -> Option<String> {
        let count = mem::take(&mut self.blocking).len();
        (count > 0).then(|| count_of(count, "entry", "entries"))
    }

    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        let all = [self.deadlines.lowest(), self.engine_deadline, Some(self.overall_deadline)];
        all.into_iter().flatten().min().filter(|_| !self.accepts_changes)
    }
}

impl Journal {
    /// Returns true once the journal replay has finished or timed out, so that changes are
    /// accepted.
    pub fn accepts_changes(&self) -> bool {
        self.replay.accepts_changes
    }

    /// Returns the progress of the journal replay at startup, or `None` once the agent accepts
    /// changes to the desired state.
    pub fn replay_progress(&self) -> Option<ReplayProgress> {
        let replay = &self.replay;
        let done = replay.total - replay.blocking.len();
        (!replay.accepts_changes).then_some(ReplayProgress { done, total: replay.total })
    }

    /// Starts replaying the journal entries that an earlier agent process left, in order. Called
    /// once at startup, before any event is handled.
    pub fn start_replay(&mut self, cx: &mut Cx, entries: Vec<Entry>) {
        self.replay.engine_deadline = Some(cx.deadline_in(limits::REPLAY_ENTRY_MS));
        self.replay.overall_deadline = cx.deadline_in(limits::REPLAY_TIMEOUT_MS);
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
            let Some((uid, name)) = intent.uid().zip(intent.container_name()) else { continue };
            if let Some(before) = self.by_container_name.insert(name.clone(), seq) {
                // A commit with an unknown outcome left an older journal entry for the same
                // container. The newer entry supersedes it.
                self.replay.unblock(before);
                self.retry_at = Some(cx.now());
                self.defer_resolution(cx, before);
            }
            // Schedule the removal of the container that the replayed journal entry names. If the
            // workload's record owns that container, only the entry is deleted.
            if cx.workloads.contains(uid) {
                cx.update_and_mark(uid, |workload, _| workload.replay(&intent));
            } else {
                self.orphan_cleanup.add(name, Orphan::from_intent(&intent), cx.now());
            }
        }
        self.replay.total = seqs.len();
        self.unclaimed.extend(&seqs);
        self.claim_entries(cx, &seqs);
        self.check_replay(cx, false);
    }

    /// Starts the replay timeout of a container's journal entry when the first engine operation is
    /// sent for it. Does nothing once the replay has ended.
    pub fn start_replay_timer(&mut self, now: BootInstant, name: &ContainerName) {
        let Some(seq) = self.by_container_name.get(name) else { return };
        let Replay { accepts_changes, blocking, deadlines, .. } = &mut self.replay;
        if !*accepts_changes && blocking.contains(seq) && deadlines.get(seq).is_none() {
            deadlines.set(seq, now + Millis(limits::REPLAY_ENTRY_MS));
        }
    }

    /// Ends the startup recovery, so that the agent accepts changes to the desired state. This
    /// happens after 60 s, or as soon as every replayed journal entry has finished, has failed, or
    /// only needs a later check for a container that the engine created late.
    pub fn check_replay(&mut self, cx: &mut Cx, engine_ready: bool) {
        if self.replay.accepts_changes {
            return;
        }
        if cx.env.suspended {
            // Accept changes without waiting for the journal replay, which cannot run while
            // reconciliation is paused. This is safe because the paused agent creates no container
            // that could conflict with an unfinished journal entry.
            self.replay.accepts_changes = true;
            if let Some(left) = self.replay.unblock_all() {
                let text = "journal replay is deferred until reconciliation resumes";
                cx.out.info(format!("{text}: {left} remaining"));
            }
            return;
        }
        let now = cx.now();
        while let Some(seq) = self.replay.deadlines.pop_if(|at| *at <= now) {
            self.replay.unblock(seq);
            if let Some(name) = self.container_name(seq).cloned() {
                let timeout = Millis(limits::REPLAY_ENTRY_MS);
                self.fail_entry(cx, &name, &format!("timed out after {timeout}"));
            }
        }
        let waited = self.replay.engine_deadline.take_if(|at| *at <= now).is_some();
        if waited
            && !engine_ready
            && let Some(left) = self.replay.unblock_all()
        {
            cx.out.warn(format!(
                "journal replay is waiting for the container engine: {left} remaining"
            ));
        }
        if self.replay.blocking.is_empty() || self.replay.overall_deadline <= now {
            self.start_accepting_changes(cx);
        }
    }

    fn start_accepting_changes(&mut self, cx: &mut Cx) {
        let replay = &mut self.replay;
        replay.accepts_changes = true;
        let (total, resolved) = (replay.total, replay.total - replay.unresolved.len());
        if resolved < total {
            let (left, resolved) = (total - resolved, count_of(resolved, "entry", "entries"));
            cx.out.info(format!(
                "journal replay resolved {resolved}; continuing with {left} more in the background"
            ));
        } else if total > 0 {
            cx.out
                .info(format!("journal replay finished: {}", count_of(total, "entry", "entries")));
        }
    }

    /// Schedules a later inspect of the container `name`, because the engine may still complete an
    /// interrupted create call. The wait does not block the journal replay or any workload.
    pub(super) fn schedule_late_create_check(&mut self, cx: &mut Cx, name: ContainerName) {
        let Some(&seq) = self.by_container_name.get(&name) else { return };
        self.replay.unblock(seq);
        let at = cx.now() + cx.env.timing.late_create;
        self.orphan_cleanup.add(&name, Orphan::default(), at);
    }
}
