//! Converts the resource limits and reservations of workloads to their JSON form.

use std::sync::Arc;

use crate::api::wire::{NodeUsage, NodeWorkload};
use crate::domain::record::Desired;
use crate::domain::spec::{Reservations, Resources, Spec};
use crate::domain::status::WorkloadStatus;

/// Sums the limits and reservations in the specs of all workloads that are not being removed.
pub fn total_usage(workloads: &[Arc<WorkloadStatus>]) -> NodeUsage {
    let sum = |field: fn(&Spec) -> Option<u64>| {
        let active = workloads.iter().filter(|status| status.desired != Desired::Deleted);
        active.filter_map(|status| field(&status.manifest.spec)).fold(0, u64::saturating_add)
    };
    let bound =
        |spec: &Spec| spec.resources.cpus_milli.filter(|_| spec.resources.cpu_bind).map(u64::from);
    NodeUsage {
        memory_reservation: sum(|spec| spec.resources.memory_reservation_bytes),
        memory: sum(|spec| spec.resources.memory_bytes),
        cpus: sum(|spec| spec.resources.cpus_milli.map(u64::from)) as f64 / 1_000.0,
        bound_cpus: sum(bound) as f64 / 1_000.0,
        gpus: sum(|spec| Some(spec.reservations.gpus.into())),
        storage: sum(|spec| Some(spec.reservations.storage_bytes)),
    }
}

/// Describes a workload's resources, or returns `None` if it has no limits or reservations.
pub fn workload_resources(status: &WorkloadStatus) -> Option<NodeWorkload> {
    // Report the resource limits in effect on the container, not those in the spec, which the
    // engine may have rejected.
    let limits @ Resources { cpus_milli, memory_bytes, memory_reservation_bytes, .. } =
        &status.container.limits;
    let (reservations, gpus) = (status.manifest.spec.reservations, &status.container.gpus);
    let has_any = *limits != Resources::default()
        || reservations != Reservations::default()
        || !gpus.is_empty();
    has_any.then(|| NodeWorkload {
        name: status.manifest.key.to_string(),
        memory_reservation: *memory_reservation_bytes,
        memory: *memory_bytes,
        cpus: cpus_milli.map(|milli| f64::from(milli) / 1_000.0),
        cpuset: limits.cpuset.clone(),
        bound: status.manifest.spec.resources.cpu_bind,
        gpus: gpus.to_vec(),
        storage: Some(reservations.storage_bytes).filter(|bytes| *bytes > 0),
    })
}
