//! Serves one API request on its own thread, after it has passed authorization and the limits on
//! size and concurrency.

use std::sync::Arc;

use super::handoff::{PendingConnection, Phase};
use super::tiny_http::Caller;
use crate::api::audit::{Attempt, Recorder};
use crate::api::auth::Principal;
use crate::api::cluster::has_node_role;
use crate::api::context::RequestContext;
use crate::api::dispatch;
use crate::api::error::{ApiError, ApiResult, Code, catch_panic};
#[cfg(feature = "dashboard")]
use crate::api::handlers::ui::{self, Outcome};
use crate::api::http::body::{BodyReader, TimedReader};
use crate::api::http::decode;
use crate::api::http::head::{BodyLength, RequestHead};
use crate::api::http::response::{self, Reply};
use crate::api::quota::Permits;
use crate::api::route::parse::parse_route;
use crate::api::route::{Route, UnaryRoute};
use crate::api::state::{ApiState, ThreadGuard};
use crate::domain::status::ReplayProgress;
use crate::limits;
use crate::os::{log_context, thread};
#[cfg(not(feature = "dashboard"))]
use crate::util::feature::{Feature, NotCompiledIn};

/// A request that has passed authorization and the limits on size and concurrency.
pub struct AdmittedRequest {
    /// Request number, which increases for as long as the agent runs.
    number: u64,
    head: RequestHead,
    principal: Principal,
    /// The request's route, or the error to respond with if the request matches no route.
    route: ApiResult<Route>,
    permits: Permits,
}

impl AdmittedRequest {
    /// Routes and authorizes a request. Never blocks, because it runs on the acceptor thread.
    pub fn new(
        guard: &ThreadGuard,
        number: u64,
        head: RequestHead,
        client: &PendingConnection,
    ) -> ApiResult<Self> {
        let (state, route) = (&guard.state, parse_route(&head.method, &head.target));
        let authorized = state.access.authorize(&head, client.listener, route.as_ref().ok());
        let principal = authorized
            .inspect_err(|error| audit_denial(guard, &head, route.as_ref().ok(), client, error))?;
        let is_too_large =
            matches!(head.length, BodyLength::Fixed(n) if n > limits::BODY_BYTES as u64);
        if is_too_large && !route.as_ref().is_ok_and(Route::has_unlimited_body) {
            return Err(decode::too_large(limits::BODY_BYTES));
        }
        let permits = state.quotas.acquire(&principal, route.as_ref().ok())?;
        Ok(Self { number, head, principal, route, permits })
    }

    pub fn thread_name(&self) -> &'static str {
        if matches!(self.route, Ok(Route::Streaming(_))) { "api-stream" } else { "api-request" }
    }

    /// Serves the request, then returns its connection to the acceptor thread.
    pub fn serve(self, state: &ApiState, mut pending: PendingConnection) {
        log_context::set(&pending.peer, format!("request {}", self.number));
        let connection = Arc::clone(&pending.connection);
        let user = state.access.user(&self.principal, &connection);
        let route = self.route.as_ref().ok();
        let attempt = Attempt::new(&self.head, route, &pending.peer, user);
        let audit = Recorder::new(&state.audit, attempt);
        let active = state.access.register_request(self.number, self.principal, route, &connection);
        let RequestHead { method, target, .. } = &self.head;
        let result = catch_panic(method, target, || self.respond(state, &mut pending, &audit));
        pending.phase = match result {
            Ok(phase) if !connection.cancel.is_cancelled() => phase,
            Ok(_) => Phase::CLOSING,
            Err(error) => {
                audit.finish(error.code.status(), &[]);
                // Ignore a failure to send the error response, because it means that the client has
                // disconnected.
                let _ = connection.send(&Reply::from(error).into_final_bytes());
                Phase::CLOSING
            }
        };
        // Release the request's share of the concurrency quota before the client can send its next
        // request.
        drop((active, self.permits));
        state.acceptor.return_connection(pending);
    }

    /// Sends the response to an API request, and returns whether the connection stays open or
    /// closes. On error, nothing has been sent.
    fn respond(
        &self,
        state: &ApiState,
        client: &mut PendingConnection,
        audit: &Recorder,
    ) -> ApiResult<Phase> {
        let &Self { number, ref head, principal, ref route, ref permits } = self;
        let connection = &Arc::clone(&client.connection);
        let reader = TimedReader::new(connection, &mut client.unread, head, route.as_ref().ok());
        let mut body = BodyReader::new(reader, head.length);
        let context = RequestContext { state, connection, head, number, principal, permits, audit };
        let response = match route {
            Ok(route @ Route::Streaming(stream)) => {
                require_available(state, route)?;
                return dispatch::streaming(&context, stream.clone(), body)
                    .map(|()| Phase::CLOSING);
            }
            #[cfg(feature = "dashboard")]
            Ok(route @ Route::Ui(page)) => {
                require_available(state, route)?;
                complete(ui::handle(&context, page.clone(), &mut body)?, head, client)
            }
            #[cfg(not(feature = "dashboard"))]
            Ok(Route::Ui(_)) => return Err(NotCompiledIn(Feature::Dashboard).into()),
            // A worker sends a routing error as an ordinary response, which keeps the connection
            // usable.
            Ok(Route::Unary(_)) | Err(_) => {
                let caller = Caller { number, peer: client.peer.clone(), role: principal.role };
                state.http_server.forward(caller, head, &decode::read(&mut body)?)?
            }
        };
        audit.finish_raw(&response);
        let stays_open = connection.send(&response).is_ok() && !head.closes_connection;
        Ok(if stays_open { Phase::Idle } else { Phase::CLOSING })
    }
}

