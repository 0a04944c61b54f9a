//! The worker threads that handle the requests proxied to tiny_http.

use tiny_http::{Header, Response};

use crate::api::dispatch;
use crate::api::error::catch_panic;
use crate::api::http::response::Reply;
use crate::api::state::ThreadGuard;
use crate::os::log_context;

/// Handles requests from tiny_http until the server stops.
pub fn run_worker(guard: &ThreadGuard) {
    let state = &guard.state;
    while let Some(proxied) = state.http_server.next_request() {
        let Some(request) = state.http_server.take_request(&proxied) else { continue };
        log_context::set(&request.peer, format!("request {}", request.number));
        let (method, target) = (request.head.method.clone(), request.head.target.clone());
        let result = catch_panic(&method, &target, || dispatch::unary(state, request));
        let Reply { status, content_type, body, headers } = result.unwrap_or_else(Reply::from);
        let mut response =
            Response::from_data(body).with_status_code(status).with_chunked_threshold(usize::MAX);
        for (name, value) in headers.into_iter().chain([("Content-Type", content_type.into())]) {
            response.add_header(Header::from_bytes(name, value).expect("headers should be ASCII"));
        }
        if let Err(error) = proxied.respond(response) {
            log::debug!("API: failed to send response: {error}");
        }
    }
}
