//! Implements quiesce, a temporary pause of reconciliation. Requests are still stored and container
//! state is still observed and recorded, but nothing is changed on the engine.
//!
//! The planner enforces the pause for workloads. Work that starts elsewhere, such as queued pulls
//! and orphan cleanup, checks `is_suspended`.

use super::Reconciler;
use super::drain::draining_rejection;
use crate::domain::ids::{RequestId, TaskId};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::commit::{CommitError, Write};
use crate::domain::protocol::request::WorkloadAction;
use crate::domain::protocol::response::{Rejection, Response};
use crate::domain::reconcile::plan::Mode;
use crate::domain::record::quiesce::Quiesce;
use crate::domain::status::task::TaskState;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::Workload;
use crate::domain::workload::dependency_state::DrainRank;

impl Reconciler {
    /// Returns whether the agent is reconciling, quiesced or draining. For a drain, also says
    /// whether this workload may be stopped yet.
    pub(super) fn mode(&self, workload: &Workload) -> Mode {
        match (&self.drain, &self.quiesced) {
            (Some(drain), _) => Mode::Draining(drain.may_stop_rank(DrainRank::in_drain(workload))),
            (None, Some(_)) => Mode::Quiesced,
            (None, None) => Mode::Reconciling,
        }
    }

    /// Returns when the current quiesce expires.
    pub(super) fn quiesce_deadline(&self) -> Option<BootInstant> {
        self.quiesced.as_ref().map(|quiesced| quiesced.until)
    }

    /// Restores the quiesce recorded in the store, unless it has expired or the host has rebooted.
    /// Called once at startup, before any event is handled.
    pub(super) fn restore_quiesce(&mut self, stored: Option<Quiesce>) {
        let Some(stored) = stored else { return };
        if stored.boot != self.cx.env.boot {
            self.cx.commit(CommitKind::Bookkeeping, vec![Write::Quiesce(None)]);
            return self.cx.out.info("reconciliation resumed: the host was rebooted");
        }
        if stored.is_expired(self.cx.env.context()) {
            self.cx.commit(CommitKind::Bookkeeping, vec![Write::Quiesce(None)]);
            return self.cx.out.info("reconciliation resumed: the pause expired");
        }
        let remaining = stored.until.since(self.cx.now());
        let text =
            format!("reconciliation is still paused for another {} s", remaining.0.div_ceil(1_000));
        self.cx.out.info(text);
        self.quiesced = Some(stored);
        self.cx.env.suspended = true;
    }

    // --- requests ---

    pub(super) fn handle_quiesce(&mut self, request_id: RequestId, duration: Millis) {
        let quiesce = Quiesce::begin(self.quiesced.as_ref(), duration, self.cx.env.context());
        let write = Write::Quiesce(Some(quiesce.clone()));
        self.cx.commit(CommitKind::Quiesce(request_id, Some(quiesce)), vec![write]);
    }

    pub(super) fn handle_resume(&mut self, request_id: RequestId) {
        if self.quiesced.is_none() && !self.cx.store.has_quiesce_in_flight() {
            let text = "reconciliation is not paused, so there is nothing to resume".to_owned();
            return self.cx.out.respond(request_id, Response::Done(text));
        }
        self.cx.commit(CommitKind::Quiesce(request_id, None), vec![Write::Quiesce(None)]);
    }

    /// Handles the result of committing a quiesce or resume request, and responds to the request.
    pub(super) fn on_quiesce_written(
        &mut self,
        request_id: RequestId,
        quiesce: Option<Quiesce>,
        result: Result<(), CommitError>,
    ) {
        if (result.is_err() || self.drain.is_some()) && !self.cx.store.has_quiesce_in_flight() {
            // Overwrite the stored quiesce with the intended state, because a failed commit may
            // have been written anyway. Also, a draining agent relies on its successor to restart
            // the workloads, so the successor must not start paused.
            let intended = self.quiesced.clone().filter(|_| quiesce.is_some());
            self.cx.commit(CommitKind::Bookkeeping, vec![Write::Quiesce(intended)]);
        }
        let response = match (quiesce, result) {
            (Some(_), Ok(())) if self.drain.is_some() => Response::Rejected(draining_rejection()),
            (Some(_), Err(error)) => Response::Rejected(Rejection::Store(format!(
                "failed to pause reconciliation, because the store write failed: {error}"
            ))),
            (Some(quiesce), Ok(())) => Response::Done(self.begin_quiesce(quiesce)),
            (None, result) => {
                self.end_quiesce("requested by a user");
                let done = "reconciliation resumed, starting with a full compare".to_owned();
                match result {
                    Ok(()) => Response::Done(done),
                    Err(text) => Response::Rejected(Rejection::Store(format!(
                        "{done}; however, the store write failed, so the pause returns if the \
                         agent restarts before it expires: {text}"
                    ))),
                }
            }
        };
        self.cx.out.respond(request_id, response);
    }

