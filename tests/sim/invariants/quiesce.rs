//! Invariant: once the agent has acknowledged a request to pause reconciliation, it sends only
//! read-only calls to the engine until the pause ends. Operations that were already in flight may
//! finish.

use std::collections::BTreeMap;

use bargee::domain::ids::RequestId;
use bargee::domain::protocol::{Effect, OperationKind, Request, Response};

/// Tracks the pause of reconciliation that the agent has acknowledged to clients. Times are in
/// simulated milliseconds.
#[derive(Debug, Default)]
pub struct QuiesceChecker {
    /// The time until which reconciliation is certainly paused.
    until: Option<u64>,
    /// Requests to pause or resume reconciliation that have no response yet, each with the end time
    /// of the pause that it would set.
    pending: BTreeMap<RequestId, Option<u64>>,
    /// True if the agent responded with an error to a request to pause reconciliation, but may have
    /// stored that request's end time anyway.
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
            // A request to resume reconciliation failed, but the agent may resume anyway, so stop
            // expecting it to be paused.
            _ if until.is_none() => self.until = None,
            _ => self.unconfirmed = true,
        }
    }

    /// Handles the agent's exit. The next agent pauses reconciliation until the stored end time,
    /// which is unknown if a pause or resume request was pending or had failed.
    pub fn on_agent_exit(&mut self) {
        if self.unconfirmed || !self.pending.is_empty() {
            self.until = None;
        }
        self.unconfirmed = false;
        self.pending.clear();
    }

    /// Ends the expected pause of reconciliation, because a pause does not survive a reboot.
    pub fn on_reboot(&mut self) {
        self.until = None;
    }

    pub fn check_effect(&self, effect: &Effect, now: u64) -> CheckResult {
        let is_mutating = match effect {
            Effect::Run(operation) => !matches!(
                operation.kind,
                OperationKind::Inspect(_)
                    | OperationKind::FindObjects(_)
                    | OperationKind::CheckPaths(_)
            ),
            Effect::Pull(..) | Effect::RemoveUnusedImage(_) => true,
            _ => false,
        };
        // A pause or resume request that has no response yet may already have taken effect.
        let pending_until = self.pending.values().map(|until| until.unwrap_or(0)).min();
        let until = self.until.map(|until| until.min(pending_until.unwrap_or(until)));
        let is_quiesced = until.is_some_and(|until| now < until);
        (is_mutating && is_quiesced).then(|| {
            let text = crate::report::effect(effect);
            ("quiesce", format!("unexpected effect while reconciliation is paused: {text}"))
        })
    }
}
