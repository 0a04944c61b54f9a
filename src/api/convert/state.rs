//! Converts a workload's state and reason to the enumerated values of the API.

use crate::api::wire::{self, Reason, Substate};
use crate::domain::record::{Exit, ExitReason};
use crate::domain::runtime::{PullErrorReason, StaleMount};
use crate::domain::status::{
    Blocker, Pull, PullStage, SnapshotWait, State, StatusReason, StopCause, UpdateStep, WindowWait,
    WorkloadStatus,
};

/// Splits a state into the API's `state` and `substate`.
pub(super) fn state_parts(state: State) -> (wire::State, Substate) {
    use wire::State::{Failed, Pending, Running, Stopped, Stopping, Succeeded, Unknown};
    match state {
        State::PendingInitial => (Pending, Substate::Initial),
        State::PendingWaitingToStart => (Pending, Substate::WaitingToStart),
        State::PendingStarting => (Pending, Substate::Starting),
        State::PendingStartingFailed => (Pending, Substate::StartingFailed),
        State::RunningOk => (Running, Substate::Ok),
        State::StoppingStopping => (Stopping, Substate::Stopping),
        State::StoppingWaitingToStop => (Stopping, Substate::WaitingToStop),
        State::StoppingRequestedAtRuntime => (Stopping, Substate::RequestedAtRuntime),
        State::StoppingDeleteFailed => (Stopping, Substate::DeleteFailed),
        State::StoppedOk => (Stopped, Substate::Ok),
        State::SucceededOk => (Succeeded, Substate::Ok),
        State::FailedExecFailed => (Failed, Substate::ExecFailed),
        State::FailedUnknown => (Failed, Substate::Unknown),
        State::FailedLost => (Failed, Substate::Lost),
        // The `Removed` state appears only in the event stream, never in a workload's status.
        State::Removed => (Unknown, Substate::Unknown),
    }
}

/// Returns the one-word `reason` of a workload.
pub(super) fn reason(status: &WorkloadStatus) -> Reason {
    use StatusReason as Detail;
    let is_refused = status.pull.error_reason == Some(PullErrorReason::NotTrusted);
    match &status.reason {
        Detail::NotInspected => Reason::NotInspected,
        Detail::Accepted | Detail::AboutToStart { .. } => Reason::Queued,
        Detail::Blocked(blocker) => blocker_reason(blocker).unwrap_or(Reason::Queued),
        Detail::Updating(_, UpdateStep::Blocked(blocker)) => {
            blocker_reason(blocker).unwrap_or(Reason::Updating)
        }
        Detail::WaitingForDependents { .. } => Reason::WaitingForDependents,
        Detail::EngineLost { .. } => Reason::EngineReplaced,
        Detail::Pulling(pull) | Detail::Updating(_, UpdateStep::Pulling(pull)) => pull_reason(pull),
        Detail::Creating => Reason::ContainerCreating,
        Detail::Starting => Reason::ContainerStarting,
        Detail::PostStartHooks => Reason::RunningPostStartHook,
        Detail::PostStartFailed(_) => Reason::PostStartHookError,
        Detail::PreStopHooks => Reason::RunningPreStopHook,
        Detail::StartBackOff { .. } if status.pull.failed && is_refused => Reason::ImageNotTrusted,
        Detail::RolledBack { .. } | Detail::JobUpdateFailed { .. } if is_refused => {
            Reason::ImageNotTrusted
        }
        Detail::StartBackOff { .. } if status.pull.failed => Reason::ImagePullBackOff,
        Detail::StartBackOff { .. } => Reason::StartBackOff,
        Detail::Rejected { .. } => Reason::SpecRejected,
        Detail::Running { unhealthy: None, .. } => Reason::Running,
        Detail::Running { .. } | Detail::Stopping { cause: StopCause::Unhealthy { .. }, .. } => {
            Reason::Unhealthy
        }
        Detail::StaleMount(StaleMount::Replaced(_)) => Reason::StaleMount,
        Detail::StaleMount(StaleMount::Unavailable { .. }) => Reason::HostPathUnavailable,
        Detail::SecretRemoved(_) => Reason::SecretMissing,
        Detail::Updating(..) => Reason::Updating,
        Detail::Verifying { .. } | Detail::AwaitingHealth { .. } => Reason::VerifyingRollout,
        Detail::UpdateKept { .. } => Reason::UpdateFailed,
        Detail::RolledBack { .. } | Detail::JobUpdateFailed { .. } => Reason::RolledBack,
        Detail::Restarting { exit, .. } if status.next_attempt.is_some() => {
            exit_reason(exit).unwrap_or(Reason::CrashLoopBackOff)
        }
        Detail::Restarting { exit, .. } => exit_reason(exit).unwrap_or(Reason::Restarting),
        Detail::CrashLoop { restart: Some(_), .. } => Reason::CrashLoopBackOff,
        Detail::CrashLoop { restart: None, .. } => Reason::BackoffLimitExceeded,
        Detail::Scheduled { last_run: Some(exit), .. } if !exit.succeeded() => {
            exit_reason(exit).unwrap_or(Reason::Error)
        }
        Detail::Scheduled { next_run: Some(_), .. } => Reason::Scheduled,
        Detail::Scheduled { next_run: None, .. } => Reason::WaitingForClock,
        Detail::Completed => Reason::Completed,
        Detail::Failed(exit) => exit_reason(exit).unwrap_or(Reason::Error),
        Detail::StopRequested
        | Detail::Stopping { .. }
        | Detail::Removing
        | Detail::EngineStopping => Reason::Terminating,
        Detail::Stopped => Reason::Stopped,
        Detail::RemovalFailed(_) => Reason::RemovalFailed,
        Detail::EngineCallFailing(_) => Reason::EngineError,
        Detail::EngineRestarting => Reason::Restarting,
        Detail::Paused => Reason::Paused,
        Detail::UnknownState(_) => Reason::ContainerStatusUnknown,
    }
}

