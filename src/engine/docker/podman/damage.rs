//! Works around Podman containers whose files a power cut has left empty or missing.
//!
//! Podman does not sync a new container's files. It cannot inspect such a container, and its
//! Docker-compatible container list fails as a whole because it inspects every entry. Podman's
//! native list reads only its database, and removing the container works too.

use crate::domain::runtime::{
    ContainerDetails, ContainerState, ContainerSummary, EngineError, EngineResult,
};
use crate::engine::docker::transport::{ApiRequest, Transport};
use crate::engine::docker::{convert, url};

/// The parts of Podman's inspect errors that mean that the container's files are unreadable. The
/// `cause` field is of no use here, because it holds the underlying system error.
const DAMAGE_MESSAGES: [&str; 4] = [
    "getting graph driver info",
    "getting container from store",
    "reading information about layer",
    "unmarshalling container config",
];

/// Returns true if a failed inspect says that the container's files are damaged.
pub(in crate::engine::docker) fn is_damage(error: &EngineError) -> bool {
    DAMAGE_MESSAGES.iter().any(|message| error.message.contains(message))
}

/// Lists bargee's containers using Podman's native endpoint.
pub(in crate::engine::docker) fn list(
    transport: &Transport,
) -> EngineResult<Vec<ContainerSummary>> {
    let target = format!("/libpod{}", url::own_containers());
    let request = ApiRequest::get("list containers", "", target);
    let reply = transport.call(&request)?.check(&request, &[200], &[])?;
    Ok(convert::list(reply.json(&request)?))
}

/// Returns the details of a Podman container in the state `Damaged`, after its inspect failed with
/// `error`. Returns `error` instead if the container is running or is not bargee's.
pub(in crate::engine::docker) fn details(
    transport: &Transport,
    name_or_id: &str,
    error: EngineError,
) -> EngineResult<ContainerDetails> {
    let is_match = |summary: &ContainerSummary| {
        summary.id.as_str() == name_or_id
            || !summary.misnamed && summary.labels.container_name.as_str() == name_or_id
    };
    let found =
        list(transport)?.into_iter().find(is_match).filter(|summary| !summary.state.is_live());
    let Some(summary) = found else { return Err(error) };
    log::warn!("{}: the container's files are damaged: {error}", summary.labels.key);
    Ok(ContainerDetails {
        labels: Some(Box::new(summary.labels)),
        // Use the exit code that Docker reports for a container that was running at a power cut.
        exit_code: 255,
        exit_code_unreliable: true,
        error: error.message,
        ..ContainerDetails::new(summary.id, ContainerState::Damaged)
    })
}
