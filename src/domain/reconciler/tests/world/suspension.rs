//! Checks that the reconciler emits no forbidden engine calls while reconciliation is paused
//! (quiesced) or all workloads are being stopped (draining).

use super::World;
use crate::domain::protocol::{Effect, Operation, OperationKind};

impl World {
    /// Panics if `effects` contain an engine call that is forbidden while reconciliation is paused
    /// (quiesced) or all workloads are being stopped (draining).
    pub fn assert_suspension_respected(&self, was_quiesced: bool, effects: &[Effect]) {
        if was_quiesced && self.reconciler.mode.quiesced().is_some() {
            let forbidden = effects.iter().find(|effect| {
                is_forbidden_while_quiesced(effect) && !self.is_disconnect_stop(effect)
            });
            assert!(forbidden.is_none(), "engine call while quiesced: {forbidden:?}");
        }
        if self.reconciler.mode.is_draining() {
            let begun = effects.iter().find(|effect| is_forbidden_while_draining(effect));
            assert!(begun.is_none(), "new work started during a drain: {begun:?}");
        }
    }

    /// Returns true if the effect signals a container whose `stopAfterDisconnect` has run out.
    fn is_disconnect_stop(&self, effect: &Effect) -> bool {
        let Effect::Run(Operation { kind: OperationKind::Signal(id, _), .. }) = effect else {
            return false;
        };
        let cx = &self.reconciler.cx;
        let mut owners = cx.workloads.iter().filter(|workload| workload.slot_of(id).is_some());
        owners.any(|workload| workload.must_stop_for_disconnect(cx.now()))
    }
}

/// Returns true if the effect is forbidden while reconciliation is paused: an image pull, or any
/// engine operation other than a lookup.
fn is_forbidden_while_quiesced(effect: &Effect) -> bool {
    match effect {
        Effect::Run(operation) => {
            !matches!(operation.kind, OperationKind::Inspect(_) | OperationKind::FindObjects(_))
        }
        Effect::Pull(..) => true,
        _ => false,
    }
}

/// Returns true if the effect is forbidden while the agent is stopping all workloads: an image
/// pull, or any engine operation other than a lookup, a signal or a removal.
fn is_forbidden_while_draining(effect: &Effect) -> bool {
    match effect {
        Effect::Run(operation) => {
            let is_teardown = matches!(
                operation.kind,
                OperationKind::Inspect(_)
                    | OperationKind::FindObjects(_)
                    | OperationKind::Signal(..)
                    | OperationKind::Remove(_)
            );
            !is_teardown
        }
        Effect::Pull(..) => true,
        _ => false,
    }
}
