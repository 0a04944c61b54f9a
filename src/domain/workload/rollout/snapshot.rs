//! Implements `update.snapshot`: decides when a workload's data is copied, and when the copy is
//! restored.
//!
//! The record is persisted before the copy and before the restore. Whether a step has finished is
//! only kept in memory, because a restarted agent simply repeats the step.

use crate::domain::ids::SnapshotId;
use crate::domain::protocol::{CommitError, SnapshotRequest, SnapshotStep};
use crate::domain::record::{ContainerRecord, DataSnapshot, Desired, SnapshotStage};
use crate::domain::runtime::EngineError;
use crate::domain::runtime::anonymous_volume::normalize;
use crate::domain::status::SnapshotWait;
use crate::domain::timing::Context;
use crate::domain::workload::restart::backoff;
use crate::domain::workload::{InFlightKind, Workload};

/// In-memory state of a workload's snapshot.
#[derive(Debug, Default)]
pub(super) struct SnapshotState {
    /// The last step that has succeeded for the pending update.
    pub(super) completed: Option<SnapshotStep>,
    /// True if no container has been started since the snapshot was recorded, so that the data
    /// cannot differ from it.
    is_data_unchanged: bool,
    /// The number of consecutive failures to restore the snapshot, and the last error.
    restore_failures: Option<Box<(usize, String)>>,
    /// Why the store write that the restore waits for has failed.
    write_error: Option<Box<str>>,
}

pub(super) fn started_at_ns(container: &ContainerRecord) -> u64 {
    container.run.as_ref().map_or(0, |run| run.started_at_ns)
}

impl Workload {
    /// Returns the container that runs again if the pending or unverified update fails.
    fn fallback_container(&self) -> Option<&ContainerRecord> {
        let previous = self.record.previous.as_ref().map(|previous| &previous.container);
        previous.or(self.record.current.as_ref())
    }

    pub(super) fn snapshot_in(&self, stage: SnapshotStage) -> Option<&DataSnapshot> {
        self.record.snapshot.as_deref().filter(|snapshot| snapshot.stage == stage)
    }

    /// Returns the snapshot that a rollback would restore.
    pub(super) fn held_snapshot(&self) -> Option<&DataSnapshot> {
        let fallback = self.fallback_container()?;
        self.snapshot_in(SnapshotStage::Held).filter(|snapshot| snapshot.container == fallback.name)
    }

    /// Returns true if the current container is the one that the held snapshot belongs to.
    fn is_back_at_snapshot(&self) -> bool {
        self.held_snapshot().is_some() && self.record.previous.is_none()
    }

    fn set_snapshot_stage(&mut self, stage: SnapshotStage) {
        if let Some(snapshot) = &mut self.record.edit().snapshot {
            snapshot.stage = stage;
        }
    }

    /// Returns the ID of the snapshot that the workload still needs. A snapshot that cannot be
    /// restored does not count, so that the user can give up on it by removing it.
    pub fn needed_snapshot(&self) -> Option<&SnapshotId> {
        let snapshot = self.held_snapshot().or(self.snapshot_in(SnapshotStage::Restoring));
        let id = snapshot.map(|snapshot| &snapshot.id).or(self.first_undo_snapshot());
        id.filter(|_| self.rollout.snapshot.restore_failures.is_none())
    }

    fn first_undo_snapshot(&self) -> Option<&SnapshotId> {
        self.record.undo_targets.first().map(|undo| &undo.snapshot)
    }

    /// Returns the step that the pending update needs before its new container may start.
    pub fn snapshot_step_before_update(&self) -> Option<SnapshotStep> {
        let has_data = !self.never_ran()
            || self.record.runs.last_exit.is_some()
            || self.is_verifying_rollout();
        if self.record.manifest.spec.update.snapshot.is_empty() || !self.needs_update() || !has_data
        {
            return None;
        }
        match self.rollout.snapshot.completed {
            None => Some(SnapshotStep::Check),
            Some(SnapshotStep::Take) if self.held_snapshot().is_some() => None,
            Some(_) => Some(SnapshotStep::Take),
        }
    }

