//! Executes the planner's decision for a workload: updates its record and sends at most one engine
//! operation.

use super::Reconciler;
use crate::domain::ids::{ImageId, Uid, WorkloadKey};
use crate::domain::journal::WriteAhead;
use crate::domain::operations::create_request;
use crate::domain::persistence::CommitKind;
use crate::domain::ports;
use crate::domain::protocol::{
    ContainerRef, Effect, Operation, OperationKind, Signal, SnapshotStep,
};
use crate::domain::reconcile::decision::Decision;
use crate::domain::record::{ContainerRecord, Intent};
use crate::domain::status::TaskState;
use crate::domain::workload::{InFlightKind, Slot, UserSignal};
use crate::limits;

/// An engine operation that is ready to be sent, and what must be durable before it runs.
struct Call {
    kind: InFlightKind,
    op: OperationKind,
    write_ahead: WriteAhead,
}

impl Call {
    fn new(kind: InFlightKind, op: OperationKind, write_ahead: WriteAhead) -> Self {
        Self { kind, op, write_ahead }
    }

    /// Returns an engine call that needs no store write beforehand, because a restarted agent can
    /// learn the call's outcome from the engine.
    fn unrecorded(kind: InFlightKind, op: OperationKind) -> Self {
        Self::new(kind, op, WriteAhead::Nothing)
    }
}

impl Reconciler {
    pub(super) fn execute(&mut self, uid: &Uid, decision: Decision) {
        let context = self.cx.env.context();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        match decision {
            Decision::Block(blocked_on) => workload.block(blocked_on),
            Decision::Retire(slot) => workload.discard(slot),
            Decision::AdoptRollback => workload.adopt_rollback(context),
            Decision::RetireForRestart => self.retire_for_restart(uid),
            Decision::RetireForUpdate => workload.retire_for_update(context),
            Decision::Promote => workload.promote_unstarted(),
            Decision::RollBack => workload.roll_back(),
            Decision::Recreate => workload.forget_current(),
            Decision::RestartDone => workload.complete_restart(),
            Decision::Pull => self.images.begin_pull(&mut self.cx, &mut self.tasks, uid),
            Decision::DeleteRecord => {
                let commit = self.journal.commit_deletion(&mut self.cx, uid);
                let id = self.cx.out.next_operation_id();
                self.cx.update(uid, |workload, _| workload.begin_record_deletion(id, commit));
            }
            Decision::Nothing | Decision::Quiesced | Decision::WaitForDependencies => {}
            _ => {
                if let Some(call) = self.prepare_call(uid, &decision) {
                    self.send(uid, call);
                }
            }
        }
    }

    fn retire_for_restart(&mut self, uid: &Uid) {
        let context = self.cx.env.context();
        let is_store_stalled = self.cx.store.has_write_ahead_in_flight(uid);
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        if !workload.has_failed_too_many_restarts() || context.engine.recreate_on_restart {
            return workload.retire_for_restart(context);
        }
        if is_store_stalled {
            // A create waits for the store, whereas a start does not.
            return workload.skip_recreate();
        }
        let text = format!("{}: recreating a container that keeps failing", workload.key());
        workload.keep_output_of_current();
        workload.retire_for_restart(context);
        self.cx.out.warn(text);
    }

    /// Sends an engine operation for a workload. If the call requires a commit, the operation runs
    /// only after that commit is durable.
    fn send(&mut self, uid: &Uid, Call { kind, op, write_ahead }: Call) {
        let Self { cx, journal, operations, tasks, .. } = self;
        let Some(id) = operations.begin(cx, uid, kind, &op, &write_ahead) else { return };
        let commit_kind = CommitKind::BeforeOperation(uid.clone(), id);
        let commit = |intent| journal.commit_records(cx, commit_kind, [uid], intent);
        let after = match write_ahead {
            WriteAhead::Nothing => None,
            WriteAhead::Record => Some(commit(None)),
            WriteAhead::Intent(intent) => Some(commit(Some(intent))),
        };
        tasks.start(cx, uid);
        cx.out.emit(Effect::Run(Operation { id, after, kind: op }));
    }

