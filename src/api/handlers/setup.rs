//! Handlers that change the agent's own place in a cluster: init, restore, join and leave.

use std::io::Read;

use crate::api::backend::{Commands, SetupRequest};
use crate::api::context::RequestContext;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::decode;
use crate::api::http::response::Reply;
use crate::api::route::SetupRoute;
use crate::api::wire::{InitBody, JoinBody, SetupResult};
use crate::domain::cluster::membership::check_addresses;
use crate::util::feature::Feature;

/// Responds to the request, and then lets the agent restart if its roles have changed.
pub fn handle(context: &RequestContext, route: SetupRoute, body: &mut dyn Read) {
    let result = execute(context.backend(), route, body);
    context.send_reply(result.map_or_else(Reply::from, |done| Reply::ok(&done)));
    context.backend().restart_after_setup();
}

fn execute(
    backend: &dyn Commands,
    route: SetupRoute,
    body: &mut dyn Read,
) -> ApiResult<SetupResult> {
    // Every build can take over the workloads that a cluster has left on the device.
    if route != SetupRoute::Leave {
        Feature::Cluster.require()?;
    }
    let request = match route {
        SetupRoute::Init => SetupRequest::Init(parse_addresses(&decode::read(body)?)?),
        SetupRoute::Restore => SetupRequest::Restore(body),
        SetupRoute::Join => {
            // The JSON parser's error is left out, because it may quote the token.
            let JoinBody { token } = serde_json::from_slice(&decode::read(body)?)
                .map_err(|_| ApiError::invalid(r#"the body must be {"token": "TOKEN"}"#))?;
            SetupRequest::Join(token)
        }
        SetupRoute::Leave => SetupRequest::Leave,
    };
    Ok(backend.set_up_cluster(request)?)
}

fn parse_addresses(body: &[u8]) -> ApiResult<Vec<String>> {
    let InitBody { addresses } = serde_json::from_slice(body).map_err(|error| {
        ApiError::invalid(format!(r#"the body must be {{"addresses": ["HOST:PORT"]}}: {error}"#))
    })?;
    check_addresses(&addresses).map_err(ApiError::invalid)
}
