//! Runs tiny_http on a private Unix socket, and forwards authorized requests to it.
//!
//! Each request gets its own connection, and a one-time key with which the worker looks up who sent
//! it. A request that did not come through the front end has no valid key, and is not handled.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tiny_http::{Request, Server};

use crate::api::backend::BackendError;
use crate::api::backend::role::Role;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::connection::Connection;
use crate::api::http::head::RequestHead;
use crate::limits;
use crate::os::{clock, random, unix_socket};

const SOCKET: &str = "http.sock";
const TIMEOUT: Duration = Duration::from_millis(limits::PROXY_TIMEOUT_MS);
const DEAD_SERVER: [ErrorKind; 2] = [ErrorKind::ConnectionRefused, ErrorKind::NotFound];
const KEY_HEADER: &str = "Bargee-Request-Key";

/// The headers of a client that are not forwarded: tiny_http acts on all but the key, and the front
/// end alone must decide where a request ends and what happens to its connection.
const RESERVED_HEADERS: [&str; 6] =
    ["Connection", "Content-Length", "Expect", "TE", "Transfer-Encoding", KEY_HEADER];

/// The sender of a forwarded request, as authenticated by the front end.
pub struct Caller {
    /// The request's number, for the log.
    pub number: u64,
    /// The client's address, or `socket` for the Unix socket.
    pub peer: String,
    pub role: Role,
}

/// The internal tiny_http server. Its accept loop exits permanently when the process runs out of
/// file descriptors, so the server is recreated whenever it is found dead.
pub(crate) struct TinyHttpServer {
    socket: PathBuf,
    /// The socket's directory, kept open and addressed through `/proc/self/fd` when its real path
    /// is too long for a Unix socket address.
    _directory: Option<File>,
    state: Mutex<State>,
    changed: Condvar,
    /// The senders of the requests that no worker has picked up yet, by one-time key.
    waiting: Mutex<HashMap<String, Caller>>,
}

struct State {
    http: Option<Arc<Server>>,
    is_stopped: bool,
}

impl TinyHttpServer {
    /// Starts tiny_http on a socket in `directory`.
    pub fn new(directory: &Path) -> io::Result<Self> {
        let (mut socket, mut open) = (directory.join(SOCKET), None);
        if !unix_socket::path_fits(&socket) {
            let descriptor = open.insert(File::open(directory)?).as_raw_fd();
            socket = format!("/proc/self/fd/{descriptor}/{SOCKET}").into();
        }
        let http = listen(&socket).map_err(|error| {
            let path = directory.join(SOCKET);
            io::Error::new(error.kind(), format!("failed to listen on {}: {error}", path.display()))
        })?;
        let state = Mutex::new(State { http: Some(http), is_stopped: false });
        let waiting = Mutex::default();
        Ok(Self { socket, _directory: open, state, changed: Condvar::new(), waiting })
    }

    /// Forwards a request to tiny_http and returns the raw response. Both are buffered, so that a
    /// slow client blocks only its own request thread and none of the workers.
    pub fn forward(&self, caller: Caller, head: &RequestHead, body: &[u8]) -> ApiResult<Vec<u8>> {
        let key = random::token().map_err(unavailable)?;
        self.waiting.lock().insert(key.clone(), caller);
        let response = self.exchange(&format_head(head, body.len(), &key), body);
        // tiny_http answers a request that no worker has picked up with an empty 500.
        let is_picked_up = self.waiting.lock().remove(&key).is_none();
        match response {
            Ok(response) if is_picked_up && !response.is_empty() => {
                Ok(if head.closes_connection { announce_close(response) } else { response })
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                Err(BackendError::Timeout.into())
            }
            Err(error) => Err(unavailable(error)),
            Ok(_) => Err(unavailable("the API server is shutting down or out of file descriptors")),
        }
    }

    /// Returns the sender of `request`, and invalidates its key. Returns `None` if the request has
    /// timed out or did not come through the front end.
    pub fn take_caller(&self, request: &Request) -> Option<Caller> {
        self.waiting.lock().remove(header(request, KEY_HEADER)?)
    }

    fn exchange(&self, head: &str, body: &[u8]) -> io::Result<Vec<u8>> {
        let deadline_ms = clock::boot_ms_after(TIMEOUT);
        let server = Connection::new(self.connect()?.into());
        server.send_with_timeout(&[head.as_bytes(), body].concat(), limits::PROXY_TIMEOUT_MS)?;
        let (mut response, mut chunk) = (Vec::new(), [0; limits::LOG_CHUNK_BYTES]);
        while let count @ 1.. = server.receive(&mut chunk, deadline_ms)? {
            response.extend_from_slice(&chunk[..count]);
        }
        Ok(response)
    }

    /// Opens a connection to tiny_http for one request, restarting the server if it has died.
    fn connect(&self) -> io::Result<UnixStream> {
        let connect = || unix_socket::connect(&self.socket, Some(TIMEOUT));
        let mut state = self.state.lock();
        match connect() {
            Err(error) if !state.is_stopped && DEAD_SERVER.contains(&error.kind()) => {}
            result => return result,
        }
        // Drop the old tiny_http server before starting a new one: dropping it unlinks the socket
        // path, which would remove the new server's socket.
        shut_down(state.http.take());
        state.http = Some(listen(&self.socket)?);
        self.changed.notify_all();
        connect()
    }

    /// Makes each API worker thread exit after it finishes its current request.
    pub fn stop(&self) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        shut_down(state.http.take());
        self.changed.notify_all();
    }

    /// Waits for the next request to the internal tiny_http server. Returns `None` once the server
    /// has stopped.
    pub fn next_request(&self) -> Option<Request> {
        loop {
            let mut state = self.state.lock();
            self.changed.wait_while(&mut state, |state| state.http.is_none() && !state.is_stopped);
            let http = state.http.clone()?;
            drop(state);
            if let Ok(request) = http.recv() {
                return Some(request);
            }
        }
    }
}

