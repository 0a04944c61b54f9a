//! Looks up the facts that can make a container outdated although a deploy leaves its manifest as
//! it is.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::agent::AgentContext;
use crate::agent::images::trust;
use crate::api::backend::Commands;
use crate::domain::protocol::{Found, ImageChoice};
use crate::domain::spec::{StringMap, WorkloadManifest};
use crate::domain::status::WorkloadStatus;
use crate::limits;
use crate::os::thread;
use crossbeam_channel::{RecvTimeoutError, bounded};

/// Returns the facts that concern `manifests`.
pub fn find(
    context: &AgentContext,
    backend: &dyn Commands,
    manifests: &[Arc<WorkloadManifest>],
) -> Found {
    let keys: BTreeSet<_> = manifests.iter().map(|manifest| &manifest.key).collect();
    let workloads = context.status_cache.workloads();
    let applied = workloads.iter().filter(|status| keys.contains(&status.manifest.key));
    let labels = |status: &Arc<WorkloadStatus>| {
        Some((status.uid.clone(), outdated_labels(backend, status)?))
    };
    Found {
        image_ids: image_ids(context, manifests),
        outdated_labels: applied.filter_map(labels).collect(),
        ..Found::default()
    }
}

/// Returns the image ID of each reference in `manifests` that is on the device and trusted. Gives
/// up early if the engine does not respond, because a deploy must not depend on the engine.
fn image_ids(
    context: &AgentContext,
    manifests: &[Arc<WorkloadManifest>],
) -> BTreeMap<String, String> {
    let mut ids = BTreeMap::new();
    let images: BTreeSet<_> = manifests.iter().map(|it| it.spec.image.clone()).collect();
    if images.is_empty() || !context.status_cache.status().engine_up {
        return ids;
    }
    let (context, (sender, receiver)) = (context.clone(), bounded(1));
    let look_up = move || {
        images.into_iter().try_for_each(|image| {
            let id = context.engine.get().and_then(|it| trust::trusted_id(&context, it, &image));
            sender.send((image, id)).ok()
        })
    };
    if let Err(error) = thread::spawn("image-ids", look_up) {
        log::warn!("failed to look for new images: {error}");
    }
    loop {
        match receiver.recv_timeout(Duration::from_millis(limits::DEPLOY_IMAGE_LOOKUP_MS)) {
            Ok((image, Ok(id))) => ids.extend(id.map(|id| (image, id))),
            Ok((_, Err(error))) => log::warn!("failed to look for a new image: {error}"),
            Err(RecvTimeoutError::Timeout) => {
                log::warn!("failed to look for new images: the engine did not respond");
                return ids;
            }
            Err(RecvTimeoutError::Disconnected) => return ids,
        }
    }
}

/// Moves the tag back after a rollback, or the next deploy would undo that. A rollback that keeps a
/// container pulls nothing. An image that is gone gets the tag when it is pulled again.
pub fn restore_tags(context: &AgentContext, choice: &ImageChoice, found: &Found) {
    let ImageChoice::Earlier(earlier) = choice else { return };
    let Some(id) = &earlier.id else { return };
    for (image, _) in found.image_ids.iter().filter(|(_, tagged)| *tagged != id) {
        if let Err(error) = context.engine.get().and_then(|engine| engine.restore_tag(id, image)) {
            log::info!("failed to move the tag {image} back to {id}: {error}");
        }
    }
}

/// Returns the labels that the workload's container was created with, if a later generation has
/// changed them and kept the container.
fn outdated_labels(backend: &dyn Commands, status: &WorkloadStatus) -> Option<StringMap> {
    let created_for = status.container.generation;
    let was_kept = (1..status.generation).contains(&created_for)
        && status.observed_generation == status.generation;
    let history = was_kept.then(|| backend.history(&status.uid).ok())??;
    let old = history.into_iter().find(|entry| entry.generation == created_for)?.manifest;
    (old.labels != status.manifest.labels).then(|| old.labels.clone())
}
