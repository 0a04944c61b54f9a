//! Executes the planner's decision for a workload: updates its record and sends at most one engine
//! operation.

use std::sync::Arc;

use super::Reconciler;
use crate::domain::ids::{ImageId, Uid};
use crate::domain::journal::WriteAhead;
use crate::domain::operations::new_container;
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::effect::Effect;
use crate::domain::protocol::operation::{
    ContainerRef, NewContainer, Operation, OperationKind, Signal,
};
use crate::domain::reconcile::plan::Decision;
use crate::domain::record::container::{ContainerRecord, StopRequest};
use crate::domain::record::journal_entry::Intent;
use crate::domain::record::{Desired, WorkloadRecord};
use crate::domain::runtime::container::Observation;
use crate::domain::spec::hash::is_comparable;
use crate::domain::status::task::TaskState;
use crate::domain::workload::{BlockedOn, Dispatch, InFlight, InFlightKind, Slot, Workload};
use crate::limits;

impl Reconciler {
    pub(super) fn execute(&mut self, uid: &Uid, decision: Decision) {
        match decision {
            Decision::Nothing | Decision::Quiesced | Decision::WaitForDependencies => {}
            Decision::Inspect(slot) => self.inspect(uid, slot),
            Decision::Block(blocked_on) => {
                self.cx.update(uid, |workload, _| workload.blocked_on = Some(blocked_on))
            }
            Decision::Pull => self.images.begin_pull(&mut self.cx, &mut self.tasks, uid),
            Decision::Preflight => self.check_update(uid),
            Decision::Create => self.create(uid),
            Decision::Start(slot) => self.start(uid, slot),
            Decision::Stop(slot @ (Slot::Retired | Slot::Previous)) => {
                self.stop_extra_container(uid, slot)
            }
            Decision::Stop(slot) => self.stop(uid, slot),
            Decision::Kill(slot) => self.kill(uid, slot),
            Decision::Resize => self.resize(uid),
            Decision::OperatorKill => self.send_user_signal(uid),
            Decision::ReadOutput => self.read_output(uid),
            Decision::Remove => self.remove_retired(uid),
            Decision::Retire(slot) => self.cx.update(uid, |workload, _| {
                if slot == Slot::Current && workload.needs_update() {
                    // The old revision's restart backoff does not apply to the new revision.
                    workload.committed_record_mut().backoff.until = None;
                }
                workload.retire_slot(slot);
                workload.promote_if_created();
            }),
            Decision::AdoptRollback => self.cx.update(uid, Workload::adopt_rollback),
            Decision::RetireForRestart => {
                self.cx.update(uid, |workload, _| workload.retire_for_restart())
            }
            Decision::RetireForUpdate => {
                self.cx.update(uid, |workload, _| workload.retire_for_update())
            }
            Decision::RollBack => self.cx.update(uid, |workload, _| workload.roll_back()),
            Decision::Recreate => self.cx.update(uid, |workload, _| {
                workload.committed_record_mut().current = None;
                workload.set_observation(Slot::Current, Observation::Unknown);
                workload.persist.dirty = true;
            }),
            Decision::RestartDone => {
                self.cx.update(uid, |workload, _| workload.record_mut().requests.restart.complete())
            }
            Decision::RemoveNetwork => self.remove_network(uid),
            Decision::DeleteRecord => self.delete_record(uid),
        }
    }

    /// Sends an engine operation for a workload. If `write_ahead` requires a commit, the operation runs
    /// only after that commit is durable.
    fn send_operation(
        &mut self,
        uid: &Uid,
        kind: InFlightKind,
        op: OperationKind,
        write_ahead: WriteAhead,
    ) {
        let Some(id) = self.operations.begin(&mut self.cx, uid, kind, &op, &write_ahead) else {
            return;
        };
        let commit_kind = CommitKind::BeforeOperation(uid.clone(), id);
        let commit = |intent| self.journal.commit_records(&mut self.cx, commit_kind, [uid], intent);
        let after = match write_ahead {
            WriteAhead::Nothing => None,
            WriteAhead::Record => Some(commit(None)),
            WriteAhead::Intent(intent) => Some(commit(Some(intent))),
        };
        self.tasks.start(&mut self.cx, uid);
        self.cx.out.emit(Effect::Run(Operation { id, after, kind: op }));
    }

