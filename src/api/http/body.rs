//! Reads HTTP request bodies under a deadline, consuming exactly the length that the headers
//! specify.

use std::io::{self, ErrorKind, Read};

use super::connection::Connection;
use super::head::{BodyLength, RequestHead};
use crate::api::route::Route;
use crate::limits::{BODY_TIMEOUT_MS, CHUNK_LINE_BYTES, LOG_CHUNK_BYTES, SILENT_PULL_TIMEOUT_MS};
use crate::os::clock;

/// Reads the bytes that follow a request's headers, and times out if the client sends them too
/// slowly.
pub struct TimedReader<'a> {
    connection: &'a Connection,
    /// Bytes received from the client but not yet consumed. Any left over after the request body
    /// belong to the next request.
    unread: &'a mut Vec<u8>,
    /// Whether the client is still waiting for `100 Continue` before it sends the body.
    needs_continue: bool,
    /// Whether the longer timeout for slow request bodies applies. True for image archives, which
    /// may come over a slow link or from a slow program.
    may_pause: bool,
    deadline_ms: u64,
}

impl<'a> TimedReader<'a> {
    /// Creates a reader for the HTTP request body that follows `head`. The `route` determines the
    /// timeout.
    pub fn new(
        connection: &'a Connection,
        unread: &'a mut Vec<u8>,
        head: &RequestHead,
        route: Option<&Route>,
    ) -> Self {
        let may_pause = route.is_some_and(Route::has_unlimited_body);
        let deadline_ms = clock::boot_ms() + BODY_TIMEOUT_MS;
        Self { connection, unread, needs_continue: head.expects_continue, may_pause, deadline_ms }
    }

    /// Returns the bytes that were received after the end of the request body.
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
            let deadline_ms = if self.may_pause {
                clock::boot_ms() + SILENT_PULL_TIMEOUT_MS
            } else {
                self.deadline_ms
            };
            let mut chunk = [0; LOG_CHUNK_BYTES];
            let count = self.connection.receive(&mut chunk, deadline_ms)?;
            // Each received byte extends the deadline for the request body by 1 ms. The extension
            // is capped, so a client cannot send a fast burst and then stall for long.
            self.deadline_ms =
                (self.deadline_ms + count as u64).min(clock::boot_ms() + 3 * BODY_TIMEOUT_MS);
            self.unread.extend_from_slice(&chunk[..count]);
        }
        let count = self.unread.as_slice().read(buffer)?;
        self.unread.drain(..count);
        Ok(count)
    }
}

/// Reads a request body and decodes chunked transfer encoding.
#[derive(Debug)]
pub struct BodyReader<R> {
    source: R,
    /// Bytes still to be read from the request body, or from the current chunk.
    remaining: u64,
    /// Whether another chunk of the chunked request body follows, even if it is only the final
    /// empty one.
    has_more_chunks: bool,
    is_first_chunk: bool,
}

impl<R: Read> BodyReader<R> {
    /// Creates a reader for the request body at the start of `source`.
    pub fn new(source: R, length: BodyLength) -> Self {
        let remaining = if let BodyLength::Fixed(bytes) = length { bytes } else { 0 };
        let has_more_chunks = length == BodyLength::Chunked;
        Self { source, remaining, has_more_chunks, is_first_chunk: true }
    }

    /// Returns the underlying reader from which the request body is read.
    pub fn into_source(self) -> R {
        self.source
    }

    fn begin_chunk(&mut self) -> io::Result<()> {
        if !std::mem::take(&mut self.is_first_chunk) && !self.read_line()?.is_empty() {
            return Err(invalid_data(
                "invalid chunked encoding: a chunk is longer than its declared size",
            ));
        }
        let size_line = self.read_line()?;
        let is_hex = size_line.iter().all(u8::is_ascii_hexdigit);
        let size = std::str::from_utf8(&size_line).ok().filter(|_| is_hex);
        let size = size.and_then(|size| u64::from_str_radix(size, 16).ok());
        self.remaining = size.ok_or_else(|| {
            invalid_data("invalid chunked encoding: chunk size must contain only hex digits")
        })?;
        if self.remaining == 0 {
            if !self.read_line()?.is_empty() {
                return Err(invalid_data(
                    "invalid chunked encoding: trailers after the last chunk are not allowed",
                ));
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
        content.ok_or_else(|| {
            invalid_data(
                "invalid chunked encoding: chunk delimiter line is too \
                 long or does not end in CRLF",
            )
        })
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
