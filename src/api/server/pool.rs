//! The worker threads that handle the requests proxied to tiny_http.

use tiny_http::{Header, Request, Response};

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::api::dispatch::handle;
use crate::api::error::ApiError;
use crate::api::http::response::Reply;
use crate::api::state::ThreadGuard;

/// Runs a worker thread: handles requests from tiny_http until the server stops.
pub(crate) fn run_worker(guard: &ThreadGuard) {
    while let Some(mut request) = guard.shared.http_server.next_request() {
        let handled = catch_unwind(AssertUnwindSafe(|| handle(&mut request, &guard.shared)));
        let reply = handled.unwrap_or_else(|_| {
            Reply::from(&ApiError::bug(request.method().as_str(), request.url()))
        });
        if let Err(error) = respond(request, reply) {
            log::debug!("API: failed to send response: {error}");
        }
    }
}

fn respond(request: Request, reply: Reply) -> io::Result<()> {
    let mut response = Response::from_data(reply.body)
        .with_status_code(reply.status)
        .with_header(header("Content-Type", reply.content_type))
        .with_chunked_threshold(usize::MAX);
    for (name, value) in &reply.headers {
        response.add_header(header(name, value));
    }
    request.respond(response)
}

fn header(name: &str, value: &str) -> Header {
    Header::from_bytes(name, value).expect("API response headers should be ASCII")
}
