//! Every ask gets exactly one answer, unless its agent dies.

use std::collections::BTreeSet;

use bargee::domain::event::RequestId;

/// Asks of the present agent.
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

    /// Those without an answer.
    pub fn pending(&self) -> &BTreeSet<RequestId> {
        &self.pending
    }
}
