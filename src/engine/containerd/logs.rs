//! Reads a container's log from the files that containerd writes.

use std::io;
use std::path::PathBuf;

use super::client::Client;
use super::log_rotation;
use super::wire::cri;
use crate::domain::ids::ContainerId;
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::engine::LogRequest;
use crate::engine::logs::files::{Follower, Log};

/// Opens the log files of a containerd container. See [`Engine::logs`](crate::engine::Engine::logs)
/// for the errors.
pub(super) fn open(
    client: &Client,
    id: &ContainerId,
    request: LogRequest,
) -> Result<Log, EngineError> {
    let log_error =
        |kind, text: String| EngineError::new(kind, "read the log of", id.as_str(), text);
    let Some(status) = client.container_status(id.as_str())?.and_then(|response| response.status)
    else {
        return Err(log_error(EngineErrorKind::ContainerNotFound, "no such container".into()));
    };
    let Some(dir) = PathBuf::from(status.log_path).parent().map(PathBuf::from) else {
        return Err(log_error(EngineErrorKind::Transient, "the container has no log file".into()));
    };
    let follow = request.options.follow.then(|| {
        let (client, id) = (client.clone(), id.clone());
        let cancel_set = &client.transport.clone().cancel_set;
        Follower::new(&dir, cancel_set, request.cancel, Box::new(move || has_exited(&client, &id)))
    });
    let follow = follow.transpose().map_err(|error| {
        log_error(EngineErrorKind::Transient, format!("failed to follow the log: {error}"))
    })?;
    Ok(Log::new(dir, log_rotation::open_files, follow, request))
}

fn has_exited(client: &Client, id: &ContainerId) -> io::Result<bool> {
    let response = client.container_status(id.as_str());
    // Fail if containerd is unreachable. The log files remain, but it is unknown whether the
    // container will write more.
    let status = response.map_err(io::Error::other)?.and_then(|response| response.status);
    let may_write = |status: cri::ContainerStatus| {
        matches!(status.state, cri::state::CREATED | cri::state::RUNNING)
    };
    Ok(!status.is_some_and(may_write))
}
