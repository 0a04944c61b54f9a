//! Sends signals to containerd containers, and removes containers and their pod sandboxes.

use std::collections::BTreeSet;
use std::path::Path;

use super::anonymous_volumes::VolumeContent;
use super::client::{Client, Rpc};
use super::grpc::{Code, Status};
use super::queries::is_full_id;
use super::wire::{containerd, cri};
use super::{Containerd, cni_cache};
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::runtime::EngineErrorKind::{
    self, Conflict, ContainerNotFound, InvalidSpec, Transient,
};
use crate::domain::runtime::EngineResult;
use crate::domain::runtime::container::label;
use crate::util::signal;

const KILL: &str = "/containerd.services.tasks.v1.Tasks/Kill";
const DELETE_TASK: &str = "/containerd.services.tasks.v1.Tasks/Delete";
const STOP_SANDBOX: &str = "/runtime.v1.RuntimeService/StopPodSandbox";
const REMOVE_SANDBOX: &str = "/runtime.v1.RuntimeService/RemovePodSandbox";
const REMOVE_CONTAINER: &str = "/runtime.v1.RuntimeService/RemoveContainer";

impl Containerd {
    /// Sends a signal through containerd's native task service. The CRI cannot do this: its
    /// `StopContainer` chooses the signal itself and follows it with SIGKILL after a timeout.
    pub(crate) fn signal(&self, id: &ContainerId, signal: &str) -> EngineResult<()> {
        // containerd sends the signal immediately, so the short timeout for read-only calls is
        // enough.
        let rpc = Rpc::read("signal container", id.as_str(), KILL);
        let Some(signal) = signal::number(signal) else {
            return Err(rpc.error(InvalidSpec, format!("unknown signal {signal}")));
        };
        let request = containerd::KillRequest { container_id: id.to_string(), signal };
        let Err(status) = self.client.call::<()>(&rpc, &request)? else {
            return Ok(());
        };
        let kind = match status.code {
            Code::InvalidArgument => InvalidSpec,
            // containerd returns `NotFound` or `FailedPrecondition` both for a missing process and
            // for a missing container, so check whether the container exists.
            Code::NotFound | Code::FailedPrecondition => {
                let exists = self.client.verbose_status(id.as_str())?.is_some();
                if exists { Conflict } else { ContainerNotFound }
            }
            _ => Transient,
        };
        Err(rpc.status_error(kind, status))
    }

    /// Removes the container with this ID, or all containers with this name, together with their
    /// sandboxes and logs. See [`Engine::remove`](crate::engine::Engine::remove) for the errors.
    pub(crate) fn remove(&self, name_or_id: &str) -> EngineResult<()> {
        self.remove_keeping_log(name_or_id, &|_| false)
    }

    /// See [`Engine::remove_keeping_log`](crate::engine::Engine::remove_keeping_log).
    pub(crate) fn remove_keeping_log(
        &self,
        name_or_id: &str,
        keep_log: &dyn Fn(&Uid) -> bool,
    ) -> EngineResult<()> {
        let containers = self.client.find_containers(name_or_id)?;
        let (mut sandboxes, mut names) = (BTreeSet::new(), Vec::new());
        for container in &containers {
            sandboxes.insert(container.pod_sandbox_id.clone());
            names.extend(container.metadata.clone().map(|metadata| metadata.name));
        }
        if is_full_id(name_or_id) {
            if containers.is_empty()
                && let Some(empty_sandbox) = self.client.sandbox_status(name_or_id)?
            {
                names.extend(empty_sandbox.metadata.map(|metadata| metadata.name));
                sandboxes.insert(empty_sandbox.id);
            }
        } else {
            let named = self.client.list_sandboxes(Some(name_or_id))?;
            sandboxes.extend(named.into_iter().map(|sandbox| sandbox.id));
            names.push(name_or_id.to_owned());
        }
        for sandbox in &sandboxes {
            self.leave_networks(sandbox)?;
        }
        for container in &containers {
            if container.state != cri::state::CREATED {
                self.adopt_volumes(&container.id, VolumeContent::UserData)?;
            }
            let rpc = Rpc::write("remove container", &container.id, REMOVE_CONTAINER);
            match self.client.call_by_id(&rpc, removal_error_kind) {
                Err(error) if error.message.contains("cannot delete running task") => {
                    self.delete_task(&container.id)?;
                    self.client.call_by_id(&rpc, removal_error_kind)?;
                }
                removed => removed?,
            }
        }
        for sandbox in &sandboxes {
            let rpc = Rpc::write("remove sandbox", sandbox, REMOVE_SANDBOX);
            self.client.call_by_id(&rpc, removal_error_kind)?;
        }
        for cri::Container { id, labels, metadata, .. } in &containers {
            let Some((uid, metadata)) = labels.get(label::UID).zip(metadata.as_ref()) else {
                continue;
            };
            match keep_log(&Uid::new(uid.as_str())) {
                true => self.dirs.keep_log(&metadata.name, uid, id),
                false => self.dirs.remove_kept_log(uid),
            }
        }
        for name in names {
            self.dirs.remove_log(&name);
        }
        Ok(())
    }

    /// Kills and deletes the task of a container that the CRI wrongly considers exited. The CRI
    /// loses track of the task if the client disconnects before `StartContainer` returns
    /// (containerd 1.6.20).
    fn delete_task(&self, id: &str) -> EngineResult<()> {
        // Ignore errors: the container's process may have exited already.
        let _ = self.signal(&ContainerId::new(id), "SIGKILL");
        self.client.call_by_id(&Rpc::write("delete task of", id, DELETE_TASK), removal_error_kind)
    }
}

/// Stops a pod sandbox, which kills its containers and releases its IP address and host ports.
pub(super) fn stop_sandbox(client: &Client, id: &str) -> EngineResult<()> {
    let stop =
        || client.call_by_id(&Rpc::write("stop sandbox", id, STOP_SANDBOX), removal_error_kind);
    match stop() {
        Err(error)
            if error.kind == Transient
                && cni_cache::remove_corrupt(Path::new(cni_cache::DIR), id) =>
        {
            stop()
        }
        result => result,
    }
}

/// Stops and removes a pod sandbox, including any container in it.
pub(super) fn remove_sandbox(client: &Client, id: &str) -> EngineResult<()> {
    stop_sandbox(client, id)?;
    client.call_by_id(&Rpc::write("remove sandbox", id, REMOVE_SANDBOX), removal_error_kind)
}

/// Removes the pod sandboxes called `name`. containerd keeps a sandbox, and its name reserved, if
/// it fails to undo a failed create.
pub(super) fn remove_sandboxes_named(client: &Client, name: &str) -> EngineResult<()> {
    let sandboxes = client.list_sandboxes(Some(name))?;
    sandboxes.iter().try_for_each(|sandbox| remove_sandbox(client, &sandbox.id))
}

fn removal_error_kind(status: &Status) -> EngineErrorKind {
    // The CRI has no status code for a removal that is already in progress, so match the message
    // (containerd/pkg/cri/server/container_remove.go).
    if status.message.contains("already in removing state") { Conflict } else { Transient }
}
