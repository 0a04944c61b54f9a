//! Converts the status of the agent, its engine and its registries to JSON types.

use crate::api::backend::StatusReader;
use crate::api::backend::role::Role;
use crate::api::cluster::ClusterOptions;
use crate::api::convert::message::visible_text;
use crate::api::convert::problems;
use crate::api::wire;
use crate::domain::record::Quiesce;
use crate::domain::runtime::Capabilities;
use crate::domain::status::{
    ClusterConnection, ConditionType, ManifestDirStatus, NodeStatus, RegistryStatus, ReplayProgress,
};
use crate::domain::time::Now;

/// Builds the JSON status of the agent.
pub fn status(
    backend: &dyn StatusReader,
    cluster: Option<&ClusterOptions>,
    role: Role,
) -> wire::Status {
    let status = backend.status();
    let identity = backend.identity();
    let mut counts = std::collections::BTreeMap::new();
    let mut deploying = std::collections::BTreeMap::new();
    let workloads = backend.workloads();
    for workload in &workloads {
        *counts.entry(workload.state.parts().0.to_owned()).or_insert(0) += 1;
        if workload.is_deploying() {
            *deploying.entry(workload.manifest.key.application.to_string()).or_insert(0) += 1;
        }
    }
    let now = backend.now();
    let conditions = status.conditions.iter().map(|condition| wire::Condition {
        kind: condition.kind.to_string(),
        message: visible_text(&condition.message, role),
        since: now.wall_ms.saturating_sub(now.instant.since(condition.since).0),
    });
    let ready = not_ready_reason(&status, cluster).is_none();
    let mut problems = problems::of_node(&status, cluster, role);
    problems.extend(backend.counters().alerts.and_then(problems::of_alerts));
    problems.extend(problems::of_workloads(&workloads, &status, now));
    let health = match (problems.is_empty(), ready) {
        (false, _) => wire::AgentHealth::Degraded,
        (true, false) => wire::AgentHealth::Starting,
        (true, true) => wire::AgentHealth::Ok,
    };
    wire::Status {
        node: identity.node.clone(),
        store_id: identity.store_id.clone(),
        version: identity.version.to_owned(),
        ready,
        health,
        problems,
        revision: backend.revision(),
        engine: wire::Engine {
            name: status.engine.name.clone(),
            version: status.engine.version.clone(),
            api_version: status.engine.api_version.clone(),
            capabilities: capabilities(status.engine.capabilities),
            up: status.engine_up,
            connecting: status.is_connecting(),
            error: status.engine_error.clone(),
        },
        event_stream: if status.stream_up { "up" } else { "down" }.to_owned(),
        counts,
        deploying,
        queue: wire::TaskQueue { tasks: status.tasks, limit: crate::limits::TASK_QUEUE },
        journal: wire::JournalCounts {
            entries: status.journal.entries,
            failing: status.journal.failing,
        },
        quiesced: status.quiesced.as_ref().map(|quiesced| quiesce_period(quiesced, backend.now())),
        recovering: recovering(&status).map(|progress| progress.to_string()).unwrap_or_default(),
        registries: registries(&status.registries, backend.now()),
        manifests: status.manifests.as_deref().map(manifests),
        cluster: cluster.map(|cluster| membership(cluster, &status)),
        controller: super::controller::status(&status.managed, role),
        conditions: conditions.collect(),
    }
}

