//! The coordinator's requests to registries, with which it resolves image tags.

use std::time::Duration;

use crate::agent::AgentContext;
use crate::domain::cluster::image::PinnedImage;
use crate::domain::coordinator::tags::TagLookup;
use crate::domain::spec::Image;
use crate::domain::spec::image_ref::version_of;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::registry::{self, Platform, Repository};

/// Returns the image that a tag names. Without a Registry of the cluster, it uses this agent's own
/// credentials.
pub fn resolve(context: &AgentContext, lookup: &TagLookup) -> Result<PinnedImage, String> {
    let (image, mounts) = (lookup.image.as_str(), context.writable_mounts());
    let registry = match lookup.registry.clone() {
        Some(registry) => context.credentials.complete(registry, image, &mounts),
        None => context.credentials.registry_for(&Image::new(image), &mounts),
    };
    let registry = registry.map_err(|error| error.message)?;
    let timeout = Duration::from_millis(limits::CLUSTER_TAG_REQUEST_MS);
    // A meter of its own, so that the lookup does not wait behind this device's downloads.
    let repository = Repository::open(&registry, image, Default::default(), &Cancel::default());
    let found = repository.and_then(|it| look_up(&mut it.with_timeout(timeout), lookup));
    found.map_err(|error| error.to_string())
}

fn look_up(repository: &mut Repository, lookup: &TagLookup) -> registry::Result<PinnedImage> {
    let digest = repository.head(version_of(&lookup.image))?;
    let mut created_ms = None;
    if lookup.needs_age && !lookup.known.contains(&digest) {
        // The index need not have this device's platform, so its first image stands for all.
        let entries = repository.manifest(digest.as_str())?.manifests.into_iter();
        let first = entries.filter_map(|entry| entry.platform).find(|it| !it.is_attestation());
        let platform = first.unwrap_or_else(Platform::native);
        created_ms = repository.resolve(digest.as_str(), &platform)?.created_ms;
    }
    Ok(PinnedImage { digest, created_ms })
}
