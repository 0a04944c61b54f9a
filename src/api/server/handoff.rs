//! Passes client connections between the acceptor thread and the request threads.

use std::io;
use std::sync::Arc;

use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};
use nix::sys::eventfd::{EfdFlags, EventFd};
use parking_lot::Mutex;

use crate::api::auth::Listener;
use crate::api::http::connection::Connection;

/// The epoll key of the eventfd that wakes the acceptor thread.
pub const WAKEUP_KEY: u64 = 0;

/// An accepted client connection, with the bytes received from it so far.
#[derive(Debug)]
pub struct PendingConnection {
    pub connection: Arc<Connection>,
    /// The client's address, or `socket` for the Unix socket.
    pub peer: String,
    pub listener: Listener,
    /// Bytes received from the client that have not been parsed yet.
    pub unread: Vec<u8>,
    pub phase: Phase,
    /// When the acceptor thread stops waiting for the client and closes the connection, in
    /// milliseconds on the boot clock.
    pub deadline_ms: u64,
}

/// The event that the acceptor thread is waiting for on a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// Waiting for the request line and headers to arrive.
    ReadingHead,
    /// The acceptor thread is keeping the connection open in case the client sends another request.
    Idle,
    /// The connection is closing: its input is counted and discarded until the client disconnects.
    /// Closing a socket with unread input would reset the connection, and the client could lose the
    /// last response.
    Closing { discarded: usize },
}

impl Phase {
    pub const CLOSING: Self = Self::Closing { discarded: 0 };
}

/// A handle through which other threads return connections to the acceptor thread, or stop it.
pub struct AcceptorHandle {
    pub epoll: Epoll,
    wakeup: EventFd,
    /// Connections handed back by request threads, or `None` once the acceptor has been told to
    /// stop.
    returned: Mutex<Option<Vec<PendingConnection>>>,
}

impl AcceptorHandle {
    pub fn new() -> io::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        let wakeup = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        epoll.add(&wakeup, EpollEvent::new(EpollFlags::EPOLLIN, WAKEUP_KEY))?;
        Ok(Self { epoll, wakeup, returned: Mutex::new(Some(Vec::new())) })
    }

    /// Watches a connection so that request `number` is canceled as soon as the client hangs up.
    pub fn watch_for_disconnect(&self, number: u64, connection: &Connection) {
        let flags = EpollFlags::EPOLLRDHUP | EpollFlags::EPOLLONESHOT;
        // If registering with epoll fails, the next write to the client detects the disconnect
        // instead.
        let _ = self.epoll.add(connection, EpollEvent::new(flags, number));
    }

    /// Returns a connection to the acceptor thread after its response has been sent.
    pub fn return_connection(&self, pending: PendingConnection) {
        // Only connections of streaming requests are still registered with epoll after their
        // response, so deregistering any other connection is expected to fail.
        let _ = self.epoll.delete(&*pending.connection);
        if let Some(returned) = &mut *self.returned.lock() {
            returned.push(pending);
        }
        self.wake();
    }

    /// Takes the connections that request threads have handed back to the acceptor thread since the
    /// last call. Returns `None` once the acceptor has been told to stop.
    pub fn take_returned(&self) -> Option<Vec<PendingConnection>> {
        // Reading the eventfd that wakes the acceptor thread fails only if no wakeup is pending.
        let _ = self.wakeup.read();
        self.returned.lock().as_mut().map(std::mem::take)
    }

    /// Stops the acceptor thread, which closes the connections that it holds.
    pub fn close(&self) {
        self.returned.lock().take();
        self.wake();
    }

    fn wake(&self) {
        // Writing to the eventfd that wakes the acceptor thread fails only if a wakeup is already
        // pending.
        let _ = self.wakeup.write(1);
    }
}
