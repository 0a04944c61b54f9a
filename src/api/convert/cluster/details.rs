//! Converts a workload's status to the [`Details`] of a report on a node, and those to the
//! workload's JSON form on a coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::backend::role::Role;
use crate::api::convert::dependencies::DependencyIndex;
use crate::api::convert::message::visible_text;
use crate::api::convert::state::reason;
use crate::api::convert::workload::{cron, last_exit, progress, result};
use crate::api::wire;
use crate::domain::deploy_result::deploy_result;
use crate::domain::ids::WorkloadKey;
use crate::domain::message::Message;
use crate::domain::report::{
    CronRuns, DependencyStatus, Details, FailedUpdate, InstanceStatus, LastExit, PullSample,
};
use crate::domain::status::node::CONNECTING_MESSAGE;
use crate::domain::status::{
    NodeStatus, PullProgress, RejectedResize, RolloutPhase, State, StatusReason, WorkloadStatus,
};
use crate::domain::time::Now;

/// Returns the details that a node reports about the workload `status`. `all` are the node's
/// workloads.
pub fn cluster_details(
    status: &WorkloadStatus,
    all: &[Arc<WorkloadStatus>],
    node: &NodeStatus,
    now: Now,
) -> Details {
    let shown = Arc::new(status.clone());
    let index = DependencyIndex::new(all, &[&shown]);
    let deployed = deploy_result(status, index.awaited(status), node, now.instant);
    let WorkloadStatus { container, failures, rollout, .. } = status;
    let quiesced = node.quiesced.is_some() && status.waits.awaits_resume;
    let restart_pending = status.instance.as_ref().is_some_and(|it| it.restart_pending);
    Details {
        one_off: status.is_one_off,
        engine: node.engine.name.clone(),
        image: container.image.as_ref().unwrap_or(&status.manifest.spec.image).clone(),
        image_id: container.image_id.clone(),
        desired_state: Some(status.desired),
        observed_generation: renumber(status, status.observed_generation),
        reason: reason(status),
        state_info: (&state_info(status, node, quiesced)).into(),
        quiesced,
        engine_unreachable: !node.engine_up && !node.is_connecting(),
        restart_pending: restart_pending && status.state == State::RunningOk,
        runtime_state: status.runtime_state,
        rollout_phase: Some(rollout.phase),
        result_reason: Some(deployed.reason),
        result_message: (&deployed.message).into(),
        has_health_check: status.has_health_check(),
        health: status.health,
        pull_error: status.pull.error_reason,
        container_id: container.id.as_ref().map(ToString::to_string).unwrap_or_default(),
        pid: container.pid,
        ip_address: container.ip.clone().unwrap_or_default(),
        ports: container.ports.clone(),
        created_at: status.created_at_ms,
        started_at: container.started_at_ms,
        cpus_milli: container.limits.cpus_milli,
        memory_limit: container.limits.memory_bytes,
        exit_code: container.exit_code,
        last_exit: last_exit(status, Role::Admin).map(|exit| {
            let wire::LastExit { code, oom_killed, interrupted, is_last_error, message } = exit;
            LastExit { code, oom_killed, interrupted, is_last_error, message }
        }),
        cron: cron(status).map(|cron| {
            let wire::Cron { schedule, time_zone, next_run_at, last_run_at, last_run_succeeded } =
                cron;
            CronRuns { schedule, time_zone, next_run_at, last_run_at, last_run_succeeded }
        }),
        error_message: (&failures.message).into(),
        last_error: (&failures.last_error).into(),
        last_error_at: failures.last_error_at_ms,
        restart_count: failures.restart_count,
        failure_count: failures.attempts,
        failed_update: rollout.failed_update.as_ref().map(|(generation, error)| FailedUpdate {
            generation: renumber(status, *generation),
            message: error.into(),
            will_retry: rollout.will_retry,
            caused_by: rollout.failure_cause.as_deref().cloned(),
            output: rollout.failed_output.lines().map(str::to_owned).collect(),
            output_pending: rollout.output_pending,
        }),
        rejected_resize: rollout.rejected_resize.clone().map(|resize| RejectedResize {
            generation: renumber(status, resize.generation),
            ..resize
        }),
        dependencies: dependencies(status, &index, now),
    }
}

