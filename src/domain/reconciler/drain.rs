//! Handles the agent's shutdown. Containers that exited just before it count as interrupted, not as
//! crashed.
//!
//! A drain stops all workloads before the agent exits. Workloads of one rank stop in parallel, and
//! the next rank follows once they have exited. Each stop is persisted before the signal is sent,
//! so that it does not count as a failure and the workloads start again when the agent does.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::Reconciler;
use crate::domain::ids::Uid;
use crate::domain::protocol::effect::{DrainOutcome, Effect, Level};
use crate::domain::protocol::response::Rejection;
use crate::domain::reconcile::drain::is_stopped;
use crate::domain::status::condition::ConditionType;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::Workload;
use crate::domain::workload::dependency_state::DrainRank;
use crate::limits;

/// The progress of a drain, which stops all workloads before the agent exits.
#[derive(Debug)]
pub(super) struct Drain {
    per_container: Option<Millis>,
    started_at: BootInstant,
    /// The workloads that are still running, in stop order.
    remaining: BTreeSet<(DrainRank, Uid)>,
    /// The rank of each remaining workload. A spec change that was in flight when the drain began
    /// may change it.
    ranks: BTreeMap<Uid, DrainRank>,
    total: usize,
    /// The rank whose workloads are currently being stopped.
    current_rank: Option<DrainRank>,
    /// True once the drain has timed out. All remaining workloads are then killed, in no particular
    /// order.
    timed_out: bool,
    /// When the drain gives up, set while stops can be neither persisted nor sent.
    blocked_until: Option<BootInstant>,
    finished: bool,
}

impl Drain {
    /// Records that a workload is still running and has the given rank in the stop order.
    fn insert(&mut self, uid: &Uid, rank: DrainRank) {
        self.remove(uid);
        self.remaining.insert((rank, uid.clone()));
        self.ranks.insert(uid.clone(), rank);
    }

    /// Records that a workload has stopped.
    fn remove(&mut self, uid: &Uid) {
        if let Some(rank) = self.ranks.remove(uid) {
            self.remaining.remove(&(rank, uid.clone()));
        }
    }

    pub(super) fn may_stop_rank(&self, rank: DrainRank) -> bool {
        !self.finished && (self.timed_out || self.current_rank == Some(rank))
    }

    /// Returns true if the drain has timed out, so that the remaining workloads are killed.
    pub(super) fn is_timed_out(&self) -> bool {
        self.timed_out
    }

    /// Returns the grace period for a stop during the drain: the configured override, or else the
    /// manifest's `grace`.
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

    /// Treats recent container exits as interruptions, because a host shutdown signals the
    /// containers before the agent.
    pub(super) fn on_stopping(&mut self) {
        let context = self.cx.env.context();
        let engine_up = self.engine.up;
        let mut reclassified = BTreeSet::new();
        for workload in self.cx.workloads.iter_mut() {
            workload.restart.shutting_down = true;
            if workload.reclassify_recent_exits(engine_up, context) {
                reclassified.insert(workload.uid().clone());
            }
        }
        for uid in &reclassified {
            // No more reconcile passes will run for the workload, so queue its write and publish
            // its status here.
            self.cx.queue_flush_if_dirty(uid);
            self.publish(uid);
        }
    }

    pub(super) fn on_drain(&mut self, per_container: Option<Millis>) {
        if self.drain.is_some() {
            return;
        }
        if self.quiesced.is_some() {
            // The quiesce outlasts an agent restart, so nothing would start the workloads again.
            self.cx.out.info(
                "skipping the drain because reconciliation is paused; leaving workloads running",
            );
            return self.cx.out.emit(Effect::Drained(DrainOutcome::Incomplete));
        }
        self.on_stopping();
        self.assign_drain_ranks();
        let remaining = self.cx.workloads.iter().filter(|workload| !is_stopped(workload));
        let remaining: BTreeSet<_> = remaining
            .map(|workload| (DrainRank::in_drain(workload), workload.uid().clone()))
            .collect();
        let text = format!(
            "draining: stopping {} within {}; a second signal leaves the rest running",
            format_workload_count(remaining.len()),
            Millis(limits::DRAIN_MS).to_compact_string()
        );
        self.cx.out.info(text);
        self.cx.env.suspended = true;
        self.drain = Some(Drain {
            per_container,
            started_at: self.cx.now(),
            total: remaining.len(),
            ranks: remaining.iter().map(|(rank, uid)| (uid.clone(), *rank)).collect(),
            remaining,
            current_rank: None,
            timed_out: false,
            blocked_until: None,
            finished: false,
        });
        let text = "the agent is shutting down and stopping its workloads";
        self.cx.set_condition(ConditionType::Draining, text.to_owned());
        self.reject_queued_requests();
        self.drop_signals("the agent is shutting down");
        self.cancel_all_pulls();
        self.shorten_stops(per_container);
        self.cx.workloads.mark_all();
    }

