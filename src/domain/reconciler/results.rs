//! Handles the results of engine operations, such as create, start and remove, and updates the
//! affected workload.

use super::Reconciler;
use crate::domain::engine::full_compare::resolve_untracked_after_inspect;
use crate::domain::ids::{OperationId, Uid};
use crate::domain::protocol::operation::OperationResult;
use crate::domain::record::resources::ResourceUpdate;
use crate::domain::runtime::container::ContainerDetails;
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::status::task::TaskState;
use crate::domain::workload::{FollowUp, InFlight, InFlightKind, Slot};

impl Reconciler {
    pub(super) fn on_operation_done(
        &mut self,
        operation: OperationId,
        result: Result<OperationResult, EngineError>,
    ) {
        // Every operation belongs to one component, and the others ignore its result.
        if let Some(application) = self.journal.on_operation_done(&mut self.cx, operation, &result)
        {
            self.gc.note_possibly_unused_network(application);
        }
        if self.gc.on_operation_done(&mut self.cx, operation, &result) {
            return;
        }
        let timed_out = matches!(&result, Err(error) if error.kind == EngineErrorKind::Timeout);
        let Some((uid, in_flight)) = self.operations.finish(&mut self.cx, operation, timed_out)
        else {
            return;
        };
        match result {
            Ok(outcome) => self.on_operation_succeeded(&uid, in_flight, outcome),
            Err(error) => {
                if error.kind == EngineErrorKind::Unreachable {
                    self.engine.schedule_relist(&mut self.cx);
                }
                self.on_operation_failed(&uid, &in_flight, &error);
            }
        }
        self.cx.update(&uid, |workload, _| workload.apply_deferred_events());
    }

    fn on_operation_succeeded(&mut self, uid: &Uid, in_flight: InFlight, outcome: OperationResult) {
        let InFlight { kind, resource_update: limits, .. } = in_flight;
        match (kind, outcome) {
            (InFlightKind::Inspect(slot), OperationResult::Found(details)) => {
                self.on_container_found(uid, slot, *details);
                resolve_untracked_after_inspect(&mut self.cx, &self.journal, uid, slot);
            }
            (InFlightKind::Inspect(slot), OperationResult::NotFound)
                if self.engine.may_be_on_lost_engine(&self.cx, uid) =>
            {
                self.cx.update(uid, |workload, context| workload.inspect_later(slot, context));
            }
            (InFlightKind::Inspect(slot), OperationResult::NotFound) => {
                self.cx.workloads.unindex_container(uid, slot);
                self.cx.update(uid, |workload, context| workload.observe_absent(slot, context));
                resolve_untracked_after_inspect(&mut self.cx, &self.journal, uid, slot);
            }
            (InFlightKind::CheckPaths, OperationResult::HostPathsOk) => {
                self.cx.update(uid, |workload, _| workload.on_host_paths_found())
            }
            (InFlightKind::Preflight(generation), OperationResult::PreflightOk) => {
                self.cx.update(uid, |workload, _| workload.on_preflight_passed(generation));
            }
            (InFlightKind::Create, OperationResult::Created(id)) => {
                self.cx.workloads.index_container(&id, uid);
                self.cx.update(uid, |workload, _| workload.on_created(id));
            }
            (InFlightKind::Start(slot), OperationResult::Started(details)) => {
                self.on_started(uid, slot, *details, limits);
            }
            (InFlightKind::Start(slot), OperationResult::StartedWithOldResources(details)) => {
                self.on_started(uid, slot, *details, None);
            }
            (InFlightKind::Signal(_), OperationResult::Signaled) => {}
            (InFlightKind::Resize, OperationResult::Resized) => {
                self.cx
                    .update(uid, |workload, _| workload.on_resize_applied(Slot::Current, limits));
            }
            (InFlightKind::Kill(task), OperationResult::Signaled) => {
                self.tasks.end(&mut self.cx, task, TaskState::Done, String::new());
            }
            (InFlightKind::ReadOutput(_), OperationResult::Output(text)) => {
                self.cx.update(uid, |workload, _| workload.store_failure_output(&text));
            }
            (InFlightKind::Remove, OperationResult::Removed) => {
                self.cx.workloads.unindex_container(uid, Slot::Retired);
                self.cx.update(uid, |workload, _| workload.pop_retired());
            }
            (InFlightKind::RemoveNetwork, OperationResult::NetworkRemoved) => {
                self.on_workload_network_removal_done(uid);
                self.cx.update(uid, |workload, _| workload.on_network_removal_done());
            }
            (kind, outcome) => {
                let text =
                    format!("bug: operation {kind:?} returned unexpected result {outcome:?}");
                self.cx.out.warn(text);
                self.cx.update(uid, |workload, context| workload.on_unknown_result(context));
            }
        }
    }

