//! Formats the items of a container's log as text.

use std::io;

use crate::api::context::BodyWriter;
use crate::api::route::LogsQuery;
use crate::domain::runtime::LogItem;
use crate::limits::LOG_CHUNK_BYTES;
use crate::util::rfc3339;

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
        if self.query.since_ms.is_some_and(|since| *at_ns != 0 && at_ns / 1_000_000 < since) {
            return Ok(());
        }
        self.buffer.extend(self.prefix.bytes());
        if self.query.timestamps && !self.is_mid_line {
            self.buffer.extend(rfc3339::exact(*at_ns).bytes().chain([b' ']));
        }
        self.buffer.extend_from_slice(text);
        self.is_mid_line = text.last().map_or(self.is_mid_line, |last| *last != b'\n');
        if !self.prefix.is_empty() && self.buffer.last() != Some(&b'\n') {
            self.buffer.push(b'\n');
            self.is_mid_line = false;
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
