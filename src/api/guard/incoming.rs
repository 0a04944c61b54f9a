//! The body of a request: as long as its head says and no byte longer, and in time.

use std::io::{self, ErrorKind, Read};

use super::head::{BodyLength, RequestHead};
use super::line::Connection;
use crate::api::route::Action;
use crate::limits::{BODY_MS, CHUNK_LINE_BYTES, LOG_CHUNK_BYTES, QUIET_PULL_MS};
use crate::os::clock;

/// What comes on a connection behind a head.
pub struct TimedReader<'a> {
    connection: &'a Connection,
    /// What has come already. What is left of it belongs to the next request.
    unread: &'a mut Vec<u8>,
    /// The client waits to be asked.
    needs_continue: bool,
    /// It may pause for long: an archive, which comes through a slow link or from a slow program.
    may_pause: bool,
    deadline_ms: u64,
}

impl<'a> TimedReader<'a> {
    /// What follows `head`, which asks for `action`.
    pub fn new(
        connection: &'a Connection,
        unread: &'a mut Vec<u8>,
        head: &RequestHead,
        action: Option<&Action>,
    ) -> Self {
        let may_pause = action.is_some_and(Action::has_unlimited_body);
        let deadline_ms = clock::boot_ms() + BODY_MS;
        Self { connection, unread, needs_continue: head.expects_continue, may_pause, deadline_ms }
    }

    /// Takes what has come behind the body.
    pub fn into_unread(self) -> Vec<u8> {
        std::mem::take(self.unread)
    }
}

impl Read for TimedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.connection.cancel.is_cancelled() {
            return Err(ErrorKind::ConnectionAborted.into());
        }
        if self.unread.is_empty() {
            if std::mem::take(&mut self.needs_continue) {
                self.connection.send(b"HTTP/1.1 100 Continue\r\n\r\n")?;
            }
            let deadline_ms =
                if self.may_pause { clock::boot_ms() + QUIET_PULL_MS } else { self.deadline_ms };
            let mut chunk = [0; LOG_CHUNK_BYTES];
            let count = self.connection.receive(&mut chunk, deadline_ms)?;
            // What came fast earns no more than it would take to wait for the next piece.
            self.deadline_ms =
                (self.deadline_ms + count as u64).min(clock::boot_ms() + 3 * BODY_MS);
            self.unread.extend_from_slice(&chunk[..count]);
        }
        let count = self.unread.as_slice().read(buffer)?;
        self.unread.drain(..count);
        Ok(count)
    }
}

/// A body, without the lines between its chunks.
#[derive(Debug)]
pub struct BodyReader<R> {
    source: R,
    /// Bytes of the body, or of the present chunk, that are still to come.
    remaining: u64,
    /// Another chunk follows, if only the empty one.
    has_more_chunks: bool,
    is_first_chunk: bool,
}

impl<R: Read> BodyReader<R> {
    /// The body at the beginning of `source`.
    pub fn new(source: R, length: BodyLength) -> Self {
        let remaining = if let BodyLength::Fixed(bytes) = length { bytes } else { 0 };
        Self {
            source,
            remaining,
            has_more_chunks: length == BodyLength::Chunked,
            is_first_chunk: true,
        }
    }

    /// Where it came from.
    pub fn into_source(self) -> R {
        self.source
    }

    fn begin_chunk(&mut self) -> io::Result<()> {
        if !std::mem::take(&mut self.is_first_chunk) && !self.read_line()?.is_empty() {
            return Err(invalid_data("chunk is longer than its declared size"));
        }
        let size_line = self.read_line()?;
        let is_hex = size_line.iter().all(u8::is_ascii_hexdigit);
        let size = std::str::from_utf8(&size_line).ok().filter(|_| is_hex);
        let size = size.and_then(|size| u64::from_str_radix(size, 16).ok());
        self.remaining =
            size.ok_or_else(|| invalid_data("chunk size must contain only hex digits"))?;
        if self.remaining == 0 {
            if !self.read_line()?.is_empty() {
                return Err(invalid_data("trailers after the last chunk are not allowed"));
            }
            self.has_more_chunks = false;
        }
        Ok(())
    }

    fn read_line(&mut self) -> io::Result<Vec<u8>> {
        let (mut bytes, mut byte) = (Vec::new(), [0]);
        while byte != *b"\n" && bytes.len() < CHUNK_LINE_BYTES {
            self.source.read_exact(&mut byte)?;
            bytes.extend(byte);
        }
        let content = bytes.strip_suffix(b"\r\n").map(<[u8]>::to_vec);
        content
            .ok_or_else(|| invalid_data("chunk delimiter line is too long or does not end in CRLF"))
    }
}

impl<R: Read> Read for BodyReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.remaining == 0 && self.has_more_chunks {
            self.begin_chunk()?;
        }
        let limit = buffer.len().min(self.remaining.try_into().unwrap_or(usize::MAX));
        if limit == 0 {
            return Ok(0);
        }
        match self.source.read(&mut buffer[..limit])? {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            count => {
                self.remaining -= count as u64;
                Ok(count)
            }
        }
    }
}

fn invalid_data(message: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message)
}
