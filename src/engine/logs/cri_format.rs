//! Parses log lines in the CRI format `TIME STREAM TAG TEXT`, where the tag is `P` for a partial
//! line and `F` for the final part of a line. Performs no I/O.

/// One parsed line of a CRI log file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Entry<'a> {
    /// The log line's timestamp as written in the log file, or empty if the line is not in CRI
    /// format.
    pub time: &'a [u8],
    /// The text that the container's process wrote.
    pub text: &'a [u8],
    /// Whether the container wrote this log line to stderr.
    pub is_stderr: bool,
    /// Whether the process's output line continues in the next log entry.
    pub is_partial: bool,
}

/// Parses one CRI log line, given without its newline. A line that is not in CRI format, for
/// example after a crash, is treated as plain process output.
pub(crate) fn parse_entry(line: &[u8]) -> Entry<'_> {
    let raw = Entry { time: b"", text: line, is_stderr: false, is_partial: false };
    let mut parts = line.splitn(4, |byte| *byte == b' ');
    let (Some(time), Some(stream), Some(tag)) = (parts.next(), parts.next(), parts.next()) else {
        return raw;
    };
    // The tag field of a CRI log line starts with `P` (partial) or `F` (final), which further
    // colon-separated tags may follow.
    let is_partial = match tag.split(|byte| *byte == b':').next() {
        Some(b"P") => true,
        Some(b"F") => false,
        _ => return raw,
    };
    if !matches!(stream, b"stdout" | b"stderr") || !time.first().is_some_and(u8::is_ascii_digit) {
        return raw;
    }
    let is_stderr = stream == b"stderr";
    Entry { time, text: parts.next().unwrap_or_default(), is_stderr, is_partial }
}

/// Splits a byte stream that arrives in arbitrary chunks into lines.
#[derive(Debug, Default)]
pub(crate) struct LineSplitter {
    buffer: Vec<u8>,
    /// The number of bytes at the start of `buffer` that have already been returned as lines.
    consumed: usize,
}

impl LineSplitter {
    /// Appends a chunk of input to the line buffer.
    pub fn push(&mut self, chunk: &[u8]) {
        self.buffer.drain(..std::mem::take(&mut self.consumed));
        self.buffer.extend_from_slice(chunk);
    }

    /// Returns the next complete line, or the next `limit` bytes of a longer line. Returns `None`
    /// if more input is needed.
    pub fn next_line(&mut self, limit: usize) -> Option<&[u8]> {
        let rest = &self.buffer[self.consumed..];
        let start = self.consumed;
        if let Some(length) = rest.iter().position(|byte| *byte == b'\n').filter(|n| *n <= limit) {
            self.consumed += length + 1;
            return Some(&self.buffer[start..start + length]);
        }
        // A log line that is exactly as long as the length limit may still be followed by its
        // newline, so wait for more input before splitting the line.
        if rest.len() <= limit {
            return None;
        }
        self.consumed += limit;
        Some(&self.buffer[start..start + limit])
    }

    /// Takes the unterminated text after the last complete line, if there is any.
    pub fn take_remainder(&mut self) -> Option<&[u8]> {
        let start = std::mem::replace(&mut self.consumed, self.buffer.len());
        Some(&self.buffer[start..]).filter(|rest| !rest.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(line: &str) -> (&str, bool) {
        let entry = parse_entry(line.as_bytes());
        (std::str::from_utf8(entry.text).unwrap(), entry.is_partial)
    }

    #[test]
    fn parses_cri_log_lines() {
        let at = "2026-11-30T10:38:53.433780726Z";
        assert_eq!(read(&format!("{at} stdout F hello you")), ("hello you", false));
        assert_eq!(read(&format!("{at} stderr P  half ")), (" half ", true));
        assert_eq!(read(&format!("{at} stdout F:x:y tagged")), ("tagged", false));
        assert_eq!(read(&format!("{at} stdout F ")), ("", false));
        assert_eq!(read(&format!("{at} stdout F")), ("", false));
    }

    #[test]
    fn distinguishes_stdout_from_stderr() {
        assert!(parse_entry(b"1 stderr F no").is_stderr);
        assert!(!parse_entry(b"1 stdout F yes").is_stderr);
    }

    #[test]
    fn treats_malformed_line_as_plain_text() {
        for malformed in
            ["", "x", "plain words of four", "1 stdin F x", "1 stdout Q x", "x stdout F y"]
        {
            assert_eq!(read(malformed), (malformed, false));
        }
    }

    proptest! {
        #[test]
        fn parses_arbitrary_bytes(line in prop::collection::vec(any::<u8>(), 0..80)) {
            prop_assert!(parse_entry(&line).text.len() <= line.len());
        }

        #[test]
        fn splits_lines_across_any_chunk_boundaries(
            lines in prop::collection::vec("[a-z ]{0,12}", 0..8),
            cuts in prop::collection::vec(1..9_usize, 1..20),
            rest in "[a-z]{0,5}",
        ) {
            let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
            let text = text + &rest;
            let (mut left, mut received) = (text.as_bytes(), Vec::new());
            let mut splitter = LineSplitter::default();
            let mut cuts = cuts.iter().cycle();
            while !left.is_empty() {
                let (piece, after) = left.split_at((*cuts.next().unwrap()).min(left.len()));
                splitter.push(piece);
                while let Some(line) = splitter.next_line(100) {
                    received.push(String::from_utf8(line.to_vec()).unwrap());
                }
                left = after;
            }
            prop_assert_eq!(received, lines);
            prop_assert_eq!(splitter.take_remainder().unwrap_or_default(), rest.as_bytes());
            prop_assert_eq!(splitter.take_remainder(), None);
        }

        #[test]
        fn no_line_is_longer_than_the_limit(text in "[a\n]{0,60}", limit in 1..10_usize) {
            let mut lines = LineSplitter::default();
            lines.push(text.as_bytes());
            let mut count = 0;
            while let Some(line) = lines.next_line(limit) {
                prop_assert!(line.len() <= limit);
                count += line.len();
            }
            let rest = lines.take_remainder().unwrap_or_default().len();
            prop_assert_eq!(count + rest, text.bytes().filter(|byte| *byte == b'a').count());
        }
    }
}
