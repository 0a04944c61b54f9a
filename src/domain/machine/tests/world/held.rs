//! What must not leave the machine while reconciling is held, or while the agent ends.

use super::World;
use crate::domain::effect::{Effect, OperationKind};

impl World {
    /// Fails if `effects` have something that is to wait.
    pub fn assert_suspension_respected(&self, was_quiesced: bool, effects: &[Effect]) {
        if was_quiesced && self.reconciler.quiesced.is_some() {
            let forbidden = effects.iter().find(|effect| is_forbidden_while_quiesced(effect));
            assert!(forbidden.is_none(), "engine call while quiesced: {forbidden:?}");
        }
        if self.reconciler.drain.is_some() {
            let begun = effects.iter().find(|effect| is_forbidden_while_draining(effect));
            assert!(begun.is_none(), "new work started during a drain: {begun:?}");
        }
    }
}

/// Something is done on the engine.
fn is_forbidden_while_quiesced(effect: &Effect) -> bool {
    match effect {
        Effect::Run(operation) => !matches!(operation.kind, OperationKind::Inspect(_)),
        Effect::Pull(..) => true,
        _ => false,
    }
}

/// Something is made or started.
fn is_forbidden_while_draining(effect: &Effect) -> bool {
    match effect {
        Effect::Run(operation) => {
            let is_teardown = matches!(
                operation.kind,
                OperationKind::Inspect(_) | OperationKind::Signal(..) | OperationKind::Remove(_)
            );
            !is_teardown
        }
        Effect::Pull(..) => true,
        _ => false,
    }
}
