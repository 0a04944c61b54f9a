//! Maps the URLs under `/v1/cluster` to routes. The workload routes mirror the local ones.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::Route::{Streaming, Unary};
use super::coordinator::{
    ClusterRoute::*, ClusterStream::*, MembershipRoute::*, Target, TokenRoute,
};
use super::{
    Route, SetupRoute, StreamingRoute, UnaryRoute, not_found, number, query as parameters,
};
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::query::Query;
use crate::domain::cluster::api_token::TokenRole;
use crate::domain::cluster::desired::{Deletion, NodeSelector, Placement, check_label};
use crate::domain::coordinator::admission::{ClusterAction, RolloutAction};
use crate::domain::ids::{DnsLabel, NodeName};
use crate::domain::time::Millis;
use crate::limits;

/// The states that only the instances of cluster workloads have.
const CLUSTER_STATE_NAMES: [&str; 3] = ["AgentDisconnected", "NotScheduled", "Unassigned"];

/// Returns the allowed methods and the route for the path `segments` that follow `/v1/cluster`.
pub(super) fn route(
    method: &str,
    url: &str,
    segments: &[&str],
    query: &mut Query,
) -> ApiResult<(&'static str, Route)> {
    let unary = |route| Unary(UnaryRoute::Coordinator(route));
    let stream = |route| Streaming(StreamingRoute::CoordinatorStream(route));
    let check_pool = |pool, fix| pool_name(pool).map(|pool| stream(CheckPool { pool, fix }));
    Ok(match *segments {
        [] => ("GET", unary(Info)),
        ["ms"] => {
            let states = [&parameters::STATE_NAMES[..], &CLUSTER_STATE_NAMES].concat();
            let filter = parameters::filter(query, &states)?;
            match (query.text("name"), node(query)?) {
                (Some(name), node) => ("GET", unary(ListInstances(Target { name, node }, filter))),
                (None, node) => ("GET", stream(ListAllInstances(filter, node))),
            }
        }
        ["ms", ""] => return Err(not_found(url)),
        ["ms", name] if method == "DELETE" => {
            let (cascade, force) = (query.flag("cascade")?, query.flag("force")?);
            let action = ClusterAction::Remove(Deletion { force, volumes: query.flag("volumes")? });
            ("DELETE", unary(ChangeWorkload { target: target(name, query)?, action, cascade }))
        }
        ["ms", name] => ("GET, DELETE", unary(ShowInstance(target(name, query)?))),
        ["ms", name, "logs"] => ("GET", stream(Logs(parameters::logs(name, query)?, node(query)?))),
        ["ms", name, "output"] => {
            let one_off_only = query.flag("run")?;
            ("GET", stream(Output { target: target(name, query)?, one_off_only }))
        }
        ["ms", name, "exec", "sessions"] => match method {
            "POST" => ("POST", stream(Exec(target(name, query)?))),
            _ => ("GET, POST", stream(ListSessions(target(name, query)?))),
        },
        ["ms", name, "exec", "sessions", id] => {
            ("DELETE", stream(EndSession(target(name, query)?, number("session", id)?)))
        }
        ["ms", name, "set"] => ("POST", unary(SetResources(name.into()))),
        ["ms", name, "history"] => ("GET", unary(ShowHistory(name.into()))),
        ["ms", name, "rollout"] => {
            ("GET", unary(ShowRollout { name: name.into(), instances: instance_count(query)? }))
        }
        ["ms", name, "rollout:pause"] => ("POST", unary(PauseRollout(name.into()))),
        ["ms", name, "rollout:resume"] => ("POST", unary(ResumeRollout(name.into()))),
        ["ms", name, "rollout:undo"] => {
            let (to, allow_removal) = (query.number("to")?, query.flag("allowRemoval")?);
            ("POST", unary(UndoRollout { name: name.into(), to, allow_removal }))
        }
        ["ms", name, action] => {
            let action = parse_action(action)?;
            let cascade = action == ClusterAction::Stop && query.flag("cascade")?;
            ("POST", unary(ChangeWorkload { target: target(name, query)?, action, cascade }))
        }
        ["deploy", "microservices:apply"] => {
            let (options, placement) = (parameters::apply(query)?, placement(query)?);
            let (allow_removal, rollout) = (query.flag("allowRemoval")?, rollout_options(query)?);
            ("POST", unary(Apply { options, placement, allow_removal, rollout }))
        }
        ["deploy", "microservices:run"] => {
            let (one_off, id) = parameters::run(query)?;
            ("POST", unary(Run { one_off, id, placement: placement(query)? }))
        }
        ["events"] => ("GET", stream(Events(parameters::events(query)?, node(query)?))),
        ["rollouts"] => ("GET", unary(ListRollouts)),
        ["applications", name, action] => application_rollout(url, name, action, query)?,
        ["registries"] => ("GET", unary(ListRegistries)),
        ["registries", name] => ("DELETE", unary(RemoveRegistry(name.into()))),
        ["secrets"] => ("GET", unary(ListSecrets)),
        ["secrets", name] if method == "DELETE" => {
            ("DELETE", unary(RemoveSecret { name: name.into(), force: query.flag("force")? }))
        }
        ["secrets", name] => ("PUT, DELETE", unary(SetSecret(name.into()))),
        ["nodes"] => ("GET", unary(ListNodes(selector(query, "selector")?))),
        ["nodes:set"] => ("POST", unary(SetNodes(selector(query, "selector")?))),
        ["nodes", node, ref action @ ..] => node_route(method, url, node, action, query)?,
        ["nodes:approve"] => ("POST", unary(Membership(Approve(None)))),
        ["tokens"] if method == "POST" => ("POST", unary(Membership(CreateToken))),
        ["tokens"] => ("GET, POST", unary(Membership(ListTokens))),
        ["tokens", id] => ("DELETE", unary(Membership(RemoveToken(id.into())))),
        ["api-tokens"] => ("GET", unary(ApiTokens(TokenRoute::List))),
        ["api-tokens", name] => ("POST, DELETE", unary(ApiTokens(token(method, name, query)?))),
        ["audit"] => ("GET", unary(Audit)),
        ["ca:rotate"] => ("POST", unary(Membership(RotateCa { force: query.flag("force")? }))),
        ["set"] => ("POST", unary(Membership(UpdateSettings))),
        ["pools"] => ("GET", unary(ListPools)),
        ["pools", pool, "resources"] => ("GET", check_pool(pool, false)?),
        ["pools", pool, "resources:fix"] => ("POST", check_pool(pool, true)?),
        ["journal"] => ("GET", unary(ListJournal)),
        ["journal", seq] => {
            ("DELETE", unary(DropJournalEntry(number("entry", seq)?, query.text("coordinator"))))
        }
        ["backup"] => ("POST", stream(Backup { is_final: query.flag("final")? })),
        ["export"] => ("GET", unary(Export)),
        ["confirm"] if method == "POST" => ("POST", unary(Confirm)),
        ["confirm"] => ("GET, POST", unary(PreviewConfirm)),
        ["init"] => setup(SetupRoute::Init),
        ["restore"] => setup(SetupRoute::Restore),
        ["join"] => setup(SetupRoute::Join),
        ["leave"] => setup(SetupRoute::Leave),
        _ => return Err(not_found(url)),
    })
}

