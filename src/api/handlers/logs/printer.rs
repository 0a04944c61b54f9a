//! Formats the items of a container's log as text.

use std::io;

use crate::api::context::BodyWriter;
use crate::api::route::LogsQuery;
use crate::domain::runtime::LogItem;
use crate::limits::LOG_CHUNK_BYTES;
use crate::util::rfc3339;
use crate::util::text::is_control;

pub const TEXT_CONTENT_TYPE: &str = "text/plain; charset=utf-8";
const ROTATED_NOTE: &str = "lines may be missing here: the log was rotated before they were read";

/// Formats log entries as text and writes them to the response.
pub struct Printer<'a> {
    pub body: &'a BodyWriter<'a>,
    pub query: &'a LogsQuery,
    /// The prefix of each log line when the response combines the logs of several workloads. With a
    /// prefix, only complete lines are written, so that lines of different workloads do not mix.
    pub prefix: &'a str,
    buffer: Vec<u8>,
    /// Whether the last log text written to the response did not end in a newline.
    is_mid_line: bool,
}

impl<'a> Printer<'a> {
    pub fn new(body: &'a BodyWriter<'a>, query: &'a LogsQuery) -> Self {
        Self { body, query, prefix: "", buffer: Vec::new(), is_mid_line: false }
    }

    pub fn print(&mut self, entry: &LogItem) -> io::Result<()> {
        let (at_ns, text) = match entry {
            LogItem::Text(at_ns, text) => (at_ns, text),
            LogItem::Gap => return self.note(ROTATED_NOTE),
            LogItem::PossibleDuplicates => return Ok(()),
        };
        let period = self.query.since_ms.unwrap_or(0)..=self.query.until_ms.unwrap_or(u64::MAX);
        if *at_ns != 0 && !period.contains(&(at_ns / 1_000_000)) {
            return Ok(());
        }
        self.buffer.extend(self.prefix.bytes());
        if self.query.timestamps && !self.is_mid_line {
            self.buffer.extend(rfc3339::exact(*at_ns).bytes().chain([b' ']));
        }
        if self.prefix.is_empty() {
            self.buffer.extend_from_slice(text);
            self.is_mid_line = text.last().map_or(self.is_mid_line, |last| *last != b'\n');
        } else {
            let text = String::from_utf8_lossy(text.strip_suffix(b"\n").unwrap_or(text));
            let lines: Vec<_> = text.split('\n').map(strip_controls).collect();
            self.buffer.extend(lines.join(&format!("\n{}", self.prefix)).bytes().chain([b'\n']));
        }
        let should_flush = self.query.follow || self.buffer.len() >= LOG_CHUNK_BYTES;
        if should_flush { self.flush() } else { Ok(()) }
    }

    /// Inserts a `[bargee: ...]` line into the log stream.
    pub fn note(&mut self, text: &str) -> io::Result<()> {
        let end = if std::mem::take(&mut self.is_mid_line) { "\n" } else { "" };
        self.buffer.extend(format!("{end}{}[bargee: {text}]\n", self.prefix).bytes());
        self.flush()
    }

    pub fn flush(&mut self) -> io::Result<()> {
        let written = self.body.write_chunk(&std::mem::take(&mut self.buffer));
        // A failed write may have sent part of an HTTP chunk, so cancel the request to stop other
        // threads from writing to the corrupt response.
        written.inspect_err(|_| self.body.context.connection.cancel.cancel())
    }
}

/// Removes control characters and escape sequences from a log line, so that a container cannot
/// overwrite the line's prefix and pose as another workload. Tabs and colors are kept, and colors
/// end with the line.
fn strip_controls(line: &str) -> String {
    let printable = |text: &str| text.replace(|c: char| is_control(c) && c != '\t', "");
    let mut parts = line.split("\x1b[");
    let mut output = printable(parts.next().unwrap_or_default());
    let mut is_colored = false;
    for part in parts {
        // A control sequence has parameters and one final character, which is `m` for colors.
        let end = part.find(|c| !matches!(c, ' '..='?')).unwrap_or(part.len());
        let (parameters, mut rest) = (&part[..end], part[end..].chars());
        if rest.next() == Some('m') && parameters.chars().all(|c| matches!(c, '0'..=';')) {
            output.extend(["\x1b[", parameters, "m"]);
            is_colored = !matches!(parameters, "" | "0");
        }
        output += &printable(rest.as_str());
    }
    if is_colored { output + "\x1b[0m" } else { output }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixed_lines_keep_only_text_tabs_and_colors() {
        for (line, expected) in [
            ("a\rdb | b\x08\u{9b}\tc\r", "adb | b\tc"),
            ("\x1b[2K\x1b[1Gdb\x1b[>4m\x1bM\x1b[", "dbM"),
            ("\x1b[1;31mred\x1b[0m", "\x1b[1;31mred\x1b[0m"),
            ("\x1b[8mhidden", "\x1b[8mhidden\x1b[0m"),
        ] {
            assert_eq!(strip_controls(line), expected);
        }
    }
}
