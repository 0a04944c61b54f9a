//! A request on to tiny_http, and its answer back. Of what the client sent, only method, target and
//! body get there.

use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use httparse::{EMPTY_HEADER, Status};

use super::head::Head;
use super::line::Line;
use crate::api::backend::AskError;
use crate::api::handle::CALLER;
use crate::api::inner::Inner;
use crate::api::reply::{self, ApiError, Code};
use crate::limits::{HEADERS, RELAY_MS};

/// Headers of an answer that reach the client.
const PASSED: [&str; 4] = ["Content-Type", "Content-Length", "Retry-After", "Allow"];

/// Has the request answered for the caller `who`; whether another one may follow on `line`.
///
/// # Errors
/// There is no answer, and nothing was sent.
pub(super) fn relay(
    inner: &Inner,
    (head, body): (&Head, &[u8]),
    who: &str,
    line: &Line,
) -> Result<bool, ApiError> {
    let asked = ask(inner, head, body, who);
    // Whole, so that a client who is slow holds up its own thread and none of the four.
    let answer = asked.and_then(|mut server| {
        let mut answer = Vec::new();
        server.read_to_end(&mut answer).or_else(|error| match error.kind() {
            // It has answered without reading all of the body.
            ErrorKind::ConnectionReset => Ok(0),
            _ => Err(error),
        })?;
        Ok((passed_on(&answer, head.closes)?, answer))
    });
    let ((own_head, end), mut answer) = answer.map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => AskError::Late.into(),
        _ => ApiError::new(
            Code::Unavailable,
            format!("the agent cannot take the request at the moment: {error}; try again"),
        ),
    })?;
    answer.splice(..end, own_head.bytes());
    Ok(line.send(&answer).is_ok() && !head.closes)
}

fn ask(inner: &Inner, head: &Head, body: &[u8], who: &str) -> io::Result<UnixStream> {
    let mut server = inner.connect()?;
    server.set_read_timeout(Some(Duration::from_millis(RELAY_MS)))?;
    let Head { method, target, .. } = head;
    let kind = if head.is_json { "application/json" } else { "application/yaml" };
    let head = format!(
        "{method} {target} HTTP/1.1\r\nConnection: close\r\n{CALLER}: {who}\r\n\
         Content-Type: {kind}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    match server.write_all(head.as_bytes()).and_then(|()| server.write_all(body)) {
        // It may have answered without reading all.
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error),
        _ => Ok(server),
    }
}

/// The head of `answer` as the client gets it, and where the server's own ends.
fn passed_on(answer: &[u8], closes: bool) -> io::Result<(String, usize)> {
    let mut headers = [EMPTY_HEADER; HEADERS];
    let mut response = httparse::Response::new(&mut headers);
    let parsed = response.parse(answer);
    let value = |name: &'static str| {
        let header = response.headers.iter().find(|one| one.name.eq_ignore_ascii_case(name))?;
        Some((name, String::from_utf8_lossy(header.value).into_owned()))
    };
    match (parsed, response.code) {
        // Every answer of ours has a type; tiny_http's to a request that nobody took has none.
        (Ok(Status::Complete(end)), Some(status)) if value("Content-Type").is_some() => {
            let passed: Vec<_> = PASSED.into_iter().filter_map(value).collect();
            Ok((reply::head(status, &passed, closes), end))
        }
        _ => Err(io::Error::other("it is stopping, or has no descriptor left")),
    }
}
