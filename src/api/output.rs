//! What a workload writes until it is over, with its exit code: for those who run it and wait.

use std::io::ErrorKind;
use std::time::Duration;

use super::backend::Backend;
use super::reply::ApiError;
use super::select::select;
use super::stream::{BodyWriter, FRAMES_CONTENT_TYPE, RequestContext, StreamAborted};
use super::wire::OutputEvent;
use crate::domain::names::{ContainerId, Uid};
use crate::domain::view::{State, WorkloadStatus};
use crate::limits;
use crate::os::frames::{self, Frames};

/// One run of a container, by its start.
type Run = (ContainerId, u64);

/// Follows the workload `name` from run to run, whatever comes between; with `of_run` not beyond a
/// deploy, which makes it one that nobody waits for.
///
/// # Errors
/// There is no such workload.
pub(super) fn send(
    context: &RequestContext,
    name: &str,
    one_off_only: bool,
) -> Result<(), ApiError> {
    let uid = select(&context.backend().workloads(), name)?.uid.clone();
    context.stream_response(FRAMES_CONTENT_TYPE, |body| follow(context, body, &uid, one_off_only));
    Ok(())
}

fn follow(
    context: &RequestContext,
    body: &BodyWriter,
    uid: &Uid,
    one_off_only: bool,
) -> Result<(), StreamAborted> {
    let backend = context.backend();
    // The run whose output was sent to its end, as far as is known.
    let mut sent = None;
    let (mut since, mut open_failures, mut quiet_ticks) = (0, 0, 0);
    loop {
        context.check_not_canceled()?;
        let view = backend.workload(uid);
        let Some(view) = view else {
            return body.write_message(&OutputEvent {
                error: "the workload was removed".to_owned(),
                ..empty_event()
            });
        };
        if one_off_only && !view.is_one_off {
            let error =
                "a deploy turned it into a regular workload, which is not removed".to_owned();
            return body.write_message(&OutputEvent { error, ..empty_event() });
        }
        let (run, end) = (current_run(&view), exit_event(&view));
        if let Some((container, _)) = run.as_ref().filter(|_| run != sent) {
            // Whether it lives may not be known yet, as after a start of the agent.
            if send_log(context, body, container, end.is_none(), &mut open_failures)? {
                (sent, quiet_ticks) = (run, 0);
                continue;
            }
        } else if let Some(end) = end {
            return body.write_message(&end);
        }
        body.write_message(&OutputEvent {
            state_info: waiting_reason(&view, backend),
            ..empty_event()
        })?;
        let transitions =
            backend.transitions(since, Duration::from_millis(limits::EXEC_POLL_INTERVAL_MS));
        match transitions.last() {
            Some((last, _)) => since = *last,
            // It goes on, so that was not all.
            None if view.pid != 0 && quiet_ticks >= limits::MAX_POLLS_AFTER_LOG_END => sent = None,
            None => quiet_ticks += 1,
        }
    }
}

/// Sends all that a container has written, and, with `follow`, will; `false`: it broke off.
/// `refusals` counts how often in a row the engine would not open its log.
fn send_log(
    context: &RequestContext,
    body: &BodyWriter,
    container: &ContainerId,
    follow: bool,
    open_failures: &mut u32,
) -> Result<bool, StreamAborted> {
    let mut log = match context.backend().output(container, follow, &context.connection.cancel) {
        Ok(log) => Frames::new(log),
        Err(engine_error) if engine_error.kind.is_result_unknown() => return Ok(false),
        Err(_) if *open_failures + 1 < limits::MAX_LOG_READ_ATTEMPTS => {
            *open_failures += 1;
            return Ok(false);
        }
        // It will not be read later either, as with a log driver that keeps nothing.
        Err(engine_error) => {
            let message = format!("{engine_error}\n");
            return body.write_frame(frames::ERR, message.as_bytes()).map(|()| true);
        }
    };
    *open_failures = 0;
    body.write_message(&OutputEvent { container_id: container.to_string(), ..empty_event() })?;
    let mut buffer = vec![0; limits::LOG_CHUNK_BYTES];
    loop {
        match log.next(&mut buffer) {
            Ok(None) => return Ok(true),
            Ok(Some((frames::SERVER, _))) if follow => return Ok(false),
            // It cannot be read to its end, and would not be the next time.
            Ok(Some((frames::SERVER, length))) => {
                let message = log.read_text(&buffer[..length], limits::LOG_CHUNK_BYTES);
                let message = format!("{}\n", message.unwrap_or_default().trim_end());
                body.write_frame(frames::ERR, message.as_bytes())?;
                return Ok(true);
            }
            Ok(Some((frames::GAP, _))) => {
                body.write_message(&OutputEvent { gap: true, ..empty_event() })?
            }
            Ok(Some((stream, length))) => {
                body.write_frame(stream, &buffer[..length])?;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => return Ok(false),
        }
    }
}

fn empty_event() -> OutputEvent {
    OutputEvent::default()
}

fn current_run(view: &WorkloadStatus) -> Option<Run> {
    let container = view.container.clone().filter(|_| view.started_at_ms != 0)?;
    Some((container, view.started_at_ms))
}

/// How the workload ended; `None`: it has not.
fn exit_event(view: &WorkloadStatus) -> Option<OutputEvent> {
    let (exit_code, mut error) = (view.exit_code, view.exit_error.clone());
    if exit_code.is_none() && error.is_empty() {
        error = "its container was removed or never started".to_owned();
    }
    has_ended(view).then(|| OutputEvent { exit_code, error, ..empty_event() })
}

/// What is run and waited for is over.
pub(super) fn has_ended(view: &WorkloadStatus) -> bool {
    matches!(
        view.state,
        State::SucceededOk | State::StoppedOk | State::FailedExecFailed | State::FailedLost
    )
}

fn waiting_reason(view: &WorkloadStatus, backend: &dyn Backend) -> String {
    let status = backend.status();
    match status.engine_up {
        false => format!("container engine is unreachable: {}", status.engine_error),
        true if view.awaits_resume => {
            "reconciliation is paused; run `bargee resume` to continue".to_owned()
        }
        true if view.pid == 0 => view.message.clone(),
        true => String::new(),
    }
}
