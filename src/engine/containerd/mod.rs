//! containerd, through its implementation of the CRI v1 and, where that has nothing, its own
//! services. Speaks to containerd 1.6 and later.
//!
//! A container is always one of two: its sandbox holds the network and the address. Both carry the
//! labels; the id that bargee uses is that of the container, and where a sandbox has none, its own.

mod calls;
mod create;
mod events;
mod exec;
mod folders;
mod grpc;
mod isolation;
mod limits;
mod load;
mod logs;
mod make;
mod map;
mod notes;
mod ports;
mod progress;
mod pull;
mod reference;
mod rotate;
mod runtime_spec;
mod signals;
mod stock;
mod transport;
mod unmake;
mod wire;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use self::calls::Client;
use self::events::EventSlot;
use self::folders::StateDirs;
use self::ports::PortReservations;
use self::transport::Transport;
use super::exec::Exec;
use super::timeouts::Timeouts;
use super::trust::{Trust, TrustFile};
use super::{EventStream, LogRequest, PullRequest, socket_url, trust};
use crate::domain::effect::NewContainer;
use crate::domain::environment::Environment;
use crate::domain::fault::EngineError;
use crate::domain::given::ResourceUpdate;
use crate::domain::names::{ContainerId, EngineId, Uid};
use crate::domain::observed::{Capabilities, ContainerDetails, ContainerSummary, EngineInfo};
use crate::domain::output::Attach;
use crate::domain::stock::{ResourceUser, StoredImage, StoredVolume};
use crate::domain::view::PullProgress;
use crate::os::cancel::Cancel;

/// A containerd. What its methods do and answer is told at [`Engine`](super::Engine).
#[derive(Debug)]
pub struct Containerd {
    client: Client,
    dirs: StateDirs,
    port_reservations: PortReservations,
    owners: Arc<OwnerCache>,
    events: Mutex<EventSlot>,
}

/// Whose each container is, as far as was seen; `None`: not ours. Events name containers only.
#[derive(Debug, Default)]
struct OwnerCache(Mutex<BTreeMap<String, Option<Uid>>>);

impl Containerd {
    /// A containerd at `url`, which is `unix://` and an absolute path. Nothing is connected yet.
    /// Logs and named volumes are kept in `data_dir`.
    ///
    /// # Errors
    /// What is wrong with `url`, as a sentence.
    pub fn new(url: &str, data_dir: &Path) -> Result<Self, String> {
        Self::with_timeouts(url, data_dir, Timeouts::default())
    }

    /// The same with other timeouts.
    ///
    /// # Errors
    /// As for [`Containerd::new`].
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
        // In this order, so that a sandbox whose container is being made is not taken for one
        // that has none.
        let sandboxes = self.client.list_sandboxes(None)?;
        let containers = self.client.list_containers(None)?;
        rotate::rotate(&self.client, &self.dirs, &containers);
        self.dirs.remove_orphaned_logs(&map::names(&sandboxes, &containers));
        let listed = map::list(sandboxes, containers);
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
        let id = make::create(&self.client, &self.dirs, new)?;
        if let Some(uid) = new.labels.get(crate::domain::observed::label::UID) {
            self.owners.insert(&id, &Uid::new(uid.as_str()));
        }
        Ok(id)
    }

    pub(super) fn start(&self, id: &ContainerId) -> Result<(), EngineError> {
        make::start(&self.client, &self.port_reservations, id)
    }

    pub(super) fn update_resources(
        &self,
        id: &ContainerId,
        limits: &ResourceUpdate,
    ) -> Result<(), EngineError> {
        limits::update_resources(&self.client, id, limits)
    }

    pub(super) fn signal(&self, id: &ContainerId, signal: &str) -> Result<(), EngineError> {
        unmake::signal(&self.client, id, signal)
    }

    pub(super) fn remove(&self, name_or_id: &str) -> Result<(), EngineError> {
        unmake::remove(&self.client, &self.dirs, name_or_id)
    }

    /// There are none of bargee's own: pods have the network of the device's CNI.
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
        stock::images(&self.client)
    }

    pub(super) fn remove_image(&self, id: &str) -> Result<(), EngineError> {
        stock::remove_image(&self.client, id)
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
        stock::resource_users(&self.client, &self.dirs)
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

    /// Puts `next` in the place of the stream that was open, which ends; `false`: all is shut.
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

    /// A listing has all of ours. What is not in it is forgotten: it is gone, not ours, or younger,
    /// and then it is asked for again.
    fn replace_all(&self, listed: &[ContainerSummary]) {
        let ours =
            listed.iter().map(|summary| (summary.id.to_string(), Some(summary.labels.uid.clone())));
        *self.0.lock() = ours.collect();
    }
}
