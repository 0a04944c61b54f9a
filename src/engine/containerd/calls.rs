//! The calls, each with what it means that it is answered otherwise.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::grpc::{Code, Status};
use super::map;
use super::transport::{Rpc, Transport};
use super::wire::{cri, own};
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::names::ContainerId;
use crate::domain::observed::{ContainerDetails, label};

/// containerd's side.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub transport: Arc<Transport>,
}

/// Methods that more than one call uses.
const CONTAINER_STATUS: &str = "/runtime.v1.RuntimeService/ContainerStatus";
const STATUS: &str = "/runtime.v1.RuntimeService/Status";

impl Client {
    /// Through `transport`.
    pub fn new(transport: Arc<Transport>) -> Self {
        Self { transport }
    }

    /// What it is.
    ///
    /// # Errors
    /// `Away` where it serves no CRI, and those of the connection.
    pub fn version(&self) -> Result<cri::VersionResponse, EngineError> {
        let method = "/runtime.v1.RuntimeService/Version";
        let rpc = Rpc::read("get containerd version", "", method);
        self.transport.call(&rpc, &cri::VersionRequest {})?.map_err(|status| match status.code {
            Code::Unimplemented => {
                rpc.error(EngineErrorKind::Unreachable, self.cri_unavailable_message())
            }
            _ => rpc.status_error(EngineErrorKind::Transient, status),
        })
    }

    fn cri_unavailable_message(&self) -> String {
        let socket = self.transport.socket().display();
        format!(
            "containerd at {socket} does not serve CRI v1: use containerd 1.6 or later, and \
             remove `cri` from disabled_plugins in /etc/containerd/config.toml (it is disabled \
             by default if containerd was installed with Docker)"
        )
    }

