//! Reports the device's capacity and how workloads use it. Also detects containers
//! whose actual limits have drifted, and damaged rows in the store.

use std::path::Path;

use crate::api::backend::Backend;
use crate::api::backend::role::Role;
use crate::api::convert::node::{total_usage, workload_resources};
use crate::api::error::ApiResult;
use crate::api::http::response::Reply;
use crate::api::select::visible_workloads;
use crate::api::wire::NodeResources;
use crate::domain::ids::{EngineKind, Uid};
use crate::domain::protocol::Request;
use crate::domain::record::Desired;
use crate::domain::resources::cpuset;
use crate::domain::spec::Resources;
use crate::domain::status::WorkloadStatus;
use crate::os::cgroup::limited::{CgroupLimits, MIN_RESERVATION_BYTES, read_limits};

/// The largest page size to which a kernel may round memory limits, in bytes.
const MAX_PAGE_BYTES: u64 = 65_536;

/// Reports the node's capacity, the containers whose actual limits differ from their spec,
/// and damaged workload rows in the store.
pub fn show_resources(backend: &dyn Backend, role: Role) -> ApiResult<Reply> {
    Ok(Reply::ok(&inspect(backend, role)?.0))
}

/// Reports the node's resources like [`show_resources`], and also reapplies container limits that
/// differ from the spec and rewrites damaged workload rows in the store.
pub fn fix_resources(backend: &dyn Backend) -> ApiResult<Reply> {
    let (report, drifted) = inspect(backend, Role::Admin)?;
    if !drifted.is_empty() {
        backend.submit(Request::ReapplyResources(drifted))?;
    }
    Ok(Reply::ok(&NodeResources { fixed: true, ..report }))
}

/// Returns the report on the node's resources, and the workloads whose container limits differ from
/// the spec or whose row in the store is damaged.
fn inspect(backend: &dyn Backend, role: Role) -> ApiResult<(NodeResources, Vec<Uid>)> {
    let capacity = &backend.identity().capacity;
    let mut workloads = visible_workloads(backend, role);
    workloads.retain(|workload| workload.desired != Desired::Deleted);
    let engine = backend.status().engine_kind;
    let damaged = backend.find_damaged_rows()?;
    let (mut drifted, mut differences) = (Vec::new(), Vec::new());
    for workload in &workloads {
        let mut found = limit_drift(workload, &capacity.cpus, engine).unwrap_or_default();
        if damaged.contains(&workload.uid) {
            found.push("the workload's row in the store is damaged or missing".to_owned());
        }
        if !found.is_empty() {
            drifted.push(workload.uid.clone());
        }
        differences.extend(found.iter().map(|text| format!("{}: {text}", workload.manifest.key)));
    }
    let report = NodeResources {
        cpus: capacity.cpus.len(),
        memory: capacity.memory_bytes,
        gpus: capacity.gpus.clone(),
        storage: capacity.storage_bytes,
        used: total_usage(&workloads),
        workloads: workloads.iter().filter_map(|workload| workload_resources(workload)).collect(),
        differences,
        fixed: false,
    };
    Ok((report, drifted))
}

/// Describes each difference between a workload's expected limits and those in its container's
/// cgroup. Returns `None` if the workload is not running or its cgroup cannot be read.
fn limit_drift(
    workload: &WorkloadStatus,
    all_cpus: &[u32],
    engine: Option<EngineKind>,
) -> Option<Vec<String>> {
    let container = workload.container.id.as_ref().filter(|_| workload.container.pid != 0)?;
    let actual = read_limits(Path::new("/proc"), container.as_str(), workload.container.pid)?;
    let mut expected = workload.container.limits.clone();
    // Without an explicit swap limit, a container may swap as much as its memory limit, except on
    // containerd, where it may not swap.
    let factor = if engine == Some(EngineKind::Containerd) { 1 } else { 2 };
    let default_swap = expected.memory_bytes.map(|bytes| bytes.saturating_mul(factor));
    expected.memory_swap_bytes = expected.memory_swap_bytes.or(default_swap);
    Some(compare_limits(&expected, &actual, all_cpus))
}

