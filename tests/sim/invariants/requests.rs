//! Invariant: every API request gets exactly one response, unless the agent dies first.

use std::collections::BTreeSet;

use bargee::domain::ids::RequestId;

/// Tracks the API requests to the current agent that have no response yet.
#[derive(Debug, Default)]
pub struct RequestChecker {
    pending: BTreeSet<RequestId>,
}

impl RequestChecker {
    pub fn on_request(&mut self, request_id: RequestId) {
        self.pending.insert(request_id);
    }

    pub fn on_response(&mut self, request_id: RequestId) -> Option<(&'static str, String)> {
        let was_pending = self.pending.remove(&request_id);
        (!was_pending).then(|| {
            ("requests", format!("got a response to {request_id:?}, which is not pending"))
        })
    }

    pub fn on_agent_exit(&mut self) {
        self.pending.clear();
    }

    /// Returns the API requests that have no response yet.
    pub fn pending(&self) -> &BTreeSet<RequestId> {
        &self.pending
    }
}
