//! Validates requests to pause, resume or undo the rollout of a release.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Proposal, RolloutAction, RolloutTarget, actions, apply, release};
use crate::domain::cluster::desired::{
    ClusterWorkload, MemberChange, ParsedWorkload, RolloutControls,
};
use crate::domain::cluster::revision::Outcome;
use crate::domain::coordinator::rollout::{self, step};
use crate::domain::coordinator::view::{ClusterView, Strategy};
use crate::domain::ids::{DnsLabel, format_names};
use crate::domain::protocol::{Change, Rejection};
use crate::domain::spec::WorkloadManifest;

/// Plans a pause, resume or undo of the releases that `target` names.
pub(super) fn act(
    view: &ClusterView,
    target: &RolloutTarget,
    action: RolloutAction,
) -> Result<Proposal, Rejection> {
    let members = match (target, action) {
        (RolloutTarget::Application(_), RolloutAction::Undo { to: Some(_), .. }) => {
            let text = "each workload has its own generations; name a workload to choose one";
            return Err(Rejection::Conflict(text.to_owned()));
        }
        (RolloutTarget::Application(name), _) => of_application(view, name)?,
        (RolloutTarget::Workload(key), _) => {
            let pruned = view.workloads().get(key).filter(|it| it.stored.is_pruned());
            let has_generation = matches!(action, RolloutAction::Undo { to: Some(_), .. });
            let pruned = pruned.or(view.retired().get(key)).filter(|_| !has_generation);
            let named = pruned.map_or_else(|| actions::find_active(view, key), Ok)?;
            let stable = view.rollout(key).and_then(|rollout| rollout.stable.as_ref());
            // Any other generation than the stable one is like a deploy of this workload alone.
            if let RolloutAction::Undo { to: Some(to), .. } = action
                && stable.is_none_or(|stable| stable.stored.generation != to)
            {
                return commit(view, vec![restore(view, named, Some(to), false)?]);
            }
            with_retired(view, named)
        }
    };
    match action {
        RolloutAction::Undo { .. } => undo(view, &members),
        RolloutAction::Pause => set_paused(view, &members, true),
        RolloutAction::Resume => set_paused(view, &members, false),
    }
}

/// Returns the members of the workload's release, including the pruned ones that are gone.
fn with_retired<'a>(view: &'a ClusterView, member: &'a ParsedWorkload) -> Vec<&'a ParsedWorkload> {
    let retired = view.retired().values().filter(|it| it.release_id() == member.release_id());
    view.release_members(member).into_iter().chain(retired).collect()
}

/// Returns the members of the application's unfinished releases, or else of its latest one.
fn of_application<'a>(
    view: &'a ClusterView,
    name: &DnsLabel,
) -> Result<Vec<&'a ParsedWorkload>, Rejection> {
    let all = view.workloads().values().chain(view.retired().values());
    let all: Vec<_> = all.filter(|it| it.manifest.key.application == *name).collect();
    if all.is_empty() {
        return Err(Rejection::NotFound(format!("application {name} not found in the cluster")));
    }
    let number = |it: &ParsedWorkload| it.stored.rollout.release.map(|release| release.number);
    let unfinished = all.iter().filter(|it| view.is_rolling_out(it));
    let mut numbers: BTreeSet<_> = unfinished.map(|it| number(it)).collect();
    if numbers.is_empty() {
        numbers.insert(view.latest_release(name));
    }
    let members = all.into_iter().filter(|it| match number(it) {
        None => view.is_rolling_out(it),
        some => numbers.contains(&some),
    });
    let members: Vec<_> = members.collect();
    if members.is_empty() {
        return Err(Rejection::Conflict(format!("no release has updated application {name} yet")));
    }
    Ok(members)
}

fn names(workloads: &[&ParsedWorkload]) -> String {
    format_names(&workloads.iter().map(|it| it.manifest.key.to_string()).collect::<Vec<_>>())
}

