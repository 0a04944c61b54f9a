//! Collects metrics from in-memory state, without calling the engine. Workload metrics are derived
//! from the workload's status on each collection, so they disappear when it is removed.

use std::sync::Arc;

use crate::api::backend::Backend;
use crate::api::backend::counters::Histogram;
use crate::api::convert::{node, system};
use crate::domain::runtime::health::Health;
use crate::domain::status::workload::WorkloadStatus;
use crate::os::process;

/// A snapshot of all metrics.
#[derive(Debug)]
pub struct Metrics {
    pub node: String,
    pub engine: &'static str,
    pub families: Vec<Family>,
}

/// All samples that share one metric name. A name that ends in `_total` denotes a counter.
#[derive(Debug)]
pub struct Family {
    /// Metric name without the `bargee_` prefix.
    pub name: &'static str,
    pub help: &'static str,
    pub values: Values,
}

#[derive(Debug)]
pub enum Values {
    /// A single value for the whole node, or `None` if it is unknown.
    Node(Option<f64>),
    /// One value for each workload to which the metric applies.
    Workloads(Vec<(Arc<WorkloadStatus>, f64)>),
    Durations(Histogram),
}

/// Collects the current values of all metrics.
pub fn gather(backend: &dyn Backend) -> Metrics {
    let views = backend.workloads();
    let mut families = workload_metrics(backend, &views);
    families.extend(node_metrics(backend, &views));
    let engine = backend.status().engine_kind.map_or("none", |name| name.as_str());
    Metrics { node: backend.identity().node.clone(), engine, families }
}

fn workload_metrics(backend: &dyn Backend, views: &[Arc<WorkloadStatus>]) -> Vec<Family> {
    let family = |name, help, value_of: &dyn Fn(&WorkloadStatus) -> Option<f64>| {
        let values = views.iter().filter_map(|view| Some((Arc::clone(view), value_of(view)?)));
        Family { name, help, values: Values::Workloads(values.collect()) }
    };
    // The last usage sample remains after the container's process exits, so ignore it unless the
    // workload is running.
    let usage = |view: &WorkloadStatus| backend.usage(&view.uid).filter(|_| view.pid != 0);
    let states = ["Pending", "Running", "Stopping", "Stopped", "Succeeded", "Failed"];
    let health_states = [Health::Unhealthy, Health::Healthy, Health::Starting];
    vec![
        family(
            "workload_state",
            "0 Pending, 1 Running, 2 Stopping, 3 Stopped, 4 Succeeded, 5 Failed.",
            &|view| Some(states.iter().position(|state| *state == view.state.parts().0)? as f64),
        ),
        family("workload_restarts_total", "Restarts after an exit.", &|view| {
            Some(view.restart_count as f64)
        }),
        family("workload_last_exit_code", "Exit code of the last run.", &|view| {
            view.exit_code.map(f64::from)
        }),
        family(
            "workload_cpu_seconds_total",
            "CPU time used since the container last started.",
            &|view| usage(view)?.cpu_seconds,
        ),
        family("workload_memory_bytes", "Memory in use, page cache included.", &|view| {
            Some(usage(view)?.memory_bytes? as f64)
        }),
        family("workload_health", "0 unhealthy, 1 healthy, 2 starting.", &|view| {
            Some(health_states.iter().position(|health| Some(*health) == view.health)? as f64)
        }),
    ]
}

fn node_metrics(backend: &dyn Backend, views: &[Arc<WorkloadStatus>]) -> Vec<Family> {
    let (status, counters, now) = (backend.status(), backend.counters(), backend.now().instant);
    let (capacity, used, process_usage) =
        (&backend.identity().capacity, node::total_usage(views), process::usage());
    let optional = |number: Option<u64>| Values::Node(number.map(|number| number as f64));
    let integer = |number: u64| optional(Some(number));
    let deploying = views.iter().filter(|view| view.is_deploying()).count();
    let oldest = counters.oldest_entry.map_or(0.0, |since| now.since(since).0 as f64 / 1_000.0);
    let is_ready = system::not_ready_reason(&status).is_none();
    let all = [
        ("deploys_total", "Workload generations applied.", integer(counters.deploys)),
        ("deploys_in_flight", "Rollouts and one-off runs in progress.", integer(deploying as u64)),
        ("node_up", "1 if the agent is ready.", integer(is_ready.into())),
        ("node_capacity", "Bytes of memory that can be reserved.", integer(capacity.memory_bytes)),
        ("node_used", "Bytes of memory that are reserved.", integer(used.memory_reservation)),
        ("node_cpu_capacity", "Number of CPUs.", integer(capacity.cpus.len() as u64)),
        (
            "node_cpu_used",
            "CPUs reserved exclusively by workloads.",
            Values::Node(Some(used.bound_cpus)),
        ),
        ("journal_entries", "Unresolved journal entries.", integer(status.journal.0 as u64)),
        (
            "journal_replayed_total",
            "Journal entries resolved by a replay.",
            integer(counters.replayed),
        ),
        (
            "journal_oldest_seconds",
            "Age of the oldest unresolved journal entry.",
            Values::Node(Some(oldest)),
        ),
        ("task_queue", "Unfinished tasks.", integer(status.tasks as u64)),
        ("engine_up", "1 if the container engine is reachable.", integer(status.engine_up.into())),
        (
            "engine_call_seconds",
            "Duration of container engine operations.",
            Values::Durations(counters.engine_calls),
        ),
        ("step_seconds", "Duration of reconciler steps.", Values::Durations(counters.steps)),
        (
            "process_cpu_seconds_total",
            "CPU time used by the agent.",
            Values::Node(process_usage.cpu_seconds),
        ),
        (
            "process_resident_memory_bytes",
            "Resident memory.",
            optional(process_usage.resident_bytes),
        ),
        ("process_threads", "Threads.", optional(process_usage.threads)),
        ("process_open_fds", "Open files.", optional(process_usage.descriptors)),
    ];
    all.into_iter().map(|(name, help, values)| Family { name, help, values }).collect()
}

pub(super) fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}
