//! Runs image pulls on dedicated threads, so that a slow network cannot occupy the workers and
//! delay a container stop.

use std::sync::Arc;

use super::operation::catch_panic;
use crate::agent::AgentContext;
use crate::agent::credentials::registry_auth;
use crate::domain::ids::{ImageId, PullId};
use crate::domain::protocol::Event;
use crate::domain::runtime::EngineResult;
use crate::domain::spec::Image;
use crate::domain::status::PullProgress;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::os::clock;

/// An image pull for a puller thread to run.
#[derive(Debug)]
pub struct PullJob {
    pub pull: PullId,
    pub image: Image,
    /// Cancels the image pull.
    pub cancel: Arc<Cancel>,
}

/// Runs one image pull on a puller thread and returns its result as an event for the reconciler.
pub fn run(context: &AgentContext, job: PullJob) -> Event {
    Event::PullDone(job.pull, catch_panic("pull an image", || pull_image(context, &job)))
}

fn pull_image(context: &AgentContext, job: &PullJob) -> EngineResult<()> {
    let mut last_report_ms = 0;
    let mut report_progress = |progress: PullProgress| {
        let now = clock::boot_ms();
        if now.saturating_sub(last_report_ms) < limits::PULL_PROGRESS_MS {
            return;
        }
        last_report_ms = now;
        // Drop the image pull's progress report if the reconciler's inbox is full. Another report
        // or the pull's result will follow.
        context.try_send(Event::PullProgress(job.pull, progress));
    };
    let engine = context.engine.get()?;
    let auth = context.credentials.prepare_pull(engine, &job.image.name)?;
    let request = registry_auth::pull_request(&job.image, &auth);
    let before = engine.image_id(&job.image.name);
    let downloaded = engine.pull(request, &job.cancel, &mut report_progress)?;
    let after = engine.image_id(&job.image.name)?;
    let new_image_id = after.filter(|id| before.is_ok_and(|before| before.as_ref() != Some(id)));
    let is_new = new_image_id.is_some();
    if let Some(id) = new_image_id {
        context.send(Event::ImagePulled(job.pull, ImageId::new(id)));
    }
    if !(downloaded || is_new) || job.cancel.is_cancelled() {
        return Ok(());
    }
    // Sync the image to disk before a container is created from it, and therefore before an update
    // removes the old container.
    context.send(Event::PullSyncing(job.pull));
    let started_at = clock::boot_ms();
    engine.sync_images()?;
    let elapsed_ms = clock::boot_ms().saturating_sub(started_at);
    log::debug!("pulled {}; syncing it to disk took {elapsed_ms} ms", job.image.name);
    Ok(())
}
