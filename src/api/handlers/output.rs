//! Streams a workload's output until it exits, followed by its exit code. Used by `bargee run`.

use std::io::{self, ErrorKind};

use crate::api::backend::{LogRequest, StatusReader};
use crate::api::context::{BodyWriter, FRAMES_CONTENT_TYPE, POLL_INTERVAL, RequestContext};
use crate::api::error::ApiResult;
use crate::api::select::find_visible;
use crate::api::wire::OutputEvent;
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::status::{StatusReason, WorkloadStatus};
use crate::limits::{LOG_CHUNK_BYTES, MAX_LOG_READ_ATTEMPTS, MAX_POLLS_AFTER_LOG_END};
use crate::os::http::stdcopy::{self, Frames};

/// Identifies one execution of a container, from start to exit, by the container ID and the start
/// time.
#[derive(PartialEq)]
struct Run {
    container: ContainerId,
    started_at_ms: u64,
}

/// Streams the output of the workload `name`, across restarts, until the workload finishes. Fails
/// if the workload does not exist.
///
/// With `one_off_only`, the stream also ends if a deploy turns a workload created by `bargee run`
/// into a regular workload.
pub fn send(context: &RequestContext, name: &str, one_off_only: bool) -> ApiResult<()> {
    let uid = find_visible(context.backend(), name, context.principal.role)?.uid.clone();
    context.stream_response(FRAMES_CONTENT_TYPE, |body| follow(body, &uid, one_off_only));
    Ok(())
}

fn follow(body: &BodyWriter, uid: &Uid, one_off_only: bool) -> io::Result<()> {
    let backend = body.context.backend();
    let fail = |error: &str| {
        body.write_message(&OutputEvent { error: error.into(), ..Default::default() })
    };
    // The execution of the container (from start to exit) whose output appears to have been sent to
    // the client completely.
    let mut sent = None;
    let (mut since, mut open_failures, mut quiet_ticks) = (0, 0, 0);
    loop {
        body.check_not_canceled()?;
        let Some(workload) = backend.workload(uid) else { return fail("the workload was removed") };
        if one_off_only && !workload.is_one_off {
            return fail(
                "a deploy turned the one-off run into a regular workload, which is not removed",
            );
        }
        let (run, end) = (current_run(&workload), exit_event(&workload));
        if let Some(Run { container, .. }) = run.as_ref().filter(|_| run != sent) {
            // Follow the log unless the workload is known to have finished. Just after the agent
            // starts, it may not know yet whether the container is running.
            if send_log(body, container, end.is_none(), &mut open_failures)? {
                (sent, quiet_ticks) = (run, 0);
                continue;
            }
        } else if let Some(end) = end {
            return body.write_message(&end);
        }
        let state_info = waiting_reason(&workload, backend);
        body.write_message(&OutputEvent { state_info, ..Default::default() })?;
        let transitions = backend.transitions(since, POLL_INTERVAL);
        match transitions.last() {
            Some(last) => since = last.seq,
            // The container is still running although its log stream ended, so read the log again.
            None if workload.container.pid != 0 && quiet_ticks >= MAX_POLLS_AFTER_LOG_END => {
                sent = None
            }
            None => quiet_ticks += 1,
        }
    }
}

/// Sends everything that a container has written and, with `follow`, everything it writes later.
/// Returns false if the log was interrupted and should be read again. `open_failures` counts the
/// engine's consecutive failures to open the log.
fn send_log(
    body: &BodyWriter,
    container: &ContainerId,
    follow: bool,
    open_failures: &mut u32,
) -> io::Result<bool> {
    let give_up = |error: &str| {
        body.write_frame(stdcopy::ERR, format!("{error}\n").as_bytes()).map(|()| true)
    };
    let cancel = &body.context.connection.cancel;
    let request = LogRequest { container, follow, tail: None, cancel };
    let mut log = match body.context.backend().framed_logs(request) {
        Ok(log) => Frames::new(log),
        Err(error) if error.kind.is_result_unknown() => return Ok(false),
        Err(_) if *open_failures + 1 < MAX_LOG_READ_ATTEMPTS => {
            *open_failures += 1;
            return Ok(false);
        }
        // Give up and report the error: the log will not become readable, for example with a log
        // driver that stores nothing.
        Err(error) => return give_up(&error.to_string()),
    };
    *open_failures = 0;
    body.write_message(&OutputEvent { container_id: container.to_string(), ..Default::default() })?;
    let mut buffer = vec![0; LOG_CHUNK_BYTES];
    loop {
        match log.next(&mut buffer) {
            Ok(None) => return Ok(true),
            Ok(Some((stdcopy::SERVER, _))) if follow => return Ok(false),
            // The engine reported an error partway through the container's log. Give up, because a
            // retry would hit the error again.
            Ok(Some((stdcopy::SERVER, length))) => {
                let message = log.read_text(&buffer[..length], LOG_CHUNK_BYTES);
                return give_up(message.unwrap_or_default().trim_end());
            }
            Ok(Some((stdcopy::GAP, _))) => {
                body.write_message(&OutputEvent { gap: true, ..Default::default() })?
            }
            Ok(Some((stream, length))) => body.write_frame(stream, &buffer[..length])?,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => return Ok(false),
        }
    }
}

fn current_run(workload: &WorkloadStatus) -> Option<Run> {
    let container =
        workload.container.id.clone().filter(|_| workload.container.started_at_ms != 0)?;
    Some(Run { container, started_at_ms: workload.container.started_at_ms })
}

/// Returns the final event of an output stream, with the exit code or error, or `None` if the
/// workload has not finished.
pub(super) fn exit_event(workload: &WorkloadStatus) -> Option<OutputEvent> {
    let (exit_code, mut error) =
        (workload.container.exit_code, workload.container.exit_error.clone());
    if exit_code.is_none() && error.is_empty() {
        error = "the workload's container was removed or never started".to_owned();
    }
    workload.has_ended().then(|| OutputEvent { exit_code, error, ..Default::default() })
}

pub(super) fn waiting_reason(workload: &WorkloadStatus, backend: &dyn StatusReader) -> String {
    if let Some(problem) = backend.status().engine_problem() {
        problem
    } else if workload.waits.awaits_resume {
        "reconciliation is paused; run `bargee resume` to continue".to_owned()
    } else if matches!(workload.reason, StatusReason::Creating | StatusReason::Starting) {
        "waiting for the container engine to start the container".to_owned()
    } else if workload.container.pid == 0 {
        workload.reason.to_string()
    } else {
        String::new()
    }
}
