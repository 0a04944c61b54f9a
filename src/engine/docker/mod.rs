//! The client for Docker 20.10 and later, and for Podman's Docker-compatible API, over a Unix
//! socket. Podman's differences are collected in the `podman` module.

mod anonymous_volumes;
mod attach;
mod attachments;
mod convert;
mod create;
mod events;
mod exec;
mod features;
mod health;
mod id_mapping;
mod image_store;
mod inventory;
mod json_file;
mod layers;
mod lines;
mod logs;
mod mounts;
mod networks;
mod podman;
mod published_ports;
mod pull;
mod resources;
mod restart_policy;
mod security;
mod stale_state;
#[cfg(test)]
mod tests;
mod transport;
mod unmanaged;
mod url;
mod version;
mod wire;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, thread};

use parking_lot::Mutex;
use podman::addresses::LastAddresses;
use podman::{conmon, damage};

pub use attachments::NetworkLease;
pub(super) use podman::Flavor;

use self::anonymous_volumes::LegacyVolumes;
use self::attachments::Leases;
use self::events::Events;
use self::lines::Lines;
use self::logs::{Log, TerminalLog};
use self::networks::Networks;
use self::transport::{ApiRequest, Reply, TimeoutClass, Transport};
use super::cancel_set::{CancelSet, EventSlot};
use super::exec::Exec;
use super::host::{paths, ports};
use super::timeouts::Timeouts;
use super::{EventStream, LogReader, LogRequest};
use crate::domain::ids::{ContainerId, EngineId, EngineKind};
use crate::domain::protocol::NewContainer;
use crate::domain::runtime::EngineErrorKind::{
    Conflict, ContainerNotFound, ImageNotFound, InvalidResponse, InvalidSpec, NameConflict,
    Timeout, Transient, Unreachable,
};
use crate::domain::runtime::container::label;
use crate::domain::runtime::{
    Attach, ContainerDetails, ContainerState, ContainerSummary, EngineError, EngineInfo,
    EngineResult, Environment, ExecCommand,
};
use crate::domain::time::BootInstant;
use crate::limits::ENGINE_STATE_LAG_POLL_INTERVAL_MS;
use crate::os::user_namespace::IdMapping;
use crate::os::{clock, process};

/// Longest time to wait for Podman to clean up after a container has exited.
const PODMAN_CLEANUP_MS: u64 = 5_000;

/// A client for Docker or Podman. Its methods are documented on [`Engine`](super::Engine).
#[derive(Debug)]
pub struct Docker {
    transport: Arc<Transport>,
    networks: Networks,
    leases: Leases,
    /// Empty on Docker, which gives a container the lowest free address.
    last_addresses: LastAddresses,
    /// The agent's data directory. Empty on Docker, which needs no files from the agent.
    agent_dir: PathBuf,
    legacy_volumes: LegacyVolumes,
    events: Mutex<EventSlot>,
    cancel_set: CancelSet,
    /// The data directory that the engine last reported, or an empty path.
    pub(super) data_root: Mutex<PathBuf>,
    /// The directory that held the engine's images at that time, or an empty path.
    pub(super) image_directory: Mutex<PathBuf>,
    /// `None` until the engine has reported it.
    id_mapping: Mutex<Option<IdMapping>>,
    /// The resource limits that the engine last reported as unsupported.
    unsupported_limits: Mutex<Vec<&'static features::Limit>>,
}

impl Docker {
    /// Creates a client for the Docker or Podman engine on `socket`, without connecting.
    pub(super) fn new(flavor: Flavor, socket: &Path, timeouts: Timeouts) -> Self {
        Self {
            transport: Arc::new(Transport::new(flavor, socket.to_owned(), timeouts)),
            networks: Networks::default(),
            leases: Leases::default(),
            last_addresses: LastAddresses::default(),
            agent_dir: PathBuf::new(),
            legacy_volumes: LegacyVolumes::default(),
            events: Mutex::default(),
            cancel_set: CancelSet::default(),
            data_root: Mutex::default(),
            image_directory: Mutex::default(),
            id_mapping: Mutex::default(),
            unsupported_limits: Mutex::default(),
        }
    }

    /// Creates a client for Podman that keeps the workloads' addresses in `data_dir`.
    pub(super) fn podman(socket: &Path, data_dir: &Path, timeouts: Timeouts) -> Self {
        let last_addresses = LastAddresses::load(data_dir.join("addresses.json"));
        Self {
            last_addresses,
            agent_dir: data_dir.to_owned(),
            ..Self::new(Flavor::Podman, socket, timeouts)
        }
    }

