//! Builds the workload records with which `onFailure: rollback` restores the stable release.

use std::collections::BTreeMap;

use super::{Rollout, open_failure};
use crate::domain::cluster::desired::{
    ClusterWorkload, MemberChange, Membership, ParsedWorkload, RolloutControls,
};
use crate::domain::cluster::revision::Failure;
use crate::domain::dependencies::cycle;
use crate::domain::ids::WorkloadKey;

impl Rollout<'_> {
    /// Returns the members' records after `onFailure: rollback`, if that is due and possible. The
    /// first member comes last, so that its batch still has the failure if only some are written.
    pub fn automatic_rollback(self) -> Option<Vec<(WorkloadKey, ClusterWorkload)>> {
        let view = self.view;
        let failure = open_failure(view, self.first)
            .filter(|_| self.rolls_back() && !self.first.stored.rollout.paused)?;
        let stable_of = |it: &ParsedWorkload| view.rollout(&it.manifest.key)?.stable.as_ref();
        let (mut records, mut dependencies) = (Vec::new(), BTreeMap::new());
        for member in self.members().rev() {
            let (key, stored) = (&member.manifest.key, &member.stored);
            let rolled_back = Some(Failure { generation: stored.generation, ..failure.clone() });
            let release = stored.rollout.release;
            let (earlier, record) = match release.filter(|_| stored.is_new_in_release()) {
                Some(release) => (None, stored.pruned(release.number, true)),
                None => {
                    // A pruned workload that never had an instance has no stable generation.
                    let stable = stable_of(member).or(stored.is_pruned().then_some(member))?;
                    let release =
                        release.map(|it| Membership { change: MemberChange::Updated, ..it });
                    let rollout = RolloutControls { release, ..Default::default() };
                    (Some(stable), ClusterWorkload { rollout, ..revert(stored, stable) })
                }
            };
            let rollout = RolloutControls { rolled_back, ..record.rollout.clone() };
            dependencies.insert(key, earlier.map(|it| &it.manifest.spec.depends_on));
            records.push((key.clone(), ClusterWorkload { rollout, ..record }));
        }
        // Other workloads may have changed since, so the stable manifests could now close a cycle.
        let depends_on = |key: &WorkloadKey| match dependencies.get(key) {
            Some(restored) => *restored,
            None => Some(&view.workloads().get(key)?.manifest.spec.depends_on),
        };
        cycle::find(dependencies.keys().copied(), depends_on).is_none().then_some(records)
    }
}

/// Returns the record of a new generation that equals `stable`.
fn revert(stored: &ClusterWorkload, stable: &ParsedWorkload) -> ClusterWorkload {
    let mut record = ClusterWorkload {
        generation: stored.generation + 1,
        poll: stored.poll_after_rollback(&stable.stored),
        manifest: stable.stored.manifest.clone(),
        pinned: stable.stored.pinned.clone(),
        deletion: None,
        ..stored.clone()
    };
    record.return_to(stable.stored.generation);
    record.placement = record.placement_for_grace(stable.manifest.spec.stop.grace);
    record
}
