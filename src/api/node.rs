//! What the device has for its workloads, what they use of it, and where a container or a row of
//! the store is not as it should be.

use std::path::Path;
use std::sync::Arc;

use super::backend::Backend;
use super::reply::{ApiError, Reply};
use super::wire::{NodeResources, NodeUsage, NodeWorkload};
use crate::domain::cores;
use crate::domain::declared::Resources;
use crate::domain::effect::Applied;
use crate::domain::event::Request;
use crate::domain::machine::capacity::Capacity;
use crate::domain::names::{EngineName, Uid};
use crate::domain::record::Desired;
use crate::domain::view::View;
use crate::os::cgroup::limited::{Limited, limited};

/// The largest pages in which a kernel counts memory.
const PAGE: u64 = 65_536;

/// Shows it all; with `fix` what differs is given its limits and its row again.
///
/// # Errors
/// The agent is too busy for that.
pub fn resources(backend: &dyn Backend, fix: bool) -> Result<Reply, ApiError> {
    let capacity = &backend.identity().capacity;
    let views = backend.workloads();
    let kept: Vec<&View> =
        views.iter().map(|view| &**view).filter(|view| view.desired != Desired::Deleted).collect();
    let engine = backend.status().engine_name;
    let damaged = backend.damaged_rows()?;
    let mut differing: Vec<Uid> = Vec::new();
    let mut differences = Vec::new();
    for view in &kept {
        let mut found = differences_of(view, capacity, engine);
        if damaged.contains(&view.uid) {
            found.push("its row in the store is damaged or missing".to_owned());
        }
        if !found.is_empty() {
            differing.push(view.uid.clone());
            let key = &view.declared.key;
            differences.extend(found.into_iter().map(|text| format!("{key}: {text}")));
        }
    }
    if fix && !differing.is_empty() {
        backend.act(Request::Relimit(differing))?;
    }
    Ok(Reply::json(
        200,
        &NodeResources {
            cpus: capacity.cpus.len(),
            memory: capacity.memory_bytes,
            used: used(&views),
            workloads: kept.iter().filter_map(|view| workload(view)).collect(),
            differences,
            fixed: fix,
        },
    ))
}

/// What is declared of the device, in all.
pub fn used(views: &[Arc<View>]) -> NodeUsage {
    let sum = |of: fn(&Resources) -> Option<u64>| {
        let kept = views.iter().filter(|view| view.desired != Desired::Deleted);
        kept.filter_map(|view| of(&view.declared.spec.resources)).fold(0, u64::saturating_add)
    };
    let bound = |one: &Resources| one.cpus_milli.filter(|_| one.cpu_bind).map(u64::from);
    NodeUsage {
        memory_reservation: sum(|one| one.memory_reservation_bytes),
        memory: sum(|one| one.memory_bytes),
        cpus: sum(|one| one.cpus_milli.map(u64::from)) as f64 / 1_000.0,
        bound_cpus: sum(bound) as f64 / 1_000.0,
    }
}

/// Limits promise nothing, so they are never refused. But who has just declared one is told if all
/// of them together are more than there is.
pub fn warning(backend: &dyn Backend, applied: &[Applied]) -> Option<String> {
    let mut declared = applied.iter().filter_map(|one| backend.workload(&one.uid));
    declared.find(|view| view.declared.spec.resources.memory_bytes.is_some())?;
    let (sum, room) = (used(&backend.workloads()).memory, backend.identity().capacity.memory_bytes);
    (sum > room).then(|| {
        let [sum, room] = [sum, room].map(|bytes| bytes.div_ceil(1 << 20));
        format!(
            "the memory limits of all workloads are {sum}Mi together, and this device has {room}Mi \
             for them; if they use that, the kernel ends one of them"
        )
    })
}

/// One that is limited or reserves something.
fn workload(view: &View) -> Option<NodeWorkload> {
    // Those that hold: what is declared may have been refused.
    let limits @ Resources { cpus_milli, memory_bytes, memory_reservation_bytes, .. } =
        &view.limits;
    (*limits != Resources::default()).then(|| NodeWorkload {
        name: view.declared.key.to_string(),
        memory_reservation: *memory_reservation_bytes,
        memory: *memory_bytes,
        cpus: cpus_milli.map(|milli| f64::from(milli) / 1_000.0),
        cpuset: limits.cpuset.clone(),
        bound: view.declared.spec.resources.cpu_bind,
    })
}

