//! Connects to Unix sockets with a timeout.

use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::sockopt::SendTimeout;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, UnixAddr};
use nix::sys::time::{TimeVal, TimeValLike};

/// Returns whether the path is short enough for a Unix socket. The kernel allows at most 107 bytes.
pub fn path_fits(socket: &Path) -> bool {
    UnixAddr::new(socket).is_ok()
}

/// Connects to a Unix socket, waiting at most `wait`. A plain connect would block forever on a
/// frozen server whose backlog is full. Setting the send timeout first bounds that wait; the
/// timeout stays set on the returned stream.
///
/// # Errors
/// Returns `WouldBlock` if the server did not accept the connection in time.
pub fn connect(path: &Path, wait: Option<Duration>) -> io::Result<UnixStream> {
    let address = UnixAddr::new(path)?;
    let fd = socket::socket(AddressFamily::Unix, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    if let Some(wait) = wait {
        // A socket timeout of zero means no timeout, so use at least 1 ms.
        let wait = i64::from(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX).max(1));
        socket::setsockopt(&fd, SendTimeout, &TimeVal::milliseconds(wait))?;
    }
    loop {
        match socket::connect(fd.as_raw_fd(), &address) {
            Ok(()) => return Ok(UnixStream::from(fd)),
            // Retrying after a signal is safe: a Unix socket connects in one step, so no connection
            // attempt is left in progress.
            Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
}
