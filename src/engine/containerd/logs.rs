//! Reads a container's log from the files that containerd writes, and has those files rotated.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::annotations::Annotations;
use super::client::{Client, Rpc};
use super::log_rotation::{LogFiles, Reopen};
use super::wire::cri::state::{CREATED, RUNNING};
use super::{Containerd, log_rotation};
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::runtime::EngineErrorKind::{ContainerNotFound, Transient};
use crate::domain::runtime::{EngineError, EngineResult};
use crate::engine::logs::files::{Follower, Log};
use crate::engine::{LogReader, LogRequest};

const REOPEN: &str = "/runtime.v1.RuntimeService/ReopenContainerLog";

impl Containerd {
    /// Keeps the log in `dir` within the limits in the container's annotations from now on. Does
    /// nothing for a container without a log.
    pub(super) fn limit_log(&self, id: &str, dir: Option<PathBuf>, annotations: &Annotations) {
        if let Some((dir, (max_file_bytes, max_files))) = dir.zip(annotations.log_limits) {
            self.log_watcher.watch(id, &LogFiles { dir, max_file_bytes, max_files });
        }
    }

    /// Returns the ID of the workload's removed container, if its log was kept for
    /// `logs --previous`.
    pub(crate) fn container_with_kept_log(&self, workload: &Uid) -> Option<ContainerId> {
        let kept = self.dirs.kept_logs().into_iter().find(|log| log.workload == workload.as_str());
        kept.map(|log| ContainerId::new(log.container))
    }

    /// Opens the log files of a containerd container. See
    /// [`Engine::logs`](crate::engine::Engine::logs) for the errors.
    pub(crate) fn open_log(
        &self,
        id: &ContainerId,
        request: LogRequest,
    ) -> EngineResult<LogReader> {
        let log_error =
            |kind, text: String| EngineError::new(kind, "read the log of", id.as_str(), text);
        let Some(status) = self.client.container_status(id.as_str())? else {
            let kept = self.dirs.kept_logs().into_iter().find(|log| log.container == id.as_str());
            let dir = kept.and_then(|log| self.dirs.log_dir(&log.name));
            let dir =
                dir.ok_or_else(|| log_error(ContainerNotFound, "no such container".into()))?;
            return Ok(Box::new(Log::new(dir, log_rotation::open_files, None, request)));
        };
        let Some(dir) = PathBuf::from(status.log_path).parent().map(PathBuf::from) else {
            return Err(log_error(Transient, "the container has no log file".into()));
        };
        let follow = request.options.follow.then(|| {
            let (client, id) = (Arc::clone(&self.client), id.clone());
            let check_exited = Box::new(move || has_exited(&client, &id));
            Follower::new(&dir, &self.client.cancel_set, request.cancel, check_exited)
        });
        let follow = follow
            .transpose()
            .map_err(|error| log_error(Transient, format!("failed to follow the log: {error}")))?;
        Ok(Box::new(Log::new(dir, log_rotation::open_files, follow, request)))
    }
}

/// Asks containerd to close a container's log file and start a new one.
pub(super) fn reopen(client: &Client, id: &str) -> Reopen {
    // Reopening a container's log involves only containerd itself, so the short timeout for
    // read-only calls is enough.
    let rpc = Rpc::read("reopen the log of", id, REOPEN);
    match client.call_by_id(&rpc, |_| Transient) {
        Ok(()) => Reopen::Done,
        Err(error)
            if error.kind == Transient
                && has_exited(client, &ContainerId::new(id)).unwrap_or(false) =>
        {
            Reopen::Exited
        }
        Err(_) => Reopen::Failed,
    }
}

fn has_exited(client: &Client, id: &ContainerId) -> io::Result<bool> {
    // Fail if containerd is unreachable. The log files remain, but it is unknown whether the
    // container will write more.
    let status = client.container_status(id.as_str()).map_err(io::Error::other)?;
    Ok(!status.is_some_and(|status| matches!(status.state, CREATED | RUNNING)))
}
