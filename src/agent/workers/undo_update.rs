//! Undoes the changes that a failed update made to the engine.

use crate::agent::AgentContext;
use crate::domain::protocol::{MovedTag, UpdateLeftovers};
use crate::domain::runtime::EngineResult;
use crate::domain::spec::image_ref;

/// Moves the tag back to the old image, and removes the networks that nothing uses.
pub fn run(context: &AgentContext, leftovers: &UpdateLeftovers) -> EngineResult<()> {
    let restored = leftovers.tag.as_ref().map_or(Ok(()), |tag| restore_tag(context, tag));
    if leftovers.has_networks {
        context.engine.get()?.prune_networks(&context.store)?;
    }
    restored
}

fn restore_tag(context: &AgentContext, tag: &MovedTag) -> EngineResult<()> {
    let (engine, cache) = (context.engine.get()?, &context.status_cache);
    let is_shared = cache.workloads().iter().any(|other| {
        other.uid != tag.workload && image_ref::is_same(&other.manifest.spec.image, &tag.image)
    });
    let may_move = !is_shared
        && cache.status().managed_images.contains(&tag.to)
        && engine.image_id(&tag.image)?.as_ref() == Some(&tag.to);
    if may_move { engine.restore_tag(&tag.from, &tag.image) } else { Ok(()) }
}
