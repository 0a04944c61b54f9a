//! What the device has for its workloads.

use serde::{Deserialize, Serialize};

/// What it has, and what they use of it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct NodeResources {
    /// Processors.
    pub cpus: usize,
    /// Memory in bytes that workloads may reserve together.
    pub memory: u64,
    /// What is declared of it.
    pub used: NodeUsage,
    /// Those that are limited, or reserve something.
    pub workloads: Vec<NodeWorkload>,
    /// Where the kernel limits a container otherwise than it should, or the row of a workload is
    /// damaged, as sentences.
    pub differences: Vec<String>,
    /// Those are given their limits and their rows again.
    pub fixed: bool,
}

/// Sums over all workloads.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct NodeUsage {
    /// Memory in bytes that is reserved.
    pub memory_reservation: u64,
    /// Memory in bytes to which they are limited, without those that have no limit.
    pub memory: u64,
    /// Processors to which they are limited, without those that have no limit.
    pub cpus: f64,
    /// Processors that workloads have for themselves.
    pub bound_cpus: f64,
}

/// One workload.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct NodeWorkload {
    /// `application/name`.
    pub name: String,
    /// Memory in bytes that it reserves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_reservation: Option<u64>,
    /// Memory in bytes that it may use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<u64>,
    /// Processors that it may use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpus: Option<f64>,
    /// On which it runs, as `0-1,3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpuset: Option<String>,
    /// They are its own.
    pub bound: bool,
}
