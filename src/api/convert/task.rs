//! Converts background tasks to their JSON form.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::backend::StatusReader;
use crate::api::backend::role::Role;
use crate::api::convert::dependencies;
use crate::api::convert::message::visible_text;
use crate::api::convert::workload::paced_progress;
use crate::api::convert::workload::quiesce_message;
use crate::api::wire;
use crate::domain::ids::WorkloadKey;
use crate::domain::record::Desired;
use crate::domain::status::{State, Task, TaskAction, WorkloadStatus};

/// Converts a background task, such as a workload stop or an image pull, to its JSON form.
pub fn task(backend: &dyn StatusReader, task: &Task, role: Role) -> wire::Task {
    let paused = quiesce_message(&backend.status(), backend.now());
    let paused = paused.filter(|_| task.awaits_reconciliation());
    let (blocked_by, unlisted) =
        if paused.is_some() { (Vec::new(), 0) } else { blocking_dependents(backend, task) };
    let blocked_message = paused.or_else(|| {
        (!blocked_by.is_empty())
            .then(|| dependencies::blocked_by_message("removal", &blocked_by, unlisted))
    });
    wire::Task {
        blocked: blocked_message.is_some(),
        blocked_by,
        id: task.id.0,
        action: task.action.into(),
        uid: task.uid.as_ref().map(|uid| uid.as_str().to_owned()).unwrap_or_default(),
        key: task.key.clone(),
        state: task.state.into(),
        message: blocked_message.unwrap_or_else(|| visible_text(&task.message, role)),
        pull_progress: task.progress.map(|pull| paced_progress(pull, task.pace, backend.now())),
        pull_error: task
            .pull_error_reason
            .map(|reason| reason.as_str().to_owned())
            .unwrap_or_default(),
    }
}

/// Returns the dependent workloads that block a removal task. Dependents that are themselves being
/// stopped or removed are left out, because they will be gone soon. Also returns the
/// number of further dependents, which the workload's status omits to bound its size.
fn blocking_dependents(backend: &dyn StatusReader, task: &Task) -> (Vec<String>, usize) {
    let Some(uid) = task
        .uid
        .as_ref()
        .filter(|_| task.action == TaskAction::Remove && task.awaits_reconciliation())
    else {
        return (Vec::new(), 0);
    };
    let workloads = backend.workloads();
    let is_blocked = |status: &&Arc<WorkloadStatus>| {
        status.uid == *uid && status.state == State::StoppingWaitingToStop
    };
    let Some(status) = workloads.iter().find(is_blocked) else { return (Vec::new(), 0) };
    let blockers = &status.waits.blocking_dependents;
    let keys: BTreeSet<&WorkloadKey> = blockers.listed.iter().collect();
    let remaining = workloads
        .iter()
        .filter(|other| other.desired == Desired::Running && keys.contains(&other.manifest.key));
    (remaining.map(|other| other.manifest.key.to_string()).collect(), blockers.unlisted_staying)
}
