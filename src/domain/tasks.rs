//! Tracks tasks: accepted requests, such as start, stop or pull, that complete in the background.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::sync::Arc;

use crate::domain::ids::{TaskId, Uid};
use crate::domain::message::Message;
use crate::domain::protocol::{Effect, Rejection};
use crate::domain::runtime::PullErrorReason;
use crate::domain::state::Cx;
use crate::domain::status::{
    PullPace, PullProgress, State, StatusReason, Task, TaskAction, TaskState, WorkloadStatus,
};
use crate::domain::workload::Workload;
use crate::limits;

/// The task queue: all open tasks, and the IDs of recently finished ones.
#[derive(Debug, Default)]
pub(crate) struct Tasks {
    last_id: u64,
    open: BTreeMap<TaskId, OpenTask>,
    finished: VecDeque<TaskId>,
}

/// A task that has not finished yet.
#[derive(Debug)]
struct OpenTask {
    task: Task,
    /// The workload's failure count when the task was opened. A higher count later fails the task.
    failures: u64,
    /// For a restart task, the number of completed restarts that the workload must reach before the
    /// task is done.
    target_count: u64,
    /// The task's message on success, if there is no more specific one.
    done_message: String,
}

impl Tasks {
    /// Returns the number of tasks that have not finished.
    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Returns the workload's open tasks.
    pub fn of(&self, uid: &Uid) -> Vec<TaskId> {
        self.open.iter().filter(|(_, open)| open.task.belongs_to(uid)).map(|(id, _)| *id).collect()
    }

    /// Rejects the request if the task queue is full.
    pub fn check_limit(&self) -> Result<(), Rejection> {
        if self.open_count() < limits::TASK_QUEUE {
            return Ok(());
        }
        let text = format!("{} tasks are already in progress; retry later", limits::TASK_QUEUE);
        Err(Rejection::Busy(text))
    }

    /// Opens a task for an action on a workload. Unless the action is a kill, it supersedes the
    /// workload's earlier tasks. `on_done` is the task's message on success if there is no more
    /// specific one.
    pub fn open_for_action(
        &mut self,
        cx: &mut Cx,
        action: TaskAction,
        uid: &Uid,
        on_done: &str,
    ) -> TaskId {
        if action != TaskAction::Kill {
            self.supersede(cx, uid, action);
        }
        let key = cx.workloads.get(uid).map(|workload| workload.key().to_string());
        let id = self.open(cx, action, Some(uid), &key.unwrap_or_default());
        let Some(open) = self.open.get_mut(&id) else { return id };
        on_done.clone_into(&mut open.done_message);
        if let Some(workload) = cx.workloads.get(uid) {
            open.failures = workload.restart_state().failures;
            open.target_count = workload.record().requests.restart.requested;
        } else {
            // The workload was removed while the request was being committed, so nothing else would
            // finish the task.
            self.end_all_of_removed(cx, uid);
        }
        id
    }

    /// Opens a background task and returns its ID. `key` names its subject: the workload with ID
    /// `uid`, or the image to pull.
    pub fn open(
        &mut self,
        cx: &mut Cx,
        action: TaskAction,
        uid: Option<&Uid>,
        key: &str,
    ) -> TaskId {
        self.last_id += 1;
        let (id, uid, key) = (TaskId(self.last_id), uid.cloned(), key.to_owned());
        let (state, message) = (TaskState::Pending, Message::default());
        let task = Task {
            id,
            action,
            uid,
            key,
            state,
            message,
            progress: None,
            pace: None,
            pull_error_reason: None,
        };
        cx.out.emit(Effect::PublishTask(Arc::new(task.clone())));
        let open = OpenTask { task, failures: 0, target_count: 0, done_message: String::new() };
        self.open.insert(id, open);
        id
    }

    /// Publishes the progress of a pull task.
    pub fn publish_pull_progress(
        &mut self,
        cx: &mut Cx,
        id: TaskId,
        progress: PullProgress,
        pace: Option<PullPace>,
    ) {
        let Some(open) = self.open.get_mut(&id) else { return };
        (open.task.state, open.task.progress) = (TaskState::Running, Some(progress));
        open.task.pace = pace;
        cx.out.emit(Effect::PublishTask(Arc::new(open.task.clone())));
    }

    /// Fails a pull task with the pull's error.
    pub fn fail_pull(
        &mut self,
        cx: &mut Cx,
        id: TaskId,
        reason: Option<PullErrorReason>,
        message: String,
    ) {
        if let Some(open) = self.open.get_mut(&id) {
            open.task.pull_error_reason = reason;
        }
        self.end(cx, id, TaskState::Failed, message);
    }

    /// Finishes the workload's open tasks as superseded by a later request, and discards any signal
    /// that has not been sent.
    pub fn supersede(&mut self, cx: &mut Cx, uid: &Uid, superseded_by: impl Display) {
        cx.update(uid, |workload, _| drop(workload.take_user_signal()));
        for earlier in self.of(uid) {
            self.end(cx, earlier, TaskState::Superseded, format!("a later {superseded_by}"));
        }
    }

