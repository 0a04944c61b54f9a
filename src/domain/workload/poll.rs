//! Decides when a workload with `update.poll` checks its tag, and whether the image that the tag
//! names is an update. This state is not persisted, so a poll that learns nothing writes nothing.

use crate::domain::protocol::{PollRequest, PolledImage};
use crate::domain::record::{ContainerRecord, Desired, DesiredRevision};
use crate::domain::spec::{Digest, image_ref};
use crate::domain::status::PollProblem;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::Workload;
use crate::domain::workload::restart::backoff;
use crate::limits;

/// The schedule and the last result of polling a workload's tag.
#[derive(Debug)]
pub(super) struct PollState {
    /// The generation that the other fields are about.
    generation: u64,
    due_at: BootInstant,
    /// Number of consecutive polls that failed.
    failures: u32,
    /// The digest that the tag last had, if it was no update.
    dismissed: Option<Digest>,
    /// True if the dismissed image is older than the running one.
    is_older: bool,
    /// True if the digest was dismissed before the desired revision had run.
    is_early: bool,
    /// Why the last poll failed, if it did.
    error: Option<String>,
}

impl Workload {
    /// Returns how often the agent polls the tag. For a cluster workload, the coordinator does.
    fn poll_period(&self) -> Option<Millis> {
        let record = &self.record;
        record.manifest.spec.update.poll.filter(|_| {
            record.desired == Desired::Running
                && record.one_off.is_none()
                && !self.is_from_cluster()
        })
    }

    /// Starts or ends the polling after a change of the desired state. The first poll comes soon,
    /// so that a device which is never on for a whole period still gets updates.
    pub(super) fn schedule_polls(&mut self, context: Context) {
        let (period, generation) = (self.poll_period(), self.record.generation);
        self.poll.take_if(|poll| period.is_none() || poll.generation != generation);
        if let Some(period) = period.filter(|_| self.poll.is_none()) {
            self.poll = Some(Box::new(PollState {
                generation,
                due_at: self.with_jitter(period.min(Millis(limits::FIRST_POLL_MS)), context),
                failures: 0,
                dismissed: None,
                is_older: false,
                is_early: false,
                error: None,
            }));
        }
    }

    fn with_jitter(&self, delay: Millis, context: Context) -> BootInstant {
        backoff::with_jitter(context.now.instant + delay, context.now.instant, self.uid())
    }

    /// Returns when the tag is polled next.
    pub(super) fn poll_due_at(&self) -> Option<BootInstant> {
        self.poll.as_ref().map(|poll| poll.due_at)
    }

    /// Returns true if a new image may supersede the desired one now. It must not interrupt a
    /// version that may be migrating its data, or a user's pull of the tag, and must not bypass the
    /// snapshot of data that the workload takes over.
    fn accepts_new_image(&self) -> bool {
        let pulls_tag = self.is_pulling() && self.record.revision.digest.is_none();
        let takes_over = self.record.manifest.takes_over_snapshot_data() && !self.ran_before();
        !(pulls_tag || takes_over || self.is_verifying_rollout())
    }

    /// Returns the poll to make, if one is due.
    pub fn due_poll(&self, now: BootInstant) -> Option<PollRequest> {
        let poll = self.poll.as_ref().filter(|it| it.due_at <= now && self.accepts_new_image())?;
        let image = self.record.manifest.spec.image_ref();
        let current = self.record.current.as_ref();
        let running = current
            .and_then(ContainerRecord::known_image_id)
            .filter(|_| image_ref::is_same(&self.current_spec().image, &image.name));
        // Look at the image once more, so that `remember` can store its digest.
        let is_stale = poll.is_early && self.started_image_id().is_some();
        let dismissed = poll.dismissed.clone().filter(|_| !is_stale);
        Some(PollRequest {
            generation: poll.generation,
            known: dismissed.or_else(|| self.record.revision.digest.clone()),
            running_id: running.map(str::to_owned),
            image,
        })
    }

    /// Handles the result of polling the tag for `generation`, which is `None` if the tag has not
    /// moved. Returns the revision to update to, if any.
    pub fn on_polled(
        &mut self,
        generation: u64,
        result: Result<Option<PolledImage>, String>,
        context: Context,
    ) -> Option<DesiredRevision> {
        let period = self.poll_period().filter(|_| generation == self.record.generation)?;
        let failures = if result.is_ok() { 0 } else { self.poll.as_ref()?.failures + 1 };
        let delay =
            if failures == 0 { period } else { period.min(backoff::update_delay(failures)) };
        let due_at = self.with_jitter(delay, context);
        let error = result.as_ref().err().cloned();
        let found = result.ok().flatten().filter(|_| self.accepts_new_image());
        let is_known = found.as_ref().is_some_and(|found| self.is_known_image(found));
        let is_early = self.record.revision.digest.is_none() && self.started_image_id().is_none();
        let poll = self.poll.as_mut()?;
        (poll.due_at, poll.failures, poll.error) = (due_at, failures, error);
        let found = found?;
        poll.is_early = is_early;
        let times = found.created_ms.zip(found.running_created_ms);
        poll.is_older = !is_known && times.is_some_and(|(new, running)| new < running);
        poll.dismissed = (is_known || poll.is_older).then(|| found.digest.clone());
        let is_dismissed = poll.dismissed.is_some();
        self.remember(&found);
        if is_dismissed {
            return None;
        }
        let revision = self.record.new_revision(&self.record.manifest);
        Some(DesiredRevision { digest: Some(found.digest), ..revision })
    }

    /// Returns the ID of the image that the desired revision's container has, once that is known.
    fn started_image_id(&self) -> Option<&str> {
        self.record.current.as_ref().filter(|_| self.current_has_desired_spec())?.known_image_id()
    }

    /// Stores the digest of an image that was deployed by its tag, for a later rollback, and forgets
    /// the abandoned digests once the tag has left them.
    fn remember(&mut self, found: &PolledImage) {
        let running = self.started_image_id();
        let is_running = running.is_some() && running == found.image_id.as_deref();
        if is_running && self.record.revision.digest.is_none() {
            let revision = &mut self.record.edit().revision;
            revision.digest = Some(found.digest.clone());
            revision.image_id.clone_from(&found.image_id);
            self.persist.flush_now = true;
        }
        let abandoned = &self.record.errors.abandoned_digests;
        if !abandoned.is_empty() && !abandoned.contains(&found.digest) {
            self.record.edit().errors.abandoned_digests = Box::default();
        }
    }

    /// Returns true if `found` is the desired image, or one that has failed or was abandoned. A
    /// digest alone cannot tell, because that of an index also changes with other platforms' images.
    fn is_known_image(&self, found: &PolledImage) -> bool {
        let revision = &self.record.revision;
        let desired_id = self
            .started_image_id()
            .or(revision.image_id.as_deref())
            .or(found.tagged_id.as_deref().filter(|_| revision.digest.is_none()));
        let errors = &self.record.errors;
        let mut digests =
            revision.digest.iter().chain(&errors.failed_digest).chain(&errors.abandoned_digests);
        desired_id.is_some() && desired_id == found.image_id.as_deref()
            || digests.any(|digest| *digest == found.digest)
    }

    /// Returns why the workload does not follow its tag at the moment, if it does not.
    pub fn poll_problem(&self) -> Option<PollProblem> {
        let poll = self.poll.as_ref()?;
        let older = poll.dismissed.clone().filter(|_| poll.is_older);
        older.map(PollProblem::OlderImage).or_else(|| poll.error.clone().map(PollProblem::Failed))
    }
}
