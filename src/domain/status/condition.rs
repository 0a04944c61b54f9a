//! Node conditions: problems and notices that concern the whole node and need the user's attention.

use std::collections::BTreeMap;
use std::fmt;

use crate::domain::message::Message;
use crate::domain::time::BootInstant;

/// The kinds of node conditions.
// The variant names are the names in the API.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ConditionType {
    /// The last commit to the store failed.
    StoreWriteFailed,
    /// The store is new or has lost data, and the engine has bargee containers that the store has
    /// no record of.
    ForeignContainers,
    /// Something notable happened when the store was opened, such as a repair.
    StoreNotice,
    /// The engine's event stream is down or loses events, so the agent polls instead.
    EventStreamDegraded,
    /// The manifests directory is missing, unreadable, moved or emptied, so it is not synced.
    ManifestSyncSuspended,
    /// Some files in the manifests directory are invalid or conflict with other workloads.
    ManifestsRejected,
    /// The engine was replaced and no longer has the workloads' containers.
    EngineReplaced,
    /// Containers cannot be started until the engine is restarted.
    EngineRestartRequired,
    /// All threads of one kind, such as those that start containers, are blocked.
    WorkersStalled,
    /// A migration to another engine has been configured but cannot proceed yet.
    EngineMigrationPending,
    /// Containers remain on an engine that the agent has migrated away from.
    OldEngineCleanupPending,
    /// There are too few CPUs to give the workloads with `cpuBind` their exclusive CPUs.
    InsufficientCpu,
    /// The device's `policy` forbids some of its workloads, so their containers do not start again.
    PolicyViolation,
    /// The file system that holds the engine's images has reached `imageGc.highThresholdPercent`.
    DiskPressure,
    /// Image garbage collection could not free enough disk space.
    ImageGcFailed,
    /// The node cannot reach a coordinator of its cluster.
    CoordinatorUnreachable,
    /// The node's coordinator cannot use the cluster store, or the store rejects its reports.
    ClusterStoreUnavailable,
    /// The agent is set up to be a node of a cluster, but has not joined it.
    ClusterNotJoined,
    /// The cluster store was wiped, restored or replaced, so the node ignores its assignments.
    ClusterStoreChanged,
    /// Another machine with this node's identity is connected to the cluster.
    NodeNameInUse,
    /// The node receives nothing from its cluster until an operator approves it.
    NodePendingApproval,
    /// The cluster refuses the node, usually because an operator has removed it.
    NodeRefused,
    /// The ioFog Controller is unreachable, is not trusted, or sends unusable responses.
    ControllerUnavailable,
    /// The ioFog Controller rejects the node's credential.
    ControllerUnauthorized,
    /// Some of the ioFog Controller's microservices are invalid or conflict with other workloads.
    MicroservicesRejected,
    /// The local API for ioFog microservices cannot be served, usually because its port is taken.
    LocalApiUnavailable,
    /// The agent is stopping all workloads before it exits.
    Draining,
}

impl ConditionType {
    /// The conditions that block reconciliation until the user acknowledges them with
    /// `bargee confirm`.
    pub(crate) const CONFIRMABLE: [Self; 4] = [
        Self::ManifestSyncSuspended,
        Self::EngineReplaced,
        Self::EngineMigrationPending,
        Self::OldEngineCleanupPending,
    ];
}

impl fmt::Display for ConditionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A node condition that is currently active.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Condition {
    /// The type of the node condition. A node has at most one condition of each type.
    pub kind: ConditionType,
    /// A description of the problem behind the node condition, with advice for the user.
    pub message: Message,
    /// When the node condition began. A change of its message does not reset this time.
    pub since: BootInstant,
}

/// The node conditions that are currently active, at most one of each type.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Conditions(BTreeMap<ConditionType, Condition>);

impl Conditions {
    /// Sets a node condition or updates its message. Returns true if the condition is new.
    pub fn set(
        &mut self,
        kind: ConditionType,
        message: impl Into<Message>,
        now: BootInstant,
    ) -> bool {
        let message = message.into();
        let since = self.0.get(&kind).map_or(now, |condition| condition.since);
        self.0.insert(kind, Condition { kind, message, since }).is_none()
    }

    /// Clears a node condition. Returns true if it was set.
    pub fn clear(&mut self, kind: ConditionType) -> bool {
        self.0.remove(&kind).is_some()
    }

    /// Returns the full message of a node condition, or `None` if the condition is not set.
    pub fn message(&self, kind: ConditionType) -> Option<&str> {
        self.0.get(&kind).map(|condition| condition.message.full())
    }

    /// Returns true if the node condition of this type is set.
    pub fn contains(&self, kind: ConditionType) -> bool {
        self.0.contains_key(&kind)
    }

    /// Returns the node conditions in the order in which [`ConditionType`] declares them.
    pub fn iter(&self) -> impl Iterator<Item = &Condition> {
        self.0.values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_survives_a_new_message_but_not_a_clear() {
        let (mut conditions, kind) = (Conditions::default(), ConditionType::StoreWriteFailed);
        let since = |conditions: &Conditions| conditions.iter().next().unwrap().since;
        assert!(conditions.set(kind, "disk full", BootInstant(1)));
        assert!(!conditions.set(kind, "I/O error", BootInstant(2)));
        assert_eq!(conditions.message(kind), Some("I/O error"));
        assert_eq!(since(&conditions), BootInstant(1));
        assert!(conditions.clear(kind));
        assert!(conditions.set(kind, "disk full", BootInstant(3)));
        assert_eq!(since(&conditions), BootInstant(3));
    }
}
