//! The log of the agent: a non-blocking writer, file rotation and suppression of repeated lines.

pub(crate) mod dedup;
pub mod file;
pub(crate) mod writer;

use std::{env, io};

use log::{LevelFilter, Metadata, Record};

use self::file::LogFile;
use self::writer::{Log, Stderr};
use super::sentry::{self, ErrorReporter};
use crate::util::rfc3339;

/// The global logger. Passes log records to the threads that write them and report them to Sentry.
pub struct Logger {
    filter: env_logger::Logger,
    writer: Log,
    reports: Option<ErrorReporter>,
}

impl Logger {
    /// Starts logging to `file`, or else to standard error. Each line has a timestamp, unless the
    /// systemd journal adds one. Fails if a logger is already installed.
    pub fn install(
        level: LevelFilter,
        file: Option<LogFile>,
        reports: Option<ErrorReporter>,
    ) -> io::Result<&'static Self> {
        // Log panics, because users look for bugs in the log file or in Sentry and not on standard
        // error.
        if file.is_some() || reports.is_some() {
            sentry::log_panics();
        }
        let is_journal = env::var_os("JOURNAL_STREAM").is_some();
        let writer = match file {
            Some(file) => writer::start(Box::new(file), Some(Box::new(Stderr)), Some(rfc3339::utc)),
            None if is_journal => writer::start(Box::new(Stderr), None, None),
            None => writer::start(Box::new(Stderr), None, Some(rfc3339::utc)),
        }?;
        let filter = env_logger::Builder::new()
            // Let `env_logger` pass every level. The `log` crate's global maximum filters by level
            // instead, because a configuration reload can change it.
            .filter_level(LevelFilter::Trace)
            // The `ureq` HTTP client logs every request at debug level, so keep only its warnings
            // and errors.
            .filter_module("ureq", LevelFilter::Warn)
            .filter_module("ureq_proto", LevelFilter::Warn)
            // `tungstenite` logs credentials and the contents of messages at trace level.
            .filter_module("tungstenite", LevelFilter::Warn)
            .build();
        let logger: &Self = Box::leak(Box::new(Self { filter, writer, reports }));
        log::set_max_level(level);
        log::set_logger(logger).map_err(io::Error::other)?;
        Ok(logger)
    }

    /// Flushes pending error reports and log lines, and stops the log writer.
    pub fn stop(&self) {
        self.reports.iter().for_each(ErrorReporter::flush);
        self.writer.stop();
    }
}

impl log::Log for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.filter.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        if self.filter.matches(record) {
            self.writer.send(record.level(), record.target(), record.args().to_string());
            self.reports.iter().for_each(|reports| reports.report(record));
        }
    }

    fn flush(&self) {}
}
