//! The common interface to the supported container engines: Docker, Podman and containerd.
//!
//! Every call has a timeout and reports failures as a typed engine error, so callers never match on
//! message text. Besides the errors that it documents, any call can fail with `Unreachable`,
//! `Timeout` or `InvalidResponse`.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use containerd::Containerd;
use docker::{Docker, Flavor};
use exec::{Attachment, Exec};

use crate::domain::ids::{ContainerId, EngineId, EngineKind, StoreId, Uid};
use crate::domain::protocol::{ContainerEvent, NewContainer};
use crate::domain::record::ResourceUpdate;
use crate::domain::runtime::EngineErrorKind::{InvalidSpec, Transient};
use crate::domain::runtime::inventory::EngineObject;
use crate::domain::runtime::other_writers::UnmanagedContainer;
use crate::domain::runtime::{
    Attach, ContainerDetails, ContainerSummary, EngineError, EngineInfo, EngineResult, Environment,
    ExecCommand, ResourceUser, StoredImage, StoredVolume,
};
use crate::domain::spec::{Image, Port, Protocol, Secret, Spec};
use crate::domain::status::PullProgress;
use crate::domain::time::BootInstant;
use crate::limits::SOCKET_PATH_BYTES;
use crate::os::cancel::Cancel;
use crate::os::http::stdcopy;
use crate::os::user_namespace::IdMapping;
use crate::os::{conntrack, sync, unix_socket};
pub use docker::NetworkLease;
pub use layers::{ImageLoad, LayerData, for_each_archived_file};
pub use logs::entries::LogEntries;
pub use timeouts::Timeouts;
use trust::{Trust, TrustFile};

mod archive;
mod cancel_set;
mod containerd;
mod docker;
pub mod exec;
pub(crate) mod host;
mod layers;
mod logs;
mod pull_errors;

#[cfg(feature = "testkit")]
pub mod fuzzing;
mod start_errors;
mod timeouts;
pub(crate) mod trust;

/// A client for a container engine. It is an enum so that, when an engine is added, the compiler
/// points out every operation to implement.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "an agent has one engine, or two in a migration")]
pub enum Engine {
    /// The client for Docker, or for Podman through its Docker-compatible API.
    Docker(Docker),
    /// The client for containerd, which uses its CRI API.
    Containerd(Containerd),
}

/// The parameters of an image pull.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PullRequest<'a> {
    /// The reference of the image to pull.
    pub image: &'a str,
    /// The platform to pull, such as `linux/arm64`, or `None` for the device's platform.
    /// containerd ignores it, because manifests that set one are rejected there.
    pub platform: Option<&'a str>,
    /// The credentials and TLS settings for the image's registry, or `None` for anonymous access.
    pub auth: Option<&'a RegistryAuth>,
}

/// The credentials and TLS settings for pulling from a registry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RegistryAuth {
    /// The username and password for the registry.
    pub credentials: Option<(String, Secret)>,
    /// Whether to skip certificate verification and allow plain HTTP. Podman accepts this per pull;
    /// Docker and containerd take it from their own configuration.
    pub insecure: bool,
}

impl<'a> From<&'a str> for PullRequest<'a> {
    fn from(image: &'a str) -> Self {
        Self { image, platform: None, auth: None }
    }
}

impl<'a> From<&'a Image> for PullRequest<'a> {
    fn from(image: &'a Image) -> Self {
        Self { image: &image.name, platform: image.platform.as_deref(), auth: None }
    }
}

/// A stream of log output.
type LogReader = Box<dyn Read + Send>;

/// Selects which lines of a container's log to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogOptions {
    /// Whether to keep streaming new output as the container writes it.
    pub follow: bool,
    /// The number of lines to read from the end of the log, or `None` for all lines.
    pub tail: Option<u64>,
}

/// The parameters for opening a container's log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogRequest<'a> {
    options: LogOptions,
    /// Whether each log frame starts with its timestamp and a space, as in Docker's format.
    with_timestamps: bool,
    /// A handle with which another thread can interrupt a blocked log read.
    cancel: &'a Cancel,
}

