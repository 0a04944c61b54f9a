//! Accepts connections and reads request heads on a single epoll thread, so that a slow or
//! unauthenticated client costs only a file descriptor and cannot occupy a worker. Also detects
//! when the client of a streaming response disconnects.
//!
//! With TLS, a relay thread decrypts each TCP connection, and the acceptor watches the resulting
//! plaintext socket instead. The timeout for the request headers therefore includes the handshake.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::epoll::{EpollEvent, EpollFlags, EpollTimeout};

use super::handoff::{AcceptorHandle, PendingConnection, Phase, WAKEUP_KEY};
use super::request::AdmittedRequest;
use crate::api::auth::Listener;
use crate::api::error::{ApiError, Code};
use crate::api::http::connection::Connection;
use crate::api::http::head;
use crate::api::http::response::Reply;
use crate::api::state::ThreadGuard;
use crate::limits::{self, BODY_DRAIN_BYTES};
use crate::os::tls::{ServerConfig, TlsServer};
use crate::os::{clock, tcp, thread};

/// The epoll keys of the two listeners. All higher keys identify pending connections or streaming
/// requests.
const UNIX_LISTENER_KEY: u64 = 1;
const TCP_LISTENER_KEY: u64 = 2;

/// The longest wait for a token to expire. Tokens follow the wall clock, which may be set forward.
const MAX_EXPIRY_WAIT_MS: u64 = 3_600_000;

/// The state of the thread that accepts connections and reads their request heads.
struct Acceptor {
    local: UnixListener,
    network: Option<TcpListener>,
    /// Encrypts the connections of the TCP listener, if that serves HTTPS.
    tls: Option<TlsServer>,
    /// The client connections that the acceptor thread is watching, oldest first.
    connections: BTreeMap<u64, PendingConnection>,
    last_number: u64,
    /// A reserved file descriptor. When the process runs out of descriptors, it is released briefly
    /// to accept one client and send it an error.
    spare_fd: Option<File>,
    guard: ThreadGuard,
}

/// Spawns the acceptor thread, which runs until [`AcceptorHandle::close`] is called.
pub fn start(
    local: UnixListener,
    network: Option<TcpListener>,
    tls: Option<Arc<ServerConfig>>,
    guard: ThreadGuard,
) -> io::Result<()> {
    let epoll = &guard.state.acceptor.epoll;
    local.set_nonblocking(true)?;
    epoll.add(&local, EpollEvent::new(EpollFlags::EPOLLIN, UNIX_LISTENER_KEY))?;
    if let Some(network) = &network {
        network.set_nonblocking(true)?;
        tcp::set_options(network)?;
        epoll.add(network, EpollEvent::new(EpollFlags::EPOLLIN, TCP_LISTENER_KEY))?;
    }
    let tls = tls.map(|config| TlsServer::start(config, guard._alive.clone())).transpose()?;
    let (connections, last_number, spare_fd) = (BTreeMap::new(), TCP_LISTENER_KEY, open_spare_fd());
    let mut acceptor = Acceptor { local, network, tls, connections, last_number, spare_fd, guard };
    thread::spawn("api-acceptor", move || while acceptor.poll_once() {}).map(drop)
}

fn open_spare_fd() -> Option<File> {
    File::open("/dev/null").ok()
}

impl Acceptor {
    fn handle(&self) -> &AcceptorHandle {
        &self.guard.state.acceptor
    }

    /// Waits for socket events and handles them, then closes timed-out connections. Returns false
    /// when the acceptor should stop.
    fn poll_once(&mut self) -> bool {
        // The acceptor keeps one spare file descriptor so that it can still send clients an error
        // when descriptors run out. Reopen the spare if it is missing, which happens when another
        // thread opens a file while the spare is closed.
        self.spare_fd = self.spare_fd.take().or_else(open_spare_fd);
        let deadline_ms = self.connections.values().map(|pending| pending.deadline_ms).min();
        let wait = deadline_ms.map(|deadline_ms| deadline_ms.saturating_sub(clock::boot_ms()));
        let expiry = self.guard.state.access.expire_tokens();
        let wait = wait.into_iter().chain(expiry.map(|ms| ms.min(MAX_EXPIRY_WAIT_MS))).min();
        let wait = wait.and_then(|ms| ms.try_into().ok()).unwrap_or(EpollTimeout::NONE);
        let mut events = [EpollEvent::empty(); 64];
        // The epoll wait fails only when a signal interrupts it.
        let count = self.handle().epoll.wait(&mut events, wait).unwrap_or(0);
        for number in events[..count].iter().map(EpollEvent::data) {
            match number {
                WAKEUP_KEY => match self.handle().take_returned() {
                    Some(returned) => returned.into_iter().for_each(|pending| self.add(pending)),
                    None => return false,
                },
                UNIX_LISTENER_KEY => self.accept_batch(Listener::Unix),
                TCP_LISTENER_KEY => self.accept_batch(Listener::Tcp),
                key if self.connections.contains_key(&key) => self.read_from(key),
                request_number => self.guard.state.access.on_client_disconnected(request_number),
            }
        }
        let now_ms = clock::boot_ms();
        let expired = self.connections.iter().filter(|(_, pending)| pending.deadline_ms <= now_ms);
        for number in expired.map(|(number, _)| *number).collect::<Vec<_>>() {
            let seconds = limits::HEADER_TIMEOUT_MS / 1_000;
            let text = format!("timed out after {seconds}s waiting for the request head");
            self.close(number, ApiError::new(Code::RequestTimeout, text));
        }
        true
    }

