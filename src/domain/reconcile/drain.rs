//! Plans a drain, in which the agent stops all workloads before it exits. Workloads stop in reverse
//! start order, in parallel where the order allows, and nothing is created or started.

use std::cmp::Reverse;

use super::plan::{Decision, plan_inspect, plan_retired, plan_stop, stop_previous};
use crate::domain::time::BootInstant;
use crate::domain::workload::{InFlightKind, Slot, Workload};

/// A workload's position in the stop order of a drain. Workloads with the same rank are stopped in
/// parallel.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DrainRank {
    start_order: Reverse<(u8, u32)>,
    /// Number of dependency edges between this workload and a dependent with the same
    /// `start_order`. Dependents stop first.
    dependency_depth: u32,
}

impl DrainRank {
    /// Returns a workload's rank without regard to dependencies: the workload that starts last
    /// stops first. This is the only definition of that order.
    fn from_start_order(workload: &Workload) -> Self {
        let start_order = Reverse((
            workload.record.source.reconcile_order(),
            workload.record.manifest.spec.schedule,
        ));
        Self { start_order, dependency_depth: 0 }
    }

    /// Returns the workload's rank in the current drain, in which no workload stops before its
    /// dependents.
    pub fn in_drain(workload: &Workload) -> Self {
        workload.dependencies.drain_rank.unwrap_or_else(|| Self::from_start_order(workload))
    }

    /// Returns the rank that is stopped directly after this one.
    pub fn after(self) -> Self {
        Self { dependency_depth: self.dependency_depth + 1, ..self }
    }
}

/// Decides the next step for a workload during a drain. Its containers are only stopped once
/// `may_stop` is true.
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

/// Returns true if none of the workload's containers is running or being started.
pub fn is_stopped(workload: &Workload) -> bool {
    let is_starting = workload
        .operation
        .in_flight
        .as_ref()
        .is_some_and(|f| matches!(f.kind, InFlightKind::Start(_)));
    let may_be_running =
        [Slot::Current, Slot::Next, Slot::Previous].into_iter().any(|s| workload.may_be_running(s));
    // Containers on a lost engine cannot be stopped, so the drain does not wait for them.
    !(is_starting
        || !workload.is_engine_lost() && (may_be_running || workload.retired_may_be_running()))
}
