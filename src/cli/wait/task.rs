//! Waits for background tasks: workload actions such as `stop`, and image pulls.

use super::instance::describe_state;
use super::{Blocker, DEPENDENTS_HINT, back_off, queued_error};
use crate::api::wire::{Action, PullProgress, Task, TaskState, Workload};
use crate::cli::client::{ApiError, workload_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::output::progress::{Row, TransferProgress};
use crate::domain::time::Millis;
use crate::limits;

/// Waits until the agent's background task for the workload `name`, such as a stop, has succeeded.
/// Returns early if the task is blocked, because that can last indefinitely. The timeout counts
/// from `accepted_ms`.
pub(crate) fn wait_for_action(
    cx: &mut Context,
    name: &str,
    id: u64,
    accepted_ms: u64,
) -> Result<Task> {
    let mut delay_ms = limits::TASK_POLL_FIRST_MS;
    let mut engine_checks = 0;
    loop {
        let task: Task = cx.get(&format!("/v1/tasks/{id}")).map_err(|error| match error {
            ApiError::Rejected(404, detail) => {
                CliError::failed(format!("{name}: the result is unknown: {}", detail.message))
                    .with_hint("run `bargee ps` to see the current state")
            }
            error => error.into(),
        })?;
        if task.state == TaskState::Done {
            return Ok(task);
        }
        check_can_succeed(&task)?;
        let elapsed_ms = cx.io.clock.now_ms() - accepted_ms;
        if elapsed_ms >= limits::TASK_WAIT_MS {
            return Err(timeout_error(&task));
        }
        if elapsed_ms >= (engine_checks + 1) * limits::TASK_NOTICE_MS {
            check_engine(cx, &task)?;
            if engine_checks == 0 {
                print_current_state(cx, &task);
            }
            engine_checks += 1;
        }
        back_off(cx, &mut delay_ms);
    }
}

/// Waits without a timeout until the image, model or knowledge base `key` has been pulled, and
/// shows the progress. `command` is the subcommand with which the user can repeat the pull.
pub(crate) fn wait_for_pull(cx: &mut Context, key: &str, id: u64, command: &str) -> Result<Task> {
    let task = wait_for_end_of_pull(cx, key, id, command)?;
    if task.state == TaskState::Done {
        return Ok(task);
    }
    let reason = if task.pull_error.is_empty() { "failed" } else { &task.pull_error };
    Err(CliError::failed(format!("{reason}: {}", task.message)))
}

/// Waits like [`wait_for_pull`], but also returns the task of a pull that has failed.
pub(crate) fn wait_for_end_of_pull(
    cx: &mut Context,
    key: &str,
    id: u64,
    command: &str,
) -> Result<Task> {
    let mut delay_ms = limits::TASK_POLL_FIRST_MS;
    let mut progress = TransferProgress::new(cx.io);
    loop {
        let task = match cx.get::<Task>(&format!("/v1/tasks/{id}")) {
            // A restarted agent reuses task IDs, so check that the task is still this pull.
            Ok(task) if task.action == Action::Pull && task.key == key => task,
            Ok(_) | Err(ApiError::Rejected(404, _)) => {
                let message = format!("{key}: the pull was interrupted by an agent restart");
                return Err(CliError::failed(message)
                    .with_hint(format!("run `bargee {command}` to try again")));
            }
            Err(error) => return Err(error.into()),
        };
        match task.state {
            TaskState::Pending | TaskState::Running if task.blocked => {
                return Err(quiesced_error(&task));
            }
            TaskState::Pending | TaskState::Running => {}
            _ => return Ok(task),
        }
        let state = task.pull_progress.map_or_else(|| "queued".to_owned(), PullProgress::describe);
        // A narrow terminal cuts off the end of the line.
        let is_live = cx.io.stderr_is_terminal;
        let text = if is_live { format!("{state}; {key}") } else { format!("{key}: {state}") };
        let row = Row { text, bar: task.pull_progress.map(Into::into) };
        progress.update(row, cx.io.stderr);
        back_off(cx, &mut delay_ms);
    }
}

fn check_can_succeed(task: &Task) -> Result {
    let Task { key, action, message, .. } = task;
    match task.state {
        TaskState::Failed => Err(CliError::failed(format!("{key}: {action} failed: {message}"))
            .with_hint(format!("run `bargee describe {key}` for details"))),
        TaskState::Superseded => {
            let cause = if message.is_empty() { "the workload's removal" } else { message };
            Err(CliError::new(Exit::Conflict, format!("{key}: {action} was superseded by {cause}")))
        }
        _ if !task.blocked_by.is_empty() => {
            Err(queued_error(key, action, message).with_hint(DEPENDENTS_HINT))
        }
        _ if task.blocked => Err(quiesced_error(task)),
        _ => Ok(()),
    }
}

fn check_engine(cx: &mut Context, task: &Task) -> Result {
    match cx.status() {
        Ok(status) if status.engine.is_unreachable() => {
            let blocker = Blocker::EngineUnreachable;
            let reason = format!("{}: {}", blocker.reason(), status.engine.error);
            Err(queued_error(&task.key, task.action, &reason).with_hint(blocker.hint()))
        }
        _ => Ok(()),
    }
}

fn print_current_state(cx: &mut Context, task: &Task) {
    if let Ok(workload) = cx.get::<Workload>(&workload_path(&task.uid)) {
        let state = describe_state(&workload);
        cx.io.note(&format!("{}: {} in progress: {state}", task.key, task.action));
    }
}

fn quiesced_error(task: &Task) -> CliError {
    queued_error(&task.key, task.action, &task.message).with_hint(Blocker::Quiesced.hint())
}

fn timeout_error(task: &Task) -> CliError {
    let Task { key, action, .. } = task;
    let timeout = Millis(limits::TASK_WAIT_MS);
    CliError::failed(format!("{key}: timed out after {timeout} waiting for {action}"))
        .with_hint(format!("the agent keeps trying; run `bargee describe {key}` to see its state"))
}
