//! Streams a workload's log. In follow mode, the stream continues across container and engine
//! restarts and into replacement containers. No line is sent twice, and bargee inserts a note
//! wherever lines may be missing.

pub mod combined;
mod cursor;
mod previous;
mod printer;

use std::io;
use std::time::Duration;

use self::cursor::{CursorGenerator, LogCursor};
use self::printer::Printer;
pub(super) use self::printer::TEXT_CONTENT_TYPE;
use crate::api::backend::{LogEntries, LogRequest};
use crate::api::context::{POLL_INTERVAL, RequestContext, wait_for_change};
use crate::api::error::{ApiError, ApiResult};
use crate::api::route::LogsQuery;
use crate::api::select::find_visible;
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult, LogItem};
use crate::domain::status::{State, WorkloadStatus};
use crate::limits::{IDLE_STREAM_CHECK_MS, MAX_LOG_CURSORS, MAX_LOG_READ_ATTEMPTS};
use crate::os::cancel::Cancel;

const REMOVED_NOTE: &str =
    "lines may be missing here: the container was removed before they were read";

/// Streams the requested log of a workload. Fails if the workload does not exist or has no
/// container, or if the engine fails.
pub fn send(context: &RequestContext, query: &LogsQuery) -> ApiResult<()> {
    // Read the number of the latest state transition before the workload's status, so that the log
    // stream does not miss a container started in between.
    let since = context.backend().last_transition();
    let workload = find_visible(context.backend(), &query.name, context.principal.role)?;
    if query.previous {
        return previous::send(context, query, &workload);
    }
    if query.follow && (workload.container.id.is_some() || !has_finished(&workload)) {
        context.stream_response(TEXT_CONTENT_TYPE, |body| {
            follow(Printer::new(body, query), &workload, since, &context.connection.cancel)
        });
        return Ok(());
    }
    let Some(container) = &workload.container.id else {
        let message = format!("{} has no container, so it has no log yet", workload.manifest.key);
        return Err(ApiError::conflict(message));
    };
    let (tail, cancel) = (query.tail, &context.connection.cancel);
    let mut entries =
        context.backend().logs(LogRequest { container, follow: false, tail, cancel })?;
    context.stream_response(TEXT_CONTENT_TYPE, |body| {
        let mut printer = Printer::new(body, query);
        let printed = entries
            .try_for_each(|entry| body.check_not_canceled().and_then(|()| printer.print(&entry?)));
        printer.flush().and(printed)
    });
    Ok(())
}

/// Streams a workload's log until the workload has finished. `since` is the sequence number of the
/// last event before the `workload` status was read. `cancel` interrupts a wait for new lines.
fn follow<'a>(
    printer: Printer<'a>,
    workload: &WorkloadStatus,
    since: u64,
    cancel: &'a Cancel,
) -> io::Result<()> {
    let (context, tail, positions) = (printer.body.context, printer.query.tail, Vec::new());
    let failed_generation =
        workload.rollout.failed_update.as_ref().map(|(generation, _)| *generation);
    Follower { context, cancel, printer, tail, positions, since, failed_generation }
        .follow(&workload.uid)
}

/// Returns true if the workload will write no more logs unless a user starts it again.
fn has_finished(workload: &WorkloadStatus) -> bool {
    match workload.state {
        State::SucceededOk | State::StoppedOk | State::FailedLost => true,
        State::FailedExecFailed => workload.next_attempt.is_none() && workload.container.pid == 0,
        _ => false,
    }
}

/// How far the log of one container has been read.
struct LogPosition {
    container: ContainerId,
    /// The workload's generation when this container was first seen.
    generation: u64,
    /// The last line read from this container's log.
    last: Option<LogCursor>,
    /// The execution of the container (from start to exit) whose log has been read to the end, if
    /// any.
    completed_run: Option<Run>,
}

/// Identifies one execution of a container, from start to exit, by the start time and the restart
/// count.
#[derive(Clone, Copy, PartialEq)]
struct Run {
    started_at_ms: u64,
    restart_count: u64,
}

/// Follows a workload's log across restarts and replacement containers.
struct Follower<'a> {
    context: &'a RequestContext<'a>,
    cancel: &'a Cancel,
    printer: Printer<'a>,
    /// The client's limit on how many existing log lines to send (`tail`). It applies only to the
    /// first container and is cleared once that container's log is opened.
    tail: Option<u64>,
    /// Read positions in the logs of recent containers, with the current container last. Older ones
    /// are kept because a failed update rolls back to an earlier container.
    positions: Vec<LogPosition>,
    /// Sequence number of the last state transition that was processed.
    since: u64,
    /// The workload generation of the last failed update whose container output has already been
    /// sent to the client or skipped.
    failed_generation: Option<u64>,
}

/// The result of reading a container's log once: `Ok` if the end of the log was reached.
type ReadResult = EngineResult<()>;

