//! Completes the deploy result that a node has reported with what only a coordinator knows.

use crate::api::backend::role::Role;
use crate::api::convert::workload::result;
use crate::api::wire::{self, DeployStatus, DesiredState, Reason, State};
use crate::domain::deploy_result::{DeployReason, DeployResult};
use crate::domain::report::UpdateState;
use crate::util::untrusted;

/// Returns the result for the instance `item`, whose other fields are final. `update` is from the
/// node's last report.
pub(super) fn instance_result(
    item: &wire::Workload,
    cluster: &wire::ClusterInstance,
    update: Option<&UpdateState>,
    role: Role,
) -> wire::DeployResult {
    let own = if item.state == State::NotScheduled {
        DeployReason::NotScheduled.because(item.state_info.as_str())
    } else if let Some(problem) = cluster.node_problem() {
        DeployReason::WaitingForNode.because(format!("node {} {problem}", item.node))
    } else if !cluster.rejection.is_empty() {
        DeployReason::RejectedByNode.because(format!("rejected by the node: {}", cluster.rejection))
    } else if cluster.pending {
        // The node's status message predates the change, so only the coordinator's is used.
        DeployReason::WaitingForNode.because(match item.reason {
            Reason::WaitingForDependents | Reason::WaitingForNode => item.state_info.as_str(),
            _ if item.node.is_empty() => "not assigned to a node yet",
            _ => "not applied by the node yet",
        })
    } else if item.desired_state == DesiredState::Deleted {
        DeployResult::removing()
    } else if item.result.status == DeployStatus::Unknown {
        from_update_state(item, update)
    } else {
        return wire::DeployResult { generation: item.generation, ..item.result.clone() };
    };
    result(&own, item.generation, role)
}

/// Returns the result for a report that has none, because it was too large or its node runs an
/// older version.
fn from_update_state(item: &wire::Workload, update: Option<&UpdateState>) -> DeployResult {
    match update {
        None | Some(UpdateState::Progressing) => DeployResult::pending(),
        Some(UpdateState::Stopped) => DeployReason::Stopped.because(""),
        Some(UpdateState::Verified) if item.state == State::Succeeded => {
            DeployReason::Completed.because("")
        }
        Some(UpdateState::Verified) => DeployReason::Ready.because(""),
        Some(UpdateState::Failed(error)) => match &item.failed_update {
            Some(update) if update.kept => {
                DeployReason::UpdateFailed.because(untrusted::text(error))
            }
            Some(_) => DeployReason::RolledBack.because(untrusted::text(error)),
            None => DeployReason::ContainerFailed.because(untrusted::text(error)),
        },
    }
}
