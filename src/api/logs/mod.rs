//! The log of a workload. Followed, it goes on over restarts of the container and of the engine,
//! and into the container that comes next; no line comes twice, and where some may be missing, a
//! line of bargee's says so.

mod place;

use std::io;
use std::time::Duration;

use self::place::{CursorGenerator, LogCursor};
use super::backend::{LogEntries, LogSelection};
use super::reply::{ApiError, Code};
use super::route::LogsQuery;
use super::select::select;
use super::stream::{BodyWriter, RequestContext, StreamAborted};
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::names::{ContainerId, Uid};
use crate::domain::output::LogItem;
use crate::domain::time::rfc3339;
use crate::domain::view::{State, WorkloadStatus};
use crate::limits::{
    EXEC_POLL_INTERVAL_MS, LOG_CHUNK_BYTES, MAX_LOG_CURSORS, MAX_LOG_READ_ATTEMPTS,
};

const TEXT_CONTENT_TYPE: &str = "text/plain; charset=utf-8";
const ROTATED_NOTE: &str = "lines may be missing here: the log was rotated before they were read";
const REMOVED_NOTE: &str =
    "lines may be missing here: the container was removed before they were read";

/// Sends the log that `of` names.
///
/// # Errors
/// There is no such workload, it has no log, and the engine's.
pub(super) fn send(context: &RequestContext, query: &LogsQuery) -> Result<(), ApiError> {
    // Before the view, so that no container is between the two.
    let since = context.backend().last_transition();
    let view = select(&context.backend().workloads(), &query.name)?.clone();
    if query.follow && (view.container.is_some() || !has_finished(&view)) {
        context.stream_response(TEXT_CONTENT_TYPE, |body| {
            let (printer, positions) = (Printer::new(body, query), Vec::new());
            let failed_generation = view.failed_update.as_ref().map(|(generation, _)| *generation);
            Follower { context, printer, tail: query.tail, positions, since, failed_generation }
                .follow(&view.uid)
        });
        return Ok(());
    }
    let Some(container) = &view.container else {
        let message = format!("{} has no container, so it has no log yet", view.manifest.key);
        return Err(ApiError::new(Code::Conflict, message));
    };
    let selection = LogSelection { follow: false, tail: query.tail };
    let mut entries = context.backend().logs(container, selection, &context.connection.cancel)?;
    context.stream_response(TEXT_CONTENT_TYPE, |body| {
        let mut printer = Printer::new(body, query);
        let printed = entries.try_for_each(|entry| {
            context.check_not_canceled().and_then(|()| printer.print(&entry?))
        });
        printer.flush().and(printed)
    });
    Ok(())
}

/// Nothing more will be written unless somebody asks for it.
fn has_finished(view: &WorkloadStatus) -> bool {
    match view.state {
        State::SucceededOk | State::StoppedOk | State::FailedLost => true,
        State::FailedExecFailed => view.next_attempt.is_none() && view.pid == 0,
        _ => false,
    }
}

/// Turns lines into text.
struct Printer<'a> {
    body: &'a BodyWriter<'a>,
    query: &'a LogsQuery,
    buffer: Vec<u8>,
    /// The last line has no end yet.
    is_mid_line: bool,
}

impl<'a> Printer<'a> {
    fn new(body: &'a BodyWriter<'a>, query: &'a LogsQuery) -> Self {
        Self { body, query, buffer: Vec::new(), is_mid_line: false }
    }

    fn print(&mut self, entry: &LogItem) -> Result<(), StreamAborted> {
        let (at_ns, text) = match entry {
            LogItem::Text(at_ns, text) => (at_ns, text),
            LogItem::Gap => return self.note(ROTATED_NOTE),
            LogItem::PossibleDuplicates => return Ok(()),
        };
        if self.query.since_ms.is_some_and(|since| *at_ns != 0 && at_ns / 1_000_000 < since) {
            return Ok(());
        }
        if self.query.timestamps && !self.is_mid_line {
            self.buffer.extend(rfc3339::exact(*at_ns).bytes().chain([b' ']));
        }
        self.buffer.extend_from_slice(text);
        self.is_mid_line = text.last().map_or(self.is_mid_line, |last| *last != b'\n');
        if self.query.follow || self.buffer.len() >= LOG_CHUNK_BYTES {
            self.flush()
        } else {
            Ok(())
        }
    }

