//! The end of the agent. At a shutdown what just ended was interrupted.
//!
//! The drain: before the agent ends it stops its workloads, those of one rank side by side, the
//! next rank when they have ended. Each stop is recorded as the agent's own before it is sent, so
//! that it counts nothing and the next agent starts them all again.

use std::collections::{BTreeMap, BTreeSet};

use super::Reconciler;
use crate::domain::drain::{DrainRank, is_stopped};
use crate::domain::effect::{Effect, Level, Rejection, Response};
use crate::domain::gather::Gather;
use crate::domain::lifecycle::{Context, Workload};
use crate::domain::names::Uid;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// How far the drain is.
#[derive(Debug)]
pub(super) struct Drain {
    per_container: Option<Millis>,
    started_at: BootInstant,
    /// Those that have not ended, by when they are stopped.
    remaining: BTreeSet<(DrainRank, Uid)>,
    /// The places that they have among those: a declaration that was on its way may change them.
    ranks: BTreeMap<Uid, DrainRank>,
    total: usize,
    /// Whose turn it is.
    current_rank: Option<DrainRank>,
    /// The time is over: the rest is killed, in no order.
    timed_out: bool,
    /// Stops can be neither recorded nor sent, and are not waited for any longer than this.
    blocked_until: Option<BootInstant>,
    finished: bool,
}

impl Drain {
    /// It has not ended.
    fn insert(&mut self, uid: &Uid, rank: DrainRank) {
        self.remove(uid);
        self.remaining.insert((rank, uid.clone()));
        self.ranks.insert(uid.clone(), rank);
    }

    /// It has ended.
    fn remove(&mut self, uid: &Uid) {
        if let Some(rank) = self.ranks.remove(uid) {
            self.remaining.remove(&(rank, uid.clone()));
        }
    }

    pub(super) fn may_stop_rank(&self, rank: DrainRank) -> bool {
        !self.finished && (self.timed_out || self.current_rank == Some(rank))
    }

    /// The time is over: what still lives is killed.
    pub(super) fn is_timed_out(&self) -> bool {
        self.timed_out
    }

    /// How long a stop may take that the manifest gives `grace`.
    pub(super) fn grace(&self, grace: Millis) -> Millis {
        self.per_container.unwrap_or(grace)
    }

    fn deadline(&self) -> BootInstant {
        let wait = if self.timed_out { limits::DRAIN_KILL_MS } else { 0 };
        self.started_at + Millis(limits::DRAIN_MS + wait)
    }

    fn next_deadline(&self) -> Option<BootInstant> {
        let deadlines = [Some(self.deadline()), self.blocked_until];
        deadlines.into_iter().flatten().min().filter(|_| !self.finished)
    }
}

impl Reconciler {
    pub(super) fn drain_deadline(&self) -> Option<BootInstant> {
        self.drain.as_ref().and_then(Drain::next_deadline)
    }

    /// At a shutdown of the device the containers are told first.
    pub(super) fn on_stopping(&mut self) {
        let context = Context { now: self.now, boot: &self.boot, timing: &self.timing };
        let engine_up = self.engine.up;
        let mut reclassified = BTreeSet::new();
        for (uid, workload) in &mut self.workloads {
            workload.shutting_down = true;
            if workload.reclassify_recent_exits(engine_up, context) {
                reclassified.insert(uid.clone());
            }
        }
        for uid in &reclassified {
            // Nothing is planned any more.
            self.queue_flush_if_dirty(uid);
            self.publish(uid);
        }
    }

    pub(super) fn on_drain(&mut self, per_container: Option<Millis>) {
        if self.drain.is_some() {
            return;
        }
        if self.quiesced.is_some() {
            // The next agent is held, too: nobody would start them again.
            self.log(
                Level::Info,
                "skipping the drain because reconciliation is paused; leaving workloads running",
            );
            return self.effects.push(Effect::Drained(false));
        }
        self.on_stopping();
        self.assign_drain_ranks();
        let remaining = self.workloads.values().filter(|workload| !is_stopped(workload));
        let remaining: BTreeSet<_> = remaining
            .map(|workload| (DrainRank::in_drain(workload), workload.record.uid.clone()))
            .gather();
        let text = format!(
            "draining: stopping {} within {}; a second signal leaves the rest running",
            format_workload_count(remaining.len()),
            Millis(limits::DRAIN_MS).to_compact_string()
        );
        self.log(Level::Info, text);
        self.drain = Some(Drain {
            per_container,
            started_at: self.now.instant,
            total: remaining.len(),
            ranks: remaining.iter().map(|(rank, uid)| (uid.clone(), *rank)).collect(),
            remaining,
            current_rank: None,
            timed_out: false,
            blocked_until: None,
            finished: false,
        });
        let text = "the agent is shutting down and stopping its workloads";
        self.conditions.insert("draining", text.to_owned());
        self.reject_queued_requests();
        self.drop_signals("the agent is shutting down");
        self.cancel_all_pulls();
        self.shorten_stops(per_container);
        self.mark_all();
    }

    /// Changes are not accepted any more.
    pub(super) fn check_not_draining(&self) -> Result<(), Rejection> {
        if self.drain.is_some() { Err(draining_rejection()) } else { Ok(()) }
    }

