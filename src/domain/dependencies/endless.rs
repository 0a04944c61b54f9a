//! Waits that cannot end by themselves, and what would release them.

use super::Condition;
use crate::domain::declared::{RestartPolicy, WhenStuck};
use crate::domain::health_check::HealthCheck;
use crate::domain::record::Desired;
use crate::domain::view::{RuntimeState, State, View};

impl Condition {
    /// Why a wait for this of `other` cannot end by itself, and what would release it, as one
    /// sentence. `None`: it holds, or may still come to hold.
    pub fn endless(self, other: Option<&View>) -> Option<String> {
        let Some(view) = other else {
            return Some("there is no such workload; deploy it".to_owned());
        };
        if self.holds(other) {
            return None;
        }
        let key = &view.declared.key;
        match view.desired {
            Desired::Deleted => return Some("it is being removed; deploy it again".to_owned()),
            Desired::Stopped => {
                return Some(format!("it is stopped on purpose; `bargee start {key}` ends that"));
            }
            Desired::Running => {}
        }
        self.unreachable(view).map(str::to_owned).or_else(|| {
            let (why, verb) = rests(view)?;
            Some(format!("{why}; `bargee {verb} {key}` tries it again"))
        })
    }

    /// What is declared there never comes to it, however it goes on.
    pub fn is_out_of_reach(self, view: &View) -> bool {
        !self.holds(Some(view)) && self.unreachable(view).is_some()
    }

    /// What is declared there never comes to it.
    fn unreachable(self, view: &View) -> Option<&'static str> {
        let spec = &view.declared.spec;
        match self {
            Self::Succeeded if spec.restart.policy == RestartPolicy::Always => Some(
                "it is started again after every end; set its restart.policy to on-failure or \
                 never",
            ),
            Self::Healthy if has_no_check(view) => {
                Some("it has no health check; declare one, or wait for it to be running")
            }
            _ => None,
        }
    }
}

fn has_no_check(view: &View) -> bool {
    match &view.declared.spec.health_check {
        Some(HealthCheck::On(_)) => false,
        Some(HealthCheck::Off) => true,
        // That of its image shows once it runs.
        None => view.state == State::RunningOk && view.health.is_none(),
    }
}

