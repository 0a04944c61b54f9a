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
use crate::domain::status::{PullPhase, PullProgress};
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
    let mut reporter = Reporter::new(job.pull);
    let mut report = |report: Report| {
        reporter.translate(report, clock::boot_ms(), &mut |event| {
            if matches!(event, Event::PullProgress(..)) {
                // Drop a progress report if the reconciler's inbox is full. Another report or the
                // pull's result will follow.
                context.try_send(event);
            } else {
                context.send(event);
            }
        })
    };
    let puller = Puller::new(context, context.engine.get()?);
    let pulled = puller.pull(&job.image, &job.cancel, &mut report)?;
    let event = if pulled.is_new { Event::ImagePulled } else { Event::ImageUpToDate };
    context.send(event(job.pull, ImageId::new(pulled.id)));
    pulled.synced
}

/// Turns the reports of one pull into events. Limits how often progress is sent, and notices when
/// an engine has finished downloading, which engines do not announce.
struct Reporter {
    pull: PullId,
    /// The latest progress of the current phase.
    progress: Option<PullProgress>,
    next_progress_ms: u64,
    is_engine_unpacking: bool,
}

impl Reporter {
    fn new(pull: PullId) -> Self {
        Self { pull, progress: None, next_progress_ms: 0, is_engine_unpacking: false }
    }

    fn translate(&mut self, report: Report, now_ms: u64, send: &mut dyn FnMut(Event)) {
        let pull = self.pull;
        match report {
            Report::Progress(progress) => {
                let is_repeated = self.progress.replace(progress) == Some(progress);
                let is_unpacking = is_repeated && progress.is_complete();
                let is_new_phase = is_unpacking != self.is_engine_unpacking;
                if is_new_phase {
                    self.is_engine_unpacking = is_unpacking;
                    let phase =
                        if is_unpacking { PullPhase::Unpacking } else { PullPhase::Downloading };
                    send(Event::PullPhase(pull, phase));
                }
                if is_new_phase || now_ms >= self.next_progress_ms {
                    self.next_progress_ms = now_ms + limits::PULL_PROGRESS_MS;
                    send(Event::PullProgress(pull, progress));
                }
            }
            Report::Phase(phase) => {
                // The last progress of the old phase may have been held back.
                if let Some(progress) = self.progress {
                    send(Event::PullProgress(pull, progress));
                }
                *self = Self::new(pull);
                send(Event::PullPhase(pull, phase));
            }
            Report::Traffic(traffic) => send(Event::PullTraffic(pull, traffic)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_thinned_out_and_repeated_complete_progress_means_unpacking() {
        let mut reporter = Reporter::new(PullId(1));
        let mut translate = |report, now_ms| {
            let (mut phase, mut done_bytes) = (None, None);
            reporter.translate(report, now_ms, &mut |event| match event {
                Event::PullPhase(_, new) => phase = Some(new),
                Event::PullProgress(_, new) => done_bytes = Some(new.done_bytes),
                _ => {}
            });
            (phase, done_bytes)
        };
        let progress =
            |done_bytes, total_bytes| Report::Progress(PullProgress { done_bytes, total_bytes });
        assert_eq!(translate(progress(1, 5), 0), (None, Some(1)));
        assert_eq!(translate(progress(1, 5), 500), (None, Some(1)));
        assert_eq!(translate(progress(5, 5), 501), (None, None));
        assert_eq!(translate(progress(5, 5), 502), (Some(PullPhase::Unpacking), Some(5)));
        assert_eq!(translate(progress(5, 5), 503), (None, None));
        assert_eq!(translate(progress(6, 9), 504), (Some(PullPhase::Downloading), Some(6)));
        assert_eq!(translate(progress(9, 9), 505), (None, None));
        let syncing = PullPhase::Syncing;
        assert_eq!(translate(Report::Phase(syncing), 506), (Some(syncing), Some(9)));
    }
}
