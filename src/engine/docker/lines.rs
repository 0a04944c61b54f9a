//! Splits a streamed engine response into lines of bounded length.

use std::io::{self, BufRead, BufReader, Read};

use crate::limits::ENGINE_LINE_BYTES;

/// The buffer capacity in bytes that is retained between lines.
const RETAINED_BYTES: usize = 8 << 10;

/// Reads a stream line by line, skipping lines that exceed the maximum length.
#[derive(Debug)]
pub(super) struct Lines<R> {
    reader: BufReader<R>,
    line: Vec<u8>,
}

impl<R: Read> Lines<R> {
    pub fn new(reader: R) -> Self {
        Self { reader: BufReader::new(reader), line: Vec::new() }
    }

    /// Returns the next line without its newline, or `None` at the end of the stream. Text after
    /// the last newline is returned as a final line.
    pub fn next(&mut self) -> io::Result<Option<&[u8]>> {
        self.line.clear();
        self.line.shrink_to(RETAINED_BYTES);
        let mut too_long = false;
        loop {
            let bytes = self.reader.fill_buf()?;
            if bytes.is_empty() {
                let rest = !too_long && !self.line.is_empty();
                return Ok(rest.then_some(&self.line[..]));
            }
            let end = bytes.iter().position(|byte| *byte == b'\n');
            let part = &bytes[..end.unwrap_or(bytes.len())];
            too_long |= self.line.len() + part.len() > ENGINE_LINE_BYTES;
            if !too_long {
                self.line.extend_from_slice(part);
            }
            let used = part.len() + usize::from(end.is_some());
            self.reader.consume(used);
            match end {
                Some(_) if !too_long => return Ok(Some(&self.line)),
                Some(_) => {
                    self.line.clear();
                    too_long = false;
                }
                None => {}
            }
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
}
