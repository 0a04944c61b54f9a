//! Creates and starts containerd containers, each in its own pod sandbox.

use std::io;
use std::path::Path;
use std::time::Duration;

use super::annotations::Annotations;
use super::client::{self, Client};
use super::config::{self, CreateInputs};
use super::grpc::{Code, Status};
use super::ports::{self, PortReservations};
use super::state_dirs::StateDirs;
use super::transport::Rpc;
use super::wire::cri;
use super::{convert, reference, remove, runtime_spec};
use crate::domain::ids::ContainerId;
use crate::domain::protocol::operation::NewContainer;
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::engine::host::paths;
use crate::limits::QUIET_PULL_MS;

const RUN_SANDBOX: &str = "/runtime.v1.RuntimeService/RunPodSandbox";
const CREATE_CONTAINER: &str = "/runtime.v1.RuntimeService/CreateContainer";
const START_CONTAINER: &str = "/runtime.v1.RuntimeService/StartContainer";

/// Creates a pod sandbox and a container inside it. See
/// [`Engine::create`](crate::engine::Engine::create) for the errors.
pub(super) fn create(
    client: &Client,
    dirs: &StateDirs,
    new: &NewContainer,
) -> Result<ContainerId, EngineError> {
    let spec = &new.manifest.spec;
    let rpc = Rpc::write("create container", new.name.as_str(), RUN_SANDBOX);
    if let Some(problem) = reference::validation_error(&spec.image) {
        return Err(rpc.error(EngineErrorKind::InvalidSpec, problem));
    }
    paths::check(spec)?;
    let pinned_image = match &new.image_id {
        Some(id) => client.image_status(id.as_str())?,
        None => None,
    };
    let Some(image) =
        pinned_image.map_or_else(|| client.image_status(&spec.image), |image| Ok(Some(image)))?
    else {
        let message = format!("image {} is not present on the device", spec.image);
        return Err(rpc.error(EngineErrorKind::ImageNotFound, message));
    };
    let inputs = prepare_inputs(dirs, new, &image).map_err(|error| {
        let message = format!("failed to create a log or volume directory: {error}");
        rpc.error(EngineErrorKind::Transient, message)
    })?;
    let (sandbox, container) = config::build_configs(new, inputs);
    let result = create_sandbox_and_container(client, &rpc, sandbox, container);
    if result.as_ref().is_err_and(|fault| {
        fault.kind != EngineErrorKind::NameConflict && !fault.kind.is_result_unknown()
    }) {
        dirs.remove_log(new.name.as_str());
    }
    result
}

fn prepare_inputs<'a>(
    dirs: &StateDirs,
    new: &NewContainer,
    image: &'a convert::Image,
) -> io::Result<CreateInputs<'a>> {
    let spec = &new.manifest.spec;
    Ok(CreateInputs {
        image,
        ports: if new.network.is_some() {
            ports::assign_host_ports(&spec.ports)?
        } else {
            Vec::new()
        },
        log_directory: dirs.create_log_dir(new.name.as_str())?,
        volumes: dirs.create_volumes(spec, &new.volume_prefix)?,
        has_seccomp: Path::new("/proc/sys/kernel/seccomp").exists(),
    })
}

fn create_sandbox_and_container(
    client: &Client,
    rpc: &Rpc,
    config: cri::PodSandboxConfig,
    container: cri::ContainerConfig,
) -> Result<ContainerId, EngineError> {
    let request = cri::RunPodSandboxRequest { config: Some(config.clone()) };
    let response = client.transport.call::<cri::SandboxById>(rpc, &request)?;
    let sandbox =
        response.map_err(|status| rpc.status_error(create_error_kind(&status), status))?;
    let id = sandbox.pod_sandbox_id;
    let create = Rpc { method: CREATE_CONTAINER, ..*rpc };
    let request = cri::CreateContainerRequest {
        pod_sandbox_id: id.clone(),
        config: Some(container),
        sandbox_config: Some(config),
    };
    // Use a long timeout. Creating the first container from a loaded image unpacks the image, and
    // an interrupted unpack starts over.
    let timeout = Duration::from_millis(QUIET_PULL_MS);
    let error = match client
        .transport
        .call_with_timeout::<cri::ContainerById>(&create, &request, timeout)
    {
        Ok(Ok(created)) => return Ok(client::container_id(created.container_id)),
        Ok(Err(status)) => create.status_error(create_error_kind(&status), status),
        Err(error) => error,
    };
    if !error.kind.is_result_unknown() {
        // Ignore errors: a leftover sandbox is found later by its labels, and removed as a
        // partially created container.
        let _ = remove::remove_sandbox(client, &id);
    }
    Err(error)
}

