//! Invariants on the status that the agent reports: a workload's generation never decreases, even
//! across a power cut; a state transition event matches the state reported before it; and a
//! finished task stays finished.

use std::collections::BTreeMap;

use bargee::domain::ids::{TaskId, Uid};
use bargee::domain::status::{State, Task, TaskState, Transition, WorkloadStatus};

/// Tracks the generations, workload states and task states that the agent has published.
#[derive(Debug, Default)]
pub struct StatusChecker {
    /// The last published generation of each workload. Keyed by UID and creation time, because a
    /// cluster store restored from a backup can assign a removed instance again, with its old UID.
    generations: BTreeMap<(Uid, u64), u64>,
    states: BTreeMap<Uid, State>,
    tasks: BTreeMap<TaskId, TaskState>,
}

type CheckResult = Option<(&'static str, String)>;

impl StatusChecker {
    pub fn on_status(&mut self, uid: &Uid, status: Option<&WorkloadStatus>) -> CheckResult {
        let Some(status) = status else {
            self.states.remove(uid);
            return None;
        };
        self.states.insert(uid.clone(), status.state);
        let workload = (uid.clone(), status.created_at_ms);
        let before = self.generations.insert(workload, status.generation).unwrap_or(0);
        if status.generation < before {
            let text =
                format!("the generation of {uid} decreased from {before} to {}", status.generation);
            return Some(("published-status", text));
        }
        (status.observed_generation > status.generation).then(|| {
            (
                "published-status",
                format!(
                    "{uid} has observed generation {}, which is above its generation",
                    status.observed_generation
                ),
            )
        })
    }

    /// Returns true if the workload's last published state says that its container may be running.
    pub fn may_be_running(&self, uid: &Uid) -> bool {
        use State::{RunningOk, StoppingRequestedAtRuntime, StoppingStopping};
        let state = self.states.get(uid);
        matches!(state, Some(RunningOk | StoppingRequestedAtRuntime | StoppingStopping))
    }

    pub fn on_transition(&mut self, change: &Transition) -> CheckResult {
        let published = self.states.get(&change.uid).copied().unwrap_or(State::Removed);
        (published != change.to).then(|| {
            (
                "published-status",
                format!(
                    "{} has a transition to {:?}, but its published state is {published:?}",
                    change.key, change.to
                ),
            )
        })
    }

    pub fn on_task(&mut self, task: &Task) -> CheckResult {
        let before = self.tasks.insert(task.id, task.state);
        let was_finished = before.is_some_and(is_finished);
        was_finished.then(|| {
            (
                "tasks",
                format!(
                    "{:?} had finished as {before:?}, but was published again as {:?}",
                    task.id, task.state
                ),
            )
        })
    }

    pub fn on_task_dropped(&mut self, id: TaskId) -> CheckResult {
        let last = self.tasks.remove(&id);
        (!last.is_some_and(is_finished))
            .then(|| ("tasks", format!("{id:?} was dropped while in state {last:?}")))
    }

    /// Returns the tasks, which track user requests such as a stop, that the agent has not reported
    /// as finished.
    pub fn open_tasks(&self) -> Vec<TaskId> {
        self.tasks.iter().filter(|(_, state)| !is_finished(**state)).map(|(id, _)| *id).collect()
    }

    pub fn on_agent_exit(&mut self) {
        self.states.clear();
        self.tasks.clear();
    }
}

pub fn is_finished(state: TaskState) -> bool {
    matches!(state, TaskState::Done | TaskState::Failed | TaskState::Superseded)
}
