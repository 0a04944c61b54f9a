//! Performs the I/O of `update.poll`: looks up one tag in its registry on a short-lived thread.

use std::sync::Arc;
use std::time::Duration;

use super::origins;
use crate::agent::AgentContext;
use crate::agent::panic::catch_panic;
use crate::domain::protocol::{Event, PollRequest, PolledImage};
use crate::domain::runtime::EngineResult;
use crate::domain::spec::image_ref::version_of;
use crate::engine::Engine;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::registry::{self, Platform};

/// Starts polling a tag, without blocking.
pub fn start(context: &AgentContext, request: PollRequest) {
    let started = context.spawn("image-poll", move |context| {
        let result = catch_panic("poll a tag", || poll(&context, &request));
        context.send(Event::TagPolled(result.map_err(|error| error.message)));
    });
    if let Err(error) = started {
        context.try_send(Event::TagPolled(Err(error.to_string())));
    }
}

/// Returns the image that the tag names, or `None` after one HEAD request if it has not moved.
fn poll(context: &AgentContext, request: &PollRequest) -> EngineResult<Option<PolledImage>> {
    let (name, cancel) = (&*request.image.name, Arc::<Cancel>::default());
    let failed = |error: registry::Error| error.into_engine_error(name);
    let timeout = Duration::from_millis(limits::POLL_TIMEOUT_MS);
    let mut repository = context.open_repository(&request.image, &cancel)?.with_timeout(timeout);
    let digest = repository.head(version_of(name)).map_err(failed)?;
    if request.known.as_ref() == Some(&digest) {
        return Ok(None);
    }
    let platform = request.image.platform.as_deref().and_then(Platform::parse);
    let platform = platform.unwrap_or_else(Platform::native);
    let resolved = repository.resolve(digest.as_str(), &platform).map_err(failed)?;
    let engine = context.engine.get()?;
    let running_created_ms = match &request.running_id {
        Some(id) => created_ms(context, engine, id)?,
        None => None,
    };
    Ok(Some(PolledImage {
        digest,
        created_ms: resolved.created_ms,
        image_id: origins::with_config(context, engine, &resolved.config_digest)?,
        tagged_id: engine.image_id(name)?,
        running_created_ms,
    }))
}

/// Returns when the image `id` was built, if that is known.
fn created_ms(context: &AgentContext, engine: &Engine, id: &str) -> EngineResult<Option<i64>> {
    if let Some(origin) = context.origins.of_image(id).first() {
        return Ok(origin.created_ms);
    }
    let image = engine.images()?.into_iter().find(|image| image.id == id);
    Ok(image.and_then(|image| image.created_ms.try_into().ok()))
}