fn create_error_kind(status: &Status) -> EngineErrorKind {
    match status.code {
        Code::InvalidArgument | Code::PermissionDenied => EngineErrorKind::InvalidSpec,
        Code::AlreadyExists => EngineErrorKind::NameConflict,
        // The image was removed after the check that preceded this create.
        Code::NotFound => EngineErrorKind::ImageNotFound,
        // The CRI has no status code for a name conflict, so match the message
        // (containerd/pkg/registrar).
        Code::Unknown if status.message.contains("is reserved for") => {
            EngineErrorKind::NameConflict
        }
        _ => EngineErrorKind::Transient,
    }
}

/// Starts a containerd container after checking that its host ports are free. See
/// [`Engine::start`](crate::engine::Engine::start) for the errors.
pub(super) fn start(
    client: &Client,
    reservations: &PortReservations,
    id: &ContainerId,
) -> Result<(), EngineError> {
    let rpc = Rpc::write("start container", id.as_str(), START_CONTAINER);
    let Some(status) = client.container_status(id.as_str())?.and_then(|response| response.status)
    else {
        return Err(rpc.error(EngineErrorKind::ContainerNotFound, "no such container"));
    };
    match status.state {
        cri::state::RUNNING => return Ok(()),
        cri::state::EXITED => {
            let message = "the container has exited, and containerd cannot restart a container";
            return Err(rpc.error(EngineErrorKind::Conflict, message));
        }
        _ => {}
    }
    let annotations = Annotations::decode(&status.annotations);
    if let Some(patch) = &annotations.oci_patch {
        runtime_spec::apply_patch(client, &rpc, patch)?;
    }
    let _reservation = reservations.reserve(client, &rpc, &annotations.ports)?;
    let request = cri::ContainerById { container_id: id.to_string() };
    match client.transport.call::<cri::Empty>(&rpc, &request)? {
        Ok(_) => Ok(()),
        Err(status) => handle_start_error(client, &rpc, status),
    }
}

/// Classifies a failed start request. Returns `Ok` if the container is running anyway, because a
/// concurrent request started it first.
fn handle_start_error(client: &Client, rpc: &Rpc, status: Status) -> Result<(), EngineError> {
    let current = client.container_status(rpc.object)?.and_then(|response| response.status);
    if current.is_some_and(|current| current.state == cri::state::RUNNING) {
        return Ok(());
    }
    let kind = match status.code {
        Code::NotFound if client.container_status(rpc.object)?.is_none() => {
            EngineErrorKind::ContainerNotFound
        }
        Code::InvalidArgument | Code::PermissionDenied => EngineErrorKind::InvalidSpec,
        _ if is_invalid_command(&status.message) => EngineErrorKind::InvalidSpec,
        // The cpuset names CPUs that the device does not have. The matched text is the name of the
        // kernel's cgroup file.
        _ if status.message.contains("cpuset.cpus: ") => EngineErrorKind::InvalidSpec,
        _ => EngineErrorKind::Transient,
    };
    Err(rpc.status_error(kind, status))
}

/// Returns true if a start error says that the container's command is missing or not executable.
/// The CRI has no status code for this, so this matches the messages of runc and crun, as Docker
/// does (moby/daemon/errors.go).
fn is_invalid_command(message: &str) -> bool {
    message.contains(": exec: \"") || message.contains("executable file")
}
