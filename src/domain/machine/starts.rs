//! Starts are limited: a few calls in flight at once, whatever the number of workers, and the rest
//! waits in the order of the manifests. Stops, removals and looks never wait here.
//!
//! The creates and inspects that precede starts run in parallel and finish in any order. To keep
//! the order of `schedule`, a start also waits, for a bounded time, while such a call is in flight
//! for a workload of a lower rank.

use std::collections::{BTreeMap, BTreeSet};

use super::Machine;
use crate::domain::effect::StepId;
use crate::domain::lifecycle::{FlightKind, Slot, Workload};
use crate::domain::names::{Key, Uid};
use crate::domain::record::Desired;
use crate::domain::slow::Slow;
use crate::domain::time::{Span, Tick};
use crate::limits;

/// Start priority of a workload; lower starts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Rank {
    source: u8,
    schedule: u32,
}

impl Rank {
    fn of(w: &Workload) -> Self {
        Self { source: w.record.source.turn(), schedule: w.record.declared.spec.schedule }
    }
}

/// The place of a workload in a pass: by its source, then lower `schedule` first, then by key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Turn {
    rank: Rank,
    key: Key,
    /// The workload.
    pub(super) uid: Uid,
}

impl Turn {
    pub(super) fn of(w: &Workload) -> Self {
        Self { rank: Rank::of(w), key: w.record.declared.key.clone(), uid: w.record.uid.clone() }
    }
}

/// Steps in flight that a start may follow, indexed by step and by rank.
#[derive(Debug, Default)]
struct Preparations {
    ranks: BTreeMap<StepId, Rank>,
    by_rank: BTreeSet<(Rank, StepId)>,
}

impl Preparations {
    fn insert(&mut self, step: StepId, rank: Rank) {
        self.ranks.insert(step, rank);
        self.by_rank.insert((rank, step));
    }

    fn remove(&mut self, step: StepId) {
        if let Some(rank) = self.ranks.remove(&step) {
            self.by_rank.remove(&(rank, step));
        }
    }

    /// Returns a step whose workload has a lower rank than `rank`, if there is one.
    fn first_below(&self, rank: Rank) -> Option<StepId> {
        self.by_rank.first().filter(|(lowest, _)| *lowest < rank).map(|(_, step)| *step)
    }
}

/// Returns true if a start of `w` may follow a step of this kind. A workload whose calls have been
/// timing out is excluded, so that it does not delay other starts on every retry.
fn prepares_start(w: &Workload, kind: FlightKind) -> bool {
    let may_precede_start = match kind {
        FlightKind::Inspect(_) | FlightKind::CheckUpdate(_) | FlightKind::Create => true,
        // On containerd, the exited container is removed before its replacement is created.
        FlightKind::Remove => !w.may_live(Slot::Current),
        _ => false,
    };
    may_precede_start && w.record.desired == Desired::Running && w.slow == Slow::No
}

/// Starts in flight, and workloads that wait for a place among them.
#[derive(Debug, Default)]
pub(super) struct Starts {
    in_flight: BTreeSet<StepId>,
    /// Some may not want to start any more: they are planned afresh when their turn comes.
    waiting: BTreeSet<Turn>,
    preparations: Preparations,
    /// When the first waiting workload stops waiting for the preparations of lower ranks.
    order_deadline: Option<Tick>,
}

impl Starts {
    fn is_full(&self) -> bool {
        self.in_flight.len() >= limits::STARTS
    }

    /// Takes a place for `turn`, or puts it among those that wait: for a place, or behind one that
    /// comes first.
    fn admits(&mut self, turn: Turn) -> bool {
        let is_first = self.waiting.first().is_none_or(|first| turn <= *first);
        if is_first && !self.is_full() && self.preparations.first_below(turn.rank).is_none() {
            self.waiting.remove(&turn);
            return true;
        }
        self.waiting.insert(turn);
        false
    }

    /// Records a step that was sent for `w`, if it is a start or prepares one.
    pub(super) fn begin(&mut self, step: StepId, kind: FlightKind, w: &Workload) {
        if matches!(kind, FlightKind::Start(_)) {
            self.in_flight.insert(step);
        } else if prepares_start(w, kind) {
            self.preparations.insert(step, Rank::of(w));
        }
    }

    /// The step ended or was not sent after all; its place is free, if it had one.
    pub(super) fn end(&mut self, step: StepId) {
        self.in_flight.remove(&step);
        self.preparations.remove(step);
    }

    /// Takes the first waiting workload, if it may start now.
    pub(super) fn next(&mut self, now: Tick) -> Option<Turn> {
        let deadline = self.order_deadline.take();
        let rank = self.waiting.first().filter(|_| !self.is_full())?.rank;
        let deadline = deadline.unwrap_or(now + Span(limits::START_ORDER_WAIT_MS));
        while let Some(step) = self.preparations.first_below(rank) {
            if now < deadline {
                self.order_deadline = Some(deadline);
                return None;
            }
            // The call may hang, so later starts do not wait for it either.
            self.preparations.remove(step);
        }
        self.waiting.pop_first()
    }

    /// When [`Starts::next`] has to be called again if nothing else happens.
    pub(super) fn next_deadline(&self) -> Option<Tick> {
        self.order_deadline
    }

    /// The workload is gone.
    pub(super) fn forget(&mut self, turn: &Turn) {
        self.waiting.remove(turn);
    }
}

impl Machine {
    /// Whether the workload may be started now. One that may not waits, and is planned again when
    /// a place is free; its row is written meanwhile, so that the start need not wait for that.
    pub(super) fn may_start(&mut self, uid: &Uid) -> bool {
        let Some(w) = self.workloads.get_mut(uid) else { return false };
        let admitted = self.starts.admits(Turn::of(w));
        w.links.awaits_place = !admitted;
        if !admitted && w.dirty {
            self.store_state.next_flush = None;
            self.store_state.urgent = true;
        }
        admitted
    }
}
