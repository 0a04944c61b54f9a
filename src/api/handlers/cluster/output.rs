//! Streams the output of a cluster workload from its node, once the node has the workload. Used by
//! `bargee run --cluster`.

use std::io;

use super::node_client::{NodeClient, NodeRequest, NodeResponse};
use super::proxy::locate;
use super::select::find_for_stream;
use crate::api::context::{BodyWriter, FRAMES_CONTENT_TYPE, POLL_INTERVAL};
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::route::coordinator::Target;
use crate::api::wire::{OutputEvent, Reason};
use crate::limits;
use crate::os::clock;

/// Streams the output of the instance `target` like the local route. Fails if there is no such
/// instance. Later problems end the stream with an error message.
pub fn send(client: NodeClient, target: Target, one_off_only: bool) -> ApiResult<()> {
    let item = client.coordinator.read(|view| find_for_stream(view, &target))??;
    let target = Target { name: item.uid, ..target };
    let follow = |body: &BodyWriter| follow(client, body, &target, one_off_only);
    client.context.stream_response(FRAMES_CONTENT_TYPE, follow);
    Ok(())
}

/// The result of one attempt to open the output on the instance's node.
enum Attempt<'a> {
    Opened(NodeResponse<'a>),
    /// The instance has not reached a node yet. The message says what the instance is waiting for.
    Waiting(String),
}

fn follow(
    client: NodeClient,
    body: &BodyWriter,
    target: &Target,
    one_off_only: bool,
) -> io::Result<()> {
    // A node whose agent restarts keeps its heartbeat, so give it time to accept connections again.
    let mut give_up_ms = None;
    loop {
        body.check_not_canceled()?;
        let last_event = client.coordinator.last_event();
        let state_info = match open(client, target, one_off_only) {
            Ok(Attempt::Opened(mut response)) => return response.copy_to(body),
            Ok(Attempt::Waiting(message)) => message,
            Err(ApiError { code, message, .. }) => {
                let now_ms = clock::boot_ms();
                let is_overdue =
                    now_ms >= *give_up_ms.get_or_insert(now_ms + limits::RUN_RECONNECT_MS);
                if code != Code::Unavailable || is_overdue {
                    return body
                        .write_message(&OutputEvent { error: message, ..Default::default() });
                }
                message
            }
        };
        body.write_message(&OutputEvent { state_info, ..Default::default() })?;
        client.coordinator.events(last_event, POLL_INTERVAL);
    }
}

/// Opens the output stream on the instance's node, if the node has received the instance. The
/// caller should retry only after a 503 error.
fn open<'a>(client: NodeClient<'a>, target: &Target, one_off_only: bool) -> ApiResult<Attempt<'a>> {
    let item = client.coordinator.read(|view| find_for_stream(view, target))??;
    if let Some(problem) = item.cluster.as_ref().and_then(|instance| instance.node_problem()) {
        return Err(ApiError::conflict(format!("node {} {problem}", item.node)));
    }
    match item.reason {
        Reason::RejectedByNode => return Err(ApiError::conflict(item.state_info)),
        Reason::WaitingForNode => return Ok(Attempt::Waiting(item.state_info)),
        Reason::Queued if item.node.is_empty() => return Ok(Attempt::Waiting(item.state_info)),
        _ => {}
    }
    let (node, path) = locate(&item)?;
    let path = format!("{path}/output?run={one_off_only}");
    client.open(&node, NodeRequest::get(&path)).map(Attempt::Opened)
}
