//! Typed wrappers for the containerd RPCs that several operations share. Each wrapper maps gRPC
//! status codes to engine errors.

use std::collections::BTreeMap;

use super::client::{Client, Rpc};
use super::convert;
use super::grpc::{Code, Status};
use super::wire::{Id, containerd, cri};
use crate::domain::runtime::EngineErrorKind::{self, InvalidResponse, Transient, Unreachable};
use crate::domain::runtime::container::label;
use crate::domain::runtime::{ContainerDetails, EngineError, EngineResult};

const CONTAINER_STATUS: &str = "/runtime.v1.RuntimeService/ContainerStatus";
const SANDBOX_STATUS: &str = "/runtime.v1.RuntimeService/PodSandboxStatus";
const STATUS: &str = "/runtime.v1.RuntimeService/Status";

impl Client {
    /// Returns containerd's version and the version of its CRI API.
    ///
    /// Fails with `Unreachable` if containerd does not serve CRI v1.
    pub fn version(&self) -> EngineResult<cri::VersionResponse> {
        let method = "/runtime.v1.RuntimeService/Version";
        let rpc = Rpc::read("get containerd version", "", method);
        let cri_unavailable = format!(
            "containerd at {} does not serve CRI v1: use containerd 1.6 or later, and remove \
             `cri` from disabled_plugins in /etc/containerd/config.toml (it is disabled by \
             default if containerd was installed with Docker)",
            self.socket.display()
        );
        self.call(&rpc, &())?.map_err(|status| match status.code {
            Code::Unimplemented => rpc.error(Unreachable, cri_unavailable),
            _ => rpc.status_error(Transient, status),
        })
    }

    /// Returns the random UUID that containerd generated when it created its data directory, or
    /// `None` if containerd does not report one.
    pub fn uuid(&self) -> EngineResult<Option<String>> {
        let method = "/containerd.services.introspection.v1.Introspection/Server";
        let rpc = Rpc::read("get containerd identity", "", method);
        let response = self.call::<containerd::ServerResponse>(&rpc, &())?;
        Ok(response.ok().map(|server| server.uuid))
    }

    /// Returns the configuration that containerd reports in the verbose response of the CRI
    /// `Status` call.
    pub fn settings(&self) -> EngineResult<convert::Settings> {
        let rpc = Rpc::read("get containerd configuration", "", STATUS);
        let response: cri::StatusResponse =
            self.request(&rpc, &cri::StatusRequest { verbose: true })?;
        Ok(convert::settings(&response.info))
    }

    /// Lists all pod sandboxes, or only those for the container named `instance`. Never returns a
    /// partial list.
    pub fn list_sandboxes(&self, instance: Option<&str>) -> EngineResult<Vec<cri::PodSandbox>> {
        let method = "/runtime.v1.RuntimeService/ListPodSandbox";
        let rpc = Rpc::read("list sandboxes", instance.unwrap_or_default(), method);
        let filter =
            instance.map(|name| cri::PodSandboxFilter { label_selector: name_selector(name) });
        let request = cri::ListPodSandboxRequest { filter };
        let mut all = self.request::<cri::ListPodSandboxResponse>(&rpc, &request)?.items;
        // Check the sandbox's name as well as its labels, because another client may have created a
        // sandbox with a copy of bargee's labels.
        let name_of =
            |sandbox: &cri::PodSandbox| sandbox.metadata.as_ref().map(|data| data.name.clone());
        all.retain(|sandbox| instance.is_none_or(|name| name_of(sandbox).as_deref() == Some(name)));
        Ok(all)
    }

    /// Lists the containers that match `filter`, or all containers if there is no filter. Never
    /// returns a partial list.
    pub fn list_containers(
        &self,
        filter: Option<cri::ContainerFilter>,
    ) -> EngineResult<Vec<cri::Container>> {
        let method = "/runtime.v1.RuntimeService/ListContainers";
        let rpc = Rpc::read("list containers", "", method);
        let request = cri::ListContainersRequest { filter };
        Ok(self.request::<cri::ListContainersResponse>(&rpc, &request)?.containers)
    }

    /// Lists the containers that have the given name or full ID.
    pub fn find_containers(&self, name_or_id: &str) -> EngineResult<Vec<cri::Container>> {
        if is_full_id(name_or_id) {
            let filter = cri::ContainerFilter { id: name_or_id.to_owned(), ..Default::default() };
            return self.list_containers(Some(filter));
        }
        let label_selector = name_selector(name_or_id);
        let filter = cri::ContainerFilter { id: String::new(), label_selector };
        let mut containers = self.list_containers(Some(filter))?;
        let has_name = |data: &cri::ContainerMetadata| data.name == name_or_id;
        containers.retain(|container| container.metadata.as_ref().is_some_and(has_name));
        Ok(containers)
    }

    /// Returns the CRI status of a container, or `None` if no container has this ID.
    pub fn container_status(&self, id: &str) -> EngineResult<Option<cri::ContainerStatus>> {
        Ok(self.verbose_status(id)?.and_then(|response| response.status))
    }

    /// Returns a container's status with containerd's own details, or `None` if it is missing.
    pub fn verbose_status(&self, id: &str) -> EngineResult<Option<cri::ContainerStatusResponse>> {
        let rpc = Rpc::read("inspect container", id, CONTAINER_STATUS);
        let request = cri::ContainerStatusRequest { container_id: id.to_owned(), verbose: true };
        not_found_as_none(&rpc, self.call(&rpc, &request)?)
    }

