//! The connection to one client. It never blocks without an end.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{self, MsgFlags};

use crate::limits::{CLIENT_TICK_MS, WRITE_MS};
use crate::os::cancel::Cancel;
use crate::os::clock;

/// A connection, on either side.
#[derive(Debug)]
pub struct Line {
    socket: OwnedFd,
    /// Nothing is waited for any more: the client has left, its token is gone, or the agent stops.
    pub over: Cancel,
}

const AT_ONCE: MsgFlags = MsgFlags::MSG_DONTWAIT.union(MsgFlags::MSG_NOSIGNAL);

impl Line {
    /// That of an accepted socket.
    pub fn new(socket: OwnedFd) -> Self {
        Self { socket, over: Cancel::default() }
    }

    /// Reads what has come; 0: nothing more will.
    ///
    /// # Errors
    /// `WouldBlock`: nothing has. Any other: the connection is broken.
    pub fn take(&self, room: &mut [u8]) -> io::Result<usize> {
        Ok(socket::recv(self.socket.as_raw_fd(), room, AT_ONCE)?)
    }

    /// The same, and waits until `by_ms` on the boot clock.
    ///
    /// # Errors
    /// `TimedOut`; the connection is broken or over.
    pub fn receive(&self, room: &mut [u8], by_ms: u64) -> io::Result<usize> {
        loop {
            match self.take(room) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.wait(PollFlags::POLLIN, by_ms)?;
                }
                taken => return taken,
            }
        }
    }

    /// Sends all of `bytes` to a client that takes some of them in time.
    ///
    /// # Errors
    /// As for [`Line::receive`].
    pub fn send(&self, bytes: &[u8]) -> io::Result<()> {
        self.send_within(bytes, WRITE_MS)
    }

    /// The same to one that may take nothing for `patience_ms`.
    ///
    /// # Errors
    /// As for [`Line::receive`].
    pub fn send_within(&self, mut bytes: &[u8], patience_ms: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            match socket::send(self.socket.as_raw_fd(), bytes, AT_ONCE) {
                Ok(sent) => bytes = &bytes[sent..],
                Err(Errno::EAGAIN) => {
                    self.wait(PollFlags::POLLOUT, clock::boot_ms().saturating_add(patience_ms))?;
                }
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }

    /// Tells the client that nothing more comes.
    pub fn finish(&self) {
        // Fails only where it has ended already.
        let _ = socket::shutdown(self.socket.as_raw_fd(), socket::Shutdown::Write);
    }

    fn wait(&self, flags: PollFlags, by_ms: u64) -> io::Result<()> {
        loop {
            let left_ms = by_ms.saturating_sub(clock::boot_ms()).min(CLIENT_TICK_MS);
            if self.over.is_cancelled() {
                return Err(ErrorKind::ConnectionAborted.into());
            } else if left_ms == 0 {
                return Err(ErrorKind::TimedOut.into());
            }
            let tick = PollTimeout::try_from(left_ms).unwrap_or(PollTimeout::MAX);
            match poll(&mut [PollFd::new(self.as_fd(), flags)], tick) {
                Ok(0) | Err(Errno::EINTR) => {}
                ready => return Ok(ready.map(drop)?),
            }
        }
    }
}

impl AsFd for Line {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
