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
use crate::limits::{HEAD_BYTES, HEADERS, RELAY_MS};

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
    let answered = asked.and_then(|mut server| Ok((begin(&mut server, head.closes)?, server)));
    let (mut piece, mut server) = answered.map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => AskError::Late.into(),
        _ => ApiError::new(
            Code::Unavailable,
            format!("the agent cannot take the request at the moment: {error}; try again"),
        ),
    })?;
    while !piece.is_empty() {
        if line.send(&piece).is_err() {
            return Ok(false);
        }
        piece.clear();
        if read(&mut server, &mut piece).is_err() {
            return Ok(false);
        }
    }
    Ok(!head.closes)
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

/// The head of the answer as the client gets it, and what came behind that.
fn begin(server: &mut UnixStream, closes: bool) -> io::Result<Vec<u8>> {
    let mut answer = Vec::new();
    while read(server, &mut answer)? > 0 {
        let mut headers = [EMPTY_HEADER; HEADERS];
        let mut response = httparse::Response::new(&mut headers);
        let Status::Complete(end) = response.parse(&answer).map_err(io::Error::other)? else {
            continue;
        };
        let value = |name: &'static str| {
            let header = response.headers.iter().find(|one| one.name.eq_ignore_ascii_case(name))?;
            Some((name, String::from_utf8_lossy(header.value).into_owned()))
        };
        // Every answer of ours has one. This is tiny_http's to a request that nobody took.
        if value("Content-Type").is_none() {
            break;
        }
        let passed: Vec<_> = PASSED.into_iter().filter_map(value).collect();
        let head = reply::head(response.code.unwrap_or(500), &passed, closes);
        return Ok([head.as_bytes(), &answer[end..]].concat());
    }
    Err(io::Error::other("it is stopping, or has no descriptor left"))
}

/// Adds what comes next to `so_far`; how much that is.
fn read(server: &mut UnixStream, so_far: &mut Vec<u8>) -> io::Result<usize> {
    let mut room = [0; HEAD_BYTES];
    loop {
        match server.read(&mut room) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            read => return read.inspect(|amount| so_far.extend_from_slice(&room[..*amount])),
        }
    }
}