fn compare_limits(expected: &Resources, actual: &CgroupLimits, all_cpus: &[u32]) -> Vec<String> {
    let mut found = Vec::new();
    let mut report =
        |resource: &str, display: fn(u64) -> String, expected: Option<u64>, actual: Option<u64>| {
            let [expected, actual] =
                [expected, actual].map(|limit| limit.map_or("none".to_owned(), display));
            found.push(format!("{resource} limit is {actual}, expected {expected}"));
        };
    let pages = |bytes: Option<u64>| bytes.map(|bytes| bytes / MAX_PAGE_BYTES);
    if pages(expected.memory_bytes) != pages(actual.memory_bytes) {
        report("memory", format_size, expected.memory_bytes, actual.memory_bytes);
    }
    let memory_and_swap = expected.memory_swap_bytes;
    // cgroup v2 rounds the memory and swap limits separately, so allow two pages of difference.
    let differs = |actual: &Option<u64>| match memory_and_swap.zip(*actual) {
        Some((memory_and_swap, actual)) => memory_and_swap.abs_diff(actual) >= 2 * MAX_PAGE_BYTES,
        None => memory_and_swap != *actual,
    };
    if let Some(actual) = actual.memory_swap_bytes.filter(differs) {
        report("memory and swap", format_size, memory_and_swap, actual);
    }
    let cpus = expected.cpus_milli.map(u64::from);
    if cpus != actual.cpus_milli {
        report("CPU", |milli| (milli as f64 / 1_000.0).to_string(), cpus, actual.cpus_milli);
    }
    // Compare the PID limit only if the spec sets one; otherwise the engine or systemd applies its
    // own default.
    if let Some(pids) = expected.pids.map(u64::from).filter(|pids| Some(*pids) != actual.pids) {
        report("PID", |count| count.to_string(), Some(pids), actual.pids);
    }
    let reserved = expected.memory_reservation_bytes;
    let differs = |low: &u64| match reserved {
        Some(reserved) => reserved.abs_diff(*low) >= MAX_PAGE_BYTES,
        None => *low > MIN_RESERVATION_BYTES,
    };
    if let Some(low) = actual.memory_low_bytes.filter(differs) {
        let low = if low == u64::MAX { "unlimited".to_owned() } else { format_size(low) };
        let reserved = reserved.map_or("none".to_owned(), format_size);
        found.push(format!("memory reservation is {low}, expected {reserved}"));
    }
    if let Some(set) = &actual.cpuset {
        let expected = expected.cpuset.as_deref().map_or_else(|| all_cpus.to_vec(), cpuset::parse);
        if cpuset::parse(set) != expected {
            let expected = cpuset::format_cpuset(&expected);
            found.push(format!("container runs on CPUs {set}, expected {expected}"));
        }
    }
    found
}

/// Formats a byte count as in a manifest, without rounding.
fn format_size(bytes: u64) -> String {
    if bytes.is_multiple_of(1 << 20) { format!("{}Mi", bytes >> 20) } else { bytes.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_each_limit_difference_but_ignores_rounding() {
        let expected = Resources {
            memory_bytes: Some(1_000_001),
            memory_swap_bytes: Some(2_000_002),
            cpus_milli: Some(250),
            pids: Some(9),
            ..Resources::default()
        };
        let actual = CgroupLimits {
            memory_bytes: Some(999_424),
            memory_swap_bytes: Some(Some(1_998_848)),
            memory_low_bytes: Some(MIN_RESERVATION_BYTES),
            cpus_milli: Some(250),
            cpuset: Some("0-1".into()),
            pids: Some(9),
        };
        assert_eq!(compare_limits(&expected, &actual, &[0, 1]), [""; 0]);
        let uncounted = CgroupLimits { memory_swap_bytes: None, ..actual.clone() };
        assert_eq!(compare_limits(&expected, &uncounted, &[0, 1]), [""; 0]);
        let other = CgroupLimits {
            memory_bytes: Some(1 << 20),
            memory_swap_bytes: Some(None),
            memory_low_bytes: Some(u64::MAX),
            cpus_milli: Some(1_500),
            cpuset: Some("0".into()),
            pids: None,
        };
        assert_eq!(
            compare_limits(&expected, &other, &[0, 1]),
            [
                "memory limit is 1Mi, expected 1000001",
                "memory and swap limit is none, expected 2000002",
                "CPU limit is 1.5, expected 0.25",
                "PID limit is none, expected 9",
                "memory reservation is unlimited, expected none",
                "container runs on CPUs 0, expected 0-1"
            ]
        );
    }
}