    /// Returns the step that must come before any start because an update has failed, or was
    /// abandoned or postponed after its snapshot was taken.
    pub fn snapshot_step_after_update(&self) -> Option<SnapshotStep> {
        let (state, desired) = (&self.rollout.snapshot, self.record.desired);
        let is_abandoned = self.is_back_at_snapshot()
            && (desired != Desired::Running || !self.needs_update() || self.is_pulling());
        let is_due = is_abandoned || self.snapshot_in(SnapshotStage::Restoring).is_some();
        // A broken disk must not keep a workload from being removed.
        let gives_up = desired == Desired::Deleted && state.restore_failures.is_some();
        let step =
            if state.is_data_unchanged { SnapshotStep::Discard } else { SnapshotStep::Restore };
        (is_due && !gives_up).then_some(step)
    }

    /// Requires a restore if an update has just been given up for the snapshot's container. A newer
    /// update must not start on the failed one's data either.
    pub(super) fn require_restore(&mut self) {
        if self.is_back_at_snapshot() {
            self.set_snapshot_stage(SnapshotStage::Restoring);
        }
    }

    /// Returns true if a restore is due, and covers all data that the failed version could write.
    pub(super) fn restores_all_data(&self) -> bool {
        let spec = &self.record.manifest.spec;
        let copied: Vec<_> = spec.update.snapshot.iter().map(|path| normalize(path)).collect();
        let writable = spec.mounts.iter().filter(|mount| !mount.read_only);
        let mut paths = writable.map(|mount| &mount.target).chain(&self.record.anonymous_volumes);
        self.snapshot_in(SnapshotStage::Restoring).is_some()
            && paths.all(|path| copied.contains(&normalize(path)))
    }

    /// Releases the held snapshot once its update is verified. Forgets a snapshot whose container
    /// was started outside the agent, because a restore would undo what that container has written.
    pub(in crate::domain::workload) fn release_snapshot(&mut self) {
        let held = self.snapshot_in(SnapshotStage::Held).filter(|_| !self.is_verifying_rollout());
        let Some((snapshot, current)) = held.zip(self.record.current.as_ref()) else { return };
        if snapshot.container != current.name {
            if current.stable && self.kept_update().is_none() {
                self.set_snapshot_stage(SnapshotStage::Verified);
            }
        } else if snapshot.started_at_ns != started_at_ns(current) {
            self.forget_snapshot();
        }
    }

    /// Leaves the held snapshot to the user if its update is superseded before it is verified or
    /// rolled back. The success of a later update must not release that snapshot.
    pub(in crate::domain::workload) fn keep_unverified_snapshot(&mut self) {
        let held = self.snapshot_in(SnapshotStage::Held).filter(|_| !self.is_verifying_rollout());
        let Some((snapshot, current)) = held.zip(self.record.current.as_ref()) else { return };
        if snapshot.container != current.name && !current.stable && !self.is_on_desired_revision() {
            self.forget_snapshot();
        }
    }

    /// Returns the ID of the snapshot that the last verified update took.
    fn last_verified_snapshot(&self) -> Option<SnapshotId> {
        let snapshot = self.record.snapshot.as_deref()?;
        match snapshot.stage {
            SnapshotStage::Verified => Some(snapshot.id.clone()),
            SnapshotStage::Held | SnapshotStage::Restoring => snapshot.earlier.clone(),
        }
    }

    /// Replaces the recorded snapshot with that of the last verified update, if there is one.
    fn forget_snapshot(&mut self) {
        let (verified, stage) = (self.last_verified_snapshot(), SnapshotStage::Verified);
        let record = self.record.edit();
        record.snapshot = record.snapshot.take().zip(verified).map(|(old, id)| {
            let DataSnapshot { container, started_at_ns, replaces: earlier, .. } = *old;
            Box::new(DataSnapshot { id, stage, container, started_at_ns, earlier, replaces: None })
        });
        self.rollout.snapshot = SnapshotState::default();
    }

    /// Records that a container is about to start, and may change the data.
    pub(in crate::domain::workload) fn note_data_may_change(&mut self) {
        self.rollout.snapshot.is_data_unchanged = false;
    }

