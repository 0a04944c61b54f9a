//! Detects dependency conditions that will never be met without user action, and suggests that
//! action.

use crate::domain::record::Desired;
use crate::domain::runtime::Health;
use crate::domain::spec::{Condition, CrashLoopPolicy, HealthCheck, RestartPolicy, Test};
use crate::domain::status::{RolloutPhase, RuntimeState, State, StatusReason, WorkloadStatus};

impl Condition {
    /// Returns a message with the reason and the fix if the workload `other` will never meet this
    /// dependency condition on its own. Returns `None` if the condition is met or may still be met.
    pub fn unsatisfiable_reason(self, other: Option<&WorkloadStatus>) -> Option<String> {
        let Some(status) = other else {
            return Some("the workload does not exist; deploy it".to_owned());
        };
        if self.is_met_by(other) {
            return None;
        }
        let key = &status.manifest.key;
        match status.desired {
            Desired::Deleted => {
                return Some("the dependency is being removed; deploy it again".to_owned());
            }
            Desired::Stopped => {
                return Some(format!(
                    "the dependency was stopped; run `bargee start {key}` to start it"
                ));
            }
            Desired::Running => {}
        }
        self.spec_conflict(status).map(str::to_owned).or_else(|| {
            if matches!(status.reason, StatusReason::Scheduled { .. }) {
                return Some(format!(
                    "the dependency waits for its schedule; run `bargee start {key}` to run it now"
                ));
            }
            let (reason, command) = terminal_reason(status)?;
            Some(format!("{reason}; run `bargee {command} {key}` to try again"))
        })
    }

    /// Like [`Self::unsatisfiable_reason`], but also reports an unhealthy dependency. That one may
    /// recover, but a deploy does not wait for it.
    pub fn blocked_reason(self, other: Option<&WorkloadStatus>) -> Option<String> {
        self.unsatisfiable_reason(other).or_else(|| {
            let key = &other.filter(|status| self.is_failed_by_health(status))?.manifest.key;
            Some(format!("the dependency is unhealthy; run `bargee describe {key}` for details"))
        })
    }

    /// Returns true if this condition is `healthy`, and the dependency is unhealthy with no update
    /// or rollback ahead.
    pub fn is_failed_by_health(self, status: &WorkloadStatus) -> bool {
        self == Self::Healthy
            && status.state == State::RunningOk
            && status.health == Some(Health::Unhealthy)
            && !matches!(status.rollout.phase, RolloutPhase::Progressing | RolloutPhase::Verifying)
    }

    /// Returns true if a dependency's spec rules out the condition that its dependent waits for,
    /// whatever happens to its container.
    pub fn is_ruled_out_by_spec(self, status: &WorkloadStatus) -> bool {
        !self.is_met_by(Some(status)) && self.spec_conflict(status).is_some()
    }

    /// Returns the reason if a dependency's spec rules out the awaited condition, such as `healthy`
    /// without a health check.
    fn spec_conflict(self, status: &WorkloadStatus) -> Option<&'static str> {
        let spec = &status.manifest.spec;
        match self {
            Self::Succeeded if spec.restart.policy == RestartPolicy::Always => Some(
                "the dependency is restarted after every exit; set its restart.policy to \
                 on-failure or never",
            ),
            Self::Healthy if has_no_check(status) => {
                Some("the dependency has no health check; add one, or use the condition running")
            }
            _ => None,
        }
    }
}

fn has_no_check(status: &WorkloadStatus) -> bool {
    match &status.manifest.spec.health_check {
        Some(HealthCheck::On(check)) if check.test != Test::Image => false,
        Some(HealthCheck::Off) => true,
        // Whether the image defines a health check is only known once the container runs.
        _ => status.state == State::RunningOk && status.health.is_none(),
    }
}

