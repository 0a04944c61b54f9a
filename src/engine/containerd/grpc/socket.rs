//! Adapts a non-blocking Unix socket to the async I/O traits that the `h2` crate requires.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::engine::cancel_set::Cancelable;

/// A Unix socket that is shared by `h2`, the thread that waits on it, and any thread that needs to
/// close it.
#[derive(Debug)]
pub struct SharedSocket {
    pub(super) stream: UnixStream,
    /// True if the last write to the socket would have blocked, so the waiting thread must also
    /// poll for writability.
    pub(super) is_write_blocked: AtomicBool,
}

impl SharedSocket {
    /// Takes ownership of a connected socket and makes it non-blocking.
    pub fn new(stream: UnixStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        Ok(Self { stream, is_write_blocked: AtomicBool::new(false) })
    }
}

impl Cancelable for SharedSocket {
    /// Shuts the socket down, which wakes any thread that is waiting on it.
    fn cancel(&self) {
        // Ignore errors: the socket may already be closed.
        let _ = self.stream.shutdown(Shutdown::Both);
    }
}

/// The handle to the shared socket that `h2` owns. Dropping it closes the connection.
#[derive(Debug)]
pub(super) struct Socket(pub Arc<SharedSocket>);

impl Drop for Socket {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let count = poll_syscall(|| (&self.0.stream).read(buffer.initialize_unfilled()));
        count.map(|count| count.map(|count| buffer.advance(count)))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = poll_syscall(|| (&self.0.stream).write(bytes));
        self.0.is_write_blocked.store(written.is_pending(), Ordering::Relaxed);
        written
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Runs a non-blocking system call, retrying on `EINTR` and mapping `WouldBlock` to `Pending`. No
/// waker is registered, because the thread that drives `h2` waits on the socket itself.
fn poll_syscall(mut call: impl FnMut() -> io::Result<usize>) -> Poll<io::Result<usize>> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Poll::Pending,
            done => return Poll::Ready(done),
        }
    }
}
