//! Accepts connections and reads request heads on a single epoll thread, so that a slow or
//! unauthenticated client costs only a file descriptor and cannot occupy a worker. Also detects
//! when the client of a streaming response disconnects.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::epoll::{EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::socket::{setsockopt, sockopt};

use crate::api::auth::Listener;
use crate::api::error::{ApiError, Code};
use crate::api::http::connection::Connection;
use crate::api::http::decode;
use crate::api::http::head::{self, BodyLength, RequestHead};
use crate::api::http::response::Reply;
use crate::api::route::Action;
use crate::api::server::handoff::{AcceptorHandle, PendingConnection, Phase, WAKEUP_KEY};
use crate::api::server::request::AdmittedRequest;
use crate::api::state::ThreadGuard;
use crate::limits;
use crate::os::{clock, thread};

const UNIX_LISTENER_KEY: u64 = 1;
const TCP_LISTENER_KEY: u64 = 2;

/// The state of the thread that accepts connections and reads their request heads.
struct Acceptor {
    local: UnixListener,
    network: Option<TcpListener>,
    /// Connections held by the acceptor, oldest first, each with its deadline in boot-clock
    /// milliseconds.
    connections: BTreeMap<u64, (PendingConnection, Phase, u64)>,
    last_number: u64,
    /// A reserved file descriptor. When the process runs out of descriptors, it is released briefly
    /// to accept one client and send it an error.
    spare_fd: Option<File>,
    guard: ThreadGuard,
}

/// Spawns the acceptor thread, which runs until [`AcceptorHandle::close`] is called.
pub(in crate::api) fn start(
    local: UnixListener,
    network: Option<TcpListener>,
    guard: ThreadGuard,
) -> io::Result<()> {
    let epoll = &guard.shared.acceptor.epoll;
    local.set_nonblocking(true)?;
    epoll.add(&local, EpollEvent::new(EpollFlags::EPOLLIN, UNIX_LISTENER_KEY))?;
    if let Some(network) = &network {
        network.set_nonblocking(true)?;
        set_tcp_options(network)?;
        epoll.add(network, EpollEvent::new(EpollFlags::EPOLLIN, TCP_LISTENER_KEY))?;
    }
    let (connections, spare) = (BTreeMap::new(), open_spare_fd());
    let mut acceptor = Acceptor {
        local,
        network,
        connections,
        last_number: TCP_LISTENER_KEY,
        spare_fd: spare,
        guard,
    };
    thread::spawn("guard", move || while acceptor.poll_once() {}).map(drop)
}

/// Sets the socket options that accepted TCP connections inherit: no Nagle delay, so keystrokes are
/// sent at once, and keepalive, to detect clients whose link dropped silently.
fn set_tcp_options(listener: &TcpListener) -> nix::Result<()> {
    setsockopt(listener, sockopt::TcpNoDelay, &true)?;
    setsockopt(listener, sockopt::KeepAlive, &true)?;
    setsockopt(listener, sockopt::TcpKeepIdle, &limits::KEEP_ALIVE_PROBE_S)?;
    setsockopt(listener, sockopt::TcpKeepInterval, &limits::KEEP_ALIVE_PROBE_S)?;
    setsockopt(listener, sockopt::TcpKeepCount, &3)
}

fn open_spare_fd() -> Option<File> {
    File::open("/dev/null").ok()
}

impl Acceptor {
    fn handle(&self) -> &AcceptorHandle {
        &self.guard.shared.acceptor
    }

