//! The body of a request: as long as its head says and no byte longer, and in time.

use std::io::{self, ErrorKind, Read};

use super::head::{Head, Length};
use super::line::Line;
use crate::api::route::Action;
use crate::limits::{BODY_MS, CHUNK_LINE_BYTES, LOG_CHUNK_BYTES, QUIET_PULL_MS};
use crate::os::clock;

/// What comes on a connection behind a head.
pub struct Arriving<'a> {
    line: &'a Line,
    /// What has come already. What is left of it belongs to the next request.
    unread: &'a mut Vec<u8>,
    /// The client waits to be asked.
    is_held_back: bool,
    /// It may pause for long: an archive, which comes through a slow link or from a slow program.
    may_pause: bool,
    by_ms: u64,
}

impl<'a> Arriving<'a> {
    /// What follows `head`, which asks for `action`.
    pub fn new(
        line: &'a Line,
        unread: &'a mut Vec<u8>,
        head: &Head,
        action: Option<&Action>,
    ) -> Self {
        let may_pause = action.is_some_and(Action::takes_any_length);
        let by_ms = clock::boot_ms() + BODY_MS;
        Self { line, unread, is_held_back: head.expects_continue, may_pause, by_ms }
    }

    /// Takes what has come behind the body.
    pub fn rest(self) -> Vec<u8> {
        std::mem::take(self.unread)
    }
}

impl Read for Arriving<'_> {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        if self.line.over.is_cancelled() {
            return Err(ErrorKind::ConnectionAborted.into());
        }
        if self.unread.is_empty() {
            if std::mem::take(&mut self.is_held_back) {
                self.line.send(b"HTTP/1.1 100 Continue\r\n\r\n")?;
            }
            let by_ms = if self.may_pause { clock::boot_ms() + QUIET_PULL_MS } else { self.by_ms };
            let mut piece = [0; LOG_CHUNK_BYTES];
            let amount = self.line.receive(&mut piece, by_ms)?;
            // What came fast earns no more than it would take to wait for the next piece.
            self.by_ms = (self.by_ms + amount as u64).min(clock::boot_ms() + 3 * BODY_MS);
            self.unread.extend_from_slice(&piece[..amount]);
        }
        let amount = self.unread.as_slice().read(room)?;
        self.unread.drain(..amount);
        Ok(amount)
    }
}

/// A body, without the lines between its chunks.
#[derive(Debug)]
pub struct Incoming<R> {
    source: R,
    /// Bytes of the body, or of the present chunk, that are still to come.
    left: u64,
    /// Another chunk follows, if only the empty one.
    has_chunks: bool,
    is_first: bool,
}

impl<R: Read> Incoming<R> {
    /// The body at the beginning of `source`.
    pub fn new(source: R, length: Length) -> Self {
        let left = if let Length::Fixed(bytes) = length { bytes } else { 0 };
        Self { source, left, has_chunks: length == Length::Chunked, is_first: true }
    }

    /// Where it came from.
    pub fn into_source(self) -> R {
        self.source
    }

    fn begin_chunk(&mut self) -> io::Result<()> {
        if !std::mem::take(&mut self.is_first) && !self.line()?.is_empty() {
            return Err(broken("a chunk is longer than it says"));
        }
        let line = self.line()?;
        let is_plain = line.iter().all(u8::is_ascii_hexdigit);
        let size = std::str::from_utf8(&line).ok().filter(|_| is_plain);
        let size = size.and_then(|size| u64::from_str_radix(size, 16).ok());
        self.left = size.ok_or_else(|| broken("the size of a chunk must be hex digits alone"))?;
        if self.left == 0 {
            if !self.line()?.is_empty() {
                return Err(broken("nothing may follow the last chunk"));
            }
            self.has_chunks = false;
        }
        Ok(())
    }

    fn line(&mut self) -> io::Result<Vec<u8>> {
        let (mut line, mut byte) = (Vec::new(), [0]);
        while byte != *b"\n" && line.len() < CHUNK_LINE_BYTES {
            self.source.read_exact(&mut byte)?;
            line.extend(byte);
        }
        let line = line.strip_suffix(b"\r\n").map(<[u8]>::to_vec);
        line.ok_or_else(|| broken("a line between chunks must be short, and end in CR LF"))
    }
}

impl<R: Read> Read for Incoming<R> {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 && self.has_chunks {
            self.begin_chunk()?;
        }
        let wanted = room.len().min(self.left.try_into().unwrap_or(usize::MAX));
        if wanted == 0 {
            return Ok(0);
        }
        match self.source.read(&mut room[..wanted])? {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            amount => {
                self.left -= amount as u64;
                Ok(amount)
            }
        }
    }
}

fn broken(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what)
}
