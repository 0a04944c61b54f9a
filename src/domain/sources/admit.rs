//! Admits as many of a source's workloads as the node can run, so that one rejected workload does
//! not hold up the others.

use crate::domain::admission::{
    PendingChange, Problem, changed_manifests, check_workloads, find_problem,
};
use crate::domain::ids::WorkloadKey;
use crate::domain::protocol::Rejection;
use crate::domain::resources::ResourceManager;
use crate::domain::state::Cx;

/// The changes that a source proposes for one workload, which can be rejected on their own.
pub(super) trait Admissible {
    /// Returns the `application/name` that the workload has after the changes.
    fn key(&self) -> &WorkloadKey;

    /// Returns the changes to the workload that have not been rejected so far.
    fn changes(&self) -> &[PendingChange];

    /// Withdraws some or all of the changes to the workload. Repeated calls must eventually
    /// withdraw all of them.
    fn reject(&mut self, message: String);
}

/// Rejects workloads from `candidates` until the changes to the remaining ones, together with
/// `removals`, pass admission. Returns the admitted changes. Checking all changes at once lets
/// workloads swap host ports.
pub(super) fn admit(
    cx: &Cx,
    resources: &ResourceManager,
    removals: &[PendingChange],
    candidates: &mut [impl Admissible],
) -> Vec<PendingChange> {
    loop {
        let proposed = candidates.iter().flat_map(Admissible::changes);
        let changes: Vec<PendingChange> = removals.iter().chain(proposed).cloned().collect();
        let Some((keys, message)) = find_offenders(cx, resources, &changes) else { return changes };
        let offenders = candidates
            .iter_mut()
            .filter(|candidate| !candidate.changes().is_empty() && keys.contains(candidate.key()));
        let mut has_rejected = false;
        for candidate in offenders {
            candidate.reject(message.clone());
            has_rejected = true;
        }
        if !has_rejected {
            return changes;
        }
    }
}

/// Returns the workloads in `changes` that cause the first problem, and a description of it.
fn find_offenders(
    cx: &Cx,
    resources: &ResourceManager,
    changes: &[PendingChange],
) -> Option<(Vec<WorkloadKey>, String)> {
    if let Some(Problem { keys, message, .. }) = find_problem(cx, resources, changes) {
        return Some((keys, message));
    }
    let manifests = changed_manifests(cx, changes);
    if let Some((key, message)) = resources.find_reservation_shortage(cx, &manifests) {
        return Some((vec![key.clone()], message));
    }
    // The limit on the number of workloads is the only check that can still fail.
    let Err(Rejection::Conflict(message)) = check_workloads(cx, changes) else { return None };
    changes.iter().rev().find_map(|change| match change {
        PendingChange::Insert(record) => Some((vec![record.manifest.key.clone()], message.clone())),
        _ => None,
    })
}
