//! Plans the replacement of a workload's container  in an update.

use crate::domain::reconcile::decision::Decision;
use crate::domain::reconcile::stop::plan_stop;
use crate::domain::runtime::ContainerState;
use crate::domain::timing::Context;
use crate::domain::workload::{RemoveFirstStage, Slot, Workload};

/// Decides the next step of an update: pull the image, create the new container, stop the old one,
/// start the new one. The old container is removed once the new one is stable.
pub(super) fn plan_update(workload: &Workload, context: Context) -> Decision {
    let now = context.now.instant;
    if workload.is_window_closed() {
        // The check also finds out if the image is missing. Once it passes, the update is postponed.
        return if workload.must_pull_before_create() {
            Decision::Pull
        } else {
            Decision::Preflight
        };
    }
    if let Some(decision) = plan_remove_first(workload, context) {
        return decision;
    }
    if workload.updates_without_old_container(context) {
        return plan_recreate(workload, context);
    }
    if workload.is_in_state(Slot::Next, &ContainerState::Damaged) {
        return Decision::Retire(Slot::Next);
    }
    let next_exists = workload.details(Slot::Next).is_some();
    if !workload.has_rollback_candidate(context) {
        // The workload's old container exited without ever running long enough to count as stable.
        // There is nothing to roll back to, so treat the update as a first deployment.
        return Decision::Retire(Slot::Current);
    }
    if workload.previous_matches_desired() {
        return plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RollBack);
    }
    if next_exists {
        // If a reboot interrupted the update, the new container may have run already. Replace it if
        // a second start would behave differently from a first one.
        if workload.restart_would_differ(Slot::Next, context) {
            return plan_stop(workload, Slot::Next, now).unwrap_or(Decision::Retire(Slot::Next));
        }
        let switch = workload.cron().map_or(Decision::Start(Slot::Next), |_| Decision::Promote);
        return plan_stop(workload, Slot::Current, now).unwrap_or(switch);
    }
    if workload.must_pull_before_create() { Decision::Pull } else { Decision::Create }
}

/// Decides the next step of an update that cannot keep the old container: pull the image,
/// check host paths and ports, stop the old container, and only then create the new one. The old
/// spec is kept for rollback until the new container is stable.
fn plan_recreate(workload: &Workload, context: Context) -> Decision {
    let now = context.now.instant;
    if workload.container_id(Slot::Next).is_some() {
        // If the old container vanished during the update, the new one may exist already. Remove
        // it, so that the old version is recorded as the rollback target before the new one starts.
        return plan_stop(workload, Slot::Next, now).unwrap_or(Decision::Retire(Slot::Next));
    }
    if !workload.may_be_running(Slot::Current) && !workload.has_rollback_candidate(context) {
        // The workload's old container exited without ever running long enough to count as stable.
        // There is nothing to roll back to, so treat the update as a first deployment.
        return Decision::Retire(Slot::Current);
    }
    if workload.previous_matches_desired() {
        return plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RollBack);
    }
    if workload.must_pull_before_create() {
        return Decision::Pull;
    }
    if !workload.preflight_passed() {
        return Decision::Preflight;
    }
    plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RetireForUpdate)
}

/// Decides the next step of an update with the strategy `remove-first`, up to the removal of the
/// old container. Returns `None` if the update instead pulls the new image first, as usual.
fn plan_remove_first(workload: &Workload, context: Context) -> Option<Decision> {
    let stage = workload.remove_first_stage().filter(|_| workload.has_rollback_candidate(context));
    match stage? {
        RemoveFirstStage::Unchecked => Some(Decision::FindRepoDigest),
        RemoveFirstStage::Confirming(_) | RemoveFirstStage::Probing => Some(Decision::Pull),
        RemoveFirstStage::Confirmed => {
            let stop = plan_stop(workload, Slot::Current, context.now.instant);
            Some(stop.unwrap_or(Decision::RetireForUpdate))
        }
        RemoveFirstStage::Declined => None,
    }
}

/// Decides how to make room for the next container's image under the strategy `remove-first`.
/// Returns `None` if no image has to be removed.
pub(super) fn plan_image_eviction(workload: &Workload) -> Option<Decision> {
    workload.pending_image_swap()?;
    // Wait until the old containers are removed, because the engine cannot remove an image in use.
    let awaits_removal = workload.cleanup().failed_removals < workload.record().retired.len();
    Some(if awaits_removal { Decision::Nothing } else { Decision::EvictImage })
}