    /// Handles an inspect that found a container. A container found by name counts as the
    /// workload's only if its labels match.
    fn on_container_found(&mut self, uid: &Uid, slot: Slot, details: ContainerDetails) {
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let labels_match = details.labels.as_ref().is_some_and(|labels| labels.uid == *uid);
        if workload.container_id(slot).is_none() && !labels_match {
            return workload.on_name_taken(slot, self.cx.env.context());
        }
        let details = self.engine.override_if_lost(workload, details);
        let id = details.id.clone();
        workload.on_container_found(
            slot,
            details,
            self.engine.missed_events(),
            self.cx.env.context(),
        );
        self.cx.workloads.index_container(&id, uid);
    }

    /// Handles a successful start call. Checks that the container really ran, because engines have
    /// been seen to report success without starting it.
    fn on_started(
        &mut self,
        uid: &Uid,
        slot: Slot,
        details: ContainerDetails,
        limits: Option<ResourceUpdate>,
    ) {
        if self.cx.workloads.get(uid).is_some_and(|workload| workload.has_started(slot, &details)) {
            self.engine.expect_start_event(&mut self.cx, uid, &details.id);
        }
        self.cx
            .update(uid, |workload, context| workload.on_started(slot, details, limits, context));
    }

    fn on_workload_network_removal_done(&mut self, uid: &Uid) {
        if let Some(workload) = self.cx.workloads.get(uid) {
            let application = workload.key().application.clone();
            self.gc.finish_network_removal(&mut self.cx, &application);
        }
    }

    // --- errors ---

    fn on_operation_failed(&mut self, uid: &Uid, in_flight: &InFlight, error: &EngineError) {
        let context = self.cx.env.context();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        match in_flight.kind {
            InFlightKind::Inspect(slot) => {
                workload.inspect_later(slot, context);
                if slot == Slot::Retired {
                    self.fail_retired_entry(uid, error);
                }
            }
            InFlightKind::Preflight(generation) if generation != workload.record().generation => {}
            InFlightKind::Create | InFlightKind::CheckPaths | InFlightKind::Preflight(_) => {
                match workload.on_create_failed(error, context) {
                    // No pull starts while reconciliation is suspended. The next create reports the
                    // missing image again.
                    Some(FollowUp::Pull) if self.cx.env.suspended => {}
                    Some(FollowUp::Pull) => {
                        self.images.begin_pull(&mut self.cx, &mut self.tasks, uid)
                    }
                    Some(FollowUp::Relist) => self.engine.schedule_relist(&mut self.cx),
                    None => {}
                }
            }
            InFlightKind::Start(slot) => workload.on_start_failed(slot, error, context),
            InFlightKind::Signal(slot) => workload.on_signal_failed(slot, error, context),
            InFlightKind::Resize => {
                workload.on_resize_failed(in_flight.resource_update.as_ref(), error, context)
            }
            InFlightKind::Kill(task) => {
                workload.mark_stale(Slot::Current);
                self.tasks.end(&mut self.cx, task, TaskState::Failed, error.to_string());
            }
            InFlightKind::ReadOutput(_) => workload.store_failure_output(""),
            InFlightKind::Remove => {
                self.fail_retired_entry(uid, error);
                self.cx.update(uid, |workload, context| {
                    workload.on_removal_failed(error.to_string(), context.now.instant)
                });
            }
            InFlightKind::RemoveNetwork => {
                if error.kind.is_result_unknown() {
                    workload.on_unknown_result(context);
                } else {
                    workload.on_network_removal_done();
                    self.cx.out.warn(format!("failed to remove an unused network: {error}"));
                }
                self.on_workload_network_removal_done(uid);
            }
            InFlightKind::DeleteRecord(_) => {}
        }
    }

    /// Records on its journal entry that the first container awaiting removal could not be
    /// inspected or removed.
    fn fail_retired_entry(&mut self, uid: &Uid, error: &EngineError) {
        let first =
            self.cx.workloads.get(uid).and_then(|workload| workload.container(Slot::Retired));
        if let Some(name) = first.map(|instance| instance.name.clone()) {
            self.journal.fail_entry(&mut self.cx, &name, &error.to_string());
        }
    }
}
