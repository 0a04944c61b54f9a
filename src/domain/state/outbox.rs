//! Collects the effects, such as engine operations and log lines, that the reconciler produces
//! while it handles one event.

use std::mem;

use crate::domain::ids::{OperationId, RequestId};
use crate::domain::protocol::{Effect, Level, Operation, OperationKind, Rejection, Response};
use crate::domain::status::Conditions;

/// The reconciler's output for the event it is handling: the effects in order, and the node
/// conditions to publish afterward.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    effects: Vec<Effect>,
    /// API responses, which are emitted after all other effects so that the state they refer to is
    /// already published.
    responses: Vec<Effect>,
    last_operation_id: u64,
    pub conditions: Conditions,
}

impl Outbox {
    pub fn emit(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Writes an informational line to the agent's log.
    pub fn info(&mut self, text: impl Into<String>) {
        self.emit(Effect::Log(Level::Info, text.into()));
    }

    /// Writes a warning to the agent's log.
    pub fn warn(&mut self, text: impl Into<String>) {
        self.emit(Effect::Log(Level::Warn, text.into()));
    }

    /// Responds to an API request. The response is emitted after all other effects of the event
    /// that the reconciler is handling.
    pub fn respond(&mut self, request_id: RequestId, response: Response) {
        self.responses.push(Effect::Respond(request_id, response));
    }

    /// Rejects an API request. The rejection is emitted after all other effects of the event that
    /// the reconciler is handling.
    pub fn reject(&mut self, request_id: RequestId, rejection: Rejection) {
        self.respond(request_id, Response::Rejected(rejection));
    }

    /// Returns an ID that no engine operation has had before.
    pub fn next_operation_id(&mut self) -> OperationId {
        self.last_operation_id += 1;
        OperationId(self.last_operation_id)
    }

    /// Sends an operation to the container engine without waiting for any state to be saved to the
    /// store first. Returns the operation's ID.
    pub fn run(&mut self, kind: OperationKind) -> OperationId {
        let id = self.next_operation_id();
        self.emit(Effect::Run(Operation { id, after: None, kind }));
        id
    }

    /// Removes and returns all effects, such as engine operations and log lines, that the
    /// reconciler has collected for the current event. API responses come last.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        self.effects.append(&mut self.responses);
        mem::take(&mut self.effects)
    }
}
