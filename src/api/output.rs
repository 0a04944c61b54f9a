//! What a workload writes until it is over, with its exit code: for those who run it and wait.

use std::io::ErrorKind;
use std::time::Duration;

use super::backend::Backend;
use super::reply::ApiError;
use super::select::select;
use super::stream::{Body, Call, Ended, FRAMES};
use super::wire::OutputNews;
use crate::domain::names::{ContainerId, Uid};
use crate::domain::view::{State, View};
use crate::limits;
use crate::os::frames::{self, Frames};

/// One run of a container, by its start.
type Run = (ContainerId, u64);

/// Follows the workload `name` from run to run, whatever comes between; with `of_run` not beyond a
/// deploy, which makes it one that nobody waits for.
///
/// # Errors
/// There is no such workload.
pub(super) fn send(call: &Call, name: &str, of_run: bool) -> Result<(), ApiError> {
    let uid = select(&call.backend().workloads(), name)?.uid.clone();
    call.send(FRAMES, |body| follow(call, body, &uid, of_run));
    Ok(())
}

fn follow(call: &Call, body: &Body, uid: &Uid, of_run: bool) -> Result<(), Ended> {
    let backend = call.backend();
    // The run whose output was sent to its end, as far as is known.
    let mut sent = None;
    let (mut since, mut refusals, mut quiet_ticks) = (0, 0, 0);
    loop {
        call.expect_wanted()?;
        let view = backend.workload(uid);
        let Some(view) = view else {
            return body.tell(&OutputNews { error: "it was removed".to_owned(), ..news() });
        };
        if of_run && !view.is_errand {
            let error = "it was deployed by somebody, and stays".to_owned();
            return body.tell(&OutputNews { error, ..news() });
        }
        let (run, end) = (run_of(&view), end(&view));
        if let Some((container, _)) = run.as_ref().filter(|_| run != sent) {
            // Whether it lives may not be known yet, as after a start of the agent.
            if send_log(call, body, container, end.is_none(), &mut refusals)? {
                (sent, quiet_ticks) = (run, 0);
                continue;
            }
        } else if let Some(end) = end {
            return body.tell(&end);
        }
        body.tell(&OutputNews { state_info: waits_for(&view, backend), ..news() })?;
        let news = backend.transitions(since, Duration::from_millis(limits::EXEC_TICK_MS));
        match news.last() {
            Some((last, _)) => since = *last,
            // It goes on, so that was not all.
            None if view.pid != 0 && quiet_ticks >= limits::RUN_END_TICKS => sent = None,
            None => quiet_ticks += 1,
        }
    }
}

/// Sends all that a container has written, and, with `follow`, will; `false`: it broke off.
/// `refusals` counts how often in a row the engine would not open its log.
fn send_log(
    call: &Call,
    body: &Body,
    container: &ContainerId,
    follow: bool,
    refusals: &mut u32,
) -> Result<bool, Ended> {
    let mut log = match call.backend().output(container, follow, &call.line.over) {
        Ok(log) => Frames::new(log),
        Err(fault) if fault.kind.is_unknown() => return Ok(false),
        Err(_) if *refusals + 1 < limits::LOG_TRIES => {
            *refusals += 1;
            return Ok(false);
        }
        // It will not be read later either, as with a log driver that keeps nothing.
        Err(fault) => {
            let words = format!("{fault}\n");
            return body.frame(frames::ERR, words.as_bytes()).map(|()| true);
        }
    };
    *refusals = 0;
    body.tell(&OutputNews { container_id: container.to_string(), ..news() })?;
    let mut piece = vec![0; limits::LOG_CHUNK_BYTES];
    loop {
        match log.next(&mut piece) {
            Ok(None) => return Ok(true),
            Ok(Some((frames::SERVER, _))) if follow => return Ok(false),
            // It cannot be read to its end, and would not be the next time.
            Ok(Some((frames::SERVER, length))) => {
                let words = log.words(&piece[..length], limits::LOG_CHUNK_BYTES);
                let words = format!("{}\n", words.unwrap_or_default().trim_end());
                body.frame(frames::ERR, words.as_bytes())?;
                return Ok(true);
            }
            Ok(Some((frames::GAP, _))) => body.tell(&OutputNews { gap: true, ..news() })?,
            Ok(Some((stream, length))) => {
                body.frame(stream, &piece[..length])?;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => return Ok(false),
        }
    }
}

fn news() -> OutputNews {
    OutputNews::default()
}

fn run_of(view: &View) -> Option<Run> {
    let container = view.container.clone().filter(|_| view.started_at_ms != 0)?;
    Some((container, view.started_at_ms))
}

/// How the workload ended; `None`: it has not.
fn end(view: &View) -> Option<OutputNews> {
    let (exit_code, mut error) = (view.exit_code, view.exit_error.clone());
    if exit_code.is_none() && error.is_empty() {
        error = "its container is gone, or it never ran".to_owned();
    }
    has_ended(view).then(|| OutputNews { exit_code, error, ..news() })
}

/// What is run and waited for is over.
pub(super) fn has_ended(view: &View) -> bool {
    matches!(
        view.state,
        State::SucceededOk | State::StoppedOk | State::FailedExecFailed | State::FailedLost
    )
}

fn waits_for(view: &View, backend: &dyn Backend) -> String {
    let status = backend.status();
    match status.engine_up {
        false => format!("the engine is away: {}", status.engine_error),
        true if view.awaits_resume => "reconciling is held; `bargee resume` ends that".to_owned(),
        true if view.pid == 0 => view.info.clone(),
        true => String::new(),
    }
}
