//! The containerd engine client. It uses containerd's CRI v1 implementation, and containerd's
//! native services for what the CRI lacks. Requires containerd 1.6 or later.
//!
//! Each container has its own pod sandbox, which holds the network namespace and IP address. Both
//! carry bargee's labels. bargee uses the container's ID, or the sandbox's ID if the sandbox has no
//! container.

mod annotations;
mod client;
mod config;
mod convert;
mod create;
mod events;
mod exec;
mod grpc;
mod inventory;
mod load;
mod log_rotation;
mod logs;
mod ports;
mod pull;
mod pull_progress;
mod reference;
mod remove;
mod resources;
mod runtime_spec;
mod security;
mod state_dirs;
mod transport;
mod wire;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use self::client::Client;
use self::events::EventSlot;
use self::ports::PortReservations;
use self::state_dirs::StateDirs;
use self::transport::Transport;
use super::exec::Exec;
use super::timeouts::Timeouts;
use super::trust::{Trust, TrustFile};
use super::{EventStream, LogRequest, PullRequest, socket_url, trust};
use crate::domain::ids::{ContainerId, EngineId, Uid};
use crate::domain::protocol::operation::NewContainer;
use crate::domain::record::resources::ResourceUpdate;
use crate::domain::runtime::capabilities::{Capabilities, EngineInfo};
use crate::domain::runtime::container::{ContainerDetails, ContainerSummary};
use crate::domain::runtime::error::EngineError;
use crate::domain::runtime::inventory::{ResourceUser, StoredImage, StoredVolume};
use crate::domain::runtime::redact::Environment;
use crate::domain::runtime::streams::Attach;
use crate::domain::status::workload::PullProgress;
use crate::os::cancel::Cancel;

/// A client for containerd. Its methods are documented on [`Engine`](super::Engine).
#[derive(Debug)]
pub struct Containerd {
    client: Client,
    dirs: StateDirs,
    port_reservations: PortReservations,
    owners: Arc<OwnerCache>,
    events: Mutex<EventSlot>,
}

/// A cache from container ID to the UID of the owning workload, with `None` for containers that are
/// not bargee's. It is needed because containerd's events contain only the container ID.
#[derive(Debug, Default)]
struct OwnerCache(Mutex<BTreeMap<String, Option<Uid>>>);

impl Containerd {
    /// Creates a client for the containerd at `url`, without connecting. Container logs and named
    /// volumes are stored in `data_dir`.
    ///
    /// Fails with a message for the user unless `url` is `unix://` followed by an absolute path.
    pub fn new(url: &str, data_dir: &Path) -> Result<Self, String> {
        Self::with_timeouts(url, data_dir, Timeouts::default())
    }

    /// Like [`Containerd::new`], but with custom timeouts.
    pub fn with_timeouts(url: &str, data_dir: &Path, timeouts: Timeouts) -> Result<Self, String> {
        let transport = Arc::new(Transport::new(socket_url::path(url)?, timeouts));
        Ok(Self {
            client: Client::new(transport),
            dirs: StateDirs::new(data_dir),
            port_reservations: PortReservations::default(),
            owners: Arc::default(),
            events: Mutex::default(),
        })
    }

    pub(super) fn ping(&self) -> Result<EngineInfo, EngineError> {
        let version = self.client.version()?;
        Ok(EngineInfo {
            name: "containerd".into(),
            version: version.runtime_version,
            api_version: version.runtime_api_version,
            capabilities: Capabilities {
                live_restore: true,
                recreate_on_restart: true,
                agent_runs_probes: true,
            },
        })
    }

    pub(super) fn identity(&self) -> Result<Option<EngineId>, EngineError> {
        Ok(self.client.uuid()?.filter(|uuid| !uuid.is_empty()).map(EngineId::new))
    }

    pub(super) fn list(&self) -> Result<Vec<ContainerSummary>, EngineError> {
        // List sandboxes before containers, so that a sandbox whose container is created between
        // the two calls is not mistaken for an empty sandbox.
        let sandboxes = self.client.list_sandboxes(None)?;
        let containers = self.client.list_containers(None)?;
        log_rotation::rotate(&self.client, &self.dirs, &containers);
        self.dirs.remove_orphaned_logs(&convert::names(&sandboxes, &containers));
        let listed = convert::list(sandboxes, containers);
        self.owners.replace_all(&listed);
        Ok(listed)
    }

    pub(super) fn inspect(
        &self,
        name_or_id: &str,
    ) -> Result<Option<ContainerDetails>, EngineError> {
        let details = self.client.inspect(name_or_id)?;
        if let Some(ContainerDetails { id, labels: Some(tags), .. }) = &details {
            self.owners.insert(id, &tags.uid);
        }
        Ok(details)
    }

    pub(super) fn environment(&self, id: &ContainerId) -> Result<Environment, EngineError> {
        runtime_spec::environment(&self.client, id)
    }