    /// Rejects a kill request while reconciliation is quiesced. A signal is not desired state that
    /// could be queued, so it is sent immediately or not at all.
    pub(super) fn check_signal_not_quiesced(
        &self,
        action: &WorkloadAction,
    ) -> Result<(), Rejection> {
        let Some(quiesced) =
            self.quiesced.as_ref().filter(|_| matches!(action, WorkloadAction::Kill(_)))
        else {
            return Ok(());
        };
        let remaining = quiesced.until.since(self.cx.now()).0.div_ceil(1_000);
        Err(Rejection::Conflict(format!(
            "reconciliation is paused for another {remaining} s, and signals cannot be queued; \
             run `bargee resume` first"
        )))
    }

    /// Discards the user-requested signals that have not been sent yet, and fails their tasks with
    /// `reason`.
    pub(super) fn drop_signals(&mut self, reason: &str) {
        let taken =
            self.cx.workloads.iter_mut().filter_map(|workload| workload.stop.pending_kill.take());
        let tasks: Vec<TaskId> = taken.map(|(task, _)| task).collect();
        for task in tasks {
            self.end_task(task, TaskState::Failed, format!("the signal was not sent: {reason}"));
        }
    }

    // --- begin and end -------------------------------------------------------------------------

    fn begin_quiesce(&mut self, quiesce: Quiesce) -> String {
        // Round the remaining time up, because the commit took a moment.
        let duration = Millis::seconds(quiesce.until.since(self.cx.now()).0.div_ceil(1_000))
            .to_compact_string();
        let qualifier = if self.quiesced.is_some() { "another " } else { "" };
        let text = format!(
            "reconciliation paused for {qualifier}{duration}; changes are queued until the pause \
             expires, `bargee resume` is run, or the host reboots"
        );
        self.quiesced = Some(quiesce);
        self.cx.env.suspended = true;
        self.cx.out.info(text.clone());
        self.drop_signals("reconciliation was paused");
        // Reconcile all workloads, so that those with pending work show the pause in their status.
        self.cx.workloads.mark_all();
        text
    }

    /// Ends the quiesce if it has expired.
    pub(super) fn end_quiesce_if_expired(&mut self) {
        if self.quiesced.as_ref().is_some_and(|quiesced| quiesced.is_expired(self.cx.env.context()))
        {
            // An expired quiesce in the store has no effect, so clearing it is optional. Skip that
            // if it could overwrite a longer quiesce that is being committed.
            if !self.cx.store.has_quiesce_in_flight() {
                self.cx.commit(CommitKind::Bookkeeping, vec![Write::Quiesce(None)]);
            }
            self.end_quiesce("the pause expired");
        }
    }

    /// Resumes reconciliation, always starting with a full compare. If the engine is unreachable,
    /// the full compare happens when it reconnects.
    fn end_quiesce(&mut self, reason: &str) {
        let Some(quiesced) = self.quiesced.take() else { return };
        self.cx.env.suspended = self.drain.is_some();
        let paused_secs = self.cx.now().since(quiesced.since).0 / 1_000;
        self.cx.out.info(format!("reconciliation resumed after {paused_secs} s: {reason}"));
        if self.engine.up {
            self.engine.list_in_flight = None;
            self.engine.next_list_at = Some(self.cx.now());
        }
        self.start_queued_pulls();
        self.cx.workloads.mark_all();
    }
}
