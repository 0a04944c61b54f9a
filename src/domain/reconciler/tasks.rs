//! Tracks tasks: accepted requests, such as start, stop or pull, that complete in the background.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::Reconciler;
use crate::domain::ids::{TaskId, Uid};
use crate::domain::message::Message;
use crate::domain::protocol::effect::Effect;
use crate::domain::protocol::request::WorkloadAction;
use crate::domain::runtime::error::EngineError;
use crate::domain::status::state::State;
use crate::domain::status::task::{Task, TaskState};
use crate::domain::status::workload::{PullProgress, WorkloadStatus};
use crate::domain::workload::Workload;
use crate::limits;

/// The task queue: all open tasks, and the IDs of recently finished ones.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    last_id: u64,
    open: BTreeMap<TaskId, OpenTask>,
    finished: VecDeque<TaskId>,
}

/// A task that has not finished yet.
#[derive(Debug)]
struct OpenTask {
    task: Task,
    /// The workload's failure count when the task was opened.
    failures: u64,
    /// For a restart or a rebuild, the value that the workload's completed counter must reach.
    target_count: u64,
    /// The task's message on success, if there is no more specific one.
    done_message: String,
}

impl Tasks {
    /// Returns the number of open tasks.
    pub(super) fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Returns true if the workload has an open task.
    pub(super) fn has_open(&self, uid: &Uid) -> bool {
        self.open.values().any(|open| open.task.belongs_to(uid))
    }

    fn of(&self, uid: &Uid) -> Vec<TaskId> {
        self.open.iter().filter(|(_, o)| o.task.belongs_to(uid)).map(|(id, _)| *id).collect()
    }

    /// Finishes a task. Returns the task to publish, and the ID of the oldest finished task if it
    /// is evicted from the history.
    pub(super) fn end(
        &mut self,
        id: TaskId,
        state: TaskState,
        message: Message,
    ) -> (Option<Arc<Task>>, Option<TaskId>) {
        let Some(open) = self.open.remove(&id) else { return (None, None) };
        self.finished.push_back(id);
        let full = self.finished.len() > limits::TASKS_KEPT;
        let dropped = if full { self.finished.pop_front() } else { None };
        let use_default_message = state == TaskState::Done && message.is_empty();
        let message = if use_default_message { open.done_message.into() } else { message };
        (Some(Arc::new(Task { state, message, ..open.task })), dropped)
    }
}

impl Reconciler {
    /// Opens a task for an action on a workload. Unless the action is a kill, it supersedes the
    /// workload's earlier tasks. `done_message` is the task's message on success if there is no
    /// more specific one.
    pub(super) fn open_task(
        &mut self,
        action: &WorkloadAction,
        target: (&Uid, String, u64, u64),
        done_message: &str,
    ) -> TaskId {
        let (uid, key, failures, count) = target;
        if !matches!(action, WorkloadAction::Kill(_)) {
            self.supersede_tasks(uid, action.as_str());
        }
        let id = self.create_task(action.as_str(), (Some(uid.clone()), key), (failures, count));
        if let Some(open) = self.tasks.open.get_mut(&id) {
            done_message.clone_into(&mut open.done_message);
        }
        id
    }

    /// Opens a task for an image pull that a user requested directly.
    pub(super) fn open_pull_task(&mut self, image: &str) -> TaskId {
        self.create_task("pull", (None, image.to_owned()), (0, 0))
    }

    fn create_task(
        &mut self,
        action: &'static str,
        (uid, key): (Option<Uid>, String),
        (failures, count): (u64, u64),
    ) -> TaskId {
        self.tasks.last_id += 1;
        let id = TaskId(self.tasks.last_id);
        let (state, message) = (TaskState::Pending, Message::default());
        let task =
            Task { id, action, uid, key, state, message, progress: None, pull_error_reason: None };
        self.cx.out.emit(Effect::PublishTask(Arc::new(task.clone())));
        self.tasks.open.insert(
            id,
            OpenTask { task, failures, target_count: count, done_message: String::new() },
        );
        id
    }

    /// Publishes the progress of a pull task.
    pub(super) fn publish_pull_task(&mut self, id: TaskId, progress: PullProgress) {
        let Some(open) = self.tasks.open.get_mut(&id) else { return };
        (open.task.state, open.task.progress) = (TaskState::Running, Some(progress));
        self.cx.out.emit(Effect::PublishTask(Arc::new(open.task.clone())));
    }

