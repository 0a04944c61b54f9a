//! Implements the drain, which stops all workloads before the agent exits.
//!
//! Workloads of one rank stop in parallel, and the next rank follows once they have exited. Each
//! stop is persisted before the signal is sent, so that it does not count as a failure and the
//! workloads start again when the agent does.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::NodeMode;
use crate::domain::dependencies::assign_drain_ranks;
use crate::domain::ids::Uid;
use crate::domain::protocol::effect::{DrainOutcome, Effect, Level};
use crate::domain::protocol::operation::Signal;
use crate::domain::protocol::response::Rejection;
use crate::domain::reconcile::drain::is_stopped;
use crate::domain::state::Cx;
use crate::domain::status::condition::ConditionType;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::{DrainRank, Workload};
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
    pub(crate) fn insert(&mut self, uid: &Uid, rank: DrainRank) {
        self.remove(uid);
        self.remaining.insert((rank, uid.clone()));
        self.ranks.insert(uid.clone(), rank);
    }

    /// Records that a workload has stopped.
    pub(crate) fn remove(&mut self, uid: &Uid) {
        if let Some(rank) = self.ranks.remove(uid) {
            self.remaining.remove(&(rank, uid.clone()));
        }
    }

    fn deadline(&self) -> BootInstant {
        let wait = if self.timed_out { limits::DRAIN_KILL_MS } else { 0 };
        self.started_at + Millis(limits::DRAIN_MS + wait)
    }

    /// Returns true if it is the workload's turn to stop.
    pub(super) fn may_stop(&self, workload: &Workload) -> bool {
        !self.finished && (self.timed_out || self.current_rank == Some(workload.drain_rank()))
    }

    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        self.blocked_until.into_iter().chain([self.deadline()]).min().filter(|_| !self.finished)
    }
}

impl NodeMode {
    /// Returns the signal that stops a container: the `configured` one, unless a drain has timed out.
    pub fn stop_signal(&self, configured: Option<&String>) -> Signal {
        if self.drain.as_ref().is_some_and(|drain| drain.timed_out) {
            return Signal::Kill;
        }
        configured.map(|name| Signal::from_name(name)).unwrap_or_default()
    }

    /// Returns the grace period for a stop: the `configured` one, unless a drain overrides it.
    pub fn stop_grace(&self, configured: Millis) -> Millis {
        self.drain.as_ref().and_then(|drain| drain.per_container).unwrap_or(configured)
    }

    /// Starts a drain. `per_container` overrides the grace period of every stop, including the stops
    /// that are already in progress.
    pub(crate) fn begin_drain(&mut self, cx: &mut Cx, per_container: Option<Millis>) {
        assign_drain_ranks(cx);
        let remaining = cx.workloads.iter().filter(|workload| !is_stopped(workload));
        let remaining: BTreeSet<_> =
            remaining.map(|workload| (workload.drain_rank(), workload.uid().clone())).collect();
        let text = format!(
            "draining: stopping {} within {}; a second signal leaves the rest running",
            format_workload_count(remaining.len()),
            Millis(limits::DRAIN_MS).to_compact_string()
        );
        cx.out.info(text);
        cx.env.suspended = true;
        self.drain = Some(Drain {
            per_container,
            started_at: cx.now(),
            total: remaining.len(),
            ranks: remaining.iter().map(|(rank, uid)| (uid.clone(), *rank)).collect(),
            remaining,
            current_rank: None,
            timed_out: false,
            blocked_until: None,
            finished: false,
        });
        let text = "the agent is shutting down and stopping its workloads";
        cx.set_condition(ConditionType::Draining, text.to_owned());
        if let Some(grace) = per_container {
            let latest = cx.now() + grace;
            cx.workloads.iter_mut().for_each(|workload| workload.shorten_stops(latest));
        }
        cx.workloads.mark_all();
    }

    /// Recomputes the drain's stop order after the desired state has changed.
    pub(crate) fn reorder_drain(&mut self, cx: &mut Cx) {
        let Some(drain) = &mut self.drain else { return };
        assign_drain_ranks(cx);
        let remaining: Vec<Uid> = drain.ranks.keys().cloned().collect();
        for workload in remaining.iter().filter_map(|uid| cx.workloads.get(uid)) {
            drain.insert(workload.uid(), workload.drain_rank());
        }
    }

