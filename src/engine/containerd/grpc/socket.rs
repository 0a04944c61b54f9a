//! A Unix socket in the form that h2 takes, which never blocks.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::engine::ends::Cancelable;

/// The socket, shared between h2, who waits for it, and who may end it from another thread.
#[derive(Debug)]
pub struct SharedSocket {
    pub(super) stream: UnixStream,
    /// The last write did not go out whole: room in the socket is to be waited for.
    pub(super) is_write_blocked: AtomicBool,
}

impl SharedSocket {
    /// Takes a connected socket over.
    ///
    /// # Errors
    /// The system cannot make it non-blocking.
    pub fn new(stream: UnixStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        Ok(Self { stream, is_write_blocked: AtomicBool::new(false) })
    }

    /// Ends the connection: whoever waits on it finds it closed.
    pub fn close(&self) {
        // It may be closed already.
        let _ = self.stream.shutdown(Shutdown::Both);
    }
}

impl Cancelable for SharedSocket {
    fn cancel(&self) {
        SharedSocket::close(self);
    }
}

/// The side of the link that h2 has.
#[derive(Debug)]
pub(super) struct Socket(pub Arc<SharedSocket>);

impl Drop for Socket {
    fn drop(&mut self) {
        self.0.close();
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

/// Runs a call of the system; one that would block is pending. Nobody is told to wake anybody: who
/// drives h2 waits for the socket itself.
fn poll_syscall(mut call: impl FnMut() -> io::Result<usize>) -> Poll<io::Result<usize>> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Poll::Pending,
            done => return Poll::Ready(done),
        }
    }
}
