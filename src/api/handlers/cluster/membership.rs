//! Handlers for join tokens, the approval of nodes, and the cluster's CA and settings.

use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::http::response::Reply;
use crate::api::route::cluster::{node_name, pool_name};
use crate::api::route::coordinator::MembershipRoute;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::cluster::pki;
use crate::domain::cluster::membership::token_id;
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::coordinator::admission::authority::nodes_without_new_ca;
use crate::domain::coordinator::admission::tokens::TokenOptions;
use crate::domain::coordinator::admission::{ClusterRequest, SettingsEdit};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::Token;
use crate::domain::time::Millis;
use crate::util::text::must_be;

pub fn handle(coordinator: &Coordinator, route: MembershipRoute, body: &[u8]) -> ApiResult<Reply> {
    let request = match route {
        MembershipRoute::CreateToken => {
            let token = coordinator.create_join_token(&parse_token_options(body)?)?;
            let (id, token) = (token_id(&token.secret).to_string(), token.to_string());
            return Ok(Reply::ok(&wire::CreatedJoinToken { id, token }));
        }
        MembershipRoute::ListTokens => {
            let now_ms = coordinator.now().wall_ms;
            return Ok(Reply::list(coordinator.read(|view| tokens(view, now_ms))?));
        }
        // The error would repeat a whole token, and so put its secret into logs.
        MembershipRoute::RemoveToken(id) if !id.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            return Err(ApiError::invalid("the ID of a join token must have only hex digits"));
        }
        MembershipRoute::RemoveToken(id) => ClusterRequest::RemoveJoinToken(Token::new(id)),
        MembershipRoute::Approve(node) => ClusterRequest::ApproveNodes(Vec::from_iter(node)),
        MembershipRoute::RotateCa { force: true } => ClusterRequest::RetireCa,
        MembershipRoute::RotateCa { force: false } => {
            let failed = |error: pki::PkiError| ApiError::new(Code::Internal, error.to_string());
            ClusterRequest::RotateCa(pki::create_ca().map_err(failed)?)
        }
        MembershipRoute::UpdateSettings => ClusterRequest::UpdateSettings(parse_patch(body)?),
    };
    Ok(Reply::ok(&wire::MessageResponse::from(coordinator.execute(request)?)))
}

/// Returns the cluster's CA for `bargee cluster info`.
pub fn ca(view: &ClusterView) -> Option<wire::ClusterCa> {
    let authority = view.authority()?;
    let next = authority.next.as_ref().map(|next| next.certificate.fingerprint());
    let waiting_for = nodes_without_new_ca(view, &authority).map(|name| name.to_string()).collect();
    let fingerprint = authority.current.certificate.fingerprint();
    Some(wire::ClusterCa { fingerprint, next_fingerprint: next.unwrap_or_default(), waiting_for })
}

/// Returns the cluster's heartbeat interval for `bargee cluster info`.
pub fn heartbeat(view: &ClusterView) -> String {
    let interval = view.cluster_settings().heartbeat;
    interval.unwrap_or(ClusterTiming::DEFAULT.heartbeat).to_compact_string()
}

/// Returns the join tokens, sorted by when they expire.
fn tokens(view: &ClusterView, now_ms: u64) -> Vec<wire::JoinTokenInfo> {
    let Some(authority) = view.authority() else { return Vec::new() };
    let tokens = view.join_tokens().map(|(id, token)| wire::JoinTokenInfo {
        id: id.to_string(),
        state: token.state(&authority, now_ms).into(),
        expires_at: token.expires_ms,
        uses_left: token.uses_left,
        name: token.name.map(|name| name.to_string()).unwrap_or_default(),
        labels: token.labels,
        pool: token.pool.map(|pool| pool.to_string()).unwrap_or_default(),
        approve: token.needs_approval,
    });
    let mut tokens: Vec<_> = tokens.collect();
    tokens.sort_by_key(|token| token.expires_at);
    tokens
}

fn parse_token_options(body: &[u8]) -> ApiResult<TokenOptions> {
    let shape = r#"{"ttl": "24h", "uses": 1, "labels": {"KEY": "VALUE"}}"#;
    let wire::JoinTokenBody { ttl, uses, name, labels, pool, approve } = parse_body(body, shape)?;
    let default = TokenOptions::default();
    Ok(TokenOptions {
        ttl: parse_duration("ttl", ttl)?.unwrap_or(default.ttl),
        uses: uses.unwrap_or(default.uses),
        name: name.as_deref().map(node_name).transpose()?,
        labels,
        pool: pool.as_deref().map(pool_name).transpose()?,
        needs_approval: approve,
    })
}

fn parse_patch(body: &[u8]) -> ApiResult<SettingsEdit> {
    let shape = r#"{"addresses": ["HOST:PORT"], "heartbeat": "30s"}"#;
    let wire::ClusterPatch { addresses, heartbeat } = parse_body(body, shape)?;
    Ok(SettingsEdit { addresses, heartbeat: parse_duration("heartbeat", heartbeat)? })
}

/// Parses a JSON body in which all fields are optional, so it may also be empty.
fn parse_body<T: serde::de::DeserializeOwned>(body: &[u8], shape: &str) -> ApiResult<T> {
    let body: &[u8] = if body.is_empty() { b"{}" } else { body };
    serde_json::from_slice(body)
        .map_err(|error| ApiError::invalid(format!("the body must be like {shape}: {error}")))
}

fn parse_duration(field: &str, text: Option<String>) -> ApiResult<Option<Millis>> {
    let Some(text) = text else { return Ok(None) };
    let problem = || format!("{field}: {}", must_be("a duration such as 90s, 12h or 30d", &text));
    Millis::parse(&text).map(Some).ok_or_else(|| ApiError::invalid(problem()))
}
