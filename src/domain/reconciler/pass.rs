//! The reconcile pass: plans each due workload until nothing is left to do for it, then publishes
//! its status.

use super::Reconciler;
use crate::domain::ids::Uid;
use crate::domain::protocol::effect::Effect;
use crate::domain::reconcile::plan::{self, Decision, PlanContext};
use crate::domain::record::Desired;
use crate::domain::workload::Workload;
use crate::domain::workload::timeouts::LastTimeout;
use crate::limits;

impl Reconciler {
    pub(super) fn run_pass(&mut self) {
        // Bound the loop, in case a bug makes workloads mark each other as due forever. Workloads
        // that are still due are then handled with the next event.
        let mut remaining_iterations =
            limits::MAX_PASS_ITERATIONS_PER_WORKLOAD * (self.cx.workloads.len() + 1);
        loop {
            while let Some(uid) = self.cx.workloads.pop_due() {
                self.reconcile_in_order(uid);
                remaining_iterations -= 1;
                if remaining_iterations == 0 {
                    return self.cx.out.warn("bug: the reconcile pass did not terminate");
                }
            }
            // Admit waiting starts only after all due workloads, because a due workload may come
            // earlier in the start order.
            let Some(queue_key) = self.start_limiter.next(self.cx.now()) else { break };
            self.reconcile_in_order(queue_key.uid);
        }
        self.run_deferred_removals();
    }

    /// Plans and executes decisions for one workload until nothing is left to do, then schedules
    /// its next timer and publishes its status.
    pub(super) fn reconcile_workload(&mut self, uid: &Uid) {
        let is_idle = !self.engine_is_ready() || self.cx.env.suspended;
        let context = self.cx.env.context();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        self.pass_stats.due += 1;
        workload.dependencies.awaits_start_slot = false;
        workload.awaits_resume = false;
        workload.apply_timers(context);
        if !is_idle {
            workload.retry_update(context);
        }
        self.log_workload_changes(uid);
        self.check_start_event_received(uid);
        self.release_overdue_start(uid);
        self.abandon_overdue_output_read(uid);
        self.adopt(uid, false);
        self.leave_pull_if_unneeded(uid);
        self.apply_pull_error(uid);
        self.update_old_revision_active(uid);
        self.detect_rejected_resize(uid);
        // Each iteration either changes the record in preparation for an engine operation or sends
        // one. The bound only turns an endless loop into a logged bug.
        let mut is_waiting = false;
        for iteration in 0.. {
            let Some(workload) = self.cx.workloads.get(uid) else { return };
            let decision = plan::plan(workload, &self.plan_context(workload));
            if decision == Decision::Nothing
                || self.must_wait_for_slow_slot(workload)
                || self.deferred_removals.try_defer(workload, &decision)
            {
                break;
            }
            is_waiting = decision == Decision::WaitForDependencies;
            if is_waiting {
                break;
            }
            if decision == Decision::Quiesced {
                self.cx.update(uid, |workload, _| workload.awaits_resume = true);
                break;
            }
            if iteration == 8 {
                self.cx.out.warn(format!("bug: planning did not converge: {decision:?}"));
                break;
            }
            let starts = plan::leads_to_start(workload, &decision);
            is_waiting = self.drain.is_none() && !self.dependencies_allow(uid, &decision);
            if is_waiting || self.drain.is_none() && starts && !self.try_acquire_start_slot(uid) {
                break;
            }
            self.pass_stats.actions += 1;
            self.execute(uid, decision);
        }
        if is_waiting {
            self.clean_up_while_waiting(uid);
        }
        self.record_dependency_waits(uid, is_waiting);
        self.schedule_requeue(uid);
        self.resolve_finished_entries(uid);
        self.cx.queue_flush_if_dirty(uid);
        self.sync_probe_target(uid);
        self.publish(uid);
        self.notify_dependents(uid);
        self.update_tasks(uid);
        self.update_drain_progress(uid);
        self.auto_remove_one_off(uid);
    }

    /// Removes the containers left by older revisions while the workload's new revision waits for
    /// other workloads.
    fn clean_up_while_waiting(&mut self, uid: &Uid) {
        let Some(workload) =
            self.cx.workloads.get(uid).filter(|workload| workload.operation.in_flight.is_none())
        else {
            return;
        };
        let decision = plan::plan_retired(workload, self.cx.now());
        self.execute(uid, decision);
    }

    /// Logs the workload's new failures and other notable changes, each only once.
    fn log_workload_changes(&mut self, uid: &Uid) {
        let context = self.cx.env.context();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        for (level, message) in workload.take_log_lines(context) {
            self.cx.out.emit(Effect::Log(level, message));
        }
    }

    pub(super) fn plan_context<'a>(&'a self, workload: &Workload) -> PlanContext<'a> {
        let key = workload.key();
        let is_active = workload.record().desired != Desired::Deleted;
        // Workloads that are being removed need the network only while they still have a container.
        let needs_network = |other: &Workload| {
            let record = other.record();
            let is_in_use =
                record.desired != Desired::Deleted || record.containers().next().is_some();
            is_in_use && other.uid() != workload.uid()
        };
        let claim = self.engine.unclaimed.get(key).filter(|_| !self.cx.store.is_complete());
        PlanContext {
            context: self.cx.env.context(),
            engine_ready: self.engine_is_ready(),
            old_workload_exists: is_active && self.cx.workloads.being_removed(key).next().is_some(),
            network_being_removed: self.networks_being_removed.contains(&key.application),
            foreign_container: claim.map(|listed| listed.labels.container_name.as_str()),
            last_of_application: !is_active
                && !self.cx.workloads.of_application(&key.application).any(needs_network),
            mode: self.mode(workload),
            dependency_gate: self.dependency_gate(workload),
        }
    }

    /// Returns true if the engine is reachable and its containers have been listed since it last
    /// reconnected or was replaced.
    pub(super) fn engine_is_ready(&self) -> bool {
        self.engine.up && self.engine.listed && self.engine_identity.is_verified()
    }

    /// Returns true if the workload must wait because its engine calls have been timing out. All
    /// such workloads share a single operation slot.
    fn must_wait_for_slow_slot(&self, workload: &Workload) -> bool {
        workload.operation.last_timeout != LastTimeout::None && self.slow_operation.is_some()
    }
}
