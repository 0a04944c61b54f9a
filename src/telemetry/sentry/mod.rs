//! Sends errors and panics to Sentry in the background, as envelopes
//! (<https://develop.sentry.dev/sdk/data-model/envelopes/>). Logging never waits for this. A report
//! that cannot be sent is dropped, since the error is also in the log.

pub mod dsn;

use std::backtrace::Backtrace;
use std::time::Duration;
use std::{io, panic};

use crossbeam_channel::{Receiver, Sender, bounded};
use log::{Level, Record};
use serde_json::{Value, json};

use self::dsn::Dsn;
use crate::limits;
use crate::os::log_context::{self, LogContext};
use crate::os::{clock, ffi, random, thread, tls};
use crate::telemetry::client;
use crate::telemetry::log::dedup::{Deduplicator, Line};

/// How long queued error reports may take to be sent when the process exits.
const FLUSH_TIMEOUT_MS: u64 = 2_000;
/// Timeout for sending one error report.
const SEND_TIMEOUT_MS: u64 = 10_000;
/// Maximum number of error reports sent per hour, because the network connection may be metered.
const MAX_REPORTS_PER_HOUR: u32 = 30;
/// Maximum number of error reports queued for sending. Further reports are dropped.
const QUEUE_CAPACITY: usize = 16;

/// The log target for panics and for errors that stop the agent.
pub const FATAL: &str = "fatal";

const HOUR_MS: u64 = 3_600_000;

/// A handle for submitting error reports to the thread that sends them to Sentry.
#[derive(Clone, Debug)]
pub struct ErrorReporter(Sender<Message>);

#[derive(Debug)]
enum Message {
    Report(Box<Report>),
    /// A request to flush the queued Sentry reports. The channel sender is dropped once all earlier
    /// reports have been sent.
    Flush {
        _done: Sender<()>,
    },
}

#[derive(Debug)]
struct Report {
    text: String,
    is_fatal: bool,
    /// The source file and line that logged the error.
    location: String,
    thread: String,
    log_context: LogContext,
    wall_ms: u64,
    backtrace: Backtrace,
}

/// Installs a panic hook that logs each panic on the panicking thread, while its stack is still
/// available for a backtrace.
pub fn log_panics() {
    let default_hook = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        // A formatted message can quote a secret, as that of a bad string index does. Only errors
        // are reported.
        if panic.payload().is::<&str>() {
            log::error!(target: FATAL, "bug: {panic}");
        } else {
            log::warn!("bug: {panic}");
            let location = panic.location().map(ToString::to_string).unwrap_or_default();
            log::error!(target: FATAL, "bug: panicked at {location}");
        }
        default_hook(panic);
    }));
}

impl ErrorReporter {
    /// Starts the thread that sends this node's error reports to the Sentry server at `dsn`.
    pub fn start(dsn: Dsn, node: String) -> io::Result<Self> {
        let (sender, messages) = bounded(QUEUE_CAPACITY);
        thread::spawn("reports", move || send_all(&dsn, &node, &messages))?;
        Ok(Self(sender))
    }

    /// Queues a Sentry report for `record` if it is an error. Must be called on the thread that
    /// logged it, because it captures that thread's backtrace.
    pub fn report(&self, record: &Record<'_>) {
        if record.level() != Level::Error || self.0.is_full() {
            return;
        }
        let report = Report {
            text: record.args().to_string().chars().take(limits::AGENT_LOG_LINE_BYTES).collect(),
            is_fatal: record.target() == FATAL,
            location: format!("{}:{}", record.file().unwrap_or("?"), record.line().unwrap_or(0)),
            thread: std::thread::current().name().unwrap_or_default().to_owned(),
            log_context: log_context::current(),
            wall_ms: clock::wall_ms(),
            backtrace: Backtrace::force_capture(),
        };
        if report.is_fatal {
            // Formatting a backtrace resolves and caches its symbols. On a busy device that can take
            // longer than `flush` waits before the process exits, so it is done here.
            drop(report.backtrace.to_string());
        }
        let _ = self.0.try_send(Message::Report(Box::new(report)));
    }

    /// Waits, with a short timeout, until all queued error reports have been sent.
    pub fn flush(&self) {
        let deadline_ms = clock::boot_ms() + FLUSH_TIMEOUT_MS;
        let remaining = || Duration::from_millis(deadline_ms.saturating_sub(clock::boot_ms()));
        let (done, wait) = bounded(0);
        if self.0.send_timeout(Message::Flush { _done: done }, remaining()).is_ok() {
            // Nothing is ever sent on the `done` channel. The Sentry reporter thread closes it to
            // signal that the flush is complete.
            let _ = wait.recv_timeout(remaining());
        }
    }
}

fn send_all(dsn: &Dsn, node: &str, messages: &Receiver<Message>) {
    let mut deduplicator = Deduplicator::default();
    let (mut hour, mut count, mut is_failing) = (0, 0, false);
    for message in messages {
        // Dropping a flush request closes its channel, which tells the caller that all earlier
        // Sentry reports were sent.
        let Message::Report(report) = message else { continue };
        let now_ms = clock::boot_ms();
        if now_ms / HOUR_MS != hour {
            (hour, count) = (now_ms / HOUR_MS, 0);
        }
        deduplicator.take_counts(now_ms);
        let line = Line { level: Level::Error, text: report.text.clone() };
        if count >= MAX_REPORTS_PER_HOUR || !deduplicator.should_write(&line, now_ms) {
            continue;
        }
        count += 1;
        let sent = send(dsn, &envelope(&report, node));
        if let Some(error) = sent.as_ref().err().filter(|_| !is_failing) {
            log::warn!("failed to send an error report to {dsn}: {error}");
        }
        is_failing = sent.is_err();
    }
}

fn send(dsn: &Dsn, envelope: &str) -> Result<(), String> {
    let url = dsn.url().parse::<ureq::http::Uri>().map_err(|error| error.to_string())?;
    let client = client::new(&url, SEND_TIMEOUT_MS, &tls::ClientOptions::default())?;
    let request = client.post(url).header("X-Sentry-Auth", dsn.auth_header());
    let sent = request.content_type("application/x-sentry-envelope").send(envelope);
    sent.map(drop).map_err(|error| tls::explain(&error))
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

/// Converts a backtrace, as printed by the standard library, to Sentry frames with the outermost
/// first. A stripped binary has no symbol names, so each frame also carries its address within the
/// executable.
fn frames(backtrace: &str) -> Vec<Value> {
    let bias = ffi::load_bias();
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