    fn inspect(&mut self, uid: &Uid, slot: Slot) {
        let Some(container_record) =
            self.cx.workloads.get(uid).and_then(|workload| workload.container(slot))
        else {
            return;
        };
        let op = OperationKind::Inspect(container_ref(container_record));
        let name = container_record.name.clone();
        self.journal.start_replay_timer(&mut self.cx, &name);
        self.send_operation(uid, InFlightKind::Inspect(slot), op, WriteAhead::Nothing);
    }

    fn check_update(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get(uid) else { return };
        let op =
            OperationKind::Preflight(workload.record().manifest.clone(), workload.ports_to_check());
        let kind = InFlightKind::Preflight(workload.record().generation);
        self.send_operation(uid, kind, op, WriteAhead::Nothing);
    }

    fn create(&mut self, uid: &Uid) {
        let boot = self.cx.env.boot.clone();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        if matches!(workload.blocked_on, Some(BlockedOn::HostPath(_))) {
            // A missing host path is polled every few seconds, possibly for weeks, so use a check
            // that writes nothing to the store.
            let op = OperationKind::CheckPaths(workload.next_manifest().clone());
            return self.send_operation(uid, InFlightKind::CheckPaths, op, WriteAhead::Nothing);
        }
        if workload.record().next.is_none() {
            let name = self.operations.next_container_name(workload.key());
            workload.committed_record_mut().next = Some(workload.new_container_record(name));
            // The name was just generated, so no container can have it yet.
            workload.set_observation(Slot::Next, Observation::Absent);
            workload.persist.dirty = true;
        }
        let Some(name) = workload.record().next.as_ref().map(|next| next.name.clone()) else {
            return;
        };
        let ContainerRecord { generation, image_id, resources, .. } =
            workload.new_container_record(name.clone());
        let record = workload.committed_record_mut();
        let Some(next) = &mut record.next else { return };
        let changed = record.runs.boot.as_ref() != Some(&boot) || next.generation != generation;
        record.runs.boot = Some(boot);
        (next.generation, next.image_id, next.resources) =
            (generation, image_id.clone(), resources);
        workload.persist.dirty |= changed;
        // The container name is being used again, so its journal entry must not be resolved.
        workload.names.resolved.retain(|resolved_name| *resolved_name != name);
        let dirty = workload.persist.dirty;
        let ports_to_check = workload.ports_to_check();
        let mut manifest = workload.next_manifest().clone();
        if workload.dependencies.assigned_cpus.is_some() {
            let limits = workload.with_assigned_cpus(&manifest.spec.resources);
            Arc::make_mut(&mut manifest).spec.resources = limits;
        }
        let record = WorkloadRecord { manifest, generation, ..workload.record().clone() };
        // If the store is failing, create the container without a journal entry. Its labels are
        // enough to find it later.
        let write_ahead = match (!self.cx.store.is_failing(), self.journal.has_entry_for(&name)) {
            (false, _) => WriteAhead::Nothing,
            (true, false) => WriteAhead::Intent(Intent::Create {
                uid: uid.clone(),
                container_name: name.clone(),
            }),
            (true, true) if dirty => WriteAhead::Record,
            (true, true) => WriteAhead::Nothing,
        };
        let image_id = image_id.map(ImageId::new);
        let new = NewContainer {
            image_id,
            ports_to_check,
            ..new_container(&self.cx, &record, name, self.engine.kind())
        };
        let op = OperationKind::Create(Box::new(new));
        self.send_operation(uid, InFlightKind::Create, op, write_ahead);
    }

