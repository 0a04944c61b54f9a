//! Proxies a request to the internal tiny_http server and returns its response. Of the client's
//! input, only the method, target and body are forwarded.

use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use httparse::{EMPTY_HEADER, Status};

use crate::api::backend::BackendError;
use crate::api::dispatch::CALLER_HEADER;
use crate::api::error::{ApiError, Code};
use crate::api::http::connection::Connection;
use crate::api::http::head::RequestHead;
use crate::api::http::response;
use crate::api::server::tiny_http::TinyHttpServer;
use crate::limits::{MAX_HEADERS, PROXY_TIMEOUT_MS};

/// Response headers that are forwarded from tiny_http to the client.
const FORWARDED_HEADERS: [&str; 4] = ["Content-Type", "Content-Length", "Retry-After", "Allow"];

/// Proxies a request to tiny_http and sends the response to the client. Returns true if the
/// connection can be reused.
///
/// # Errors
/// Fails if tiny_http gave no response. Nothing has been sent to the client in that case.
pub(super) fn proxy(
    http_server: &TinyHttpServer,
    (head, body): (&RequestHead, &[u8]),
    caller_header: &str,
    connection: &Connection,
) -> Result<bool, ApiError> {
    let sent = send_request(http_server, head, body, caller_header);
    // Buffer the whole response, so that a slow client blocks only its own thread and none of the
    // four tiny_http workers.
    let result = sent.and_then(|mut server| {
        let mut response = Vec::new();
        server.read_to_end(&mut response).or_else(|error| match error.kind() {
            // tiny_http resets the connection if it responded without reading the whole request
            // body.
            ErrorKind::ConnectionReset => Ok(0),
            _ => Err(error),
        })?;
        Ok((rewrite_response_head(&response, head.closes_connection)?, response))
    });
    let ((client_head, end), mut response) = result.map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => BackendError::Timeout.into(),
        _ => ApiError::new(
            Code::Unavailable,
            format!("the agent cannot handle the request right now: {error}; try again"),
        ),
    })?;
    response.splice(..end, client_head.bytes());
    Ok(connection.send(&response).is_ok() && !head.closes_connection)
}

fn send_request(
    http_server: &TinyHttpServer,
    head: &RequestHead,
    body: &[u8],
    caller_header: &str,
) -> io::Result<UnixStream> {
    let mut server = http_server.connect()?;
    server.set_read_timeout(Some(Duration::from_millis(PROXY_TIMEOUT_MS)))?;
    let RequestHead { method, target, .. } = head;
    let content_type = if head.is_json { "application/json" } else { "application/yaml" };
    let head = format!(
        "{method} {target} HTTP/1.1\r\nConnection: close\r\n{CALLER_HEADER}: {caller_header}\r\n\
         Content-Type: {content_type}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    match server.write_all(head.as_bytes()).and_then(|()| server.write_all(body)) {
        // A broken pipe is not an error: tiny_http may have responded without reading the whole
        // request.
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error),
        _ => Ok(server),
    }
}

/// Builds the response head for the client from tiny_http's response. Also returns the offset at
/// which tiny_http's own head ends.
fn rewrite_response_head(raw_response: &[u8], closes: bool) -> io::Result<(String, usize)> {
    let mut headers = [EMPTY_HEADER; MAX_HEADERS];
    let mut response = httparse::Response::new(&mut headers);
    let parsed = response.parse(raw_response);
    let value = |name: &'static str| {
        let header = response.headers.iter().find(|one| one.name.eq_ignore_ascii_case(name))?;
        Some((name, String::from_utf8_lossy(header.value).into_owned()))
    };
    match (parsed, response.code) {
        // Every response from our handlers has a Content-Type. The one that tiny_http generates for
        // an unhandled request does not.
        (Ok(Status::Complete(end)), Some(status)) if value("Content-Type").is_some() => {
            let forwarded: Vec<_> = FORWARDED_HEADERS.into_iter().filter_map(value).collect();
            Ok((response::head(status, &forwarded, closes), end))
        }
        _ => Err(io::Error::other("it is shutting down or out of file descriptors")),
    }
}
