//! Docker's format for multiplexing several streams over one connection, which bargee's own API
//! also uses. Each frame is the header `[stream, 0, 0, 0, length as 4 bytes]` followed by `length`
//! bytes of payload.

use std::io::{self, Read};

use crate::limits::MAX_ENGINE_MESSAGE_BYTES;

/// The stream ID of standard input in Docker's multiplexed stream format.
pub const IN: u8 = 0;
/// The stream ID of standard output in Docker's multiplexed stream format.
pub const OUT: u8 = 1;
/// The stream ID of standard error in Docker's multiplexed stream format.
pub const ERR: u8 = 2;
/// The ID of the multiplexed stream for messages from the server or the client itself, as opposed
/// to the container's input and output.
pub const SERVER: u8 = 3;
/// The stream ID that marks log lines lost to log rotation. It is internal to the agent: no
/// container engine sends it, and no API client receives it.
pub const GAP: u8 = 4;

/// Returns the header of a frame in Docker's multiplexed stream format, for `stream` and a payload
/// of `length` bytes.
pub fn header(stream: u8, length: usize) -> [u8; 8] {
    let [a, b, c, d] = u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes();
    [stream, 0, 0, 0, a, b, c, d]
}

/// Encodes `bytes` as one complete frame for `stream` in Docker's multiplexed stream format.
pub fn frame(stream: u8, bytes: &[u8]) -> Vec<u8> {
    [&header(stream, bytes.len()), bytes].concat()
}

/// A reader that decodes Docker's multiplexed stream format. Payload is passed on as it arrives and
/// is never buffered, however large the frame claims to be.
#[derive(Debug)]
pub(crate) struct Frames<R> {
    source: R,
    header: [u8; 8],
    /// The number of bytes read so far of the next frame header in the multiplexed stream.
    filled: usize,
    /// The number of unread payload bytes in the current frame of the multiplexed stream.
    remaining: u32,
}

impl<R: Read> Frames<R> {
    pub fn new(source: R) -> Self {
        Self { source, header: [0; 8], filled: 0, remaining: 0 }
    }

    /// Returns the underlying reader of the multiplexed stream.
    pub fn source(&mut self) -> &mut R {
        &mut self.source
    }

    /// Reads payload from Docker's multiplexed stream into `buffer` and returns its stream ID and
    /// the number of bytes read, or `None` at the end of the input. Empty frames are skipped.
    ///
    /// # Errors
    /// Fails if the input is truncated or not framed. Errors from the underlying reader are passed
    /// on, and reading can be resumed after them.
    pub fn next(&mut self, buffer: &mut [u8]) -> io::Result<Option<(u8, usize)>> {
        while self.remaining == 0 {
            if !self.read_header()? {
                return Ok(None);
            }
            let [_, 0, 0, 0, length @ ..] = self.header else {
                let message = "invalid stream frame header in the container's output";
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            };
            (self.remaining, self.filled) = (u32::from_be_bytes(length), 0);
        }
        let read_len = buffer.len().min(self.remaining.try_into().unwrap_or(usize::MAX));
        if read_len == 0 {
            return Ok(Some((self.header[0], 0)));
        }
        let amount = self.source.read(&mut buffer[..read_len])?;
        if amount == 0 {
            return Err(truncated_frame_error());
        }
        // The count of the frame's unread payload bytes cannot underflow, because the read was
        // limited to that count.
        self.remaining -= u32::try_from(amount).unwrap_or(self.remaining);
        Ok(Some((self.header[0], amount)))
    }

