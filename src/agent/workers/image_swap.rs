//! Removes an image to make room for another one, for the update strategy `remove-first`.

use crate::agent::AgentContext;
use crate::agent::images::origins;
use crate::agent::inventory::{list_resource_users, remove};
use crate::domain::protocol::ImageSwap;
use crate::domain::runtime::inventory::users_of_image;
use crate::domain::runtime::{EngineResult, StoredImage, UserName};
use crate::domain::spec::image_ref::{host_of, path_of};
use crate::store::Requester;

/// Returns the image that a `remove-first` update or its rollback would remove to make room for the
/// next one, and that image's reference by digest. Returns `None` if the image must be kept.
pub fn find_removable(
    context: &AgentContext,
    swap: &ImageSwap,
) -> EngineResult<Option<(StoredImage, String)>> {
    let engine = context.engine.get()?;
    if origins::image_id(context, engine, &swap.needed)?.is_some() {
        return Ok(None);
    }
    let Some(id) = origins::image_id(context, engine, &swap.unneeded)? else { return Ok(None) };
    let users = users_of_image(&id, &list_resource_users(context)?);
    // The pull that has probed the new image may still be ending. Any pull can do without a base.
    let mut users = users.iter().filter(|user| !matches!(user, UserName::Pull(_)));
    if users.any(|user| *user != UserName::Workload(swap.workload.clone())) {
        return Ok(None);
    }
    let repository = |image: &str| (host_of(image).to_owned(), path_of(image));
    let mut digests = origins::repo_digests(context, engine, &id)?.into_iter();
    let digest = digests.find(|digest| repository(digest) == repository(&swap.repository));
    let image = engine.images()?.into_iter().find(|image| image.id == id);
    Ok(image.filter(|image| !image.has_several_tags()).zip(digest))
}

/// Removes the image that a `remove-first` update or its rollback replaces, unless the image must
/// be kept.
pub fn evict(context: &AgentContext, swap: &ImageSwap) -> EngineResult<()> {
    find_removable(context, swap)?
        .map_or(Ok(()), |(image, _)| remove(context, &image, Requester::Agent))
}
