//! Handles the results of engine operations, such as create, start and remove, and updates the
//! affected workload.

use super::Reconciler;
use crate::domain::engine::full_compare::resolve_untracked;
use crate::domain::ids::{OperationId, Uid};
use crate::domain::protocol::OperationResult;
use crate::domain::runtime::{EngineError, EngineErrorKind};
use crate::domain::status::TaskState;
use crate::domain::workload::{FollowUp, InFlight, InFlightKind, Slot, Workload};

impl Reconciler {
    pub(super) fn on_operation_done(
        &mut self,
        operation: OperationId,
        mut result: Result<OperationResult, EngineError>,
    ) {
        let Self { cx, engine, engine_recovery, gc, journal, operations, .. } = self;
        // Offer the result of an engine operation to each component. Only the component or workload
        // that started the operation acts on it.
        engine.on_operation_done(cx, operation, &result);
        if let Some(application) = journal.on_operation_done(cx, operation, &result) {
            gc.note_possibly_unused_network(application);
        }
        gc.on_operation_done(cx, operation, result.as_ref().err());
        let timed_out = matches!(&result, Err(error) if error.kind == EngineErrorKind::Timeout);
        let Some((uid, in_flight)) = operations.finish(cx, operation, timed_out) else { return };
        if in_flight.kind == InFlightKind::RemoveNetwork
            && let Some(key) = cx.workloads.get(&uid).map(Workload::key).cloned()
        {
            gc.finish_network_removal(cx, &key.application);
        }
        if let Err(error) = &mut result {
            engine_recovery.reclassify(cx, &uid, in_flight.kind, error);
        }
        cx.update(&uid, |workload, context| {
            workload.count_call_result(in_flight.kind, result.as_ref().err(), context)
        });
        match result {
            Ok(outcome) => self.on_operation_succeeded(&uid, in_flight, outcome),
            Err(error) => {
                if error.kind == EngineErrorKind::Unreachable {
                    self.engine.schedule_relist(&self.cx);
                }
                if error.kind == EngineErrorKind::HostPath {
                    self.catalog.on_host_path_missing(&uid);
                }
                self.on_operation_failed(&uid, &in_flight, &error);
            }
        }
        self.cx.update(&uid, |workload, _| workload.apply_deferred_events());
    }

    /// Returns the slot of the container that must be inspected again, because an engine outage may
    /// explain `result`.
    fn slot_with_doubtful_result(
        &self,
        uid: &Uid,
        kind: InFlightKind,
        result: &OperationResult,
    ) -> Option<Slot> {
        let engine = &self.engine;
        match (kind, result) {
            (InFlightKind::Inspect(slot), OperationResult::NotFound) => {
                engine.may_be_on_lost_engine(&self.cx, uid).then_some(slot)
            }
            (InFlightKind::Inspect(slot), OperationResult::Found(details)) => {
                (engine.is_outage_suspected() && !details.state.is_live()).then_some(slot)
            }
            // An engine that shuts down finishes a pending start and then stops the container, so
            // wait for the container list that attributes the exit to the outage.
            (
                InFlightKind::Start(slot),
                OperationResult::Started(details)
                | OperationResult::StartedWithOldResources(details),
            ) => {
                let is_outage = engine.is_outage_suspected() || engine.missed_events();
                (is_outage && !details.state.is_live()).then_some(slot)
            }
            _ => None,
        }
    }

    fn on_operation_succeeded(&mut self, uid: &Uid, in_flight: InFlight, result: OperationResult) {
        let InFlight { kind, resource_update, .. } = in_flight;
        if let Some(slot) = self.slot_with_doubtful_result(uid, kind, &result) {
            let context = self.cx.env.context();
            if let Some(workload) = self.cx.workloads.get_mut(uid) {
                workload.inspect_later(slot, context);
            }
            return;
        }
        let Self { cx, engine, engine_recovery, .. } = self;
        let mut limits = resource_update.map(|update| *update);
        if matches!(result, OperationResult::StartedWithOldResources(_)) {
            limits = None;
        }
        let context = cx.env.context();
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        match (kind, result) {
            (InFlightKind::Inspect(slot), OperationResult::NotFound) => {
                cx.workloads.unindex_container(uid, slot);
                cx.update(uid, |workload, context| workload.observe_absent(slot, context));
            }
            (InFlightKind::Inspect(slot), OperationResult::Found(details)) => {
                // If the agent does not know the container's ID yet and looked it up by name, the
                // container belongs to the workload only if its labels contain the workload's UID.
                let labels_match = details.labels.as_ref().is_some_and(|labels| labels.uid == *uid);
                if workload.container_id(slot).is_none() && !labels_match {
                    workload.on_name_taken(slot, context);
                } else {
                    let id = details.id.clone();
                    let details = engine.override_if_lost(workload, *details);
                    let is_outage = engine.missed_events()
                        || engine_recovery.may_have_caused_exit(workload, &details, context);
                    workload.on_container_found(slot, details, is_outage, context);
                    cx.workloads.index_container(&id, uid);
                }
            }
            (InFlightKind::CheckPaths, OperationResult::HostPathsOk) => {
                workload.on_host_paths_found()
            }
            (InFlightKind::Preflight(generation), OperationResult::PreflightOk) => {
                workload.on_host_paths_found();
                workload.on_preflight_passed(generation)
            }
            (InFlightKind::Preflight(generation), OperationResult::RepoDigest(digest)) => {
                workload.on_host_paths_found();
                workload.on_repo_digest_found(generation, digest)
            }
            (InFlightKind::EvictImage, OperationResult::Removed) => workload.on_image_evicted(),
            (InFlightKind::UndoUpdate, OperationResult::Undone) => workload.on_update_undone(),
            (InFlightKind::Snapshot(step, generation), OperationResult::SnapshotStepDone) => {
                workload.on_snapshot_step_done(step, generation, None, context)
            }
            (InFlightKind::Create, OperationResult::Created(id)) => {
                workload.on_created(id.clone());
                cx.workloads.index_container(&id, uid);
            }
            (
                InFlightKind::Start(slot),
                OperationResult::Started(details)
                | OperationResult::StartedWithOldResources(details),
            ) => {
                // Engines have been seen to report success without starting the container.
                if workload.has_started(slot, &details) {
                    workload.expect_start_event(
                        &details.id,
                        engine.start_event_deadline(context.now.instant),
                    );
                }
                workload.on_started(slot, *details, limits, context);
            }
            (InFlightKind::Signal(_), OperationResult::Signaled) => {}
            (InFlightKind::Resize, OperationResult::Resized) => {
                workload.on_resize_applied(Slot::Current, limits)
            }
            (InFlightKind::Kill(task), OperationResult::Signaled) => {
                self.tasks.end(cx, task, TaskState::Done, String::new())
            }
            (InFlightKind::ReadOutput(_), OperationResult::Output(text)) => {
                workload.store_failure_output(&text)
            }
            (InFlightKind::Remove, OperationResult::Removed) => {
                cx.workloads.unindex_container(uid, Slot::Retired);
                cx.update(uid, |workload, _| workload.pop_retired());
            }
            (InFlightKind::RemoveVolumes(cleanup), OperationResult::VolumesRemoved) => {
                workload.on_volume_cleanup_done(cleanup)
            }
            (InFlightKind::RemoveNetwork, OperationResult::NetworkRemoved) => {
                workload.on_network_removal_done()
            }
            (kind, result) => {
                workload.on_unknown_result(context);
                cx.out
                    .warn(format!("bug: operation {kind:?} returned unexpected result {result:?}"));
            }
        }
        if kind == InFlightKind::Inspect(Slot::Current) {
            resolve_untracked(cx, &self.journal, uid);
        }
    }

