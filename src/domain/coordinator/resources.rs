//! Compares a node's stored allocation, its assignments and its reports, for `node resources` and
//! `pool resources`.

use std::fmt;

use super::view::{ClusterView, NodeView};
use crate::domain::cluster::assignment::{Allocation, Instance};
use crate::domain::ids::{DnsLabel, NodeName, WorkloadKey};

/// The capacity of a node and what is allocated on it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeResources {
    /// The node's name.
    pub node: NodeName,
    /// The number of CPUs, or 0 if the node never connected.
    pub cpus: u32,
    /// The memory in bytes that workloads may reserve, or 0 if the node never connected.
    pub memory_bytes: u64,
    /// The resources taken by the node's local and manifests-directory workloads.
    pub other_sources: Allocation,
    /// The allocation that the leader last stored.
    pub stored: Allocation,
    /// The resources of the node's assignments and tombstones.
    pub assigned: Allocation,
    /// The inconsistencies between the stored allocation, the assignments and the reports.
    pub differences: Vec<Difference>,
}

/// An inconsistency in the resources of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Difference {
    /// The stored allocation and the assignments differ in reserved memory, in bytes.
    Memory { stored: u64, assigned: u64 },
    /// The stored allocation and the assignments differ in thousandths of bound CPUs.
    BoundCpus { stored: u64, assigned: u64 },
    /// The stored allocation and the assignments differ in the number of GPUs.
    Gpus { stored: u64, assigned: u64 },
    /// The stored allocation and the assignments differ in reserved storage, in bytes.
    Storage { stored: u64, assigned: u64 },
    /// The stored allocation and the assignments differ in host ports.
    Ports,
    /// The node has this workload without an assignment.
    Unassigned(WorkloadKey),
    /// The node does not report this assigned workload.
    Missing(WorkloadKey),
    /// The node reports another generation than the assigned one.
    Outdated { workload: WorkloadKey, assigned: u64, reported: u64 },
}

impl Difference {
    /// Returns true if recomputing the node's allocation from its assignments fixes the difference.
    pub fn is_fixable(&self) -> bool {
        !matches!(self, Self::Unassigned(_) | Self::Missing(_) | Self::Outdated { .. })
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Memory { stored, assigned } => write!(
                f,
                "{stored} bytes of memory are recorded as allocated, but the assigned workloads \
                 reserve {assigned}"
            ),
            Self::BoundCpus { stored, assigned } => {
                let [stored, assigned] = [stored, assigned].map(|milli| *milli as f64 / 1_000.0);
                write!(
                    f,
                    "{stored} CPUs are recorded as allocated, but the assigned workloads bind \
                     {assigned}"
                )
            }
            Self::Gpus { stored, assigned } => write!(
                f,
                "{stored} GPUs are recorded as allocated, but the assigned workloads reserve \
                 {assigned}"
            ),
            Self::Storage { stored, assigned } => write!(
                f,
                "{stored} bytes of storage are recorded as allocated, but the assigned workloads \
                 reserve {assigned}"
            ),
            Self::Ports => f.write_str(
                "the host ports recorded as allocated differ from those of the assigned workloads",
            ),
            Self::Unassigned(workload) => write!(
                f,
                "{workload} exists on the node, but the cluster has not assigned it there"
            ),
            Self::Missing(workload) => {
                write!(f, "{workload} is assigned to the node, but the node does not report it")
            }
            Self::Outdated { workload, assigned, reported } => write!(
                f,
                "generation {assigned} of {workload} is assigned, but the node reports generation \
                 {reported}"
            ),
        }
    }
}

/// Returns the resources of a node, or `None` if the store holds nothing about it.
pub fn node_resources(view: &ClusterView, name: &NodeName) -> Option<NodeResources> {
    let node = view.nodes().get(name)?;
    let stored = node.allocation.clone().unwrap_or_default();
    let assigned = Allocation::sum(node.instances.values().map(Instance::allocation));
    let report = node.report.as_ref();
    Some(NodeResources {
        node: name.clone(),
        cpus: report.map_or(0, |report| report.cpus),
        memory_bytes: report.map_or(0, |report| report.memory_bytes),
        other_sources: report.map(|report| report.other_sources.clone()).unwrap_or_default(),
        differences: differences(node, &stored, &assigned),
        stored,
        assigned,
    })
}

/// Returns the resources of the nodes in a pool, sorted by name.
pub fn pool_resources(view: &ClusterView, pool: &DnsLabel) -> Vec<NodeResources> {
    let members = view.nodes().iter().filter(|(_, node)| {
        node.settings.as_ref().is_some_and(|settings| settings.pool.as_ref() == Some(pool))
    });
    members.filter_map(|(name, _)| node_resources(view, name)).collect()
}

fn differences(node: &NodeView, stored: &Allocation, assigned: &Allocation) -> Vec<Difference> {
    let mut found = Vec::new();
    if stored.memory_bytes != assigned.memory_bytes {
        let (stored, assigned) = (stored.memory_bytes, assigned.memory_bytes);
        found.push(Difference::Memory { stored, assigned });
    }
    if stored.bound_cpus_milli != assigned.bound_cpus_milli {
        let (stored, assigned) = (stored.bound_cpus_milli, assigned.bound_cpus_milli);
        found.push(Difference::BoundCpus { stored, assigned });
    }
    if stored.gpus != assigned.gpus {
        found.push(Difference::Gpus { stored: stored.gpus, assigned: assigned.gpus });
    }
    if stored.storage_bytes != assigned.storage_bytes {
        let (stored, assigned) = (stored.storage_bytes, assigned.storage_bytes);
        found.push(Difference::Storage { stored, assigned });
    }
    if stored.ports != assigned.ports {
        found.push(Difference::Ports);
    }
    // A node that has never connected has no reports to compare its assignments with.
    for (id, instance) in node.instances.iter().filter(|_| node.has_connected()) {
        let Some(assignment) = instance.assignment() else { continue };
        let (workload, assigned) = (assignment.workload.clone(), assignment.generation);
        let status = node.instance_reports.get(id).and_then(|report| report.status.as_ref());
        match status.map(|status| status.generation) {
            None => found.push(Difference::Missing(workload)),
            Some(reported) if reported != assigned => {
                found.push(Difference::Outdated { workload, assigned, reported });
            }
            Some(_) => {}
        }
    }
    let unassigned = node.unassigned();
    found.extend(unassigned.map(|(_, report)| Difference::Unassigned(report.workload.clone())));
    found
}