    /// Records that `step` is about to run, and returns the request for it. `new_id` is used if the
    /// workload holds no snapshot.
    pub fn prepare_snapshot_step(
        &mut self,
        step: SnapshotStep,
        new_id: SnapshotId,
    ) -> Option<SnapshotRequest> {
        // The last verified snapshot stays, because this update may be a return to the version that
        // needs its data.
        let mut oldest =
            self.snapshot_in(SnapshotStage::Verified).and_then(|it| it.earlier.clone());
        let mut earlier = self.last_verified_snapshot();
        // An undo needs the snapshot from before the rollout, however many updates have followed.
        if oldest.is_some() && oldest.as_ref() == self.first_undo_snapshot() {
            std::mem::swap(&mut oldest, &mut earlier);
        }
        let replaces = oldest.or_else(|| self.held_snapshot()?.replaces.clone());
        let id = match (step, self.held_snapshot()) {
            (SnapshotStep::Check | SnapshotStep::Take, Some(held)) => held.id.clone(),
            (SnapshotStep::Check, None) => new_id,
            (SnapshotStep::Take, None) => {
                let fallback = self.fallback_container()?;
                let snapshot = DataSnapshot {
                    id: new_id.clone(),
                    stage: SnapshotStage::Held,
                    container: fallback.name.clone(),
                    started_at_ns: started_at_ns(fallback),
                    earlier,
                    replaces: replaces.clone(),
                };
                self.record.edit().snapshot = Some(Box::new(snapshot));
                self.rollout.snapshot.is_data_unchanged = true;
                new_id
            }
            (SnapshotStep::Restore | SnapshotStep::Discard, _) => {
                self.set_snapshot_stage(SnapshotStage::Restoring);
                self.record.snapshot.as_ref()?.id.clone()
            }
        };
        let record = self.record();
        let (uid, generation) = (record.uid.clone(), record.generation);
        let update = format!("{uid}/{generation}");
        let manifest = record.manifest.clone();
        Some(SnapshotRequest { step, id, uid, generation, update, manifest, replaces })
    }

    /// Handles the result of a step that was requested at `generation`.
    pub fn on_snapshot_step_done(
        &mut self,
        step: SnapshotStep,
        generation: u64,
        error: Option<&EngineError>,
        context: Context,
    ) {
        let is_current = generation == self.record.generation
            && self.record.desired == Desired::Running
            && self.needs_update();
        match (step, error) {
            (SnapshotStep::Restore, Some(error)) => {
                let failures = &mut self.rollout.snapshot.restore_failures;
                let count = failures.as_ref().map_or(0, |earlier| earlier.0) + 1;
                *failures = Some(Box::new((count, error.message.clone())));
                self.postpone_until(context.now.instant + backoff::removal_delay(count));
            }
            // An unused snapshot that cannot be deleted is left to `bargee volume rm`.
            (SnapshotStep::Restore | SnapshotStep::Discard, _) => {
                self.forget_snapshot();
                self.persist.flush_now = true;
            }
            _ if !is_current => {}
            (_, None) => self.rollout.snapshot.completed = Some(step),
            (_, Some(error)) if error.kind.is_result_unknown() => self.on_unknown_result(context),
            (_, Some(error)) => self.fail_update(error.into(), context),
        }
    }

    /// Handles the result of writing the workload's record, which a due restore waits for. Returns
    /// true if that changes the workload's status.
    pub fn note_write_before_restore(&mut self, error: Option<&CommitError>) -> bool {
        let error = error.filter(|_| self.snapshot_in(SnapshotStage::Restoring).is_some());
        let text = error.map(|error| match error {
            CommitError::DiskFull(_) => Box::from("the disk of the data directory is full"),
            other => other.to_string().into_boxed_str(),
        });
        let has_changed = text != self.rollout.snapshot.write_error;
        self.rollout.snapshot.write_error = text;
        has_changed
    }

    /// Returns the work on the snapshot that the workload is waiting for.
    pub fn snapshot_wait(&self) -> Option<SnapshotWait> {
        let running = match self.in_flight_kind() {
            Some(InFlightKind::Snapshot(step, _)) => Some(step),
            _ => None,
        };
        let SnapshotState { restore_failures, write_error, .. } = &self.rollout.snapshot;
        let error = write_error.as_deref().or(restore_failures.as_ref().map(|it| it.1.as_str()));
        Some(match (running.or_else(|| self.snapshot_step_after_update())?, error) {
            (SnapshotStep::Check, _) => SnapshotWait::Checking,
            (SnapshotStep::Take, _) => SnapshotWait::Copying,
            (SnapshotStep::Discard, _) => SnapshotWait::Discarding,
            (SnapshotStep::Restore, None) => SnapshotWait::Restoring,
            (SnapshotStep::Restore, Some(error)) => SnapshotWait::RestoreFailed(error.to_owned()),
        })
    }
}