    /// Returns the CRI status of a pod sandbox, or `None` if no sandbox has this ID.
    pub fn sandbox_status(&self, id: &str) -> EngineResult<Option<cri::PodSandboxStatus>> {
        let rpc = Rpc::read("inspect sandbox", id, SANDBOX_STATUS);
        let response =
            self.call::<cri::PodSandboxStatusResponse>(&rpc, &Id { id: id.to_owned() })?;
        Ok(not_found_as_none(&rpc, response)?.and_then(|response| response.status))
    }

    /// Returns the MAC address that CNI gave a pod sandbox, or `None` if it cannot be determined.
    pub fn sandbox_mac(&self, id: &str) -> Option<String> {
        let rpc = Rpc::read("inspect sandbox", id, SANDBOX_STATUS);
        let request = cri::PodSandboxStatusRequest { pod_sandbox_id: id.to_owned(), verbose: true };
        let response: cri::PodSandboxStatusResponse = self.request(&rpc, &request).ok()?;
        let info: serde_json::Value = serde_json::from_str(response.info.get("info")?).ok()?;
        info.pointer("/cniResult/Interfaces/eth0/Mac")?.as_str().map(str::to_owned)
    }

    /// Inspects a container by ID or name. If there is only a pod sandbox without a container, the
    /// sandbox is reported as a dead container. Returns `None` if neither exists.
    pub fn inspect(&self, name_or_id: &str) -> EngineResult<Option<ContainerDetails>> {
        if is_full_id(name_or_id) {
            return self.inspect_by_id(name_or_id);
        }
        if let Some(container) = self.find_containers(name_or_id)?.first()
            && let Some(details) = self.inspect_by_id(&container.id)?
        {
            return Ok(Some(details));
        }
        let Some(sandbox) = self.list_sandboxes(Some(name_or_id))?.into_iter().next() else {
            return Ok(None);
        };
        Ok(self.sandbox_status(&sandbox.id)?.map(convert::empty_sandbox_details))
    }

    fn inspect_by_id(&self, id: &str) -> EngineResult<Option<ContainerDetails>> {
        let Some(response) = self.verbose_status(id)? else {
            return Ok(self.sandbox_status(id)?.map(convert::empty_sandbox_details));
        };
        let sandbox = match convert::sandbox_id(&response) {
            Some(sandbox) => self.sandbox_status(&sandbox)?,
            None => None,
        };
        let invalid_response =
            |message| EngineError::new(InvalidResponse, "inspect container", id, message);
        convert::container_details(response, sandbox).map(Some).map_err(invalid_response)
    }

    /// Returns the ID and metadata of an image, or `None` if the image is not present on the
    /// device.
    pub fn image_status(&self, image: &str) -> EngineResult<Option<convert::Image>> {
        let method = "/runtime.v1.ImageService/ImageStatus";
        let rpc = Rpc::read("inspect image", image, method);
        let spec = cri::ImageSpec { image: image.to_owned() };
        let request = cri::ImageRequest { image: Some(spec), verbose: true };
        self.request(&rpc, &request).map(convert::image)
    }

    /// Returns the manifest or index of the image with this ID, which is one of its names.
    pub fn image_target(&self, id: &str) -> EngineResult<containerd::Descriptor> {
        let rpc = Rpc::read("find image", id, "/containerd.services.images.v1.Images/Get");
        let found: containerd::NameImageRequest =
            self.request(&rpc, &containerd::GetImageRequest { name: id.to_owned() })?;
        let target = found.image.and_then(|image| image.target);
        target.ok_or_else(|| rpc.error(InvalidResponse, "the image has no manifest"))
    }

    /// Returns the name of the snapshotter that holds the CRI's unpacked images. containerd 2
    /// reveals it only in the name of the snapshotter's directory.
    pub fn snapshotter(&self) -> EngineResult<String> {
        let method = "/runtime.v1.ImageService/ImageFsInfo";
        let info: cri::ImageFsInfoResponse =
            self.request(&Rpc::read("get containerd snapshotter", "", method), &())?;
        let directory = info.image_filesystems.first().and_then(|usage| usage.fs_id.as_ref());
        let name = directory.and_then(|it| it.mountpoint.rsplit_once(".snapshotter.v1."));
        Ok(name.map_or("overlayfs", |(_, name)| name).to_owned())
    }

    /// Sends an RPC whose only argument is the ID of a container or sandbox, taken from
    /// `rpc.object`. A `NotFound` status counts as success, and `kind` classifies any other error
    /// status.
    pub fn call_by_id(
        &self,
        rpc: &Rpc,
        kind: impl Fn(&Status) -> EngineErrorKind,
    ) -> EngineResult<()> {
        match self.call::<()>(rpc, &Id { id: rpc.object.to_owned() })? {
            Err(status) if status.code == Code::NotFound => Ok(()),
            response => response.map_err(|status| rpc.status_error(kind(&status), status)),
        }
    }
}

/// Converts a gRPC `NotFound` status to `None`, and any other error status to a transient error.
fn not_found_as_none<R>(rpc: &Rpc, response: Result<R, Status>) -> EngineResult<Option<R>> {
    match response {
        Ok(response) => Ok(Some(response)),
        Err(status) if status.code == Code::NotFound => Ok(None),
        Err(status) => Err(rpc.status_error(Transient, status)),
    }
}

/// Returns the CRI label selector that matches bargee's container named `instance`.
fn name_selector(instance: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(label::INSTANCE.to_owned(), instance.to_owned())])
}

/// Returns true if `text` is a full container ID of 64 hex digits. The check is strict because the
/// CRI also accepts an ID prefix in place of the full ID.
pub(super) fn is_full_id(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
