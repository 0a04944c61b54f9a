//! The reconcile pass: takes each workload that is queued for reconciliation, acts until nothing is
//! left to do for it, then publishes its status.

use std::mem;

use super::Reconciler;
use crate::domain::dependencies;
use crate::domain::ids::Uid;
use crate::domain::persistence::CommitKind;
use crate::domain::ports::PortGate;
use crate::domain::protocol::Effect;
use crate::domain::reconcile::decision::{self, Decision};
use crate::domain::reconcile::plan::{self, PlanContext};
use crate::domain::reconcile::stop;
use crate::domain::record::Desired;
use crate::domain::status::Blocker;
use crate::domain::workload::Workload;
use crate::limits;

/// The work done by reconcile passes since the counters were last read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PassStats {
    /// The number of workloads that the reconcile passes processed.
    pub due: u64,
    /// The number of actions that the reconcile passes executed, such as creating or stopping a
    /// container.
    pub actions: u64,
}

impl Reconciler {
    /// Returns the statistics of the reconcile passes since the last call, and resets them.
    pub fn take_pass_stats(&mut self) -> PassStats {
        mem::take(&mut self.pass_stats)
    }

    /// Schedules the workload to be reconciled again at the next time when a timer could change its
    /// plan.
    pub(super) fn schedule_requeue(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get(uid) else { return };
        self.cx.workloads.set_requeue(uid, workload.next_deadline(self.cx.env.context()));
    }

    pub(super) fn run_pass(&mut self) {
        let bound = limits::MAX_PASS_ITERATIONS_PER_WORKLOAD * (self.cx.workloads.len() + 1);
        let mut iterations = 0;
        while let Some(uid) = self.next_due() {
            self.reconcile_in_order(uid);
            iterations += 1;
            if iterations == bound {
                // Workloads that are still queued for reconciliation are handled with the next
                // event.
                return self.report_endless_loop("the reconcile pass did not terminate");
            }
        }
        for queue_key in self.gc.begin_sweep() {
            self.reconcile_workload(&queue_key.uid);
        }
        if let Some(orphans) = self.gc.end_sweep() {
            self.journal.sweep_orphans(&mut self.cx, &orphans);
        }
    }

    /// Returns the next workload to reconcile. Workloads that wait for a host port or a start slot
    /// come last, because a queued workload may release the port or come first in the start order.
    fn next_due(&mut self) -> Option<Uid> {
        if let Some(uid) = self.cx.workloads.pop_due() {
            return Some(uid);
        }
        self.advance_releases();
        self.ports.wake(&mut self.cx);
        self.resources.gpus.wake(&mut self.cx);
        self.cx.workloads.pop_due().or_else(|| self.operations.next_start(self.cx.now()))
    }

    fn advance_releases(&mut self) {
        let may_act = self.engine.is_ready() && !self.cx.env.suspended;
        let uids = self.releases.advance(&mut self.cx, may_act);
        if !uids.is_empty() {
            let kind = CommitKind::ObservedState(uids.clone());
            self.journal.commit_records(&mut self.cx, kind, &uids, None);
            // The cluster workloads that a release prunes stop and start with its steps.
            self.sources.request_sync();
        }
    }

    /// Reports that a reconcile loop reached its iteration limit, which only a bug can cause. Debug
    /// builds panic; release builds log a warning, count it in a metric and carry on.
    fn report_endless_loop(&mut self, description: &str) {
        debug_assert!(false, "{description}");
        self.loop_overruns += 1;
        self.cx.out.warn(format!("bug: {description}"));
    }

    /// Reconciles workload `uid` after those of its dependencies that are also queued for
    /// reconciliation, so that its start is decided on their current state.
    fn reconcile_in_order(&mut self, uid: Uid) {
        let mut path = vec![uid];
        while let Some(uid) = path.pop() {
            match self.cx.workloads.pop_due_dependency(&uid) {
                Some(dependency) => path.extend([uid, dependency]),
                None => self.reconcile_workload(&uid),
            }
        }
    }