/// Returns the workload's status message without any countdown or duration.
fn state_info(status: &WorkloadStatus, node: &NodeStatus, quiesced: bool) -> Message {
    let hindrance = match (node.engine_up, quiesced) {
        (false, _) if node.is_connecting() => CONNECTING_MESSAGE,
        (false, _) => "container engine is unreachable",
        (true, true) => "reconciliation is paused",
        (true, false) => "",
    };
    let mut reason = status.reason.clone();
    if let StatusReason::Updating(generation, _)
    | StatusReason::Verifying { generation, .. }
    | StatusReason::RolledBack { generation, .. }
    | StatusReason::JobUpdateFailed { generation, .. } = &mut reason
    {
        *generation = renumber(status, *generation);
    }
    Message::from(hindrance).and(reason.message_without_countdown())
}

fn dependencies(
    status: &WorkloadStatus,
    index: &DependencyIndex,
    now: Now,
) -> BTreeMap<WorkloadKey, DependencyStatus> {
    let declared = status.manifest.spec.depends_on.iter();
    let entries = declared.zip(index.dependencies(status, now)).map(|((key, edge), item)| {
        let reported = DependencyStatus {
            condition: Some(edge.condition),
            met: item.met,
            awaited: item.awaited,
            state: item.state,
            blocked_reason: item.blocked_reason,
            unsatisfiable: item.unsatisfiable,
            node_down: item.node_down,
        };
        (key.clone(), reported)
    });
    entries.collect()
}

/// Converts one of the node's own generation numbers to the cluster's, by shifting it as far as the
/// latest one is shifted. Older generations are only approximate, because a node that was offline
/// has skipped some.
fn renumber(status: &WorkloadStatus, generation: u64) -> u64 {
    let Some(instance) = status.instance.as_ref().filter(|_| generation != 0) else {
        return generation;
    };
    instance.assignment.generation.saturating_sub(status.generation.saturating_sub(generation))
}

