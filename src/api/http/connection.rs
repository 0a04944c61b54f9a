//! Reads from and writes to one API client's socket. Every wait can be canceled and can have a
//! deadline.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{self, MsgFlags};

use crate::limits::{CLIENT_POLL_INTERVAL_MS, WRITE_TIMEOUT_MS};
use crate::os::cancel::Cancel;
use crate::os::clock;

/// A client connection, over either the Unix socket or TCP.
#[derive(Debug)]
pub struct Connection {
    socket: OwnedFd,
    /// Aborts all waiting on this connection. Triggered when the client disconnects, its token is
    /// revoked, or the agent stops.
    pub cancel: Cancel,
}

const NONBLOCKING_FLAGS: MsgFlags = MsgFlags::MSG_DONTWAIT.union(MsgFlags::MSG_NOSIGNAL);

impl Connection {
    /// Creates an API client connection from an accepted socket.
    pub fn new(socket: OwnedFd) -> Self {
        Self { socket, cancel: Cancel::default() }
    }

    /// Reads the available bytes without blocking, and returns 0 at end of stream.
    ///
    /// # Errors
    /// Returns `WouldBlock` if no data is available. Any other error means that the connection is
    /// broken.
    pub fn try_receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(socket::recv(self.socket.as_raw_fd(), buffer, NONBLOCKING_FLAGS)?)
    }

    /// Reads from the connection, waiting for data until `deadline_ms` on the boot clock. Fails on
    /// timeout, or if the connection is broken or canceled.
    pub fn receive(&self, buffer: &mut [u8], deadline_ms: u64) -> io::Result<usize> {
        loop {
            match self.try_receive(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.wait(PollFlags::POLLIN, deadline_ms)?;
                }
                result => return result,
            }
        }
    }

    /// Sends all of `bytes` with the default write timeout. Fails if the client stops reading, or
    /// if the connection is broken or canceled.
    pub fn send(&self, bytes: &[u8]) -> io::Result<()> {
        self.send_with_timeout(bytes, WRITE_TIMEOUT_MS)
    }

    /// Sends all of `bytes`. Fails if the client reads nothing for `timeout_ms`, or if the
    /// connection is broken or canceled.
    pub fn send_with_timeout(&self, mut bytes: &[u8], timeout_ms: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            match socket::send(self.socket.as_raw_fd(), bytes, NONBLOCKING_FLAGS) {
                Ok(sent) => bytes = &bytes[sent..],
                Err(Errno::EAGAIN) => {
                    self.wait(PollFlags::POLLOUT, clock::boot_ms().saturating_add(timeout_ms))?;
                }
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }

    /// Returns the user ID of the client, which must be on the Unix socket.
    pub fn peer_uid(&self) -> io::Result<u32> {
        Ok(socket::getsockopt(&self.socket, socket::sockopt::PeerCredentials)?.uid())
    }

    /// Shuts down the write side of the socket, so that the client sees end of stream.
    pub fn shutdown_write(&self) {
        // Shutting down the socket's write side fails only if the connection is already closed.
        let _ = socket::shutdown(self.socket.as_raw_fd(), socket::Shutdown::Write);
    }

    fn wait(&self, flags: PollFlags, deadline_ms: u64) -> io::Result<()> {
        // A wait without a deadline, such as for the input of `exec`, can last for days, so
        // cancellation wakes it. Other waits check periodically, which saves a file descriptor.
        let canceled = if deadline_ms == u64::MAX { self.cancel.poll_fd() } else { None };
        let max_wait_ms = if canceled.is_some() { u64::MAX } else { CLIENT_POLL_INTERVAL_MS };
        let mut fds = vec![PollFd::new(self.as_fd(), flags)];
        fds.extend(canceled.map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
        loop {
            let wait_ms = deadline_ms.saturating_sub(clock::boot_ms()).min(max_wait_ms);
            if self.cancel.is_cancelled() {
                return Err(ErrorKind::ConnectionAborted.into());
            } else if wait_ms == 0 {
                return Err(ErrorKind::TimedOut.into());
            }
            let tick = PollTimeout::try_from(wait_ms).unwrap_or(PollTimeout::MAX);
            match poll(&mut fds, tick) {
                Err(Errno::EINTR) => {}
                Ok(_) if fds[0].any() == Some(false) => {}
                ready => return Ok(ready.map(drop)?),
            }
        }
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
