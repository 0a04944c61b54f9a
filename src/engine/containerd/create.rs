//! Creates and starts containerd containers, each in its own pod sandbox.

use std::cell::Cell;
use std::io;
use std::path::Path;
use std::time::Duration;

use super::annotations::Annotations;
use super::anonymous_volumes::VolumeContent;
use super::anonymous_volumes::match_declared_paths;
use super::client::{Client, Rpc};
use super::config::{self, CreateInputs};
use super::grpc::{Code, Status};
use super::state_dirs::StateDirs;
use super::wire::{Id, cri};
use super::{Containerd, convert, init, ports, remove, runtime_spec};
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::protocol::NewContainer;
use crate::domain::runtime::EngineErrorKind::{
    self, Conflict, ContainerNotFound, ImageNotFound, InvalidSpec, NameConflict, Transient,
};
use crate::domain::runtime::EngineResult;
use crate::domain::runtime::container::label;
use crate::domain::spec::{HostAddress, Network, Port, Spec, image_ref};
use crate::engine::host::paths;
use crate::limits::SILENT_PULL_TIMEOUT_MS;

const RUN_SANDBOX: &str = "/runtime.v1.RuntimeService/RunPodSandbox";
const CREATE_CONTAINER: &str = "/runtime.v1.RuntimeService/CreateContainer";
const START_CONTAINER: &str = "/runtime.v1.RuntimeService/StartContainer";

impl Containerd {
    /// Checks that containerd supports the paths and settings of `spec`. The settings are checked
    /// only if the image is on the device.
    pub(crate) fn check_creatable(&self, spec: &Spec) -> EngineResult<()> {
        paths::check(spec)?;
        let rpc = Rpc::write("create container", &spec.image, RUN_SANDBOX);
        init_program(&rpc, spec)?;
        let Some(image) = self.client.image_status(&spec.image)? else { return Ok(()) };
        let problem = unsupported_setting(spec, &image, &self.client.settings()?);
        problem.map_or(Ok(()), |message| Err(rpc.error(InvalidSpec, message)))
    }

    /// Creates a pod sandbox and a container inside it. See
    /// [`Engine::create`](crate::engine::Engine::create) for the errors.
    pub(crate) fn create(&self, new: &NewContainer) -> EngineResult<ContainerId> {
        let spec = &new.manifest.spec;
        let rpc = Rpc::write("create container", new.name.as_str(), RUN_SANDBOX);
        if let Some(problem) = image_ref::validation_error(&spec.image) {
            return Err(rpc.error(InvalidSpec, problem));
        }
        paths::check(spec)?;
        let mut image = None;
        if let Some(id) = &new.image_id {
            image = self.client.image_status(id.as_str())?;
        }
        if image.is_none() {
            image = self.client.image_status(&spec.image)?;
        }
        let Some(image) = image else {
            let message = format!("image {} is not present on the device", spec.image);
            return Err(rpc.error(ImageNotFound, message));
        };
        let anonymous_volumes = self.existing_anonymous_volumes(&rpc, new, &image.volumes)?;
        // Ask for the cgroup driver on every create, because containerd can be restarted with a
        // different one while the agent runs.
        let settings = self.client.settings()?;
        let cgroup_driver = settings.cgroup_driver(spec.runtime.as_deref());
        if let Some(message) = unsupported_setting(spec, &image, &settings) {
            return Err(rpc.error(InvalidSpec, message));
        }
        let init_program = init_program(&rpc, spec)?;
        let ports = if new.networks.is_empty() { &[] } else { &spec.ports[..] };
        let ports = ports::assign_host_ports(&self.client, &rpc, ports)?;
        let inputs =
            prepare_inputs(&self.dirs, new, &image, ports, cgroup_driver).map_err(|error| {
                let message = format!("failed to create a log or volume directory: {error}");
                rpc.error(Transient, message)
            })?;
        let (sandbox, mut container) = config::build_configs(new, inputs);
        if let Some(program) = init_program {
            init::wrap(&mut container, &image, program);
        }
        container.mounts.extend(anonymous_volumes);
        match_declared_paths(&mut container.mounts, &image.volumes);
        let runtime_handler = spec.runtime.clone().unwrap_or_default();
        let sandbox = cri::RunPodSandboxRequest { config: Some(sandbox), runtime_handler };
        let created = self.create_pod(&rpc, new, &sandbox, &container);
        let id = created.inspect_err(|error| {
            if error.kind != NameConflict && !error.kind.is_result_unknown() {
                self.dirs.remove_log(new.name.as_str());
            }
        })?;
        // Most images work without this, and the next create tries again.
        if let Err(error) = self.set_volume_owners(&id, new) {
            log::warn!("{error}");
        }
        if let Some(uid) = new.labels.get(label::UID) {
            self.owners.insert(&id, &Uid::new(uid.as_str()));
        }
        Ok(id)
    }

