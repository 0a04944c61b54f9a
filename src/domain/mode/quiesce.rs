//! Implements quiesce, a temporary pause of reconciliation. Requests are still stored and container
//! state is still observed and recorded, but nothing is changed on the engine.
//!
//! The planner enforces the pause for workloads. Work that starts elsewhere, such as queued pulls
//! and orphan cleanup, checks `Env::suspended`.

use super::NodeMode;
use super::drain::draining_rejection;
use crate::domain::ids::RequestId;
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::{CommitError, Rejection, Response, Write};
use crate::domain::record::Quiesce;
use crate::domain::state::Cx;
use crate::domain::tasks::Tasks;
use crate::domain::time::Millis;

impl NodeMode {
    /// Restores the pause of reconciliation recorded in the store, unless it has expired or the
    /// host has rebooted. Called once at startup, before any event is handled.
    pub fn restore_quiesce(&mut self, cx: &mut Cx, stored: Option<Quiesce>) {
        let Some(stored) = stored else { return };
        let is_rebooted = stored.boot != cx.env.boot;
        if is_rebooted || stored.is_expired(cx.env.context()) {
            cx.commit(CommitKind::Bookkeeping, vec![Write::Quiesce(None)]);
            let reason = if is_rebooted { "the host was rebooted" } else { "the pause expired" };
            return cx.out.info(format!("reconciliation resumed: {reason}"));
        }
        let remaining = stored.until.since(cx.now()).0.div_ceil(1_000);
        cx.out.info(format!("reconciliation is still paused for another {remaining} s"));
        self.quiesced = Some(stored);
        cx.env.suspended = true;
    }

    /// Commits a pause of reconciliation. The request is answered once the commit has finished.
    pub fn handle_quiesce(&self, cx: &mut Cx, request_id: RequestId, duration: Millis) {
        let quiesce = Quiesce::begin(self.quiesced.as_ref(), duration, cx.env.context());
        let write = Write::Quiesce(Some(quiesce.clone()));
        cx.commit(CommitKind::Quiesce(request_id, Some(quiesce)), vec![write]);
    }

    /// Commits the end of a pause of reconciliation. The API request is answered once the commit
    /// has finished.
    pub fn handle_resume(&self, cx: &mut Cx, request_id: RequestId) {
        if self.quiesced.is_none() && !cx.store.has_quiesce_in_flight() {
            let text = "reconciliation is not paused, so there is nothing to resume".to_owned();
            return cx.out.respond(request_id, Response::Done(text));
        }
        cx.commit(CommitKind::Quiesce(request_id, None), vec![Write::Quiesce(None)]);
    }

    /// Handles the result of committing a request to pause or resume reconciliation, and responds
    /// to the request.
    pub fn on_quiesce_written(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        request_id: RequestId,
        quiesce: Option<Quiesce>,
        result: Result<(), CommitError>,
    ) {
        if (result.is_err() || self.drain.is_some()) && !cx.store.has_quiesce_in_flight() {
            // Write the intended pause state of reconciliation to the store again. A commit that
            // reported failure may have been written anyway. A pause stored during shutdown would
            // also keep the next agent process from restarting the workloads.
            let intended = self.quiesced.clone().filter(|_| quiesce.is_some());
            cx.commit(CommitKind::Bookkeeping, vec![Write::Quiesce(intended)]);
        }
        let response = match (quiesce, result) {
            (Some(_), Ok(())) if self.drain.is_some() => Response::Rejected(draining_rejection()),
            (Some(_), Err(error)) => Response::Rejected(Rejection::Store(format!(
                "failed to pause reconciliation, because the store write failed: {error}"
            ))),
            (Some(quiesce), Ok(())) => Response::Done(self.begin_quiesce(cx, tasks, quiesce)),
            (None, result) => {
                self.end_quiesce(cx, "requested by a user");
                let done = "reconciliation resumed, starting with a full resync of all containers"
                    .to_owned();
                match result {
                    Ok(()) => Response::Done(done),
                    Err(text) => Response::Rejected(Rejection::Store(format!(
                        "{done}; however, the store write failed, so the pause returns if the \
                         agent restarts before it expires: {text}"
                    ))),
                }
            }
        };
        cx.out.respond(request_id, response);
    }

    /// Rejects a kill request while reconciliation is paused. A signal is not desired state that
    /// could be queued, so it is sent immediately or not at all.
    pub fn check_signal_not_quiesced(&self, cx: &Cx) -> Result<(), Rejection> {
        let Some(quiesced) = &self.quiesced else { return Ok(()) };
        let remaining = quiesced.until.since(cx.now()).0.div_ceil(1_000);
        Err(Rejection::Conflict(format!(
            "reconciliation is paused for another {remaining} s, and signals cannot be queued; \
             run `bargee resume` first"
        )))
    }

    fn begin_quiesce(&mut self, cx: &mut Cx, tasks: &mut Tasks, quiesce: Quiesce) -> String {
        // Round the pause's remaining time up, because storing it took a moment and the message
        // should show the requested duration.
        let duration =
            Millis::seconds(quiesce.until.since(cx.now()).0.div_ceil(1_000)).to_compact_string();
        let qualifier = if self.quiesced.is_some() { "another " } else { "" };
        let text = format!(
            "reconciliation paused for {qualifier}{duration}; changes are queued until the pause \
             expires, `bargee resume` is run, or the host reboots"
        );
        self.quiesced = Some(quiesce);
        cx.env.suspended = true;
        cx.out.info(text.clone());
        tasks.drop_signals(cx, "reconciliation was paused");
        // Reconcile all workloads, so that those with pending work show the pause in their status.
        cx.workloads.mark_all();
        text
    }

    /// Resumes reconciliation if its pause has expired.
    pub fn end_quiesce_if_expired(&mut self, cx: &mut Cx) {
        if self.quiesced.as_ref().is_some_and(|quiesced| quiesced.is_expired(cx.env.context())) {
            // Deleting the expired reconciliation pause from the store is optional, because it has
            // no effect. Skip the deletion while a new pause is being committed, so as not to
            // overwrite the new one.
            if !cx.store.has_quiesce_in_flight() {
                cx.commit(CommitKind::Bookkeeping, vec![Write::Quiesce(None)]);
            }
            self.end_quiesce(cx, "the pause expired");
        }
    }

    /// Resumes reconciliation if it is paused.
    fn end_quiesce(&mut self, cx: &mut Cx, reason: &str) {
        let Some(quiesced) = self.quiesced.take() else { return };
        cx.env.suspended = self.drain.is_some();
        let paused_secs = cx.now().since(quiesced.since).0 / 1_000;
        cx.out.info(format!("reconciliation resumed after {paused_secs} s: {reason}"));
        cx.workloads.mark_all();
    }
}
