//! Groups the workloads that one request changes into releases, one for each application.

use std::collections::{BTreeMap, BTreeSet};

use super::Proposal;
use crate::domain::cluster::desired::{ClusterWorkload, MemberChange, Membership, RolloutControls};
use crate::domain::cluster::keys::ObjectKey;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{DnsLabel, WorkloadKey, format_names};
use crate::domain::protocol::{Applied, Change, Rejection};

type Members = BTreeMap<WorkloadKey, (ClusterWorkload, MemberChange)>;

/// The release number of a pruned workload until [`group`] has chosen one.
const UNNUMBERED: u64 = 0;

/// Returns the workload's record after a release has pruned it.
pub(super) fn prune(
    view: &ClusterView,
    key: &WorkloadKey,
    old: &ClusterWorkload,
) -> ClusterWorkload {
    old.pruned(UNNUMBERED, is_new(view, key))
}

/// Returns true if the workload exists, but the last completed release lacks it.
fn is_new(view: &ClusterView, key: &WorkloadKey) -> bool {
    view.workloads().get(key).is_some_and(|it| match view.is_rolling_out(it) {
        true => it.stored.is_new_in_release(),
        false => it.stored.is_pruned(),
    })
}

/// Makes the workloads that `proposal` creates, prunes or gives a new generation members of a new
/// release. That release takes over the unfinished releases that they were members of.
pub(super) fn group(view: &ClusterView, proposal: &mut Proposal) -> Result<(), Rejection> {
    let records = proposal.objects.iter().filter_map(|(object, value)| match object {
        ObjectKey::Workload(key) => {
            Some((key.clone(), serde_json::from_slice(value.as_ref()?).ok()?))
        }
        _ => None,
    });
    let records: BTreeMap<WorkloadKey, ClusterWorkload> = records.collect();
    let mut releases: BTreeMap<&DnsLabel, Members> = BTreeMap::new();
    for (key, record) in &records {
        if let Some(change) = classify(view, key, record) {
            let members = releases.entry(&key.application).or_default();
            members.insert(key.clone(), (record.clone(), change));
        }
    }
    for (application, mut members) in releases {
        take_over(view, &records, &mut members, proposal);
        // New workloads alone replace nothing, so they go to all nodes at once.
        let is_first = members
            .iter()
            .all(|(key, (_, change))| *change == MemberChange::Added && !is_new(view, key));
        let number = view.latest_release(application).unwrap_or(0) + 1;
        let paused = members.values().any(|it| it.0.deletion.is_none() && it.0.rollout.paused);
        for (key, (mut record, change)) in members {
            record.rollout.release = (!is_first).then_some(Membership { number, change });
            record.rollout.paused = paused;
            proposal.put_workload(&key, &record)?;
        }
    }
    Ok(())
}

/// Returns what a request that writes `record` does to the workload, if that is part of a release.
fn classify(
    view: &ClusterView,
    key: &WorkloadKey,
    record: &ClusterWorkload,
) -> Option<MemberChange> {
    match view.workloads().get(key) {
        _ if record.one_off.is_some() || record.is_deleted() => None,
        None => Some(MemberChange::Added),
        Some(old) if old.stored.generation == record.generation => None,
        _ if record.is_pruned() => Some(MemberChange::Pruned),
        Some(old) if old.stored.is_deleted() || is_new(view, key) => Some(MemberChange::Added),
        _ => Some(MemberChange::Updated),
    }
}

/// Adds the other members of the unfinished releases of `members`. Each gets a new generation with
/// the same manifest, so that its batches start over, and nodes on which it has failed try again.
fn take_over(
    view: &ClusterView,
    records: &BTreeMap<WorkloadKey, ClusterWorkload>,
    members: &mut Members,
    proposal: &mut Proposal,
) {
    let mut seen = BTreeSet::new();
    let changed = members.keys().filter_map(|key| view.workloads().get(key));
    let changed = changed.filter(|it| view.is_rolling_out(it) && seen.insert(it.release_id()));
    let others: Vec<_> = changed.flat_map(|it| view.release_members(it)).collect();
    let mut names = Vec::new();
    for other in others {
        let key = &other.manifest.key;
        let mut record = records.get(key).unwrap_or(&other.stored).clone();
        let change = record.member_change();
        if members.contains_key(key) || record.is_deleted() || !view.is_rolling_out(other) {
            continue;
        }
        if record.is_pruned() {
            record = prune(view, key, &record);
        } else {
            record.generation += 1;
            record.rollout = RolloutControls::default();
            let (uid, generation) = (record.uid.clone(), record.generation);
            let applied =
                Applied { key: key.clone(), uid, generation, change: Change::UpdatedInPlace };
            match proposal.response.workloads.iter_mut().find(|it| it.key == *key) {
                Some(listed) => *listed = applied,
                None => proposal.response.workloads.insert(0, applied),
            }
            names.push(key.to_string());
        }
        members.insert(key.clone(), (record, change));
    }
    if !names.is_empty() {
        let names = format_names(&names);
        proposal.response.warnings.push(format!("this release takes over the rollout of {names}"));
    }
}