    pub(super) fn create(&self, new: &NewContainer) -> Result<ContainerId, EngineError> {
        let id = create::create(&self.client, &self.dirs, new)?;
        if let Some(uid) = new.labels.get(crate::domain::runtime::container::label::UID) {
            self.owners.insert(&id, &Uid::new(uid.as_str()));
        }
        Ok(id)
    }

    pub(super) fn start(&self, id: &ContainerId) -> Result<(), EngineError> {
        create::start(&self.client, &self.port_reservations, id)
    }

    pub(super) fn update_resources(
        &self,
        id: &ContainerId,
        limits: &ResourceUpdate,
    ) -> Result<(), EngineError> {
        resources::update_resources(&self.client, id, limits)
    }

    pub(super) fn signal(&self, id: &ContainerId, signal: &str) -> Result<(), EngineError> {
        remove::signal(&self.client, id, signal)
    }

    pub(super) fn remove(&self, name_or_id: &str) -> Result<(), EngineError> {
        remove::remove(&self.client, &self.dirs, name_or_id)
    }

    /// Does nothing. On containerd bargee creates no networks, because pods use the device's CNI
    /// network.
    pub(super) fn remove_network(&self, _: &str) -> Result<(), EngineError> {
        Ok(())
    }

    pub(super) fn pull(
        &self,
        request: PullRequest<'_>,
        cancel: &Cancel,
        on_progress: &mut dyn FnMut(PullProgress),
    ) -> Result<bool, EngineError> {
        pull::pull(&self.client, request, cancel, on_progress)
    }

    pub(super) fn trust_file(
        &self,
        host: &str,
        trust: Trust<'_>,
    ) -> Result<TrustFile, EngineError> {
        let config_path = self.client.settings()?.registry.map(|registry| registry.config_path);
        trust::containerd_file(config_path.as_deref(), host, trust)
    }

    pub(super) fn has_image(&self, image: &str) -> Result<bool, EngineError> {
        self.client.image_status(image).map(|found| found.is_some())
    }

    pub(super) fn image_id(&self, image: &str) -> Result<Option<String>, EngineError> {
        self.client.image_status(image).map(|found| found.map(|image| image.id))
    }

    pub(super) fn images(&self) -> Result<Vec<StoredImage>, EngineError> {
        inventory::images(&self.client)
    }

    pub(super) fn remove_image(&self, id: &str) -> Result<(), EngineError> {
        inventory::remove_image(&self.client, id)
    }

    pub(super) fn load_images(&self, archive: &mut dyn Read) -> Result<Vec<String>, EngineError> {
        load::load_images(&self.client, &self.dirs, archive)
    }

    pub(super) fn volumes(&self) -> Result<Vec<StoredVolume>, EngineError> {
        self.dirs.volumes()
    }

    pub(super) fn remove_volume(&self, name: &str) -> Result<(), EngineError> {
        self.dirs.remove_volume(name)
    }

    pub(super) fn resource_users(&self) -> Result<Vec<ResourceUser>, EngineError> {
        inventory::resource_users(&self.client, &self.dirs)
    }

    pub(super) fn sync_images(&self) -> Result<(), EngineError> {
        pull::sync_images(&self.client)
    }

    pub(super) fn events(&self) -> Result<Box<dyn EventStream>, EngineError> {
        load::delete_stale_lease(&self.client, &self.dirs);
        let stream =
            events::open(&self.client, &self.owners, |slot| self.replace_event_stream(slot))?;
        Ok(Box::new(stream))
    }

    /// Closes the current event stream and stores `next`. Returns false if the client has shut
    /// down.
    fn replace_event_stream(&self, next: EventSlot) -> bool {
        self.events.lock().replace(next)
    }

    pub(super) fn open_log(
        &self,
        id: &ContainerId,
        request: LogRequest,
    ) -> Result<Box<dyn Read + Send>, EngineError> {
        Ok(Box::new(logs::open(&self.client, id, request)?))
    }

    pub(super) fn exec(
        &self,
        id: &ContainerId,
        command: &[String],
        attach: Attach,
    ) -> Result<Box<dyn Exec>, EngineError> {
        Ok(Box::new(exec::start(&self.client, id, command, attach)?))
    }

    pub(super) fn close_events(&self) {
        self.replace_event_stream(EventSlot::Empty);
    }

    pub(super) fn shutdown(&self) {
        self.replace_event_stream(EventSlot::ShutDown);
        self.client.transport.shutdown();
    }
}

impl OwnerCache {
    fn insert(&self, id: &ContainerId, uid: &Uid) {
        self.0.lock().insert(id.to_string(), Some(uid.clone()));
    }

    /// Replaces the cache with the owners from a full container list. Other entries are dropped:
    /// those containers are removed, foreign or newer than the list, and are looked up again when
    /// needed.
    fn replace_all(&self, listed: &[ContainerSummary]) {
        let ours =
            listed.iter().map(|summary| (summary.id.to_string(), Some(summary.labels.uid.clone())));
        *self.0.lock() = ours.collect();
    }
}
