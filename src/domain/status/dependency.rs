//! Evaluates a dependency condition against the status of the workload that is depended on.

use crate::domain::runtime::Health;
use crate::domain::spec::Condition;
use crate::domain::status::state::State;
use crate::domain::status::workload::WorkloadStatus;

impl Condition {
    /// Returns true if the workload `other` meets this dependency condition. `None` means that the
    /// workload does not exist.
    pub fn is_met_by(self, other: Option<&WorkloadStatus>) -> bool {
        let Some(status) = other else { return false };
        match self {
            Self::Running => status.state == State::RunningOk,
            Self::Healthy => {
                status.state == State::RunningOk && status.health == Some(Health::Healthy)
            }
            // If a dependency's update failed, the successful exit came from the container of the
            // older manifest, so it does not satisfy the `succeeded` condition.
            Self::Succeeded => {
                status.state == State::SucceededOk && status.rollout.failed_update.is_none()
            }
            Self::Failed => {
                matches!(status.state, State::FailedExecFailed | State::PendingStartingFailed)
            }
            Self::Started => status.state == State::RunningOk || status.container.has_started,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::dependencies::unsatisfiable::tests::new_status;

    #[test]
    fn each_condition_is_met_only_in_its_states() {
        use State::*;
        let all = [
            PendingInitial,
            PendingWaitingToStart,
            PendingStarting,
            PendingStartingFailed,
            RunningOk,
            StoppingStopping,
            StoppingWaitingToStop,
            StoppingRequestedAtRuntime,
            StoppingDeleteFailed,
            StoppedOk,
            SucceededOk,
            FailedExecFailed,
            FailedUnknown,
            FailedLost,
        ];
        let table: [(Condition, &[State]); 4] = [
            (Condition::Running, &[RunningOk]),
            (Condition::Healthy, &[RunningOk]),
            (Condition::Succeeded, &[SucceededOk]),
            (Condition::Failed, &[PendingStartingFailed, FailedExecFailed]),
        ];
        for (condition, states) in table {
            assert!(!condition.is_met_by(None), "{condition:?}");
            for state in all {
                let other = WorkloadStatus { state, health: Some(Health::Healthy), ..new_status() };
                let expected = states.contains(&state);
                assert_eq!(condition.is_met_by(Some(&other)), expected, "{condition:?} {state:?}");
            }
        }
    }

    #[test]
    fn healthy_requires_a_passing_health_check() {
        for health in [None, Some(Health::Starting), Some(Health::Unhealthy)] {
            let other = WorkloadStatus { state: State::RunningOk, health, ..new_status() };
            assert!(!Condition::Healthy.is_met_by(Some(&other)), "{health:?}");
            assert!(Condition::Running.is_met_by(Some(&other)), "{health:?}");
        }
    }
}
