//! What stands between the world and tiny_http, which has no timeouts, takes any length for true,
//! and ends the process for some.
//!
//! One thread, the [`lobby`], accepts, reads [`head`]s and refuses. Only a whole head of somebody
//! who may gets a thread, which reads the body ([`incoming`]) and passes on a request that is built
//! anew ([`relay`]). Afterwards the connection goes back to the lobby.

pub mod head;

pub mod incoming;

pub mod line;

pub(super) mod lobby;

mod relay;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use self::head::RequestHead;
use self::incoming::{BodyReader, TimedReader};
use self::lobby::{PendingConnection, Phase};
use super::access::Principal;
use super::places::Permit;
use super::reply::{ApiError, Reply};
use super::route::Action;
use super::stream::{self, RequestContext};
use super::{ApiState, body};
use crate::os::doing;

/// A request that was let in.
struct AdmittedRequest {
    /// Counts up while the agent runs.
    number: u64,
    head: RequestHead,
    principal: Principal,
    action: Option<Action>,
    permits: Vec<Permit>,
}

/// Answers one request, and gives its connection back.
fn serve(mut pending: PendingConnection, admitted: AdmittedRequest, shared: &Arc<ApiState>) {
    let AdmittedRequest { number, head, principal, action, permits } = admitted;
    doing::set(&pending.peer, format!("request {number}"));
    let (connection, permits) = (Arc::clone(&pending.connection), Arc::new(permits));
    let active_request = shared.access.register_request(number, principal, &connection);
    let respond = || {
        let timed_reader =
            TimedReader::new(&connection, &mut pending.unread, &head, action.as_ref());
        let mut body_reader = BodyReader::new(timed_reader, head.length);
        let Some(action) = action.filter(Action::is_stream) else {
            let body = body::read(&mut body_reader)?;
            let caller_header = format!("{} {number} {}", principal.role.as_str(), pending.peer);
            return relay::proxy(&shared.http_server, (&head, &body), &caller_header, &connection);
        };
        let context = RequestContext {
            shared,
            connection: &connection,
            head: &head,
            number,
            principal,
            permits: &permits,
        };
        stream::dispatch(&context, action, body_reader).map(|()| false)
    };
    let result = catch_unwind(AssertUnwindSafe(respond));
    let result = result.unwrap_or_else(|_| Err(ApiError::bug(&head.method, &head.target)));
    let keep_alive = result.unwrap_or_else(|error| {
        // Who has left needs no answer.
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
