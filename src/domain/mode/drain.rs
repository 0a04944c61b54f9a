//! Implements the drain, which stops all workloads before the agent exits.
//!
//! Workloads stop in groups called ranks, in reverse start order and with dependents first. Those
//! of one rank stop in parallel, and the next rank follows once they have exited. Each stop is
//! persisted before the signal is sent, so that it does not count as a failure and the workloads
//! start again when the agent does.

use std::mem;

use super::NodeMode;
use crate::domain::dependencies::assign_drain_ranks;
use crate::domain::ids::Uid;
use crate::domain::protocol::{DrainOutcome, Effect, Rejection, Signal};
use crate::domain::reconcile::drain::is_stopped;
use crate::domain::state::{Cx, PriorityQueue};
use crate::domain::status::ConditionType;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::{DrainRank, Workload};
use crate::limits;
use crate::util::text::count_of;

/// The progress of a drain, which stops all workloads before the agent exits.
#[derive(Debug, Default)]
pub(super) struct Drain {
    per_container: Option<Millis>,
    started_at: BootInstant,
    /// The workloads that the agent still has to stop before it exits, in stop order.
    remaining: PriorityQueue<Uid, DrainRank>,
    total: usize,
    /// The position in the shutdown order of the group of workloads that is currently being
    /// stopped.
    current_rank: Option<DrainRank>,
    /// True once stopping all workloads at shutdown has timed out. All remaining workloads are then
    /// killed, in no particular order.
    timed_out: bool,
    /// When the agent gives up stopping workloads at shutdown. Set only while the store cannot be
    /// written or the engine is unreachable.
    blocked_until: Option<BootInstant>,
    finished: bool,
}

impl Drain {
    fn deadline(&self) -> BootInstant {
        let wait = if self.timed_out { limits::DRAIN_KILL_MS } else { 0 };
        self.started_at + Millis(limits::DRAIN_TIMEOUT_MS + wait)
    }

    /// Returns true if it is the workload's turn to stop while the agent stops all workloads at
    /// shutdown.
    pub(super) fn may_stop(&self, workload: &Workload) -> bool {
        !self.finished && (self.timed_out || self.current_rank == Some(workload.drain_rank()))
    }

    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        self.blocked_until.into_iter().chain([self.deadline()]).min().filter(|_| !self.finished)
    }
}

impl NodeMode {
    /// Returns the signal that stops a container: the `configured` one, or `SIGKILL` once stopping
    /// all workloads at shutdown has timed out.
    pub fn stop_signal(&self, configured: Option<&String>) -> Signal {
        if self.drain.as_ref().is_some_and(|drain| drain.timed_out) {
            return Signal::Kill;
        }
        configured.map(|name| Signal::from_name(name)).unwrap_or_default()
    }

    /// Returns a container's stop grace period while the agent stops all workloads at shutdown:
    /// `configured`, unless the shutdown settings override it. Returns `None` at any other time.
    pub fn drain_grace(&self, configured: Millis) -> Option<Millis> {
        Some(self.drain.as_ref()?.per_container.unwrap_or(configured))
    }

    /// Returns how long a container's `preStop` hooks may take at most, if a drain limits that.
    pub fn drain_hook_limit(&self) -> Option<Millis> {
        let drain = self.drain.as_ref()?;
        if drain.timed_out { Some(Millis(0)) } else { drain.per_container }
    }

    /// Starts a drain, which stops all workloads before the agent exits. `per_container` overrides
    /// the grace period of every stop, including the stops that are already in progress.
    pub fn begin_drain(&mut self, cx: &mut Cx, per_container: Option<Millis>) {
        assign_drain_ranks(cx);
        let mut remaining = PriorityQueue::default();
        for workload in cx.workloads.iter().filter(|workload| !is_stopped(workload)) {
            remaining.set(workload.uid(), workload.drain_rank());
        }
        let (started_at, total) = (cx.now(), remaining.iter().len());
        let text = format!(
            "draining: stopping {} within {}; a second signal leaves the rest running",
            count_of(total, "workload", "workloads"),
            Millis(limits::DRAIN_TIMEOUT_MS).to_compact_string()
        );
        cx.out.info(text);
        cx.env.suspended = true;
        self.drain =
            Some(Drain { per_container, started_at, remaining, total, ..Drain::default() });
        let text = "the agent is shutting down and stopping its workloads";
        cx.set_condition(ConditionType::Draining, text);
        if let Some(grace) = per_container {
            let latest = cx.now() + grace;
            cx.workloads.iter_mut().for_each(|workload| workload.shorten_stops(latest));
        }
        cx.workloads.mark_all();
    }