    /// Marks the workload's pending tasks as running, because an engine operation was sent for it.
    pub fn start(&mut self, cx: &mut Cx, uid: &Uid) {
        if cx.env.suspended {
            // While reconciliation is suspended, the only engine operation sent is a container
            // inspect, which does not advance any task.
            return;
        }
        for open in self.open.values_mut() {
            if open.task.belongs_to(uid) && open.task.state == TaskState::Pending {
                open.task.state = TaskState::Running;
                cx.out.emit(Effect::PublishTask(Arc::new(open.task.clone())));
            }
        }
    }

    /// Finishes the tasks of a deleted workload. Its removal task succeeds, and any others are
    /// superseded.
    pub fn end_all_of_removed(&mut self, cx: &mut Cx, uid: &Uid) {
        for id in self.of(uid) {
            let removal =
                self.open.get(&id).is_some_and(|open| open.task.action == TaskAction::Remove);
            let state = if removal { TaskState::Done } else { TaskState::Superseded };
            self.end(cx, id, state, String::new());
        }
    }

    /// Discards the user-requested signals that have not been sent yet, and fails their tasks with
    /// `reason`.
    pub fn drop_signals(&mut self, cx: &mut Cx, reason: &str) {
        let taken = cx.workloads.iter_mut().filter_map(|workload| workload.take_user_signal());
        let tasks: Vec<TaskId> = taken.map(|signal| signal.task).collect();
        for task in tasks {
            self.end(cx, task, TaskState::Failed, format!("the signal was not sent: {reason}"));
        }
    }

    /// Finishes each open task of the workload that has succeeded or failed according to the
    /// workload's published status.
    pub fn end_completed(&mut self, cx: &mut Cx, uid: &Uid) {
        for id in self.of(uid) {
            let Some(workload) = cx.workloads.get(uid) else { return };
            let open = self.open.get(&id).zip(workload.status());
            let outcome = open.and_then(|(open, status)| task_outcome(open, workload, status));
            if let Some((state, message)) = outcome {
                self.end(cx, id, state, message);
            }
        }
    }

    /// Finishes a task, and evicts the oldest finished task if the history is full.
    pub fn end(&mut self, cx: &mut Cx, id: TaskId, state: TaskState, message: impl Into<Message>) {
        let Some(open) = self.open.remove(&id) else { return };
        let mut message = message.into();
        if state == TaskState::Done && message.is_empty() {
            message = open.done_message.into();
        }
        cx.out.emit(Effect::PublishTask(Arc::new(Task { state, message, ..open.task })));
        self.finished.push_back(id);
        if self.finished.len() > limits::TASKS_KEPT
            && let Some(oldest) = self.finished.pop_front()
        {
            cx.out.emit(Effect::DropTask(oldest));
        }
    }
}

fn task_outcome(
    open: &OpenTask,
    workload: &Workload,
    status: &WorkloadStatus,
) -> Option<(TaskState, Message)> {
    let done = Some((TaskState::Done, Message::default()));
    let requests = &workload.record().requests;
    let is_outdated = workload.record().current.is_some() && !workload.current_has_desired_spec();
    match open.task.action {
        TaskAction::Stop if status.state == State::StoppedOk => done,
        TaskAction::Restart if requests.restart.completed < open.target_count => None,
        TaskAction::Rebuild if workload.update_in_backoff() || workload.kept_update().is_some() => {
            workload.failed_update().map(|failed| (TaskState::Failed, failed.reason.clone()))
        }
        TaskAction::Rebuild if is_outdated || workload.is_verifying_rollout() => None,
        TaskAction::Rebuild if matches!(status.reason, StatusReason::Scheduled { .. }) => done,
        TaskAction::Start | TaskAction::Restart | TaskAction::Rebuild => match status.state {
            State::RunningOk | State::SucceededOk if open.task.action == TaskAction::Rebuild => {
                let note = workload.pull_fallback_error().map(|error| {
                    format!("rebuilt from the local image because the pull failed: {error}")
                });
                Some((TaskState::Done, note.unwrap_or_default().into()))
            }
            // The state describes an earlier run, because the requested run was a failed update.
            State::SucceededOk
                if workload.update_in_backoff()
                    && workload.restart_state().failures > open.failures =>
            {
                Some((TaskState::Failed, status.reason.message(None)))
            }
            State::RunningOk | State::SucceededOk => done,
            State::FailedExecFailed | State::FailedLost | State::FailedUnknown => {
                Some((TaskState::Failed, status.reason.message(None)))
            }
            // An attempt to start the workload failed after the task was opened, so fail the task.
            // Retries continue in the background.
            _ if workload.restart_state().failures > open.failures => {
                Some((TaskState::Failed, status.failures.message.clone()))
            }
            _ => None,
        },
        _ => None,
    }
}