    fn start(&mut self, uid: &Uid, slot: Slot) {
        let boot = self.cx.env.boot.clone();
        // If the store is stalled, only the first start waits for its commit. Later starts add
        // nothing to the store's queue.
        let can_write =
            !self.cx.store.is_failing() && !self.cx.store.has_write_ahead_in_flight(uid);
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some(container_record) = workload.container(slot) else { return };
        let (Some(id), has_run) = (container_record.id.clone(), container_record.run.is_some())
        else {
            return;
        };
        // A container that a failed update did not replace was created from an older manifest.
        let hash = &container_record.spec_hash;
        let is_old_revision = is_comparable(hash) && *hash != workload.desired_hash;
        let manifest = if is_old_revision {
            container_record.manifest.clone()
        } else {
            Some(workload.record().manifest.clone())
        };
        if workload.record().runs.boot.as_ref() != Some(&boot) {
            workload.committed_record_mut().runs.boot = Some(boot);
            workload.persist.dirty = true;
        }
        workload.observed.start_event_received = false;
        workload.observed.last_seen_running = Some(id.clone());
        // Persist the exit of the container's previous run first, so that a restarted agent does
        // not mistake the new run for the old one.
        let limits = workload.limits_for_start(slot);
        if let Some(limits) = &limits {
            workload.mark_limits_unconfirmed(slot, limits.to.clone());
        }
        let write_ahead = if workload.persist.dirty && has_run && can_write {
            WriteAhead::Record
        } else {
            WriteAhead::Nothing
        };
        let op = OperationKind::Start(id, manifest, limits.map(Box::new));
        self.send_operation(uid, InFlightKind::Start(slot), op, write_ahead);
    }

    /// Sends the stop signal to the container in `slot`. The stop is persisted first, so that the
    /// resulting exit is never mistaken for a crash.
    fn stop(&mut self, uid: &Uid, slot: Slot) {
        let now = self.cx.now();

        let context = self.cx.env.context();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let unhealthy =
            !self.mode.is_draining() && slot == Slot::Current && workload.stop_is_for_health();
        if unhealthy {
            workload.record_unhealthy_stop(context);
        }
        let Some(details) = workload.observation(slot).details() else { return };
        let id = details.id.clone();
        let started_at_ns = details.started_at_ns;
        let stop_request = StopRequest { container: id.clone(), started_at_ns, unhealthy };
        let stop_spec = &workload.record().manifest.spec.stop;
        let signal =
            self.mode.stop_signal(stop_spec.signal.as_ref().or(details.stop_signal.as_ref()));
        let grace = self.mode.stop_grace(stop_spec.grace);
        workload.stop.deadline = Some(now + grace);
        workload.stop.is_repeated = workload.stop_is_recorded(slot);
        workload.committed_record_mut().requests.stop = Some(stop_request);
        workload.committed_record_mut().removal_unblocked =
            workload.record().desired == Desired::Deleted;
        self.send_operation(
            uid,
            InFlightKind::Signal(slot),
            OperationKind::Signal(id, signal),
            WriteAhead::Record,
        );
    }

    /// Sends the stop signal to a retired or previous container that is running alongside the
    /// workload's current container.
    fn stop_extra_container(&mut self, uid: &Uid, slot: Slot) {
        let now = self.cx.now();

        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some(details) = workload.observation(slot).details() else { return };
        let id = details.id.clone();
        let signal = self.mode.stop_signal(details.stop_signal.as_ref());
        let grace = workload.record().manifest.spec.stop.grace;
        let deadline = Some(now + self.mode.stop_grace(grace));
        match slot {
            Slot::Previous => workload.stop.previous_deadline = deadline,
            _ => workload.cleanup.retired_deadline = deadline,
        }
        self.send_operation(
            uid,
            InFlightKind::Signal(slot),
            OperationKind::Signal(id, signal),
            WriteAhead::Nothing,
        );
    }

    fn kill(&mut self, uid: &Uid, slot: Slot) {
        let next_kill_at = self.cx.deadline_in(limits::KILL_RETRY_MS);
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some(id) = workload.observation(slot).details().map(|details| details.id.clone())
        else {
            return;
        };
        match slot {
            Slot::Previous => workload.stop.previous_deadline = Some(next_kill_at),
            _ => {
                workload.stop.deadline = Some(next_kill_at);
                workload.stop.killed = workload.record().requests.stop.clone();
            }
        }
        let op = OperationKind::Signal(id, Signal::Kill);
        self.send_operation(uid, InFlightKind::Signal(slot), op, WriteAhead::Nothing);
    }

