//! Splits a streamed engine response into lines of bounded length.

use std::io::{self, BufRead, BufReader, Read};

use crate::limits::ENGINE_LINE_BYTES;

/// The capacity in bytes that the line reader's buffer keeps between lines, so that one long line
/// does not hold memory.
const RETAINED_BYTES: usize = 8 << 10;

/// Reads a stream line by line, skipping lines that exceed the maximum length.
#[derive(Debug)]
pub(super) struct Lines<R> {
    reader: BufReader<R>,
    line: Vec<u8>,
    /// Whether the line reader has returned the line in its buffer to the caller. If not, the
    /// buffer contains a partial line that was read before an I/O error.
    is_returned: bool,
    /// Whether the rest of a line that is too long is being skipped.
    is_skipping: bool,
}

impl<R: Read> Lines<R> {
    pub fn new(reader: R) -> Self {
        let reader = BufReader::new(reader);
        Self { reader, line: Vec::new(), is_returned: false, is_skipping: false }
    }

    /// Returns the next line without its newline, or `None` at the end of the stream. Text after
    /// the last newline is returned as a final line. After an error such as a timeout, the next
    /// call continues with the same line.
    pub fn next(&mut self) -> io::Result<Option<&[u8]>> {
        if std::mem::take(&mut self.is_returned) {
            self.line.clear();
            self.line.shrink_to(RETAINED_BYTES);
        }
        loop {
            if self.is_skipping {
                self.reader.skip_until(b'\n')?;
            }
            self.is_skipping = false;
            let room = (ENGINE_LINE_BYTES + 1).saturating_sub(self.line.len());
            (&mut self.reader).take(room as u64).read_until(b'\n', &mut self.line)?;
            let has_newline = self.line.pop_if(|byte| *byte == b'\n').is_some();
            if self.line.len() <= ENGINE_LINE_BYTES {
                self.is_returned = true;
                return Ok((has_newline || !self.line.is_empty()).then_some(&self.line));
            }
            self.line.clear();
            self.is_skipping = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &[u8]) -> Vec<String> {
        let mut lines = Lines::new(text);
        let mut all = Vec::new();
        while let Some(line) = lines.next().unwrap() {
            all.push(String::from_utf8(line.to_vec()).unwrap());
        }
        all
    }

    #[test]
    fn splits_lines_across_buffer_boundaries() {
        assert_eq!(lines(b"one\ntwo\r\n\nrest"), ["one", "two\r", "", "rest"]);
        assert_eq!(lines(b""), [""; 0]);
        let long = "x".repeat(50_000);
        assert_eq!(lines(format!("{long}\n{long}\n").as_bytes()), [&long[..], &long]);
    }

    #[test]
    fn skips_line_over_maximum_length() {
        let long = "x".repeat(ENGINE_LINE_BYTES + 1);
        assert_eq!(lines(format!("a\n{long}\nb\n{long}").as_bytes()), ["a", "b"]);
        let longest = "x".repeat(ENGINE_LINE_BYTES);
        assert_eq!(lines(format!("{longest}\n").as_bytes()), [longest]);
    }

    #[test]
    fn shrinks_buffer_after_long_line() {
        let text = format!("{}\nshort\n", "x".repeat(ENGINE_LINE_BYTES));
        let mut lines = Lines::new(text.as_bytes());
        lines.next().unwrap();
        assert_eq!(lines.next().unwrap(), Some(&b"short"[..]));
        assert!(lines.line.capacity() <= RETAINED_BYTES);
    }

    /// A test reader that fails once with a timeout, and then reports the end of the stream.
    struct TimeoutOnce(bool);

    impl Read for TimeoutOnce {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            if std::mem::take(&mut self.0) { Err(io::ErrorKind::TimedOut.into()) } else { Ok(0) }
        }
    }

    #[test]
    fn timeout_in_the_middle_of_a_line_loses_nothing() {
        let too_long = "x".repeat(ENGINE_LINE_BYTES + 1);
        for (start, expected) in [("first ", "first half"), (&too_long, "next")] {
            let stream = start.as_bytes().chain(TimeoutOnce(true)).chain(&b"half\nnext\n"[..]);
            let mut lines = Lines::new(stream);
            assert_eq!(lines.next().unwrap_err().kind(), io::ErrorKind::TimedOut);
            assert_eq!(lines.next().unwrap(), Some(expected.as_bytes()));
        }
    }
}
