//! The connection to one client. It never blocks without an end.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{self, MsgFlags};

use crate::limits::{CLIENT_POLL_INTERVAL_MS, WRITE_MS};
use crate::os::cancel::Cancel;
use crate::os::clock;

/// A connection, on either side.
#[derive(Debug)]
pub struct Connection {
    socket: OwnedFd,
    /// Nothing is waited for any more: the client has left, its token is gone, or the agent stops.
    pub cancel: Cancel,
}

const NONBLOCKING_FLAGS: MsgFlags = MsgFlags::MSG_DONTWAIT.union(MsgFlags::MSG_NOSIGNAL);

impl Connection {
    /// That of an accepted socket.
    pub fn new(socket: OwnedFd) -> Self {
        Self { socket, cancel: Cancel::default() }
    }

    /// Reads what has come; 0: nothing more will.
    ///
    /// # Errors
    /// `WouldBlock`: nothing has. Any other: the connection is broken.
    pub fn try_receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(socket::recv(self.socket.as_raw_fd(), buffer, NONBLOCKING_FLAGS)?)
    }

    /// The same, and waits until `by_ms` on the boot clock.
    ///
    /// # Errors
    /// `TimedOut`; the connection is broken or over.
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

    /// Sends all of `bytes` to a client that takes some of them in time.
    ///
    /// # Errors
    /// As for [`Line::receive`].
    pub fn send(&self, bytes: &[u8]) -> io::Result<()> {
        self.send_with_timeout(bytes, WRITE_MS)
    }

    /// The same to one that may take nothing for `patience_ms`.
    ///
    /// # Errors
    /// As for [`Line::receive`].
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

    /// Tells the client that nothing more comes.
    pub fn shutdown_write(&self) {
        // Fails only where it has ended already.
        let _ = socket::shutdown(self.socket.as_raw_fd(), socket::Shutdown::Write);
    }

    fn wait(&self, flags: PollFlags, deadline_ms: u64) -> io::Result<()> {
        loop {
            let wait_ms = deadline_ms.saturating_sub(clock::boot_ms()).min(CLIENT_POLL_INTERVAL_MS);
            if self.cancel.is_cancelled() {
                return Err(ErrorKind::ConnectionAborted.into());
            } else if wait_ms == 0 {
                return Err(ErrorKind::TimedOut.into());
            }
            let tick = PollTimeout::try_from(wait_ms).unwrap_or(PollTimeout::MAX);
            match poll(&mut [PollFd::new(self.as_fd(), flags)], tick) {
                Ok(0) | Err(Errno::EINTR) => {}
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