    /// Creates the pod sandbox and the container, in up to two attempts. The first asks for the
    /// workload's last address, because programs such as nginx resolve a name only once.
    fn create_pod(
        &self,
        rpc: &Rpc,
        new: &NewContainer,
        sandbox: &cri::RunPodSandboxRequest,
        container: &cri::ContainerConfig,
    ) -> EngineResult<ContainerId> {
        let mut address = None;
        if !new.networks.is_empty() {
            // containerd misses this conflict if only one of the sandboxes asks for an address.
            if !self.client.list_sandboxes(Some(new.name.as_str()))?.is_empty() {
                return Err(rpc.error(NameConflict, "a pod sandbox with this name exists"));
            }
            address = self.networks.last_address(&new.manifest.key);
        }
        let address = Cell::new(address);
        let attempt = || {
            let mut sandbox = sandbox.clone();
            if let Some(address) = address.take() {
                config::request_address(sandbox.config.get_or_insert_default(), &address);
            }
            create_sandbox_and_container(&self.client, rpc, sandbox, container.clone())
        };
        let clean_up = || remove::remove_sandboxes_named(&self.client, new.name.as_str());
        self.create_gate.run(self.client.timeouts.read, attempt, clean_up)
    }

    /// Starts a containerd container after checking that its host ports are free. See
    /// [`Engine::start`](crate::engine::Engine::start) for the errors.
    pub(crate) fn start(&self, id: &ContainerId) -> EngineResult<()> {
        let rpc = Rpc::write("start container", id.as_str(), START_CONTAINER);
        let response = self.client.verbose_status(id.as_str())?.unwrap_or_default();
        let sandbox_id = convert::sandbox_id(&response).unwrap_or_default();
        let Some(status) = response.status else {
            return Err(rpc.error(ContainerNotFound, "no such container"));
        };
        match status.state {
            cri::state::RUNNING => return Ok(()),
            cri::state::EXITED => {
                let message = "the container has exited, and containerd cannot restart a container";
                return Err(rpc.error(Conflict, message));
            }
            _ => {}
        }
        let annotations = Annotations::decode(&status.annotations);
        if let Some(patch) = &annotations.oci_patch {
            runtime_spec::apply_patch(&self.client, &rpc, patch)?;
        }
        self.adopt_volumes(id.as_str(), VolumeContent::FromImage)?;
        let log_dir = Path::new(&status.log_path).parent().map(Path::to_owned);
        self.limit_log(id.as_str(), log_dir, &annotations);
        let _reservation =
            self.port_reservations.reserve(&self.client, &rpc, &annotations.ports)?;
        self.join_networks(&rpc, &sandbox_id, &status)?;
        let response = self.client.call::<()>(&rpc, &Id { id: id.to_string() })?;
        response.or_else(|status| handle_start_error(&self.client, &rpc, status))
    }
}

/// Returns the host path of the init program if `spec` needs one.
fn init_program(rpc: &Rpc, spec: &Spec) -> EngineResult<Option<String>> {
    let program = spec.security_context.init.then(init::find_program);
    program.transpose().map_err(|message| rpc.error(InvalidSpec, message))
}

