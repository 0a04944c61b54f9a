//! Executes the planner's decision for a workload: updates its record and sends at most one engine
//! operation.

use super::Reconciler;
use crate::domain::ids::{ImageId, Uid, WorkloadKey};
use crate::domain::journal::WriteAhead;
use crate::domain::operations::new_container;
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::effect::Effect;
use crate::domain::protocol::operation::{
    ContainerRef, NewContainer, Operation, OperationKind, Signal,
};
use crate::domain::reconcile::decision::Decision;
use crate::domain::record::WorkloadRecord;
use crate::domain::record::container::ContainerRecord;
use crate::domain::record::journal_entry::Intent;
use crate::domain::status::task::TaskState;
use crate::domain::workload::{InFlightKind, Slot, UserSignal, Workload};
use crate::limits;

impl Reconciler {
    pub(super) fn execute(&mut self, uid: &Uid, decision: Decision) {
        match decision {
            Decision::Nothing | Decision::Quiesced | Decision::WaitForDependencies => {}
            Decision::Inspect(slot) => self.inspect(uid, slot),
            Decision::Block(blocked_on) => {
                self.cx.update(uid, |workload, _| workload.block(blocked_on))
            }
            Decision::Pull => self.images.begin_pull(&mut self.cx, &mut self.tasks, uid),
            Decision::Preflight => self.check_update(uid),
            Decision::Create => self.create(uid),
            Decision::Start(slot) => self.start(uid, slot),

            Decision::Stop(slot) => self.stop(uid, slot),
            Decision::Kill(slot) => self.kill(uid, slot),
            Decision::Resize => self.resize(uid),
            Decision::OperatorKill => self.send_user_signal(uid),
            Decision::ReadOutput => self.read_output(uid),
            Decision::Remove => self.remove_retired(uid),
            Decision::Retire(slot) => self.cx.update(uid, |workload, _| workload.discard(slot)),
            Decision::AdoptRollback => self.cx.update(uid, Workload::adopt_rollback),
            Decision::RetireForRestart => self.cx.update(uid, Workload::retire_for_restart),
            Decision::RetireForUpdate => self.cx.update(uid, Workload::retire_for_update),
            Decision::RollBack => self.cx.update(uid, |workload, _| workload.roll_back()),
            Decision::Recreate => self.cx.update(uid, |workload, _| workload.forget_current()),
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
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        if workload.awaits_host_path() {
            // A missing host path is polled every few seconds, possibly for weeks, so use a check
            // that writes nothing to the store.
            let op = OperationKind::CheckPaths(workload.next_manifest().clone());
            return self.send_operation(uid, InFlightKind::CheckPaths, op, WriteAhead::Nothing);
        }
        let new_name = |key: &WorkloadKey| self.operations.next_container_name(key);
        let ContainerRecord { name, generation, image_id, .. } =
            workload.prepare_create(new_name, self.cx.env.context());
        let dirty = workload.is_dirty();
        let ports_to_check = workload.ports_to_check();
        let manifest = workload.manifest_for_create();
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
        // If the store is stalled, only the first start waits for its commit. Later starts add
        // nothing to the store's queue.
        let can_write =
            !self.cx.store.is_failing() && !self.cx.store.has_write_ahead_in_flight(uid);
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some(op) = workload.prepare_start(slot, self.cx.env.context()) else { return };
        // Persist the exit of the container's previous run first, so that a restarted agent does
        // not mistake the new run for the old one.
        let has_run = workload.container(slot).is_some_and(|container| container.run.is_some());
        let write_ahead = if workload.is_dirty() && has_run && can_write {
            WriteAhead::Record
        } else {
            WriteAhead::Nothing
        };

        self.send_operation(uid, InFlightKind::Start(slot), op, write_ahead);
    }

    /// Sends the stop signal to the container in `slot`. The stop is persisted first, so that the
    /// resulting exit is never mistaken for a crash.
    fn stop(&mut self, uid: &Uid, slot: Slot) {
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let signal = self.mode.stop_signal(workload.stop_signal(slot));
        let grace = self.mode.stop_grace(workload.record().manifest.spec.stop.grace);
        let drain_grace = self.mode.is_draining().then_some(grace);
        let Some(id) = workload.prepare_stop(slot, drain_grace, self.cx.env.context()) else {
            return;
        };
        // The exits of retired and previous containers do not count, so they need no record.
        let write_ahead = if slot.may_run() { WriteAhead::Record } else { WriteAhead::Nothing };
        let op = OperationKind::Signal(id, signal);
        self.send_operation(uid, InFlightKind::Signal(slot), op, write_ahead);
    }

    fn kill(&mut self, uid: &Uid, slot: Slot) {
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some(id) = workload.prepare_kill(slot, self.cx.env.now.instant) else { return };
        let op = OperationKind::Signal(id, Signal::Kill);
        self.send_operation(uid, InFlightKind::Signal(slot), op, WriteAhead::Nothing);
    }

    /// Applies new resource limits to the running container. The attempt is persisted first,
    /// because the container's actual limits are unconfirmed until the engine responds.
    fn resize(&mut self, uid: &Uid) {
        if let Some(op) = self.cx.workloads.get_mut(uid).and_then(Workload::prepare_resize) {
            self.send_operation(uid, InFlightKind::Resize, op, WriteAhead::Record);
        }
    }

    fn send_user_signal(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some(UserSignal { task, signal }) = workload.take_user_signal() else { return };
        let running = workload.details(Slot::Current).filter(|details| details.state.is_live());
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
            return workload.postpone_removal(retry_at);
        }
        workload.keep_journal_entry(&container_record.name);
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

        self.cx.update(uid, |workload, _| workload.begin_record_deletion(operation, commit));
    }
}

fn container_ref(container: &ContainerRecord) -> ContainerRef {
    ContainerRef::new(container.id.as_ref(), &container.name)
}