impl Follower<'_> {
    fn follow(&mut self, uid: &Uid) -> io::Result<()> {
        // Counters: consecutive log reads without new lines, how many of those failed, and poll
        // intervals to skip before the next read.
        let (mut empty_reads, mut failed_reads, mut ticks_to_skip) = (0_u32, 0, 0_u32);
        let mut wait = Duration::ZERO;
        let changes = self.context.backend().subscribe();
        loop {
            self.printer.body.check_not_canceled()?;
            self.catch_up(uid, std::mem::replace(&mut wait, POLL_INTERVAL))?;
            let Some(workload) = self.context.backend().workload(uid) else { return self.finish() };
            if let Some(container) = &workload.container.id {
                self.switch_to(container, workload.generation)?;
            }
            self.print_failed_update_output(&workload)?;
            let started_at_ms = workload.container.started_at_ms;
            let run = Some(Run { started_at_ms, restart_count: workload.failures.restart_count });
            let position = self.positions.last().filter(|_| workload.container.id.is_some());
            // Keep reading the log while the container is reported as running, even if the log
            // appeared to end.
            let Some(position) = position
                .filter(|position| position.completed_run != run || workload.container.pid != 0)
            else {
                if has_finished(&workload) {
                    return self.finish();
                }
                wait_for_change(&changes, self.cancel, IDLE_STREAM_CHECK_MS);
                wait = Duration::ZERO;
                continue;
            };
            // Read the log of a newly started or restarted container without delay, because it may
            // exit soon.
            if position.completed_run != run && failed_reads == 0 {
                ticks_to_skip = 0;
            }
            if ticks_to_skip > 0 {
                ticks_to_skip -= 1;
                continue;
            }
            if !self.context.backend().status().engine_up {
                wait_for_change(&changes, self.cancel, IDLE_STREAM_CHECK_MS);
                continue;
            }
            let before = position.last;
            // If the agent is still fetching the last output of a container that failed during an
            // update, read the current log without following it. Following could block forever, and
            // the client would never get the failed container's output.
            let read_result = self.read(!workload.rollout.output_pending)?;
            let Some(position) = self.positions.last_mut() else { continue };
            (empty_reads, failed_reads) =
                if position.last == before { (empty_reads + 1, failed_reads) } else { (0, 0) };
            ticks_to_skip = 1 << empty_reads.min(4);
            match read_result {
                Ok(()) => (position.completed_run, failed_reads) = (run, 0),
                // The container whose log was being read has been removed. Its replacement will
                // appear in the workload's status shortly.
                Err(error) if error.kind == EngineErrorKind::ContainerNotFound => {
                    if std::mem::replace(&mut position.completed_run, run).is_none() {
                        self.printer.note(REMOVED_NOTE)?;
                    }
                }
                Err(error) if failed_reads + 1 >= MAX_LOG_READ_ATTEMPTS => {
                    self.printer.note(&format!("failed to read the log: {error}"))?;
                    return Err(io::Error::other(error));
                }
                Err(_) => (position.completed_run, failed_reads) = (None, failed_reads + 1),
            }
        }
    }

    /// Waits for state transitions, then reads the logs of containers that started since the last
    /// poll, so that short-lived containers are not missed.
    fn catch_up(&mut self, uid: &Uid, wait: Duration) -> io::Result<()> {
        for event in self.context.backend().transitions(self.since, wait) {
            self.since = event.seq;
            let transition = event.transition;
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

    /// Sends the saved last output lines of a failed update. A container that fails immediately is
    /// never reported as running, so its log would otherwise be missed.
    fn print_failed_update_output(&mut self, workload: &WorkloadStatus) -> io::Result<()> {
        let failed =
            workload.rollout.failed_update.as_ref().filter(|_| !workload.rollout.output_pending);
        let Some(&(generation, _)) = failed else { return Ok(()) };
        let was_read =
            |position: &LogPosition| position.generation == generation && position.last.is_some();
        if self.failed_generation.replace(generation) == Some(generation)
            || self.positions.iter().any(was_read)
        {
            return Ok(());
        }
        for line in workload.rollout.failed_output.lines() {
            self.printer.note(&format!("output of failed generation {generation}: {line}"))?;
        }
        Ok(())
    }

    /// Switches the log stream to `container`, after reading the rest of the previous container's
    /// log.
    fn switch_to(&mut self, container: &ContainerId, generation: u64) -> io::Result<()> {
        if self.positions.last().is_some_and(|position| position.container == *container) {
            return Ok(());
        }
        if !self.positions.is_empty() {
            self.finish()?;
            self.tail = None;
            self.printer.note(&format!("switching to container {:.12}", container.as_str()))?;
        }
        let index = self.positions.iter().position(|position| position.container == *container);
        let known = index.map(|index| self.positions.remove(index));
        let (generation, last) = known.map_or((generation, None), |old| (old.generation, old.last));
        let container = container.clone();
        self.positions.push(LogPosition { container, generation, last, completed_run: None });
        self.positions.drain(..self.positions.len().saturating_sub(MAX_LOG_CURSORS));
        Ok(())
    }

    /// Sends the rest of the current container's log to the client. Reads the log again even if it
    /// seemed complete, because an engine that shuts down can end a log stream early without an
    /// error.
    fn finish(&mut self) -> io::Result<()> {
        let was_read =
            self.positions.last().is_some_and(|position| position.completed_run.is_some());
        match self.read(false)? {
            Err(error) if error.kind != EngineErrorKind::ContainerNotFound => {
                self.printer.note(&format!("lines may be missing here: {}", error.message))
            }
            Err(_) if !was_read => self.printer.note(REMOVED_NOTE),
            _ => Ok(()),
        }
    }

    /// Reads the current container's log from the last known position.
    fn read(&mut self, follow: bool) -> io::Result<ReadResult> {
        let Some(mut position) = self.positions.pop() else { return Ok(Ok(())) };
        let mut stalled_attempts = 0;
        let read_result = loop {
            let before = position.last;
            let opened = match self.open(&mut position, follow) {
                Ok(opened) => opened,
                Err(error) => break Err(error),
            };
            if let Some(read_result) = self.print(&mut position, opened)? {
                break read_result;
            }
            stalled_attempts = if position.last == before { stalled_attempts + 1 } else { 0 };
            if stalled_attempts >= MAX_LOG_READ_ATTEMPTS {
                let error = io::Error::other("the log is rotating too fast");
                break Err(log_read_error(&position.container, &error));
            }
        };
        self.positions.push(position);
        Ok(read_result)
    }

    /// Sends the log lines that were not sent before. Returns `None` if the read position became
    /// uncertain and the log must be reopened.
    fn print(
        &mut self,
        position: &mut LogPosition,
        opened: OpenedLog,
    ) -> io::Result<Option<ReadResult>> {
        let OpenedLog { entries, mut already_sent, has_gap } = opened;
        if has_gap {
            self.printer.print(&LogItem::Gap)?;
        }
        let (mut cursors, mut is_first, begin) = (CursorGenerator::default(), true, position.last);
        for entry in entries {
            self.printer.body.check_not_canceled()?;
            let entry = match entry {
                Ok(entry) => entry,
                Err(error) => return Ok(Some(Err(log_read_error(&position.container, &error)))),
            };
            let cursor = cursors.next(&entry);
            match already_sent {
                // The engine rotated the container's log after the agent searched it for the last
                // line sent to the client, so the position found is no longer valid.
                Some(SentRange { first, .. })
                    if std::mem::take(&mut is_first) && cursor != first =>
                {
                    return Ok(None);
                }
                Some(SentRange { last, .. }) => {
                    already_sent = already_sent.filter(|_| cursor != Some(last))
                }
                // The engine warned that the following log lines may be duplicates, so reopen the
                // log. If the warning recurs at the same position, the lines are really in the log
                // and are sent to the client.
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

    /// Opens a container's log for reading, and finds the last line that was already sent to the
    /// client, if any. If log rotation has removed that line, all lines in the log count as unsent.
    fn open(&mut self, position: &mut LogPosition, follow: bool) -> EngineResult<OpenedLog> {
        let (backend, cancel) = (self.context.backend(), self.cancel);
        let request =
            LogRequest { container: &position.container, follow: false, tail: None, cancel };
        let open_cursors = |tail| {
            let mut cursors = CursorGenerator::default();
            let to_cursor = move |entry: io::Result<LogItem>| entry.map(|item| cursors.next(&item));
            backend.logs(LogRequest { tail, ..request }).map(|entries| entries.map(to_cursor))
        };
        let to_engine_error = |error| log_read_error(&position.container, &error);
        let (mut already_sent, mut has_gap) = (None, false);
        if self.tail == Some(0) {
            // With `tail=0` no existing lines are sent, so treat the log's last line as already
            // sent.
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
        let entries = backend.logs(LogRequest { follow, tail: self.tail, ..request })?;
        self.tail = None;
        position.last = position.last.filter(|_| !has_gap);
        Ok(OpenedLog { entries, already_sent, has_gap })
    }
}

/// An open container log, with the lines to skip because the client already has them, and whether
/// any lines were lost.
struct OpenedLog {
    entries: LogEntries,
    /// The lines at the start of the log that were already sent and must be skipped.
    already_sent: Option<SentRange>,
    /// Whether unsent lines may have been lost to log rotation.
    has_gap: bool,
}

/// A range of log lines that were already sent to the client.
#[derive(Clone, Copy)]
struct SentRange {
    /// The first line of the container's log when the agent searched it for the last line sent to
    /// the client. If the log now starts with another line, the engine has rotated the log.
    first: Option<LogCursor>,
    last: LogCursor,
}

fn log_read_error(container: &ContainerId, error: &io::Error) -> EngineError {
    let engine_error = error.get_ref().and_then(|inner| inner.downcast_ref::<EngineError>());
    engine_error.cloned().unwrap_or_else(|| {
        let kind = EngineErrorKind::Unreachable;
        EngineError::new(kind, "read the log of", container.as_str(), error.to_string())
    })
}
