//! Decides whether the deploy of a workload's latest generation has succeeded, so that clients only
//! have to read the answer.
//!
//! The result is derived from the published status whenever it is read, and is not stored. It
//! therefore describes the present: a workload that crashes after a successful deploy is
//! progressing again until it has recovered.

use serde::{Deserialize, Serialize};

use crate::domain::ids::WorkloadKey;
use crate::domain::message::Message;
use crate::domain::record::Desired;
use crate::domain::runtime::Health;
use crate::domain::spec::Condition;
use crate::domain::status::reason::kept_update;
use crate::domain::status::{
    Blocker, NodeStatus, RolloutPhase, RuntimeState, State, StatusReason, UpdateStep,
    WorkloadStatus,
};
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// Whether a deploy has ended, and how.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeployStatus {
    /// The deploy may still succeed without the user's help.
    Progressing,
    /// The workload is as the user asked for it.
    Succeeded,
    /// Waiting longer is pointless, even if the agent tries again later.
    Failed,
}

/// Why a deploy has its [`DeployStatus`].
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeployReason {
    /// No container of the generation is known to be running.
    Pending,
    /// The container is running, but the manifest's health check has not passed.
    WaitingForHealth,
    /// The container has run with the generation for less than the minimum uptime.
    WaitingForUptime,
    /// The container is ready, but the update can still fail.
    Verifying,
    /// The instance's node has not reported the latest change.
    WaitingForNode,
    /// The container is ready, and the update can no longer be rolled back.
    Ready,
    /// The generation's job has succeeded.
    Completed,
    /// The next run of the scheduled job uses the generation.
    Scheduled,
    /// The user has stopped the workload, so there is nothing to wait for.
    Stopped,
    /// The update failed, and the previous generation was restored.
    RolledBack,
    /// The update failed, and its new version stays.
    UpdateFailed,
    /// The container has failed for good, is in a crash loop, or was paused outside the agent.
    ContainerFailed,
    /// The engine rejected the container's spec, and the agent gave up.
    SpecRejected,
    /// A model or knowledge base could not be downloaded or mounted.
    CatalogItemFailed,
    /// A secret that the workload refers to does not exist.
    SecretMissing,
    /// A dependency will not be met without the user's help.
    DependencyBlocked,
    /// The workload is being removed.
    Removing,
    /// The cluster has no node that fits the workload.
    NotScheduled,
    /// The instance's node rejected the generation.
    RejectedByNode,
}

impl DeployReason {
    /// Returns the status of a deploy that has this reason.
    pub fn status(self) -> DeployStatus {
        match self {
            Self::Pending
            | Self::WaitingForHealth
            | Self::WaitingForUptime
            | Self::Verifying
            | Self::WaitingForNode => DeployStatus::Progressing,
            Self::Ready | Self::Completed | Self::Scheduled | Self::Stopped => {
                DeployStatus::Succeeded
            }
            Self::RolledBack
            | Self::UpdateFailed
            | Self::ContainerFailed
            | Self::SpecRejected
            | Self::CatalogItemFailed
            | Self::SecretMissing
            | Self::DependencyBlocked
            | Self::Removing
            | Self::NotScheduled
            | Self::RejectedByNode => DeployStatus::Failed,
        }
    }

    /// Returns a result with this reason.
    pub fn because(self, message: impl Into<Message>) -> DeployResult {
        DeployResult { reason: self, message: message.into() }
    }
}

/// The result of deploying a workload's latest generation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeployResult {
    /// The reason, which also determines the status.
    pub reason: DeployReason,
    /// The cause of a failure, or what the deploy waits for. Empty after a success. Has no timers,
    /// because a cluster node reports every change.
    pub message: Message,
}

impl DeployResult {
    /// Returns the result for a workload that is being removed.
    pub fn removing() -> Self {
        DeployReason::Removing.because("the workload is being removed")
    }

    /// Returns the result for a workload whose latest generation is not known to be running.
    pub fn pending() -> Self {
        DeployReason::Pending.because("waiting for this generation to run")
    }
}

/// A dependency on this node that a workload's start or update waits for.
#[derive(Clone, Copy)]
pub struct AwaitedDependency<'a> {
    /// The dependency's `application/name`.
    pub key: &'a WorkloadKey,
    /// The condition that the dependency must meet.
    pub condition: Condition,
    /// The dependency's status, or `None` if it does not exist.
    pub status: Option<&'a WorkloadStatus>,
}

/// Returns the result of deploying the latest generation of the workload with `status`.
pub fn deploy_result<'a>(
    status: &WorkloadStatus,
    awaited: impl IntoIterator<Item = AwaitedDependency<'a>>,
    node: &NodeStatus,
    now: BootInstant,
) -> DeployResult {
    let result = own_result(status, node, now);
    if result.reason.status() != DeployStatus::Progressing {
        return result;
    }
    awaited.into_iter().find_map(|dependency| blocked_by(dependency, node, now)).unwrap_or(result)
}

