//! Serves one admitted request on its own thread.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::proxy;
use crate::api::auth::Principal;
use crate::api::context::RequestContext;
use crate::api::dispatch::dispatch_stream;
use crate::api::error::ApiError;
use crate::api::http::body::{BodyReader, TimedReader};
use crate::api::http::decode;
use crate::api::http::head::RequestHead;
use crate::api::http::response::Reply;
use crate::api::quota::Permit;
use crate::api::route::Action;
use crate::api::server::handoff::{PendingConnection, Phase};
use crate::api::state::ApiState;
use crate::os::log_context;

/// A request that has passed authorization and concurrency limits.
pub struct AdmittedRequest {
    /// Request number, which increases for as long as the agent runs.
    pub number: u64,
    pub head: RequestHead,
    pub principal: Principal,
    pub action: Option<Action>,
    pub permits: Vec<Permit>,
}

/// Serves one request, then returns its connection to the acceptor thread.
pub(super) fn serve(
    mut pending: PendingConnection,
    admitted: AdmittedRequest,
    shared: &Arc<ApiState>,
) {
    let AdmittedRequest { number, head, principal, action, permits } = admitted;
    log_context::set(&pending.peer, format!("request {number}"));
    let (connection, permits) = (Arc::clone(&pending.connection), Arc::new(permits));
    let active_request = shared.access.register_request(number, principal, &connection);
    let respond = || {
        let timed_reader =
            TimedReader::new(&connection, &mut pending.unread, &head, action.as_ref());
        let mut body_reader = BodyReader::new(timed_reader, head.length);
        let Some(action) = action.filter(Action::is_stream) else {
            let body = decode::read(&mut body_reader)?;
            let caller_header = format!("{} {number} {}", principal.role.as_str(), pending.peer);
            return proxy::proxy(&shared.http_server, (&head, &body), &caller_header, &connection);
        };
        let context = RequestContext {
            shared,
            connection: &connection,
            head: &head,
            number,
            principal,
            permits: &permits,
        };
        dispatch_stream(&context, action, body_reader).map(|()| false)
    };
    let result = catch_unwind(AssertUnwindSafe(respond));
    let result = result.unwrap_or_else(|_| Err(ApiError::bug(&head.method, &head.target)));
    let keep_alive = result.unwrap_or_else(|error| {
        // A send failure means that the client is gone and needs no response.
        let _ = connection.send(&Reply::from(&error).to_final_bytes());
        false
    });
    drop((active_request, permits));
    let phase = if keep_alive && !connection.cancel.is_cancelled() {
        Phase::Idle
    } else {
        Phase::Closing(0)
    };
    shared.acceptor.return_connection(pending, phase);
}
