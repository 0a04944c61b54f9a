//! `rebuild`: a container made anew from a fresh pull. It goes the way of an update, so that the
//! old container is kept until the new one runs, and returns if it does not.

use super::declared::PullPolicy;
use super::fault::EngineError;
use super::lifecycle::Workload;
use super::record::WorkloadRecord;

impl Workload {
    /// A rebuild was asked for and is not over.
    pub fn rebuild_pending(&self) -> bool {
        self.record.rebuilds_requested != self.record.rebuilds_completed
    }

    /// The container being made was begun before the rebuild was asked for.
    pub fn next_precedes_rebuild(&self) -> bool {
        let next = self.record.next.as_ref();
        let older = next.is_some_and(|next| next.rebuild != self.record.rebuilds_requested);
        self.rebuild_pending() && older && !self.recreates_same_revision()
    }

    /// The registry has to be asked before a container is made: once for each rebuild, and for each
    /// generation if the manifest says so. One that ran already was pulled, maybe by an agent
    /// before this one.
    pub fn must_pull_before_create(&self) -> bool {
        let WorkloadRecord {
            manifest,
            generation,
            observed_generation,
            rebuilds_requested: rebuilds_asked,
            ..
        } = &self.record;
        let rebuild = self.rebuild_pending() && self.pulled_rebuild != *rebuilds_asked;
        match manifest.spec.pull {
            PullPolicy::Never => false,
            PullPolicy::Missing => rebuild,
            PullPolicy::Always => {
                rebuild
                    || (self.pulled_generation != *generation && observed_generation != generation)
            }
        }
    }

    /// The registry did not give the image for a rebuild. Unless it is to be asked each time, what
    /// is on the device does, so that a rebuild needs no network; if it is not there, it is asked
    /// once more, and that counts. Whether it is so.
    pub(super) fn fall_back_to_local_image(&mut self, error: &EngineError) -> bool {
        let rebuild = self.record.rebuilds_requested;
        let use_local_image = self.rebuild_pending()
            && self.pulled_rebuild != rebuild
            && self.record.manifest.spec.pull == PullPolicy::Missing;
        if use_local_image {
            self.pulled_rebuild = rebuild;
            self.rebuild_pull_error = Some((rebuild, error.to_string()));
        }
        use_local_image
    }

    /// How a rebuild was done, if there is something to be told of it.
    pub(super) fn rebuild_message(&self, rebuild: u64) -> String {
        let pull_error = self.rebuild_pull_error.as_ref().filter(|(number, _)| *number == rebuild);
        pull_error.map_or_else(String::new, |(_, reason)| {
            format!("rebuilt from the local image because the pull failed: {reason}")
        })
    }

    /// The container that was made for a rebuild stands for the workload.
    pub(super) fn complete_rebuild(&mut self, rebuild: u64) {
        self.record.rebuilds_completed = self.record.rebuilds_completed.max(rebuild);
    }

    /// The rebuild came to nothing. It is not tried again: whoever asked for it is told.
    pub(super) fn fail_rebuild(&mut self) {
        if self.rebuild_pending() && !self.next_precedes_rebuild() {
            self.record.rebuilds_completed = self.record.rebuilds_requested;
            self.rebuild_failed = self.record.rebuilds_requested;
            self.dirty = true;
        }
    }

    /// What was made for this rebuild never ran.
    pub(super) fn fail_rebuild_if_latest(&mut self, rebuild: u64) {
        if rebuild > 0 && rebuild == self.record.rebuilds_requested {
            self.rebuild_failed = rebuild;
        }
    }
}