    /// Prepares the workload for the engine operation that carries out `decision`. Returns `None`
    /// if there is nothing to send.
    fn prepare_call(&mut self, uid: &Uid, decision: &Decision) -> Option<Call> {
        let Self { cx, mode, .. } = self;
        let context = cx.env.context();
        let workload = cx.workloads.get_mut(uid)?;
        let manifest = workload.record().manifest.clone();
        Some(match *decision {
            Decision::Create => self.prepare_create(uid)?,
            Decision::Remove => self.prepare_removal(uid)?,
            Decision::Snapshot(step) => self.prepare_snapshot(uid, step)?,
            Decision::Inspect(slot) => {
                let ContainerRecord { id, name, .. } = workload.container(slot)?;
                let op = OperationKind::Inspect(ContainerRef::new(id.as_ref(), name));
                self.journal.start_replay_timer(context.now.instant, name);
                Call::unrecorded(InFlightKind::Inspect(slot), op)
            }
            Decision::Preflight | Decision::FindRepoDigest => self.prepare_check(uid, decision)?,
            // Persist the old image's digest before removing the image, because a rollback pulls it
            // again by that digest.
            Decision::EvictImage => {
                let op = OperationKind::EvictImage(Box::new(workload.pending_image_swap()?));
                Call::new(InFlightKind::EvictImage, op, WriteAhead::record_if(workload.is_dirty()))
            }
            Decision::UndoUpdate => {
                let op = OperationKind::UndoUpdate(Box::new(workload.update_leftovers()?));
                Call::new(InFlightKind::UndoUpdate, op, WriteAhead::record_if(workload.is_dirty()))
            }
            Decision::Start(slot) => {
                let op = workload.prepare_start(slot, context)?;
                // Persist the container's last exit before starting the container again. Otherwise
                // a restarted agent could confuse the new process with the one that exited. If the
                // store is stalled, only the first start waits for this write. Later starts skip
                // the write, so that the store's queue does not grow.
                let has_run = workload.container(slot).is_some_and(|found| found.run.is_some());
                let can_write = !cx.store.is_failing() && !cx.store.has_write_ahead_in_flight(uid);
                let write_ahead =
                    WriteAhead::record_if(workload.is_dirty() && has_run && can_write);
                Call::new(InFlightKind::Start(slot), op, write_ahead)
            }
            Decision::Stop(slot) => self.prepare_stop(uid, slot)?,
            Decision::SignalAfterHooks(slot) => {
                let signal = mode.stop_signal(workload.stop_signal(slot));
                let id = workload.prepare_delayed_signal(slot, context.now.instant)?;
                Call::unrecorded(InFlightKind::Signal(slot), OperationKind::Signal(id, signal))
            }
            Decision::Kill(slot) => {
                let id = workload.prepare_kill(slot, context.now.instant)?;
                Call::unrecorded(
                    InFlightKind::Signal(slot),
                    OperationKind::Signal(id, Signal::Kill),
                )
            }
            // Persist the attempt to change the resource limits first, because the container's
            // actual limits are unconfirmed until the engine responds.
            Decision::Resize => {
                Call::new(InFlightKind::Resize, workload.prepare_resize()?, WriteAhead::Record)
            }
            Decision::OperatorKill => {
                let UserSignal { task, signal } = workload.take_user_signal()?;
                let running = workload.details(Slot::Current).filter(|found| found.state.is_live());
                let Some(details) = running else {
                    let text = format!("{} is not running", manifest.key);
                    self.tasks.end(cx, task, TaskState::Failed, text);
                    return None;
                };
                let op = OperationKind::Signal(details.id.clone(), Signal::from_name(&signal));
                Call::unrecorded(InFlightKind::Kill(task), op)
            }
            Decision::ReadOutput => {
                let id = workload.pending_output_container()?.clone();
                let kind = InFlightKind::ReadOutput(cx.deadline_in(limits::FAILED_OUTPUT_MS));
                Call::unrecorded(kind, OperationKind::ReadOutput(id, manifest))
            }
            Decision::RemoveVolumes => {
                let cleanup = workload.pending_volume_cleanup()?;
                let op = OperationKind::RemoveVolumes(workload.volume_owner(), cleanup);
                Call::unrecorded(InFlightKind::RemoveVolumes(cleanup), op)
            }
            Decision::RemoveNetwork => {
                let op = self.gc.begin_network_removal(cx, &manifest.key.application);
                Call::unrecorded(InFlightKind::RemoveNetwork, op)
            }
            _ => return None,
        })
    }

    /// Prepares the engine call that begins a container's stop.
    fn prepare_stop(&mut self, uid: &Uid, slot: Slot) -> Option<Call> {
        let Self { cx, mode, .. } = self;
        let context = cx.env.context();
        let now = context.now.instant;
        let workload = cx.workloads.get_mut(uid)?;
        let signal = mode.stop_signal(workload.stop_signal(slot));
        let grace = mode.drain_grace(workload.record().manifest.spec.stop.grace);
        let id = workload.prepare_stop(slot, grace, context)?;
        // Persist the stop before signaling the container, so that its exit is never mistaken for a
        // crash. This is unnecessary for containers queued for removal or kept for rollback,
        // because the agent ignores their exits. A full disk must not keep a container running
        // while its replacement starts on another node.
        let skips_write = cx.store.is_failing() && workload.must_stop_for_disconnect(now);
        let write_ahead = WriteAhead::record_if(slot.may_run() && !skips_write);
        if workload.delay_stop_signal(slot, mode.drain_hook_limit(), now) {
            let op = OperationKind::Inspect(ContainerRef::Id(id));
            return Some(Call::new(InFlightKind::Inspect(slot), op, write_ahead));
        }
        Some(Call::new(InFlightKind::Signal(slot), OperationKind::Signal(id, signal), write_ahead))
    }

