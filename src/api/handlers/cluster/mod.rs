//! The handlers of the routes that only a coordinator serves. Reads come from the coordinator's
//! copy of the cluster store, and changes are committed to that store before the response.

mod api_tokens;
mod backup;
mod deploy;
mod journal;
mod membership;
mod node_client;
pub(super) mod nodes;
mod output;
mod proxy;
mod resources;
mod rollouts;
mod secrets;
mod select;
mod workloads;

use std::time::Duration;

use super::secrets::secret_key;
use super::{audit, events, registries};
use crate::api::backend::role::Role;
use crate::api::cluster::ClusterOptions;
use crate::api::context::RequestContext;
use crate::api::convert::cluster::{event, node, rollout};
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::body::{BodyReader, TimedReader};
use crate::api::http::decode;
use crate::api::http::response::Reply;
use crate::api::route::coordinator::{ClusterRoute, ClusterStream};
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::domain::coordinator::admission::{
    ClusterRequest, NodeEdit, RolloutAction, RolloutTarget,
};
use crate::manifest;
use crate::util::feature::Feature;

/// Handles a request to a coordinator that has a single, buffered response.
pub fn unary(
    cluster: Option<&ClusterOptions>,
    route: ClusterRoute,
    role: Role,
    body: Vec<u8>,
    is_json: bool,
) -> ApiResult<Reply> {
    use ClusterRoute::*;
    Feature::Cluster.require()?;
    let (options, coordinator) = require_coordinator(cluster)?;
    let (caller, role) = (role, role.for_cluster_workloads());
    let files = |body| decode::parse_manifest_files(body, is_json);
    let submit = |request: ClusterRequest| -> ApiResult<Reply> {
        Ok(Reply::ok(&wire::MessageResponse::from(coordinator.execute(request)?)))
    };
    let set_bypass = |name, bypass| {
        let edit = NodeEdit { bypass: Some(bypass), ..NodeEdit::default() };
        submit(ClusterRequest::EditNode(name, edit))
    };
    match route {
        Info => nodes::cluster_info(options, coordinator),
        ListInstances(target, filter) => workloads::list(coordinator, &target, &filter, role),
        ShowInstance(target) => workloads::show(coordinator, &target, role),
        ChangeWorkload { target, action, cascade } => {
            workloads::change(coordinator, target, action, cascade)
        }
        SetResources(name) => deploy::set_resources(coordinator, &name, &body),
        ListRollouts => Ok(Reply::list(coordinator.read(|view| rollout::rollouts(view, role))?)),
        ShowRollout { name, instances } => rollouts::show(coordinator, &name, instances, role),
        ShowHistory(name) => rollouts::show_history(coordinator, &name, role),
        PauseRollout(name) => rollouts::control(coordinator, &name, RolloutAction::Pause),
        ResumeRollout(name) => rollouts::control(coordinator, &name, RolloutAction::Resume),
        UndoRollout { name, to, allow_removal } => {
            rollouts::control(coordinator, &name, RolloutAction::Undo { to, allow_removal })
        }
        ShowApplicationRollout(name) => rollouts::show_application(coordinator, &name, role),
        ControlApplicationRollout(name, action) => {
            rollouts::act(coordinator, RolloutTarget::Application(name), action)
        }
        Apply { options, placement, allow_removal, rollout } => deploy::apply(
            coordinator,
            caller,
            files(body)?,
            options,
            placement,
            allow_removal,
            &rollout,
        ),
        Run { one_off, id, placement } => {
            deploy::run(coordinator, files(body)?, one_off, id, placement)
        }
        ListSecrets => secrets::list(coordinator),
        SetSecret(name) => secrets::set(coordinator, &name, body),
        RemoveSecret { name, force } => {
            submit(ClusterRequest::RemoveSecret { key: secret_key(&name)?, force })
        }
        ListRegistries => deploy::list_registries(coordinator),
        RemoveRegistry(name) => {
            submit(ClusterRequest::RemoveRegistry(registries::registry_name(&name)?))
        }
        ListNodes(selector) => nodes::list(coordinator, selector.as_ref(), role),
        ShowNode(name) => nodes::show(coordinator, &name, role),
        SetNode(name) => {
            nodes::set(coordinator, &body, |edit| ClusterRequest::EditNode(name, edit))
        }
        SetNodes(None) => Err(ApiError::invalid("the query parameter 'selector' is required")),
        SetNodes(Some(selector)) => {
            nodes::set(coordinator, &body, |edit| ClusterRequest::EditNodes(selector, edit))
        }
        Cordon(name) => set_bypass(name, true),
        Uncordon(name) => set_bypass(name, false),
        Drain(name) => {
            submit(ClusterRequest::EditNode(name, NodeEdit { drain: true, ..NodeEdit::default() }))
        }
        ShowDrain(name) => nodes::show_drain(coordinator, &name),
        RemoveNode { node, force } => submit(ClusterRequest::RemoveNode { node, force }),
        Membership(route) => membership::handle(coordinator, route, &body),
        ApiTokens(route) => api_tokens::handle(coordinator, route),
        Audit => audit::list_cluster(coordinator),
        ListJournal => journal::list(coordinator),
        DropJournalEntry(seq, address) => journal::discard(coordinator, seq, address.as_deref()),
        ListPools => Ok(Reply::list(coordinator.read(node::pools)?)),
        Export => {
            Ok(Reply::ok(&wire::ClusterExport { text: manifest::export(&coordinator.export()?) }))
        }
        Confirm => {
            Ok(Reply::ok(&node::confirmation(coordinator.execute(ClusterRequest::Confirm)?)))
        }
        PreviewConfirm => nodes::preview_confirmation(coordinator),
    }
}