/// Returns an error message if containerd would silently ignore a setting of `spec`.
fn unsupported_setting(
    spec: &Spec,
    image: &convert::Image,
    settings: &convert::Settings,
) -> Option<&'static str> {
    if !spec.security_context.cdi_devices.is_empty() && !settings.has_cdi() {
        return Some(
            "cdiDevices or resources.gpus requires containerd 1.7 or later with enable_cdi = true",
        );
    }
    let hosts = &spec.security_context.extra_hosts;
    let has_names = !hosts.is_empty() || spec.network.is_customized();
    if has_names && settings.visible_root().is_none() {
        return Some("extraHosts and networks require access to containerd's data directory");
    }
    if spec.network == Network::None
        && hosts.values().flatten().any(|it| *it == HostAddress::Gateway)
    {
        return Some("host-gateway requires a bridge network or the host network");
    }
    let has_command = spec.command.is_some() || !image.command.is_empty();
    (spec.entrypoint.as_ref().is_some_and(Vec::is_empty) && !has_command)
        .then_some("the entrypoint is empty and the image has no command; set command")
}

fn prepare_inputs<'a>(
    dirs: &StateDirs,
    new: &NewContainer,
    image: &'a convert::Image,
    ports: Vec<Port>,
    cgroup_driver: convert::CgroupDriver,
) -> io::Result<CreateInputs<'a>> {
    let spec = &new.manifest.spec;
    Ok(CreateInputs {
        image,
        ports,
        log_directory: dirs.create_log_dir(new.name.as_str())?,
        volumes: dirs.create_volumes(spec, &new.volume_prefix)?,
        has_seccomp: Path::new("/proc/sys/kernel/seccomp").exists(),
        cgroup_driver,
    })
}

fn create_sandbox_and_container(
    client: &Client,
    rpc: &Rpc,
    sandbox: cri::RunPodSandboxRequest,
    container: cri::ContainerConfig,
) -> EngineResult<ContainerId> {
    let response = client.call::<Id>(rpc, &sandbox)?;
    let id = response.map_err(|status| rpc.status_error(create_error_kind(&status), status))?.id;
    let create = Rpc { method: CREATE_CONTAINER, ..*rpc };
    let request = cri::CreateContainerRequest {
        pod_sandbox_id: id.clone(),
        config: Some(container),
        sandbox_config: sandbox.config,
    };
    // Use a long timeout. Creating the first container from an image that another tool has loaded
    // may unpack it, and an interrupted unpack starts over.
    let timeout = Duration::from_millis(SILENT_PULL_TIMEOUT_MS);
    let error = match client.call_with_timeout::<Id>(&create, &request, timeout) {
        Ok(Ok(created)) => return Ok(ContainerId::new(created.id)),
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
        Code::InvalidArgument | Code::PermissionDenied => InvalidSpec,
        Code::AlreadyExists => NameConflict,
        // The image was removed between the check that it is present and the container create.
        Code::NotFound => ImageNotFound,
        // The status code of a name conflict differs by version, so match the message
        // (containerd/pkg/registrar).
        _ if status.message.contains("is reserved for") => NameConflict,
        // The manifest names a runtime that is not in containerd's configuration.
        Code::Unknown if status.message.contains("no runtime for") => InvalidSpec,
        _ => Transient,
    }
}

/// Classifies a failed request to start a container. Returns `Ok` if the container is running
/// anyway, because a concurrent request started it first.
fn handle_start_error(client: &Client, rpc: &Rpc, status: Status) -> EngineResult<()> {
    let current = client.container_status(rpc.object)?;
    if current.is_some_and(|current| current.state == cri::state::RUNNING) {
        return Ok(());
    }
    let kind = match status.code {
        Code::NotFound if client.verbose_status(rpc.object)?.is_none() => ContainerNotFound,
        Code::InvalidArgument | Code::PermissionDenied => InvalidSpec,
        _ if is_invalid_command(&status.message) => InvalidSpec,
        // The container's cpuset names CPUs that the device does not have. containerd's error then
        // mentions the kernel's cgroup file for the cpuset, so match that file name.
        _ if status.message.contains("cpuset.cpus: ") => InvalidSpec,
        // With the systemd cgroup driver, systemd rejects a CPU number that no machine can have.
        _ if status.message.contains("unit properties: Numerical result out of") => InvalidSpec,
        _ => Transient,
    };
    Err(rpc.status_error(kind, status))
}

/// Returns true if a start error says that the container's command is missing or not executable.
/// The CRI has no status code for this, so this matches the messages of runc and crun, as Docker
/// does (moby/daemon/errors.go).
fn is_invalid_command(message: &str) -> bool {
    message.contains(": exec: \"") || message.contains("executable file")
}
