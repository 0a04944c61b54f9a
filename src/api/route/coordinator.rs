//! The operations that only a coordinator serves.

use super::query::{EventsQuery, Filter, LogsQuery};
use crate::api::backend::ApplyOptions;
use crate::domain::cluster::api_token::TokenRole;
use crate::domain::cluster::desired::{NodeSelector, Placement};
use crate::domain::coordinator::admission::{ClusterAction, RolloutAction};
use crate::domain::ids::{DnsLabel, NodeName};
use crate::domain::record::OneOffRun;
use crate::domain::time::Millis;

/// A route of a coordinator that has a single, buffered response.
#[derive(Clone, PartialEq, Debug)]
pub enum ClusterRoute {
    Info,
    /// List the instances of one workload.
    ListInstances(Target, Filter),
    ShowInstance(Target),
    ChangeWorkload {
        target: Target,
        action: ClusterAction,
        cascade: bool,
    },
    SetResources(String),
    ListRollouts,
    /// Show the rollout of the workload `name`, with up to `instances` of its instances.
    ShowRollout {
        name: String,
        instances: usize,
    },
    ShowHistory(String),
    PauseRollout(String),
    ResumeRollout(String),
    /// Apply the manifest of the generation `to` again, by default that of the previous one.
    UndoRollout {
        name: String,
        to: Option<u64>,
        allow_removal: bool,
    },
    ShowApplicationRollout(DnsLabel),
    ControlApplicationRollout(DnsLabel, RolloutAction),
    /// Apply manifests. The placement is the default for manifests that have none.
    Apply {
        options: ApplyOptions,
        placement: Option<Placement>,
        allow_removal: bool,
        /// The options that override `spec.rollout` in all manifests.
        rollout: serde_json::Map<String, serde_json::Value>,
    },
    Run {
        one_off: OneOffRun,
        id: Option<u128>,
        placement: Option<Placement>,
    },
    ListRegistries,
    RemoveRegistry(String),
    ListSecrets,
    SetSecret(String),
    RemoveSecret {
        name: String,
        force: bool,
    },
    /// List the nodes that a selector matches, or all of them.
    ListNodes(Option<NodeSelector>),
    ShowNode(NodeName),
    SetNode(NodeName),
    /// Change the settings of the nodes that a selector matches.
    SetNodes(Option<NodeSelector>),
    Cordon(NodeName),
    Uncordon(NodeName),
    Drain(NodeName),
    ShowDrain(NodeName),
    RemoveNode {
        node: NodeName,
        force: bool,
    },
    ListPools,
    ListJournal,
    /// Drop the entry with this number from the journal of the coordinator with this address.
    DropJournalEntry(u64, Option<String>),
    Membership(MembershipRoute),
    ApiTokens(TokenRoute),
    Audit,
    Export,
    Confirm,
    /// Show what `Confirm` would do.
    PreviewConfirm,
}

/// A route that decides who belongs to the cluster, or how nodes connect to it.
#[derive(Clone, PartialEq, Debug)]
pub enum MembershipRoute {
    CreateToken,
    ListTokens,
    RemoveToken(String),
    /// Approve one node, or all that are pending.
    Approve(Option<NodeName>),
    RotateCa {
        force: bool,
    },
    UpdateSettings,
}

/// A route for the cluster's named API tokens.
#[derive(Clone, PartialEq, Debug)]
pub enum TokenRoute {
    Create { name: DnsLabel, role: TokenRole, ttl: Millis },
    List,
    Remove(DnsLabel),
}

/// A route of a coordinator whose response is unbounded, or waits for a node.
#[derive(Clone, PartialEq, Debug)]
pub enum ClusterStream {
    ListAllInstances(Filter, Option<NodeName>),
    Events(EventsQuery, Option<NodeName>),
    Logs(LogsQuery, Option<NodeName>),
    Output { target: Target, one_off_only: bool },
    Exec(Target),
    ListSessions(Target),
    EndSession(Target, u64),
    Backup { is_final: bool },
    CheckNode { node: NodeName, fix: bool },
    CheckPool { pool: DnsLabel, fix: bool },
}

/// A cluster workload as a client names it, or one of its instances.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Target {
    /// The workload's name, `application/name`, UID or UID prefix.
    pub name: String,
    /// The node of the instance, if the client chose one.
    pub node: Option<NodeName>,
}
