//! Decides from the status of a cluster workload's instance whether its node has finished a start,
//! stop, restart, rebuild or removal.

use std::collections::BTreeSet;

use super::instance::{
    Delivery, Progress, describe_node, describe_state, name_of, quiesced_error, unavailable_error,
};
use super::{DEPENDENTS_HINT, queued_error};
use crate::api::wire::{
    Action, DependencyCondition, DeployStatus, DesiredState, State, Substate, Workload,
};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::scope::Scope;

/// Returns the progress of `action` on an instance. `before` holds the workload's instances from
/// before the request, which tell a new container or error from an old one.
pub(crate) fn check_action(
    cx: &mut Context,
    action: Action,
    before: &[Workload],
    instance: &Workload,
) -> Result<Progress> {
    match (action == Action::Remove, instance.desired_state == DesiredState::Deleted) {
        (false, true) => return Ok(Progress::Unaffected),
        // A deploy cancels a removal that has not finished.
        (true, false) => return Err(overridden_error(instance, action)),
        _ => {}
    }
    match Delivery::of(instance) {
        Delivery::NodeUnavailable => return Err(unavailable_error(instance, action)),
        _ if action == Action::Remove => return check_removal(cx, instance),
        Delivery::Pending => return Ok(Progress::Waiting),
        // A node that rejected an update still carries out actions on the old container.
        Delivery::Refused(_) if !instance.container_id.is_empty() => {}
        Delivery::Refused(_) if action == Action::Stop => return Ok(Progress::Done),
        Delivery::Refused(reason) => return Err(failure(instance, action, &reason)),
        Delivery::Applied if (action == Action::Stop) != is_stop_requested(instance) => {
            return Err(overridden_error(instance, action));
        }
        Delivery::Applied => {}
    }
    check_not_quiesced(instance, action)?;
    if action == Action::Stop {
        return Ok(if instance.state == State::Stopped {
            Progress::Done
        } else {
            Progress::Waiting
        });
    }
    if action == Action::Rebuild {
        return check_rebuild(instance);
    }
    let absent = Workload::default();
    let before = before.iter().find(|before| before.node == instance.node);
    check_start(action, before.unwrap_or(&absent), instance)
}

fn is_stop_requested(instance: &Workload) -> bool {
    instance.desired_state == DesiredState::Stopped
}

/// Returns the error for an action that another request overrode, such as a start after which the
/// instance's desired state is stopped.
fn overridden_error(instance: &Workload, action: Action) -> CliError {
    let conflict = |text| CliError::new(Exit::Conflict, format!("{}: {text}", name_of(instance)));
    match action {
        Action::Restart | Action::Rebuild => {
            conflict(format!("{action} failed: the workload is stopped on the node"))
                .with_hint(format!("run `bargee start --cluster {}` to start it", instance.key()))
        }
        Action::Remove => conflict(format!("{action} was superseded by a later deploy")),
        _ => conflict(format!("{action} was superseded by a later request")),
    }
}

/// Reads the result of a rebuild, which is that of any other update.
fn check_rebuild(instance: &Workload) -> Result<Progress> {
    let result = &instance.result;
    match result.status {
        DeployStatus::Succeeded => Ok(Progress::Done),
        DeployStatus::Failed => Err(failure(instance, Action::Rebuild, &result.message)),
        _ => Ok(Progress::Waiting),
    }
}

/// Decides whether a start or restart has finished, failed or is still in progress, by comparing
/// the instance's status with the one from `before` the request. Call it only after the instance's
/// node has received the request.
fn check_start(action: Action, before: &Workload, instance: &Workload) -> Result<Progress> {
    let is_requested_run = action != Action::Restart || instance.started_at != before.started_at;
    let has_new_error = instance.last_error_at != before.last_error_at;
    match instance.state {
        State::Running | State::Succeeded if is_requested_run => Ok(Progress::Done),
        State::Failed if is_requested_run => {
            Err(failure(instance, action, &describe_state(instance)))
        }
        // As for a local workload, one failed attempt fails the command, and the node retries.
        _ if has_new_error && instance.failure_count > 0 => {
            Err(failure(instance, action, instance.last_error_text()))
        }
        _ => Ok(Progress::Waiting),
    }
}

/// Checks an instance that is being removed. Fails if the removal may wait indefinitely, because
/// reconciliation is paused on its node or a dependent workload keeps running.
fn check_removal(cx: &mut Context, instance: &Workload) -> Result<Progress> {
    check_not_quiesced(instance, Action::Remove)?;
    if instance.substate != Substate::WaitingToStop {
        return Ok(Progress::Waiting);
    }
    let all = Scope::without_node(true).list(cx)?;
    let Some(dependent) = lasting_dependent(&all, instance.key()) else {
        return Ok(Progress::Waiting);
    };
    let reason = format!("{} depends on it", name_of(dependent));
    Err(match Delivery::of(dependent) {
        Delivery::NodeUnavailable => queued_error(
            &name_of(instance),
            Action::Remove,
            &format!("{reason}, and {}", describe_node(dependent)),
        )
        .with_hint(
            "the removal is stored and continues when the node returns; use `bargee rm \
                     --force` to ignore dependents",
        ),
        _ => queued_error(&name_of(instance), Action::Remove, &reason).with_hint(DEPENDENTS_HINT),
    })
}

/// Returns an instance that needs the workload `key` to run, directly or indirectly, and that is
/// not about to stop.
fn lasting_dependent(all: &[Workload], key: String) -> Option<&Workload> {
    let mut seen = BTreeSet::from([key.clone()]);
    let mut queue = vec![key];
    while let Some(key) = queue.pop() {
        for other in all.iter().filter(|other| needs(other, &key)) {
            if other.desired_state == DesiredState::Running
                || Delivery::of(other) == Delivery::NodeUnavailable
            {
                return Some(other);
            }
            if seen.insert(other.key()) {
                queue.push(other.key());
            }
        }
    }
    None
}

fn needs(instance: &Workload, key: &str) -> bool {
    use DependencyCondition::{Healthy, Running};
    use State::{Failed, NotScheduled, Stopped, Succeeded};
    !matches!(instance.state, Stopped | Succeeded | Failed | NotScheduled)
        && instance.dependencies.iter().any(|dependency| {
            dependency.name == key && matches!(dependency.condition, Running | Healthy)
        })
}

fn check_not_quiesced(instance: &Workload, action: Action) -> Result {
    if instance.quiesced { Err(quiesced_error(instance, action)) } else { Ok(()) }
}

fn failure(instance: &Workload, action: Action, cause: &str) -> CliError {
    CliError::failed(format!("{}: {action} failed: {cause}", name_of(instance)))
        .with_hint(format!("run `bargee describe --cluster {}` for details", instance.key()))
}