    /// Fails a pull task with the pull's error.
    pub(super) fn fail_pull_task(&mut self, id: TaskId, error: &EngineError) {
        if let Some(open) = self.tasks.open.get_mut(&id) {
            open.task.pull_error_reason = error.kind.pull_error_reason();
        }
        self.end_task(id, TaskState::Failed, error.to_string());
    }

    /// Finishes the workload's open tasks as superseded by a later request, and discards any signal
    /// that has not been sent.
    pub(super) fn supersede_tasks(&mut self, uid: &Uid, superseded_by: &str) {
        self.cx.update(uid, |workload, _| workload.stop.pending_kill = None);
        for earlier in self.tasks.of(uid) {
            self.end_task(earlier, TaskState::Superseded, format!("a later {superseded_by}"));
        }
    }

    /// Marks the workload's pending tasks as running, because an engine operation was sent for it.
    pub(super) fn start_tasks(&mut self, uid: &Uid) {
        if self.cx.env.suspended {
            // While reconciliation is suspended the operation is only an inspect, which does not
            // advance any task.
            return;
        }
        for open in self.tasks.open.values_mut() {
            if open.task.belongs_to(uid) && open.task.state == TaskState::Pending {
                open.task.state = TaskState::Running;
                self.cx.out.emit(Effect::PublishTask(Arc::new(open.task.clone())));
            }
        }
    }

    /// Returns the workload's open tasks that its current status completes or fails, each with its
    /// final state and message.
    pub(super) fn finished_tasks(&self, uid: &Uid) -> Vec<(TaskId, TaskState, Message)> {
        if self.tasks.open.is_empty() {
            return Vec::new();
        }
        let Some(workload) = self.cx.workloads.get(uid) else { return Vec::new() };
        let Some(status) = &workload.status else { return Vec::new() };
        let own_tasks = self.tasks.open.values().filter(|open| open.task.belongs_to(uid));
        own_tasks
            .filter_map(|open| {
                let (state, message) = task_outcome(open, workload, status)?;
                Some((open.task.id, state, message))
            })
            .collect()
    }

    /// Finishes the tasks of a deleted workload. Its removal task succeeds, and any others are
    /// superseded.
    pub(super) fn end_tasks_of_removed(&mut self, uid: &Uid) {
        for id in self.tasks.of(uid) {
            let removal = self.tasks.open.get(&id).is_some_and(|o| o.task.action == "rm");
            let state = if removal { TaskState::Done } else { TaskState::Superseded };
            self.end_task(id, state, String::new());
        }
    }

    pub(super) fn update_tasks(&mut self, uid: &Uid) {
        let finished = self.finished_tasks(uid);
        for (id, state, message) in finished {
            self.end_task(id, state, message);
        }
    }

    pub(super) fn end_task(&mut self, id: TaskId, state: TaskState, message: impl Into<Message>) {
        let (task, dropped) = self.tasks.end(id, state, message.into());
        if let Some(task) = task {
            self.cx.out.emit(Effect::PublishTask(task));
        }
        if let Some(dropped) = dropped {
            self.cx.out.emit(Effect::DropTask(dropped));
        }
    }
}

fn task_outcome(
    open: &OpenTask,
    workload: &Workload,
    status: &WorkloadStatus,
) -> Option<(TaskState, Message)> {
    let done = Some((TaskState::Done, Message::default()));
    match open.task.action {
        "stop" if status.state == State::StoppedOk => done,
        "restart" if workload.record().requests.restart.completed < open.target_count => None,
        "rebuild" if workload.rollout.rebuild_failed >= open.target_count => {
            Some((TaskState::Failed, status.last_error.clone()))
        }
        "rebuild" if workload.record().requests.rebuild.completed < open.target_count => None,
        "start" | "restart" | "rebuild" => match status.state {
            State::RunningOk | State::SucceededOk if open.task.action == "rebuild" => {
                Some((TaskState::Done, workload.rebuild_message(open.target_count).into()))
            }
            State::RunningOk | State::SucceededOk => done,
            State::FailedExecFailed | State::FailedLost | State::FailedUnknown => {
                Some((TaskState::Failed, status.reason.message(None)))
            }
            // An attempt failed after the task was opened, so fail the task. Retries continue in
            // the background.
            _ if workload.restart.failures > open.failures => {
                Some((TaskState::Failed, status.error_message.clone()))
            }
            _ => None,
        },
        _ => None,
    }
}
