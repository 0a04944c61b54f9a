//! Performs the I/O of image garbage collection: removes one unused image at a time on a
//! short-lived thread.

use crate::agent::AgentContext;
use crate::agent::inventory::{list_resource_users, remove};
use crate::agent::panic::catch_panic;
use crate::domain::ids::ImageId;
use crate::domain::protocol::{Event, ImageGcStep};
use crate::domain::record::managed_images::prunable;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::store::Requester;

/// Starts removing the first unused image among `candidates`, without blocking.
pub fn start_step(context: &AgentContext, candidates: Vec<String>) {
    const CALL: &str = "remove an unused image";
    let started = context.spawn("image-gc", move |context| {
        let step = catch_panic(CALL, || remove_first_unused(&context, &candidates));
        context.send(Event::ImageGcStepDone(step.unwrap_or_else(ImageGcStep::ListFailed)));
    });
    if let Err(error) = started {
        let error = EngineError::new(EngineErrorKind::Transient, CALL, "", error.to_string());
        context.try_send(Event::ImageGcStepDone(ImageGcStep::ListFailed(error)));
    }
}

fn remove_first_unused(context: &AgentContext, candidates: &[String]) -> EngineResult<ImageGcStep> {
    let engine = context.engine.get()?;
    let list_unused = || -> EngineResult<_> {
        Ok(prunable(engine.images()?, candidates, &list_resource_users(context)?))
    };
    let unused = list_unused().or_else(|error| {
        if error.kind.is_result_unknown() {
            return Err(error);
        }
        // Podman needs disk space even to list images.
        context.removal_reserve.make_room(Requester::Agent);
        list_unused()
    })?;
    let Some(image) = unused.first() else { return Ok(ImageGcStep::NothingUnused) };
    if let Err(error) = remove(context, image, Requester::Agent) {
        return Ok(ImageGcStep::RemovalFailed(ImageId::new(&*image.id), error));
    }
    Ok(ImageGcStep::Removed)
}
