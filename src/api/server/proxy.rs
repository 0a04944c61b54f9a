//! Has a tiny_http worker handle a request, and relays the response to the client.

use std::io::{self, ErrorKind};

use httparse::{EMPTY_HEADER, Status};

use super::handoff::{Phase, UnaryRequest};
use super::tiny_http::TinyHttpServer;
use crate::api::backend::BackendError;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::connection::Connection;
use crate::api::http::response;
use crate::limits::MAX_HEADERS;

/// Response headers that are forwarded from tiny_http to the client.
const FORWARDED_HEADERS: [&str; 4] = ["Content-Type", "Content-Length", "Retry-After", "Allow"];

/// Passes `request` to the internal tiny_http server and relays the response to the client. Returns
/// whether the connection stays open or closes.
///
/// # Errors
/// Fails if tiny_http gave no response. Nothing has been sent to the client in that case.
pub(super) fn proxy(
    server: &TinyHttpServer,
    request: UnaryRequest,
    client: &Connection,
) -> ApiResult<Phase> {
    let next = if request.head.closes_connection { Phase::CLOSING } else { Phase::Idle };
    let response = server.call(request).and_then(|response| replace_head(response, next));
    let response = response.map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => BackendError::Timeout.into(),
        _ => ApiError::unavailable(format!(
            "the agent cannot handle the request right now: {error}; try again"
        )),
    })?;
    Ok(if client.send(&response).is_ok() { next } else { Phase::CLOSING })
}

/// Replaces the status line and headers of the internal tiny_http server's response with those to
/// send to the API client.
fn replace_head(mut response: Vec<u8>, next: Phase) -> io::Result<Vec<u8>> {
    let mut headers = [EMPTY_HEADER; MAX_HEADERS];
    let mut head = httparse::Response::new(&mut headers);
    let parsed = head.parse(&response);
    let find = |name: &'static str| {
        let header = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        Some((name, String::from_utf8_lossy(header.value).into_owned()))
    };
    // Every response from our handlers has a Content-Type. The one that tiny_http generates for an
    // unhandled request does not.
    let (Ok(Status::Complete(end)), Some(status), Some(_)) =
        (parsed, head.code, find("Content-Type"))
    else {
        return Err(io::Error::other("the API server is shutting down or out of file descriptors"));
    };
    let mut forwarded: Vec<_> = FORWARDED_HEADERS.into_iter().filter_map(find).collect();
    if next != Phase::Idle {
        forwarded.push(("Connection", "close".into()));
    }
    response.splice(..end, response::head(status, &forwarded).into_bytes());
    Ok(response)
}