    fn reject_queued_requests(&mut self) {
        for (request_id, _) in std::mem::take(&mut self.queued_requests) {
            self.respond(request_id, Response::Rejected(draining_rejection()));
        }
    }

    /// Stops that are under way take no longer than those to come.
    fn shorten_stops(&mut self, max_grace: Option<Millis>) {
        let Some(max_grace) = max_grace else { return };
        let latest = self.now.instant + max_grace;
        for workload in self.workloads.values_mut() {
            for deadline in workload.stop_deadlines_mut() {
                *deadline = deadline.map(|at| at.min(latest));
            }
        }
    }

    /// Something else is declared than when it began.
    pub(super) fn reorder_drain(&mut self) {
        self.assign_drain_ranks();
        let Some(drain) = &mut self.drain else { return };
        let remaining: Vec<Uid> = drain.ranks.keys().cloned().collect();
        for workload in remaining.iter().filter_map(|uid| self.workloads.get(uid)) {
            drain.insert(&workload.record.uid, DrainRank::in_drain(workload));
        }
    }

    /// Whether the workload has ended, or lives again.
    pub(super) fn update_drain_progress(&mut self, uid: &Uid) {
        let (Some(drain), Some(workload)) = (&mut self.drain, self.workloads.get(uid)) else {
            return;
        };
        if is_stopped(workload) {
            drain.remove(uid);
        } else {
            drain.insert(uid, DrainRank::in_drain(workload));
        }
    }

    /// The workload is gone.
    pub(super) fn remove_from_drain(&mut self, workload: &Workload) {
        if let Some(drain) = &mut self.drain {
            drain.remove(&workload.record.uid);
        }
    }

    /// Gives the turn to the next rank, kills when the time is over, and ends.
    pub(super) fn advance_drain(&mut self) {
        let can_stop = self.engine_is_ready() && self.is_store_writable();
        let give_up_at = self.deadline_in(limits::DRAIN_BLOCKED_MS);
        let now = self.now.instant;
        let Some(drain) = self.drain.as_mut().filter(|drain| !drain.finished) else { return };
        drain.blocked_until =
            if can_stop { None } else { Some(drain.blocked_until.unwrap_or(give_up_at)) };
        if !drain.timed_out && drain.deadline() <= now {
            self.kill_remaining();
        }
        self.advance_drain_rank();
        let Some(drain) = &self.drain else { return };
        let blocked = drain.blocked_until.is_some_and(|at| at <= now);
        if drain.remaining.is_empty() || blocked || (drain.timed_out && drain.deadline() <= now) {
            self.finish_drain();
        }
    }

    fn advance_drain_rank(&mut self) {
        loop {
            let Some(drain) = &mut self.drain else { return };
            let next = drain.remaining.first().map(|(rank, _)| *rank);
            if next == drain.current_rank {
                return;
            }
            drain.current_rank = next;
            let in_rank = drain.remaining.iter().filter(|(rank, _)| Some(*rank) == next);
            let in_rank: Vec<Uid> = in_rank.map(|(_, uid)| uid.clone()).collect();
            in_rank.iter().for_each(|uid| self.mark(uid));
            self.run_pass();
        }
    }

    fn kill_remaining(&mut self) {
        let now = self.now.instant;
        let Some(drain) = &mut self.drain else { return };
        drain.timed_out = true;
        let remaining: Vec<Uid> = drain.remaining.iter().map(|(_, uid)| uid.clone()).collect();
        for uid in &remaining {
            self.with_workload(uid, |workload, _| {
                for deadline in workload.stop_deadlines_mut() {
                    *deadline = deadline.map(|at| at.min(now));
                }
            });
            self.mark(uid);
        }
        self.run_pass();
    }

    fn finish_drain(&mut self) {
        let cause = if !self.is_store_writable() {
            " because the stops cannot be written to the store"
        } else if !self.engine_is_ready() {
            " because the container engine is unreachable"
        } else {
            ""
        };
        let Some(drain) = &mut self.drain else { return };
        drain.finished = true;
        let elapsed_secs = self.now.instant.since(drain.started_at).0 / 1_000;
        let text = match drain.remaining.len() {
            0 => format!(
                "drained: {} stopped in {elapsed_secs} s",
                format_workload_count(drain.total)
            ),
            remaining => {
                let names = drain.remaining.iter().take(limits::MAX_MANIFEST_NAMES_LISTED);
                let names = names.filter_map(|(_, uid)| self.workloads.get(uid));
                let names: Vec<String> =
                    names.map(|workload| workload.record.manifest.key.to_string()).collect();
                format!(
                    "drain gave up after {elapsed_secs} s{cause}; {} not stopped: {}",
                    format_workload_count(remaining),
                    names.join(", ")
                )
            }
        };
        let all_stopped = drain.remaining.is_empty();
        self.log(if all_stopped { Level::Info } else { Level::Warn }, text);
        self.effects.push(Effect::Drained(all_stopped));
    }
}

/// To whoever wants a change.
pub(super) fn draining_rejection() -> Rejection {
    let text = "the agent is shutting down and accepts no changes; its workloads are being stopped \
             and will start again when the agent does";
    Rejection::ShuttingDown(text.to_owned())
}

fn format_workload_count(count: usize) -> String {
    if count == 1 { "1 workload".to_owned() } else { format!("{count} workloads") }
}
