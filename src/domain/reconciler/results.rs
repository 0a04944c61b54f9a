//! Handles the results of engine operations, such as create, start and remove, and updates the
//! affected workload.

use std::mem;

use super::Reconciler;
use crate::domain::engine::full_compare::resolve_untracked_after_inspect;
use crate::domain::ids::{ContainerId, OperationId, Uid};
use crate::domain::protocol::operation::OperationResult;
use crate::domain::record::resources::ResourceUpdate;
use crate::domain::runtime::container::{ContainerDetails, ContainerState, Observation};
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::spec::workload::PullPolicy;
use crate::domain::status::task::TaskState;
use crate::domain::workload::{BlockedOn, InFlight, InFlightKind, Slot};
use crate::limits;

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
                self.on_unknown_result(uid, Some(slot));
            }
            (InFlightKind::Inspect(slot), OperationResult::NotFound) => {
                self.cx.workloads.unindex_container(uid, slot);
                self.cx.update(uid, |workload, context| workload.observe_absent(slot, context));
                resolve_untracked_after_inspect(&mut self.cx, &self.journal, uid, slot);
            }
            (InFlightKind::CheckPaths, OperationResult::HostPathsOk) => {
                self.cx.update(uid, |workload, _| workload.blocked_on = None)
            }
            (InFlightKind::Preflight(generation), OperationResult::PreflightOk) => {
                self.cx.update(uid, |workload, _| {
                    workload.rollout.preflight_generation = Some(generation)
                });
            }
            (InFlightKind::Create, OperationResult::Created(id)) => self.on_created(uid, id),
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
                self.cx.update(uid, |workload, _| workload.cleanup.network_removed = true);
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
        let Some(workload) = self.cx.workloads.get(uid) else { return };
        let has_container_id = workload.container(slot).is_some_and(|i| i.id.is_some());
        let labels_match = details.labels.as_ref().is_some_and(|labels| labels.uid == *uid);
        if !has_container_id && !labels_match && slot == Slot::Retired {
            return self.cx.update(uid, |workload, _| workload.pop_retired());
        }
        if !has_container_id && !labels_match {
            let text = "the name is taken by a container that bargee does not manage; that \
                     container was not changed";
            let error = EngineError::new(EngineErrorKind::Transient, "create container", "", text);
            let is_obsolete = self.is_obsolete_failure(uid, Slot::Next, &error);
            return self.cx.update(uid, |workload, context| {
                if let Some(next) = workload.committed_record_mut().next.take() {
                    workload.names.resolved.push(next.name);
                    workload.persist.dirty = true;
                }
                if !is_obsolete {
                    workload.on_attempt_failed(Slot::Next, &error, context);
                }
            });
        }
        let details = self.engine.override_if_lost(workload, details);
        self.cx.workloads.index_container(&details.id, uid);
        let missed_events = self.engine.missed_events() && slot.may_run();
        self.cx.update(uid, |workload, context| {
            // If events were missed, the inspected container may have exited because the engine
            // went down.
            workload.observed.missed_events |= missed_events;
            workload.observe(slot, details, context);
            workload.promote_if_created();
        });
    }

    fn on_created(&mut self, uid: &Uid, id: ContainerId) {
        self.cx.workloads.index_container(&id, uid);
        self.cx.update(uid, |workload, _| {
            let Some(next) = &mut workload.committed_record_mut().next else { return };
            next.id = Some(id.clone());
            let name = next.name.clone();
            workload.on_created(Slot::Next, name);
            workload.names.conflict = false;
            workload.blocked_on = None;
            workload.persist.dirty = true;
            workload.set_observation(Slot::Next, Observation::Present(Box::new(just_created(id))));
            workload.promote_first();
        });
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
        let Some(workload) = self.cx.workloads.get(uid) else { return };
        let before = workload.container(slot).and_then(|instance| instance.run.as_ref());
        let before = before.map_or(0, |run| run.started_at_ns);
        let id = details.id.clone();
        if details.state.is_live() || details.started_at_ns != before {
            self.engine.expect_start_event(&mut self.cx, uid, &id);
            return self.cx.update(uid, |workload, context| {
                workload.blocked_on = None;
                workload.observe(slot, details, context);
                // On engines that recreate containers to restart them, a container gets its
                // resource limits at creation. Later changes are applied while it runs.
                if let Some(slot) = workload.slot_of(&id).filter(|_| !workload.recreate_on_restart)
                {
                    workload.on_resize_applied(slot, limits);
                }
            });
        }
        let text = "the engine reported a successful start, but the container did not run";
        let error =
            EngineError::new(EngineErrorKind::Transient, "start container", id.as_str(), text);
        self.cx.update(uid, |workload, context| workload.observe(slot, details, context));
        self.on_start_error(uid, slot, &error);
    }

    fn on_workload_network_removal_done(&mut self, uid: &Uid) {
        if let Some(workload) = self.cx.workloads.get(uid) {
            let application = workload.key().application.clone();
            self.gc.finish_network_removal(&mut self.cx, &application);
        }
    }

    // --- errors ---

    fn on_operation_failed(&mut self, uid: &Uid, in_flight: &InFlight, error: &EngineError) {
        match in_flight.kind {
            InFlightKind::Inspect(slot) => {
                if slot == Slot::Retired {
                    self.fail_retired_entry(uid, error);
                }
                self.on_unknown_result(uid, Some(slot));
            }
            InFlightKind::Preflight(generation) if !self.is_at_generation(uid, generation) => {}
            InFlightKind::Create | InFlightKind::CheckPaths | InFlightKind::Preflight(_) => {
                self.on_create_error(uid, error)
            }
            InFlightKind::Start(slot) => self.on_start_error(uid, slot, error),
            InFlightKind::Signal(slot) => self.on_signal_error(uid, slot, error),
            InFlightKind::Resize => {
                self.on_resize_error(uid, in_flight.resource_update.as_ref(), error)
            }
            InFlightKind::Kill(task) => {
                self.tasks.end(&mut self.cx, task, TaskState::Failed, error.to_string());
                self.cx.update(uid, |workload, _| workload.mark_stale(Slot::Current));
            }
            InFlightKind::ReadOutput(_) => {
                self.cx.update(uid, |workload, _| workload.store_failure_output(""))
            }
            InFlightKind::Remove => {
                self.fail_retired_entry(uid, error);
                self.cx.update(uid, |workload, c| {
                    workload.on_removal_failed(error.to_string(), c.now.instant)
                });
            }
            InFlightKind::RemoveNetwork => {
                self.on_workload_network_removal_done(uid);
                if error.kind.is_result_unknown() {
                    return self.on_unknown_result(uid, None);
                }
                self.cx.out.warn(format!("failed to remove an unused network: {error}"));
                self.cx.update(uid, |workload, _| workload.cleanup.network_removed = true);
            }
            InFlightKind::DeleteRecord(_) => {}
        }
    }

    /// Returns true if the workload's spec is still at `generation`.
    fn is_at_generation(&self, uid: &Uid, generation: u64) -> bool {
        self.cx
            .workloads
            .get(uid)
            .is_some_and(|workload| workload.record().generation == generation)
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

    /// Handles an engine call whose result is unknown. The container in `slot` must be inspected
    /// before anything else is decided.
    fn on_unknown_result(&mut self, uid: &Uid, slot: Option<Slot>) {
        self.cx.update(uid, |workload, context| {
            if let Some(slot) = slot {
                workload.mark_stale(slot);
            }
            workload.on_unknown_result(context);
        });
    }

    fn on_create_error(&mut self, uid: &Uid, error: &EngineError) {
        if self.is_obsolete_failure(uid, Slot::Next, error) {
            return self.cx.update(uid, |workload, _| workload.mark_stale(Slot::Next));
        }
        match error.kind {
            EngineErrorKind::ImageNotFound => self.on_image_not_found(uid),
            EngineErrorKind::HostPath => self.on_host_path_missing(uid, error),
            EngineErrorKind::NameConflict => self.on_name_conflict(uid, error),
            kind if kind.is_result_unknown() => {
                // The engine may still complete the create, even while the container is being
                // inspected.
                self.cx.update(uid, |workload, _| workload.mark_create_unconfirmed());
                self.on_unknown_result(uid, Some(Slot::Next));
            }
            EngineErrorKind::InvalidSpec => self.cx.update(uid, |workload, context| {
                workload.release_reserved_name();
                workload.on_attempt_failed(Slot::Next, error, context);
            }),
            // Some engines return an error even though they created the container, so inspect it.
            _ => self.cx.update(uid, |workload, context| {
                workload.mark_stale(Slot::Next);
                workload.on_attempt_failed(Slot::Next, error, context);
            }),
        }
    }

    /// Returns true if the failed call was made for a spec that has since been superseded, so that
    /// the failure must not count against the current spec.
    fn is_obsolete_failure(&self, uid: &Uid, slot: Slot, error: &EngineError) -> bool {
        !error.kind.is_result_unknown()
            && self.cx.workloads.get(uid).is_some_and(|workload| workload.is_superseded(slot))
    }

    fn on_name_conflict(&mut self, uid: &Uid, error: &EngineError) {
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        if !mem::replace(&mut workload.names.conflict, true) {
            return workload.mark_stale(Slot::Next);
        }
        // The container name conflicted twice, yet no container of this workload has it. Give up
        // the name, so that the next attempt generates a new one.
        workload.names.conflict = false;
        workload.mark_create_unconfirmed();
        workload.set_observation(Slot::Next, Observation::Unknown);
        self.cx.update(uid, |workload, context| {
            workload.retire_slot(Slot::Next);
            workload.on_attempt_failed(Slot::Next, error, context);
        });
        // Engines also report a name conflict while they are still creating the container for a
        // client that is gone, such as a killed agent. A container list finds that container, most
        // likely before the next attempt.
        self.engine.schedule_relist(&mut self.cx);
    }

    fn on_image_not_found(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let is_old_revision = *workload.next_hash() != workload.desired_hash;
        let spec = &workload.next_manifest().spec;
        let pulled_old_image = workload.pull.pulled_old_image.as_ref() == Some(&spec.image_ref());
        let pulled = if is_old_revision {
            pulled_old_image
        } else {
            workload.pull.pulled_generation == workload.record().generation
        };
        let text = match (spec.pull, pulled) {
            (PullPolicy::Never, _) => {
                "the image is not present and the pull policy is never; load the image first"
            }
            // The image of the revision that will replace this one is being pulled.
            (_, false) if workload.pull.active => {
                "the image is not present, and a different image is being pulled"
            }
            (_, true) => "the image was pulled, but the engine cannot find it",
            // No pull starts while reconciliation is suspended. The next create reports the missing
            // image again.
            (_, false) if self.cx.env.suspended => return,
            (_, false) => return self.images.begin_pull(&mut self.cx, &mut self.tasks, uid),
        };
        let error =
            EngineError::new(EngineErrorKind::Transient, "find image", spec.image.clone(), text);
        workload.pull.pulled_generation = 0;
        workload.pull.pulled_old_image = None;
        self.cx.update(uid, |workload, context| {
            workload.release_reserved_name();
            workload.on_attempt_failed(Slot::Next, &error, context);
        });
    }

    /// Handles a missing host path, such as a mount source. A workload normally waits for the path
    /// to appear. An update fails instead, because the old revision can keep the service running.
    fn on_host_path_missing(&mut self, uid: &Uid, error: &EngineError) {
        let retry_at = self.cx.deadline_in(limits::HOST_PATH_POLL_INTERVAL_MS);
        self.cx.update(uid, |workload, context| {
            if workload.record().one_off.is_some() && !workload.ran_before() {
                workload.release_reserved_name();
                return workload.on_attempt_failed(Slot::Next, error, context);
            }
            if workload.needs_update() && !workload.recreates_same_revision() {
                return workload.fail_update(error.to_string(), false, context);
            }
            if workload.can_roll_back() {
                return workload.fail_verification(error.to_string(), false, context);
            }
            workload.release_reserved_name();
            workload.blocked_on =
                Some(BlockedOn::HostPath(format!("{}: {}", error.object, error.message)));
            workload.operation.retry_at = Some(retry_at);
        });
    }

    fn on_start_error(&mut self, uid: &Uid, slot: Slot, error: &EngineError) {
        if self.is_obsolete_failure(uid, slot, error) {
            return self.cx.update(uid, |workload, _| workload.mark_stale(slot));
        }
        if error.kind != EngineErrorKind::HostPath && !error.kind.is_result_unknown() {
            // Host paths are checked before the start call, so any other error means that they
            // exist now.
            self.cx.update(uid, |workload, _| workload.blocked_on = None);
        }
        let will_recheck =
            matches!(error.kind, EngineErrorKind::HostPath | EngineErrorKind::ContainerNotFound);
        if !will_recheck && !error.kind.is_result_unknown() {
            self.cx.update(uid, |workload, _| {
                workload.restart.failed_to_start =
                    workload.container(slot).and_then(|container| container.id.clone());
            });
        }
        match error.kind {
            EngineErrorKind::HostPath => self.on_host_path_missing(uid, error),
            EngineErrorKind::ContainerNotFound => {
                self.cx.update(uid, |workload, _| workload.mark_stale(slot))
            }
            EngineErrorKind::NetworkNotFound => self.cx.update(uid, |workload, context| {
                // The container's network was removed. Only a new container can be attached to a
                // new network.
                if slot == Slot::Current && !workload.recreate_on_restart {
                    workload.retire_slot(slot);
                }
                workload.on_attempt_failed(slot, error, context);
            }),
            kind if kind.is_result_unknown() => self.on_unknown_result(uid, Some(slot)),
            EngineErrorKind::Conflict => self.cx.update(uid, |workload, context| {
                // The container is in a state that cannot be started, such as paused or partly
                // removed. Inspect it to find out which.
                workload.mark_stale(slot);
                workload.on_attempt_failed(slot, error, context);
            }),
            _ => self
                .cx
                .update(uid, |workload, context| workload.on_attempt_failed(slot, error, context)),
        }
    }

    fn on_signal_error(&mut self, uid: &Uid, slot: Slot, error: &EngineError) {
        match error.kind {
            // The container is no longer running. An inspect confirms that.
            EngineErrorKind::ContainerNotFound | EngineErrorKind::Conflict => {
                self.cx.update(uid, |workload, _| workload.mark_stale(slot));
            }
            _ => self.on_unknown_result(uid, Some(slot)),
        }
    }

    fn on_resize_error(&mut self, uid: &Uid, sent: Option<&ResourceUpdate>, error: &EngineError) {
        match error.kind {
            // The container is no longer running. It gets the new limits before its next start.
            EngineErrorKind::ContainerNotFound | EngineErrorKind::Conflict => {
                self.cx.update(uid, |workload, _| workload.mark_stale(Slot::Current));
            }
            kind if kind.is_result_unknown() => self.on_unknown_result(uid, Some(Slot::Current)),
            _ => self.cx.update(uid, |workload, context| {
                if let Some(sent) = sent {
                    workload.on_resize_rejected(sent, error, context);
                }
            }),
        }
    }
}

/// Returns the assumed details of a container that was just created and has never been started.
fn just_created(id: ContainerId) -> ContainerDetails {
    ContainerDetails {
        id,
        state: ContainerState::Created,
        labels: None,
        started_at_ns: 0,
        ended_at_ns: 0,
        exit_code: 0,
        oom_killed: false,
        exit_code_unreliable: false,
        error: String::new(),
        pid: 0,
        ip: None,
        ports: Vec::new(),
        image_id: String::new(),
        stop_signal: None,
        health: None,
    }
}