    /// Plans and executes decisions for one workload until nothing is left to do, then schedules
    /// its next timer and publishes its status.
    pub(super) fn reconcile_workload(&mut self, uid: &Uid) {
        self.catalog.update_workload(&mut self.cx, uid);
        self.sources.cluster.update_lease_of(&mut self.cx, uid);
        self.releases.track(&self.cx, uid);
        self.ports.begin_pass(&mut self.cx, uid);
        self.resources.gpus.begin_pass(uid);
        let is_idle = !self.engine.is_ready() || self.cx.env.suspended;
        self.engine_recovery.track(&mut self.cx, uid);
        self.expire_hooks(uid);
        let context = self.cx.env.context();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        self.pass_stats.due += 1;
        let waited_for_port = workload.awaits_port();
        workload.begin_pass(context);
        if !is_idle {
            workload.retry_update(waited_for_port, context);
        }
        for (level, message) in workload.take_log_lines(context) {
            self.cx.out.emit(Effect::Log(level, message));
        }
        dependencies::check_window(&mut self.cx, uid);
        self.engine.check_start_event_received(&mut self.cx, uid);
        self.operations.end_overdue_waits(&mut self.cx, uid);
        if self.engine.adopt(&mut self.cx, uid, false).is_some() {
            self.catalog.update_workload(&mut self.cx, uid);
        }
        self.images.leave_pull_if_unneeded(&mut self.cx, &mut self.tasks, uid);
        self.cx.update(uid, Workload::apply_pull_error);
        self.dependencies.namespace_owners.refresh(&mut self.cx, uid);
        self.dependencies.update_old_revision_active(&mut self.cx, uid);
        self.resources.detect_rejected_resize(&self.cx, uid);
        // Each planning iteration either changes the workload's record in preparation for an engine
        // operation or sends one. The iteration limit only turns an endless loop into a logged bug.
        let mut is_waiting = false;
        for iteration in 0.. {
            let Some(workload) = self.cx.workloads.get(uid) else { return };
            let decision = plan::plan(workload, &self.plan_context(workload));
            if decision == Decision::Nothing
                || self.operations.must_wait_for_slow_slot(workload)
                || self.gc.try_defer(workload, &decision, self.cx.env.capabilities)
            {
                break;
            }
            is_waiting = decision == Decision::WaitForDependencies;
            if is_waiting {
                break;
            }
            if decision == Decision::Quiesced {
                self.cx.update(uid, |workload, _| workload.defer(Blocker::Quiesced));
                break;
            }
            if iteration == limits::MAX_DECISIONS_PER_RECONCILE {
                self.report_endless_loop(&format!("planning did not converge: {decision:?}"));
                break;
            }
            let starts = decision::leads_to_start(workload, &decision);
            let is_urgent = plan::is_stopping_for_disconnect(workload, self.cx.now());
            if !self.mode.is_draining() && !is_urgent {
                // Defer a start before the dependency check, which would be remembered as passed
                // although the restart of the engine stops the dependencies too.
                if self.engine_recovery.defers(workload, &decision) {
                    self.cx.update(uid, |workload, _| workload.defer(Blocker::EngineRestart));
                    break;
                }
                is_waiting = match self.ports.check(&mut self.cx, uid, &decision) {
                    PortGate::Open if !self.resources.gpus.allows(&mut self.cx, uid, &decision) => {
                        true
                    }
                    PortGate::Open => !self.dependencies.allows(&mut self.cx, uid, &decision),
                    PortGate::Closed => true,
                    PortGate::Replan => continue,
                };
                if is_waiting
                    || starts && !self.operations.try_acquire_start_slot(&mut self.cx, uid)
                {
                    break;
                }
            }
            self.pass_stats.actions += 1;
            self.execute(uid, decision);
        }
        // While a workload's update waits for other workloads, remove its containers that are no
        // longer needed.
        if let Some(workload) = self.cx.workloads.get(uid)
            && is_waiting
            && !workload.is_busy()
        {
            self.execute(uid, stop::plan_retired(workload, self.cx.now()));
        }
        self.dependencies.record_waits(&mut self.cx, uid, is_waiting, self.engine.is_ready());
        self.polls.queue_if_due(&self.cx, uid);
        self.update_hooks(uid);
        self.schedule_requeue(uid);
        self.journal.resolve_finished_entries(&mut self.cx, uid);
        self.cx.queue_flush_if_dirty(uid);
        self.update_probe(uid);
        // A job that finishes frees its host ports without a change to the desired state.
        if self.cx.workloads.get(uid).is_some_and(Workload::has_released_ports) {
            self.sources.reconsider_rejected();
        }
        self.publish(uid);
        self.dependencies.notify_dependents(&mut self.cx, uid);
        self.dependencies.namespace_owners.notify(&mut self.cx, uid);
        self.tasks.end_completed(&mut self.cx, uid);
        self.mode.update_drain_progress(&self.cx, uid);
        self.mark_successor(uid);
        self.auto_remove_one_off(uid);
    }

    /// Tells the prober which container to health check, on engines that do not run the checks.
    fn update_probe(&mut self, uid: &Uid) {
        if let Some(workload) = self.cx.workloads.get_mut(uid)
            && workload.update_probe_target(self.cx.env.context())
        {
            self.cx.out.emit(Effect::Probe(uid.clone(), workload.probe_target().cloned()));
        }
    }

    /// Queues the workload that waits to take over the volumes of the pruned workload `uid`, once
    /// that has stopped.
    fn mark_successor(&mut self, uid: &Uid) {
        let workloads = &self.cx.workloads;
        let Some(old) = workloads.get(uid).filter(|it| it.is_being_pruned()) else { return };
        let blocker = Blocker::PredecessorRemoval(old.key().clone());
        let successor = workloads.of_application(&old.key().application).find(|it| {
            it.blocked_on() == Some(&blocker) && !it.is_being_pruned() && !it.takes_over_from(old)
        });
        if let Some(successor) = successor.map(|it| it.uid().clone()) {
            self.cx.workloads.mark(&successor);
        }
    }

    pub(super) fn plan_context<'a>(&'a self, workload: &Workload) -> PlanContext<'a> {
        let key = workload.key();
        let is_active = workload.record().desired != Desired::Deleted;
        // Workloads that are being removed need their application's network only while they still
        // have a container.
        let needs_network = |other: &Workload| {
            let record = other.record();
            let is_in_use =
                record.desired != Desired::Deleted || record.containers().next().is_some();
            is_in_use && other.uid() != workload.uid()
        };
        let waits_for_orphan = workload.has_no_container() && self.engine.has_running_orphan(key);
        let mut alternates = self.cx.workloads.alternates(&workload.record().manifest);
        PlanContext {
            context: self.cx.env.context(),
            engine_ready: self.engine.is_ready(),
            old_workload_exists: is_active
                && (waits_for_orphan || self.cx.workloads.being_removed(key).next().is_some()),
            predecessor: alternates.find(|one| workload.takes_over_from(one)),
            network_being_removed: self.gc.is_removing_network(&key.application),
            foreign_container: self.engine.foreign_container(&self.cx, key),
            last_of_application: !is_active
                && !self.cx.workloads.of_application(&key.application).any(needs_network),
            mode: self.mode.mode_for(workload),
            dependency_gate: self.dependencies.gate(&self.cx, workload),
        }
    }
}