/// Returns the API `reason` for a blocker, or `None` if the workload only waits for its turn.
fn blocker_reason(blocker: &Blocker) -> Option<Reason> {
    Some(match blocker {
        Blocker::Cluster(_) => Reason::WaitingForCluster,
        Blocker::Dependencies(_) => Reason::WaitingForDependency,
        Blocker::HostPath(_) => Reason::HostPathUnavailable,
        Blocker::Volume(_) => Reason::VolumeNotFound,
        Blocker::Secret(_) => Reason::SecretMissing,
        Blocker::DataInUse(_) => Reason::DataInUse,
        Blocker::Policy(_) => Reason::PolicyViolation,
        Blocker::OldWorkload | Blocker::Predecessor(_) | Blocker::PredecessorRemoval(_) => {
            Reason::WaitingForRemoval
        }
        Blocker::ForeignContainer(_) => Reason::ForeignContainer,
        Blocker::Catalog(wait) if wait.is_failure() => Reason::CatalogItemFailed,
        Blocker::Catalog(_) => Reason::WaitingForCatalogItem,
        Blocker::Snapshot(SnapshotWait::Checking | SnapshotWait::Copying) => Reason::TakingSnapshot,
        Blocker::Snapshot(SnapshotWait::Restoring) => Reason::RestoringSnapshot,
        Blocker::Snapshot(SnapshotWait::RestoreFailed(_)) => Reason::SnapshotRestoreFailed,
        Blocker::Snapshot(SnapshotWait::Discarding) => return None,
        Blocker::HostPort(_) => Reason::WaitingForHostPort,
        Blocker::Gpu(_) => Reason::WaitingForGpu,
        Blocker::UpdateWindow(WindowWait::OtherWorkload(_)) => Reason::WaitingForOtherUpdate,
        Blocker::UpdateWindow(WindowWait::Release(_)) | Blocker::ReleaseRollback => {
            Reason::WaitingForRelease
        }
        Blocker::ReleaseFailed(_) => Reason::RolledBack,
        Blocker::UpdateWindow(_) => Reason::WaitingForUpdateWindow,
        Blocker::Dependents(_) => Reason::WaitingForDependents,
        Blocker::Quiesced | Blocker::EngineRestart | Blocker::StartSlot => return None,
    })
}

fn pull_reason(pull: &Pull) -> Reason {
    if pull.stage == PullStage::Queued { Reason::ImagePullQueued } else { Reason::PullingImage }
}

/// Returns the API `reason` for an abnormal container exit (unhealthy, OOM-killed or lost), or
/// `None` if the process simply exited.
fn exit_reason(exit: &Exit) -> Option<Reason> {
    match exit.reason {
        _ if exit.post_start_failed => Some(Reason::PostStartHookError),
        _ if exit.unhealthy => Some(Reason::Unhealthy),
        _ if exit.oom_killed => Some(Reason::OomKilled),
        ExitReason::Exited { .. } => None,
        ExitReason::Vanished | ExitReason::ProcessLost => Some(Reason::ContainerLost),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::dependencies::unsatisfiable::tests::new_status;
    use crate::domain::time::BootInstant;

    #[test]
    fn state_and_substate_have_the_names_used_in_events() {
        for state in State::ALL.into_iter().filter(|state| *state != State::Removed) {
            let (first, second) = state_parts(state);
            assert_eq!(format!("{first}({second})"), state.text());
        }
    }

    #[test]
    fn failures_have_the_kubernetes_reasons() {
        let exit = |oom_killed| {
            let reason = ExitReason::Exited { code: 137, error: String::new() };
            Exit { oom_killed, ..Exit::new(None, std::num::NonZeroU64::new(1), reason) }
        };
        let restarting = |exit| StatusReason::Restarting { exit, restart: 1 };
        let start_failed = || StatusReason::StartBackOff { error: "".into(), next_attempt: 2 };
        for (detail, pull_failed, expected) in [
            (restarting(exit(false)), false, "CrashLoopBackOff"),
            (restarting(exit(true)), false, "OOMKilled"),
            (restarting(Exit { unhealthy: true, ..exit(false) }), false, "Unhealthy"),
            (StatusReason::Failed(exit(false)), false, "Error"),
            (StatusReason::Failed(exit(true)), false, "OOMKilled"),
            (start_failed(), true, "ImagePullBackOff"),
            (start_failed(), false, "StartBackOff"),
        ] {
            let next_attempt = Some(BootInstant(1));
            let mut status = WorkloadStatus { reason: detail, next_attempt, ..new_status() };
            status.pull.failed = pull_failed;
            assert_eq!(reason(&status).to_string(), expected);
        }
    }

    #[test]
    fn job_whose_update_failed_is_not_reported_as_completed() {
        let failed =
            StatusReason::JobUpdateFailed { generation: 2, error: "".into(), next_attempt: None };
        let status = WorkloadStatus { reason: failed, ..new_status() };
        assert_eq!(reason(&status), Reason::RolledBack);
    }

    #[test]
    fn values_of_a_newer_agent_are_read_as_unknown() {
        let json = r#"{"state": "New", "reason": "New", "runtimeState": "NEW"}"#;
        let workload: wire::Workload = serde_json::from_str(json).unwrap();
        assert_eq!((workload.state, workload.reason), (wire::State::Unknown, Reason::Unknown));
        assert_eq!(workload.runtime_state, wire::RuntimeState::Unknown);
    }
}
