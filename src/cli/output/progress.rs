//! Progress on stderr: redrawn in place on a terminal, and printed line by line otherwise.

use std::io::{self, Read, Write};

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use crate::api::wire::{CatalogItem, PullProgress};
use crate::cli::io::{Clock, Io};
use crate::cli::text::{self, sanitize};
use crate::limits;

/// Describes the download of a model or knowledge base in two strings, each of which may be empty.
/// The first says why the download failed. The second shows its progress, or the time from `now_ms`
/// (Unix milliseconds) until it is retried.
pub(crate) fn describe_item(item: &CatalogItem, now_ms: u64) -> (String, String) {
    let detail = match item.next_attempt_at {
        0 => item.pull_progress.map(PullProgress::describe).unwrap_or_default(),
        retry_at => format!("retrying in {}", text::duration(retry_at.saturating_sub(now_ms))),
    };
    (text::join_nonempty(&[&item.reason, &item.message], ": "), detail)
}

/// One line of the progress display on a terminal.
pub(crate) struct Row {
    pub(crate) text: String,
    /// The line's progress bar, which is drawn only if the total is known.
    pub(crate) bar: Option<Fraction>,
}

/// How much of some work is done, in any unit. A `total` of 0 means unknown.
#[derive(Clone, Copy, Default)]
pub(crate) struct Fraction {
    pub(crate) done: u64,
    pub(crate) total: u64,
}

impl From<PullProgress> for Fraction {
    fn from(pull: PullProgress) -> Self {
        Self { done: pull.done_bytes, total: pull.total_bytes }
    }
}

/// Progress lines that are redrawn in place on the process's real stderr, and erased on drop.
pub(crate) struct LiveDisplay {
    target: MultiProgress,
    bars: Vec<ProgressBar>,
}

impl LiveDisplay {
    /// Creates a progress display, or returns `None` unless stderr is a terminal that supports
    /// cursor movement.
    pub(crate) fn new(io: &Io) -> Option<Self> {
        let target = MultiProgress::new();
        (io.stderr_is_terminal && !target.is_hidden()).then(|| Self { target, bars: Vec::new() })
    }

    pub(crate) fn draw(&mut self, rows: &[Row]) {
        // Drop the progress bars that are no longer needed, which erases their lines from the
        // terminal.
        self.bars.resize_with(rows.len(), || self.target.add(ProgressBar::no_length()));
        for (bar, row) in self.bars.iter().zip(rows) {
            let Fraction { done, total } = row.bar.unwrap_or_default();
            let template = if total > 0 { "[{bar:20}] {wide_msg}" } else { "{wide_msg}" };
            if let Ok(style) = ProgressStyle::with_template(template) {
                bar.set_style(style.progress_chars("=> "));
            }
            bar.set_message(sanitize(&row.text));
            bar.update(|state| {
                state.set_len(total);
                state.set_pos(done);
            });
        }
    }
}

/// Reports the progress of one image transfer. Without a terminal, prints at most one line every
/// few seconds, because the user may be on a slow link.
pub(crate) struct TransferProgress<'a> {
    display: Option<LiveDisplay>,
    clock: &'a dyn Clock,
    next_line_ms: u64,
    last_line: String,
}

impl<'a> TransferProgress<'a> {
    pub(crate) fn new(io: &Io<'a>) -> Self {
        Self {
            display: LiveDisplay::new(io),
            clock: io.clock,
            next_line_ms: io.clock.now_ms() + limits::PROGRESS_LINE_INTERVAL_MS,
            last_line: String::new(),
        }
    }

    pub(crate) fn update(&mut self, row: Row, stderr: &mut dyn Write) {
        let now = self.clock.now_ms();
        if let Some(display) = &mut self.display {
            display.draw(&[row]);
        } else if now >= self.next_line_ms && row.text != self.last_line {
            let _ = writeln!(stderr, "{}", sanitize(&row.text));
            self.next_line_ms = now + limits::PROGRESS_LINE_INTERVAL_MS;
            self.last_line = row.text;
        }
    }
}

/// Reports how much of an upload has been read.
pub(crate) struct ProgressReader<'a> {
    source: &'a mut dyn Read,
    sent: Fraction,
    progress: TransferProgress<'a>,
    stderr: &'a mut dyn Write,
}

impl<'a> ProgressReader<'a> {
    /// Wraps `source`, which has `total` bytes, or 0 if that is unknown.
    pub(crate) fn new(
        source: &'a mut dyn Read,
        total: u64,
        progress: TransferProgress<'a>,
        stderr: &'a mut dyn Write,
    ) -> Self {
        Self { source, sent: Fraction { done: 0, total }, progress, stderr }
    }
}

impl Read for ProgressReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(buffer)?;
        self.sent.done += length as u64;
        let text = format!("{} sent", text::bytes(self.sent.done));
        self.progress.update(Row { text, bar: Some(self.sent) }, self.stderr);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pull_description_shows_amount_and_stall() {
        let describe = |done_bytes, total_bytes, stalled_ms| {
            PullProgress { done_bytes, total_bytes, stalled_ms, ..Default::default() }.describe()
        };
        assert_eq!(describe(0, 0, 0), "no data received yet");
        assert_eq!(describe(0, 0, 25_000), "no data received yet, stalled for 25s");
        assert_eq!(describe(1_024, 2_048, 0), "1.0 KiB of 2.0 KiB pulled");
        assert_eq!(describe(1_024, 0, 25_000), "1.0 KiB pulled, stalled for 25s");
    }
}
