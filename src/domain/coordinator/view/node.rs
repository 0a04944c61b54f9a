//! One node as a coordinator sees it: whether it is up, and whether its reports can be trusted.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::cluster::assignment::{Allocation, Assignment, Head, Instance};
use crate::domain::cluster::desired::NodeSettings;
use crate::domain::cluster::membership::Member;
use crate::domain::cluster::node_env;
use crate::domain::ids::{InstanceId, NodeName, Token, WorkloadKey};
use crate::domain::report::{
    Heartbeat, InstanceReport, InstanceStatus, NodeReport, ReportedCondition,
};
use crate::domain::spec::WorkloadManifest;
use crate::domain::status::ConditionType;
use crate::domain::time::BootInstant;
use crate::limits;

/// Everything that the cluster store holds about one node.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NodeView {
    /// The node's key and approval, if it has joined.
    pub member: Option<Member>,
    /// The labels, pool and other settings that an operator has made for the node, if any.
    pub settings: Option<NodeSettings>,
    /// The commit point of the node's assignments.
    pub head: Option<Head>,
    /// The node's assignments and tombstones.
    pub instances: BTreeMap<InstanceId, Instance>,
    /// The node's total allocated resources, as the leader last stored them.
    pub allocation: Option<Allocation>,
    /// The node's heartbeat, until it expires.
    pub heartbeat: Option<Heartbeat>,
    /// The node's report of its version, capacity and conditions, if it has ever connected.
    pub report: Option<NodeReport>,
    /// The node's reports about its instances.
    pub instance_reports: BTreeMap<InstanceId, InstanceReport>,
    /// True if the node has no heartbeat, but counts as up until the coordinator's grace period
    /// ends. Only a node with a report is presumed up.
    pub is_presumed_up: bool,
    /// Since when this coordinator has seen the node connected and behind its assignments, without
    /// applying any change.
    pub behind_since: Option<BootInstant>,
}

/// The health of a node. Whether the node is cordoned is a separate setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeState {
    /// The node has a heartbeat, or is a test node that is not cordoned.
    Up,
    /// The node's heartbeat has expired.
    Down,
    /// The node has settings or assignments, or has joined, but has never reported.
    NeverConnected,
    /// The node receives nothing until an operator runs `bargee node approve`.
    PendingApproval,
}

impl NodeState {
    /// Returns the name of the state in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Up => "Up",
            Self::Down => "Down",
            Self::NeverConnected => "NeverConnected",
            Self::PendingApproval => "PendingApproval",
        }
    }
}

impl NodeView {
    /// Returns the node's health.
    pub fn state(&self) -> NodeState {
        let is_test = self.settings.as_ref().is_some_and(|node| node.test && !node.bypass);
        if self.is_pending() {
            NodeState::PendingApproval
        } else if is_test || self.is_connected() {
            NodeState::Up
        } else if self.has_connected() {
            NodeState::Down
        } else {
            NodeState::NeverConnected
        }
    }

    /// Returns true if the node's state is [`NodeState::Up`].
    pub fn is_up(&self) -> bool {
        self.state() == NodeState::Up
    }

    /// Returns true if the node waits for `bargee node approve`.
    pub fn is_pending(&self) -> bool {
        self.member.as_ref().is_some_and(|member| !member.approved)
    }

    /// Returns true if the node has connected before but is not up, so its reports are out of date.
    pub fn is_disconnected(&self) -> bool {
        !self.is_up() && self.has_connected()
    }

    /// Returns true if the node is down and not cordoned. Operators cordon a node for maintenance.
    pub fn is_unexpectedly_down(&self) -> bool {
        self.state() == NodeState::Down && !self.is_cordoned()
    }

    /// Returns true if the node is cordoned, and so gets no new instances.
    pub fn is_cordoned(&self) -> bool {
        self.settings.as_ref().is_some_and(|settings| settings.bypass)
    }