    /// Prepares the engine call that checks the preconditions of an update.
    fn prepare_check(&self, uid: &Uid, decision: &Decision) -> Option<Call> {
        let workload = self.cx.workloads.get(uid)?;
        let manifest = workload.record().manifest.clone();
        let ports = ports::ports_to_check(&self.cx, workload);
        let op = if *decision == Decision::FindRepoDigest {
            OperationKind::FindRepoDigest(manifest, ports, Box::new(workload.planned_image_swap()?))
        } else {
            let image_id = workload.record().revision.pinned_image_id().map(ImageId::new);
            OperationKind::Preflight(manifest, ports, image_id)
        };
        Some(Call::unrecorded(InFlightKind::Preflight(workload.record().generation), op))
    }

    fn prepare_snapshot(&mut self, uid: &Uid, step: SnapshotStep) -> Option<Call> {
        let workload = self.cx.workloads.get_mut(uid)?;
        let generation = workload.record().generation;
        let new_id = self.operations.next_snapshot_id(generation);
        let op = OperationKind::Snapshot(Box::new(workload.prepare_snapshot_step(step, new_id)?));
        // A restarted agent must know of the snapshot before the new version changes the data, and
        // of the rollback before the restore does.
        let write_ahead = WriteAhead::record_if(step != SnapshotStep::Check);
        Some(Call::new(InFlightKind::Snapshot(step, generation), op, write_ahead))
    }

    fn prepare_create(&mut self, uid: &Uid) -> Option<Call> {
        let gpus = self.resources.gpus.choose(&self.cx, self.cx.workloads.get(uid)?)?;
        let workload = self.cx.workloads.get_mut(uid)?;
        if workload.awaits_host_path() {
            // A missing host path is polled every few seconds, possibly for weeks, so use a check
            // that writes nothing to the store.
            let op = OperationKind::CheckPaths(workload.next_manifest().with_gpus(&gpus));
            return Some(Call::unrecorded(InFlightKind::CheckPaths, op));
        }
        let new_name = |key: &WorkloadKey| self.operations.next_container_name(key);
        let container = workload.prepare_create(new_name, gpus, self.cx.env.context());
        let write_ahead = if self.cx.store.is_failing() {
            // The store cannot be written, so create the container without a journal entry. Its
            // labels are enough to find it later.
            WriteAhead::Nothing
        } else if self.journal.has_entry_for(&container.name) {
            WriteAhead::record_if(workload.is_dirty())
        } else {
            let container_name = container.name.clone();
            WriteAhead::Intent(Intent::Create { uid: uid.clone(), container_name })
        };
        let workload = self.cx.workloads.get(uid)?;
        let request = create_request(&self.cx, workload, container, self.engine.kind());
        Some(Call::new(InFlightKind::Create, OperationKind::Create(Box::new(request)), write_ahead))
    }

    /// Prepares the engine call that removes the first of the workload's containers queued for
    /// removal.
    fn prepare_removal(&mut self, uid: &Uid) -> Option<Call> {
        let retry_at = self.cx.now() + self.cx.env.timing.row_write;
        let workload = self.cx.workloads.get_mut(uid)?;
        let retired = workload.record().retired.first()?.clone();
        let is_journaled = self.journal.has_entry_for(&retired.name);
        if self.cx.store.is_failing() && !is_journaled {
            workload.postpone_removal(retry_at);
            return None;
        }
        workload.keep_journal_entry(&retired.name);
        let replaced_by = workload.replaced_by(&retired).cloned();
        let (uid, name, container) = (uid.clone(), retired.name, retired.id);
        let op = OperationKind::Remove(ContainerRef::new(container.as_ref(), &name));
        self.journal.start_replay_timer(self.cx.now(), &name);
        let write_ahead = match replaced_by {
            _ if is_journaled => WriteAhead::Nothing,
            Some(new) => WriteAhead::Intent(Intent::Replace { uid, old: name, container, new }),
            None => WriteAhead::Intent(Intent::Remove { uid, container_name: name, container }),
        };
        Some(Call::new(InFlightKind::Remove, op, write_ahead))
    }
}