/// Returns when the running container reaches the minimum uptime. That is the only time at which a
/// result changes although no status does.
pub fn min_uptime_at(status: &WorkloadStatus) -> BootInstant {
    let since = status.rollout.running_since.unwrap_or(status.state_since);
    since + Millis(limits::DEPLOY_MIN_RUNNING_MS)
}

/// Returns the result without regard to the workload's dependencies.
fn own_result(status: &WorkloadStatus, node: &NodeStatus, now: BootInstant) -> DeployResult {
    let rollout = &status.rollout;
    match (rollout.phase, &rollout.failed_update) {
        (RolloutPhase::RolledBack, Some((_, error))) => {
            return DeployReason::RolledBack.because(error);
        }
        (RolloutPhase::Failed, Some((_, error))) => {
            return DeployReason::UpdateFailed.because(kept_update(error));
        }
        _ => {}
    }
    match status.desired {
        Desired::Stopped => return DeployReason::Stopped.because(""),
        Desired::Deleted => return DeployResult::removing(),
        Desired::Running => {}
    }
    if status.cron.is_some() {
        return scheduled_result(status);
    }
    if let Some(failure) = failure(status) {
        return failure;
    }
    let has_started = status.observed_generation >= status.generation
        && rollout.phase != RolloutPhase::Progressing;
    match status.state {
        State::SucceededOk if has_started => DeployReason::Completed.because(""),
        // Without the engine, the state is only the last known one.
        State::RunningOk if has_started && node.engine_up => running_result(status, now),
        _ => DeployResult::pending(),
    }
}

/// Returns the result for a scheduled job, which does not depend on its runs.
fn scheduled_result(status: &WorkloadStatus) -> DeployResult {
    if status.rollout.phase == RolloutPhase::Complete {
        return DeployReason::Scheduled.because("");
    }
    let is_of_run = |result: &DeployResult| result.reason == DeployReason::ContainerFailed;
    failure(status).filter(|result| !is_of_run(result)).unwrap_or_else(DeployResult::pending)
}

fn running_result(status: &WorkloadStatus, now: BootInstant) -> DeployResult {
    if status.has_health_check() && status.health != Some(Health::Healthy) {
        DeployReason::WaitingForHealth.because("waiting for the health check to pass")
    } else if now < min_uptime_at(status) {
        let uptime = Millis(limits::DEPLOY_MIN_RUNNING_MS);
        DeployReason::WaitingForUptime.because(format!("the container must run for {uptime}"))
    } else if status.rollout.phase == RolloutPhase::Complete {
        DeployReason::Ready.because("")
    } else {
        DeployReason::Verifying.because("the update is being verified")
    }
}

/// Returns the result if the workload has failed with nothing to roll back to.
fn failure(status: &WorkloadStatus) -> Option<DeployResult> {
    if let StatusReason::Blocked(Blocker::Catalog(wait))
    | StatusReason::Updating(_, UpdateStep::Blocked(Blocker::Catalog(wait))) = &status.reason
        && wait.is_failure()
    {
        return Some(DeployReason::CatalogItemFailed.because(status.reason.message(None)));
    }
    if let StatusReason::Blocked(Blocker::Secret(_))
    | StatusReason::Updating(_, UpdateStep::Blocked(Blocker::Secret(_))) = &status.reason
    {
        return Some(DeployReason::SecretMissing.because(status.reason.message(None)));
    }
    let reason = match (status.state, status.runtime_state) {
        (State::FailedExecFailed | State::FailedLost, _) if !status.rollout.is_outdated => {
            DeployReason::ContainerFailed
        }
        // An update replaces a paused container, and one that the engine restarts comes back.
        (State::FailedUnknown, RuntimeState::Unknown) if !status.is_updating() => {
            DeployReason::ContainerFailed
        }
        (State::PendingStartingFailed, RuntimeState::Failed) => DeployReason::SpecRejected,
        _ => return None,
    };
    Some(reason.because(failure_cause(status)))
}

fn failure_cause(status: &WorkloadStatus) -> Message {
    let errors = [&status.failures.message, &status.failures.last_error];
    let Some(error) = errors.into_iter().find(|error| !error.is_empty()) else {
        return status.reason.message(None);
    };
    match &status.container.last_exit {
        // The recorded error of an exit has the format for ioFog clients, not for people.
        Some(exit) if exit.failure_message().as_deref() == Some(error.full()) => {
            exit.description().into()
        }
        _ => error.clone(),
    }
}