    /// Reads the next frame and returns its stream ID and payload, or `None` at the end of the
    /// input. A frame longer than `max` bytes is returned in pieces of that size.
    ///
    /// # Errors
    /// Fails in the same cases as [`Frames::next`], but reading cannot be resumed afterward.
    pub fn read_frame(&mut self, max: usize) -> io::Result<Option<(u8, Vec<u8>)>> {
        let stream = loop {
            match self.next(&mut []) {
                Ok(Some((stream, _))) => break stream,
                Ok(None) => return Ok(None),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        };
        let read_len = self.remaining.min(u32::try_from(max).unwrap_or(u32::MAX));
        let mut bytes = vec![0; read_len as usize];
        self.source.read_exact(&mut bytes)?;
        self.remaining -= read_len;
        Ok(Some((stream, bytes)))
    }

    /// Returns `prefix` followed by the rest of the multiplexed stream's current frame, as text.
    /// Stops reading once the result has `max` bytes.
    pub fn read_text(&mut self, prefix: &[u8], max: usize) -> io::Result<String> {
        let mut text = prefix.to_vec();
        let read_len = u64::from(self.remaining).min(max.saturating_sub(text.len()) as u64);
        (&mut self.source).take(read_len).read_to_end(&mut text)?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    /// Reads the remaining bytes of the next frame header. Returns `false` if the input ended
    /// cleanly before the header began.
    fn read_header(&mut self) -> io::Result<bool> {
        while self.filled < self.header.len() {
            match self.source.read(&mut self.header[self.filled..])? {
                0 if self.filled == 0 => return Ok(false),
                0 => return Err(truncated_frame_error()),
                amount => self.filled += amount,
            }
        }
        Ok(true)
    }
}

/// A reader that decodes Docker's multiplexed stream format and merges standard output and standard
/// error into one byte stream.
#[derive(Debug)]
pub(crate) struct MergedOutput<R>(Frames<R>);

impl<R: Read> MergedOutput<R> {
    pub fn new(source: R) -> Self {
        Self(Frames::new(source))
    }
}

impl<R: Read> Read for MergedOutput<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        loop {
            match self.0.next(buffer)? {
                // A frame on the `SERVER` stream carries the engine's explanation of why the
                // container's output ends early, so return its text as an error.
                Some((SERVER, amount)) => {
                    let message = self.0.read_text(&buffer[..amount], MAX_ENGINE_MESSAGE_BYTES)?;
                    return Err(io::Error::other(message));
                }
                Some((GAP, _)) => {}
                Some((_, amount)) => return Ok(amount),
                None => return Ok(0),
            }
        }
    }
}

fn truncated_frame_error() -> io::Error {
    io::Error::new(
        io::ErrorKind::UnexpectedEof,
        "the container's output stream ended in the middle of a frame",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(stream: u8, content: &[u8]) -> Vec<u8> {
        [&header(stream, content.len()), content].concat()
    }

    /// Reads all frames from `source` and returns each piece of payload with its stream ID.
    fn read(source: impl Read) -> io::Result<Vec<(u8, String)>> {
        let (mut frames, mut buffer, mut all) = (Frames::new(source), [0; 4], Vec::new());
        loop {
            match frames.next(&mut buffer) {
                Ok(None) => return Ok(all),
                Ok(Some((stream, amount))) => {
                    all.push((stream, String::from_utf8_lossy(&buffer[..amount]).into_owned()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// A reader that alternates between returning `WouldBlock` and returning one byte.
    struct SlowReader<'a>(&'a [u8], bool);

    impl Read for SlowReader<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.1 = !self.1;
            if self.1 {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let amount = buffer.len().min(1);
            self.0.read(&mut buffer[..amount])
        }
    }

    #[test]
    fn reports_stream_id_with_each_payload() {
        let all = [frame(OUT, b"out!\n"), frame(OUT, b""), frame(ERR, b"err")].concat();
        let expected = [(OUT, "out!".into()), (OUT, "\n".into()), (ERR, "err".into())];
        assert_eq!(read(&all[..]).unwrap(), expected);
        assert_eq!(read(&b""[..]).unwrap(), []);
    }

    #[test]
    fn resumes_after_would_block_at_any_offset() {
        let all = [frame(OUT, b"ab"), frame(ERR, b"c")].concat();
        let expected = [(OUT, "a".into()), (OUT, "b".into()), (ERR, "c".into())];
        assert_eq!(read(SlowReader(&all, false)).unwrap(), expected);
    }

    #[test]
    fn merges_stdout_and_stderr_in_order() {
        let log =
            [frame(1, b"out\n"), frame(2, b"err\n"), frame(1, b""), frame(1, b"end")].concat();
        let mut text = String::new();
        MergedOutput::new(&log[..]).read_to_string(&mut text).unwrap();
        assert_eq!(text, "out\nerr\nend");
    }

    #[test]
    fn server_frame_is_returned_as_error() {
        let log = [frame(1, b"a"), frame(3, b"disk on fire")].concat();
        let error = MergedOutput::new(&log[..]).read_to_end(&mut Vec::new()).unwrap_err();
        assert_eq!(error.to_string(), "disk on fire");
    }

    #[test]
    fn huge_frame_is_streamed_without_buffering() {
        let header = header(OUT, usize::MAX);
        let mut frames = Frames::new(header.chain(io::repeat(b'x')));
        assert_eq!(frames.next(&mut [0; 100]).unwrap(), Some((OUT, 100)));
        assert_eq!(frames.remaining, u32::MAX - 100);
    }

    #[test]
    fn rejects_truncated_or_unframed_input() {
        for end in [3, 8, 10] {
            let error = read(&frame(OUT, b"hello")[..end]).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof, "{end}");
        }
        assert_eq!(read(&b"plain text"[..]).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