/// Why nothing is done about it any more, and the command that changes that.
fn rests(view: &View) -> Option<(&'static str, &'static str)> {
    if view.failed_update.is_some() {
        let left = ("its update failed and is not tried again", "rebuild");
        return (!view.update_retries).then_some(left);
    }
    let holds_when_stuck = view.declared.spec.restart.stuck == WhenStuck::Hold;
    match (view.state, view.runtime_state) {
        (State::SucceededOk, _) => Some(("it has succeeded and is not started again", "start")),
        (State::FailedExecFailed, RuntimeState::StuckInRestart) if holds_when_stuck => {
            Some(("it was restarted too often and is left alone", "start"))
        }
        (State::FailedExecFailed, RuntimeState::Failed) => {
            Some(("it has failed and is not started again", "start"))
        }
        (State::FailedLost, _) => Some(("its container is gone and is not made again", "start")),
        (State::PendingStartingFailed, RuntimeState::Failed) => {
            Some(("the engine refused it, and it is left alone", "rebuild"))
        }
        // What the engine does by itself comes to an end.
        (State::FailedUnknown, RuntimeState::Unknown) => {
            Some(("it was paused, or something else that bargee does not manage", "restart"))
        }
        _ => None,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use crate::domain::declared::{Declared, Spec};
    use crate::domain::health_check::{Check, Health, Test};
    use crate::domain::lifecycle::{Context, Workload};
    use crate::domain::names::{BootId, Key, Label, Source, Uid};
    use crate::domain::record::Record;
    use crate::domain::show;
    use crate::domain::time::{Now, Tick};
    use crate::domain::timing::Timing;

    /// shop/db, just accepted.
    pub fn view() -> View {
        let label = |text| Label::parse(text).unwrap();
        let declared = Declared {
            key: Key { application: label("shop"), name: label("db") },
            labels: BTreeMap::new(),
            spec: Spec::new("image:1"),
            manifest: "{}".into(),
        };
        let record = Record::new(Uid::new("u"), Source::Local, Arc::new(declared), 0);
        let (boot, timing) = (&BootId::new("b"), &Timing::DEFAULT);
        let context = Context { now: Now { tick: Tick(0), wall_ms: 0 }, boot, timing };
        show::view(&Workload::new(record), context, None)
    }

    fn with(change: impl FnOnce(&mut Spec)) -> View {
        let mut view = view();
        change(&mut Arc::make_mut(&mut view.declared).spec);
        view
    }

    fn job(state: State, runtime_state: RuntimeState) -> View {
        let job = with(|spec| spec.restart.policy = RestartPolicy::Never);
        View { state, runtime_state, ..job }
    }

    #[track_caller]
    fn says(condition: Condition, other: &View, text: &str) {
        assert_eq!(condition.endless(Some(other)).as_deref(), Some(text));
    }

    #[test]
    fn what_may_still_come_is_waited_for() {
        for (_, condition) in Condition::WORDS {
            let pending = job(State::PendingStarting, RuntimeState::Pulling);
            assert_eq!(condition.endless(Some(&pending)), None, "{condition:?}");
        }
        let running = job(State::RunningOk, RuntimeState::Running);
        for condition in [Condition::Running, Condition::Succeeded, Condition::Failed] {
            assert_eq!(condition.endless(Some(&running)), None, "{condition:?}");
        }
        // It holds, though it is stopped on purpose by now.
        let held = View { desired: Desired::Stopped, ..running };
        assert_eq!(Condition::Running.endless(Some(&held)), None);
    }

    #[test]
    fn what_is_not_wanted_never_comes() {
        for (_, condition) in Condition::WORDS {
            let none = condition.endless(None);
            assert_eq!(none.as_deref(), Some("there is no such workload; deploy it"));
            let stopped = View { desired: Desired::Stopped, state: State::StoppedOk, ..view() };
            let text = "it is stopped on purpose; `bargee start shop/db` ends that";
            says(*condition, &stopped, text);
            let state = State::StoppingRequestedAtRuntime;
            let removed = View { desired: Desired::Deleted, state, ..view() };
            says(*condition, &removed, "it is being removed; deploy it again");
        }
    }

    #[test]
    fn healthy_needs_a_check() {
        let text = "it has no health check; declare one, or wait for it to be running";
        let off = with(|spec| spec.health_check = Some(HealthCheck::Off));
        says(Condition::Healthy, &off, text);
        // Its image may have one.
        assert_eq!(Condition::Healthy.endless(Some(&view())), None);
        let runs = View { state: State::RunningOk, ..view() };
        says(Condition::Healthy, &runs, text);
        let checked = View { health: Some(Health::Starting), ..runs };
        assert_eq!(Condition::Healthy.endless(Some(&checked)), None);
        let check = Check::new(Test::Shell("true".to_owned()));
        let declared = with(|spec| spec.health_check = Some(HealthCheck::On(check)));
        let declared = View { state: State::RunningOk, ..declared };
        assert_eq!(Condition::Healthy.endless(Some(&declared)), None);
    }

    #[test]
    fn what_is_always_restarted_never_succeeds() {
        let text =
            "it is started again after every end; set its restart.policy to on-failure or never";
        says(Condition::Succeeded, &view(), text);
        let on_failure = with(|spec| spec.restart.policy = RestartPolicy::OnFailure);
        assert_eq!(Condition::Succeeded.endless(Some(&on_failure)), None);
    }

    #[test]
    fn what_is_at_rest_comes_to_nothing_else() {
        use Condition::{Failed, Running, Succeeded};
        let failed = job(State::FailedExecFailed, RuntimeState::Failed);
        let text = "it has failed and is not started again; `bargee start shop/db` tries it again";
        says(Running, &failed, text);
        says(Succeeded, &failed, text);
        let done = job(State::SucceededOk, RuntimeState::Stopped);
        let text =
            "it has succeeded and is not started again; `bargee start shop/db` tries it again";
        says(Running, &done, text);
        says(Failed, &done, text);
        for (state, runtime, verb) in [
            (State::FailedLost, RuntimeState::Failed, "start"),
            (State::PendingStartingFailed, RuntimeState::Failed, "rebuild"),
            (State::FailedUnknown, RuntimeState::Unknown, "restart"),
        ] {
            let text = Running.endless(Some(&job(state, runtime))).unwrap();
            assert!(text.contains(&format!("`bargee {verb} shop/db`")), "{text}");
        }
        // Tried again by itself.
        for (state, runtime) in [
            (State::FailedUnknown, RuntimeState::Restarting),
            (State::PendingStartingFailed, RuntimeState::Queued),
        ] {
            assert_eq!(Running.endless(Some(&job(state, runtime))), None, "{state:?}");
        }
    }

    #[test]
    fn stuck_in_restarts_is_an_end_only_where_it_is_held() {
        let stuck = |stuck| {
            let view = with(|spec| spec.restart.stuck = stuck);
            let (state, runtime_state) = (State::FailedExecFailed, RuntimeState::StuckInRestart);
            Condition::Running.endless(Some(&View { state, runtime_state, ..view }))
        };
        assert_eq!(stuck(WhenStuck::Retry), None);
        assert!(stuck(WhenStuck::Hold).unwrap().starts_with("it was restarted too often"));
    }
}
