//! The stored form of the cluster assignment that a node last applied for a workload, in database
//! rows and in `workloads.json`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::common::is_default;
use crate::domain::cluster::desired::Controls;
use crate::domain::ids::{InstanceId, WorkloadKey};
use crate::domain::record::AppliedAssignment;
use crate::domain::time::Millis;

/// The stored JSON form of an applied assignment.
#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AssignmentRow {
    instance: InstanceId,
    generation: u64,
    stopped: bool,
    starts: u64,
    restarts: u64,
    rebuilds: u64,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    stopped_for: BTreeSet<WorkloadKey>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    stopped_locally: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    started_locally: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stop_after_disconnect_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    soak_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    keep_snapshot: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    last_completed: u64,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    node_variables: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pruned: bool,
}

impl AssignmentRow {
    pub fn from_domain(assignment: &AppliedAssignment) -> Self {
        let AppliedAssignment {
            instance,
            generation,
            controls,
            stopped_for,
            stopped_locally,
            started_locally,
            stop_after_disconnect,
            soak,
            keep_snapshot,
            last_completed,
            node_variables,
            pruned,
        } = assignment.clone();
        let Controls { stopped, starts, restarts, rebuilds } = controls;
        Self {
            instance,
            generation,
            stopped,
            starts,
            restarts,
            rebuilds,
            stopped_for,
            stopped_locally,
            started_locally,
            stop_after_disconnect_ms: stop_after_disconnect.map(|limit| limit.0),
            soak_ms: soak.map(|soak| soak.0),
            keep_snapshot,
            last_completed,
            node_variables,
            pruned,
        }
    }

    pub fn into_domain(self) -> Box<AppliedAssignment> {
        let Self { instance, generation, stopped, starts, restarts, rebuilds, .. } = self;
        Box::new(AppliedAssignment {
            instance,
            generation,
            controls: Controls { stopped, starts, restarts, rebuilds },
            stopped_for: self.stopped_for,
            stopped_locally: self.stopped_locally,
            started_locally: self.started_locally,
            stop_after_disconnect: self.stop_after_disconnect_ms.map(Millis),
            soak: self.soak_ms.map(Millis),
            keep_snapshot: self.keep_snapshot,
            last_completed: self.last_completed,
            node_variables: self.node_variables,
            pruned: self.pruned,
        })
    }
}
