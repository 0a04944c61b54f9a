//! Forwards requests for the logs and exec sessions of a cluster workload to an instance's node.

use std::io::{self, Read};
use std::sync::Arc;

use super::node_client::{NodeClient, NodeRequest};
use super::select::find_for_stream;
use crate::api::context::FRAMES_CONTENT_TYPE;
use crate::api::error::{ApiError, ApiResult};
use crate::api::handlers::exec::{ClientInput, thread_spawn_error};
use crate::api::handlers::logs::TEXT_CONTENT_TYPE;
use crate::api::http::body::{BodyReader, TimedReader};
use crate::api::http::connection::Connection;
use crate::api::http::decode;
use crate::api::http::query::encode;
use crate::api::http::response::Reply;
use crate::api::route::LogsQuery;
use crate::api::route::coordinator::Target;
use crate::api::wire;
use crate::domain::ids::NodeName;
use crate::limits;
use crate::os::thread;

pub fn logs(client: NodeClient, query: LogsQuery, node: Option<NodeName>) -> ApiResult<()> {
    let LogsQuery { name, follow, tail, since_ms, until_ms, timestamps, previous } = query;
    let (node, path) = find_on_node(client, &Target { name, node })?;
    // A node treats an empty query parameter as absent.
    let [tail, since] = [tail, since_ms].map(|n| n.map(|n| n.to_string()).unwrap_or_default());
    let mut target =
        format!("{path}/logs?follow={follow}&tail={tail}&since={since}&timestamps={timestamps}");
    // Send these only if they are set, because older agents reject unknown query parameters.
    if previous {
        target += "&previous=true";
    }
    target.extend(until_ms.map(|until| format!("&until={until}")));
    let mut response = client.open(&node, NodeRequest::get(&target))?;
    client.context.stream_response(TEXT_CONTENT_TYPE, |body| response.copy_to(body));
    Ok(())
}

pub fn exec(
    client: NodeClient,
    target: &Target,
    mut body: BodyReader<TimedReader>,
) -> ApiResult<()> {
    let (context, json) = (client.context, decode::read(&mut body)?);
    let (node, path) = find_on_node(client, target)?;
    let (target, upgrade) = (format!("{path}/exec/sessions"), context.head.wants_upgrade);
    let request = NodeRequest { method: "POST", target: &target, json: &json, upgrade };
    let mut response = client.open(&node, request)?;
    if upgrade {
        let unread = io::Cursor::new(body.into_source().into_unread());
        let input = unread.chain(ClientInput(Arc::clone(context.connection)));
        let (to_node, permits) = (Arc::clone(&response.connection), Arc::clone(context.permits));
        // An error means that a connection closed, which also ends the output.
        let forward = move || drop((forward_input(input, &to_node), permits));
        thread::spawn("api-input", forward).map_err(thread_spawn_error)?;
    }
    context.stream_response(FRAMES_CONTENT_TYPE, |body| response.copy_to(body));
    context.connection.cancel.cancel();
    Ok(())
}

fn forward_input(mut input: impl Read, to_node: &Connection) -> io::Result<()> {
    let mut buffer = vec![0; limits::LOG_CHUNK_BYTES];
    loop {
        match input.read(&mut buffer)? {
            0 => return Ok(()),
            count => to_node.send_with_timeout(&buffer[..count], u64::MAX)?,
        }
    }
}

pub fn list_sessions(client: NodeClient, target: &Target) -> ApiResult<Reply> {
    let (node, path) = find_on_node(client, target)?;
    let target = format!("{path}/exec/sessions");
    let sessions: wire::List<wire::ExecSession> = client.call(&node, NodeRequest::get(&target))?;
    Ok(Reply::ok(&sessions))
}

pub fn end_session(client: NodeClient, target: &Target, id: u64) -> ApiResult<Reply> {
    let (node, path) = find_on_node(client, target)?;
    let target = format!("{path}/exec/sessions/{id}");
    let request = NodeRequest { method: "DELETE", ..NodeRequest::get(&target) };
    Ok(Reply::ok(&client.call::<wire::MessageResponse>(&node, request)?))
}

fn find_on_node(client: NodeClient, target: &Target) -> ApiResult<(NodeName, String)> {
    locate(&client.coordinator.read(|view| find_for_stream(view, target))??)
}

/// Returns the node of an instance, and the instance's path in that node's API. Fails if the
/// workload is not assigned to a node.
pub fn locate(item: &wire::Workload) -> ApiResult<(NodeName, String)> {
    let key = item.key();
    let node = NodeName::parse(&item.node).map_err(|_| {
        ApiError::conflict(format!("{key} is not assigned to a node: {}", item.state_info))
    })?;
    Ok((node, format!("/v1/ms/{}", encode(&key))))
}
