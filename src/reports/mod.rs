//! Errors and panics, sent to a Sentry in the background, in its envelopes
//! (<https://develop.sentry.dev/sdk/data-model/envelopes/>). Nobody waits for that, and what cannot
//! be sent is dropped: it is in the log as well.

pub mod dsn;

use std::backtrace::Backtrace;
use std::io;
use std::panic;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use log::{Level, Record};
use serde_json::{Value, json};

use self::dsn::Dsn;
use crate::limits;
use crate::os::doing::{self, LogContext};
use crate::os::repeats::{Deduplicator, Line};
use crate::os::{clock, random, raw, thread};

/// The target of log records that tell of a panic, or of why the agent ends.
pub const FATAL: &str = "fatal";

const HOUR_MS: u64 = 3_600_000;

/// Where reports are handed in.
#[derive(Clone, Debug)]
pub struct ErrorReporter(Sender<Message>);

#[derive(Debug)]
enum Message {
    Report(Box<Report>),
    /// Dropped when all before it is sent.
    Flush(Sender<()>),
}

#[derive(Debug)]
struct Report {
    text: String,
    is_fatal: bool,
    /// File and line of what logged it.
    location: String,
    thread: String,
    log_context: LogContext,
    wall_ms: u64,
    backtrace: Backtrace,
}

/// Has each panic logged, on the thread that panics and with its stack still there.
pub fn log_panics() {
    let default_hook = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        log::error!(target: FATAL, "bug: {panic}");
        default_hook(panic);
    }));
}

impl ErrorReporter {
    /// Starts the thread that sends those of `node` to `dsn`.
    ///
    /// # Errors
    /// The system has no more threads.
    pub fn start(dsn: Dsn, node: String) -> io::Result<Self> {
        let (sender, messages) = bounded(limits::REPORTS_QUEUE);
        thread::spawn("reports", move || send_all(&dsn, &node, &messages))?;
        Ok(Self(sender))
    }

    /// Reports `record` if it is an error. To be called on the thread that logged it.
    pub fn report(&self, record: &Record<'_>) {
        if record.level() != Level::Error || self.0.is_full() {
            return;
        }
        let report = Report {
            text: record.args().to_string().chars().take(limits::AGENT_LOG_LINE_BYTES).collect(),
            is_fatal: record.target() == FATAL,
            location: format!("{}:{}", record.file().unwrap_or("?"), record.line().unwrap_or(0)),
            thread: std::thread::current().name().unwrap_or_default().to_owned(),
            log_context: doing::current(),
            wall_ms: clock::wall_ms(),
            backtrace: Backtrace::force_capture(),
        };
        let _ = self.0.try_send(Message::Report(Box::new(report)));
    }

    /// Waits until all so far is sent, but not for long.
    pub fn flush(&self) {
        let deadline_ms = clock::boot_ms() + limits::REPORTS_STOP_MS;
        let remaining = || Duration::from_millis(deadline_ms.saturating_sub(clock::boot_ms()));
        let (done, wait) = bounded(0);
        if self.0.send_timeout(Message::Flush(done), remaining()).is_ok() {
            // Nothing is ever sent: the channel closes.
            let _ = wait.recv_timeout(remaining());
        }
    }
}

fn send_all(dsn: &Dsn, node: &str, messages: &Receiver<Message>) {
    let timeout = Some(Duration::from_millis(limits::REPORT_MS));
    let config = ureq::Agent::config_builder().proxy(None).timeout_global(timeout);
    let client: ureq::Agent = config.max_redirects(0).max_idle_connections(0).build().into();
    let (mut deduplicator, mut hour, mut count, mut is_failing) =
        (Deduplicator::default(), 0, 0, false);
    for message in messages {
        let report = match message {
            Message::Report(report) => report,
            Message::Flush(done) => {
                drop(done);
                continue;
            }
        };
        let now_ms = clock::boot_ms();
        if now_ms / HOUR_MS != hour {
            (hour, count) = (now_ms / HOUR_MS, 0);
        }
        deduplicator.take_counts(now_ms);
        let line = Line { level: Level::Error, text: report.text.clone() };
        if count >= limits::REPORTS_PER_HOUR || !deduplicator.should_write(&line, now_ms) {
            continue;
        }
        count += 1;
        let request = client.post(dsn.url()).header("X-Sentry-Auth", dsn.auth_header());
        let sent =
            request.content_type("application/x-sentry-envelope").send(envelope(&report, node));
        if let Some(error) = sent.as_ref().err().filter(|_| !is_failing) {
            log::warn!("failed to send an error report to {}: {error}", dsn.redacted());
        }
        is_failing = sent.is_err();
    }
}

fn envelope(report: &Report, node: &str) -> String {
    let half = || random::number().unwrap_or(report.wall_ms);
    let id = format!("{:016x}{:016x}", half(), half());
    let LogContext { caller, task } = &report.log_context;
    let tags = [("caller", caller), ("task", task), ("thread", &report.thread)];
    let tags: Vec<_> = tags.into_iter().filter(|(_, value)| !value.is_empty()).collect();
    let event = json!({
        "event_id": id,
        "timestamp": report.wall_ms / 1_000,
        "platform": "native",
        "level": if report.is_fatal { "fatal" } else { "error" },
        "server_name": node,
        "release": concat!("bargee@", env!("CARGO_PKG_VERSION")),
        "culprit": report.location,
        "tags": tags,
        "exception": {"values": [{
            "type": report.location,
            "value": report.text,
            "stacktrace": {"frames": frames(&format!("{:#}", report.backtrace))},
        }]},
    });
    format!("{}\n{}\n{event}\n", json!({"event_id": id}), json!({"type": "event"}))
}

/// The frames of a backtrace as the standard library prints it, the outermost first. A stripped
/// program knows no names, so each has its address in the program's file.
fn frames(backtrace: &str) -> Vec<Value> {
    let bias = raw::load_bias();
    let frame = |line: &str| {
        let (address, name) = line.split_once(" 0x")?.1.split_once(" - ")?;
        let address = usize::from_str_radix(address, 16).ok()?.saturating_sub(bias);
        Some(json!({"function": name, "instruction_addr": format!("{address:#x}")}))
    };
    let mut frames: Vec<_> =
        backtrace.lines().filter_map(frame).take(limits::STACK_FRAMES).collect();
    frames.reverse();
    frames
}
