//! Finds the problems that make the agent's status `degraded`.

use std::sync::Arc;

use crate::api::backend::role::Role;
use crate::api::cluster::ClusterOptions;
use crate::api::convert::dependencies::DependencyIndex;
use crate::api::convert::message::visible_text;
use crate::api::convert::state::reason;
use crate::api::convert::workload::{ResponseContext, workload};
use crate::api::wire::{Health, Problem, ProblemType, Reason, Severity};
use crate::cluster::coordinator::NotServing;
use crate::domain::alerts::DeliveryStatus;
use crate::domain::status::{ConditionType, NodeStatus, WorkloadStatus};
use crate::domain::time::Now;
use crate::util::text::count_of;

/// The node conditions that are informational and do not make the agent's status `degraded`.
const NOTICES: [ConditionType; 2] = [ConditionType::StoreNotice, ConditionType::Draining];

/// Returns the problems of the agent and its container engine that make the status `degraded`.
pub(super) fn of_node(
    status: &NodeStatus,
    cluster: Option<&ClusterOptions>,
    role: Role,
) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |kind, subject, message| problems.push(Problem { kind, subject, message });
    let uses_engine = cluster.is_none_or(|cluster| cluster.is_node);
    if uses_engine && !status.engine_up && !status.is_connecting() {
        add(ProblemType::EngineUnreachable, String::new(), status.engine_error.clone());
    }
    if let Some(cause) = cluster.and_then(coordinator_problem) {
        add(ProblemType::CoordinatorUnavailable, String::new(), cause);
    }
    if status.journal.failing > 0 {
        let entries = count_of(status.journal.failing, "journal entry", "journal entries");
        let message = format!("failed to replay {entries}; run `bargee journal ls` for details");
        add(ProblemType::JournalFailing, String::new(), message);
    }
    for condition in status.conditions.iter().filter(|one| !NOTICES.contains(&one.kind)) {
        add(
            ProblemType::Condition,
            condition.kind.to_string(),
            visible_text(&condition.message, role),
        );
    }
    problems
}

fn coordinator_problem(cluster: &ClusterOptions) -> Option<String> {
    let Some(coordinator) = &cluster.coordinator else { return cluster.coordinator_error.clone() };
    match coordinator.status().not_serving {
        Some(NotServing::Starting) => None,
        Some(cause) => Some(cause.to_string()),
        None => coordinator.store_condition().map(|condition| condition.to_string()),
    }
}

/// Returns a problem if the latest request to the alert webhook has failed.
pub(super) fn of_alerts(status: DeliveryStatus) -> Option<Problem> {
    let message =
        format!("{} ({} queued, {} dropped)", status.error?, status.queued, status.dropped);
    Some(Problem { kind: ProblemType::AlertsFailing, subject: String::new(), message })
}

/// Returns one problem for each workload whose status is [`Severity::Failing`]. The jobs of
/// `bargee run` are left out, because that command has reported their result.
pub(super) fn of_workloads(
    all: &[Arc<WorkloadStatus>],
    node: &NodeStatus,
    now: Now,
) -> Vec<Problem> {
    let candidates: Vec<_> = all
        .iter()
        .filter(|status| !status.is_one_off && reason(status) != Reason::Running)
        .collect();
    let context = ResponseContext {
        node: "",
        status: node,
        now,
        last_list: None,
        dependency_index: &DependencyIndex::new(all, &candidates),
        // Redact as for a read-only token, because such clients can also read the agent's status.
        role: Role::ReadOnly,
    };
    let problems = candidates.iter().filter_map(|status| {
        let item = workload(status, context, None);
        let summary = item.summary();
        let kind = match (item.reason, item.health) {
            _ if summary.severity != Severity::Failing => return None,
            (Reason::Unhealthy, _) | (_, Some(Health::Unhealthy)) => ProblemType::WorkloadUnhealthy,
            (Reason::RolledBack, _) => ProblemType::WorkloadRolledBack,
            _ => ProblemType::WorkloadFailing,
        };
        // A job that has completed has no status message, even if its update has failed.
        let update_error = item.failed_update.as_ref().map_or("", |update| &update.message);
        let message = match item.beyond_status(&item.state_info) {
            "" if !update_error.is_empty() => format!("{}: {update_error}", summary.text),
            "" => summary.text,
            details => format!("{}: {details}", summary.text),
        };
        Some(Problem { kind, subject: item.key(), message })
    });
    problems.collect()
}