fn set_paused(
    view: &ClusterView,
    members: &[&ParsedWorkload],
    paused: bool,
) -> Result<Proposal, Rejection> {
    let verb = if paused { "paused" } else { "resumed" };
    let mut staged = members.to_vec();
    staged.retain(|it| view.is_rolling_out(it) && view.staged_rollout(&it.manifest.key).is_some());
    if staged.is_empty() {
        let mut unfinished = members.iter().filter(|it| view.is_rolling_out(it));
        let rollout = unfinished.find_map(|it| view.rollout(&it.manifest.key));
        let obstacle = match rollout.map(|rollout| rollout.strategy) {
            Some(Strategy::Revert) => "all nodes are returning to the last completed generation",
            Some(_) => "the workload is placed on a single node",
            None => "it is complete",
        };
        let text =
            format!("the rollout of {} cannot be {verb}, because {obstacle}", names(members));
        return Err(Rejection::Conflict(text));
    }
    let mut proposal = Proposal::default();
    for existing in &staged {
        let (key, mut workload) = (&existing.manifest.key, existing.stored.clone());
        workload.rollout.paused = paused;
        if let Some(failure) = step::open_failure(view, existing).filter(|_| !paused) {
            if rollout::status(view, key).is_some_and(|status| !status.can_resume) {
                return Err(Rejection::Conflict(format!(
                    "the rollout of {key} cannot be resumed, because the update has failed on \
                     every reachable node; deploy a fixed manifest, or run `bargee rollout undo \
                     {key}`"
                )));
            }
            workload.rollout.accepted_failure = Some(failure.id.clone());
        }
        let is_same = workload == existing.stored;
        let change = if is_same { Change::Unchanged } else { Change::UpdatedInPlace };
        proposal.set_workload(key, &workload, change)?;
    }
    let names = names(&staged);
    proposal.response.message = match (proposal.objects.is_empty(), paused) {
        (false, _) => format!("{verb} the rollout of {names}"),
        (true, true) => format!("the rollout of {names} is already paused"),
        (true, false) => format!("the rollout of {names} is not paused"),
    };
    Ok(proposal)
}

/// The effect of an undo on one workload.
struct Undone {
    record: ClusterWorkload,
    manifest: Arc<WorkloadManifest>,
    change: Change,
    message: String,
}

/// Plans the return of `members` to the release before theirs.
fn undo(view: &ClusterView, members: &[&ParsedWorkload]) -> Result<Proposal, Rejection> {
    // The automatic rollback has left these instances alone, so the undo finishes it.
    let kept: Vec<_> = members.iter().filter_map(|member| revert_kept(view, member)).collect();
    if !kept.is_empty() {
        return commit(view, kept);
    }
    let is_unfinished = members.iter().any(|member| view.is_rolling_out(member));
    let (absent, members): (Vec<&ParsedWorkload>, Vec<_>) =
        members.iter().copied().partition(|member| member.stored.rollout.never_stable);
    if members.is_empty() {
        let text = format!("{} cannot return, because no completed release had it", names(&absent));
        return Err(Rejection::Conflict(text));
    }
    let undone = members.iter().map(|member| {
        let (key, manifest) = (&member.manifest.key, Arc::clone(&member.manifest));
        match member.stored.member_change() {
            MemberChange::Updated => {
                restore(view, member, None, !is_unfinished && members.len() == 1)
            }
            MemberChange::Added => {
                let record = release::prune(view, key, &member.stored);
                let message = format!("removing {key}, whose volumes are kept");
                Ok(Undone { record, manifest, change: Change::Removed, message })
            }
            MemberChange::Pruned => bring_back(view, member),
        }
    });
    commit(view, undone.collect::<Result<_, _>>()?)
}

