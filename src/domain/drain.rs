//! Before the agent ends it may have to stop its workloads: in the reverse order of their starts,
//! side by side where that allows it, and nothing else.

use std::cmp::Reverse;

use super::lifecycle::{InFlightKind, Slot, Workload};
use super::plan::{Decision, plan_inspect, plan_retired, plan_stop, stop_previous};
use super::time::BootInstant;

/// The place of a workload in the order of stops; those of one rank are stopped side by side.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DrainRank {
    start_order: Reverse<(u8, u32)>,
    /// Steps from a workload of that place that depends on it.
    dependency_depth: u32,
}

impl DrainRank {
    /// What starts last is stopped first. This is the one place where the order is made.
    fn from_start_order(workload: &Workload) -> Self {
        let start_order = Reverse((
            workload.record.source.reconcile_order(),
            workload.record.manifest.spec.schedule,
        ));
        Self { start_order, dependency_depth: 0 }
    }

    /// That of a workload in the drain that there is: nobody comes before one that depends on it.
    pub fn in_drain(workload: &Workload) -> Self {
        workload.dependencies.drain_rank.unwrap_or_else(|| Self::from_start_order(workload))
    }

    /// The first one that comes after it.
    pub fn after(self) -> Self {
        Self { dependency_depth: self.dependency_depth + 1, ..self }
    }
}

/// What is done for a workload whose turn it is, or is not yet.
pub fn plan(workload: &Workload, may_stop: bool, now: BootInstant) -> Decision {
    if let Some(inspect) = plan_inspect(workload, &[Slot::Current, Slot::Next, Slot::Previous]) {
        return inspect;
    }
    if !may_stop || is_stopped(workload) {
        return Decision::Nothing;
    }
    for slot in [Slot::Next, Slot::Current] {
        if let Some(decision) = plan_stop(workload, slot, now) {
            return decision;
        }
    }
    match workload.may_be_running(Slot::Previous) {
        true => stop_previous(workload, now),
        false => plan_retired(workload, now),
    }
}

/// No process of it lives, and none is about to.
pub fn is_stopped(workload: &Workload) -> bool {
    let is_starting =
        workload.in_flight.as_ref().is_some_and(|f| matches!(f.kind, InFlightKind::Start(_)));
    let may_be_running =
        [Slot::Current, Slot::Next, Slot::Previous].into_iter().any(|s| workload.may_be_running(s));
    // What is on another engine cannot be stopped here.
    !(is_starting
        || !workload.is_engine_lost() && (may_be_running || workload.retired_may_be_running()))
}
