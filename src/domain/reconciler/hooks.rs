//! Starts and cancels the runs of hooks that workloads ask for, and passes on their outcomes.

use super::Reconciler;
use crate::domain::ids::{OperationId, Uid};
use crate::domain::protocol::{Effect, HookOutcome};

impl Reconciler {
    pub(super) fn on_hooks_done(&mut self, uid: &Uid, id: OperationId, outcome: HookOutcome) {
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        if let Some(error) = workload.on_hooks_done(id, outcome, self.cx.env.context()) {
            self.cx.out.warn(format!("{}: {}; stopping anyway", workload.key(), error.full()));
        }
        self.cx.workloads.mark(uid);
    }

    /// Fails the workload's running hooks if they have exceeded their time limit.
    pub(super) fn expire_hooks(&mut self, uid: &Uid) {
        let overdue = self.cx.workloads.get(uid).and_then(|it| it.overdue_hooks(self.cx.now()));
        if let Some((id, outcome)) = overdue {
            self.cx.out.emit(Effect::CancelHooks(id));
            self.on_hooks_done(uid, id, outcome);
        }
    }

    /// Cancels the workload's hooks that are no longer wanted, and starts those that are due.
    pub(super) fn update_hooks(&mut self, uid: &Uid) {
        let (now, is_suspended) = (self.cx.now(), self.cx.env.suspended);
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let out = &mut self.cx.out;
        if let Some(id) = workload.take_unwanted_hooks(now) {
            out.emit(Effect::CancelHooks(id));
        }
        if self.engine.is_ready()
            && !workload.is_engine_lost()
            && let Some(run) = workload.begin_hooks(is_suspended, || out.next_operation_id(), now)
        {
            out.emit(Effect::RunHooks(Box::new(run)));
        }
    }
}
