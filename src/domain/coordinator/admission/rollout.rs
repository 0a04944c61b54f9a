//! Validates requests to pause, resume or undo the rollout of a cluster workload.

use super::{Proposal, RolloutAction, RolloutTarget, actions, apply};
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::cluster::revision::Outcome;
use crate::domain::coordinator::rollout::{self, step};
use crate::domain::coordinator::view::{ClusterView, Strategy};
use crate::domain::ids::WorkloadKey;
use crate::domain::protocol::{Change, Rejection};

/// Plans a pause, resume or undo of the rollout of the workload named `key`.
pub(super) fn act(
    view: &ClusterView,
    target: &RolloutTarget,
    action: RolloutAction,
) -> Result<Proposal, Rejection> {
    let key: &WorkloadKey = match target {
        RolloutTarget::Workload(key) => key,
        RolloutTarget::Application(name) => (view.workloads().keys())
            .find(|key| key.application == *name)
            .ok_or_else(|| Rejection::NotFound(format!("application {name} not found")))?,
    };
    let existing = actions::find_active(view, key)?;
    let (mut workload, failure) = (existing.stored.clone(), step::open_failure(view, existing));
    let verb = match action {
        RolloutAction::Undo(to) => return undo(view, existing, to),
        RolloutAction::Pause => {
            workload.rollout.paused = true;
            "paused"
        }
        RolloutAction::Resume => {
            workload.rollout.paused = false;
            if let Some(failure) = failure {
                workload.rollout.accepted_failure = Some(failure.id.clone());
            }
            "resumed"
        }
    };
    let obstacle = match view.rollout(key).map(|rollout| rollout.strategy) {
        Some(Strategy::Staged) => None,
        Some(Strategy::SingleNode) => Some("the workload is placed on a single node"),
        Some(Strategy::Revert) => Some("all nodes are returning to the last completed generation"),
        None => Some("it is complete"),
    };
    if let Some(obstacle) = obstacle {
        let text = format!("the rollout of {key} cannot be {verb}, because {obstacle}");
        return Err(Rejection::Conflict(text));
    }
    if matches!(action, RolloutAction::Resume)
        && failure.is_some()
        && rollout::status(view, key).is_some_and(|status| !status.can_resume)
    {
        return Err(Rejection::Conflict(format!(
            "the rollout of {key} cannot be resumed, because the update has failed on every \
             reachable node; deploy a fixed manifest, or run `bargee rollout undo {key}`"
        )));
    }
    let (change, message) = match (workload == existing.stored, action) {
        (false, _) => (Change::UpdatedInPlace, format!("{verb} the rollout of {key}")),
        (true, RolloutAction::Pause) => {
            (Change::Unchanged, format!("the rollout of {key} is already paused"))
        }
        (true, _) => (Change::Unchanged, format!("the rollout of {key} is not paused")),
    };
    let mut proposal = Proposal::with_message(message);
    proposal.set_workload(key, &workload, change)?;
    Ok(proposal)
}

/// Plans a new generation with the manifest of generation `to`. The default is the last completed
/// generation or, if that is the latest, the completed one before it that has another manifest.
fn undo(
    view: &ClusterView,
    existing: &ParsedWorkload,
    to: Option<u64>,
) -> Result<Proposal, Rejection> {
    let key = &existing.manifest.key;
    let revisions = rollout::revisions(view, existing, None);
    let found = revisions.iter().rfind(|(generation, revision)| match to {
        Some(to) => **generation == to,
        None => {
            revision.outcome == Outcome::Complete
                && (view.rollout(key).is_some() || !revision.matches(&existing.stored))
        }
    });
    let earlier = found.and_then(|(number, it)| {
        view.at_generation(existing, *number, &it.manifest, it.pinned.clone())
    });
    let earlier = earlier.ok_or_else(|| {
        let hint = format!("run `bargee rollout history {key}` to list its generations");
        match to {
            Some(to) => Rejection::NotFound(format!("{key} has no generation {to}; {hint}")),
            None => {
                Rejection::Conflict(format!("{key} has no earlier completed generation; {hint}"))
            }
        }
    })?;
    let pinned = earlier.stored.pinned.clone();
    let (mut workload, change) = apply::replace_manifest(existing, &earlier.manifest, pinned);
    workload.poll = existing.stored.poll_after_rollback(&earlier.stored);
    let (from, to) = (earlier.stored.generation, workload.generation);
    let mut proposal = Proposal::with_message(match change {
        Change::Unchanged => format!("{key} already has the manifest of generation {from}"),
        _ => format!("restored generation {from} of {key} as generation {to}"),
    });
    proposal.set_workload(key, &workload, change)?;
    apply::check_workloads(view, apply::active_workloads(view), &[(workload, &earlier.manifest)])?;
    Ok(proposal)
}
