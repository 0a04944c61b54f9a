//! Implements `bargee rebuild`, which pulls the image again and recreates the container. A rebuild
//! runs like an update: the old container is kept until the new one runs, and is restored if it
//! does not.

use crate::domain::runtime::EngineError;
use crate::domain::spec::PullPolicy;
use crate::domain::workload::Workload;
use crate::domain::workload::rollout::RebuildPullError;

impl Workload {
    /// Returns true if a rebuild was requested and has not completed.
    pub fn rebuild_pending(&self) -> bool {
        self.record.requests.rebuild.is_pending()
    }

    /// Returns true if the container being created predates the pending rebuild request, and so
    /// does not satisfy it.
    pub fn next_precedes_rebuild(&self) -> bool {
        let next = self.record.next.as_ref();
        let older = next.is_some_and(|next| next.rebuild != self.record.requests.rebuild.requested);
        self.rebuild_pending() && older && !self.recreates_same_revision()
    }

    /// Handles a failed image pull for `bargee rebuild`, and returns true if the rebuild continues
    /// with the local image. That happens with `pull: missing`, so that a rebuild works offline. If
    /// there is no local image, the agent pulls once more, and a second failure fails the rebuild.
    pub(in crate::domain::workload) fn fall_back_to_local_image(
        &mut self,
        error: &EngineError,
    ) -> bool {
        let rebuild = self.record.requests.rebuild.requested;
        let use_local_image = self.rebuild_pending()
            && self.pull.pulled_rebuild != rebuild
            && self.record.manifest.spec.pull == PullPolicy::Missing;
        if use_local_image {
            self.pull.pulled_rebuild = rebuild;
            self.rollout.rebuild_pull_error =
                Some(RebuildPullError { rebuild, message: error.to_string() });
        }
        use_local_image
    }

    /// Returns a note for the user if the given rebuild used the local image because the pull
    /// failed, and an empty string otherwise.
    pub fn rebuild_message(&self, rebuild: u64) -> String {
        let pull_error =
            self.rollout.rebuild_pull_error.as_ref().filter(|error| error.rebuild == rebuild);
        pull_error.map_or_else(String::new, |error| {
            format!("rebuilt from the local image because the pull failed: {}", error.message)
        })
    }

    /// Marks the pending rebuild as failed. A rebuild is not retried; the failure is reported to
    /// the user who requested it.
    pub(in crate::domain::workload) fn fail_rebuild(&mut self) {
        if self.rebuild_pending() && !self.next_precedes_rebuild() {
            self.record.edit().requests.rebuild.complete();
            self.rollout.rebuild_failed = self.record.requests.rebuild.requested;
        }
    }

    /// Marks the given rebuild as failed because its container was rolled back, unless a newer
    /// rebuild was requested.
    pub(super) fn fail_rebuild_if_latest(&mut self, rebuild: u64) {
        if rebuild > 0 && rebuild == self.record.requests.rebuild.requested {
            self.rollout.rebuild_failed = rebuild;
        }
    }
}