/// Returns the result if `dependency` will not be met without the user's help.
fn blocked_by(
    dependency: AwaitedDependency,
    node: &NodeStatus,
    now: BootInstant,
) -> Option<DeployResult> {
    let AwaitedDependency { key, condition, status } = dependency;
    let advice = condition.blocked_reason(status)?;
    // Until the dependency's own deploy has ended, its state may be that of its old container.
    let may_change = status.is_some_and(|status| {
        own_result(status, node, now).reason.status() == DeployStatus::Progressing
            && !condition.is_ruled_out_by_spec(status)
            && !condition.is_failed_by_health(status)
    });
    let message = format!("blocked by dependency {key}: {advice}");
    (!may_change).then(|| DeployReason::DependencyBlocked.because(message))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::domain::dependencies::unsatisfiable::tests::new_status;
    use crate::domain::spec::{Check, HealthCheck, RestartPolicy, Test};

    const NOW: BootInstant = BootInstant(60_000);

    /// Returns the status of a job whose generation 2 has reached `state`, after `edit`.
    fn job(state: State, edit: impl FnOnce(&mut WorkloadStatus)) -> WorkloadStatus {
        let mut status =
            WorkloadStatus { state, generation: 2, observed_generation: 2, ..new_status() };
        status.rollout.phase = RolloutPhase::Complete;
        Arc::make_mut(&mut status.manifest).spec.restart.policy = RestartPolicy::Never;
        edit(&mut status);
        status
    }

    fn reason(status: &WorkloadStatus, awaited: Option<AwaitedDependency>) -> DeployReason {
        let node = NodeStatus { engine_up: true, ..Default::default() };
        deploy_result(status, awaited, &node, NOW).reason
    }

    #[test]
    fn reason_follows_the_status() {
        use DeployReason::*;
        let checked = |health| {
            job(State::RunningOk, |it| {
                let check = Check::new(Test::Shell("true".to_owned()));
                Arc::make_mut(&mut it.manifest).spec.health_check = Some(HealthCheck::On(check));
                it.health = health;
            })
        };
        let runtime = |state, runtime| job(state, |it| it.runtime_state = runtime);
        let older = |state| {
            job(state, |it| (it.observed_generation, it.runtime_state) = (1, RuntimeState::Unknown))
        };
        let cases = [
            (checked(None), WaitingForHealth),
            (checked(Some(Health::Unhealthy)), WaitingForHealth),
            (checked(Some(Health::Healthy)), Ready),
            // Only the manifest's health check counts, not the image's.
            (job(State::RunningOk, |it| it.health = Some(Health::Unhealthy)), Ready),
            (job(State::RunningOk, |it| it.rollout.phase = RolloutPhase::Progressing), Pending),
            (job(State::RunningOk, |it| it.desired = Desired::Stopped), Stopped),
            (job(State::RunningOk, |it| it.desired = Desired::Deleted), Removing),
            (job(State::SucceededOk, |_| {}), Completed),
            (older(State::RunningOk), Pending),
            (older(State::SucceededOk), Pending),
            (older(State::FailedUnknown), Pending),
            (runtime(State::FailedUnknown, RuntimeState::Unknown), ContainerFailed),
            (runtime(State::FailedUnknown, RuntimeState::Restarting), Pending),
            (runtime(State::FailedExecFailed, RuntimeState::StuckInRestart), ContainerFailed),
            (runtime(State::PendingStartingFailed, RuntimeState::Queued), Pending),
            (runtime(State::PendingStartingFailed, RuntimeState::Failed), SpecRejected),
        ];
        for (index, (status, expected)) in cases.iter().enumerate() {
            assert_eq!(reason(status, None), *expected, "case {index}");
        }
    }

    #[test]
    fn running_workload_is_pending_while_the_engine_is_unreachable() {
        let result = deploy_result(&job(State::RunningOk, |_| {}), [], &NodeStatus::default(), NOW);
        assert_eq!(result, DeployResult::pending());
    }

    #[test]
    fn dependency_blocks_only_once_its_own_deploy_cannot_help() {
        use DeployReason::{DependencyBlocked, Pending};
        let done = job(State::SucceededOk, |_| {});
        let updating = job(State::SucceededOk, |it| it.observed_generation = 1);
        let service = new_status();
        let unhealthy = |phase| {
            job(State::RunningOk, |it| {
                (it.health, it.rollout.phase) = (Some(Health::Unhealthy), phase)
            })
        };
        let [unhealthy, verifying] =
            [RolloutPhase::Complete, RolloutPhase::Verifying].map(unhealthy);
        for (condition, status, expected) in [
            (Condition::Running, None, DependencyBlocked),
            (Condition::Healthy, Some(&unhealthy), DependencyBlocked),
            (Condition::Healthy, Some(&verifying), Pending),
            (Condition::Running, Some(&done), DependencyBlocked),
            (Condition::Running, Some(&updating), Pending),
            (Condition::Running, Some(&service), Pending),
            (Condition::Succeeded, Some(&service), DependencyBlocked),
        ] {
            let awaited = AwaitedDependency { key: &done.manifest.key, condition, status };
            assert_eq!(reason(&new_status(), Some(awaited)), expected, "{condition:?} {status:?}");
        }
    }
}
