//! Derives the images and volumes that a workload uses from its status.

use crate::domain::runtime::anonymous_volume::VolumeOwner;
use crate::domain::runtime::inventory::volume_prefix;
use crate::domain::runtime::{ResourceUser, StoredVolume, UserName};
use crate::domain::status::workload::WorkloadStatus;

/// Returns the images and volumes that a workload needs, for its desired manifest and for any older
/// manifest that it may be rolled back to. `image_id` resolves an image reference to its ID, or to
/// an empty string if the image is missing. Errors from `image_id` are returned to the caller.
pub fn workload_usage<E>(
    status: &WorkloadStatus,
    mut image_id: impl FnMut(&str) -> Result<String, E>,
) -> Result<Vec<ResourceUser>, E> {
    let name = UserName::Workload(status.manifest.key.clone());
    let prefix = volume_prefix(&status.manifest.key.application);
    let mut all_users = Vec::new();
    for manifest in status.rollout.rollback_manifests.iter().chain([&status.manifest]) {
        let volumes = manifest.spec.mounts.iter().filter_map(|mount| mount.volume_name(&prefix));
        let image = image_id(&manifest.spec.image)?;
        all_users.push(ResourceUser { name: name.clone(), image, volumes: volumes.collect() });
    }
    let kept = status.rollout.kept_images.iter().chain(&status.rollout.pinned_image_id).cloned();
    all_users.extend(kept.map(|image| ResourceUser {
        name: name.clone(),
        image,
        volumes: Vec::new(),
    }));
    Ok(all_users)
}

/// Returns the anonymous volumes among `volumes` that a workload needs although none of
/// `containers` may mount them, because its container or its rollback target has to be created
/// first.
pub fn anonymous_volume_usage(
    status: &WorkloadStatus,
    containers: &[ResourceUser],
    volumes: &[StoredVolume],
) -> ResourceUser {
    let key = &status.manifest.key;
    let name = UserName::Workload(key.clone());
    let has_container = containers.iter().any(|container| container.name == name);
    let will_create = !has_container || !status.rollout.kept_images.is_empty();
    let owners = [
        VolumeOwner::new(key, None)
            .with_compose(&status.manifest, &status.container.anonymous_volumes),
        VolumeOwner::new(key, Some(&status.uid)),
    ];
    let needed = owners.iter().filter(|_| will_create).flat_map(|owner| owner.select(volumes));
    let volumes = needed.map(|volume| volume.name.clone()).collect();
    ResourceUser { name, image: String::new(), volumes }
}