/// Returns the allowed methods and the route for the `segments` that follow the name of `node`.
fn node_route(
    method: &str,
    url: &str,
    node: &str,
    segments: &[&str],
    query: &mut Query,
) -> ApiResult<(&'static str, Route)> {
    let unary = |route| Unary(UnaryRoute::Coordinator(route));
    let stream = |route| Streaming(StreamingRoute::CoordinatorStream(route));
    let check_node = |node, fix| node_name(node).map(|node| stream(CheckNode { node, fix }));
    Ok(match *segments {
        [] if method == "DELETE" => {
            ("DELETE", unary(RemoveNode { node: node_name(node)?, force: query.flag("force")? }))
        }
        [] => ("GET, DELETE", unary(ShowNode(node_name(node)?))),
        ["set"] => ("POST", unary(SetNode(node_name(node)?))),
        ["cordon"] => ("POST", unary(Cordon(node_name(node)?))),
        ["uncordon"] => ("POST", unary(Uncordon(node_name(node)?))),
        ["drain"] if method == "POST" => ("POST", unary(Drain(node_name(node)?))),
        ["drain"] => ("GET, POST", unary(ShowDrain(node_name(node)?))),
        ["resources"] => ("GET", check_node(node, false)?),
        ["resources:fix"] => ("POST", check_node(node, true)?),
        ["approve"] => ("POST", unary(Membership(Approve(Some(node_name(node)?))))),
        _ => return Err(not_found(url)),
    })
}

fn token(method: &str, name: &str, query: &mut Query) -> ApiResult<TokenRoute> {
    // The error leaves out the name, which may be a token that was given by mistake.
    let name = DnsLabel::parse(name);
    let name = name.map_err(|rule| ApiError::invalid(format!("the name of a token {rule}")))?;
    if method != "POST" {
        return Ok(TokenRoute::Remove(name));
    }
    let role = query.parse("role", TokenRole::NAMES, TokenRole::parse)?;
    let role = role.unwrap_or(TokenRole::ReadOnly);
    let ttl = query.duration("ttl")?.unwrap_or(Millis(limits::API_TOKEN_TTL_MS));
    Ok(TokenRoute::Create { name, role, ttl })
}

