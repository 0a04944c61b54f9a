//! The containerd engine client. It uses containerd's CRI v1 implementation, and containerd's
//! native services for what the CRI lacks. Requires containerd 1.6 or later.
//!
//! Each container has its own pod sandbox, which holds the network namespace and IP address. Both
//! carry bargee's labels. bargee uses the container's ID, or the sandbox's ID if the sandbox has no
//! container.

mod annotations;
mod anonymous_volumes;
mod capabilities;
mod client;
mod cni_cache;
mod config;
mod convert;
mod create;
mod create_gate;
mod events;
mod exec;
mod grpc;
mod hosts_file;
mod init;
mod inventory;
mod layers;
mod load;
mod log_rotation;
mod log_watcher;
mod logs;
mod networks;
mod ports;
mod pull;
mod pull_progress;
mod queries;
mod remove;
mod resources;
mod runtime_spec;
mod security;
mod state_dirs;
mod user;
mod volume_owner;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use parking_lot::Mutex;

use self::annotations::Annotations;
use self::client::{Client, Rpc};
use self::create_gate::CreateGate;
use self::log_watcher::LogWatcher;
use self::networks::Networks;
use self::ports::PortReservations;
use self::state_dirs::StateDirs;
use super::cancel_set::EventSlot;
use super::exec::Exec;
use super::timeouts::Timeouts;
use super::trust::{self, Trust, TrustFile};
use crate::domain::ids::{ContainerId, EngineId, Uid};
use crate::domain::runtime::anonymous_volume::VolumeOrigin;
use crate::domain::runtime::container::label;
use crate::domain::runtime::{
    Attach, Capabilities, ContainerDetails, ContainerSummary, EngineInfo, EngineResult,
    ExecCommand, StoredVolume,
};

/// A client for containerd. Its methods are documented on [`Engine`](super::Engine).
#[derive(Debug)]
pub struct Containerd {
    client: Arc<Client>,
    dirs: StateDirs,
    log_watcher: LogWatcher,
    create_gate: CreateGate,
    port_reservations: PortReservations,
    networks: Networks,
    owners: Arc<OwnerCache>,
    /// Completed once the `VOLUME` directories of containers that an older agent created have been
    /// moved to their workloads' volumes.
    volume_adoption: Once,
    events: Mutex<EventSlot>,
    /// Held while an image is loaded, because all loads use the same containerd lease.
    load_lock: Mutex<()>,
    /// The data directory that the engine last reported, or an empty path.
    pub(super) data_root: Mutex<PathBuf>,
}

/// A cache from container ID to the UID of the owning workload, with `None` for containers that are
/// not bargee's. It is needed because containerd's events contain only the container ID.
#[derive(Debug, Default)]
struct OwnerCache(Mutex<BTreeMap<String, Option<Uid>>>);

/// Returns the data directory of the containerd on `socket`. Works without the CRI, which Docker's
/// packages disable.
pub(super) fn data_directory(socket: PathBuf, timeouts: Timeouts) -> Option<PathBuf> {
    let method = "/containerd.services.introspection.v1.Introspection/Plugins";
    let rpc = Rpc::read("list containerd plugins", "", method);
    let wire::containerd::PluginsResponse { plugins } =
        Client::new(socket, timeouts).request(&rpc, &()).ok()?;
    let content = plugins.iter().find(|plugin| plugin.kind == "io.containerd.content.v1")?;
    Path::new(content.exports.get("root")?).parent().map(Path::to_owned)
}

impl Containerd {
    /// Creates a client for the containerd on `socket`, without connecting. Container logs and
    /// named volumes are stored in `data_dir`.
    pub(super) fn new(socket: &Path, data_dir: &Path, timeouts: Timeouts) -> Self {
        let client = Arc::new(Client::new(socket.to_owned(), timeouts));
        Self {
            client: Arc::clone(&client),
            log_watcher: LogWatcher::new(move |id| logs::reopen(&client, id)),
            dirs: StateDirs::new(data_dir),
            create_gate: CreateGate::default(),
            port_reservations: PortReservations::default(),
            networks: Networks::default(),
            owners: Arc::default(),
            volume_adoption: Once::new(),
            events: Mutex::default(),
            load_lock: Mutex::default(),
            data_root: Mutex::default(),
        }
    }

    pub(super) fn ping(&self) -> EngineResult<EngineInfo> {
        let version = self.client.version()?;
        Ok(EngineInfo {
            name: "containerd".into(),
            version: version.runtime_version,
            api_version: version.runtime_api_version,
            started_at: None,
            capabilities: Capabilities {
                live_restore: true,
                recreate_on_restart: true,
                agent_runs_probes: true,
                binds_host_at_create: true,
                pulls_without_sizes: false,
            },
        })
    }