    fn on_operation_failed(&mut self, uid: &Uid, in_flight: &InFlight, error: &EngineError) {
        let context = self.cx.env.context();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let retired = workload.container(Slot::Retired).map(|container| container.name.clone());
        match in_flight.kind {
            InFlightKind::Inspect(slot) => workload.inspect_later(slot, context),
            InFlightKind::Preflight(generation) if generation != workload.record().generation => {}
            InFlightKind::Create | InFlightKind::CheckPaths | InFlightKind::Preflight(_) => {
                match workload.on_create_failed(error, context) {
                    // No image pull starts while reconciliation is paused or the agent is shutting
                    // down. The next attempt to create the container reports the missing image
                    // again.
                    Some(FollowUp::Pull) if self.cx.env.suspended => {}
                    Some(FollowUp::Pull) => {
                        self.images.begin_pull(&mut self.cx, &mut self.tasks, uid)
                    }
                    Some(FollowUp::Relist) => self.engine.schedule_relist(&self.cx),
                    None => {}
                }
            }
            InFlightKind::Start(slot) => {
                if workload.replace_if_damaged(slot, error, context) {
                    let key = workload.key();
                    self.cx.out.warn(format!(
                        "{key}: recreating a container that does not start after a reboot: {error}"
                    ));
                } else {
                    workload.on_start_failed(slot, error, context);
                }
            }
            InFlightKind::Signal(slot) => workload.on_signal_failed(slot, error, context),
            InFlightKind::Resize => {
                workload.on_resize_failed(in_flight.resource_update.as_deref(), error, context)
            }
            InFlightKind::Kill(task) => {
                workload.mark_stale(Slot::Current);
                self.tasks.end(&mut self.cx, task, TaskState::Failed, error.to_string());
            }
            InFlightKind::ReadOutput(_) => workload.store_failure_output(""),
            InFlightKind::Remove => {
                workload.on_removal_failed(error.to_string(), context.now.instant)
            }
            InFlightKind::EvictImage if !error.kind.is_result_unknown() => {
                workload.on_image_evicted();
                self.cx.out.warn(format!("failed to make room for an image: {error}"));
            }
            InFlightKind::EvictImage => workload.on_unknown_result(context),
            InFlightKind::UndoUpdate => {
                workload.on_update_undone();
                let key = workload.key();
                self.cx.out.warn(format!("failed to clean up after the update of {key}: {error}"));
            }
            InFlightKind::Snapshot(step, generation) => {
                workload.on_snapshot_step_done(step, generation, Some(error), context);
                self.cx.out.warn(format!("{}: {error}", workload.key()));
            }
            InFlightKind::RemoveVolumes(_) | InFlightKind::RemoveNetwork
                if error.kind.is_result_unknown() =>
            {
                workload.on_unknown_result(context)
            }
            InFlightKind::RemoveVolumes(cleanup) => {
                workload.on_volume_cleanup_done(cleanup);
                let key = workload.key();
                self.cx.out.warn(format!("failed to remove the volumes of {key}: {error}"));
            }
            InFlightKind::RemoveNetwork => {
                workload.on_network_removal_done();
                self.cx.out.warn(format!("failed to remove an unused network: {error}"));
            }
            InFlightKind::DeleteRecord(_) => {}
        }
        if let (InFlightKind::Inspect(Slot::Retired) | InFlightKind::Remove, Some(name)) =
            (in_flight.kind, retired)
        {
            self.journal.fail_entry(&mut self.cx, &name, &error.to_string());
        }
    }
}
