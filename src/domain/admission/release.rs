//! Groups the updates of one `deploy --atomic`, or of one snapshot of the cluster's assignments,
//! into a release per application. `domain::releases` carries them out.

use std::collections::{BTreeMap, BTreeSet};

use super::change::{PendingChange, keeps_generation};
use crate::domain::ids::{DnsLabel, Source, Uid};
use crate::domain::protocol::WorkloadAction;
use crate::domain::record::{Desired, MemberChange, OldLimits, ReleaseMember, ReleaseStage};
use crate::domain::spec::Resources;
use crate::domain::state::Cx;
use crate::domain::workload::Workload;

type Members = BTreeMap<Uid, MemberChange>;

/// Makes the workloads of `source` that `changes` create or update members of releases. An
/// application that only gets new workloads has nothing to return to, and gets no release.
pub(crate) fn group_into_releases(cx: &Cx, source: Source, changes: &mut Vec<PendingChange>) {
    let mut applications: BTreeMap<DnsLabel, Members> = BTreeMap::new();
    let mut resized = BTreeMap::new();
    for change in changes.iter() {
        let existing = change.uid().and_then(|uid| cx.workloads.get(uid));
        resized.extend(existing.and_then(|it| Some((it.uid().clone(), old_limits(it, change)?))));
        let (record, kind) = match (change, existing) {
            (PendingChange::Insert(record), _) => (&**record, Some(MemberChange::Added)),
            (_, Some(workload)) => (workload.record(), member_change(workload, change)),
            (_, None) => continue,
        };
        if let Some(kind) = kind.filter(|_| record.source == source && record.one_off.is_none()) {
            let members = applications.entry(record.manifest.key.application.clone()).or_default();
            members.entry(record.uid.clone()).or_insert(kind);
        }
    }
    let mut joins = Vec::new();
    for (application, mut members) in applications {
        if members.keys().all(|uid| !cx.workloads.contains(uid)) {
            continue;
        }
        add_unfinished(cx, &application, source, &mut members);
        // A single update needs no release, unless it has a failure to forget.
        let retries = |one: &Workload| one.release().is_some() || one.failed_update().is_some();
        if members.len() == 1 && !cx.workloads.select(members.keys()).any(retries) {
            continue;
        }
        let all = cx.workloads.of_application(&application);
        let id = all.filter_map(|one| Some(one.record().release.as_ref()?.id + 1)).max();
        let member = |change, old_limits| {
            let (id, stage) = (id.unwrap_or(1), ReleaseStage::Preparing);
            Box::new(ReleaseMember { id, change, stage, old_limits })
        };
        // A pruned member keeps running, also across reboots, until the others are ready.
        changes.retain(|change| {
            !matches!(change, PendingChange::Action(uid, WorkloadAction::Stop)
                if members.get(uid) == Some(&MemberChange::Pruned))
        });
        for change in changes.iter_mut() {
            if let PendingChange::Insert(record) = change
                && let Some(kind) = members.remove(&record.uid)
            {
                record.release = Some(member(kind, None));
            }
        }
        joins.extend(members.into_iter().map(|(uid, kind)| {
            let earlier = cx.workloads.get(&uid).and_then(|it| it.release()?.old_limits.clone());
            let old_limits = earlier.or_else(|| resized.remove(&uid));
            PendingChange::JoinRelease(uid, member(kind, old_limits))
        }));
    }
    changes.splice(..0, joins);
}

/// Returns the limits that `change` replaces, if it resizes a running container that has no
/// rollback target.
fn old_limits(workload: &Workload, change: &PendingChange) -> Option<OldLimits> {
    let PendingChange::UpdateSpec(_, manifest, revision) = change else { return None };
    let (record, old) = (workload.record(), &workload.record().manifest.spec.resources);
    let is_resized = manifest.spec.resources != *old
        && workload.is_alive()
        && !workload.is_verifying_rollout()
        && workload.release().is_none_or(|it| it.change == MemberChange::Updated);
    let current = record.current.as_ref().filter(|_| is_resized)?;
    (current.spec_hash == revision.hash_for(manifest)).then(|| OldLimits {
        spec_hash: current.spec_hash.clone(),
        generation: record.observed_generation,
        // The CPUs that the agent has assigned may go to another workload meanwhile.
        limits: Resources { cpuset: old.cpuset.clone(), ..current.resources.limits.clone() },
    })
}

/// Returns the part that `workload` has in a release because of `change`, if any. Of the changes
/// that keep the container, only limits can be rolled back, so the others count only for a member.
fn member_change(workload: &Workload, change: &PendingChange) -> Option<MemberChange> {
    let record = workload.record();
    // The node has verified a release without the workload, unless it is still a pruned member.
    let was_pruned = record.assignment.as_ref().is_some_and(|it| it.pruned);
    let is_new = was_pruned && !workload.is_pruned() || workload.is_new_member();
    let is_update = match change {
        PendingChange::UpdateSpec(_, manifest, revision) => {
            revision.hash_for(manifest) != *workload.desired_hash()
                || old_limits(workload, change).is_some()
                || workload.release().is_some() && !keeps_generation(record, manifest, revision)
        }
        PendingChange::RetryUpdate(_) | PendingChange::Action(_, WorkloadAction::Rebuild) => true,
        PendingChange::Assign(_, new, _) if new.pruned => {
            // A new member is no part of the release that a failure returns to, so it stops at once.
            let must_stay = record.desired == Desired::Running && !was_pruned && !is_new;
            return must_stay.then_some(MemberChange::Pruned);
        }
        PendingChange::Assign(_, new, _) => was_pruned && is_new && !new.controls.stopped,
        _ => false,
    };
    is_update.then_some(if is_new { MemberChange::Added } else { MemberChange::Updated })
}

/// Adds the application's updates that are under way, and the rest of each failed release that has
/// one of `members`.
fn add_unfinished(cx: &Cx, application: &DnsLabel, source: Source, members: &mut Members) {
    let releases = cx.workloads.select(members.keys()).filter_map(Workload::release);
    let releases: BTreeSet<u64> = releases.map(|member| member.id).collect();
    for other in cx.workloads.of_application(application) {
        let record = other.record();
        let joins = match other.release() {
            Some(member) => releases.contains(&member.id) || other.release_failure().is_none(),
            None => {
                record.source == source
                    && record.desired == Desired::Running
                    && other.failed_update().is_none()
                    && (other.is_verifying_rollout() || other.needs_update())
            }
        };
        if joins && record.source == source {
            let change = other.release().map_or(MemberChange::Updated, |member| member.change);
            members.entry(record.uid.clone()).or_insert(change);
        }
    }
}
