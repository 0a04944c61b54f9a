//! The one thread that strangers meet. It waits for all of them at once, so that one who sends
//! nothing, or a byte a second, costs a descriptor and no more. It also hears when the client of a
//! stream leaves.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::socket::{setsockopt, sockopt};
use parking_lot::Mutex;

use super::AdmittedRequest;
use super::head::{self, BodyLength, RequestHead};
use super::line::Connection;
use crate::api::access::Listener;
use crate::api::reply::{ApiError, Code, Reply};
use crate::api::route::Action;
use crate::api::{ThreadGuard, body};
use crate::limits;
use crate::os::{clock, thread};

/// What an event is about, if not about a guest or a stream, which share the numbers from here on.
const WAKEUP_KEY: u64 = 0;
const UNIX_LISTENER_KEY: u64 = 1;
const TCP_LISTENER_KEY: u64 = 2;

/// A connection.
#[derive(Debug)]
pub struct PendingConnection {
    /// The connection itself.
    pub connection: Arc<Connection>,
    /// Its address, or `socket`.
    pub peer: String,
    /// What it sent, and nobody has read yet.
    pub unread: Vec<u8>,
    listener: Listener,
}

/// What a guest is waited for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// The head of a request.
    ReadingHead,
    /// Another request, if it has one.
    Idle,
    /// Its leaving; it has sent so many bytes since. Closed with these unread, the connection would
    /// be reset, and its last answer lost.
    Closing(usize),
}

/// The lobby as other threads reach it.
pub struct AcceptorHandle {
    epoll: Epoll,
    wakeup: EventFd,
    /// Guests that come back; `None`: it is closed.
    returned: Mutex<Option<Vec<(PendingConnection, Phase)>>>,
}

impl AcceptorHandle {
    /// Nobody is there yet.
    pub fn new() -> io::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        let wakeup = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        epoll.add(&wakeup, EpollEvent::new(EpollFlags::EPOLLIN, WAKEUP_KEY))?;
        Ok(Self { epoll, wakeup, returned: Mutex::new(Some(Vec::new())) })
    }

    /// Has the request `number` ended as soon as its client sends no more.
    pub fn watch_for_disconnect(&self, number: u64, connection: &Connection) {
        let flags = EpollFlags::EPOLLRDHUP | EpollFlags::EPOLLONESHOT;
        // Else the next write finds it.
        let _ = self.epoll.add(connection, EpollEvent::new(flags, number));
    }

    /// Takes a connection back whose request is answered.
    pub fn return_connection(&self, pending: PendingConnection, phase: Phase) {
        // Only streams are watched.
        let _ = self.epoll.delete(&*pending.connection);
        if let Some(returned) = &mut *self.returned.lock() {
            returned.push((pending, phase));
        }
        self.wake();
    }

    /// Ends the lobby, and the connections in it.
    pub fn close(&self) {
        self.returned.lock().take();
        self.wake();
    }

    fn wake(&self) {
        // Fails only if it is ringing already.
        let _ = self.wakeup.write(1);
    }
}

struct Acceptor {
    local: UnixListener,
    network: Option<TcpListener>,
    /// The oldest first, each with the end of its time.
    connections: BTreeMap<u64, (PendingConnection, Phase, u64)>,
    last_number: u64,
    /// Given up for a moment when there is no other descriptor, so that somebody can be told that.
    spare_fd: Option<File>,
    guard: ThreadGuard,
}

/// Starts the lobby. It ends when its door is closed.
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

/// What connections inherit: keys are not held back, and a client is found whose link went without
/// a word.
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

    /// Waits, and attends to what happened; whether to go on.
    fn poll_once(&mut self) -> bool {
        // Another thread may have taken its number.
        self.spare_fd = self.spare_fd.take().or_else(open_spare_fd);
        let deadline_ms = self.connections.values().map(|(_, _, deadline_ms)| *deadline_ms).min();
        let wait = deadline_ms.map(|deadline_ms| deadline_ms.saturating_sub(clock::boot_ms()));
        let wait = wait.and_then(|ms| ms.try_into().ok()).unwrap_or(EpollTimeout::NONE);
        let mut events = [EpollEvent::empty(); 64];
        // Fails only by a signal.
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
                    // It has left again.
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
            // Most have sent their request by now, and need no seat.
            Phase::ReadingHead => self.read_from(number),
            Phase::Idle if has_more => self.process_head(number),
            Phase::Idle | Phase::Closing(_) => {}
        }
    }

    /// In a full house the newcomer is more likely to want something than who has sat longest.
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

    /// Closes a connection; one that waits for an answer is told `why`.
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

    /// Goes on with a guest if its head is whole, or cannot become one.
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
                // Not louder: strangers are not to fill the log, or wear the flash.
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
            return Err(body::too_large());
        }
        let permits = shared.quotas.acquire(&principal, action.as_ref())?;
        Ok(AdmittedRequest { number, head, principal, action, permits })
    }

    fn spawn_request_thread(&self, pending: PendingConnection, admitted: AdmittedRequest) {
        let is_stream = admitted.action.as_ref().is_some_and(Action::is_stream);
        let name = if is_stream { "api-stream" } else { "api-request" };
        let (connection, guard) = (Arc::clone(&pending.connection), self.guard.clone());
        let serve = move || {
            super::serve(pending, admitted, &guard.shared);
            drop(guard);
        };
        if let Err(error) = thread::spawn(name, serve) {
            let text = format!("failed to spawn a thread: {error}; try again");
            let reply = Reply::from(&ApiError::new(Code::Unavailable, text));
            let _ = connection.send_with_timeout(&reply.to_final_bytes(), 0);
        }
    }
}

/// Tells a guest `why` it is closed, as far as that can be done without waiting.
fn send_final_error(pending: &PendingConnection, error: &ApiError) {
    let _ = pending.connection.try_receive(&mut [0; limits::HEAD_BYTES]);
    let _ = pending.connection.send_with_timeout(&Reply::from(error).to_final_bytes(), 0);
}
