//! Runs image pulls on dedicated threads, so that a slow network cannot occupy the workers and
//! delay a container stop.

use std::sync::Arc;

use crate::agent::AgentContext;
use crate::agent::images::journaled_pull::{Puller, Report};
use crate::agent::panic::catch_panic;
use crate::domain::ids::{ImageId, PullId};
use crate::domain::protocol::Event;
use crate::domain::runtime::EngineResult;
use crate::domain::spec::Image;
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
    let mut report = |report: Report| match report {
        Report::Progress(progress) => {
            let now = clock::boot_ms();
            if now.saturating_sub(last_report_ms) >= limits::PULL_PROGRESS_MS {
                last_report_ms = now;
                // Drop the image pull's progress report if the reconciler's inbox is full. Another
                // report or the pull's result will follow.
                context.try_send(Event::PullProgress(job.pull, progress));
            }
        }
        Report::Phase(phase) => {
            context.send(Event::PullPhase(job.pull, phase));
        }
        Report::Traffic(traffic) => {
            context.send(Event::PullTraffic(job.pull, traffic));
        }
    };
    let puller = Puller::new(context, context.engine.get()?);
    let pulled = puller.pull(&job.image, &job.cancel, &mut report)?;
    let event = if pulled.is_new { Event::ImagePulled } else { Event::ImageUpToDate };
    context.send(event(job.pull, ImageId::new(pulled.id)));
    pulled.synced
}
