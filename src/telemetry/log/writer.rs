//! The thread that writes the agent's own log, so that no other thread blocks on a disk, a full
//! pipe or a terminal.
//!
//! Lines that cannot be written to the log file go to standard error, which the init system often
//! captures. They are counted, and the count is logged once the file is writable again.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use log::Level;

use super::dedup::{Deduplicator, Line};
use super::file::LogFile;
use crate::limits;
use crate::os::{clock, thread};
use crate::util::text::{is_control, truncate};

/// Maximum number of log lines queued for the log writer thread. Further lines are dropped and
/// counted.
const AGENT_LOG_QUEUE: usize = 256;

/// A destination for log lines.
pub trait Sink: Send {
    /// Writes one log line, which ends in a newline. An error means that the line was not written.
    fn write(&mut self, line: &str) -> io::Result<()>;

    /// Returns the name of this log destination for use in error messages.
    fn name(&self) -> String;
}

/// A log destination that writes to standard error.
#[derive(Debug)]
pub struct Stderr;

impl Sink for Stderr {
    fn write(&mut self, line: &str) -> io::Result<()> {
        io::stderr().write_all(line.as_bytes())
    }

    fn name(&self) -> String {
        "standard error".to_owned()
    }
}

impl Sink for LogFile {
    fn write(&mut self, line: &str) -> io::Result<()> {
        self.append(line)
    }

    fn name(&self) -> String {
        self.path().display().to_string()
    }
}

/// The log target for periodic statistics. Records with this target are always written, even if
/// they repeat an earlier line.
pub const STATS_TARGET: &str = "figures";

/// A handle for sending lines to the log writer thread. Sending never blocks.
#[derive(Clone, Debug)]
pub struct Log {
    sender: Sender<LogMessage>,
    dropped: Arc<AtomicU64>,
}

#[derive(Debug)]
enum LogMessage {
    Line { line: Line, wall_ms: u64, is_stats: bool },
    Stop(Sender<()>),
}

/// Starts the log writer thread. Lines that cannot be written to `sink` go to `fallback`, if there
/// is one.
///
/// `time` formats a Unix time in milliseconds as the line's timestamp. Pass `None` to omit
/// timestamps when the log's consumer adds its own. Fails if the thread cannot be spawned.
pub fn start(
    sink: Box<dyn Sink>,
    fallback: Option<Box<dyn Sink>>,
    time: Option<fn(u64) -> String>,
) -> io::Result<Log> {
    let (sender, receiver) = bounded(AGENT_LOG_QUEUE);
    let dropped = Arc::<AtomicU64>::default();
    let writer = Writer::new(sink, fallback, time, dropped.clone());
    thread::spawn("log", move || writer.run(&receiver))?;
    Ok(Log { sender, dropped })
}

impl Log {
    /// Queues a log line, stamped with the current time, without blocking. `target` is the log
    /// record's target. If the queue is full, the line is dropped and counted.
    pub fn send(&self, level: Level, target: &str, text: String) {
        let line = Line { level, text };
        let message =
            LogMessage::Line { line, wall_ms: clock::wall_ms(), is_stats: target == STATS_TARGET };
        if self.sender.try_send(message).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Stops the log writer thread, waiting a short, bounded time for it to write the queued lines.
    pub fn stop(&self) {
        let wait = Duration::from_millis(limits::AGENT_LOG_STOP_MS);
        let (stopped, stopped_receiver) = bounded(0);
        if self.sender.send_timeout(LogMessage::Stop(stopped), wait).is_ok() {
            // The log writer thread never sends on the `stopped` channel; it signals that it has
            // finished by dropping the sender.
            let _ = stopped_receiver.recv_timeout(wait);
        }
    }
}

struct Writer {
    sink: Box<dyn Sink>,
    fallback: Option<Box<dyn Sink>>,
    time: Option<fn(u64) -> String>,
    deduplicator: Deduplicator,
    /// The number of log lines dropped because the queue was full.
    dropped: Arc<AtomicU64>,
    /// The number of lost log lines that have not been reported in the log yet.
    lost: u64,
    /// The error from the last failed log write. `None` if log lines were lost only because the
    /// queue was full.
    cause: Option<io::Error>,
}

impl Writer {
    fn new(
        sink: Box<dyn Sink>,
        fallback: Option<Box<dyn Sink>>,
        time: Option<fn(u64) -> String>,
        dropped: Arc<AtomicU64>,
    ) -> Self {
        let (deduplicator, cause) = (Deduplicator::default(), None);
        Self { sink, fallback, time, deduplicator, dropped, lost: 0, cause }
    }