/// Handles a streaming request to a coordinator. On error, nothing has been sent to the client.
pub fn streaming(
    context: &RequestContext,
    route: ClusterStream,
    body: BodyReader<TimedReader>,
) -> ApiResult<()> {
    use ClusterStream::*;
    Feature::Cluster.require()?;
    let (options, coordinator) = require_coordinator(context.state.cluster.as_ref())?;
    let streams = options.streams.as_deref();
    let client = node_client::NodeClient { context, coordinator, streams };
    let reply = match route {
        ListAllInstances(filter, node) => {
            return workloads::list_all(context, coordinator, &filter, node.as_ref());
        }
        Events(query, node) => {
            let (last, changes) = (coordinator.last_event(), coordinator.subscribe());
            return events::stream(context, query, last, node.as_ref(), &changes, &|since| {
                let events = coordinator.events(since, Duration::ZERO);
                events.into_iter().map(event::transition).collect()
            });
        }
        Backup { is_final } => return backup::send(context, coordinator, is_final),
        Logs(query, node) => return proxy::logs(client, query, node),
        Output { target, one_off_only } => return output::send(client, target, one_off_only),
        Exec(target) => return proxy::exec(client, &target, body),
        ListSessions(target) => proxy::list_sessions(client, &target)?,
        EndSession(target, id) => proxy::end_session(client, &target, id)?,
        CheckNode { node, fix } => resources::check_node(client, node, fix)?,
        CheckPool { pool, fix } => resources::check_pool(client, pool, fix)?,
    };
    context.send_reply(reply);
    Ok(())
}

pub(super) fn require_coordinator(
    cluster: Option<&ClusterOptions>,
) -> ApiResult<(&ClusterOptions, &Coordinator)> {
    let advice = match cluster {
        Some(options @ ClusterOptions { coordinator: Some(coordinator), .. }) => {
            return Ok((options, coordinator));
        }
        Some(ClusterOptions { coordinator_error: Some(cause), .. }) => {
            return Err(ApiError::unavailable(format!("coordinator is not running: {cause}")));
        }
        Some(_) => "use --host to reach a coordinator",
        None => {
            "run `bargee cluster init` to create a cluster, or use --host to reach a coordinator"
        }
    };
    Err(ApiError::conflict(format!("this agent is not a cluster coordinator; {advice}")))
}
