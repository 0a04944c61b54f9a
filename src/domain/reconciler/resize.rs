//! Changes the resource limits of running workloads in place, and restores the previous limits if
//! the engine rejects the new ones.

use std::mem;
use std::sync::Arc;

use super::Reconciler;
use super::requests::{PendingChange, Reply, classify_change};
use crate::domain::ids::{RequestId, Source, Uid};
use crate::domain::protocol::response::{Applied, Change, Rejection, Response};
use crate::domain::record::Desired;
use crate::domain::spec::workload::WorkloadManifest;

impl Reconciler {
    pub(super) fn handle_set_resources(
        &mut self,
        request_id: RequestId,
        uid: Uid,
        expected_generation: u64,
        manifest: Arc<WorkloadManifest>,
    ) -> Result<(), Rejection> {
        let Some(workload) = self.cx.workloads.get(&uid) else {
            return Err(Rejection::NotFound(format!("workload {uid} no longer exists")));
        };
        let key = manifest.key.clone();
        if workload.record().desired == Desired::Deleted {
            return Err(Rejection::Conflict(format!("{key} is being removed")));
        }
        if workload.record().source == Source::Directory {
            return Err(Rejection::Conflict(self.source_conflict_message(workload.record())));
        }
        if workload.record().generation != expected_generation {
            let text = format!("{key} was modified concurrently; try again");
            return Err(Rejection::Conflict(text));
        }
        if workload
            .record()
            .current
            .as_ref()
            .is_some_and(|current| current.spec_hash != workload.desired_hash)
        {
            let text = format!(
                "{key} is not running its desired spec, because an update is in progress or has \
                 failed; set its limits after the update, or deploy them in its manifest"
            );
            return Err(Rejection::Conflict(text));
        }
        // Keep the existing secret digests. A secret file may have changed, but this request must
        // change only the limits.
        let manifest =
            Arc::new(manifest.with_secret_digests_from(&workload.record().manifest).into_owned());
        let (generation, change) = classify_change(workload, &manifest);
        let applied = Applied { key, uid: uid.clone(), generation, change };
        let response = Response::Applied(vec![applied], Vec::new());
        if change == Change::Unchanged {
            self.cx.out.respond(request_id, response);
        } else {
            let changes = vec![PendingChange::SetResources(uid, manifest)];
            self.check_capacity(&changes, false)?;
            self.commit_changes(changes, Reply::Response(request_id, response));
        }
        Ok(())
    }

    pub(super) fn handle_reapply_resources(&mut self, request_id: RequestId, uids: &[Uid]) {
        for uid in uids {
            self.cx.update(uid, |workload, _| {
                workload.invalidate_limits();
                // Rewrite the record too, because the stored row may be what differs.
                workload.persist.dirty = true;
            });
            self.cx.workloads.mark(uid);
        }
        let count = uids.len();
        let text = if count == 1 { "workload".to_owned() } else { "workloads".to_owned() };
        self.cx.out.respond(
            request_id,
            Response::Done(format!("reapplying resource limits to {count} {text}")),
        );
    }

    /// Queues the workload for restoring its previous resource limits if the engine rejected the
    /// new ones.
    pub(super) fn detect_rejected_resize(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get(uid) else { return };
        let runs_desired_spec = workload
            .record()
            .current
            .as_ref()
            .is_some_and(|c| c.spec_hash == workload.desired_hash);
        if workload.record().pre_resize_manifest.is_some()
            && runs_desired_spec
            && workload.update_in_backoff()
            && !workload.persist.commit_pending
        {
            self.rejected_resizes.insert(uid.clone());
        }
    }

    /// Restores the previous manifests of workloads whose resize the engine rejected, once no other
    /// change to the desired state is in flight.
    pub(super) fn undo_rejected_resizes(&mut self) {
        let must_wait =
            self.pending_commit.is_some() || self.drain.is_some() || self.cx.store.is_failing();
        if self.rejected_resizes.is_empty() || must_wait || !self.accepts_changes() {
            return;
        }
        let rejected = mem::take(&mut self.rejected_resizes);
        let rows = rejected.iter().filter_map(|uid| Some(self.cx.workloads.get(uid)?.record()));
        let before =
            rows.filter_map(|row| Some((row.uid.clone(), row.pre_resize_manifest.clone()?)));
        let changes: Vec<_> =
            before.map(|(uid, before)| PendingChange::UndoResize(uid, before)).collect();
        if !changes.is_empty() {
            let text = format!(
                "the engine rejected new resource limits: {}",
                self.summarize_changes(&changes)
            );
            self.commit_changes(changes, Reply::Log(text));
        }
    }
}