fn membership(cluster: &ClusterOptions, status: &NodeStatus) -> wire::ClusterMembership {
    let coordinator = cluster.coordinator.as_ref().map(|coordinator| coordinator.status());
    let roles = [
        cluster.is_node.then_some(wire::ClusterRole::Node),
        coordinator.as_ref().map(|_| wire::ClusterRole::Coordinator),
    ];
    let node_error = match &status.cluster.connection {
        Some(connection) => connection.problem().map(|(_, message)| message),
        None => cluster.is_node.then(|| "the node has not connected yet".into()),
    };
    // The node of an agent with both roles cannot connect while its coordinator is not serving.
    let not_serving = coordinator.as_ref().and_then(|it| it.not_serving.as_ref());
    let not_joined = status.conditions.iter().find(|it| it.kind == ConditionType::ClusterNotJoined);
    let error = not_serving
        .map(ToString::to_string)
        .or(cluster.coordinator_error.clone())
        .or(not_joined
            .filter(|_| cluster.is_node)
            .map(|condition| visible_text(&condition.message, Role::ReadOnly)))
        .or(node_error);
    let enrollment = cluster.identity.as_ref().and_then(|identity| identity.enrollment());
    let (node, addresses) = enrollment.map(|it| (it.name.to_string(), it.addresses)).unzip();
    wire::ClusterMembership {
        roles: roles.into_iter().flatten().collect(),
        node: node.unwrap_or_default(),
        addresses: addresses.unwrap_or_default(),
        store: cluster.store.clone(),
        identifier: cluster.container_label(),
        pending_approval: status.cluster.connection == Some(ClusterConnection::PendingApproval),
        connected: error.is_none(),
        error: error.unwrap_or_default(),
        leader: coordinator.is_some_and(|coordinator| coordinator.is_leader),
    }
}

fn capabilities(has: Capabilities) -> Vec<String> {
    let all = [
        ("liveRestore", has.live_restore),
        ("recreateOnRestart", has.recreate_on_restart),
        ("agentProbes", has.agent_runs_probes),
    ];
    all.into_iter().filter(|(_, has)| *has).map(|(name, _)| name.to_owned()).collect()
}

/// Converts the start and end of a reconciliation pause from the boot clock to the wall clock,
/// which may have been changed since the pause began.
fn quiesce_period(quiesced: &Quiesce, now: Now) -> wire::QuiescePeriod {
    let (since, until) = (now.instant.since(quiesced.since).0, quiesced.until.since(now.instant).0);
    wire::QuiescePeriod {
        since: now.wall_ms.saturating_sub(since),
        until: now.wall_ms.saturating_add(until),
    }
}

fn manifests(scan: &ManifestDirStatus) -> wire::ManifestsDirectory {
    wire::ManifestsDirectory {
        directory: scan.path.to_string(),
        files: scan.files,
        changing: scan.changing,
        ignored: scan.ignored.clone(),
        ignored_count: scan.ignored_count,
    }
}

/// Returns the progress of replaying the journal of unfinished container operations at startup, or
/// `None` once the replay has finished.
fn recovering(status: &NodeStatus) -> Option<wire::RecoveryProgress> {
    status.recovering.map(|ReplayProgress { done, total }| wire::RecoveryProgress { done, total })
}

/// Returns the reason why the agent is not ready, or `None` if it is ready. A node works without
/// its cluster, so a coordinator's state counts only if the agent has no node role.
pub fn not_ready_reason(status: &NodeStatus, cluster: Option<&ClusterOptions>) -> Option<String> {
    if let Some(ClusterOptions { is_node: false, coordinator: Some(coordinator), .. }) = cluster {
        return coordinator.status().not_serving.map(|reason| reason.to_string());
    }
    if let Some(progress) = recovering(status) {
        return Some(format!("recovering {progress}"));
    }
    if let Some(problem) = status.engine_problem() {
        return Some(problem);
    }
    (!status.listed).then(|| "the engine's containers have not been listed yet".to_owned())
}

/// Converts registries to the JSON form used in the registry list and in the node status.
pub fn registries(registries: &[RegistryStatus], now: Now) -> Vec<wire::Registry> {
    let show = |registry: &RegistryStatus| wire::Registry {
        name: registry.name.as_str().to_owned(),
        kind: registry.kind.as_str().to_owned(),
        host: registry.host.clone(),
        source: registry.source.as_str().to_owned(),
        last_pull: registry.last.map(|last| last.result.to_owned()).unwrap_or_default(),
        // Correct the time of the registry's last pull result for any change to the wall clock
        // since it was recorded.
        since: registry.last.map_or(0, |last| {
            last.since.wall_ms.saturating_add_signed(now.clock_jump_since(last.since))
        }),
    };
    registries.iter().map(show).collect()
}
