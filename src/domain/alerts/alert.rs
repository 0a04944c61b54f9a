//! The kinds of alerts, their labels, and the notifications about them.

use std::collections::BTreeMap;

use crate::domain::ids::{NodeName, WorkloadKey};
use crate::domain::time::BootInstant;

/// Identifies an alert by its kind and its subject.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Alert {
    /// A workload on this node keeps being restarted.
    WorkloadCrashLooping(WorkloadKey),
    /// The update of a workload on this node to the given generation has failed.
    WorkloadRolledBack(WorkloadKey, u64),
    /// The last run of a scheduled job on this node has failed.
    JobFailed(WorkloadKey),
    /// A scheduled job on this node is due, but cannot start.
    JobBlocked(WorkloadKey),
    /// This node has the condition `DiskPressure`.
    DiskPressure,
    /// A node of the cluster is down.
    NodeDown(NodeName),
    /// Two machines have the identity of a node of the cluster.
    DuplicateNode(NodeName),
    /// The cluster's rollout of the given generation of a workload is paused on a failure.
    RolloutPaused(WorkloadKey, u64),
    /// The cluster's rollout of the given generation of a workload failed and is rolled back.
    RolloutRolledBack(WorkloadKey, u64),
    /// The alert of `bargee alerts test`.
    Test,
}

impl Alert {
    /// Returns true if the cluster's leader sends the alert, and false if each node sends its own.
    pub(super) fn is_cluster_wide(&self) -> bool {
        matches!(
            self,
            Self::NodeDown(_)
                | Self::DuplicateNode(_)
                | Self::RolloutPaused(..)
                | Self::RolloutRolledBack(..)
        )
    }

    /// Returns the alert's labels. `agent` is the name of the sending agent, which the labels of a
    /// cluster-wide alert omit, so that they stay the same when the leader changes.
    pub(super) fn labels(&self, agent: &str) -> BTreeMap<&'static str, String> {
        let (name, severity, workload, generation) = match self {
            Self::WorkloadCrashLooping(key) => {
                ("BargeeWorkloadCrashLooping", "critical", Some(key), None)
            }
            Self::WorkloadRolledBack(key, generation) => {
                ("BargeeWorkloadRolledBack", "warning", Some(key), Some(generation))
            }
            Self::JobFailed(key) => ("BargeeJobFailed", "warning", Some(key), None),
            Self::JobBlocked(key) => ("BargeeJobBlocked", "warning", Some(key), None),
            Self::DiskPressure => ("BargeeDiskPressure", "warning", None, None),
            Self::NodeDown(_) => ("BargeeNodeDown", "critical", None, None),
            Self::DuplicateNode(_) => ("BargeeDuplicateNode", "warning", None, None),
            Self::RolloutPaused(key, generation) => {
                ("BargeeRolloutPaused", "critical", Some(key), Some(generation))
            }
            Self::RolloutRolledBack(key, generation) => {
                ("BargeeRolloutRolledBack", "warning", Some(key), Some(generation))
            }
            Self::Test => ("BargeeTest", "info", None, None),
        };
        let node = match self {
            Self::NodeDown(node) | Self::DuplicateNode(node) => Some(node.to_string()),
            _ => (!self.is_cluster_wide()).then(|| agent.to_owned()),
        };
        let labels = [
            ("alertname", Some(name.to_owned())),
            ("severity", Some(severity.to_owned())),
            ("node", node),
            ("application", workload.map(|key| key.application.to_string())),
            ("workload", workload.map(|key| key.name.to_string())),
            ("generation", generation.map(u64::to_string)),
        ];
        labels.into_iter().filter_map(|(label, value)| Some((label, value?))).collect()
    }

    /// Describes the alert in one line that contains only validated names.
    pub(super) fn summary(&self, agent: &str) -> String {
        match self {
            Self::WorkloadCrashLooping(key) => format!("{key} on {agent} keeps restarting"),
            Self::WorkloadRolledBack(key, generation) => {
                format!("update of {key} on {agent} to generation {generation} failed")
            }
            Self::JobFailed(key) => format!("scheduled job {key} on {agent} failed"),
            Self::JobBlocked(key) => format!("scheduled job {key} on {agent} cannot start"),
            Self::DiskPressure => format!("disk of {agent} is almost full"),
            Self::NodeDown(node) => format!("node {node} is down"),
            Self::DuplicateNode(node) => format!("two machines connect as node {node}"),
            Self::RolloutPaused(key, generation) => {
                format!("rollout of {key} to generation {generation} is paused on a failure")
            }
            Self::RolloutRolledBack(key, generation) => {
                format!("rollout of {key} to generation {generation} was rolled back")
            }
            Self::Test => format!("test alert from {agent}"),
        }
    }
}

/// The news that an alert has fired or is resolved. Its times are on the boot clock, because the
/// wall clock may be set only after the alert has fired.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notification {
    /// The alert that has fired or is resolved.
    pub alert: Alert,
    /// The cause of the problem. May quote an engine or another node, and so is untrusted.
    pub description: String,
    /// When the problem was first seen.
    pub started_at: BootInstant,
    /// When the problem ended, or `None` if the alert is firing.
    pub ended_at: Option<BootInstant>,
}