    /// Waits for socket events and handles them, then closes timed-out connections. Returns false
    /// when the acceptor should stop.
    fn poll_once(&mut self) -> bool {
        // Reopen the spare descriptor if it is missing: another thread may have taken its slot
        // while it was released.
        self.spare_fd = self.spare_fd.take().or_else(open_spare_fd);
        let deadline_ms = self.connections.values().map(|(_, _, deadline_ms)| *deadline_ms).min();
        let wait = deadline_ms.map(|deadline_ms| deadline_ms.saturating_sub(clock::boot_ms()));
        let wait = wait.and_then(|ms| ms.try_into().ok()).unwrap_or(EpollTimeout::NONE);
        let mut events = [EpollEvent::empty(); 64];
        // The epoll wait fails only when a signal interrupts it.
        let count = self.handle().epoll.wait(&mut events, wait).unwrap_or(0);
        for number in events[..count].iter().map(EpollEvent::data) {
            match number {
                WAKEUP_KEY if !self.collect_returned() => return false,
                WAKEUP_KEY => {}
                UNIX_LISTENER_KEY => self.accept_batch(Listener::Unix),
                TCP_LISTENER_KEY => self.accept_batch(Listener::Tcp),
                key if self.connections.contains_key(&key) => self.read_from(key),
                request_number => self.guard.shared.access.on_client_disconnected(request_number),
            }
        }
        let now_ms = clock::boot_ms();
        let expired =
            self.connections.iter().filter(|(_, (_, _, deadline_ms))| *deadline_ms <= now_ms);
        for number in expired.map(|(number, _)| *number).collect::<Vec<_>>() {
            let seconds = limits::HEAD_MS / 1_000;
            let text = format!("timed out after {seconds}s waiting for the request head");
            self.close_connection(number, &ApiError::new(Code::RequestTimeout, text));
        }
        true
    }

    fn collect_returned(&mut self) -> bool {
        let _ = self.handle().wakeup.read();
        let Some(returned) = self.handle().returned.lock().as_mut().map(std::mem::take) else {
            return false;
        };
        for (pending, phase) in returned {
            self.add_connection(pending, phase);
        }
        true
    }

    fn accept_batch(&mut self, listener: Listener) {
        for _ in 0..limits::MAX_ACCEPTS_PER_POLL {
            match self.accept(listener) {
                Ok(pending) => self.add_connection(pending, Phase::ReadingHead),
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
                network.accept().map(|(stream, peer)| (stream.into(), peer.to_string()))?
            }
            _ => (self.local.accept()?.0.into(), "socket".to_owned()),
        };
        Ok(PendingConnection {
            connection: Arc::new(Connection::new(socket)),
            peer,
            unread: Vec::new(),
            listener,
        })
    }

