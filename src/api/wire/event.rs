//! JSON types for the event stream.

use super::common::is_zero;
use super::enums::{Health, TransitionReason};
use serde::{Deserialize, Serialize};

/// A change of a workload's state or health: one line of `/v1/events`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Transition {
    /// Sequence number, increasing over the life of the store, with a gap after a crash. Pass it as
    /// `?since=` to resume after this event.
    pub seq: u64,
    /// Time of the workload's state transition, in Unix milliseconds.
    pub at: u64,
    /// Time of the workload's state transition in milliseconds since the device booted. Unaffected
    /// by changes to the wall clock.
    pub uptime_ms: u64,
    /// ID of the device boot during which the workload's state transition happened.
    pub boot_id: String,
    /// The kind of event that caused the workload's state transition.
    pub reason: TransitionReason,
    /// The workload's UID or, in a cluster, the instance's ID.
    pub uid: String,
    /// The workload's `application/name`. Empty if a node went `Up` or `Down`.
    pub key: String,
    /// The workload's desired generation at the time of the state transition.
    pub generation: u64,
    /// The workload's state before the transition, such as `Pending(Starting)`. Omitted for a new
    /// workload.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub from: String,
    /// The workload's state after the transition, such as `Running(Ok)`, or `Removed` once the
    /// workload is gone. For a rollout, its new phase.
    pub to: String,
    /// The workload's health after the state transition. Omitted if the workload has no health
    /// check or is not running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<Health>,
    /// The workload's status message at the time of the state transition.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The exit code, if the container has exited without being asked to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// ID of the container that the workload's state transition concerns, if any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub container_id: String,
    /// Bytes that an image pull downloaded, in the event for the end of that pull.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub downloaded_bytes: u64,
    /// Bytes that this pull did not download, because of deltas and layers copied on the device.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub saved_bytes: u64,
    /// The node of the instance that changed state. Set only in the events of a cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub node: String,
}