    fn accept_batch(&mut self, listener: Listener) {
        for _ in 0..limits::MAX_ACCEPTS_PER_POLL {
            match self.accept(listener) {
                Ok(pending) => self.add(pending),
                Err(error) => match error.raw_os_error().map(Errno::from_raw) {
                    Some(Errno::EMFILE | Errno::ENFILE | Errno::ENOMEM | Errno::ENOBUFS) => {
                        return self.handle_fd_exhaustion(listener);
                    }
                    Some(Errno::EAGAIN) => return,
                    // The client disconnected before it was accepted.
                    _ => {}
                },
            }
        }
    }

    fn accept(&self, listener: Listener) -> io::Result<PendingConnection> {
        let (socket, peer): (OwnedFd, _) = match (listener, &self.network) {
            (Listener::Tcp, Some(network)) => {
                let (stream, peer) = network.accept()?;
                (self.plaintext_socket(stream)?, peer.to_string())
            }
            _ => (self.local.accept()?.0.into(), "socket".to_owned()),
        };
        let (connection, phase) = (Arc::new(Connection::new(socket)), Phase::ReadingHead);
        Ok(PendingConnection { connection, peer, listener, unread: vec![], phase, deadline_ms: 0 })
    }

    /// Returns the socket that carries a TCP client's unencrypted HTTP messages.
    fn plaintext_socket(&self, stream: TcpStream) -> io::Result<OwnedFd> {
        let Some(tls) = &self.tls else { return Ok(stream.into()) };
        Ok(tls.accept(stream)?.into())
    }