    /// Returns the node's values for `keys`, as far as it has them.
    pub fn env_for<'a>(
        &self,
        keys: impl IntoIterator<Item = &'a String>,
    ) -> BTreeMap<String, String> {
        self.settings.as_ref().map(|it| node_env::select(&it.env, keys)).unwrap_or_default()
    }

    /// Returns the keys that `manifest` refers to as `{nodeEnv: KEY}` and that the node has no
    /// value for. Unless there are none, the node is not assigned that manifest.
    pub fn missing_env<'a>(&self, manifest: &'a WorkloadManifest) -> BTreeSet<&'a String> {
        let has = |key: &String| self.settings.as_ref().is_some_and(|it| it.env.contains_key(key));
        manifest.spec.node_env.values().filter(|key| !has(key)).collect()
    }

    /// Returns true if the node is pinned, and so gets no new generations or workloads.
    pub fn is_pinned(&self) -> bool {
        self.settings.as_ref().is_some_and(|settings| settings.pinned)
    }

    /// Returns true if the node reports a condition under which it starts no containers.
    pub fn is_unhealthy(&self) -> bool {
        const BLOCKING: [ConditionType; 6] = [
            ConditionType::StoreWriteFailed,
            ConditionType::EngineReplaced,
            ConditionType::EngineRestartRequired,
            ConditionType::WorkersStalled,
            ConditionType::EngineMigrationPending,
            ConditionType::Draining,
        ];
        self.report.iter().flat_map(|report| &report.conditions).any(|it| {
            it.kind == ReportedCondition::ENGINE_UNREACHABLE
                || BLOCKING.iter().any(|kind| it.kind == kind.to_string())
        })
    }

    /// Returns true if the node's replicas must move to other nodes.
    pub fn is_draining(&self) -> bool {
        self.settings.as_ref().is_some_and(|settings| settings.drain)
    }

    /// Returns true if the node has a heartbeat, or is presumed up. A test node can be up without
    /// being connected.
    pub fn is_connected(&self) -> bool {
        self.heartbeat.is_some() || self.is_presumed_up
    }

    /// Returns true if the node is up without a heartbeat, because it is presumed up. This is only
    /// for display.
    pub fn is_reconnecting(&self) -> bool {
        self.is_presumed_up && self.is_up()
    }

    /// Returns true if the node has ever connected, and so may be running the instances assigned to
    /// it.
    pub fn has_connected(&self) -> bool {
        self.is_connected() || self.report.is_some()
    }

    /// Returns the ID of the last change to its assignments that the node reports as applied.
    pub fn applied_change(&self) -> Option<&Token> {
        self.report.as_ref()?.applied_change.as_ref()
    }

    /// Returns true if the node has applied a change that the store has lost. The node then ignores
    /// its assignments until an operator runs `bargee cluster confirm`.
    pub fn needs_confirm(&self) -> bool {
        self.applied_change().is_some_and(|applied| !self.changes().contains(applied))
    }

    /// Returns true if the node itself reports that it ignores its assignments, and no operator has
    /// run `bargee cluster confirm` for it yet. Unlike [`Self::needs_confirm`], this is false while
    /// the leader carries out a confirmation.
    pub fn awaits_operator_confirm(&self) -> bool {
        let confirmed = self.settings.as_ref().and_then(|node| node.confirmed_change.as_ref());
        let mut conditions = self.report.iter().flat_map(|report| &report.conditions);
        self.needs_confirm()
            && confirmed != self.applied_change()
            && conditions.any(|it| it.kind == ConditionType::ClusterStoreChanged.to_string())
    }

    /// Returns true if the node can be expected to act on a change to its assignments.
    pub fn is_reachable(&self) -> bool {
        self.is_connected() && !self.needs_confirm()
    }

    /// Returns true if the node has applied the latest change to its instances.
    pub fn is_up_to_date(&self) -> bool {
        self.applied_change().is_some() && self.applied_change() == self.changes().last()
    }

    /// Returns true if the node is connected, but has been behind its assignments for longer than
    /// a change normally takes. This is only for display.
    pub fn is_out_of_sync(&self, now: BootInstant) -> bool {
        self.behind_since.is_some_and(|since| now.since(since).0 >= limits::NODE_SYNC_MS)
    }

    pub(super) fn is_behind(&self) -> bool {
        self.heartbeat.is_some() && self.applied_change() != self.changes().last()
    }

    /// Returns true if the node's reports refer to assignments that the cluster store knows. After
    /// the store has lost data, a reported generation or request counter may refer to a different
    /// manifest or request.
    pub fn is_trusted(&self) -> bool {
        let confirmed = self.settings.as_ref().and_then(|node| node.confirmed_change.as_ref());
        // `bargee cluster confirm` adds a change's ID to `Head::changes`, but the assignments of
        // that change are still lost.
        let is_known = |applied| self.changes().contains(applied) && Some(applied) != confirmed;
        self.is_up_to_date() || self.applied_change().is_some_and(is_known)
    }

    /// Returns the node's report about an instance, or `None` unless [`Self::is_trusted`].
    pub fn trusted_report(&self, id: &InstanceId) -> Option<&InstanceReport> {
        self.instance_reports.get(id).filter(|_| self.is_trusted())
    }

    /// Returns the reports of instances that the node has without an assignment or a tombstone.
    pub fn unassigned(&self) -> impl Iterator<Item = (&InstanceId, &InstanceReport)> {
        let reports = self.instance_reports.iter();
        reports.filter(|(id, report)| report.status.is_some() && !self.instances.contains_key(id))
    }

    /// Returns the workloads that the node claims to run although it is not assigned them. A node
    /// can claim anything, so only [`Self::has_confirmed_claim`] may affect a placement.
    pub fn claims(&self) -> BTreeSet<&WorkloadKey> {
        let mut claims: BTreeSet<_> = self.unassigned().map(|(_, it)| &it.workload).collect();
        for instance in self.instances.values() {
            claims.remove(instance.workload());
        }
        claims
    }

    /// Returns true if `bargee cluster confirm` has honored the node's claim to run a workload, and
    /// the node has not been cordoned since.
    pub fn has_confirmed_claim(&self, key: &WorkloadKey) -> bool {
        self.settings.as_ref().is_some_and(|it| !it.bypass && it.confirmed_claims.contains(key))
    }

    fn changes(&self) -> &[Token] {
        self.head.as_ref().map_or(&[], |head| &head.changes)
    }
}

/// An assignment or tombstone together with its node.
#[derive(Clone, Copy, Debug)]
pub struct PlacedInstance<'a> {
    /// The name of the instance's node.
    pub node_name: &'a NodeName,
    /// The instance's node.
    pub node: &'a NodeView,
    /// The instance's ID.
    pub id: &'a InstanceId,
    /// The assignment or tombstone.
    pub instance: &'a Instance,
}

impl<'a> PlacedInstance<'a> {
    /// Returns the instance's assignment, or `None` if it is a tombstone.
    pub fn assignment(&self) -> Option<&'a Assignment> {
        self.instance.assignment()
    }

    /// Returns the instance's reported status, or `None` unless [`NodeView::is_trusted`].
    pub fn trusted_status(&self) -> Option<&'a InstanceStatus> {
        self.node.trusted_report(self.id)?.status.as_ref()
    }

    /// Returns false if the instance is known to be neither running nor about to start.
    pub fn may_be_active(&self) -> bool {
        match self.node.trusted_report(self.id).filter(|_| self.node.is_up()) {
            Some(report) => report.status.as_ref().is_some_and(|status| status.active),
            None => self.node.has_connected(),
        }
    }
}
