//! Parses a container log, given as Docker-style stdout and stderr frames, into timestamped lines.

use std::io::{self, Read};

use crate::domain::runtime::LogItem;
use crate::limits::{ENGINE_LINE_BYTES, MAX_ENGINE_MESSAGE_BYTES};
use crate::os::http::stdcopy::{self, Frames, GAP};
use crate::util::rfc3339;

/// The maximum length in bytes of a log timestamp, including the space after it.
const MAX_TIMESTAMP_BYTES: usize = 36;

/// An iterator over the timestamped lines of a container's log. Items after an error are not
/// meaningful.
pub struct LogEntries {
    frames: Frames<Box<dyn Read + Send>>,
    /// The timestamp and text of the last stdout and stderr log line, used to detect lines that the
    /// engine sends twice. `None` if the engine never repeats lines.
    last_lines: Option<[(u64, Vec<u8>); 2]>,
    /// A log line that the engine may have sent twice. The iterator has just returned a
    /// `PossibleDuplicates` warning for this line, and returns the line itself next.
    pending: Option<LogItem>,
}

impl LogEntries {
    /// Creates an iterator over a container log given as stdout and stderr frames. Set `may_repeat`
    /// when following a log on Docker, because Docker 20.10 sometimes reads the new log file twice
    /// after a rotation. Repeats are detected by timestamp, since timestamps within one stream only
    /// increase unless the clock is set.
    pub(crate) fn new(log: Box<dyn Read + Send>, may_repeat: bool) -> Self {
        let last_lines = may_repeat.then(Default::default);
        Self { frames: Frames::new(log), last_lines, pending: None }
    }

    fn parse_line(&mut self, stream: u8, bytes: Vec<u8>) -> LogItem {
        let line = split_timestamp(bytes);
        let Some(last_lines) = &mut self.last_lines else { return LogItem::Text(line.0, line.1) };
        let last =
            std::mem::replace(&mut last_lines[usize::from(stream == stdcopy::ERR)], line.clone());
        // The engine splits a long log line into parts that share one timestamp, and two parts can
        // have the same text. A repeated part therefore only counts as a duplicate if it ends with
        // a newline.
        let may_be_repeat =
            line.0 != 0 && (line.0 < last.0 || line == last && line.1.ends_with(b"\n"));
        let line = LogItem::Text(line.0, line.1);
        if !may_be_repeat {
            return line;
        }
        self.pending = Some(line);
        LogItem::PossibleDuplicates
    }
}

impl Iterator for LogEntries {
    type Item = io::Result<LogItem>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(line) = self.pending.take() {
            return Some(Ok(line));
        }
        let frame = self.frames.read_frame(ENGINE_LINE_BYTES + MAX_TIMESTAMP_BYTES).transpose()?;
        Some(frame.and_then(|(stream, bytes)| match stream {
            GAP => Ok(LogItem::Gap),
            stdcopy::SERVER => {
                let message = &bytes[..bytes.len().min(MAX_ENGINE_MESSAGE_BYTES)];
                Err(io::Error::other(String::from_utf8_lossy(message).trim_end().to_owned()))
            }
            _ => Ok(self.parse_line(stream, bytes)),
        }))
    }
}

/// Splits a log line into its leading timestamp in Unix nanoseconds and the remaining text. The
/// timestamp is 0 if the line has none.
fn split_timestamp(mut bytes: Vec<u8>) -> (u64, Vec<u8>) {
    let space = bytes.iter().take(MAX_TIMESTAMP_BYTES).position(|byte| *byte == b' ');
    let time = space.and_then(|at| rfc3339::unix_ns(std::str::from_utf8(&bytes[..at]).ok()?));
    if let Some((space, _)) = space.zip(time) {
        bytes.drain(..=space);
    }
    (time.unwrap_or(0), bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_possible_duplicates_when_timestamp_goes_back() {
        let lines =
            [(1, 5, "a\n"), (2, 4, "b\n"), (1, 6, "c"), (1, 6, "c"), (1, 5, "a\n"), (2, 4, "b\n")];
        let frame = |(stream, second, text)| {
            stdcopy::frame(stream, format!("1970-01-01T00:00:0{second}Z {text}").as_bytes())
        };
        let read = LogEntries::new(Box::new(io::Cursor::new(lines.map(frame).concat())), true);
        let is_marker: Vec<_> =
            read.map(|entry| entry.unwrap() == LogItem::PossibleDuplicates).collect();
        assert_eq!(is_marker, [false, false, false, false, true, false, true, false]);
    }

    #[test]
    fn strips_only_the_leading_timestamp() {
        let log = [
            stdcopy::frame(stdcopy::OUT, b"1970-01-01T00:00:01.5Z a b\n"),
            stdcopy::frame(GAP, b" "),
            stdcopy::frame(stdcopy::ERR, b"no time\n"),
            stdcopy::frame(stdcopy::SERVER, b"the disk failed\n"),
        ];
        let read = LogEntries::new(Box::new(io::Cursor::new(log.concat())), false);
        let read: Vec<_> = read.map(|entry| entry.map_err(|error| error.to_string())).collect();
        let text = |at, text: &str| Ok(LogItem::Text(at, text.into()));
        let failed = Err("the disk failed".to_owned());
        assert_eq!(
            read,
            [text(1_500_000_000, "a b\n"), Ok(LogItem::Gap), text(0, "no time\n"), failed]
        );
    }
}
