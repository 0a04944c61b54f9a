//! Resolves image tags for deploys and polls. The requests run on threads of their own, so that a
//! slow registry delays neither the coordinator's loop nor, beyond a deadline, a deploy.

use std::sync::Arc;

use crossbeam_channel::unbounded;

use super::error::NotServing;
use super::handle::Coordinator;
use super::shared::Shared;
use crate::domain::cluster::desired::ClusterDocuments;
use crate::domain::cluster::image::PinnedImage;
use crate::domain::coordinator::admission::{ClusterRequest, PolledTag};
use crate::domain::coordinator::leader::Poll;
use crate::domain::coordinator::tags::{self, ResolvedTags, TagLookup};
use crate::domain::protocol::Change;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;
use crate::os::thread;
use crate::util::text::truncate;
use crate::util::untrusted;

/// Asks a registry which image a tag names. The call blocks.
pub type TagResolver = Arc<dyn Fn(&TagLookup) -> Result<PinnedImage, String> + Send + Sync>;

impl Coordinator {
    /// Gives the coordinator access to registries. Without it, the nodes resolve all tags.
    pub fn set_tag_resolver(&self, resolver: TagResolver) {
        self.shared.lock().tag_resolver = Some(resolver);
    }

    /// Resolves the tags of a deploy. Blocks for at most [`limits::CLUSTER_TAG_DEADLINE_MS`].
    pub fn resolve_tags(&self, documents: &ClusterDocuments) -> Result<ResolvedTags, NotServing> {
        let resolver = self.shared.lock().tag_resolver.clone();
        let Some(resolver) = resolver else { return Ok(ResolvedTags::default()) };
        let lookups = self.read(|view| tags::for_deploy(view, documents))?;
        let images: Vec<_> = lookups.iter().map(|lookup| lookup.image.clone()).collect();
        let answers = resolve_all(&self.shared, &resolver, lookups);
        Ok(ResolvedTags(images.into_iter().zip(answers).collect()))
    }

    fn poll(&self, resolver: &TagResolver, polls: Vec<Poll>) {
        let lookups = polls.iter().map(|poll| poll.lookup.clone()).collect();
        let answers = resolve_all(&self.shared, resolver, lookups);
        for (Poll { workload, generation, lookup }, image) in polls.into_iter().zip(answers) {
            let polled = PolledTag { workload: workload.clone(), generation, image };
            match self.execute(ClusterRequest::Poll(polled)) {
                Ok(done) if done.workloads.iter().any(|it| it.change == Change::Replaced) => {
                    log::info!("cluster: updating {workload}, because {} has moved", lookup.image);
                }
                Ok(done) => done.warnings.iter().for_each(|text| log::warn!("cluster: {text}")),
                Err(error) => {
                    log::warn!("cluster: failed to store the poll of {workload}: {error}");
                }
            }
        }
    }
}

/// Starts the leader's polls that are due, unless earlier ones are still running. Returns when to
/// call again.
pub(super) fn start_polls(shared: &Arc<Shared>) -> Option<BootInstant> {
    let state = &mut *shared.lock();
    let resolver = state.tag_resolver.clone().filter(|_| !state.is_polling)?;
    let timers = &mut state.leader.as_mut()?.polls;
    let jitter = &mut |max: Millis| shared.platform.jitter(max);
    let polls = timers.take_due(&state.view, shared.now(), jitter);
    if !polls.is_empty() {
        let coordinator = Coordinator::new(Arc::clone(shared));
        let started = thread::spawn("tag-poll", move || {
            coordinator.poll(&resolver, polls);
            coordinator.shared.lock().is_polling = false;
            coordinator.shared.wake();
        });
        let warn = |error| log::warn!("cluster: failed to start polling tags: {error}");
        state.is_polling = started.map_err(warn).is_ok();
    }
    timers.deadline()
}

/// Returns the answers to `lookups`, in their order. A thread that is still waiting for a registry
/// at the deadline ends after its current lookup.
fn resolve_all(
    shared: &Shared,
    resolver: &TagResolver,
    lookups: Vec<TagLookup>,
) -> Vec<Result<PinnedImage, String>> {
    let timeout = Millis(limits::CLUSTER_TAG_DEADLINE_MS);
    let (count, deadline) = (lookups.len(), shared.now() + timeout);
    let ((add_job, jobs), (add_answer, answers)) = (unbounded(), unbounded());
    for job in lookups.into_iter().enumerate() {
        let _ = add_job.send(job);
    }
    for _ in 0..count.min(limits::CLUSTER_TAG_LOOKUPS) {
        let (jobs, add_answer, resolver) = (jobs.clone(), add_answer.clone(), resolver.clone());
        let started = thread::spawn("tag-lookup", move || {
            jobs.try_iter()
                .all(|(index, lookup)| add_answer.send((index, resolver(&lookup))).is_ok())
        });
        if let Err(error) = started {
            log::warn!("cluster: failed to start resolving tags: {error}");
        }
    }
    drop(add_answer);
    let mut all = vec![Err(format!("no answer from the registry within {timeout}")); count];
    while let Ok((index, answer)) = answers.recv_timeout(deadline.since(shared.now()).into()) {
        // The error can quote the registry, and is stored and shown to operators.
        let clean =
            |error: String| untrusted::text(truncate(&error, limits::CLUSTER_TAG_ERROR_BYTES));
        all[index] = answer.map_err(clean);
    }
    all
}
