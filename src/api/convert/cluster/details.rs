//! Builds the description of a workload that a node includes in its report to the cluster.

use std::sync::Arc;

use crate::api::backend::role::Role;
use crate::api::convert::dependencies::DependencyIndex;
use crate::api::convert::message::visible_text;
use crate::api::convert::workload::{ResponseContext, workload};
use crate::api::wire;
use crate::domain::message::Message;
use crate::domain::status::node::CONNECTING_MESSAGE;
use crate::domain::status::{NodeStatus, Replacement, StatusReason, WorkloadStatus};
use crate::domain::time::Now;

/// Returns the workload `status` as the API shows it, for
/// [`InstanceStatus::details`](crate::domain::report::InstanceStatus::details). `all` are
/// the node's workloads.
///
/// The result has the cluster's generations instead of the node's. A node writes its report
/// whenever it changes, so the result leaves out everything that changes continuously.
pub fn cluster_details(
    status: &WorkloadStatus,
    all: &[Arc<WorkloadStatus>],
    node: &NodeStatus,
    now: Now,
) -> serde_json::Value {
    let shown = Arc::new(status.clone());
    let context = ResponseContext {
        node: "",
        status: node,
        now,
        last_list: None,
        dependency_index: &DependencyIndex::new(all, &[&shown]),
        role: Role::Admin,
    };
    let mut item = workload(status, context, None);
    item.quiesced = node.quiesced.is_some() && status.waits.awaits_resume;
    let hindrance = match (node.engine_up, item.quiesced) {
        (false, _) if node.is_connecting() => CONNECTING_MESSAGE,
        (false, _) => "container engine is unreachable",
        (true, true) => "reconciliation is paused",
        (true, false) => "",
    };
    let mut reason = status.reason.clone();
    item.started_at = status.container.started_at_ms;
    (item.observed_at, item.next_attempt_at, item.pull_progress) = (0, 0, None);
    item.dependencies.iter_mut().for_each(|dependency| dependency.since = 0);
    // Leave out the manifest and labels, because a coordinator has them in the desired state.
    (item.manifest, item.labels) = Default::default();
    if let Some(instance) = &status.instance {
        renumber(&mut item, &mut reason, instance.assignment.generation);
        // The container keeps running until the node gets to a restart that it has accepted.
        let pending = instance.restart_pending && item.state == wire::State::Running;
        item.cluster = Some(wire::ClusterInstance { pending, ..Default::default() });
    }
    let message = Message::from(hindrance).and(reason.message(None));
    item.state_info = visible_text(&message, Role::Admin);
    serde_json::to_value(item).unwrap_or_default()
}

/// Converts the node's own generation numbers in `item` and `reason` to the cluster's, by shifting
/// them so that the latest one is `latest`. Older generations are only approximate, because a node
/// that was offline has skipped some.
fn renumber(item: &mut wire::Workload, reason: &mut StatusReason, latest: u64) {
    let own_latest = item.generation;
    let current = [
        &mut item.generation,
        &mut item.observed_generation,
        &mut item.rollout.generation,
        &mut item.result.generation,
    ];
    let failed = item.failed_update.as_mut().map(|update| &mut update.generation);
    let rejected = item.rejected_resize.as_mut().map(|resize| &mut resize.generation);
    let mentioned = match reason {
        StatusReason::Updating(Replacement::Update(generation), _)
        | StatusReason::Verifying { replacement: Replacement::Update(generation), .. }
        | StatusReason::RolledBack { generation, .. }
        | StatusReason::JobUpdateFailed { generation, .. } => Some(generation),
        _ => None,
    };
    for generation in current.into_iter().chain(failed).chain(rejected).chain(mentioned) {
        if *generation != 0 {
            *generation = latest.saturating_sub(own_latest.saturating_sub(*generation));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::dependencies::unsatisfiable::tests::new_status;
    use crate::domain::time::BootInstant;

    #[test]
    fn details_do_not_change_with_time() {
        let mut status = WorkloadStatus {
            reason: StatusReason::StartBackOff { error: "failed".into(), next_attempt: 2 },
            next_attempt: Some(BootInstant(5_000)),
            ..new_status()
        };
        status.container.observed_at = Some(BootInstant(1));
        let (unreachable_since, engine_error) = (Some(BootInstant(1)), "no socket".to_owned());
        let node = NodeStatus { unreachable_since, engine_error, ..Default::default() };
        let at = |boot_ms, wall_ms| {
            cluster_details(&status, &[], &node, Now { instant: BootInstant(boot_ms), wall_ms })
        };
        assert_eq!(at(1_000, 70_000), at(9_000, 78_001));
        assert_eq!(at(1_000, 70_000)["reason"], "StartBackOff");
    }

    #[test]
    fn generations_become_those_of_the_cluster() {
        let renumbered = |generation, observed_generation, latest| {
            let mut item = wire::Workload { generation, observed_generation, ..Default::default() };
            renumber(&mut item, &mut StatusReason::Accepted, latest);
            (item.generation, item.observed_generation)
        };
        assert_eq!(renumbered(1, 0, 7), (7, 0));
        assert_eq!(renumbered(2, 1, 7), (7, 6));
        assert_eq!(renumbered(2, 2, 7), (7, 7));
        assert_eq!(renumbered(9, 4, 1), (1, 0));
    }

    #[test]
    fn reason_names_the_generation_of_the_cluster() {
        let failed = |generation| StatusReason::RolledBack {
            generation,
            error: "failed".into(),
            next_attempt: None,
            unhealthy: None,
        };
        let mut item = wire::Workload { generation: 2, ..Default::default() };
        let mut reason = failed(2);
        renumber(&mut item, &mut reason, 7);
        assert_eq!(reason, failed(7));
    }
}
