//! Runs tiny_http on a private Unix socket.
//!
//! tiny_http receives only the method and the number of each API request. Workers look up the rest,
//! including the client's access level, in an in-memory table. Data sent to the socket therefore
//! cannot forge a request.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tiny_http::{Request, Server};

use super::handoff::UnaryRequest;
use crate::limits;
use crate::os::{clock, unix_socket};

const SOCKET: &str = "http.sock";
const TIMEOUT: Duration = Duration::from_millis(limits::PROXY_TIMEOUT_MS);

/// The internal tiny_http server. Its accept loop exits permanently when the process runs out of
/// file descriptors, so the server is recreated whenever it is found dead.
pub(crate) struct TinyHttpServer {
    socket: PathBuf,
    /// The socket's directory, kept open and addressed through `/proc/self/fd` when its real path
    /// is too long for a Unix socket address.
    _directory: Option<File>,
    state: Mutex<State>,
    changed: Condvar,
    /// The API requests that no tiny_http worker has picked up yet, by request number.
    waiting: Mutex<HashMap<u64, UnaryRequest>>,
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

    /// Passes `request` to a tiny_http worker and returns the raw response. The response is
    /// buffered, so that a slow client blocks only its own request thread and none of the workers.
    pub fn call(&self, request: UnaryRequest) -> io::Result<Vec<u8>> {
        let (number, method) = (request.number, &request.head.method);
        let head = format!("{method} /{number} HTTP/1.1\r\nConnection: close\r\n\r\n");
        let mut stream = self.connect()?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        self.waiting.lock().insert(number, request);
        let mut response = Vec::new();
        let read =
            stream.write_all(head.as_bytes()).and_then(|()| stream.read_to_end(&mut response));
        self.waiting.lock().remove(&number);
        read.map(|_| response)
    }

    /// Removes and returns the waiting API request that `proxied` stands for. tiny_http receives
    /// only this placeholder, whose URL is the number of the real request. Returns `None` if the
    /// request has timed out.
    pub fn take_request(&self, proxied: &Request) -> Option<UnaryRequest> {
        let number = proxied.url().strip_prefix('/')?.parse().ok()?;
        self.waiting.lock().remove(&number)
    }

    /// Opens a connection to tiny_http for one request, restarting the server if it has died.
    fn connect(&self) -> io::Result<UnixStream> {
        let connect = || unix_socket::connect(&self.socket, Some(TIMEOUT));
        let is_dead = |result: &io::Result<UnixStream>| {
            let kind = result.as_ref().err().map(io::Error::kind);
            matches!(kind, Some(io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound))
        };
        let result = connect();
        if !is_dead(&result) {
            return result;
        }
        let mut state = self.state.lock();
        // Try to connect again: another thread may have restarted the tiny_http server while this
        // thread waited for the lock.
        let result = connect();
        if state.is_stopped || !is_dead(&result) {
            return result;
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
    (0..limits::API_THREADS).for_each(|_| http.unblock());
    let deadline_ms = clock::boot_ms() + limits::CLIENT_POLL_INTERVAL_MS;
    while Arc::strong_count(&http) > 1 && clock::boot_ms() < deadline_ms {
        std::thread::park_timeout(Duration::from_millis(1));
    }
}
