//! tiny_http on its private socket, and the threads that answer what it reads.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tiny_http::{Header, Request, Response, Server};

use super::Held;
use super::handle::handle;
use super::reply::{ApiError, Reply};
use crate::limits;
use crate::os::{clock, unix_socket};

const SOCKET: &str = "http.sock";

/// The server. Its loop of accepts ends for good when there is no descriptor left, so it is made
/// anew when it is found dead.
pub(super) struct Inner {
    socket: PathBuf,
    /// The folder, where its path is too long for that of a socket.
    _folder: Option<File>,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    http: Option<Arc<Server>>,
    is_stopped: bool,
}

impl Inner {
    /// Listens in `folder`.
    pub fn new(folder: &Path) -> io::Result<Self> {
        let (mut socket, mut open) = (folder.join(SOCKET), None);
        if !unix_socket::path_fits(&socket) {
            let descriptor = open.insert(File::open(folder)?).as_raw_fd();
            socket = format!("/proc/self/fd/{descriptor}/{SOCKET}").into();
        }
        let http = listen(&socket).map_err(|error| {
            let path = folder.join(SOCKET);
            io::Error::new(error.kind(), format!("cannot listen on {}: {error}", path.display()))
        })?;
        let state = Mutex::new(State { http: Some(http), is_stopped: false });
        Ok(Self { socket, _folder: open, state, changed: Condvar::new() })
    }

    /// A connection for one request.
    pub fn connect(&self) -> io::Result<UnixStream> {
        let connect =
            || unix_socket::connect(&self.socket, Some(Duration::from_millis(limits::RELAY_MS)));
        let is_dead = |tried: &io::Result<UnixStream>| {
            let kind = tried.as_ref().err().map(io::Error::kind);
            matches!(kind, Some(io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound))
        };
        let tried = connect();
        if !is_dead(&tried) {
            return tried;
        }
        let mut state = self.state.lock();
        // Somebody else may have mended it meanwhile.
        let tried = connect();
        if state.is_stopped || !is_dead(&tried) {
            return tried;
        }
        // It removes its socket when it is dropped, which must not be the new one.
        retire(state.http.take());
        state.http = Some(listen(&self.socket)?);
        self.changed.notify_all();
        connect()
    }

    /// Has the threads end, each after the answer that it is busy with.
    pub fn stop(&self) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        retire(state.http.take());
        self.changed.notify_all();
    }

    /// The next request; `None`: the server has stopped.
    fn next(&self) -> Option<Request> {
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
    // That of an agent that was killed.
    let _ = fs::remove_file(socket);
    let listener = UnixListener::bind(socket)?;
    Server::from_listener(listener, None).map(Arc::new).map_err(io::Error::other)
}

/// Drops a server once nobody waits on it any more.
fn retire(http: Option<Arc<Server>>) {
    let Some(http) = http else { return };
    (0..limits::API_THREADS).for_each(|_| http.unblock());
    let by_ms = clock::boot_ms() + limits::CLIENT_TICK_MS;
    while Arc::strong_count(&http) > 1 && clock::boot_ms() < by_ms {
        std::thread::park_timeout(Duration::from_millis(1));
    }
}

/// Answers requests until the server stops.
pub(super) fn answer_all(held: &Held) {
    while let Some(mut request) = held.shared.inner.next() {
        let handled = catch_unwind(AssertUnwindSafe(|| handle(&mut request, &held.shared)));
        let reply = handled.unwrap_or_else(|_| {
            Reply::from(&ApiError::bug(request.method().as_str(), request.url()))
        });
        if let Err(error) = respond(request, reply) {
            log::debug!("API: the answer was not sent: {error}");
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
    Header::from_bytes(name, value).expect("headers of the API are ASCII words of its own")
}
