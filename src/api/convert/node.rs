//! Converts the resource limits and reservations of workloads to their JSON form.

use std::sync::Arc;

use crate::api::wire::{NodeUsage, NodeWorkload};
use crate::domain::record::Desired;
use crate::domain::spec::Resources;
use crate::domain::status::WorkloadStatus;

/// Sums the limits and reservations in the specs of all workloads that are not being removed.
pub fn total_usage(workloads: &[Arc<WorkloadStatus>]) -> NodeUsage {
    let sum = |field: fn(&Resources) -> Option<u64>| {
        let active = workloads.iter().filter(|status| status.desired != Desired::Deleted);
        active
            .filter_map(|status| field(&status.manifest.spec.resources))
            .fold(0, u64::saturating_add)
    };
    let bound = |one: &Resources| one.cpus_milli.filter(|_| one.cpu_bind).map(u64::from);
    NodeUsage {
        memory_reservation: sum(|one| one.memory_reservation_bytes),
        memory: sum(|one| one.memory_bytes),
        cpus: sum(|one| one.cpus_milli.map(u64::from)) as f64 / 1_000.0,
        bound_cpus: sum(bound) as f64 / 1_000.0,
    }
}

/// Describes a workload's resources, or returns `None` if it has no limits or reservations.
pub fn workload_resources(status: &WorkloadStatus) -> Option<NodeWorkload> {
    // Report the resource limits in effect on the container, not those in the spec, which the
    // engine may have rejected.
    let limits @ Resources { cpus_milli, memory_bytes, memory_reservation_bytes, .. } =
        &status.container.limits;
    (*limits != Resources::default()).then(|| NodeWorkload {
        name: status.manifest.key.to_string(),
        memory_reservation: *memory_reservation_bytes,
        memory: *memory_bytes,
        cpus: cpus_milli.map(|milli| f64::from(milli) / 1_000.0),
        cpuset: limits.cpuset.clone(),
        bound: status.manifest.spec.resources.cpu_bind,
    })
}
