//! The hardened HTTP front end. It shields tiny_http, which has no timeouts, trusts any declared
//! length, and aborts the process on some.
//!
//! A single acceptor thread accepts connections, reads request heads and rejects bad requests. Only
//! a complete, authorized request gets its own thread, which reads the body and proxies a freshly
//! built request to tiny_http. The connection then returns to the acceptor.

pub(super) mod acceptor;
mod proxy;
pub(crate) mod tiny_http;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use self::acceptor::{PendingConnection, Phase};
use super::ApiState;
use super::auth::Principal;
use super::context::{self, RequestContext};
use super::http::decode;
use super::http::response::{ApiError, Reply};
use super::quota::Permit;
use super::route::Action;
use crate::api::http::body::{BodyReader, TimedReader};
use crate::api::http::head::RequestHead;
use crate::os::log_context;

/// A request that has passed authorization and concurrency limits.
struct AdmittedRequest {
    /// Request number, which increases for as long as the agent runs.
    number: u64,
    head: RequestHead,
    principal: Principal,
    action: Option<Action>,
    permits: Vec<Permit>,
}

/// Serves one request, then returns its connection to the acceptor thread.
fn serve(mut pending: PendingConnection, admitted: AdmittedRequest, shared: &Arc<ApiState>) {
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
        context::dispatch(&context, action, body_reader).map(|()| false)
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