/// Records a denied request on its own thread, because the acceptor must not wait for the disk.
fn audit_denial(
    guard: &ThreadGuard,
    head: &RequestHead,
    route: Option<&Route>,
    client: &PendingConnection,
    error: &ApiError,
) {
    // A token that cannot be verified at the moment is no denial, and has no limit on its rate.
    if !matches!(error.code, Code::Unauthenticated | Code::Forbidden) {
        return;
    }
    let state = &guard.state;
    let user = state.access.denied_user(head, client.listener, &client.connection);
    let attempt = Attempt::new(head, route, &client.peer, user);
    let Some(record) = state.audit.record_of(attempt, error.code.status(), &[]) else { return };
    let guard = guard.clone();
    let write = move || {
        guard.state.audit.write(record);
        drop(guard);
    };
    if let Err(error) = thread::spawn("api-audit", write) {
        log::warn!("failed to add to the audit log: {error}");
    }
}

/// Applies the outcome of a dashboard request to its connection, and returns the response.
#[cfg(feature = "dashboard")]
fn complete(outcome: Outcome, head: &RequestHead, client: &mut PendingConnection) -> Vec<u8> {
    match outcome {
        Outcome::Reply(reply) if head.closes_connection => reply.into_final_bytes(),
        Outcome::Reply(reply) => reply.into_bytes(),
        Outcome::SwitchListener(listener) => {
            client.listener = listener;
            client.peer = "bargee ui".to_owned();
            let headers = [("Connection", "Upgrade".into()), ("Upgrade", "tcp".into())];
            response::head(101, &headers).into_bytes()
        }
    }
}

/// Fails if `route` needs the node role and the agent does not have it, or if the agent is still
/// replaying its journal of unfinished container operations and `route` has to wait for that.
pub(super) fn require_available(state: &ApiState, route: &Route) -> ApiResult<()> {
    if route.needs_node_role() && !has_node_role(state.cluster.as_ref()) {
        return Err(ApiError::conflict(
            "this agent has only the coordinator role and runs no workloads; use --cluster, or \
             send the request to a node",
        ));
    }
    // A client that waits for the agent to restart must not take the old process for the new one.
    if matches!(route, Route::Unary(UnaryRoute::Status)) && state.backend.is_stopping() {
        return Err(ApiError::unavailable("the agent is stopping"));
    }
    match state.backend.status().recovering {
        Some(ReplayProgress { done, total }) if !route.is_allowed_during_recovery() => {
            Err(ApiError::recovering(done, total))
        }
        _ => Ok(()),
    }
}