    pub(super) fn kind(&self) -> EngineKind {
        self.transport.flavor.kind()
    }

    pub(super) fn socket(&self) -> &Path {
        &self.transport.socket
    }

    fn is_podman(&self) -> bool {
        self.transport.flavor == Flavor::Podman
    }

    pub(super) fn ping(&self) -> EngineResult<EngineInfo> {
        self.transport.ping()
    }

    pub(super) fn started_at(&self) -> Option<BootInstant> {
        if self.is_podman() {
            return None;
        }
        process::started_at_ms(self.transport.server_pid()?).map(BootInstant)
    }

    pub(super) fn identity(&self) -> EngineResult<Option<EngineId>> {
        self.networks.clear_cache();
        self.legacy_volumes.clear();
        let request = ApiRequest::get("get engine identity", "", "/info");
        match self.transport.call(&request) {
            Ok(reply) if reply.status == 200 => {
                let info: Option<wire::Info> = reply.json(&request).ok();
                if let Some(info) = &info {
                    *self.data_root.lock() = PathBuf::from(&info.docker_root_dir);
                    let image_directory = self.find_image_directory(info);
                    *self.image_directory.lock() = image_directory;
                    self.update_id_mapping(info);
                    self.update_unsupported_limits(info);
                }
                Ok(info.and_then(|info| match self.transport.flavor {
                    Flavor::Docker => info.identity(),
                    Flavor::Podman => podman::identity(&info.docker_root_dir),
                }))
            }
            // `/info` may be blocked, for example by a socket proxy that allows only some
            // endpoints.
            Ok(_) => Ok(None),
            // If `/info` times out, report the engine's ID as unknown instead of failing, because
            // all other work of the agent waits for this call. Engines have been seen to hang only
            // in `/info`, where they query all plugins and drivers.
            Err(error) if error.kind == Timeout => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns true if the engine ID `id` comes from a file in the data directory. Docker
    /// before version 23 keeps its ID in `/etc/docker`.
    pub(super) fn is_id_in_data_root(&self, id: &EngineId) -> bool {
        let root = self.data_root.lock().clone();
        match self.transport.flavor {
            Flavor::Docker => fs::read_to_string(root.join("engine-id"))
                .is_ok_and(|stored| id.as_str().split(' ').next() == Some(stored.trim())),
            // Without a visible database, the ID is only the path.
            Flavor::Podman => Path::new(id.as_str()) != root,
        }
    }

    pub(super) fn list(&self) -> EngineResult<Vec<ContainerSummary>> {
        let request = ApiRequest::get("list containers", "", url::own_containers());
        match self.transport.call(&request)?.check(&request, &[200], &[]) {
            Ok(reply) => {
                self.adopt_legacy_volumes(&reply.body);
                if self.is_podman()
                    && let Ok(listed) = serde_json::from_slice::<Vec<_>>(&reply.body)
                {
                    self.last_addresses.on_listed(&listed);
                }
                Ok(convert::list(reply.json(&request)?))
            }
            Err(error) if self.is_damage(&error) => {
                damage::list(&self.transport).inspect(|listed| self.adopt_despite_damage(listed))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns true if a container list or inspect failed because Podman cannot read a container's
    /// files, typically after a power cut.
    fn is_damage(&self, error: &EngineError) -> bool {
        self.is_podman() && damage::is_damage(error)
    }

    pub(super) fn inspect(&self, name_or_id: &str) -> EngineResult<Option<ContainerDetails>> {
        // Wait for Podman to release an exited container's host ports and IP addresses, because
        // once the exit is reported the agent may start another container that needs them.
        let container = match self.inspect_after_cleanup(name_or_id, podman::has_network_to_release)
        {
            Err(error) if self.is_damage(&error) => {
                return damage::details(&self.transport, name_or_id, error).map(Some);
            }
            other => other?,
        };
        let Some(container) = container else { return Ok(None) };
        if self.is_podman() {
            self.last_addresses.on_inspected(&container);
        }
        let invalid_response =
            |message| EngineError::new(InvalidResponse, "inspect container", name_or_id, message);
        let details = convert::container_details(container).map_err(invalid_response)?;
        // Check that the container's exit was not caused by Docker shutting down. Podman needs no
        // check, because its containers keep running when it stops.
        if details.state == ContainerState::Exited && !self.is_podman() {
            self.transport.check_accepts_connections()?;
        }
        Ok(Some(details))
    }

    pub(super) fn environment(&self, id: &ContainerId) -> EngineResult<Environment> {
        let error = |kind, text| EngineError::new(kind, "inspect container", id.as_str(), text);
        let not_found = || error(ContainerNotFound, "no such container");
        let container = self.transport.inspect(id.as_str())?.ok_or_else(not_found)?;
        let mut config = container.config.unwrap_or_default();
        let missing = "the engine did not report the container's environment";
        let variables = config.env.ok_or_else(|| error(InvalidResponse, missing))?;
        Ok(Environment { variables, secret_names: config.labels.remove(label::SECRETS) })
    }

    /// Inspects a container repeatedly until Podman has cleaned up after its exit, if
    /// `is_worth_waiting` says so. The wait is short because it occupies a worker, and a Podman
    /// cleanup process that was killed never finishes.
    fn inspect_after_cleanup(
        &self,
        name_or_id: &str,
        is_worth_waiting: fn(&wire::Container) -> bool,
    ) -> EngineResult<Option<wire::Container>> {
        let deadline_ms = clock::boot_ms() + PODMAN_CLEANUP_MS;
        let mut pause_ms = ENGINE_STATE_LAG_POLL_INTERVAL_MS;
        loop {
            let container = self.transport.inspect(name_or_id)?;
            let is_pending = match &container {
                Some(container) if self.is_podman() && is_worth_waiting(container) => {
                    podman::awaits_cleanup(&self.transport, container)?
                }
                _ => false,
            };
            if !is_pending || clock::boot_ms() >= deadline_ms {
                return Ok(container);
            }
            thread::park_timeout(Duration::from_millis(pause_ms));
            pause_ms += ENGINE_STATE_LAG_POLL_INTERVAL_MS;
        }
    }

    pub(super) fn create(&self, new: &NewContainer) -> EngineResult<ContainerId> {
        let min_version = self.check_features(new)?;
        self.check_limits(&new.manifest.spec.resources, "create container", new.name.as_str())?;
        self.ensure_networks(new).map_err(|error| self.detect_stale_state(error))?;
        let is_podman = self.is_podman();
        if is_podman {
            paths::check(&new.manifest.spec)?;
        }
        self.create_driver_volumes(new)?;
        let name = new.name.as_str();
        let mut target = format!("/containers/create?name={}", url::escape(name));
        if let Some(platform) = &new.manifest.spec.platform {
            target.push_str(&format!("&platform={}", url::escape(platform)));
        }
        let health_check = new.manifest.spec.health_check.as_ref();
        let health_check =
            health_check.map(|check| if is_podman { &podman::HEALTH_CHECK } else { check });
        let mut body = create::request_body(new, health_check);
        if let Some(streams) = new.attach {
            attach::add_to_create_request(&mut body, streams);
        }
        let mut _profile_file = None;
        if is_podman {
            _profile_file = podman::security::set_options(&mut body, new, &self.agent_dir)?;
            podman::encode_subpaths(&mut body);
            let ports = ports::without_wildcards(&new.manifest.spec.ports);
            body["HostConfig"]["PortBindings"] = serde_json::json!(create::port_bindings(&ports));
            podman::encode_empty_entrypoint(&mut body);
            podman::resolve_device_paths(&mut body)?;
            body["NetworkingConfig"]["EndpointsConfig"] = create::endpoints(&new.networks);
            self.resolve_host_gateway(new, &mut body)?;
            podman::move_special_mounts_to_binds(&mut body)?;
        }
        let request = ApiRequest::post("create container", name, target).json(body);
        let request = ApiRequest { min_version, ..request };
        let mut reply = self.transport.call(&request)?;
        if is_podman && podman::is_network_not_found(&reply.body) {
            self.networks.clear_cache();
            self.ensure_networks(new)?;
            reply = self.transport.call(&request)?;
        }
        // On container create, status 404 always means a missing image. Docker only reports a
        // missing network at start.
        let errors =
            [(400, InvalidSpec), (403, InvalidSpec), (404, ImageNotFound), (409, NameConflict)];
        let created: wire::IdResponse = reply.check(&request, &[201], &errors)?.json(&request)?;
        Ok(ContainerId::new(created.id))
    }

    pub(super) fn start(&self, id: &ContainerId) -> EngineResult<()> {
        if self.is_podman() { self.start_with_last_addresses(id) } else { self.start_container(id) }
    }

    fn start_container(&self, id: &ContainerId) -> EngineResult<()> {
        let target = format!("{}/start", url::container(id.as_str()));
        let request = ApiRequest::post("start container", id.as_str(), target);
        let mut reply = self.call_restoring_network(&request)?;
        if reply.status == 404 {
            // On container start, status 404 means that either the container or its network is
            // missing. `docker network prune` removes networks whose containers are all stopped.
            let Some(container) = self.transport.inspect(id.as_str())? else {
                return Err(reply.to_error(ContainerNotFound, &request));
            };
            if attachments::listed_networks(&container).is_some() {
                let _lease = self.attach_networks(id)?;
                reply = self.transport.call(&request)?;
            } else if !is_builtin_network_mode(&container.host_config.network_mode) {
                self.networks.reconnect(&self.transport, &container)?;
                reply = self.transport.call(&request)?;
            }
        } else if reply.status == 400 && self.deduplicate_network(id).unwrap_or(false) {
            // The container failed to start because several networks had the same name. The
            // duplicates are removed now, so retry.
            reply = self.transport.call(&request)?;
        }
        // On container start, status 304 means that the container is already running.
        let errors = [(400, InvalidSpec), (403, InvalidSpec), (409, Conflict)];
        let started = reply.check(&request, &[204, 304], &errors);
        started.map(drop).map_err(|error| self.detect_stale_state(error))
    }

    /// Sends a request that needs the container's network. If Podman reports that the network is
    /// missing, this recreates the network and retries once.
    fn call_restoring_network(&self, request: &ApiRequest) -> EngineResult<Reply> {
        let reply = self.transport.call(request)?;
        if reply.status != 500 || !podman::is_network_not_found(&reply.body) {
            return Ok(reply);
        }
        let Some(container) = self.transport.inspect(request.object)? else {
            return Err(reply.to_error(ContainerNotFound, request));
        };
        if attachments::listed_networks(&container).is_some() {
            self.attach_networks(&ContainerId::new(container.id))?;
        } else {
            self.networks.restore_all(&self.transport, &container)?;
        }
        self.transport.call(request)
    }

    /// Removes other networks that have the same name as the container's network. Returns true if
    /// any was removed.
    fn deduplicate_network(&self, id: &ContainerId) -> EngineResult<bool> {
        let Some(container) = self.transport.inspect(id.as_str())? else { return Ok(false) };
        let mode = container.host_config.network_mode.as_str();
        Ok(!is_builtin_network_mode(mode) && networks::remove_duplicates(&self.transport, mode)?)
    }

    pub(super) fn signal(&self, id: &ContainerId, signal: &str) -> EngineResult<()> {
        let path = url::container(id.as_str());
        let target = format!("{path}/kill?signal={}", url::escape(signal));
        let request = ApiRequest::post("signal container", id.as_str(), target);
        // Use the short read timeout for the kill request, because the engine sends the signal and
        // responds immediately. The exception is SIGKILL, after which the engine waits for the
        // container to exit, first for 10 s and then indefinitely.
        let request = request.with_timeout_class(TimeoutClass::Read);
        let errors = [(400, InvalidSpec), (404, ContainerNotFound), (409, Conflict)];
        self.transport.call(&request)?.check(&request, &[200, 204], &errors).map(drop)
    }

    pub(super) fn remove(&self, name_or_id: &str) -> EngineResult<()> {
        // Without an alias, only the container connects a legacy volume to its workload.
        self.write_missing_aliases();
        // Never send `v=1` (remove anonymous volumes) with a container removal. Podman would delete
        // an anonymous volume even if the container mounts it by name.
        let target = format!("{}?force=1", url::container(name_or_id));
        self.transport.delete("remove container", name_or_id, target)
    }

    pub(super) fn has_network(&self, name: &str) -> EngineResult<bool> {
        networks::exists(&self.transport, name)
    }

    pub(super) fn remove_network(&self, name: &str) -> EngineResult<()> {
        self.networks.remove(&self.transport, name)
    }

    pub(super) fn events(&self) -> EngineResult<Box<dyn EventStream>> {
        let filter = match self.transport.flavor {
            Flavor::Docker => events::FILTER,
            Flavor::Podman => podman::EVENT_FILTER,
        };
        let target = format!("/events?filters={}", url::escape(filter));
        let request = ApiRequest::get("open the event stream", "", target)
            .with_timeout_class(TimeoutClass::Stream);
        let agent = self.transport.dedicated_agent();
        // Register the HTTP client before connecting, so that another thread can close an event
        // stream that is still being opened.
        if !self.events.lock().replace(EventSlot::Open(Arc::new(agent.clone()))) {
            return Err(request.error(Unreachable, "the agent is stopping"));
        }
        Ok(Box::new(Events(Lines::new(self.transport.stream(&agent, &request, &[])?))))
    }

    pub(super) fn open_log(
        &self,
        id: &ContainerId,
        request: LogRequest,
    ) -> EngineResult<LogReader> {
        let log_error =
            |kind, text: String| EngineError::new(kind, "read the log of", id.as_str(), text);
        let is_podman = self.is_podman();
        let not_found = || log_error(ContainerNotFound, "no such container".into());
        let container = self.transport.inspect(id.as_str())?.ok_or_else(not_found)?;
        if request.options.follow || is_podman && request.with_timestamps {
            let (transport, id) = (Arc::clone(&self.transport), id.clone());
            let exit_check = Box::new(move || has_exited(&transport, &id));
            if !is_podman {
                if let Some(log) =
                    json_file::follow(&container, request, &self.cancel_set, exit_check)
                {
                    return Ok(Box::new(log));
                }
            } else if let Some(log) =
                podman::open_log(&container.log_path, request, &self.cancel_set, exit_check)
            {
                let follow_error =
                    |error| log_error(Transient, format!("failed to follow the log: {error}"));
                return Ok(Box::new(log.map_err(follow_error)?));
            }
        }
        let mut log = Log::new(Arc::clone(&self.transport), id.clone(), request, &self.cancel_set);
        if !request.options.follow {
            log.open()?;
        }
        if container.config.is_some_and(|config| config.tty) {
            return Ok(Box::new(TerminalLog::new(log)));
        }
        Ok(Box::new(log))
    }

    pub(super) fn exec(
        &self,
        id: &ContainerId,
        command: &ExecCommand,
        attach: Attach,
    ) -> EngineResult<Box<dyn Exec>> {
        if self.is_podman()
            && attach == Attach::default()
            && !command.has_overrides()
            && let Some(container) = self.transport.inspect(id.as_str())?
            && let Some(exec) =
                conmon::start(id, container.state.pid, &command.args, self.transport.timeouts.read)?
        {
            return Ok(Box::new(exec));
        }
        Ok(Box::new(exec::start(&self.transport, id, command, attach)?))
    }

    pub(super) fn close_events(&self) {
        self.events.lock().replace(EventSlot::Empty);
    }

    pub(super) fn shutdown(&self) {
        self.events.lock().replace(EventSlot::ShutDown);
        self.cancel_set.shutdown();
        self.transport.shutdown();
    }
}

/// Parses `bytes` as each kind of Docker response, for fuzzing: container list, inspect, info, pull
/// progress, event and error.
#[cfg(feature = "testkit")]
pub(super) fn parse_as_every_response(bytes: &[u8]) {
    let _ = serde_json::from_slice(bytes).map(convert::list);
    let _ = serde_json::from_slice(bytes).map(convert::container_details);
    let _ = serde_json::from_slice(bytes).map(|info: wire::Info| info.identity());
    let _ = serde_json::from_slice(bytes).map(|line: wire::PullLine| line.failure());
    let _ =
        (events::parse_event(bytes), wire::error_message(podman::docker_status(500, bytes), bytes));
}

/// Returns true if the container has exited or no longer exists.
fn has_exited(transport: &Transport, id: &ContainerId) -> io::Result<bool> {
    let container = transport.inspect(id.as_str()).map_err(io::Error::other)?;
    let Some(container) = container else { return Ok(true) };
    let state = convert::container_details(container).map_err(io::Error::other)?.state;
    Ok(state != ContainerState::Created && !state.is_live())
}

/// Returns true if a Docker network mode is built in, and so does not name a user-defined network.
fn is_builtin_network_mode(mode: &str) -> bool {
    matches!(mode, "" | "default" | "bridge" | "host" | "none") || mode.starts_with("container:")
}