/// If the agent has stopped trying to run the workload, returns the reason and the `bargee`
/// subcommand that retries it.
fn terminal_reason(status: &WorkloadStatus) -> Option<(&'static str, &'static str)> {
    if status.rollout.failed_update.is_some() && status.rollout.phase != RolloutPhase::Failed {
        let reason = ("the dependency's update failed and will not be retried", "rebuild");
        return (!status.rollout.will_retry).then_some(reason);
    }
    let gives_up_on_crash_loop =
        status.manifest.spec.restart.crash_loop_policy == CrashLoopPolicy::GiveUp;
    match (status.state, status.runtime_state) {
        (State::SucceededOk, _) => {
            Some(("the dependency succeeded and will not be restarted", "start"))
        }
        (State::FailedExecFailed, RuntimeState::StuckInRestart) if gives_up_on_crash_loop => {
            Some(("the dependency is in a crash loop and will not be restarted", "start"))
        }
        (State::FailedExecFailed, RuntimeState::Failed) => {
            Some(("the dependency failed and will not be restarted", "start"))
        }
        (State::FailedLost, _) => {
            Some(("the dependency's container is gone and will not be recreated", "start"))
        }
        (State::PendingStartingFailed, RuntimeState::Failed) => {
            Some(("the engine rejected the dependency and it will not be retried", "rebuild"))
        }
        // A dependency in the `Unknown` runtime state, such as a paused container, needs the user's
        // help. One that the engine is restarting recovers on its own.
        (State::FailedUnknown, RuntimeState::Unknown) => Some((
            "the dependency is paused or in another state that bargee does not manage",
            "restart",
        )),
        _ => None,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::domain::ids::{BootId, DnsLabel, Source, Uid, WorkloadKey};
    use crate::domain::reconcile::status_builder;
    use crate::domain::record::WorkloadRecord;
    use crate::domain::spec::{Check, Spec, WorkloadManifest};
    use crate::domain::time::{BootInstant, Now};
    use crate::domain::timing::{Context, Timing};
    use crate::domain::workload::Workload;

    /// Returns the status of a newly accepted workload named `shop/db`.
    pub fn new_status() -> WorkloadStatus {
        let label = |text| DnsLabel::parse(text).unwrap();
        let manifest = WorkloadManifest {
            key: WorkloadKey { application: label("shop"), name: label("db") },
            labels: Default::default(),
            spec: Spec::new("image:1"),
            json: "{}".into(),
        };
        let record = WorkloadRecord::new(Uid::new("u"), Source::Local, Arc::new(manifest), 0);
        let (boot, timing) = (&BootId::new("b"), &Timing::DEFAULT);
        let context = Context {
            now: Now { instant: BootInstant(0), wall_ms: 0 },
            boot,
            timing,
            engine: Default::default(),
        };
        status_builder::build_status(&Workload::new(record), context, None)
    }

    fn status_with_spec(change: impl FnOnce(&mut Spec)) -> WorkloadStatus {
        let mut status = new_status();
        change(&mut Arc::make_mut(&mut status.manifest).spec);
        status
    }

    fn job(state: State, runtime_state: RuntimeState) -> WorkloadStatus {
        let job = status_with_spec(|spec| spec.restart.policy = RestartPolicy::Never);
        WorkloadStatus { state, runtime_state, ..job }
    }

    #[track_caller]
    fn assert_unsatisfiable(condition: Condition, other: &WorkloadStatus, text: &str) {
        assert_eq!(condition.unsatisfiable_reason(Some(other)).as_deref(), Some(text));
    }

    #[test]
    fn condition_that_may_still_be_met_is_satisfiable() {
        for (_, condition) in Condition::NAMES {
            let pending = job(State::PendingStarting, RuntimeState::Pulling);
            assert_eq!(condition.unsatisfiable_reason(Some(&pending)), None, "{condition:?}");
        }
        let running = job(State::RunningOk, RuntimeState::Running);
        for condition in [Condition::Running, Condition::Succeeded, Condition::Failed] {
            assert_eq!(condition.unsatisfiable_reason(Some(&running)), None, "{condition:?}");
        }
        // The `running` dependency condition is met while the container still runs, even though a
        // stop has been requested.
        let stopping = WorkloadStatus { desired: Desired::Stopped, ..running };
        assert_eq!(Condition::Running.unsatisfiable_reason(Some(&stopping)), None);
    }

    #[test]
    fn missing_stopped_or_deleted_dependency_is_unsatisfiable() {
        for (_, condition) in Condition::NAMES {
            let none = condition.unsatisfiable_reason(None);
            assert_eq!(none.as_deref(), Some("the workload does not exist; deploy it"));
            let stopped = WorkloadStatus {
                desired: Desired::Stopped,
                state: State::StoppedOk,
                ..new_status()
            };
            let text = "the dependency was stopped; run `bargee start shop/db` to start it";
            assert_unsatisfiable(*condition, &stopped, text);
            let state = State::StoppingRequestedAtRuntime;
            let removed = WorkloadStatus { desired: Desired::Deleted, state, ..new_status() };
            assert_unsatisfiable(
                *condition,
                &removed,
                "the dependency is being removed; deploy it again",
            );
        }
    }

    #[test]
    fn healthy_is_unsatisfiable_without_a_health_check() {
        let text = "the dependency has no health check; add one, or use the condition running";
        let off = status_with_spec(|spec| spec.health_check = Some(HealthCheck::Off));
        assert_unsatisfiable(Condition::Healthy, &off, text);
        // The manifest has no health check, but the image may define one.
        assert_eq!(Condition::Healthy.unsatisfiable_reason(Some(&new_status())), None);
        let runs = WorkloadStatus { state: State::RunningOk, ..new_status() };
        assert_unsatisfiable(Condition::Healthy, &runs, text);
        let checked = WorkloadStatus { health: Some(Health::Starting), ..runs };
        assert_eq!(Condition::Healthy.unsatisfiable_reason(Some(&checked)), None);
        let check = Check::new(Test::Shell("true".to_owned()));
        let manifest = status_with_spec(|spec| spec.health_check = Some(HealthCheck::On(check)));
        let manifest = WorkloadStatus { state: State::RunningOk, ..manifest };
        assert_eq!(Condition::Healthy.unsatisfiable_reason(Some(&manifest)), None);
    }

    #[test]
    fn succeeded_is_unsatisfiable_with_restart_policy_always() {
        let text = "the dependency is restarted after every exit; set its restart.policy to \
             on-failure or never";
        assert_unsatisfiable(Condition::Succeeded, &new_status(), text);
        let on_failure = status_with_spec(|spec| spec.restart.policy = RestartPolicy::OnFailure);
        assert_eq!(Condition::Succeeded.unsatisfiable_reason(Some(&on_failure)), None);
    }

    #[test]
    fn terminal_state_makes_other_conditions_unsatisfiable() {
        use Condition::{Failed, Running, Succeeded};
        let failed = job(State::FailedExecFailed, RuntimeState::Failed);
        let text = "the dependency failed and will not be restarted; run `bargee start \
             shop/db` to try again";
        assert_unsatisfiable(Running, &failed, text);
        assert_unsatisfiable(Succeeded, &failed, text);
        let done = job(State::SucceededOk, RuntimeState::Stopped);
        let text = "the dependency succeeded and will not be restarted; run `bargee start shop/db` \
             to try again";
        assert_unsatisfiable(Running, &done, text);
        assert_unsatisfiable(Failed, &done, text);
        for (state, runtime, command) in [
            (State::FailedLost, RuntimeState::Failed, "start"),
            (State::PendingStartingFailed, RuntimeState::Failed, "rebuild"),
            (State::FailedUnknown, RuntimeState::Unknown, "restart"),
        ] {
            let text = Running.unsatisfiable_reason(Some(&job(state, runtime))).unwrap();
            assert!(text.contains(&format!("`bargee {command} shop/db`")), "{text}");
        }
        // A dependency that is restarting or queued is retried automatically, so it may still meet
        // the `running` condition.
        for (state, runtime) in [
            (State::FailedUnknown, RuntimeState::Restarting),
            (State::PendingStartingFailed, RuntimeState::Queued),
        ] {
            assert_eq!(Running.unsatisfiable_reason(Some(&job(state, runtime))), None, "{state:?}");
        }
    }

    #[test]
    fn crash_loop_is_unsatisfiable_only_with_give_up_policy() {
        let stuck = |stuck| {
            let status = status_with_spec(|spec| spec.restart.crash_loop_policy = stuck);
            let (state, runtime_state) = (State::FailedExecFailed, RuntimeState::StuckInRestart);
            Condition::Running.unsatisfiable_reason(Some(&WorkloadStatus {
                state,
                runtime_state,
                ..status
            }))
        };
        assert_eq!(stuck(CrashLoopPolicy::Retry), None);
        assert!(
            stuck(CrashLoopPolicy::GiveUp)
                .unwrap()
                .starts_with("the dependency is in a crash loop")
        );
    }
}
