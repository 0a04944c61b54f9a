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

use self::calls::Calls;
use self::events::EventSlot;
use self::folders::Folders;
use self::ports::Claims;
use self::transport::Transport;
use super::exec::Exec;
use super::timeouts::Timeouts;
use super::trust::{Trust, TrustFile};
use super::{EventStream, LogAsk, Wanted, socket_url, trust};
use crate::domain::effect::NewContainer;
use crate::domain::environment::Environment;
use crate::domain::fault::Fault;
use crate::domain::given::Relimit;
use crate::domain::names::{ContainerId, EngineId, Uid};
use crate::domain::observed::{Capabilities, EngineInfo, Listed, Reading};
use crate::domain::output::Attach;
use crate::domain::stock::{Holder, StoredImage, StoredVolume};
use crate::domain::view::PullProgress;
use crate::os::cancel::Cancel;

/// A containerd. What its methods do and answer is told at [`Engine`](super::Engine).
#[derive(Debug)]
pub struct Containerd {
    calls: Calls,
    folders: Folders,
    claims: Claims,
    known: Arc<Known>,
    events: Mutex<EventSlot>,
}

/// Whose each container is, as far as was seen; `None`: not ours. Events name containers only.
#[derive(Debug, Default)]
struct Known(Mutex<BTreeMap<String, Option<Uid>>>);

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
            calls: Calls::new(transport),
            folders: Folders::new(data_dir),
            claims: Claims::default(),
            known: Arc::default(),
            events: Mutex::default(),
        })
    }

    pub(super) fn ping(&self) -> Result<EngineInfo, Fault> {
        let said = self.calls.version()?;
        Ok(EngineInfo {
            name: "containerd".into(),
            version: said.runtime_version,
            api_version: said.runtime_api_version,
            capabilities: Capabilities {
                containers_outlive: true,
                runs_once: true,
                leaves_checks: true,
            },
        })
    }

    pub(super) fn identity(&self) -> Result<Option<EngineId>, Fault> {
        Ok(self.calls.uuid()?.filter(|uuid| !uuid.is_empty()).map(EngineId::new))
    }

    pub(super) fn list(&self) -> Result<Vec<Listed>, Fault> {
        // In this order, so that a sandbox whose container is being made is not taken for one
        // that has none.
        let sandboxes = self.calls.sandboxes(None)?;
        let containers = self.calls.containers(None)?;
        rotate::rotate(&self.calls, &self.folders, &containers);
        self.folders.sweep_logs(&map::names(&sandboxes, &containers));
        let listed = map::list(sandboxes, containers);
        self.known.note_all(&listed);
        Ok(listed)
    }

    pub(super) fn inspect(&self, name_or_id: &str) -> Result<Option<Reading>, Fault> {
        let reading = self.calls.read(name_or_id)?;
        if let Some(Reading { id, tags: Some(tags), .. }) = &reading {
            self.known.note(id, &tags.uid);
        }
        Ok(reading)
    }

    pub(super) fn environment(&self, id: &ContainerId) -> Result<Environment, Fault> {
        runtime_spec::environment(&self.calls, id)
    }

    pub(super) fn create(&self, new: &NewContainer) -> Result<ContainerId, Fault> {
        let id = make::create(&self.calls, &self.folders, new)?;
        if let Some(uid) = new.labels.get(crate::domain::observed::label::UID) {
            self.known.note(&id, &Uid::new(uid.as_str()));
        }
        Ok(id)
    }

    pub(super) fn start(&self, id: &ContainerId) -> Result<(), Fault> {
        make::start(&self.calls, &self.claims, id)
    }

    pub(super) fn limit(&self, id: &ContainerId, limits: &Relimit) -> Result<(), Fault> {
        limits::limit(&self.calls, id, limits)
    }

    pub(super) fn signal(&self, id: &ContainerId, signal: &str) -> Result<(), Fault> {
        unmake::signal(&self.calls, id, signal)
    }

    pub(super) fn remove(&self, name_or_id: &str) -> Result<(), Fault> {
        unmake::remove(&self.calls, &self.folders, name_or_id)
    }

    /// There are none of bargee's own: pods have the network of the device's CNI.
    pub(super) fn remove_network(&self, _: &str) -> Result<(), Fault> {
        Ok(())
    }

    pub(super) fn pull(
        &self,
        wanted: Wanted<'_>,
        cancel: &Cancel,
        tell: &mut dyn FnMut(PullProgress),
    ) -> Result<bool, Fault> {
        pull::pull(&self.calls, wanted, cancel, tell)
    }

    pub(super) fn trust_file(&self, host: &str, trust: Trust<'_>) -> Result<TrustFile, Fault> {
        let folders = self.calls.settings()?.registry.map(|registries| registries.config_path);
        trust::hosts(folders.as_deref(), host, trust)
    }

    pub(super) fn has_image(&self, image: &str) -> Result<bool, Fault> {
        self.calls.image(image).map(|found| found.is_some())
    }

    pub(super) fn image_id(&self, image: &str) -> Result<Option<String>, Fault> {
        self.calls.image(image).map(|found| found.map(|image| image.id))
    }

    pub(super) fn images(&self) -> Result<Vec<StoredImage>, Fault> {
        stock::images(&self.calls)
    }

    pub(super) fn remove_image(&self, id: &str) -> Result<(), Fault> {
        stock::remove_image(&self.calls, id)
    }

    pub(super) fn load_images(&self, archive: &mut dyn Read) -> Result<Vec<String>, Fault> {
        load::load_images(&self.calls, &self.folders, archive)
    }

    pub(super) fn volumes(&self) -> Result<Vec<StoredVolume>, Fault> {
        self.folders.volumes()
    }

    pub(super) fn remove_volume(&self, name: &str) -> Result<(), Fault> {
        self.folders.remove_volume(name)
    }

    pub(super) fn holders(&self) -> Result<Vec<Holder>, Fault> {
        stock::holders(&self.calls, &self.folders)
    }

    pub(super) fn sync_images(&self) -> Result<(), Fault> {
        pull::sync_images(&self.calls)
    }

    pub(super) fn events(&self) -> Result<Box<dyn EventStream>, Fault> {
        load::clear(&self.calls, &self.folders);
        let stream = events::open(&self.calls, &self.known, |slot| self.keep_events(slot))?;
        Ok(Box::new(stream))
    }

    /// Puts `next` in the place of the stream that was open, which ends; `false`: all is shut.
    fn keep_events(&self, next: EventSlot) -> bool {
        self.events.lock().replace(next)
    }

    pub(super) fn output(
        &self,
        id: &ContainerId,
        ask: LogAsk,
    ) -> Result<Box<dyn Read + Send>, Fault> {
        Ok(Box::new(logs::open(&self.calls, id, ask)?))
    }

    pub(super) fn exec(
        &self,
        id: &ContainerId,
        command: &[String],
        attach: Attach,
    ) -> Result<Box<dyn Exec>, Fault> {
        Ok(Box::new(exec::start(&self.calls, id, command, attach)?))
    }

    pub(super) fn close_events(&self) {
        self.keep_events(EventSlot::Empty);
    }

    pub(super) fn shutdown(&self) {
        self.keep_events(EventSlot::Shut);
        self.calls.transport.shutdown();
    }
}

impl Known {
    fn note(&self, id: &ContainerId, uid: &Uid) {
        self.0.lock().insert(id.to_string(), Some(uid.clone()));
    }

    /// A listing has all of ours. What is not in it is forgotten: it is gone, not ours, or younger,
    /// and then it is asked for again.
    fn note_all(&self, listed: &[Listed]) {
        let ours = listed.iter().map(|line| (line.id.to_string(), Some(line.tags.uid.clone())));
        *self.0.lock() = ours.collect();
    }
}