    fn handle_fd_exhaustion(&mut self, listener: Listener) {
        log::warn!("API: out of file descriptors; raise the agent's open file limit");
        self.spare_fd = None;
        match self.accept(listener) {
            Ok(pending) => {
                let text = "the agent is out of file descriptors; raise its open file limit";
                send_last_error(&pending, ApiError::unavailable(text));
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(_) => std::thread::park_timeout(Duration::from_millis(limits::ACCEPT_BACKOFF_MS)),
        }
        self.spare_fd = open_spare_fd();
    }

    /// Registers a client connection with epoll under a new key, and sets its deadline.
    fn add(&mut self, mut pending: PendingConnection) {
        self.evict_if_full(pending.listener);
        if matches!(pending.phase, Phase::Closing { .. }) {
            pending.connection.shutdown_write();
        }
        self.last_number += 1;
        let (number, phase, has_more) =
            (self.last_number, pending.phase, !pending.unread.is_empty());
        let event = EpollEvent::new(EpollFlags::EPOLLIN, number);
        if self.handle().epoll.add(pending.connection.as_fd(), event).is_err() {
            return;
        }
        let timeout_ms = match (phase, pending.listener) {
            (Phase::Idle, _) => limits::KEEP_ALIVE_MS,
            (Phase::ReadingHead, Listener::Coordinator { .. }) => limits::CLUSTER_STREAM_REQUEST_MS,
            (Phase::Closing { .. }, Listener::Coordinator { .. }) => {
                limits::CLUSTER_STREAM_LINGER_MS
            }
            _ => limits::HEADER_TIMEOUT_MS,
        };
        pending.deadline_ms = clock::boot_ms() + timeout_ms;
        self.connections.insert(number, pending);
        match phase {
            // Most clients have already sent their request, so read now instead of keeping the
            // connection waiting.
            Phase::ReadingHead => self.read_from(number),
            Phase::Idle if has_more => self.process_head(number),
            Phase::Idle | Phase::Closing { .. } => {}
        }
    }

    /// Evicts one connection if the listener has reached its connection limit. Picks a connection
    /// that is already closing, or else the oldest, which is the least likely to still send a
    /// request.
    fn evict_if_full(&mut self, listener: Listener) {
        let limit = match listener {
            Listener::Unix => limits::MAX_IDLE_UNIX_CONNECTIONS,
            Listener::Tcp => limits::MAX_IDLE_TCP_CONNECTIONS,
            Listener::UiProxy(_) => limits::MAX_IDLE_UI_CONNECTIONS,
            Listener::Coordinator { .. } => limits::CLUSTER_STREAMS_PER_NODE,
            Listener::Controller { .. } => limits::MAX_STREAMS,
        };
        let waiting = || self.connections.iter().filter(|(_, other)| other.listener == listener);
        if waiting().count() < limit {
            return;
        }
        let closing = waiting().find(|(_, other)| matches!(other.phase, Phase::Closing { .. }));
        if let Some((&number, _)) = closing.or_else(|| waiting().next()) {
            let text = format!("too many waiting connections (limit {limit}); try again");
            self.close(number, ApiError::unavailable(text));
        }
    }

    /// Closes a connection. If the client is waiting for a response, sends it `error` first.
    fn close(&mut self, number: u64, error: ApiError) {
        if let Some(pending) = self.remove(number).filter(|old| old.phase == Phase::ReadingHead) {
            send_last_error(&pending, error);
        }
    }

    fn remove(&mut self, number: u64) -> Option<PendingConnection> {
        let pending = self.connections.remove(&number)?;
        let _ = self.handle().epoll.delete(pending.connection.as_fd());
        Some(pending)
    }

    fn read_from(&mut self, number: u64) {
        let Some(pending) = self.connections.get_mut(&number) else { return };
        let mut buffer = [0; limits::HEAD_BYTES];
        match (pending.connection.try_receive(&mut buffer), &mut pending.phase) {
            (Err(error), _) if error.kind() == ErrorKind::WouldBlock => {}
            (Ok(count @ 1..), Phase::Closing { discarded }) if *discarded < BODY_DRAIN_BYTES => {
                *discarded += count;
            }
            (Ok(count @ 1..), Phase::ReadingHead | Phase::Idle) => {
                pending.unread.extend_from_slice(&buffer[..count]);
                self.process_head(number);
            }
            _ => drop(self.remove(number)),
        }
    }

    /// Parses a connection's buffered bytes. Dispatches or rejects the request once its head is
    /// complete or known to be invalid.
    fn process_head(&mut self, number: u64) {
        let Some(pending) = self.connections.get_mut(&number) else { return };
        if pending.phase == Phase::Idle {
            pending.phase = Phase::ReadingHead;
            pending.deadline_ms = clock::boot_ms() + limits::HEADER_TIMEOUT_MS;
        }
        let Some(parsed) = head::parse(&pending.unread).transpose() else { return };
        let Some(mut pending) = self.remove(number) else { return };
        let admitted = parsed.and_then(|(head, length)| {
            pending.unread.drain(..length);
            AdmittedRequest::new(&self.guard, number, head, &pending)
        });
        match admitted {
            Ok(request) => self.spawn_request_thread(pending, request),
            Err(error) => {
                // Log rejected requests at debug level only, so that unauthenticated clients cannot
                // fill the log or wear out the flash storage.
                log::debug!("API: rejected request from {}: {}", pending.peer, error.code.as_str());
                send_error(&pending.connection, error);
                self.add(PendingConnection { unread: vec![], phase: Phase::CLOSING, ..pending });
            }
        }
    }

    fn spawn_request_thread(&self, pending: PendingConnection, request: AdmittedRequest) {
        let (connection, guard) = (Arc::clone(&pending.connection), self.guard.clone());
        let spawned = thread::spawn(request.thread_name(), move || {
            request.serve(&guard.state, pending);
            drop(guard);
        });
        if let Err(error) = spawned {
            let text = format!("failed to spawn a thread: {error}; try again");
            send_error(&connection, ApiError::unavailable(text));
        }
    }
}

/// Sends the client as much of the error response as is possible without blocking.
fn send_error(connection: &Connection, error: ApiError) {
    let _ = connection.send_with_timeout(&Reply::from(error).into_final_bytes(), 0);
}

/// Sends `error` to a client whose connection is closed right afterwards. Reads its request first,
/// because closing a socket with unread input would reset the connection.
fn send_last_error(pending: &PendingConnection, error: ApiError) {
    let _ = pending.connection.try_receive(&mut [0; limits::HEAD_BYTES]);
    send_error(&pending.connection, error);
}