/// In what the kernel limits its container otherwise than it should.
fn differences_of(view: &View, capacity: &Capacity, engine: Option<EngineName>) -> Vec<String> {
    let Some((id, pid)) = view.container.as_ref().zip(Some(view.pid).filter(|pid| *pid != 0))
    else {
        return Vec::new();
    };
    let Some(has) = limited(Path::new("/proc"), id.as_str(), pid) else { return Vec::new() };
    let mut wanted = view.limits.clone();
    // Where it is not declared, it may swap as much again; on containerd nothing.
    let times = if engine == Some(EngineName::Containerd) { 1 } else { 2 };
    let usual = wanted.memory_bytes.map(|bytes| bytes.saturating_mul(times));
    wanted.memory_swap_bytes = wanted.memory_swap_bytes.or(usual);
    compare(&wanted, &has, &capacity.cpus)
}

fn compare(wanted: &Resources, has: &Limited, all: &[u32]) -> Vec<String> {
    let mut found = Vec::new();
    let mut differ =
        |what: &str, word: fn(u64) -> String, wanted: Option<u64>, has: Option<u64>| {
            let [wanted, has] = [wanted, has].map(|limit| limit.map_or("none".to_owned(), word));
            found.push(format!("its limit of {what} is {has} instead of {wanted}"));
        };
    let pages = |bytes: Option<u64>| bytes.map(|bytes| bytes / PAGE);
    if pages(wanted.memory_bytes) != pages(has.memory_bytes) {
        differ("memory", size, wanted.memory_bytes, has.memory_bytes);
    }
    let both = wanted.memory_swap_bytes;
    // Version 2 rounds two numbers.
    let is_other = |has: &Option<u64>| match both.zip(*has) {
        Some((both, has)) => both.abs_diff(has) >= 2 * PAGE,
        None => both != *has,
    };
    if let Some(has) = has.memory_swap_bytes.filter(is_other) {
        differ("memory and swap", size, both, has);
    }
    let cpus = wanted.cpus_milli.map(u64::from);
    if cpus != has.cpus_milli {
        differ("processors", |milli| (milli as f64 / 1_000.0).to_string(), cpus, has.cpus_milli);
    }
    // Where none is declared, the engine or systemd has one of its own.
    if let Some(pids) = wanted.pids.map(u64::from).filter(|pids| Some(*pids) != has.pids) {
        differ("processes", |count| count.to_string(), Some(pids), has.pids);
    }
    if let Some(set) = &has.cpuset {
        let wanted = wanted.cpuset.as_deref().map_or_else(|| all.to_vec(), cores::parse);
        if cores::parse(set) != wanted {
            found.push(format!("runs on processors {set} instead of {}", cores::text(&wanted)));
        }
    }
    found
}

/// As in a manifest, and exactly.
fn size(bytes: u64) -> String {
    if bytes.is_multiple_of(1 << 20) { format!("{}Mi", bytes >> 20) } else { bytes.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_difference_is_told_and_roundings_are_none() {
        let wanted = Resources {
            memory_bytes: Some(1_000_001),
            memory_swap_bytes: Some(2_000_002),
            cpus_milli: Some(250),
            pids: Some(9),
            ..Resources::default()
        };
        let has = Limited {
            memory_bytes: Some(999_424),
            memory_swap_bytes: Some(Some(1_998_848)),
            cpus_milli: Some(250),
            cpuset: Some("0-1".into()),
            pids: Some(9),
        };
        assert_eq!(compare(&wanted, &has, &[0, 1]), [""; 0]);
        let uncounted = Limited { memory_swap_bytes: None, ..has.clone() };
        assert_eq!(compare(&wanted, &uncounted, &[0, 1]), [""; 0]);
        let other = Limited {
            memory_bytes: Some(1 << 20),
            memory_swap_bytes: Some(None),
            cpus_milli: Some(1_500),
            cpuset: Some("0".into()),
            pids: None,
        };
        assert_eq!(
            compare(&wanted, &other, &[0, 1]),
            [
                "its limit of memory is 1Mi instead of 1000001",
                "its limit of memory and swap is none instead of 2000002",
                "its limit of processors is 1.5 instead of 0.25",
                "its limit of processes is none instead of 9",
                "runs on processors 0 instead of 0-1"
            ]
        );
    }
}
