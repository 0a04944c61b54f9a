//! Converts the status of models and knowledge bases to its JSON form.

use std::sync::Arc;

use super::workload::progress;
use crate::api::backend::StatusReader;
use crate::api::wire;
use crate::domain::ids::Source;
use crate::domain::spec::CatalogItem;
use crate::domain::status::{ItemErrorReason, ItemState, ItemStatus, WorkloadStatus};
use crate::domain::time::Now;

/// Converts the statuses of models and knowledge bases to their JSON form.
pub fn items<'a>(
    backend: &dyn StatusReader,
    statuses: impl Iterator<Item = &'a ItemStatus>,
) -> Vec<wire::CatalogItem> {
    let (workloads, now) = (backend.workloads(), backend.now());
    statuses.map(|status| item(status, &workloads, now)).collect()
}

/// Returns the API's name for the download state of a model or knowledge base, without details.
pub fn state(state: &ItemState) -> wire::ItemState {
    match state {
        ItemState::Pending => wire::ItemState::Pending,
        ItemState::Pulling(_) => wire::ItemState::Pulling,
        ItemState::Ready => wire::ItemState::Ready,
        ItemState::Failed { .. } => wire::ItemState::Failed,
    }
}

fn item(status: &ItemStatus, workloads: &[Arc<WorkloadStatus>], now: Now) -> wire::CatalogItem {
    let CatalogItem { key, spec, source, .. } = &status.item;
    let users = workloads.iter().filter(|workload| is_mounted_by(&status.item, workload));
    let mut item = wire::CatalogItem {
        kind: key.kind.as_str().to_owned(),
        name: key.name.to_string(),
        source: source.as_str().to_owned(),
        registry: spec.registry.to_string(),
        repo: spec.repo.clone(),
        revision: spec.revision.clone().unwrap_or_default(),
        files: spec.files.clone(),
        format: spec.format.clone().unwrap_or_default(),
        state: state(&status.state),
        refreshing: status.is_refreshing,
        used_by: users.map(|workload| workload.manifest.key.to_string()).collect(),
        ..wire::CatalogItem::default()
    };
    match &status.state {
        ItemState::Pending | ItemState::Ready => {}
        ItemState::Pulling(pull) => item.pull_progress = Some(progress(*pull, 0, 0)),
        ItemState::Failed { error, retry_at } => {
            item.reason = reason(error.reason).to_owned();
            item.needs_fix = error.reason.needs_fix();
            item.message.clone_from(&error.message);
            item.next_attempt_at =
                retry_at.map_or(0, |at| now.wall_ms.saturating_add(at.since(now.instant).0));
        }
    }
    if let Some(content) = &status.content {
        item.digest = content.digest.to_string();
        item.resolved_revision.clone_from(&content.resolved_revision);
        item.revision_floating = content.is_floating;
        item.size = Some(content.total_bytes);
    }
    item
}

/// Returns true if the workload mounts the model or knowledge base `item`. A matching name is not
/// enough: either both or neither of them must come from the ioFog Controller.
fn is_mounted_by(item: &CatalogItem, workload: &WorkloadStatus) -> bool {
    let mount = workload.manifest.spec.catalog.get(&item.key.kind);
    mount.is_some_and(|mount| mount.items.contains(&item.key.name))
        && (item.source == Source::Managed) == (workload.source == Source::Managed)
}

fn reason(reason: ItemErrorReason) -> &'static str {
    match reason {
        ItemErrorReason::Pull(reason) => reason.as_str(),
        ItemErrorReason::DigestMismatch => "digestMismatch",
        ItemErrorReason::UnsafePath => "unsafePath",
        ItemErrorReason::InvalidContent => "invalidContent",
        ItemErrorReason::UnknownRegistry => "unknownRegistry",
        ItemErrorReason::NotCompiledIn | ItemErrorReason::Other => "other",
    }
}