    /// Applies new resource limits to the running container. The attempt is persisted first,
    /// because the container's actual limits are unconfirmed until the engine responds.
    fn resize(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some(limits) = workload.pending_resize(Slot::Current) else { return };
        let Some(id) = workload.observed.current.details().map(|details| details.id.clone()) else {
            return;
        };
        workload.mark_limits_unconfirmed(Slot::Current, limits.to.clone());
        let op = OperationKind::Resize(id, Box::new(limits));
        self.send_operation(uid, InFlightKind::Resize, op, WriteAhead::Record);
    }

    fn send_user_signal(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some((task, signal)) = workload.stop.pending_kill.take() else { return };
        let running = workload.observed.current.details().filter(|details| details.state.is_live());
        match running.map(|details| details.id.clone()) {
            Some(id) => {
                let op = OperationKind::Signal(id, Signal::from_name(&signal));
                self.send_operation(uid, InFlightKind::Kill(task), op, WriteAhead::Nothing);
            }
            None => {
                let text = format!("{} is not running", workload.record().manifest.key);
                self.tasks.end(&mut self.cx, task, TaskState::Failed, text);
            }
        }
    }

    fn read_output(&mut self, uid: &Uid) {
        let until = self.cx.deadline_in(limits::FAILED_OUTPUT_MS);
        let Some(workload) = self.cx.workloads.get(uid) else { return };
        let Some(id) = workload.pending_output_container().cloned() else { return };
        let op = OperationKind::ReadOutput(id, workload.record().manifest.clone());
        self.send_operation(uid, InFlightKind::ReadOutput(until), op, WriteAhead::Nothing);
    }

    fn remove_retired(&mut self, uid: &Uid) {
        let (can_write, retry_at) =
            (!self.cx.store.is_failing(), self.cx.now() + self.cx.env.timing.row_write);
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some(container_record) = workload.record().retired.first().cloned() else { return };
        if !can_write && !self.journal.has_entry_for(&container_record.name) {
            // The removal cannot be journaled now, so retry it later without blocking the
            // workload's other operations. Marking the record dirty causes a write, which shows
            // when the store has recovered.
            workload.cleanup.removal_retry_at = Some(retry_at);
            workload.persist.dirty = true;
            return;
        }
        workload.names.resolved.retain(|resolved_name| *resolved_name != container_record.name);
        let replaced_by = workload.replaced_by(&container_record).cloned();
        let (name, container) = (container_record.name.clone(), container_record.id.clone());
        let write_ahead = match replaced_by {
            _ if self.journal.has_entry_for(&name) => WriteAhead::Nothing,
            Some(new) => {
                WriteAhead::Intent(Intent::Replace { uid: uid.clone(), old: name, container, new })
            }
            None => WriteAhead::Intent(Intent::Remove {
                uid: uid.clone(),
                container_name: name,
                container,
            }),
        };
        self.journal.start_replay_timer(&mut self.cx, &container_record.name);
        self.send_operation(
            uid,
            InFlightKind::Remove,
            OperationKind::Remove(container_ref(&container_record)),
            write_ahead,
        );
    }

    fn remove_network(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get(uid) else { return };
        let op = self.gc.begin_network_removal(&self.cx, &workload.key().application);
        self.send_operation(uid, InFlightKind::RemoveNetwork, op, WriteAhead::Nothing);
    }

    fn delete_record(&mut self, uid: &Uid) {
        let commit = self.journal.commit_deletion(&mut self.cx, uid);
        let operation = self.cx.out.next_operation_id();

        self.cx.update(uid, |workload, _| {
            workload.persist.dirty = false;
            let kind = InFlightKind::DeleteRecord(commit);
            workload.operation.in_flight = Some(InFlight {
                id: operation,
                kind,
                dispatch: Dispatch::Sent,
                resource_update: None,
            });
        });
    }
}

fn container_ref(container: &ContainerRecord) -> ContainerRef {
    ContainerRef::new(container.id.as_ref(), &container.name)
}
