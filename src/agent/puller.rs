//! Pulls, apart from the workers so that a slow link cannot delay a stop.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use crossbeam_channel::Receiver;

use super::AgentContext;
use super::inbox::Message;
use super::logins;
use super::worker::catch_panic;
use crate::domain::declared::Image;
use crate::domain::effect::PullId;
use crate::domain::event::Event;
use crate::domain::fault::EngineError;
use crate::domain::view::PullProgress;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::os::{clock, thread};

/// What a puller does next.
#[derive(Debug)]
pub struct PullJob {
    /// Its number.
    pub pull: PullId,
    /// What is pulled.
    pub image: Image,
    /// Ends it.
    pub cancel: Arc<Cancel>,
}

/// Starts puller `number`. It ends when the channel of its jobs closes.
///
/// # Errors
/// The system has no more threads.
pub fn start(
    number: usize,
    context: &AgentContext,
    jobs: Receiver<PullJob>,
) -> io::Result<JoinHandle<()>> {
    let context = context.clone();
    thread::spawn(&format!("pull-{number}"), move || {
        for job in jobs {
            let result = catch_panic("pull an image", || pull_image(&context, &job));
            let event = Event::PullDone(job.pull, result);
            if context.inbox.send(Message::Event(event)).is_err() {
                return;
            }
        }
    })
}

fn pull_image(context: &AgentContext, job: &PullJob) -> Result<(), EngineError> {
    let mut last_report_ms = 0;
    let mut report_progress = |progress: PullProgress| {
        let now = clock::boot_ms();
        if now.saturating_sub(last_report_ms) < limits::PULL_PROGRESS_MS {
            return;
        }
        last_report_ms = now;
        let event = Event::PullProgress(job.pull, progress);
        // A full inbox may drop it: there is more to come, or the pull has come to its end.
        let _ = context.inbox.try_send(Message::Event(event));
    };
    let engine = context.engine.get()?;
    let auth = context.credentials.prepare_pull(engine, &job.image.name)?;
    let request = logins::pull_request(&job.image, &auth);
    let before = engine.image_id(&job.image.name);
    let downloaded = engine.pull(request, &job.cancel, &mut report_progress)?;
    let after = engine.image_id(&job.image.name)?;
    let new_image_id = after.filter(|id| before.is_ok_and(|before| before.as_ref() != Some(id)));
    let is_new = new_image_id.is_some();
    if let Some(id) = new_image_id {
        let _ = context.inbox.send(Message::Event(Event::ImagePulled(job.pull, id)));
    }
    if !(downloaded || is_new) || job.cancel.is_cancelled() {
        return Ok(());
    }
    // Before anything is made from it, and so before the old container of an update goes.
    let _ = context.inbox.send(Message::Event(Event::PullSyncing(job.pull)));
    let started_at = clock::boot_ms();
    engine.sync_images()?;
    let elapsed_ms = clock::boot_ms().saturating_sub(started_at);
    log::debug!("pulled {}; syncing it to disk took {elapsed_ms} ms", job.image.name);
    Ok(())
}