    /// What containerd drew for itself when its data directory was made; `None`: it does not say.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn uuid(&self) -> Result<Option<String>, EngineError> {
        let method = "/containerd.services.introspection.v1.Introspection/Server";
        let rpc = Rpc::read("get containerd identity", "", method);
        let response = self.transport.call::<own::ServerResponse>(&rpc, &own::Empty {})?;
        Ok(response.ok().map(|server| server.uuid))
    }

    /// What containerd says of its settings.
    ///
    /// # Errors
    /// Any fault.
    pub fn settings(&self) -> Result<map::Settings, EngineError> {
        let rpc = Rpc::read("get containerd configuration", "", STATUS);
        let response = self.transport.call(&rpc, &cri::StatusRequest { verbose: true })?;
        let response: cri::StatusResponse =
            response.map_err(|status| rpc.status_error(EngineErrorKind::Transient, status))?;
        Ok(map::settings(&response.info))
    }

    /// All sandboxes, or those of one instance.
    ///
    /// # Errors
    /// Any fault; never a partial list.
    pub fn list_sandboxes(
        &self,
        instance: Option<&str>,
    ) -> Result<Vec<cri::PodSandbox>, EngineError> {
        let method = "/runtime.v1.RuntimeService/ListPodSandbox";
        let rpc = Rpc::read("list sandboxes", instance.unwrap_or_default(), method);
        let filter =
            instance.map(|name| cri::PodSandboxFilter { label_selector: name_selector(name) });
        let response = self.transport.call(&rpc, &cri::ListPodSandboxRequest { filter })?;
        let response: Result<cri::ListPodSandboxResponse, Status> = response;
        let mut all =
            response.map_err(|status| rpc.status_error(EngineErrorKind::Transient, status))?.items;
        // Somebody may have made one of his own with all labels of ours.
        let name_of =
            |sandbox: &cri::PodSandbox| sandbox.metadata.as_ref().map(|data| data.name.clone());
        all.retain(|sandbox| instance.is_none_or(|name| name_of(sandbox).as_deref() == Some(name)));
        Ok(all)
    }

    /// All containers, or those that `filter` lets through.
    ///
    /// # Errors
    /// Any fault; never a partial list.
    pub fn list_containers(
        &self,
        filter: Option<cri::ContainerFilter>,
    ) -> Result<Vec<cri::Container>, EngineError> {
        let method = "/runtime.v1.RuntimeService/ListContainers";
        let rpc = Rpc::read("list containers", "", method);
        let response = self.transport.call(&rpc, &cri::ListContainersRequest { filter })?;
        let response: Result<cri::ListContainersResponse, Status> = response;
        response
            .map(|list| list.containers)
            .map_err(|status| rpc.status_error(EngineErrorKind::Transient, status))
    }

    /// Those of a name, or the one of an id.
    ///
    /// # Errors
    /// As for [`Calls::containers`].
    pub fn find_containers(&self, name_or_id: &str) -> Result<Vec<cri::Container>, EngineError> {
        if is_full_id(name_or_id) {
            let id = name_or_id.to_owned();
            let filter = cri::ContainerFilter { id, label_selector: BTreeMap::new() };
            return self.list_containers(Some(filter));
        }
        let label_selector = name_selector(name_or_id);
        let filter = cri::ContainerFilter { id: String::new(), label_selector };
        let mut containers = self.list_containers(Some(filter))?;
        let has_name = |data: &cri::ContainerMetadata| data.name == name_or_id;
        containers.retain(|container| container.metadata.as_ref().is_some_and(has_name));
        Ok(containers)
    }

    /// How a container is; `None`: there is none of this id.
    ///
    /// # Errors
    /// Any other fault.
    pub fn container_status(
        &self,
        id: &str,
    ) -> Result<Option<cri::ContainerStatusResponse>, EngineError> {
        let rpc = Rpc::read("inspect container", id, CONTAINER_STATUS);
        let request = cri::ContainerStatusRequest { container_id: id.to_owned(), verbose: true };
        not_found_as_none(&rpc, self.transport.call(&rpc, &request)?)
    }

    /// How a sandbox is; `None`: there is none of this id.
    ///
    /// # Errors
    /// Any other fault.
    pub fn sandbox_status(&self, id: &str) -> Result<Option<cri::PodSandboxStatus>, EngineError> {
        let method = "/runtime.v1.RuntimeService/PodSandboxStatus";
        let rpc = Rpc::read("inspect sandbox", id, method);
        let request = cri::SandboxById { pod_sandbox_id: id.to_owned() };
        let response = not_found_as_none::<cri::PodSandboxStatusResponse>(
            &rpc,
            self.transport.call(&rpc, &request)?,
        );
        Ok(response?.and_then(|response| response.status))
    }

    /// A container by id or name, or the sandbox that has none; `None`: neither is there.
    ///
    /// # Errors
    /// Any fault.
    pub fn inspect(&self, name_or_id: &str) -> Result<Option<ContainerDetails>, EngineError> {
        if is_full_id(name_or_id) {
            return self.inspect_by_id(name_or_id);
        }
        if let Some(container) = self.find_containers(name_or_id)?.first()
            && let Some(details) = self.inspect_by_id(&container.id)?
        {
            return Ok(Some(details));
        }
        match self.list_sandboxes(Some(name_or_id))?.first() {
            Some(sandbox) => Ok(self.sandbox_status(&sandbox.id)?.map(map::empty_sandbox_details)),
            None => Ok(None),
        }
    }

    fn inspect_by_id(&self, id: &str) -> Result<Option<ContainerDetails>, EngineError> {
        let Some(response) = self.container_status(id)? else {
            return Ok(self.sandbox_status(id)?.map(map::empty_sandbox_details));
        };
        let sandbox = match map::sandbox_id(&response) {
            Some(sandbox) => self.sandbox_status(&sandbox)?,
            None => None,
        };
        let invalid_response = |message| {
            EngineError::new(EngineErrorKind::InvalidResponse, "inspect container", id, message)
        };
        map::container_details(response, sandbox).map(Some).map_err(invalid_response)
    }

    /// The id of an image and what is said of it; `None`: it is not on the device.
    ///
    /// # Errors
    /// Any other fault.
    pub fn image_status(&self, image: &str) -> Result<Option<map::Image>, EngineError> {
        let method = "/runtime.v1.ImageService/ImageStatus";
        let rpc = Rpc::read("inspect image", image, method);
        let spec = cri::ImageSpec { image: image.to_owned() };
        let request = cri::ImageStatusRequest { image: Some(spec), verbose: true };
        let response = self.transport.call::<cri::ImageStatusResponse>(&rpc, &request)?;
        response
            .map(map::image)
            .map_err(|status| rpc.status_error(EngineErrorKind::Transient, status))
    }

    /// Does something to a container, or to a sandbox, of which only the id is said. What is not
    /// there is as good.
    ///
    /// # Errors
    /// `kind` of the answer, and those of the connection.
    pub fn call_by_id(
        &self,
        rpc: &Rpc,
        kind: impl Fn(&Status) -> EngineErrorKind,
    ) -> Result<(), EngineError> {
        // Both kinds of requests have the id at the same place.
        let request = cri::ContainerById { container_id: rpc.object.to_owned() };
        match self.transport.call::<cri::Empty>(rpc, &request)? {
            Err(status) if status.code != Code::NotFound => {
                let kind = kind(&status);
                Err(rpc.status_error(kind, status))
            }
            _ => Ok(()),
        }
    }
}

/// An answer about one thing; `None`: there is none.
fn not_found_as_none<R>(rpc: &Rpc, response: Result<R, Status>) -> Result<Option<R>, EngineError> {
    match response {
        Ok(response) => Ok(Some(response)),
        Err(status) if status.code == Code::NotFound => Ok(None),
        Err(status) => Err(rpc.status_error(EngineErrorKind::Transient, status)),
    }
}

/// The label that an instance of ours has.
fn name_selector(instance: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(label::INSTANCE.to_owned(), instance.to_owned())])
}

/// Whether it can only be an id. The CRI takes the beginning of one for all of it.
pub(super) fn is_full_id(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The id as it is used here.
pub(super) fn container_id(id: String) -> ContainerId {
    ContainerId::new(id)
}
