//! Decides what the nodes' reports prove about a release. Members can have different placements, so
//! a node vouches only for the members that it runs.

use super::{Rollout, Survey};
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::cluster::revision::Batch;
use crate::domain::coordinator::rollout::{NodeProgress, instance_on, instances, progress};
use crate::domain::ids::NodeName;

impl<'a> Rollout<'a> {
    /// Returns true if the batch has verified the release, so that the next one may be larger.
    pub(super) fn has_passed(self, survey: &Survey<'a>) -> bool {
        self.any(survey, NodeProgress::Updated) && self.is_verified(survey)
    }

    /// Returns true if a node has verified the release, and each member on a failed or silent node
    /// of the batch is verified elsewhere. Only a canary can stand in for a canary.
    pub(super) fn is_verified(self, survey: &Survey<'a>) -> bool {
        use NodeProgress::{Failed, Unreachable, Updated, Updating};
        let is_canary = |name| self.is_canary_stage() && self.is_canary(name);
        let is_vouched_for = |member: &'a ParsedWorkload| {
            let hosts = instances(self.view, member).map(|placed| placed.node_name);
            let in_doubt = hosts.filter(|name| {
                self.is_in_batch(name)
                    && matches!(survey.get(name), Some(Failed | Unreachable | Updating))
            });
            in_doubt.map(is_canary).max().is_none_or(|needs_canary| {
                self.verifiers(survey, member).any(|name| !needs_canary || is_canary(name))
            })
        };
        survey.values().any(|it| *it == Updated) && self.running_members().all(is_vouched_for)
    }

    /// Returns the members that no node has verified, unless an operator has accepted a failure of
    /// one of their nodes.
    pub(super) fn unproven(self, survey: &Survey<'a>, batch: &Batch) -> Vec<&'a ParsedWorkload> {
        let unproven = self.running_members().filter(|member| {
            self.verifiers(survey, member).next().is_none()
                && batch.accepted.iter().all(|name| instance_on(self.view, member, name).is_none())
        });
        unproven.collect()
    }

    fn running_members(self) -> impl Iterator<Item = &'a ParsedWorkload> {
        self.members()
            .filter(|member| !member.stored.controls.stopped && !member.stored.is_pruned())
    }

    /// Returns the nodes that have verified the release while running `member`.
    fn verifiers(
        self,
        survey: &Survey<'a>,
        member: &'a ParsedWorkload,
    ) -> impl Iterator<Item = &'a NodeName> {
        let verified = instances(self.view, member).filter(move |placed| {
            survey.get(placed.node_name) == Some(&NodeProgress::Updated)
                && progress(self.view, member, *placed) == NodeProgress::Updated
        });
        verified.map(|placed| placed.node_name)
    }
}
