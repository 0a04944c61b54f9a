//! Collects metrics from in-memory state, without calling the engine. Workload metrics are derived
//! from the workload's status on each collection, so they disappear when it is removed.

use std::sync::Arc;

use super::cluster::coordinator_metrics;
use super::family::{Family, Metrics, Values};
use crate::api::backend::StatusReader;
use crate::api::cluster::{ClusterOptions, has_node_role};
use crate::api::convert::{catalog, node, system};
use crate::api::route::STATE_NAMES;
use crate::api::wire::ItemState;
use crate::domain::alerts::DeliveryStatus;
use crate::domain::runtime::Health;
use crate::domain::spec::ItemKind;
use crate::domain::status::{
    ConditionType, ControllerState, ItemStatus, PullTraffic, WorkloadStatus,
};
use crate::os::process;
use crate::util::feature::Feature;

/// Collects the current values of all metrics.
pub fn snapshot(backend: &dyn StatusReader, cluster: Option<&ClusterOptions>) -> Metrics {
    let mut families = Vec::new();
    if has_node_role(cluster) {
        let workloads = backend.workloads();
        families.extend(workload_metrics(backend, &workloads));
        families.extend(node_metrics(backend, &workloads));
        families.push(catalog_metric(&backend.status().catalog));
    }
    families.extend(process_metrics());
    families.extend(backend.counters().alerts.iter().flat_map(alert_metrics));
    if Feature::Cluster.is_enabled()
        && let Some(coordinator) = cluster.and_then(|cluster| cluster.coordinator.as_ref())
    {
        families.extend(coordinator_metrics(coordinator));
    }
    let engine = backend.status().engine_kind.map_or("none", |kind| kind.as_str());
    Metrics { node: backend.identity().node.clone(), engine, families }
}

fn workload_metrics(backend: &dyn StatusReader, all: &[Arc<WorkloadStatus>]) -> Vec<Family> {
    let family = |name, help, value_of: &dyn Fn(&WorkloadStatus) -> Option<f64>| {
        let values =
            all.iter().filter_map(|status| Some((status.manifest.key.clone(), value_of(status)?)));
        Family { name, help, values: Values::Workloads(values.collect()) }
    };
    // The last usage sample remains after the container's process exits, so ignore it unless the
    // workload is running.
    let usage =
        |status: &WorkloadStatus| backend.usage(&status.uid).filter(|_| status.container.pid != 0);
    let health_states = [Health::Unhealthy, Health::Healthy, Health::Starting];
    let states = "0 Pending, 1 Running, 2 Stopping, 3 Stopped, 4 Succeeded, 5 Failed.";
    vec![
        family("workload_state", states, &|status| {
            Some(STATE_NAMES.iter().position(|name| *name == status.state.parts().0)? as f64)
        }),
        family("workload_restarts_total", "Restarts after an exit.", &|status| {
            Some(status.failures.restart_count as f64)
        }),
        family("workload_last_exit_code", "Exit code of the last run.", &|status| {
            status.container.exit_code.map(f64::from)
        }),
        family("workload_rolled_back", "1 if the latest update has failed.", &|status| {
            Some(status.rollout.failed_update.is_some().into())
        }),
        family("workload_cpu_seconds_total", "CPU time since the last start.", &|status| {
            usage(status)?.cpu_seconds
        }),
        family("workload_memory_bytes", "Memory in use, page cache included.", &|status| {
            Some(usage(status)?.memory_bytes? as f64)
        }),
        family("workload_health", "0 unhealthy, 1 healthy, 2 starting.", &|status| {
            Some(health_states.iter().position(|health| Some(*health) == status.health)? as f64)
        }),
    ]
}

