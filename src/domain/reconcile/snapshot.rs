//! Inserts the steps of `update.snapshot` into the plan of an update and of its rollback.

use crate::domain::protocol::SnapshotStep;
use crate::domain::reconcile::decision::{Decision, leads_to_start};
use crate::domain::reconcile::stop::{plan_retired, plan_stop_any};
use crate::domain::time::BootInstant;
use crate::domain::workload::{Slot, Workload};

/// Returns the step that must precede `decision`, or else `decision`. The space is checked before
/// the old container is stopped, and the data is copied while that container is still the current
/// one, so a failure of either step is an ordinary failed update.
pub(super) fn before_update(workload: &Workload, decision: Decision) -> Decision {
    let Some(step) = workload.snapshot_step_before_update() else { return decision };
    let is_due = match decision {
        Decision::Stop(Slot::Current) => {
            step == SnapshotStep::Check
                && leads_to_start(workload, &decision)
                && !workload.previous_matches_desired()
        }
        Decision::Start(Slot::Next) | Decision::RetireForUpdate => true,
        Decision::Retire(Slot::Current) => !workload.is_pulling(),
        _ => false,
    };
    if is_due { Decision::Snapshot(step) } else { decision }
}

/// Plans the restore of a snapshot, which comes before anything else. Returns `None` if none is
/// due.
pub(super) fn plan_restore(workload: &Workload, now: BootInstant) -> Option<Decision> {
    let step = workload.snapshot_step_after_update()?;
    // Remove the failed container first, so that nothing can start it on the restored data.
    Some(plan_stop_any(workload, now).unwrap_or_else(|| match plan_retired(workload, now) {
        Decision::Nothing if !workload.retired_may_be_running() => Decision::Snapshot(step),
        removal => removal,
    }))
}