/// Returns the fields of a workload that come from its node's report, without the probe and
/// container output that a client with `role` cannot see on the node either.
pub(super) fn reported_workload(status: &InstanceStatus, role: Role) -> wire::Workload {
    let details = status.details.decode();
    let dependencies = details.dependencies.into_iter().map(|(key, dependency)| wire::Dependency {
        name: key.to_string(),
        condition: dependency.condition.map(Into::into).unwrap_or_default(),
        met: dependency.met,
        awaited: dependency.awaited,
        state: dependency.state,
        since: 0,
        blocked_reason: dependency.blocked_reason,
        unsatisfiable: dependency.unsatisfiable,
        node_down: dependency.node_down,
        optional: false,
    });
    let deployed = details.result_reason.map(|it| it.because(details.result_message.join()));
    wire::Workload {
        one_off: details.one_off,
        engine: details.engine,
        image: details.image,
        image_id: details.image_id,
        desired_state: details.desired_state.map(Into::into).unwrap_or_default(),
        generation: status.generation,
        observed_generation: details.observed_generation,
        reason: details.reason,
        state_info: visible_text(&details.state_info.join(), role),
        quiesced: details.quiesced,
        engine_unreachable: details.engine_unreachable,
        runtime_state: details.runtime_state,
        rollout: wire::Rollout {
            phase: details.rollout_phase.map(Into::into).unwrap_or_default(),
            generation: status.generation,
        },
        result: deployed.map(|it| result(&it, status.generation, role)).unwrap_or_default(),
        has_health_check: details.has_health_check,
        health: details.health.map(Into::into),
        pull_progress: status.pull.map(|pull| {
            let PullSample { done_bytes, total_bytes, bytes_per_second, stalled_ms } = pull;
            progress(PullProgress { done_bytes, total_bytes }, bytes_per_second, stalled_ms)
        }),
        pull_error: details.pull_error.map_or("", |it| it.as_str()).to_owned(),
        poll_problem: None,
        container_id: details.container_id,
        pid: details.pid,
        ip_address: details.ip_address,
        ports: details.ports,
        created_at: details.created_at,
        started_at: details.started_at,
        cpu_limit: details.cpus_milli.map(|milli| f64::from(milli) / 1_000.0),
        memory_limit: details.memory_limit,
        exit_code: details.exit_code,
        last_exit: details.last_exit.map(|exit| {
            let LastExit { code, oom_killed, interrupted, is_last_error, message } = exit;
            let message = visible_text(&message.into(), role);
            wire::LastExit { code, oom_killed, interrupted, is_last_error, message }
        }),
        cron: details.cron.map(|cron| {
            let CronRuns { schedule, time_zone, next_run_at, last_run_at, last_run_succeeded } =
                cron;
            wire::Cron { schedule, time_zone, next_run_at, last_run_at, last_run_succeeded }
        }),
        error_message: visible_text(&details.error_message.join(), role),
        last_error: visible_text(&details.last_error.join(), role),
        last_error_at: details.last_error_at,
        restart_count: details.restart_count,
        failure_count: details.failure_count,
        failed_update: details.failed_update.map(|update| wire::FailedUpdate {
            generation: update.generation,
            message: visible_text(&update.message.join(), role),
            will_retry: update.will_retry,
            caused_by: update.caused_by.map(|key| key.to_string()),
            kept: details.rollout_phase == Some(RolloutPhase::Failed),
            output: if role == Role::Admin { update.output } else { Vec::new() },
            output_pending: update.output_pending,
        }),
        rejected_resize: details.rejected_resize.map(|RejectedResize { generation, message }| {
            wire::RejectedResize { generation, message }
        }),
        dependencies: dependencies.collect(),
        cluster: Some(wire::ClusterInstance {
            pending: details.restart_pending,
            ..Default::default()
        }),
        // The caller has these from the desired state, the store's keys and the instance's state.
        uid: String::new(),
        application: String::new(),
        name: String::new(),
        source: String::new(),
        node: String::new(),
        labels: BTreeMap::new(),
        manifest: None,
        state: wire::State::Unknown,
        substate: wire::Substate::Unknown,
        // These change all the time, so a node does not report them.
        observed_at: 0,
        next_attempt_at: 0,
        cpu_usage: None,
        memory_usage: None,
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use super::*;
    use crate::api::convert::workload::{ResponseContext, workload};
    use crate::domain::dependencies::unsatisfiable::tests::new_status;
    use crate::domain::ids::{ContainerId, InstanceId};
    use crate::domain::record::{AppliedAssignment, Exit, ExitReason};
    use crate::domain::runtime::{Health, PullErrorReason};
    use crate::domain::spec::{Condition, Dependency, OnUpdate};
    use crate::domain::status::ClusterInstanceStatus;
    use crate::domain::time::BootInstant;

    const NOW: Now = Now { instant: BootInstant(0), wall_ms: 0 };

    #[test]
    fn reported_message_says_that_the_next_attempt_is_yet_to_come() {
        let reason = StatusReason::StartBackOff { error: "no such user".into(), next_attempt: 2 };
        let status = WorkloadStatus { reason, ..new_status() };
        let node = NodeStatus { engine_up: true, ..NodeStatus::default() };
        let message = state_info(&status, &node, false).redacted();
        assert_eq!(message, "no such user; attempt 2 follows after a delay");
    }

    /// Returns a workload whose update to generation 2 has failed its health check.
    fn rolled_back() -> WorkloadStatus {
        let probe = |name: &str| Message::from(name).with_probe_output("secret").and("more");
        let reason = StatusReason::RolledBack {
            generation: 2,
            error: probe("reason"),
            next_attempt: None,
            unhealthy: None,
        };
        let mut status =
            WorkloadStatus { generation: 2, observed_generation: 1, reason, ..new_status() };
        let spec = &mut Arc::make_mut(&mut status.manifest).spec;
        spec.depends_on.insert(
            WorkloadKey::parse("shop/x").unwrap(),
            Dependency {
                condition: Condition::Healthy,
                on_update: OnUpdate::Restart,
                required: true,
            },
        );
        status.health = Some(Health::Healthy);
        status.pull.error_reason = Some(PullErrorReason::RateLimited);
        let WorkloadStatus { container, failures, rollout, .. } = &mut status;
        let exited = ExitReason::Exited { code: 3, error: String::new() };
        container.last_exit = Some(Box::new(Exit::new(None, NonZeroU64::new(1), exited)));
        (container.id, container.ip) = (Some(ContainerId::new("c")), Some("10.0.0.2".into()));
        (container.pid, container.started_at_ms, container.exit_code) = (7, 8, Some(3));
        (container.limits.cpus_milli, container.limits.memory_bytes) = (Some(500), Some(9));
        (failures.message, failures.last_error) = (probe("current"), probe("last"));
        (failures.last_error_at_ms, failures.restart_count, failures.attempts) = (4, 5, 6);
        (rollout.failed_update, rollout.will_retry) = (Some((2, probe("update"))), true);
        rollout.phase = RolloutPhase::RolledBack;
        rollout.failed_output = "secret\nlines".into();
        rollout.rejected_resize = Some(RejectedResize { generation: 1, message: "no".into() });
        status
    }

    #[test]
    fn coordinator_shows_each_client_what_the_node_would_show_it() {
        let (status, node) = (rolled_back(), NodeStatus { engine_up: true, ..Default::default() });
        let details = cluster_details(&status, &[], &node, NOW).into();
        let report = InstanceStatus { generation: 2, details, ..Default::default() };
        let dependency_index = &DependencyIndex::new(&[], &[]);
        for role in [Role::Admin, Role::ReadOnly] {
            let context = ResponseContext {
                node: "",
                status: &node,
                now: NOW,
                last_list: None,
                dependency_index,
                role,
            };
            let [local, reported] =
                [workload(&status, context, None), reported_workload(&report, role)].map(|item| {
                    let mut json = serde_json::to_value(item).unwrap();
                    for field in
                        "uid application name source state substate manifest cluster".split(' ')
                    {
                        json[field].take();
                    }
                    json
                });
            assert_eq!(reported, local);
            assert_eq!(reported.to_string().contains("secret"), role == Role::Admin);
        }
    }

    #[test]
    fn generations_become_those_of_the_cluster() {
        let mut status = rolled_back();
        let assignment = AppliedAssignment {
            instance: InstanceId::new("i"),
            generation: 7,
            controls: Default::default(),
            stopped_for: Default::default(),
            stopped_locally: false,
            started_locally: false,
            stop_after_disconnect: None,
            soak: None,
            keep_snapshot: false,
            last_completed: 0,
            node_variables: Default::default(),
            pruned: false,
        };
        status.instance = Some(Box::new(ClusterInstanceStatus {
            assignment,
            met: Default::default(),
            active: true,
            updating: false,
            old_version: None,
            failed_with_release: false,
            update: Default::default(),
            restart_pending: false,
            remote: None,
        }));
        let details = cluster_details(&status, &[], &NodeStatus::default(), NOW);
        assert!(details.state_info.join().full().contains("generation 7"), "{details:?}");
        assert_eq!(details.failed_update.unwrap().generation, 7);
        assert_eq!(
            (details.observed_generation, details.rejected_resize.unwrap().generation),
            (6, 6)
        );
        assert_eq!(renumber(&status, 0), 0);
        status.generation = 9;
        assert_eq!(renumber(&status, 1), 0);
    }
}