    /// A line of bargee's own.
    fn note(&mut self, text: &str) -> Result<(), StreamAborted> {
        let end = if std::mem::take(&mut self.is_mid_line) { "\n" } else { "" };
        self.buffer.extend(format!("{end}[bargee: {text}]\n").bytes());
        self.flush()
    }

    fn flush(&mut self) -> Result<(), StreamAborted> {
        self.body.write_chunk(&std::mem::take(&mut self.buffer))
    }
}

/// How far the log of one container was read.
struct LogPosition {
    container: ContainerId,
    /// What was declared when it was first seen.
    generation: u64,
    /// The last line that was.
    last: Option<LogCursor>,
    /// The run, by its start and the restarts before it, whose end that was.
    completed_run: Option<(u64, u64)>,
}

struct Follower<'a> {
    context: &'a RequestContext<'a>,
    printer: Printer<'a>,
    /// For the first container, until it is opened.
    tail: Option<u64>,
    /// The present container last. An update that fails returns to one before it.
    positions: Vec<LogPosition>,
    /// The last transition that was looked at.
    since: u64,
    /// The last generation whose failure was looked at.
    failed_generation: Option<u64>,
}

/// What came of one reading: it came to the end of the log, or why not.
type ReadResult = Result<(), EngineError>;

impl Follower<'_> {
    fn follow(&mut self, uid: &Uid) -> Result<(), StreamAborted> {
        // Readings in a row that brought nothing, those of them that failed, and ticks to the next.
        let (mut empty_reads, mut failed_reads, mut ticks_to_skip) = (0_u32, 0, 0_u32);
        let mut wait = Duration::ZERO;
        loop {
            self.context.check_not_canceled()?;
            self.catch_up(
                uid,
                std::mem::replace(&mut wait, Duration::from_millis(EXEC_POLL_INTERVAL_MS)),
            )?;
            let Some(view) = self.context.backend().workload(uid) else { return self.finish() };
            if let Some(container) = &view.container {
                self.switch_to(container, view.generation)?;
            }
            self.print_failed_update_output(&view)?;
            let run = Some((view.started_at_ms, view.restart_count));
            let position = self.positions.last().filter(|_| view.container.is_some());
            // What is said to run has more to say, whatever the end of its log meant.
            let Some(position) =
                position.filter(|position| position.completed_run != run || view.pid != 0)
            else {
                if has_finished(&view) {
                    return self.finish();
                }
                continue;
            };
            // Another run may be short.
            ticks_to_skip =
                if position.completed_run != run && failed_reads == 0 { 0 } else { ticks_to_skip };
            if ticks_to_skip > 0 || !self.context.backend().status().engine_up {
                ticks_to_skip = ticks_to_skip.saturating_sub(1);
                continue;
            }
            let before = position.last;
            // A followed log may be quiet for ever, while a failed update has lines to be told.
            let read_result = self.read(!view.output_pending)?;
            let Some(position) = self.positions.last_mut() else { continue };
            (empty_reads, failed_reads) =
                if position.last == before { (empty_reads + 1, failed_reads) } else { (0, 0) };
            ticks_to_skip = 1 << empty_reads.min(4);
            match read_result {
                Ok(()) => (position.completed_run, failed_reads) = (run, 0),
                // Which one follows is about to be told.
                Err(engine_error) if engine_error.kind == EngineErrorKind::ContainerNotFound => {
                    if std::mem::replace(&mut position.completed_run, run).is_none() {
                        self.printer.note(REMOVED_NOTE)?;
                    }
                }
                Err(engine_error) if failed_reads + 1 >= MAX_LOG_READ_ATTEMPTS => {
                    self.printer.note(&format!("failed to read the log: {engine_error}"))?;
                    return Err(io::Error::other(engine_error).into());
                }
                Err(_) => (position.completed_run, failed_reads) = (None, failed_reads + 1),
            }
        }
    }

    /// Waits for transitions, and reads the containers that came and went since the last look.
    fn catch_up(&mut self, uid: &Uid, wait: Duration) -> Result<(), StreamAborted> {
        for (seq, transition) in self.context.backend().transitions(self.since, wait) {
            self.since = seq;
            let ran = transition.uid == *uid && transition.to == State::RunningOk;
            let is_new = |id: &&ContainerId| {
                self.positions.iter().all(|position| position.container != **id)
            };
            if let Some(container) = transition.container.as_ref().filter(|_| ran).filter(is_new) {
                self.switch_to(container, transition.generation)?;
            }
        }
        Ok(())
    }

    /// An update that fails at once is never shown to run, but its last lines are kept.
    fn print_failed_update_output(&mut self, view: &WorkloadStatus) -> Result<(), StreamAborted> {
        let failed = view.failed_update.as_ref().filter(|_| !view.output_pending);
        let Some(&(generation, _)) = failed else { return Ok(()) };
        let was_read =
            |position: &LogPosition| position.generation == generation && position.last.is_some();
        if self.failed_generation.replace(generation) == Some(generation)
            || self.positions.iter().any(was_read)
        {
            return Ok(());
        }
        for line in view.failed_output.lines() {
            self.printer.note(&format!("output of failed generation {generation}: {line}"))?;
        }
        Ok(())
    }

    /// Makes `container` the present one.
    fn switch_to(&mut self, container: &ContainerId, generation: u64) -> Result<(), StreamAborted> {
        if self.positions.last().is_some_and(|position| position.container == *container) {
            return Ok(());
        }
        if !self.positions.is_empty() {
            self.finish()?;
            self.tail = None;
            self.printer.note(&format!("switching to container {:.12}", container.as_str()))?;
        }
        let index = self.positions.iter().position(|position| position.container == *container);
        let new = || LogPosition {
            container: container.clone(),
            generation,
            last: None,
            completed_run: None,
        };
        let position = index.map_or_else(new, |at| self.positions.remove(at));
        self.positions.push(LogPosition { completed_run: None, ..position });
        self.positions.drain(..self.positions.len().saturating_sub(MAX_LOG_CURSORS));
        Ok(())
    }

    /// Reads what is left of the present container. An engine that goes away may end a log as if
    /// that were all, so it is looked in any case.
    fn finish(&mut self) -> Result<(), StreamAborted> {
        let was_read =
            self.positions.last().is_some_and(|position| position.completed_run.is_some());
        match self.read(false)? {
            Err(engine_error) if engine_error.kind != EngineErrorKind::ContainerNotFound => {
                self.printer.note(&format!("lines may be missing here: {}", engine_error.message))
            }
            Err(_) if !was_read => self.printer.note(REMOVED_NOTE),
            _ => Ok(()),
        }
    }

    /// Reads on in the present container.
    fn read(&mut self, follow: bool) -> Result<ReadResult, StreamAborted> {
        let Some(mut position) = self.positions.pop() else { return Ok(Ok(())) };
        let (mut stalled_attempts, mut before) = (0, position.last);
        let read_result = loop {
            match self.open(&mut position, follow).map(|opened| self.print(&mut position, opened)) {
                Ok(printed) => {
                    if let Some(read_result) = printed? {
                        break read_result;
                    }
                }
                Err(engine_error) => break Err(engine_error),
            }
            stalled_attempts = if std::mem::replace(&mut before, position.last) == position.last {
                stalled_attempts + 1
            } else {
                0
            };
            if stalled_attempts >= MAX_LOG_READ_ATTEMPTS {
                break Err(log_read_error(
                    &position.container,
                    &io::Error::other("the log is rotating too fast"),
                ));
            }
        };
        self.positions.push(position);
        Ok(read_result)
    }

    /// Sends what is new; `None`: what that is has to be found out anew.
    fn print(
        &mut self,
        position: &mut LogPosition,
        opened: OpenedLog,
    ) -> Result<Option<ReadResult>, StreamAborted> {
        let OpenedLog { entries, mut already_sent, has_gap } = opened;
        if has_gap {
            self.printer.note(ROTATED_NOTE)?;
        }
        let (mut cursors, mut is_first, begin) = (CursorGenerator::default(), true, position.last);
        for entry in entries {
            self.context.check_not_canceled()?;
            let entry = match entry {
                Ok(entry) => entry,
                Err(error) => return Ok(Some(Err(log_read_error(&position.container, &error)))),
            };
            let cursor = cursor_of(&mut cursors, &entry);
            match already_sent {
                // It was rotated between the two readings.
                Some(SentRange { first, .. })
                    if std::mem::take(&mut is_first) && cursor != first =>
                {
                    return Ok(None);
                }
                Some(SentRange { last, .. }) => {
                    already_sent = already_sent.filter(|_| cursor != Some(last))
                }
                // If it comes at the same place again, it is in the log like that.
                None if entry == LogItem::PossibleDuplicates && position.last != begin => {
                    return Ok(None);
                }
                None => {
                    position.last = cursor.or(position.last);
                    self.printer.print(&entry)?;
                }
            }
        }
        Ok(Some(Ok(())))
    }

    /// Opens the log of `place`. If lines of it were sent, it is first looked whether the last one
    /// is still there: if not, all that is there came after it.
    fn open(&mut self, position: &mut LogPosition, follow: bool) -> Result<OpenedLog, EngineError> {
        let (backend, cancel) = (self.context.backend(), &self.context.connection.cancel);
        let open =
            |follow, tail| backend.logs(&position.container, LogSelection { follow, tail }, cancel);
        let open_cursors = |tail| {
            let mut cursors = CursorGenerator::default();
            let to_cursor =
                move |entry: io::Result<LogItem>| entry.map(|one| cursor_of(&mut cursors, &one));
            open(false, tail).map(|entries| entries.map(to_cursor))
        };
        let to_engine_error = |error| log_read_error(&position.container, &error);
        let (mut already_sent, mut has_gap) = (None, false);
        if self.tail == Some(0) {
            // Nothing is sent of what is there, so its last line stands for that.
            position.last =
                open_cursors(Some(1))?.last().transpose().map_err(to_engine_error)?.flatten();
        } else if let Some(last) = position.last {
            let mut first = None;
            for cursor in open_cursors(None)? {
                let cursor = cursor.map_err(to_engine_error)?;
                let first = *first.get_or_insert(cursor);
                if cursor == Some(last) {
                    already_sent = Some(SentRange { first, last });
                    break;
                }
            }
            has_gap = already_sent.is_none();
        }
        let entries = open(follow, self.tail)?;
        self.tail = None;
        position.last = position.last.filter(|_| !has_gap);
        Ok(OpenedLog { entries, already_sent, has_gap })
    }
}

/// A log, opened.
struct OpenedLog {
    entries: LogEntries,
    /// Its beginning was sent before.
    already_sent: Option<SentRange>,
    /// Lines before it are gone, and were not sent.
    has_gap: bool,
}

/// Lines that were sent before.
#[derive(Clone, Copy)]
struct SentRange {
    /// The log began with this one when it had the last one.
    first: Option<LogCursor>,
    last: LogCursor,
}

fn cursor_of(cursors: &mut CursorGenerator, entry: &LogItem) -> Option<LogCursor> {
    match entry {
        LogItem::Text(at_ns, text) => Some(cursors.next(*at_ns, text)),
        LogItem::Gap | LogItem::PossibleDuplicates => None,
    }
}

fn log_read_error(container: &ContainerId, error: &io::Error) -> EngineError {
    let engine_error = error.get_ref().and_then(|inner| inner.downcast_ref::<EngineError>());
    let other = || {
        EngineError::new(
            EngineErrorKind::Unreachable,
            "read the log of",
            container.as_str(),
            error.to_string(),
        )
    };
    engine_error.cloned().unwrap_or_else(other)
}