/// Returns the value of the header `name` in one of tiny_http's requests.
pub fn header<'a>(request: &'a Request, name: &'static str) -> Option<&'a str> {
    Some(request.headers().iter().find(|header| header.field.equiv(name))?.value.as_str())
}

/// Formats a request head from its parsed and validated parts, so that tiny_http's more lenient
/// parser cannot read it differently.
fn format_head(head: &RequestHead, body_bytes: usize, key: &str) -> String {
    let version = if head.is_http_1_0 { "1.0" } else { "1.1" };
    let mut text = format!("{} {} HTTP/{version}\r\n", head.method, head.target);
    for (name, value) in &head.headers {
        if !RESERVED_HEADERS.iter().any(|reserved| reserved.eq_ignore_ascii_case(name)) {
            text.extend([name, ": ", value, "\r\n"]);
        }
    }
    format!(
        "{text}Connection: close\r\nContent-Length: {body_bytes}\r\n{KEY_HEADER}: {key}\r\n\r\n"
    )
}

/// Adds `Connection: close` after the status line, because tiny_http refuses to send that header.
/// Without it, a client may send its next request on the closed connection.
fn announce_close(mut response: Vec<u8>) -> Vec<u8> {
    let end = response.iter().position(|&byte| byte == b'\n').map_or(0, |index| index + 1);
    response.splice(end..end, *b"Connection: close\r\n");
    response
}

fn unavailable(cause: impl std::fmt::Display) -> ApiError {
    ApiError::unavailable(format!(
        "the agent cannot handle the request right now: {cause}; try again"
    ))
}

fn listen(socket: &Path) -> io::Result<Arc<Server>> {
    // Remove a stale socket left behind by an agent that was killed.
    let _ = fs::remove_file(socket);
    let listener = UnixListener::bind(socket)?;
    Server::from_listener(listener, None).map(Arc::new).map_err(io::Error::other)
}

/// Unblocks the worker threads, waits briefly for them to release the tiny_http server, and drops
/// it.
fn shut_down(http: Option<Arc<Server>>) {
    let Some(http) = http else { return };
    // Drop the queued requests. One with an unread body would keep a tiny_http thread forever.
    while !matches!(http.try_recv(), Ok(None)) {}
    (0..limits::API_THREADS).for_each(|_| http.unblock());
    let deadline_ms = clock::boot_ms() + limits::CLIENT_POLL_INTERVAL_MS;
    while Arc::strong_count(&http) > 1 && clock::boot_ms() < deadline_ms {
        std::thread::park_timeout(Duration::from_millis(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::error::Code;
    use crate::api::http::head;

    /// Forwards a request from a read-only client, and lets `work` act as the worker.
    fn forward(
        head: &str,
        body: &str,
        work: impl FnOnce(&TinyHttpServer, Request),
    ) -> ApiResult<String> {
        let directory = tempfile::tempdir().unwrap();
        let server = TinyHttpServer::new(directory.path()).unwrap();
        let (head, _) = head::parse(head.as_bytes()).unwrap().unwrap();
        let caller = Caller { number: 7, peer: "socket".into(), role: Role::ReadOnly };
        std::thread::scope(|scope| {
            let forwarded = scope.spawn(|| server.forward(caller, &head, body.as_bytes()));
            work(&server, server.next_request().unwrap());
            forwarded.join().unwrap().map(|response| String::from_utf8(response).unwrap())
        })
    }

    #[test]
    fn request_and_response_pass_through_without_reserved_headers() {
        let head = "PUT /a?b=%20 HTTP/1.1\r\nHost: x\r\nCookie: ä\r\nX-Custom: a: b\r\n\
                    connection: upgrade\r\nExpect: other\r\nTE: chunked\r\n\
                    Transfer-Encoding: chunked\r\nbargee-request-key: forged\r\n\r\n";
        let body = "POST /smuggled HTTP/1.1\r\n\r\n".repeat(30_000);
        let response = forward(head, &body, |server, mut request| {
            assert_eq!((request.method().as_str(), request.url()), ("PUT", "/a?b=%20"));
            let headers: Vec<_> = request.headers().iter().map(ToString::to_string).collect();
            let length = format!("Content-Length: {}", body.len());
            let except_key = &headers[..headers.len() - 1];
            assert_eq!(except_key, ["Host: x", "X-Custom: a: b", "Connection: close", &length]);
            assert!(io::read_to_string(request.as_reader()).unwrap() == body);

            let role = || server.take_caller(&request).map(|caller| caller.role);
            assert_eq!([role(), role()], [Some(Role::ReadOnly), None], "a key works once");
            let custom = tiny_http::Header::from_bytes("X-Custom", "c").unwrap();
            request.respond(tiny_http::Response::from_data("done").with_header(custom)).unwrap();
        });
        let response = response.unwrap();
        assert!(response.ends_with("X-Custom: c\r\nContent-Length: 4\r\n\r\ndone"), "{response}");
    }

    #[test]
    fn guessed_key_does_not_identify_a_waiting_caller() {
        let response = forward("GET / HTTP/1.0\r\n\r\n", "", |server, _waiting| {
            for guess in ["", "7"] {
                let key = tiny_http::Header::from_bytes(KEY_HEADER, guess).unwrap();
                let forged = tiny_http::TestRequest::new().with_header(key).into();
                assert!(server.take_caller(&forged).is_none(), "{guess}");
            }
        });
        assert_eq!(response.unwrap_err().code, Code::Unavailable, "no worker picked it up");
    }
}
