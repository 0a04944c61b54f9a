//! Handlers that show and control the rollouts of cluster workloads.

use super::deploy::execute;
use super::select::find_workload;
use crate::api::backend::role::Role;
use crate::api::convert::cluster::rollout::{application, history, rollout_with_instances};
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::domain::coordinator::admission::{ClusterRequest, RolloutAction, RolloutTarget};
use crate::domain::coordinator::rollout::{self, HistoryEntry, Outcome};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{DnsLabel, WorkloadKey};

fn find_key(view: &ClusterView, name: &str) -> ApiResult<WorkloadKey> {
    Ok(find_workload(view, name)?.manifest.key.clone())
}

pub fn show(coordinator: &Coordinator, name: &str, count: usize, role: Role) -> ApiResult<Reply> {
    let rollout = coordinator.read(|view| {
        find_key(view, name).map(|key| rollout_with_instances(view, &key, role, count))
    })??;
    Ok(Reply::ok(&rollout))
}

pub fn show_history(coordinator: &Coordinator, name: &str, role: Role) -> ApiResult<Reply> {
    let entries =
        coordinator.read(|view| find_key(view, name).map(|key| history(view, &key, role)));
    Ok(Reply::list(entries??))
}

pub fn show_application(
    coordinator: &Coordinator,
    name: &DnsLabel,
    role: Role,
) -> ApiResult<Reply> {
    let release = coordinator.read(|view| application(view, name, role))?;
    let not_found = || ApiError::not_found(format!("application '{name}' not found"));
    Ok(Reply::ok(&release.ok_or_else(not_found)?))
}

/// Pauses, resumes or undoes the release of the workload `name`.
pub fn control(coordinator: &Coordinator, name: &str, action: RolloutAction) -> ApiResult<Reply> {
    let key = coordinator.read(|view| find_key(view, name))??;
    act(coordinator, key.into(), action)
}

/// Pauses, resumes or undoes the releases of `target`.
pub fn act(
    coordinator: &Coordinator,
    target: RolloutTarget,
    action: RolloutAction,
) -> ApiResult<Reply> {
    let request = ClusterRequest::Rollout(target.clone(), action);
    let RolloutAction::Undo { to, .. } = action else {
        return Ok(Reply::ok(&wire::MessageResponse::new(coordinator.execute(request)?.message)));
    };
    let mut applied = execute(coordinator, request)?;
    for item in applied.items.iter_mut().filter(|item| item.change != wire::Change::Removed) {
        let Ok(key) = WorkloadKey::parse(&item.key) else { continue };
        let restored = || coordinator.read(|view| restored(view, &key, item.generation)).ok()?;
        item.restored_generation =
            to.filter(|_| target == RolloutTarget::from(key.clone())).or_else(restored);
    }
    Ok(Reply::ok(&applied))
}

/// Returns the last completed generation before `generation` that has the same manifest, image
/// and placement.
fn restored(view: &ClusterView, key: &WorkloadKey, generation: u64) -> Option<u64> {
    let history = rollout::history(view, key)?;
    let (own, earlier) = history.split_last().filter(|(own, _)| own.generation == generation)?;
    let mut completed = earlier.iter().filter(|entry| entry.outcome == Outcome::Complete);
    let digest = |entry: &HistoryEntry| entry.pinned.clone().map(|pinned| pinned.digest);
    let stored = &view.workloads().get(key)?.stored;
    let same = completed.rfind(|it| {
        it.manifest == own.manifest
            && digest(it) == digest(own)
            && stored.placement_at(it.generation) == stored.placement.as_ref()
    });
    Some(same?.generation)
}