/// Returns the record with which the instances that `update.onFailure: keep` has exempted from an
/// automatic rollback follow it, if the workload has any.
fn revert_kept(view: &ClusterView, member: &ParsedWorkload) -> Option<Undone> {
    let key = &member.manifest.key;
    view.instances_of(key).find(|placed| rollout::is_kept(view, member, *placed))?;
    let mut record = member.stored.clone();
    record.rollout.rolled_back = None;
    let message = format!("rolling back the instances of {key} that kept the failed generation");
    Some(Undone {
        record,
        manifest: Arc::clone(&member.manifest),
        change: Change::Replaced,
        message,
    })
}

/// Returns a new generation of a pruned workload, with the manifest of its last completed one.
fn bring_back(view: &ClusterView, member: &ParsedWorkload) -> Result<Undone, Rejection> {
    // A workload that is retired, or never had an instance, has no revisions. If it has those of
    // updates but no completed one, its latest manifest may be one that has failed.
    let revisions = rollout::revisions(view, member, None);
    let was_updated = revisions.keys().any(|it| (2..member.stored.generation).contains(it));
    let (mut record, manifest) = match restore(view, member, None, false) {
        Ok(earlier) => (earlier.record, earlier.manifest),
        Err(rejection) if was_updated => return Err(rejection),
        Err(_) => (member.stored.clone(), Arc::clone(&member.manifest)),
    };
    (record.deletion, record.rollout) = (None, RolloutControls::default());
    record.generation = member.stored.generation + 1;
    let message = format!("restored {}", manifest.key);
    Ok(Undone { record, manifest, change: Change::Created, message })
}

/// Returns a new generation with the manifest and placement of generation `to`. The default is the
/// last completed generation before the latest one. With `must_differ`, it is the last of those
/// that differs from the latest one.
fn restore(
    view: &ClusterView,
    existing: &ParsedWorkload,
    to: Option<u64>,
    must_differ: bool,
) -> Result<Undone, Rejection> {
    let (key, stored) = (&existing.manifest.key, &existing.stored);
    let revisions = rollout::revisions(view, existing, None);
    let found = revisions.iter().rfind(|(generation, revision)| match to {
        Some(to) => **generation == to,
        None => {
            let is_same = revision.matches(stored)
                && stored.placement_at(**generation) == stored.placement.as_ref();
            revision.outcome == Outcome::Complete
                && **generation < stored.generation
                && !(must_differ && is_same)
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
                let which = if must_differ { " that differs from the current one" } else { "" };
                Rejection::Conflict(format!(
                    "{key} has no earlier completed generation{which}; {hint}"
                ))
            }
        }
    })?;
    let (from, pinned) = (earlier.stored.generation, earlier.stored.pinned.clone());
    let (mut record, mut change) = apply::replace_manifest(existing, &earlier.manifest, pinned);
    if change == Change::Unchanged && !stored.runs_like(from) {
        (record.generation, change) = (stored.generation + 1, Change::UpdatedInPlace);
        record.rollout = RolloutControls::default();
    }
    record.poll = stored.poll_after_rollback(&earlier.stored);
    let message = if change == Change::Unchanged {
        format!("{key} already has the manifest of generation {from}")
    } else {
        record.return_to(from);
        record.retain_placements_of(revisions.keys().copied());
        format!("restored generation {from} of {key} as generation {}", record.generation)
    };
    Ok(Undone { record, manifest: earlier.manifest, change, message })
}

fn commit(view: &ClusterView, undone: Vec<Undone>) -> Result<Proposal, Rejection> {
    let messages: Vec<_> = undone.iter().map(|it| it.message.clone()).collect();
    let mut proposal = Proposal::with_message(format_names(&messages));
    let (mut all, mut updated) = (apply::active_workloads(view), Vec::new());
    for Undone { record, manifest, change, .. } in &undone {
        proposal.set_workload(&manifest.key, record, *change)?;
        match record.deletion {
            Some(_) => all.retain(|key, _| **key != manifest.key),
            None => updated.push((record.clone(), &**manifest)),
        }
    }
    apply::check_workloads(view, all, &updated)?;
    Ok(proposal)
}