fn node_metrics(backend: &dyn StatusReader, all: &[Arc<WorkloadStatus>]) -> Vec<Family> {
    let (status, counters, now) = (backend.status(), backend.counters(), backend.now().instant);
    let (capacity, used) = (&backend.identity().capacity, node::total_usage(all));
    let deploying = all.iter().filter(|workload| workload.is_deploying()).count();
    let oldest = counters.oldest_entry.map_or(0.0, |since| now.since(since).0 as f64 / 1_000.0);
    let controller = status.managed.connection.as_ref();
    let controller_up = controller.map(|to| f64::from(to.state == ControllerState::Connected));
    let has_disk_pressure = status.conditions.contains(ConditionType::DiskPressure);
    let is_ready = system::not_ready_reason(&status, None).is_none();
    let PullTraffic { downloaded_bytes, saved_bytes } = status.pull_traffic;
    let float = |name, help, value| Family { name, help, values: Values::Node(value) };
    let integer = |name, help, value: u64| float(name, help, Some(value as f64));
    let histogram = |name, help, values| Family { name, help, values: Values::Durations(values) };
    vec![
        integer("deploys_total", "Workload generations applied.", counters.deploys),
        integer("deploys_in_flight", "Rollouts and one-off runs in progress.", deploying as u64),
        integer("image_downloaded_bytes_total", "Bytes of images downloaded.", downloaded_bytes),
        integer("image_saved_bytes_total", "Bytes saved by deltas and copied layers.", saved_bytes),
        integer("node_up", "1 if the agent is ready.", is_ready.into()),
        integer("node_disk_pressure", "1 if the disk is almost full.", has_disk_pressure.into()),
        integer("node_memory_capacity_bytes", "Reservable memory.", capacity.memory_bytes),
        integer("node_memory_reserved_bytes", "Reserved memory.", used.memory_reservation),
        integer("node_cpu_capacity_cores", "Number of CPUs.", capacity.cpus.len() as u64),
        float("node_cpu_reserved_cores", "CPUs reserved exclusively.", Some(used.bound_cpus)),
        integer("node_gpu_capacity", "Reservable GPUs.", capacity.gpus.len() as u64),
        integer("node_gpu_reserved", "Reserved GPUs.", used.gpus),
        integer("node_storage_capacity_bytes", "Reservable storage.", capacity.storage_bytes),
        integer("node_storage_reserved_bytes", "Reserved storage.", used.storage),
        integer("journal_entries", "Unresolved journal entries.", status.journal.entries as u64),
        integer("journal_replayed_total", "Entries resolved by a replay.", counters.replayed),
        float("journal_oldest_entry_age_seconds", "Age of the oldest journal entry.", Some(oldest)),
        integer("task_queue_length", "Unfinished tasks.", status.tasks as u64),
        integer("engine_up", "1 if the container engine is reachable.", status.engine_up.into()),
        float("controller_up", "1 if the ioFog Controller is connected.", controller_up),
        histogram("engine_call_duration_seconds", "Time per engine call.", counters.engine_calls),
        histogram("reconcile_step_duration_seconds", "Time per reconciler step.", counters.steps),
        integer("reconcile_loop_overruns_total", "Endless loops aborted.", status.loop_overruns),
    ]
}

/// Counts the models and knowledge bases by kind and download state. The metric has no series if
/// the node has neither.
fn catalog_metric(items: &[ItemStatus]) -> Family {
    let mut counts = Vec::new();
    for kind in ItemKind::ALL.into_iter().filter(|_| !items.is_empty()) {
        for state in [ItemState::Pending, ItemState::Pulling, ItemState::Ready, ItemState::Failed] {
            let of_kind = items.iter().filter(|status| status.item.key.kind == kind);
            let count = of_kind.filter(|status| catalog::state(&status.state) == state).count();
            counts.push((kind, state.to_string().to_lowercase(), count as f64));
        }
    }
    let help = "Models and knowledge bases by state.";
    Family { name: "catalog_items", help, values: Values::CatalogItems(counts) }
}

fn alert_metrics(status: &DeliveryStatus) -> [Family; 4] {
    let integer =
        |name, help, value: u64| Family { name, help, values: Values::Node(Some(value as f64)) };
    [
        integer(
            "alerts_webhook_up",
            "0 if the last request failed.",
            status.error.is_none().into(),
        ),
        integer("alerts_queued", "Notifications that wait for delivery.", status.queued as u64),
        integer("alerts_sent_total", "Notifications that the webhook accepted.", status.sent),
        integer("alerts_dropped_total", "Notifications that were lost.", status.dropped),
    ]
}

fn process_metrics() -> Vec<Family> {
    let process = process::usage();
    let float = |name, help, value| Family { name, help, values: Values::Node(value) };
    let optional = |name, help, value: Option<u64>| float(name, help, value.map(|n| n as f64));
    vec![
        float("process_cpu_seconds_total", "CPU time used by the agent.", process.cpu_seconds),
        optional("process_resident_memory_bytes", "Resident memory.", process.resident_bytes),
        optional("process_threads", "Threads.", process.threads),
        optional("process_open_fds", "Open files.", process.descriptors),
    ]
}