    /// Recomputes the order in which workloads are stopped at shutdown, after the desired state has
    /// changed.
    pub fn reorder_drain(&mut self, cx: &mut Cx) {
        let Some(drain) = &mut self.drain else { return };
        assign_drain_ranks(cx);
        let remaining: Vec<Uid> = drain.remaining.iter().cloned().collect();
        for workload in cx.workloads.select(&remaining) {
            drain.remaining.set(workload.uid(), workload.drain_rank());
        }
    }

    /// Updates the set of workloads still to be stopped at shutdown, depending on whether this
    /// workload has stopped or is running again.
    pub fn update_drain_progress(&mut self, cx: &Cx, uid: &Uid) {
        let (Some(drain), Some(workload)) = (&mut self.drain, cx.workloads.get(uid)) else {
            return;
        };
        if is_stopped(workload) {
            drain.remaining.remove(uid);
        } else {
            drain.remaining.set(uid, workload.drain_rank());
        }
    }

    /// Removes a deleted workload from the set of workloads still to be stopped at shutdown.
    pub fn remove_from_drain(&mut self, workload: &Workload) {
        if let Some(drain) = &mut self.drain {
            drain.remaining.remove(workload.uid());
        }
    }

    /// Marks the remaining workloads to be killed if stopping all workloads at shutdown has just
    /// timed out. Returns true if so, in which case a reconcile pass must follow.
    pub fn check_drain_timeout(&mut self, cx: &mut Cx) -> bool {
        let now = cx.now();
        let is_overdue =
            |drain: &&mut Drain| !drain.finished && !drain.timed_out && drain.deadline() <= now;
        let Some(drain) = self.drain.as_mut().filter(is_overdue) else { return false };
        drain.timed_out = true;
        for uid in drain.remaining.iter() {
            cx.update_and_mark(uid, |workload, _| workload.shorten_stops(now));
        }
        true
    }

    /// At shutdown, queues the next group of workloads for stopping once the current group has
    /// stopped. Returns true if the group changed, in which case a reconcile pass must follow.
    pub fn advance_drain_rank(&mut self, cx: &mut Cx) -> bool {
        let Some(drain) = self.drain.as_mut().filter(|drain| !drain.finished) else { return false };
        let next = drain.remaining.lowest();
        if mem::replace(&mut drain.current_rank, next) == next {
            return false;
        }
        let in_rank = drain.remaining.iter().take_while(|uid| drain.remaining.get(uid) == next);
        in_rank.for_each(|uid| cx.workloads.mark(uid));
        true
    }

    /// Lets the agent exit once it has stopped all workloads. Gives up if the engine or the store
    /// has been unavailable for too long, or if killed workloads do not exit in time.
    pub fn finish_drain_if_done(&mut self, cx: &mut Cx, engine_ready: bool) {
        let Some(drain) = self.drain.as_mut().filter(|drain| !drain.finished) else { return };
        let (now, give_up_at) = (cx.now(), cx.deadline_in(limits::DRAIN_BLOCKED_MS));
        let is_blocked = !engine_ready || cx.store.is_failing();
        drain.blocked_until = is_blocked.then(|| drain.blocked_until.unwrap_or(give_up_at));
        let gives_up = drain.blocked_until.is_some_and(|at| at <= now)
            || drain.timed_out && drain.deadline() <= now;
        let remaining = drain.remaining.iter().len();
        if remaining > 0 && !gives_up {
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
        if remaining == 0 {
            let stopped = count_of(drain.total, "workload", "workloads");
            cx.out.info(format!("drained: {stopped} stopped in {elapsed_secs} s"));
            return cx.out.emit(Effect::Drained(DrainOutcome::Complete));
        }
        let names = cx.workloads.format_keys(drain.remaining.iter());
        let left = count_of(remaining, "workload", "workloads");
        cx.out.warn(format!(
            "drain gave up after {elapsed_secs} s{cause}; {left} not stopped: {names}"
        ));
        cx.out.emit(Effect::Drained(DrainOutcome::Incomplete));
    }
}

/// Returns the rejection for an API request that arrives while the agent is stopping all workloads
/// to shut down.
pub(crate) fn draining_rejection() -> Rejection {
    let text = "the agent is shutting down and accepts no changes; its workloads are being stopped \
             and will start again when the agent does";
    Rejection::ShuttingDown(text.to_owned())
}
