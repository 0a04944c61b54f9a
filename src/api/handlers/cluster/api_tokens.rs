//! Handlers for the cluster's named API tokens.

use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::route::coordinator::TokenRoute;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::domain::cluster::api_token::{self, ApiToken};
use crate::domain::cluster::membership::secret_hash;
use crate::domain::coordinator::admission::ClusterRequest;
use crate::os::random;

pub fn handle(coordinator: &Coordinator, route: TokenRoute) -> ApiResult<Reply> {
    let now_ms = coordinator.now().wall_ms;
    match route {
        TokenRoute::Create { name, role, ttl } => {
            let secret = random::token().map_err(|error| {
                ApiError::unavailable(format!("failed to generate a token: {error}"))
            })?;
            let authorities = coordinator.authority().map(|authority| authority.fingerprints());
            let token = api_token::format(&secret, &authorities.unwrap_or_default());
            let (hash, expires_ms) = (secret_hash(&token), now_ms.saturating_add(ttl.0));
            let stored = ApiToken { name, hash, role, created_ms: now_ms, expires_ms };
            coordinator.execute(ClusterRequest::CreateApiToken(stored))?;
            Ok(Reply::ok(&wire::Token { token }))
        }
        TokenRoute::List => {
            let tokens: Vec<_> = coordinator.read(|view| view.api_tokens().collect())?;
            Ok(Reply::list(tokens.into_iter().map(|token| wire::ApiTokenInfo {
                name: token.name.to_string(),
                role: token.role.to_string(),
                created_at: token.created_ms,
                expires_at: token.expires_ms,
                expired: now_ms >= token.expires_ms,
            })))
        }
        TokenRoute::Remove(name) => {
            let done = coordinator.execute(ClusterRequest::RemoveApiToken(name))?;
            Ok(Reply::ok(&wire::MessageResponse::from(done)))
        }
    }
}
