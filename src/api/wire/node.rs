//! JSON types for the device's resources.

use serde::{Deserialize, Serialize};

/// The device's capacity, and how workloads use it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct NodeResources {
    /// Number of CPUs on the device.
    pub cpus: usize,
    /// Total memory that workloads may reserve, in bytes.
    pub memory: u64,
    /// The CDI names of the GPUs that workloads may reserve.
    #[serde(default)]
    pub gpus: Vec<String>,
    /// Total storage that workloads may reserve, in bytes.
    #[serde(default)]
    pub storage: u64,
    /// Totals of the limits and reservations in the workloads' specs.
    pub used: NodeUsage,
    /// The workloads that have limits or reservations.
    pub workloads: Vec<NodeWorkload>,
    /// One message for each container limit that differs from its expected value, and for each
    /// damaged row in the store.
    pub differences: Vec<String>,
    /// Whether the agent was asked to reapply container limits that differ from their spec and to
    /// rewrite damaged rows in the store.
    pub fixed: bool,
}

/// Limits and reservations summed over all workloads.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct NodeUsage {
    /// Sum of the memory reservations of all workloads, in bytes.
    pub memory_reservation: u64,
    /// Sum of the memory limits in bytes, excluding workloads without a limit.
    pub memory: u64,
    /// Sum of the CPU limits, excluding workloads without a limit.
    pub cpus: f64,
    /// Number of CPUs that workloads with `cpuBind` use exclusively.
    pub bound_cpus: f64,
    /// Number of GPUs that workloads reserve.
    #[serde(default)]
    pub gpus: u64,
    /// Sum of the storage reservations, in bytes.
    #[serde(default)]
    pub storage: u64,
}

/// The limits and reservations of one workload.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct NodeWorkload {
    /// The workload's `application/name`.
    pub name: String,
    /// The workload's memory reservation, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_reservation: Option<u64>,
    /// The workload's memory limit, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<u64>,
    /// The workload's CPU limit, as a number of CPUs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpus: Option<f64>,
    /// The CPUs on which the workload may run, such as `0-1,3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpuset: Option<String>,
    /// Whether the workload has exclusive use of its CPUs (`cpuBind`).
    pub bound: bool,
    /// The CDI names of the GPUs that are assigned to the workload's container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gpus: Vec<String>,
    /// The workload's storage reservation, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<u64>,
}