fn application_rollout(
    url: &str,
    name: &str,
    action: &str,
    query: &mut Query,
) -> ApiResult<(&'static str, Route)> {
    let name = DnsLabel::parse(name)
        .map_err(|rule| ApiError::invalid(format!("application '{name}': {rule}")))?;
    let (methods, route) = match action {
        "rollout" => ("GET", ShowApplicationRollout(name)),
        "rollout:pause" => ("POST", ControlApplicationRollout(name, RolloutAction::Pause)),
        "rollout:resume" => ("POST", ControlApplicationRollout(name, RolloutAction::Resume)),
        "rollout:undo" => {
            let undo = RolloutAction::Undo { to: None, allow_removal: query.flag("allowRemoval")? };
            ("POST", ControlApplicationRollout(name, undo))
        }
        _ => return Err(not_found(url)),
    };
    Ok((methods, Unary(UnaryRoute::Coordinator(route))))
}

/// Returns the query parameters that override `spec.rollout`, in the form of that field. The
/// manifest parser validates them.
fn rollout_options(query: &mut Query) -> ApiResult<Map<String, Value>> {
    let mut options = Map::new();
    if let Some(sizes) = query.text("batch") {
        options.insert("batch".to_owned(), sizes.split(',').collect());
    }
    if let Some(NodeSelector { labels, pool }) = selector(query, "canary")? {
        let pool = pool.map(|pool| ("pool".to_owned(), pool.to_string()));
        options.insert("canary".to_owned(), labels.into_iter().chain(pool).collect());
    }
    for name in ["soak", "maxFailures", "onFailure", "progressDeadline"] {
        options.extend(query.text(name).map(|text| (name.to_owned(), text.into())));
    }
    Ok(options)
}

fn setup(route: SetupRoute) -> (&'static str, Route) {
    ("POST", Streaming(StreamingRoute::Setup(route)))
}

fn parse_action(action: &str) -> ApiResult<ClusterAction> {
    match action {
        "start" => Ok(ClusterAction::Start),
        "stop" => Ok(ClusterAction::Stop),
        "restart" => Ok(ClusterAction::Restart),
        "rebuild" => Ok(ClusterAction::Rebuild),
        _ => Err(ApiError::not_found(format!("unknown cluster workload action '{action}'"))),
    }
}

fn instance_count(query: &mut Query) -> ApiResult<usize> {
    let rule = format!("a number up to {}", limits::MAX_ROLLOUT_INSTANCES);
    let parse = |text: &str| text.parse().ok().filter(|it| *it <= limits::MAX_ROLLOUT_INSTANCES);
    Ok(query.parse("instances", &rule, parse)?.unwrap_or(0))
}

/// Parses the name of a node in a request.
pub fn node_name(text: &str) -> ApiResult<NodeName> {
    NodeName::parse(text).map_err(|rule| ApiError::invalid(format!("node '{text}': {rule}")))
}

/// Parses the name of a pool in a request.
pub fn pool_name(text: &str) -> ApiResult<DnsLabel> {
    DnsLabel::parse(text).map_err(|rule| ApiError::invalid(format!("pool '{text}': {rule}")))
}

fn node(query: &mut Query) -> ApiResult<Option<NodeName>> {
    query.text("node").as_deref().map(node_name).transpose()
}

fn target(name: &str, query: &mut Query) -> ApiResult<Target> {
    Ok(Target { name: name.into(), node: node(query)? })
}

/// Returns the placement that the query parameter `node=NAME` or `selector=KEY=VALUE,...` gives.
fn placement(query: &mut Query) -> ApiResult<Option<Placement>> {
    match (node(query)?, selector(query, "selector")?) {
        (Some(_), Some(_)) => Err(ApiError::invalid("node and selector are mutually exclusive")),
        (None, Some(NodeSelector { labels, pool })) => {
            Ok(Some(Placement::Selector { labels, pool, replicas: None }))
        }
        (node, None) => Ok(node.map(Placement::Node)),
    }
}

/// Parses the query parameter `name` as `KEY=VALUE,...`. The key `pool` selects a pool.
fn selector(query: &mut Query, name: &'static str) -> ApiResult<Option<NodeSelector>> {
    let Some(selector) = query.text(name) else { return Ok(None) };
    let mut labels = BTreeMap::new();
    for term in selector.split(',') {
        let invalid = |rule: &str| ApiError::invalid(format!("{name} '{term}': {rule}"));
        let (key, value) = term.split_once('=').ok_or_else(|| invalid("must be KEY=VALUE"))?;
        if key != "pool" {
            check_label(key, value).map_err(invalid)?;
        }
        if labels.insert(key.to_owned(), value.to_owned()).is_some() {
            return Err(invalid("the label key is given more than once"));
        }
    }
    let pool = labels.remove("pool").as_deref().map(pool_name).transpose()?;
    Ok(Some(NodeSelector { labels, pool }))
}