/// An open stream of container events from an engine.
pub trait EventStream: Send {
    /// Blocks until the next container event, skipping events that cannot be parsed.
    ///
    /// Fails when the stream ends, because the engine disconnected or [`Engine::shutdown`] was
    /// called.
    fn next(&mut self) -> EngineResult<ContainerEvent>;
}

/// Evaluates the same expression for whichever client an `Engine` holds: Docker or containerd.
macro_rules! dispatch {
    ($engine:expr, $client:ident => $call:expr) => {
        match $engine {
            Engine::Docker($client) => $call,
            Engine::Containerd($client) => $call,
        }
    };
}
use dispatch;

impl Engine {
    /// Creates a client for the engine on `socket`, without connecting. On containerd, container
    /// logs and named volumes are stored in `data_dir`.
    ///
    /// Fails with a message for the user if the socket path is invalid.
    pub fn new(
        kind: EngineKind,
        socket: &Path,
        data_dir: &Path,
        timeouts: Timeouts,
    ) -> Result<Self, String> {
        if !socket.is_absolute() || !unix_socket::path_fits(socket) {
            let rule = format!("must be an absolute path of at most {SOCKET_PATH_BYTES} bytes");
            return Err(format!("invalid engine socket {}: {rule}", socket.display()));
        }
        Ok(match kind {
            EngineKind::Docker => Self::Docker(Docker::new(Flavor::Docker, socket, timeouts)),
            EngineKind::Podman => Self::Docker(Docker::podman(socket, data_dir, timeouts)),
            EngineKind::Containerd => Self::Containerd(Containerd::new(socket, data_dir, timeouts)),
        })
    }

    /// Returns whether the engine is Docker, Podman or containerd.
    pub fn kind(&self) -> EngineKind {
        match self {
            Self::Docker(docker) => docker.kind(),
            Self::Containerd(_) => EngineKind::Containerd,
        }
    }

    /// Checks that the engine is reachable, negotiates an API version, and returns the engine's
    /// version and capabilities.
    ///
    /// If the engine is not reachable, fails with `Unreachable` and a message that says how to fix
    /// it.
    pub fn ping(&self) -> EngineResult<EngineInfo> {
        dispatch!(self, client => client.ping())
    }

    /// Returns when the Docker daemon that responds now was started. Returns `None` if its process
    /// is not visible to the agent, and for the other engines, whose restart stops no container.
    pub fn started_at(&self) -> Option<BootInstant> {
        match self {
            Self::Docker(docker) => docker.started_at(),
            Self::Containerd(_) => None,
        }
    }

    /// Returns an ID for this engine installation and its data directory, or `None` if the engine
    /// does not report one. Also clears the cache of known networks, because the engine may have
    /// been replaced.
    pub fn identity(&self) -> EngineResult<Option<EngineId>> {
        dispatch!(self, client => client.identity())
    }

    /// Returns how the IDs in containers map to the host's. Calls the engine only if
    /// [`Engine::identity`] has not found out, and assumes the host's IDs if that fails too.
    pub(crate) fn id_mapping(&self) -> IdMapping {
        match self {
            Self::Docker(docker) => docker.id_mapping(),
            Self::Containerd(_) => IdMapping::Identity,
        }
    }

    /// Returns true if `id`, the result of the last [`Engine::identity`] call, is known to come
    /// from the engine's data directory. Makes no engine call.
    pub fn is_id_in_data_root(&self, id: &EngineId) -> bool {
        match self {
            Self::Docker(docker) => docker.is_id_in_data_root(id),
            Self::Containerd(_) => true,
        }
    }