    /// Updates the drain's set of remaining workloads, depending on whether this workload has
    /// stopped or is running again.
    pub(crate) fn update_drain_progress(&mut self, cx: &mut Cx, uid: &Uid) {
        let (Some(drain), Some(workload)) = (&mut self.drain, cx.workloads.get(uid)) else {
            return;
        };
        if is_stopped(workload) {
            drain.remove(uid);
        } else {
            drain.insert(uid, workload.drain_rank());
        }
    }

    /// Removes a deleted workload from the drain.
    pub(crate) fn remove_from_drain(&mut self, workload: &Workload) {
        if let Some(drain) = &mut self.drain {
            drain.remove(workload.uid());
        }
    }

    /// Marks the remaining workloads to be killed if the drain has just timed out. Returns true if
    /// so, in which case a reconcile pass must follow.
    pub fn check_drain_timeout(&mut self, cx: &mut Cx) -> bool {
        let now = cx.now();
        let is_overdue =
            |drain: &&mut Drain| !drain.finished && !drain.timed_out && drain.deadline() <= now;
        let Some(drain) = self.drain.as_mut().filter(is_overdue) else { return false };
        drain.timed_out = true;
        for (_, uid) in &drain.remaining {
            cx.update(uid, |workload, _| workload.shorten_stops(now));
            cx.workloads.mark(uid);
        }
        true
    }

    /// Marks the workloads of the next rank as due if the current rank has stopped. Returns true if
    /// the rank changed, in which case a reconcile pass must follow.
    pub fn advance_drain_rank(&mut self, cx: &mut Cx) -> bool {
        let Some(drain) = self.drain.as_mut().filter(|drain| !drain.finished) else { return false };
        let next = drain.remaining.first().map(|(rank, _)| *rank);
        if mem::replace(&mut drain.current_rank, next) == next {
            return false;
        }
        let in_rank = drain.remaining.iter().take_while(|(rank, _)| Some(*rank) == next);
        in_rank.for_each(|(_, uid)| cx.workloads.mark(uid));
        true
    }

    /// Ends the drain once all workloads have stopped, or when it has been blocked or has waited for
    /// killed workloads for too long.
    pub(crate) fn finish_drain_if_done(&mut self, cx: &mut Cx, engine_ready: bool) {
        let Some(drain) = self.drain.as_mut().filter(|drain| !drain.finished) else { return };
        let (now, give_up_at) = (cx.now(), cx.deadline_in(limits::DRAIN_BLOCKED_MS));
        let is_blocked = !engine_ready || cx.store.is_failing();
        drain.blocked_until = is_blocked.then(|| drain.blocked_until.unwrap_or(give_up_at));
        let gives_up = drain.blocked_until.is_some_and(|at| at <= now)
            || drain.timed_out && drain.deadline() <= now;
        if !drain.remaining.is_empty() && !gives_up {
            return;
        }
        let cause = if cx.store.is_failing() {
            " because the stops cannot be written to the store"
        } else if !engine_ready {
            " because the container engine is unreachable"
        } else {
            ""
        };
        drain.finished = true;
        let elapsed_secs = cx.now().since(drain.started_at).0 / 1_000;
        let text = match drain.remaining.len() {
            0 => format!(
                "drained: {} stopped in {elapsed_secs} s",
                format_workload_count(drain.total)
            ),
            remaining => {
                let names = drain.remaining.iter().take(limits::MAX_MANIFEST_NAMES_LISTED);
                let names = names.filter_map(|(_, uid)| cx.workloads.get(uid));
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
        cx.out.emit(Effect::Log(level, text));
        cx.out.emit(Effect::Drained(outcome));
    }
}

/// Returns the rejection for a request that arrives while the agent is draining.
pub(crate) fn draining_rejection() -> Rejection {
    let text = "the agent is shutting down and accepts no changes; its workloads are being stopped \
             and will start again when the agent does";
    Rejection::ShuttingDown(text.to_owned())
}

fn format_workload_count(count: usize) -> String {
    if count == 1 { "1 workload".to_owned() } else { format!("{count} workloads") }
}
