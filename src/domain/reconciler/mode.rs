//! Coordinates the reconciler's components when the agent shuts down, stops all workloads before
//! exiting, or resumes after a pause of reconciliation.

use std::collections::BTreeSet;

use super::Reconciler;
use crate::domain::protocol::{DrainOutcome, Effect};
use crate::domain::time::Millis;

impl Reconciler {
    /// Handles the agent's shutdown by treating recent container exits as interruptions rather than
    /// failures, because a host shutdown signals the containers before the agent.
    pub(super) fn on_stopping(&mut self) {
        let context = self.cx.env.context();
        let engine_up = self.engine.is_up();
        let mut reclassified = BTreeSet::new();
        for workload in self.cx.workloads.iter_mut() {
            if workload.on_shutdown(engine_up, context) {
                reclassified.insert(workload.uid().clone());
            }
        }
        for uid in &reclassified {
            // The agent is shutting down and will not reconcile the workload again, so queue the
            // write of its record and publish its status now.
            self.cx.queue_flush_if_dirty(uid);
            self.publish(uid);
        }
    }

    pub(super) fn on_drain(&mut self, per_container: Option<Millis>) {
        if self.mode.is_draining() {
            return;
        }
        if self.mode.quiesced().is_some() {
            // A pause of reconciliation outlasts an agent restart, so nothing would start the
            // workloads again if they were stopped now.
            self.cx.out.info(
                "skipping the drain because reconciliation is paused; leaving workloads running",
            );
            return self.cx.out.emit(Effect::Drained(DrainOutcome::Incomplete));
        }
        self.on_stopping();
        self.mode.begin_drain(&mut self.cx, per_container);
        self.admission.reject_queued(&mut self.cx);
        self.tasks.drop_signals(&mut self.cx, "the agent is shutting down");
        // Cancel image pulls only after shutdown has suspended new work. Otherwise each canceled
        // pull would let a queued one start.
        self.images.cancel_all_pulls(&mut self.cx, &mut self.tasks);
    }

    /// Continues stopping all workloads at shutdown, one group at a time in stop order. Kills the
    /// workloads that still run after the timeout, and finishes when all have stopped or no
    /// progress is possible.
    pub(super) fn advance_drain(&mut self) {
        if self.mode.check_drain_timeout(&mut self.cx) {
            self.run_pass();
        }
        while self.mode.advance_drain_rank(&mut self.cx) {
            self.run_pass();
        }
        self.mode.finish_drain_if_done(&mut self.cx, self.engine.is_ready());
    }

    /// Calls `change`, which may end a pause of reconciliation. If the pause ends, the agent starts
    /// queued image pulls and lists all containers again, or does the listing on reconnect if the
    /// engine is unreachable.
    pub(super) fn with_possible_resume(&mut self, change: impl FnOnce(&mut Self)) {
        let was_quiesced = self.mode.quiesced().is_some();
        change(self);
        if was_quiesced && self.mode.quiesced().is_none() {
            self.engine.relist_if_up(&self.cx);
            self.images.start_queued_pulls(&mut self.cx, &mut self.tasks);
        }
    }
}