    fn handle_fd_exhaustion(&mut self, listener: Listener) {
        log::warn!("API: out of file descriptors; raise the agent's open file limit");
        self.spare_fd = None;
        match self.accept(listener) {
            Ok(pending) => {
                let text = "the agent is out of file descriptors; raise its open file limit";
                send_final_error(&pending, &ApiError::new(Code::Unavailable, text));
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(_) => std::thread::park_timeout(Duration::from_millis(limits::ACCEPT_BACKOFF_MS)),
        }
        self.spare_fd = open_spare_fd();
    }

    fn add_connection(&mut self, pending: PendingConnection, phase: Phase) {
        self.evict_if_full(pending.listener);
        if matches!(phase, Phase::Closing(_)) {
            pending.connection.shutdown_write();
        }
        self.last_number += 1;
        let (number, has_more) = (self.last_number, !pending.unread.is_empty());
        let event = EpollEvent::new(EpollFlags::EPOLLIN, number);
        if self.handle().epoll.add(pending.connection.as_fd(), event).is_err() {
            return;
        }
        let timeout_ms = if phase == Phase::Idle { limits::KEEP_ALIVE_MS } else { limits::HEAD_MS };
        self.connections.insert(number, (pending, phase, clock::boot_ms() + timeout_ms));
        match phase {
            // Most clients have already sent their request, so read now instead of keeping the
            // connection waiting.
            Phase::ReadingHead => self.read_from(number),
            Phase::Idle if has_more => self.process_head(number),
            Phase::Idle | Phase::Closing(_) => {}
        }
    }

    /// Evicts one connection if the listener is at its limit: one that is already closing, or else
    /// the oldest. A new connection is more likely to carry a request than the one that has waited
    /// longest.
    fn evict_if_full(&mut self, listener: Listener) {
        let limit = if listener == Listener::Unix {
            limits::MAX_IDLE_UNIX_CONNECTIONS
        } else {
            limits::MAX_IDLE_TCP_CONNECTIONS
        };
        let waiting = || {
            self.connections.iter().filter(move |(_, (pending, ..))| pending.listener == listener)
        };
        if waiting().count() < limit {
            return;
        }
        let closing = waiting().find(|(_, (_, phase, _))| matches!(phase, Phase::Closing(_)));
        if let Some((&number, _)) = closing.or_else(|| waiting().next()) {
            let text = format!("too many waiting connections (limit {limit}); try again");
            self.close_connection(number, &ApiError::new(Code::Unavailable, text));
        }
    }

    /// Closes a connection. If the client is waiting for a response, sends it `error` first.
    fn close_connection(&mut self, number: u64, error: &ApiError) {
        if let Some((pending, Phase::ReadingHead)) = self.remove_connection(number) {
            send_final_error(&pending, error);
        }
    }

    fn remove_connection(&mut self, number: u64) -> Option<(PendingConnection, Phase)> {
        let (pending, phase, _) = self.connections.remove(&number)?;
        let _ = self.handle().epoll.delete(pending.connection.as_fd());
        Some((pending, phase))
    }

    fn read_from(&mut self, number: u64) {
        let Some((pending, phase, _)) = self.connections.get_mut(&number) else { return };
        let mut buffer = [0; limits::HEAD_BYTES];
        match (pending.connection.try_receive(&mut buffer), phase) {
            (Err(error), _) if error.kind() == ErrorKind::WouldBlock => {}
            (Ok(count @ 1..), Phase::Closing(sent)) if *sent < limits::BODY_DRAIN_BYTES => {
                *sent += count;
            }
            (Ok(count @ 1..), Phase::ReadingHead | Phase::Idle) => {
                pending.unread.extend_from_slice(&buffer[..count]);
                self.process_head(number);
            }
            _ => drop(self.remove_connection(number)),
        }
    }

    /// Parses a connection's buffered bytes. Dispatches or rejects the request once its head is
    /// complete or known to be invalid.
    fn process_head(&mut self, number: u64) {
        let Some((pending, phase, deadline_ms)) = self.connections.get_mut(&number) else { return };
        if *phase == Phase::Idle {
            (*phase, *deadline_ms) = (Phase::ReadingHead, clock::boot_ms() + limits::HEAD_MS);
        }
        let Some(parsed) = head::parse(&pending.unread).transpose() else { return };
        let Some((mut pending, _)) = self.remove_connection(number) else { return };
        let admitted = parsed.and_then(|(head, length)| {
            pending.unread.drain(..length);
            self.admit(number, head, pending.listener)
        });
        match admitted {
            Ok(admitted) => self.spawn_request_thread(pending, admitted),
            Err(error) => {
                // Log at debug level only, so that unauthenticated clients cannot fill the log or
                // wear out the flash storage.
                log::debug!("API: rejected request from {}: {}", pending.peer, error.code.as_str());
                let _ =
                    pending.connection.send_with_timeout(&Reply::from(&error).to_final_bytes(), 0);
                self.add_connection(
                    PendingConnection { unread: Vec::new(), ..pending },
                    Phase::Closing(0),
                );
            }
        }
    }

    fn admit(
        &self,
        number: u64,
        head: RequestHead,
        listener: Listener,
    ) -> Result<AdmittedRequest, ApiError> {
        let shared = &self.guard.shared;
        let (principal, action) = shared.access.authorize(&head, listener)?;
        let is_too_large =
            matches!(head.length, BodyLength::Fixed(n) if n > limits::BODY_BYTES as u64);
        if is_too_large && !action.as_ref().is_some_and(Action::has_unlimited_body) {
            return Err(decode::too_large());
        }
        let permits = shared.quotas.acquire(&principal, action.as_ref())?;
        Ok(AdmittedRequest { number, head, principal, action, permits })
    }

    fn spawn_request_thread(&self, pending: PendingConnection, admitted: AdmittedRequest) {
        let is_stream = admitted.action.as_ref().is_some_and(Action::is_stream);
        let name = if is_stream { "api-stream" } else { "api-request" };
        let (connection, guard) = (Arc::clone(&pending.connection), self.guard.clone());
        let serve = move || {
            crate::api::server::request::serve(pending, admitted, &guard.shared);
            drop(guard);
        };
        if let Err(error) = thread::spawn(name, serve) {
            let text = format!("failed to spawn a thread: {error}; try again");
            let reply = Reply::from(&ApiError::new(Code::Unavailable, text));
            let _ = connection.send_with_timeout(&reply.to_final_bytes(), 0);
        }
    }
}

/// Sends `error` to a client whose connection is about to be closed, as far as possible without
/// blocking.
fn send_final_error(pending: &PendingConnection, error: &ApiError) {
    let _ = pending.connection.try_receive(&mut [0; limits::HEAD_BYTES]);
    let _ = pending.connection.send_with_timeout(&Reply::from(error).to_final_bytes(), 0);
}
