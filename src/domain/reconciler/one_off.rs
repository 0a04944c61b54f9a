//! Handles one-off runs (`bargee run`). A one-off run is stored like any other workload, but never
//! replaces an existing one, and can be removed automatically after it finishes.

use std::sync::Arc;

use super::Reconciler;
use super::requests::{PendingChange, Reply};
use crate::domain::ids::{RequestId, Source, Uid};
use crate::domain::protocol::request::WorkloadAction;
use crate::domain::protocol::response::{Applied, Change, Rejection, Response};
use crate::domain::record::WorkloadRecord;
use crate::domain::record::one_off::OneOffRun;
use crate::domain::spec::workload::{RestartPolicy, WorkloadManifest};
use crate::domain::workload::Workload;
use crate::limits;

impl Reconciler {
    /// Creates a one-off run. The request is idempotent, because a client that missed the response
    /// retries with the same `uid`.
    pub(super) fn handle_run(
        &mut self,
        request_id: RequestId,
        manifest: Arc<WorkloadManifest>,
        uid: Uid,
        one_off: OneOffRun,
    ) -> Result<(), Rejection> {
        let key = manifest.key.clone();
        if manifest.spec.restart.policy != RestartPolicy::Never {
            let text = format!("{key}: a one-off run requires restart.policy: never");
            return Err(Rejection::Manifest(text));
        }
        let owner = self.cx.workloads.by_key(&key).map(Workload::uid);
        let is_retry = owner == Some(&uid);
        if !is_retry && (owner.is_some() || self.cx.workloads.contains(&uid)) {
            let text = format!("{key} already exists; remove it first or choose another name");
            return Err(Rejection::Conflict(text));
        }
        let change = if is_retry { Change::Unchanged } else { Change::Created };
        let applied = Applied { key, uid: uid.clone(), generation: 1, change };
        let response = Response::Applied(vec![applied], Vec::new());
        if is_retry {
            self.cx.out.respond(request_id, response);
            return Ok(());
        }
        let record = WorkloadRecord::new(uid, Source::Local, manifest, self.cx.env.now.wall_ms);
        let record = WorkloadRecord { one_off: Some(one_off), ..record };
        let changes = vec![PendingChange::Insert(Box::new(record))];
        self.check_workload_limit(&changes)?;
        self.check_cycles(&changes)?;
        self.check_capacity(&changes, false)?;
        self.commit_changes(changes, Reply::Response(request_id, response));
        Ok(())
    }

    /// Removes a finished one-off run with auto-remove set, if the client has not removed it in
    /// time.
    pub(super) fn auto_remove_one_off(&mut self, uid: &Uid) {
        let now = self.cx.now();
        let (soon, later) =
            (self.cx.deadline_in(limits::ONE_OFF_REMOVAL_POLL_INTERVAL_MS), self.cx.retry_at());
        let can_commit =
            self.pending_commit.is_none() && self.drain.is_none() && self.accepts_changes();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some(at) = workload.auto_remove_at() else { return };
        let must_wait = workload.operation.retry_at.is_some_and(|at| at > now)
            || workload.persist.commit_pending;
        if at <= now && !must_wait {
            // Set a retry time first, so that a failed commit is not retried immediately.
            workload.operation.retry_at = Some(if can_commit { later } else { soon });
            if can_commit {
                let text =
                    format!("removing finished one-off run {}", workload.record().manifest.key);
                let removal = PendingChange::Action(uid.clone(), WorkloadAction::Remove);
                self.commit_changes(vec![removal], Reply::Log(text));
            }
        }
        // The removal time depends on the workload's status, which was just published, so update
        // its timer.
        self.schedule_requeue(uid);
    }
}