    /// Returns true if each of these volumes, networks and images exists.
    pub fn has_all(&self, objects: &[EngineObject]) -> EngineResult<bool> {
        for object in objects {
            let exists = match (object, self) {
                (EngineObject::Volume(names), _) => {
                    let mut found = names.iter().filter_map(|it| self.find_volume(it).transpose());
                    found.next().transpose()?.is_some()
                }
                (EngineObject::Image(id), _) => self.has_image(id)?,
                (EngineObject::Network(name), Self::Docker(docker)) => docker.has_network(name)?,
                (EngineObject::Network(_), Self::Containerd(_)) => false,
            };
            if !exists {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Lists all containers that have bargee's labels, including those of other agents. Never
    /// returns a partial list.
    pub fn list(&self) -> EngineResult<Vec<ContainerSummary>> {
        dispatch!(self, client => client.list())
    }

    /// Inspects a container by ID or name. Returns `None` if the engine reports that the container
    /// does not exist.
    pub fn inspect(&self, name_or_id: &str) -> EngineResult<Option<ContainerDetails>> {
        dispatch!(self, client => client.inspect(name_or_id))
    }

    /// Returns the environment variables that a container was created with, even if it has exited.
    ///
    /// # Errors
    /// `ContainerNotFound`, or `InvalidResponse` if the engine does not report the environment.
    pub fn environment(&self, id: &ContainerId) -> EngineResult<Environment> {
        dispatch!(self, client => client.environment(id))
    }

    /// Makes those checks of [`Self::create`] that change nothing, for an update that has to stop
    /// the old container before it can create the new one.
    pub fn check_creatable(&self, spec: &Spec) -> EngineResult<()> {
        dispatch!(self, client => client.check_creatable(spec))
    }

    /// Creates a container, after creating its network if that is missing. Each `VOLUME` path of
    /// the image at which the manifest mounts nothing gets the workload's anonymous volume.
    ///
    /// # Errors
    /// `ImageNotFound`, `NameConflict`, `InvalidSpec`, `Transient` or `RestartRequired`.
    pub fn create(&self, new: &NewContainer) -> EngineResult<ContainerId> {
        match self {
            Self::Docker(docker) => docker.create(&docker.resolve_image(new)?),
            Self::Containerd(containerd) => {
                containerd.create(&containerd.resolve_compose_volumes(new)?)
            }
        }
    }

    /// Returns `error`, the result of a failed check of host `ports`, as `RestartRequired` if the
    /// engine itself holds one of them for a container that does not run.
    pub fn explain_port_conflict(&self, ports: &[Port], error: EngineError) -> EngineError {
        match self {
            Self::Docker(docker) => docker.detect_stale_proxy(ports, error),
            Self::Containerd(_) => error,
        }
    }

    /// Returns the host ports of the running containers that bargee does not manage, each with the
    /// container's name. Returns none on containerd, whose container list has no ports.
    pub fn unmanaged_ports(&self) -> EngineResult<Vec<(Port, String)>> {
        match self {
            Self::Docker(docker) => docker.unmanaged_ports(),
            Self::Containerd(_) => Ok(Vec::new()),
        }
    }

    /// Lists the running and paused containers that bargee does not manage. On containerd, those of
    /// all namespaces. Never returns a partial list.
    pub fn unmanaged_containers(&self) -> EngineResult<Vec<UnmanagedContainer>> {
        dispatch!(self, client => client.unmanaged_containers())
    }

    /// Prepares the start of a container whose manifest has [customized] networks: creates those
    /// that are missing, recreates those whose options have changed, and connects the container.
    ///
    /// # Errors
    /// `ContainerNotFound`, `InvalidSpec`, or `Transient`, for example if an external network is
    /// missing or a network with other options is in use.
    ///
    /// [customized]: crate::domain::spec::Network::is_customized
    pub fn attach_networks(&self, id: &ContainerId) -> EngineResult<NetworkLease> {
        match self {
            Self::Docker(docker) => docker.attach_networks(id),
            Self::Containerd(_) => Ok(NetworkLease::default()),
        }
    }

    /// Starts a container. Succeeds if it is already running. If the container's network is managed
    /// by bargee and has been removed, the network is recreated.
    ///
    /// # Errors
    /// `ContainerNotFound`, `NetworkNotFound`, `InvalidSpec`, `Transient`, `Conflict` or
    /// `RestartRequired`.
    pub fn start(&self, id: &ContainerId) -> EngineResult<()> {
        dispatch!(self, client => client.start(id)).map_err(|mut error| {
            if error.kind == InvalidSpec {
                error.exit_code = exec::start_failure_exit_code(&error.message);
            }
            error.is_host_fault = start_errors::is_host_fault(&error.message);
            error.message.push_str(start_errors::advice(&error.message));
            error
        })
    }

    /// Directs existing UDP flows to the published ports of a container that has just started.
    /// Docker and CNI do this themselves, but Podman leaves stale conntrack entries behind. A
    /// failure is only logged, because the container runs and new flows reach it.
    pub fn redirect_udp_flows(&self, started: &ContainerDetails) {
        let udp = started.ports.iter().filter(|port| port.protocol == Protocol::Udp);
        let ports: Vec<u16> = udp.map(|port| port.host_port).collect();
        if self.kind() != EngineKind::Podman || ports.is_empty() {
            return;
        }
        // Rootless Podman forwards ports without NAT, so a lack of privileges is no problem there.
        if let Err(error) = conntrack::delete_udp_flows(&ports)
            && error.kind() != std::io::ErrorKind::PermissionDenied
        {
            log::warn!("failed to delete the conntrack entries of UDP ports {ports:?}: {error}");
        }
    }

    /// Changes the resource limits of a running container, with immediate effect.
    ///
    /// # Errors
    /// `ContainerNotFound`, `InvalidSpec`, `Conflict` if the container is not running, or
    /// `Transient`, for example if it uses more memory than the new limit.
    pub fn update_resources(&self, id: &ContainerId, limits: &ResourceUpdate) -> EngineResult<()> {
        dispatch!(self, client => client.update_resources(id, limits))
    }

    /// Drops the containers that are known to have no restart policy from `containers`, without
    /// inspecting each one. Drops all of them if Docker does not report its data directory.
    pub fn keep_if_restart_policy_possible(&self, containers: &mut Vec<&ContainerSummary>) {
        match self {
            Self::Docker(client) => client.keep_if_restart_policy_possible(containers),
            Self::Containerd(_) => containers.clear(),
        }
    }

    /// Sets the engine's restart policy for a container to `no`, and changes nothing else. The CRI
    /// has no restart policies.
    pub fn reset_restart_policy(&self, id: &ContainerId) -> EngineResult<()> {
        match self {
            Self::Docker(client) => client.reset_restart_policy(id),
            Self::Containerd(_) => Ok(()),
        }
    }

    /// Sets the resource limits for a container's next start. The start must follow directly, or
    /// the engine may forget the limits. Does nothing on containerd, where every start creates a
    /// new container with the current limits.
    ///
    /// Fails like [`Engine::update_resources`] and [`Engine::start`].
    pub fn update_resources_for_next_start(
        &self,
        id: &ContainerId,
        limits: &ResourceUpdate,
    ) -> EngineResult<()> {
        match self {
            Self::Docker(docker) => docker.update_resources_for_next_start(id, limits),
            Self::Containerd(_) => Ok(()),
        }
    }

    /// Sends a signal, named like `SIGTERM`, to a container's main process.
    ///
    /// # Errors
    /// `ContainerNotFound`, or `Conflict` if the container is not running.
    pub fn signal(&self, id: &ContainerId, signal: &str) -> EngineResult<()> {
        dispatch!(self, client => client.signal(id, signal))
    }

    /// Force-removes a container, but none of its volumes. Succeeds if the container does not
    /// exist. A create that timed out but is still running in the engine can make the container
    /// appear after this call.
    ///
    /// # Errors
    /// `Conflict` if the container is already being removed, or `Transient`.
    pub fn remove(&self, name_or_id: &str) -> EngineResult<()> {
        dispatch!(self, client => client.remove(name_or_id))
    }

    /// Like [`Engine::remove`], but on containerd keeps the container's log if `keep_log` returns
    /// true for its workload. Every restart replaces the container there, so
    /// `bargee logs --previous` needs the kept log. It is deleted when the workload's next
    /// container is removed.
    pub fn remove_keeping_log(
        &self,
        name_or_id: &str,
        keep_log: &dyn Fn(&Uid) -> bool,
    ) -> EngineResult<()> {
        match self {
            Self::Docker(docker) => docker.remove(name_or_id),
            Self::Containerd(containerd) => containerd.remove_keeping_log(name_or_id, keep_log),
        }
    }

    /// Returns the ID of the workload's removed container, if [`Engine::remove_keeping_log`] kept
    /// that container's log.
    pub fn container_with_kept_log(&self, workload: &Uid) -> Option<ContainerId> {
        match self {
            Self::Docker(_) => None,
            Self::Containerd(containerd) => containerd.container_with_kept_log(workload),
        }
    }

    /// Removes the networks that this agent (identified by its `store` ID) created for
    /// `spec.networks`, unless a running or stopped container still uses them.
    pub fn prune_networks(&self, store: &StoreId) -> EngineResult<()> {
        match self {
            Self::Docker(docker) => docker.prune_networks(store.as_str()),
            Self::Containerd(_) => Ok(()),
        }
    }

    /// Removes a network. Also succeeds if the network does not exist, or is in use and therefore
    /// kept.
    pub fn remove_network(&self, name: &str) -> EngineResult<()> {
        match self {
            Self::Docker(docker) => docker.remove_network(name),
            // On containerd, a network exists only in the hosts files of its containers.
            Self::Containerd(_) => Ok(()),
        }
    }

    /// Pulls an image, calling `on_progress` whenever the pull advances. Returns true if anything
    /// was downloaded, and false if the image was already up to date. The pull has its own
    /// connection, and `cancel` aborts the pull by closing it.
    ///
    /// A progress report can have zero bytes. containerd does not say which image it is unpacking,
    /// so until this pull downloads something, the unpacking of any image is reported as progress.
    /// A report that repeats a complete one means that the engine is only unpacking.
    ///
    /// # Errors
    /// `InvalidSpec` for a malformed reference, `Pull` if the engine's message identifies the
    /// cause, and otherwise `Transient`. `Timeout` if there is no progress for ten minutes. A
    /// canceled pull fails with a connection error.
    pub fn pull<'a>(
        &self,
        image: impl Into<PullRequest<'a>>,
        cancel: &Cancel,
        on_progress: &mut dyn FnMut(PullProgress),
    ) -> EngineResult<bool> {
        dispatch!(self, client => client.pull(image.into(), cancel, on_progress))
            .map_err(pull_errors::classify)
    }

    /// Returns the configuration file that makes the engine trust the registry `host`. Returns
    /// `None` if the engine takes the setting with each pull, or only its administrator may change
    /// it.
    ///
    /// Fails with a `Pull` error if the engine is not configured to read such files.
    pub(crate) fn trust_file(
        &self,
        host: &str,
        trust: Trust<'_>,
    ) -> EngineResult<Option<TrustFile>> {
        match self {
            Self::Docker(docker) => {
                let roots = trust::certificate_dirs(docker.kind(), docker.socket());
                Ok(trust::certificate_file(&roots, host, trust))
            }
            Self::Containerd(containerd) => containerd.trust_file(host, trust).map(Some),
        }
    }

    /// Returns true if the image is present on the device. `image` is a reference or an image ID.
    pub fn has_image(&self, image: &str) -> EngineResult<bool> {
        Ok(self.image_id(image)?.is_some())
    }

    /// Returns the engine's ID of an image, or `None` if the image is not present on the device.
    /// `image` is a reference or an ID prefix.
    pub fn image_id(&self, image: &str) -> EngineResult<Option<String>> {
        dispatch!(self, client => client.image_id(image))
    }

    /// Returns the references by digest under which the image with this ID was pulled. Returns none
    /// if the image is not present on the device.
    pub fn repo_digests(&self, id: &str) -> EngineResult<Vec<String>> {
        dispatch!(self, client => client.repo_digests(id))
    }

    /// Lists all images on the device, including those that bargee did not pull. Never returns a
    /// partial list.
    pub fn images(&self) -> EngineResult<Vec<StoredImage>> {
        dispatch!(self, client => client.images())
    }

    /// Removes an image and all its tags. Succeeds if the image does not exist. The caller must
    /// check that the image is unused, because not every engine does.
    ///
    /// # Errors
    /// `Conflict` if the engine reports that the image is in use, or `Transient`.
    pub fn remove_image(&self, image: &StoredImage) -> EngineResult<()> {
        dispatch!(self, client => client.remove_image(image))
    }

    /// Removes the image with this reference. Succeeds if the image does not exist. An image that
    /// has other tags stays.
    ///
    /// # Errors
    /// `Conflict` if a container uses the image, or `Transient`.
    pub(crate) fn remove_unused_image(&self, image: &str) -> EngineResult<()> {
        dispatch!(self, client => client.remove_unused_image(image))
    }

    /// Points the tag `image` at the image with this ID. Only containerd can give an image a name
    /// with a digest; the other engines ignore such a name.
    pub fn restore_tag(&self, id: &str, image: &str) -> EngineResult<()> {
        match self {
            Self::Docker(docker) => docker.tag_image(id, image),
            Self::Containerd(containerd) => containerd.restore_tag(id, image),
        }
    }

    /// Removes the layers that interrupted pulls left behind. No pull may be running. Returns false
    /// on Docker and Podman, which remove a layer only together with an image.
    pub(crate) fn remove_orphaned_layers(&self) -> EngineResult<bool> {
        match self {
            Self::Docker(_) => Ok(false),
            Self::Containerd(containerd) => containerd.delete_pull_leases().map(|()| true),
        }
    }

    /// Loads the images from a `docker save` archive. The archive is streamed to the engine, and
    /// reading stops if the engine rejects it. Returns the image names, or IDs for untagged images,
    /// as far as the engine reports them.
    ///
    /// # Errors
    /// `InvalidSpec` if the data is truncated or not an archive, or `Transient`.
    pub fn load_images(&self, archive: &mut dyn Read) -> EngineResult<Vec<String>> {
        dispatch!(self, client => client.load_images(archive))
    }

    /// Lists bargee's volumes, including those of other agents. Never returns a partial list.
    pub fn volumes(&self) -> EngineResult<Vec<StoredVolume>> {
        dispatch!(self, client => client.volumes())
    }

    /// Looks up a named volume by its name on the engine, whether or not bargee created it. Returns
    /// `None` if the volume does not exist.
    pub fn find_volume(&self, name: &str) -> EngineResult<Option<StoredVolume>> {
        dispatch!(self, client => client.find_volume(name))
    }

    /// Returns the host directory that holds the data of a named or anonymous volume even while no
    /// container uses it. Returns `None` if the volume does not exist.
    ///
    /// # Errors
    /// `InvalidSpec` if a volume driver mounts the data only while a container runs.
    pub(crate) fn volume_directory(&self, name: &str) -> EngineResult<Option<PathBuf>> {
        dispatch!(self, client => client.volume_directory(name))
    }

    /// Returns true if a named volume exists with driver settings that can mount a host path.
    pub(crate) fn volume_may_reach_host(&self, name: &str) -> EngineResult<bool> {
        match self {
            Self::Docker(client) => client.volume_may_reach_host(name),
            Self::Containerd(_) => Ok(false),
        }
    }

    /// Removes a volume and its contents. Succeeds if the volume does not exist. The caller
    /// must check that the volume is unused.
    ///
    /// Fails like [`Engine::remove_image`].
    pub fn remove_volume(&self, name: &str) -> EngineResult<()> {
        dispatch!(self, client => client.remove_volume(name))
    }

    /// Lists every container, including those that are not bargee's, with the image and volumes
    /// that it uses. Also lists images that the engine itself needs. Never returns a partial list.
    pub fn resource_users(&self) -> EngineResult<Vec<ResourceUser>> {
        dispatch!(self, client => client.resource_users())
    }

    /// Returns the directory that holds the engine's images, as of the last [`Engine::identity`]
    /// call. Makes no engine call.
    pub fn image_directory(&self) -> Option<PathBuf> {
        let root = match self {
            Self::Docker(client) => client.image_directory.lock().clone(),
            Self::Containerd(client) => client.data_root.lock().clone(),
        };
        root.is_absolute().then_some(root)
    }

    /// Flushes pulled images to disk and blocks until that is done. Engines report a pull as
    /// complete before its data is durable. Syncs all file systems if it is unknown which one holds
    /// the images.
    ///
    /// Disk errors are reported as `Transient`.
    pub fn sync_images(&self) -> EngineResult<()> {
        // The engine may see different mounts, for example if it runs in a container, so the image
        // directory that it reports can be a different directory for the agent.
        let is_visible = |root: &String| root.starts_with('/') && File::open(root).is_ok();
        let Some(root) = dispatch!(self, client => client.image_root()).filter(is_visible) else {
            sync::sync_all();
            return Ok(());
        };
        sync::sync_file_system(Path::new(&root)).map_err(|error| {
            let message = format!("failed to flush the file system to disk: {error}");
            EngineError::new(Transient, "sync", root, message)
        })
    }

    /// Opens the engine's event stream on a dedicated connection, and closes any previously opened
    /// event stream.
    pub fn events(&self) -> EngineResult<Box<dyn EventStream>> {
        dispatch!(self, client => client.events())
    }

    /// Opens a container's log as raw bytes, with stdout and stderr interleaved in order. A
    /// followed log blocks until there is more output, and ends when the container exits.
    ///
    /// # Errors
    /// `ContainerNotFound`, or `Transient`, for example if the log driver stores nothing.
    pub fn logs(&self, id: &ContainerId, options: LogOptions) -> EngineResult<LogReader> {
        let frames = self.framed_logs(id, options, &Cancel::default())?;
        Ok(Box::new(stdcopy::MergedOutput::new(frames)))
    }

    /// Like [`Engine::logs`], but keeps stdout and stderr apart by encoding them as [`stdcopy`]
    /// frames. `cancel` interrupts a blocked read.
    pub fn framed_logs(
        &self,
        id: &ContainerId,
        options: LogOptions,
        cancel: &Cancel,
    ) -> EngineResult<LogReader> {
        self.open_log(id, LogRequest { options, with_timestamps: false, cancel })
    }

    /// Like [`Engine::logs`], but returns an iterator over lines with their timestamps. `cancel`
    /// interrupts a blocked read.
    pub fn log_entries(
        &self,
        id: &ContainerId,
        options: LogOptions,
        cancel: &Cancel,
    ) -> EngineResult<LogEntries> {
        let log = self.open_log(id, LogRequest { options, with_timestamps: true, cancel })?;
        Ok(LogEntries::new(log, options.follow && self.kind() == EngineKind::Docker))
    }

    fn open_log(&self, id: &ContainerId, request: LogRequest) -> EngineResult<LogReader> {
        dispatch!(self, client => client.open_log(id, request))
    }

    /// Runs a command in a running container, with the same user, environment and privileges as the
    /// container's main process. A command that does not exist exits with code 127 and prints the
    /// reason.
    ///
    /// # Errors
    /// `ContainerNotFound`, `Conflict` if the container is not running, `InvalidSpec` or
    /// `Transient`.
    pub fn exec(&self, id: &ContainerId, command: &[String]) -> EngineResult<Box<dyn Exec>> {
        self.exec_with(id, &ExecCommand::new(command), Attach::default())
    }

    /// Like [`Engine::exec`], but can change the user, environment and working directory, and can
    /// attach stdin, a terminal, or both. See [`Exec::take_input`].
    pub fn exec_with(
        &self,
        id: &ContainerId,
        command: &ExecCommand,
        attach: Attach,
    ) -> EngineResult<Box<dyn Exec>> {
        dispatch!(self, client => client.exec(id, command, attach))
    }

    /// Connects to a container that has been created with [`NewContainer::attach`] and has not been
    /// started yet, so that none of its output is missed.
    ///
    /// # Errors
    /// `ContainerNotFound`, `Conflict` or `Transient`. Always `InvalidSpec` on containerd.
    pub fn attach(&self, id: &ContainerId, attach: Attach) -> EngineResult<Attachment> {
        match self {
            Self::Docker(docker) => docker.attach(id, attach),
            Self::Containerd(_) => {
                let message = "containerd cannot attach to a container before it starts";
                Err(EngineError::new(InvalidSpec, "attach to", id.as_str(), message))
            }
        }
    }

    /// Closes the open event stream, which unblocks its reader. The engine client remains usable.
    pub fn close_events(&self) {
        dispatch!(self, client => client.close_events())
    }

    /// Closes all connections and streams to the engine, which unblocks every thread that waits on
    /// one. Called when the agent stops; the client cannot be used afterward.
    pub fn shutdown(&self) {
        dispatch!(self, client => client.shutdown())
    }
}
