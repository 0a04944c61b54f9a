//! Collects a coordinator's metrics from its copy of the cluster store. The series of a node are
//! derived on each collection, so they disappear when the node is removed.

use super::family::{Family, NodeSample, Values};
use crate::api::convert::cluster::node::resources;
use crate::api::wire::ClusterResources;
use crate::cluster::coordinator::Coordinator;
use crate::domain::coordinator::rollout::{self, Counts, Phase, RolloutStatus};
use crate::domain::ids::{DnsLabel, NodeName};

/// The values of one node that the metrics are derived from.
struct NodeValues {
    name: NodeName,
    pool: Option<DnsLabel>,
    is_schedulable: bool,
    is_unexpectedly_down: bool,
    is_out_of_sync: bool,
    is_pending: bool,
    resources: ClusterResources,
}

/// The values of one workload's rollout that the metrics are derived from.
struct RolloutValues {
    phase: Phase,
    failed_generation: Option<u64>,
    counts: Counts,
}

/// Collects the metrics of a coordinator. Those about nodes have no series while it is not serving,
/// because its copy of the store may then be out of date.
pub(super) fn coordinator_metrics(coordinator: &Coordinator) -> Vec<Family> {
    let (status, nodes) = (coordinator.status(), node_values(coordinator));
    let counters = status.counters;
    let integer =
        |name, help, value: u64| Family { name, help, values: Values::Node(Some(value as f64)) };
    let per_node = |name, help, value_of: fn(&NodeValues) -> f64| {
        let samples = nodes.iter().map(|node| NodeSample {
            node: node.name.clone(),
            pool: node.pool.clone(),
            value: value_of(node),
        });
        Family { name, help, values: Values::ClusterNodes(samples.collect()) }
    };
    let (entries, in_flight) = (status.journal_entries as u64, status.objects_in_flight as u64);
    let mut families = vec![
        integer("cluster_up", "1 if serving requests.", status.not_serving.is_none().into()),
        integer("cluster_leader", "1 if the coordinator is the leader.", status.is_leader.into()),
        integer("cluster_deploys_total", "Workload generations applied.", counters.deploys),
        integer("cluster_deploys_in_flight", "Objects that large applies are writing.", in_flight),
        integer("cluster_lost_leases_total", "Coordinator leases lost.", counters.lost_leases),
        integer(
            "cluster_takeovers_total",
            "Takeovers of dead coordinators' journals.",
            counters.takeovers,
        ),
        integer("cluster_journal_entries", "Entries in all coordinators' journals.", entries),
        per_node("cluster_node_up", "1 if the node is up and not cordoned.", |node| {
            u8::from(node.is_schedulable).into()
        }),
        per_node("cluster_node_down", "1 if the node is down and not cordoned.", |node| {
            u8::from(node.is_unexpectedly_down).into()
        }),
        per_node(
            "cluster_node_out_of_sync",
            "1 if the node lags behind its assignments.",
            |node| u8::from(node.is_out_of_sync).into(),
        ),
        per_node("cluster_node_pending_approval", "1 if the node awaits approval.", |node| {
            u8::from(node.is_pending).into()
        }),
        per_node("cluster_node_memory_capacity_bytes", "Reservable memory.", |node| {
            node.resources.memory as f64
        }),
        per_node(
            "cluster_node_memory_allocated_bytes",
            "Memory that cluster workloads reserve.",
            |node| node.resources.allocated_memory as f64,
        ),
        per_node("cluster_node_cpu_capacity_cores", "Number of CPUs.", |node| {
            node.resources.cpus as f64
        }),
        per_node("cluster_node_cpu_allocated_cores", "CPUs bound to cluster workloads.", |node| {
            node.resources.allocated_cpus
        }),
        per_node("cluster_node_gpu_capacity", "Reservable GPUs.", |node| {
            node.resources.gpus as f64
        }),
        per_node("cluster_node_gpu_allocated", "GPUs that cluster workloads reserve.", |node| {
            node.resources.allocated_gpus as f64
        }),
        per_node("cluster_node_storage_capacity_bytes", "Reservable storage.", |node| {
            node.resources.storage as f64
        }),
        per_node(
            "cluster_node_storage_allocated_bytes",
            "Storage that cluster workloads reserve.",
            |node| node.resources.allocated_storage as f64,
        ),
    ];
    families.extend(rollout_metrics(coordinator));
    families
}

fn rollout_metrics(coordinator: &Coordinator) -> [Family; 6] {
    let rollouts = coordinator.read(|view| {
        let values = view.workloads().keys().filter_map(|key| {
            let RolloutStatus { phase, failed_generation, counts, .. } =
                rollout::status(view, key)?;
            Some((key.clone(), RolloutValues { phase, failed_generation, counts }))
        });
        values.collect::<Vec<_>>()
    });
    let rollouts = rollouts.unwrap_or_default();
    let per_workload = |name, help, value_of: fn(&RolloutValues) -> usize| {
        let samples = rollouts.iter().map(|(key, one)| (key.clone(), value_of(one) as f64));
        Family { name, help, values: Values::Workloads(samples.collect()) }
    };
    [
        per_workload("cluster_rollout_in_progress", "1 while rolling out or back.", |one| {
            matches!(one.phase, Phase::Progressing | Phase::RollingBack).into()
        }),
        per_workload("cluster_rollout_paused", "1 while the rollout is paused.", |one| {
            (one.phase == Phase::Paused).into()
        }),
        per_workload("cluster_rollout_failed", "1 if the latest rollout has failed.", |one| {
            one.failed_generation.is_some().into()
        }),
        per_workload("cluster_rollout_nodes", "Nodes that were asked for.", |one| one.counts.total),
        per_workload("cluster_rollout_updated_nodes", "Nodes that are up to date.", |one| {
            one.counts.updated
        }),
        per_workload("cluster_rollout_failed_nodes", "Nodes with a failed instance.", |one| {
            one.counts.failed
        }),
    ]
}

fn node_values(coordinator: &Coordinator) -> Vec<NodeValues> {
    let now = coordinator.now().instant;
    let nodes = coordinator.read(|view| {
        let values = view.nodes().iter().map(|(name, node)| NodeValues {
            name: name.clone(),
            pool: node.settings.as_ref().and_then(|settings| settings.pool.clone()),
            is_schedulable: node.is_up() && !node.is_cordoned(),
            is_unexpectedly_down: node.is_unexpectedly_down(),
            is_out_of_sync: node.is_out_of_sync(now),
            is_pending: node.is_pending(),
            resources: resources(node),
        });
        values.collect::<Vec<_>>()
    });
    nodes.unwrap_or_default()
}
