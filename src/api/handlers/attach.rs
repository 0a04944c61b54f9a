//! Serves `bargee run -i` and `-t`: creates a one-off workload, connects the client to its
//! container, and stops or removes the workload when the connection ends.

use std::io;
use std::time::Duration;

use super::exec::{DEFAULT_TERMINAL_SIZE, spawn_input_forwarder, terminal_size};
use super::output::{exit_event, waiting_reason};
use crate::api::backend::{Attached, Backend, BackendError, PendingAttach};
use crate::api::context::{BodyWriter, FRAMES_CONTENT_TYPE, POLL_INTERVAL, RequestContext};
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::body::{BodyReader, TimedReader};
use crate::api::http::decode;
use crate::api::route::AttachQuery;
use crate::api::wire::OutputEvent;
use crate::domain::ids::{EngineKind, Uid};
use crate::domain::protocol::{Rejection, Request, WorkloadAction};
use crate::domain::record::Desired;
use crate::domain::runtime::{Input, Output};
use crate::limits;
use crate::os::clock;
use crate::os::http::stdcopy;

/// Creates the one-off workload that the request body describes, and attaches the client to its
/// container.
///
/// # Errors
/// Fails if the client does not upgrade the connection, the engine is containerd, or the workload
/// is invalid or rejected.
pub fn run(
    context: &RequestContext,
    query: AttachQuery,
    mut request: BodyReader<TimedReader>,
) -> ApiResult<()> {
    let files = decode::parse_manifest_files(decode::read(&mut request)?, context.head.is_json)?;
    if !context.head.wants_upgrade {
        let hint = "send `Connection: Upgrade` and `Upgrade: tcp`";
        return Err(ApiError::invalid(format!("this route requires a connection upgrade: {hint}")));
    }
    let backend = context.backend();
    if backend.status().engine_kind == Some(EngineKind::Containerd) {
        return Err(ApiError::conflict(
            "an interactive run is not supported on containerd, which cannot attach to a container \
             before it starts; deploy a workload that keeps running and use `bargee exec -it`",
        ));
    }
    let size = terminal_size(query.cols, query.rows).unwrap_or(DEFAULT_TERMINAL_SIZE);
    let pending = backend.run_attached(&files, query.one_off, size)?;
    let cleanup = Cleanup { backend, uid: pending.uid.clone(), remove: query.one_off.auto_remove };
    context.stream_response(FRAMES_CONTENT_TYPE, |body| {
        let end = match await_start(body, pending)? {
            Ok(attached) => relay(body, request, attached, &cleanup.uid)?,
            Err(end) => end,
        };
        drop(cleanup);
        body.write_message(&end)
    });
    context.connection.cancel.cancel();
    Ok(())
}

fn failure(error: impl Into<String>) -> OutputEvent {
    OutputEvent { error: error.into(), ..OutputEvent::default() }
}

/// Returns the final event (an exit code or an error) to send to the `bargee run` client, or `None`
/// while the job and the session are still active.
fn final_event(context: &RequestContext, uid: &Uid) -> Option<OutputEvent> {
    match context.backend().workload(uid) {
        _ if context.backend().is_stopping() => Some(failure("the agent is stopping")),
        _ if context.is_canceled() => Some(failure("the session was terminated")),
        None => Some(failure("the workload was removed")),
        Some(workload) if !workload.is_one_off => {
            Some(failure("a deploy turned the one-off run into a regular workload"))
        }
        Some(workload) => exit_event(&workload),
    }
}

/// Waits for the container of an interactive `bargee run` job to start, and sends the client the
/// reason for the delay meanwhile. If the container will not start, the inner `Err` holds the final
/// event for the client.
fn await_start(
    body: &BodyWriter,
    pending: PendingAttach,
) -> io::Result<Result<Attached, OutputEvent>> {
    let backend = body.context.backend();
    loop {
        // Check whether the job has ended before checking for the connection, so that the output of
        // a container that exits immediately is still sent.
        let end = final_event(body.context, &pending.uid);
        let timeout = if end.is_some() { Duration::ZERO } else { POLL_INTERVAL };
        match ((pending.wait)(timeout), end) {
            (Some(attached), _) => return Ok(attached.map_err(|error| failure(error.to_string()))),
            (None, Some(end)) => return Ok(Err(end)),
            (None, None) => {}
        }
        if let Some(workload) = backend.workload(&pending.uid) {
            let state_info = waiting_reason(&workload, backend);
            body.write_message(&OutputEvent { state_info, ..OutputEvent::default() })?;
        }
    }
}

/// Copies input and output between the client and the container until the output ends. Returns the
/// final event (an exit code or an error) to send to the client.
fn relay(
    body: &BodyWriter,
    request: BodyReader<TimedReader>,
    attached: Attached,
    uid: &Uid,
) -> io::Result<OutputEvent> {
    let (context, Attached { container, streams, output, mut input, close }) =
        (body.context, attached);
    if !context.connection.cancel.begin(close) {
        return Ok(failure("the session was terminated"));
    }
    if let Some(size) = streams.terminal {
        // Before Docker 23, a terminal has no size until it is resized. Errors are ignored, because
        // the container may have exited already.
        let _ = input(Input::Resized(size));
    }
    if let Err(error) = spawn_input_forwarder(context, request, input, streams) {
        return Ok(failure(error.message));
    }
    body.write_message(&OutputEvent { container_id: container.to_string(), ..Default::default() })?;
    for chunk in output {
        match chunk {
            Output::Out(bytes) => body.write_frame(stdcopy::OUT, &bytes)?,
            Output::Err(bytes) => body.write_frame(stdcopy::ERR, &bytes)?,
            Output::Exited(_) => break,
        }
    }
    // Take the exit code from the workload's status, which also shows whether the job timed out.
    let deadline_ms = clock::boot_ms() + limits::ATTACHED_EXIT_MS;
    while clock::boot_ms() < deadline_ms {
        let since = context.backend().last_transition();
        if let Some(end) = final_event(context, uid) {
            return Ok(end);
        }
        context.backend().transitions(since, POLL_INTERVAL);
    }
    Ok(failure("the connection to the container was lost"))
}

/// A guard that stops or removes the workload of an interactive `bargee run` job when dropped. If
/// the agent exits first, it cleans up the workload after its restart.
struct Cleanup<'a> {
    backend: &'a dyn Backend,
    uid: Uid,
    remove: bool,
}

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        let action = if self.remove { WorkloadAction::Remove } else { WorkloadAction::Stop };
        let deadline_ms = clock::boot_ms() + limits::ONE_OFF_RETENTION_MS;
        while let Some(run) = self.backend.workload(&self.uid)
            && run.is_one_off
            && run.desired != Desired::Deleted
            && (self.remove || !run.has_ended())
            && !self.backend.is_stopping()
        {
            match self.backend.start_task(Request::Action(action.clone(), self.uid.clone())) {
                Ok(_) => return,
                Err(BackendError::Rejected(Rejection::Busy(_) | Rejection::Store(_)))
                | Err(BackendError::Timeout)
                    if clock::boot_ms() < deadline_ms =>
                {
                    let _ = crossbeam_channel::never::<()>().recv_timeout(POLL_INTERVAL);
                }
                Err(error) => {
                    let (key, cause) = (&run.manifest.key, ApiError::from(error).message);
                    return log::warn!("failed to end the interactive run {key}: {cause}");
                }
            }
        }
    }
}