    pub(super) fn identity(&self) -> EngineResult<Option<EngineId>> {
        let uuid = self.client.uuid()?;
        if let Some(root) = self.image_root() {
            *self.data_root.lock() = root.into();
        }
        Ok(uuid.filter(|uuid| !uuid.is_empty()).map(EngineId::new))
    }

    pub(super) fn list(&self) -> EngineResult<Vec<ContainerSummary>> {
        // List sandboxes before containers, so that a sandbox whose container is created between
        // the two calls is not mistaken for an empty sandbox.
        let sandboxes = self.client.list_sandboxes(None)?;
        let containers = self.client.list_containers(None)?;
        for container in &containers {
            let name = container.metadata.as_ref().map(|metadata| metadata.name.as_str());
            let dir = name.and_then(|name| self.dirs.log_dir(name));
            self.limit_log(&container.id, dir, &Annotations::decode(&container.annotations));
        }
        let kept_logs = self.dirs.kept_logs();
        let owners = containers.iter().filter_map(|container| container.labels.get(label::UID));
        let owners: BTreeSet<&str> = owners.map(String::as_str).collect();
        let mut in_use = convert::names(&sandboxes, &containers);
        let owned = kept_logs.iter().filter(|log| owners.contains(log.workload.as_str()));
        in_use.extend(owned.map(|log| log.name.as_str()));
        self.dirs.remove_orphaned_logs(&in_use);
        let listed = convert::list(sandboxes, containers);
        self.owners.replace_all(&listed);
        self.volume_adoption.call_once_force(|_| self.adopt_listed_volumes(&listed));
        Ok(listed)
    }

    pub(super) fn inspect(&self, name_or_id: &str) -> EngineResult<Option<ContainerDetails>> {
        let details = self.client.inspect(name_or_id)?;
        if let Some(ContainerDetails { id, labels: Some(labels), .. }) = &details {
            self.owners.insert(id, &labels.uid);
        }
        Ok(details)
    }

    pub(super) fn trust_file(&self, host: &str, trust: Trust<'_>) -> EngineResult<TrustFile> {
        let config_path = self.client.settings()?.registry.map(|registry| registry.config_path);
        trust::containerd_file(config_path.as_deref(), host, trust)
    }

    pub(super) fn image_id(&self, image: &str) -> EngineResult<Option<String>> {
        Ok(self.client.image_status(image)?.map(|image| image.id))
    }

    pub(super) fn volumes(&self) -> EngineResult<Vec<StoredVolume>> {
        let mut volumes = self.dirs.volumes()?;
        if let Some(dirs) = self.anonymous_volume_dirs()? {
            volumes.extend(dirs.volumes()?);
        }
        Ok(volumes)
    }

    pub(super) fn find_volume(&self, name: &str) -> EngineResult<Option<StoredVolume>> {
        if VolumeOrigin::parse(name).is_none() {
            return self.dirs.find_volume(name);
        }
        self.anonymous_volume_dirs()?.map_or(Ok(None), |dirs| dirs.find_volume(name))
    }

    pub(super) fn volume_directory(&self, name: &str) -> EngineResult<Option<PathBuf>> {
        let volume = match VolumeOrigin::parse(name) {
            None => self.dirs.find_volume(name)?,
            Some(_) => self.anonymous_volume_dirs()?.map_or(Ok(None), |it| it.find_volume(name))?,
        };
        Ok(volume.map(|volume| volume.path.into()))
    }

    pub(super) fn remove_volume(&self, name: &str) -> EngineResult<()> {
        if VolumeOrigin::parse(name).is_none() {
            return self.dirs.remove_volume(name);
        }
        self.anonymous_volume_dirs()?.map_or(Ok(()), |dirs| dirs.remove_volume(name))
    }

    pub(super) fn exec(
        &self,
        id: &ContainerId,
        command: &ExecCommand,
        attach: Attach,
    ) -> EngineResult<Box<dyn Exec>> {
        Ok(Box::new(exec::start(&self.client, id, command, attach)?))
    }

    pub(super) fn close_events(&self) {
        self.events.lock().replace(EventSlot::Empty);
    }

    pub(super) fn shutdown(&self) {
        self.events.lock().replace(EventSlot::ShutDown);
        self.client.shutdown();
    }
}

impl OwnerCache {
    fn insert(&self, id: &ContainerId, uid: &Uid) {
        self.0.lock().insert(id.to_string(), Some(uid.clone()));
    }

    /// Replaces the cache of which workload owns each container with the owners from a full
    /// container list. Other entries are dropped: those containers are removed, not bargee's or
    /// newer than the list, and are looked up again when needed.
    fn replace_all(&self, listed: &[ContainerSummary]) {
        let ours =
            listed.iter().map(|summary| (summary.id.to_string(), Some(summary.labels.uid.clone())));
        *self.0.lock() = ours.collect();
    }
}
