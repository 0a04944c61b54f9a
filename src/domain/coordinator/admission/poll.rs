//! Decides what the outcome of a poll of a workload's tag changes.

use super::{PolledTag, Proposal, actions, apply};
use crate::domain::cluster::image::{PollState, SkipReason};
use crate::domain::coordinator::status::ClusterCondition;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::protocol::{Change, Rejection};

/// Plans a new generation if the tag has moved. An outcome like the previous one writes nothing.
/// The response has a warning if this poll is the first to fail, or to find an older image.
pub(super) fn record(view: &ClusterView, polled: &PolledTag) -> Result<Proposal, Rejection> {
    let existing = actions::find_active(view, &polled.workload)?;
    let (stored, mut proposal) = (&existing.stored, Proposal::default());
    // A new generation would end the pause that an operator has asked for.
    if polled.generation != (stored.uid.clone(), stored.generation) || stored.rollout.paused {
        return Ok(proposal);
    }
    let (mut workload, mut change) = (stored.clone(), Change::UpdatedInPlace);
    // During a rollout the stable image still runs, so the tag may return to it.
    let stable = view.rollout(&polled.workload).and_then(|rollout| rollout.stable.as_ref());
    let running = stable.into_iter().chain([existing]);
    let current_ms = running.filter_map(|it| it.stored.pinned.as_ref()?.created_ms).min();
    let keys = vec![polled.workload.clone()];
    let mut warn = |it: ClusterCondition| proposal.response.warnings.push(it.to_string());
    match &polled.image {
        Err(_) if stored.poll.error.is_some() => {}
        Err(error) => {
            workload.poll.error = Some(error.clone());
            warn(ClusterCondition::PollingPaused(keys, error.clone()));
        }
        Ok(image) if stored.digest() == Some(&image.digest) => workload.poll = PollState::default(),
        Ok(image) if stored.poll.skipped.as_ref().is_some_and(|it| it.0 == image.digest) => {
            workload.poll.error = None;
        }
        Ok(image) if image.created_ms.zip(current_ms).is_some_and(|(new, old)| new < old) => {
            let skipped = Some((image.digest.clone(), SkipReason::Older));
            workload.poll = PollState { skipped, error: None };
            warn(ClusterCondition::OlderImageRefused(keys));
        }
        Ok(image) => {
            (workload, change) =
                apply::replace_manifest(existing, &existing.manifest, Some(image.clone()));
        }
    }
    if workload != *stored {
        proposal.set_workload(&polled.workload, &workload, change)?;
    }
    Ok(proposal)
}