    /// Rejects a request if the agent is draining its workloads before it exits.
    pub(super) fn check_not_draining(&self) -> Result<(), Rejection> {
        if self.drain.is_some() { Err(draining_rejection()) } else { Ok(()) }
    }

    fn reject_queued_requests(&mut self) {
        for (request_id, _) in mem::take(&mut self.queued_requests) {
            self.cx.out.reject(request_id, draining_rejection());
        }
    }

    /// Limits the stops that are already in progress to the drain's grace period.
    fn shorten_stops(&mut self, max_grace: Option<Millis>) {
        let Some(max_grace) = max_grace else { return };
        let latest = self.cx.now() + max_grace;
        for workload in self.cx.workloads.iter_mut() {
            for deadline in workload.stop_deadlines_mut() {
                *deadline = deadline.map(|at| at.min(latest));
            }
        }
    }

    /// Recomputes the drain's stop order after the desired state has changed.
    pub(super) fn reorder_drain(&mut self) {
        self.assign_drain_ranks();
        let Some(drain) = &mut self.drain else { return };
        let remaining: Vec<Uid> = drain.ranks.keys().cloned().collect();
        for workload in remaining.iter().filter_map(|uid| self.cx.workloads.get(uid)) {
            drain.insert(workload.uid(), DrainRank::in_drain(workload));
        }
    }

    /// Updates the drain's set of remaining workloads, depending on whether this workload has
    /// stopped or is running again.
    pub(super) fn update_drain_progress(&mut self, uid: &Uid) {
        let (Some(drain), Some(workload)) = (&mut self.drain, self.cx.workloads.get(uid)) else {
            return;
        };
        if is_stopped(workload) {
            drain.remove(uid);
        } else {
            drain.insert(uid, DrainRank::in_drain(workload));
        }
    }

    /// Removes a deleted workload from the drain.
    pub(super) fn remove_from_drain(&mut self, workload: &Workload) {
        if let Some(drain) = &mut self.drain {
            drain.remove(workload.uid());
        }
    }

    /// Advances the drain: moves on to the next rank, kills the remaining workloads on timeout, and
    /// finishes when done or blocked.
    pub(super) fn advance_drain(&mut self) {
        let can_stop = self.engine_is_ready() && !self.cx.store.is_failing();
        let give_up_at = self.cx.deadline_in(limits::DRAIN_BLOCKED_MS);
        let now = self.cx.now();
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
            in_rank.iter().for_each(|uid| self.cx.workloads.mark(uid));
            self.run_pass();
        }
    }

    fn kill_remaining(&mut self) {
        let now = self.cx.now();
        let Some(drain) = &mut self.drain else { return };
        drain.timed_out = true;
        let remaining: Vec<Uid> = drain.remaining.iter().map(|(_, uid)| uid.clone()).collect();
        for uid in &remaining {
            self.cx.update(uid, |workload, _| {
                for deadline in workload.stop_deadlines_mut() {
                    *deadline = deadline.map(|at| at.min(now));
                }
            });
            self.cx.workloads.mark(uid);
        }
        self.run_pass();
    }

    fn finish_drain(&mut self) {
        let cause = if self.cx.store.is_failing() {
            " because the stops cannot be written to the store"
        } else if !self.engine_is_ready() {
            " because the container engine is unreachable"
        } else {
            ""
        };
        let Some(drain) = &mut self.drain else { return };
        drain.finished = true;
        let elapsed_secs = self.cx.now().since(drain.started_at).0 / 1_000;
        let text = match drain.remaining.len() {
            0 => format!(
                "drained: {} stopped in {elapsed_secs} s",
                format_workload_count(drain.total)
            ),
            remaining => {
                let names = drain.remaining.iter().take(limits::MAX_MANIFEST_NAMES_LISTED);
                let names = names.filter_map(|(_, uid)| self.cx.workloads.get(uid));
                let names: Vec<String> = names.map(|workload| workload.key().to_string()).collect();
                format!(
                    "drain gave up after {elapsed_secs} s{cause}; {} not stopped: {}",
                    format_workload_count(remaining),
                    names.join(", ")
                )
            }
        };
        let (level, outcome) = if drain.remaining.is_empty() {
            (Level::Info, DrainOutcome::Complete)
        } else {
            (Level::Warn, DrainOutcome::Incomplete)
        };
        self.cx.out.emit(Effect::Log(level, text));
        self.cx.out.emit(Effect::Drained(outcome));
    }
}

/// Returns the rejection for a request that arrives while the agent is draining.
pub(super) fn draining_rejection() -> Rejection {
    let text = "the agent is shutting down and accepts no changes; its workloads are being stopped \
             and will start again when the agent does";
    Rejection::ShuttingDown(text.to_owned())
}

fn format_workload_count(count: usize) -> String {
    if count == 1 { "1 workload".to_owned() } else { format!("{count} workloads") }
}