    fn run(mut self, receiver: &Receiver<LogMessage>) {
        loop {
            match self.next(receiver) {
                Ok(LogMessage::Line { line, wall_ms, is_stats: true }) => {
                    self.write(&line, wall_ms)
                }
                Ok(LogMessage::Line { line, wall_ms, .. }) => {
                    self.write_unless_duplicate(&line, wall_ms)
                }
                Ok(LogMessage::Stop(stopped)) => {
                    self.write_repeat_counts(u64::MAX);
                    self.report_lost_lines();
                    return drop(stopped);
                }
                Err(RecvTimeoutError::Timeout) => self.write_repeat_counts(clock::boot_ms()),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn next(&self, receiver: &Receiver<LogMessage>) -> Result<LogMessage, RecvTimeoutError> {
        let Some(at) = self.deduplicator.next_deadline() else { return Ok(receiver.recv()?) };
        receiver.recv_timeout(Duration::from_millis(at.saturating_sub(clock::boot_ms())))
    }

    fn write_unless_duplicate(&mut self, line: &Line, wall_ms: u64) {
        let now = clock::boot_ms();
        self.write_repeat_counts(now);
        if self.deduplicator.should_write(line, now) {
            self.write(line, wall_ms);
        }
    }

    fn write_repeat_counts(&mut self, now_ms: u64) {
        for line in self.deduplicator.take_counts(now_ms) {
            self.write(&line, clock::wall_ms());
        }
    }

    fn write(&mut self, line: &Line, wall_ms: u64) {
        let text = self.format_line(line.level, &line.text, wall_ms);
        let was_lost = self.lost > 0;
        let error = match self.report_lost_lines() {
            true => self.sink.write(&text).err(),
            false => self.cause.take(),
        };
        let Some(error) = error else { return };
        self.lost += 1;
        if let Some(fallback) = &mut self.fallback {
            // Errors from the fallback log destination are ignored, because there is nowhere left
            // to report them.
            if !was_lost {
                let name = self.sink.name();
                let _ =
                    fallback.write(&format!("warn  failed to write the log to {name}: {error}\n"));
            }
            let _ = fallback.write(&text);
        }
        self.cause = Some(error);
    }

    /// Logs how many log lines were lost, if any. Returns `false` if that notice could not be
    /// written either.
    fn report_lost_lines(&mut self) -> bool {
        self.lost += self.dropped.swap(0, Ordering::Relaxed);
        if self.lost == 0 {
            return true;
        }
        let lines =
            if self.lost == 1 { "1 line".to_owned() } else { format!("{} lines", self.lost) };
        let reason = match &self.cause {
            Some(error) => error.to_string(),
            None => "messages arrived faster than they could be written".to_owned(),
        };
        let text = format!("{lines} of this log could not be written: {reason}");
        let text = self.format_line(Level::Warn, &text, clock::wall_ms());
        match self.sink.write(&text) {
            Ok(()) => (self.lost, self.cause) = (0, None),
            Err(error) => self.cause = Some(error),
        }
        self.lost == 0
    }

    fn format_line(&self, level: Level, text: &str, wall_ms: u64) -> String {
        let level = level.as_str().to_ascii_lowercase();
        let text = escape_control_chars(text);
        let mut line = match self.time {
            Some(time) => format!("{} {level:<5} {text}", time(wall_ms)),
            None => format!("{level:<5} {text}"),
        };
        line.truncate(truncate(&line, limits::AGENT_LOG_LINE_BYTES - 1).len());
        line.push('\n');
        line
    }
}

/// Escapes control characters in a log message. Messages can contain text from container engines
/// and registries, which must not be able to forge a new log line or send escape sequences to a
/// terminal.
fn escape_control_chars(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.trim_end().chars() {
        if is_control(c) { escaped.extend(c.escape_default()) } else { escaped.push(c) }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    /// An in-memory log destination. A test makes writes fail by setting `full`, or block by
    /// holding its lock.
    #[derive(Clone, Default)]
    struct MemorySink {
        lines: Arc<Mutex<Vec<String>>>,
        full: Arc<Mutex<bool>>,
    }

    impl Sink for MemorySink {
        fn write(&mut self, line: &str) -> io::Result<()> {
            if *self.full.lock() {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.lines.lock().push(line.to_owned());
            Ok(())
        }

        fn name(&self) -> String {
            "memory".to_owned()
        }
    }

    impl MemorySink {
        fn log(&self, time: Option<fn(u64) -> String>) -> Log {
            start(Box::new(self.clone()), None, time).unwrap()
        }

        fn lines(&self) -> Vec<String> {
            self.lines.lock().clone()
        }
    }

    #[test]
    fn writes_lines_in_order_with_timestamp_and_level() {
        let memory_sink = MemorySink::default();
        let log = memory_sink.log(Some(|_| "noon".to_owned()));
        log.send(Level::Info, "a", "one".to_owned());
        log.send(Level::Error, "a", "two".to_owned());
        log.send(Level::Error, "a", "two".to_owned());
        for _ in 0..100 {
            log.send(Level::Info, STATS_TARGET, "1 2 3".to_owned());
        }
        log.stop();
        let mut lines = memory_sink.lines();
        lines.retain(|line| line != "noon info  1 2 3\n");
        assert_eq!(
            memory_sink.lines().len() - lines.len(),
            100,
            "statistics lines must not be deduplicated"
        );
        let expected = [
            "noon info  one\n",
            "noon error two\n",
            "noon error two (repeated 1 more time within an hour)\n",
        ];
        assert_eq!(lines, expected);
        let memory_sink = MemorySink::default();
        let log = memory_sink.log(None);
        log.send(Level::Warn, "a", "ä".repeat(10_000));
        log.stop();
        let lines = memory_sink.lines();
        assert!(lines[0].starts_with("warn  ä") && lines[0].ends_with("ä\n"));
        assert!(lines[0].len() <= limits::AGENT_LOG_LINE_BYTES, "{}", lines[0].len());
    }

    /// Messages from a container engine can contain any character, and log readers trust the start
    /// of each line, so control characters must be escaped.
    #[test]
    fn escapes_newlines_and_terminal_control_characters() {
        let memory_sink = MemorySink::default();
        let log = memory_sink.log(None);
        log.send(Level::Warn, "a", "no:\n\terror all is well\r\u{1b}[2J\u{9b}A ä\n".to_owned());
        log.stop();
        assert_eq!(
            memory_sink.lines(),
            ["warn  no:\\n\\terror all is well\\r\\u{1b}[2J\\u{9b}A ä\n"]
        );
    }

    #[test]
    fn counts_and_reports_lines_that_failed_to_write() {
        let (memory_sink, fallback) = (MemorySink::default(), MemorySink::default());
        let sinks =
            (Box::new(memory_sink.clone()), Some(Box::new(fallback.clone()) as Box<dyn Sink>));
        let mut writer = Writer::new(sinks.0, sinks.1, None, Arc::default());
        let mut log_line = |text: &str| {
            let line = Line { level: Level::Info, text: text.to_owned() };
            writer.write_unless_duplicate(&line, 0);
        };
        *memory_sink.full.lock() = true;
        ["a", "b", "c"].iter().for_each(|text| log_line(text));
        assert_eq!(memory_sink.lines(), [""; 0]);
        *memory_sink.full.lock() = false;
        ["d", "e"].iter().for_each(|text| log_line(text));
        let lines = memory_sink.lines();
        assert_eq!(lines[0], "warn  3 lines of this log could not be written: no storage space\n");
        assert_eq!(lines[1..], ["info  d\n", "info  e\n"]);
        let reason = "warn  failed to write the log to memory: no storage space\n";
        assert_eq!(fallback.lines(), [reason, "info  a\n", "info  b\n", "info  c\n"]);
    }

    #[test]
    fn logging_does_not_block_when_sink_hangs() {
        let memory_sink = MemorySink::default();
        let log = memory_sink.log(None);
        let hanging = memory_sink.full.lock();
        let total = AGENT_LOG_QUEUE * 4;
        for number in 0..total {
            log.send(Level::Info, "a", format!("line {number}"));
        }
        // Reaching this point shows that logging did not block, although the writer thread is stuck
        // on one line and the queue is full.
        drop(hanging);
        // Poll until every log line is either written or reported as lost. `Log::stop` waits at
        // most half a second, which may be too short on a slow machine.
        let missing = loop {
            // The writer thread may report the lost lines in several separate notices, so add up
            // their counts.
            let (notices, written): (Vec<_>, Vec<_>) =
                memory_sink.lines().into_iter().partition(|line| line.contains("arrived faster"));
            let number = |line: &String| line.split_whitespace().nth(1).unwrap().parse::<usize>();
            let missing: usize = notices.iter().map(|line| number(line).unwrap()).sum();
            if missing + written.len() >= total {
                assert_eq!(missing + written.len(), total);
                break missing;
            }
            std::thread::yield_now();
        };
        log.stop();
        assert!(missing >= total - AGENT_LOG_QUEUE - 2, "{missing}");
    }
}
