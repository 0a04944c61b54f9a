//! While reconciling is held, as it was acknowledged, nothing is asked of the engine but looks;
//! what was in flight may end.

use std::collections::BTreeMap;

use bargee::domain::effect::{Effect, OperationKind, Response};
use bargee::domain::event::{Request, RequestId};

/// What people were told of it, in milliseconds of the world.
#[derive(Debug, Default)]
pub struct QuiesceChecker {
    /// Until when it is held for certain.
    until: Option<u64>,
    /// Asks that are open, with the end that each would give it.
    pending: BTreeMap<RequestId, Option<u64>>,
    /// Another end may be durable than the one that was acknowledged.
    unconfirmed: bool,
}

type CheckResult = Option<(&'static str, String)>;

impl QuiesceChecker {
    pub fn on_request(&mut self, request_id: RequestId, request: &Request, now: u64) {
        match request {
            Request::Quiesce(span) => drop(self.pending.insert(request_id, Some(now + span.0))),
            Request::Resume => drop(self.pending.insert(request_id, None)),
            _ => {}
        }
    }

    pub fn on_response(&mut self, request_id: RequestId, response: &Response) {
        let Some(until) = self.pending.remove(&request_id) else { return };
        match response {
            Response::Done(_) => self.until = until,
            // It goes on all the same, or is held no longer than before.
            _ if until.is_none() => self.until = None,
            _ => self.unconfirmed = true,
        }
    }

    /// The next agent goes by what is durable.
    pub fn on_agent_exit(&mut self) {
        if self.unconfirmed || !self.pending.is_empty() {
            self.until = None;
        }
        self.unconfirmed = false;
        self.pending.clear();
    }

    /// It holds in one boot only.
    pub fn on_reboot(&mut self) {
        self.until = None;
    }

    pub fn check_effect(&self, effect: &Effect, now: u64) -> CheckResult {
        let is_mutating = match effect {
            Effect::Run(operation) => {
                !matches!(operation.kind, OperationKind::Inspect(_) | OperationKind::CheckPaths(_))
            }
            Effect::Pull(..) => true,
            _ => false,
        };
        // What is asked for at the moment may hold already.
        let pending_until = self.pending.values().map(|until| until.unwrap_or(0)).min();
        let until = self.until.map(|until| until.min(pending_until.unwrap_or(until)));
        let is_quiesced = until.is_some_and(|until| now < until);
        (is_mutating && is_quiesced).then(|| {
            let text = crate::report::effect(effect);
            ("quiesce", format!("unexpected effect while reconciliation is paused: {text}"))
        })
    }
}
