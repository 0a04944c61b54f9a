//! Docker, over its Unix socket, and Podman, which speaks the same API. Of Docker, 20.10 and later;
//! what is another way with Podman is in `podman.rs`.

mod conmon;
mod create;
mod events;
mod exec;
mod health;
mod isolation;
mod json_file;
mod limits;
mod lines;
mod logs;
mod map;
mod networks;
mod podman;
mod pull;
mod stock;
#[cfg(test)]
mod tests;
mod transport;
mod url;
mod version;
mod wire;

use std::io::{self, Read};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use ureq::Agent;

pub use podman::Flavour;

use self::create::Create;
use self::events::Events;
use self::logs::Log;
use self::networks::Networks;
use self::transport::{Ask, Patience, Reply, Transport};
use super::ends::Ends;
use super::exec::Exec;
pub use super::timeouts::Timeouts;
use super::{EventStream, LogAsk, Wanted, host_paths, socket_url};
use crate::domain::effect::{AppNetwork, NewContainer};
use crate::domain::environment::Environment;
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::names::{ContainerId, EngineId, EngineName};
use crate::domain::observed::{EngineInfo, Listed, Phase, Reading, label};
use crate::domain::output::Attach;
use crate::domain::stock::{Holder, StoredImage, StoredVolume};
use crate::domain::view::PullProgress;
use crate::limits::{ENGINE_SETTLE_STEP_MS, PODMAN_CLEANUP_MS};
use crate::os::cancel::Cancel;
use crate::os::clock;

/// A Docker or Podman engine. What its methods do and answer is told at [`Engine`](super::Engine).
#[derive(Debug)]
pub struct Docker {
    transport: Arc<Transport>,
    networks: Networks,
    events: Mutex<EventSlot>,
    ends: Ends,
}

/// The client of the event stream. It has one of its own, because ending the stream ends every
/// connection of its client.
#[derive(Debug)]
enum EventSlot {
    /// No stream is open.
    Empty,
    /// The last one that was opened.
    Open(Agent),
    /// No stream may be opened any more.
    Shut,
}

impl Docker {
    /// An engine at `url`, which is `unix://` and an absolute path. Nothing is connected yet.
    ///
    /// # Errors
    /// What is wrong with `url`, as a sentence.
    pub fn new(flavour: Flavour, url: &str) -> Result<Self, String> {
        Self::with_timeouts(flavour, url, Timeouts::default())
    }

    /// The same with other timeouts.
    ///
    /// # Errors
    /// As for [`Docker::new`].
    pub fn with_timeouts(flavour: Flavour, url: &str, timeouts: Timeouts) -> Result<Self, String> {
        let socket = socket_url::path(url)?;
        Ok(Self {
            transport: Arc::new(Transport::new(flavour, socket, timeouts)),
            networks: Networks::default(),
            events: Mutex::new(EventSlot::Empty),
            ends: Ends::default(),
        })
    }

    pub(super) fn name(&self) -> EngineName {
        match self.transport.flavour() {
            Flavour::Docker => EngineName::Docker,
            Flavour::Podman => EngineName::Podman,
        }
    }

    pub(super) fn ping(&self) -> Result<EngineInfo, Fault> {
        self.transport.ping()
    }

    pub(super) fn identity(&self) -> Result<Option<EngineId>, Fault> {
        self.networks.forget();
        let ask = Ask::get("ask the engine who it is", "", "/info".into());
        match self.transport.call(&ask) {
            Ok(reply) if reply.status == 200 => {
                let info: Option<wire::Info> = reply.json(&ask).ok();
                Ok(info.and_then(|info| match self.transport.flavour() {
                    Flavour::Docker => info.identity(),
                    Flavour::Podman => podman::identity(&info.docker_root_dir),
                }))
            }
            // As a proxy that lets only some requests through.
            Ok(_) => Ok(None),
            // Nothing is done before this is answered, and engines have been seen to hang in it
            // alone: they sum up there what plugins and drivers say.
            Err(fault) if fault.kind == FaultKind::Timeout => Ok(None),
            Err(fault) => Err(fault),
        }
    }

    pub(super) fn list(&self) -> Result<Vec<Listed>, Fault> {
        let filter = url::escape(&format!(r#"{{"label":["{}"]}}"#, label::UID));
        let target = format!("/containers/json?all=1&filters={filter}");
        let ask = Ask::get("list containers", "", target);
        let reply = self.transport.call(&ask)?;
        match reply.status {
            200 => Ok(map::list(reply.json(&ask)?)),
            _ => Err(reply.fault(FaultKind::Trouble, &ask)),
        }
    }

    pub(super) fn inspect(&self, name_or_id: &str) -> Result<Option<Reading>, Fault> {
        // Once the exit is reported, the agent may start another container on the same ports.
        let container = self.look_after_cleanup(name_or_id, podman::awaits_port_cleanup)?;
        let Some(container) = container else { return Ok(None) };
        let garbled =
            |message| Fault::new(FaultKind::Garbled, "inspect container", name_or_id, message);
        let reading = map::reading(container).map_err(garbled)?;
        // The containers of a Podman that ends go on.
        if reading.phase == Phase::Exited && self.transport.flavour() == Flavour::Docker {
            self.transport.expect_open()?;
        }
        Ok(Some(reading))
    }

    pub(super) fn environment(&self, id: &ContainerId) -> Result<Environment, Fault> {
        let fault = |kind, text| Fault::new(kind, "inspect container", id.as_str(), text);
        let gone = || fault(FaultKind::NoContainer, "there is no such container");
        let mut config = self.look(id.as_str())?.ok_or_else(gone)?.config.unwrap_or_default();
        let untold = || fault(FaultKind::Garbled, "the engine does not tell its environment");
        let variables = config.env.ok_or_else(untold)?;
        Ok(Environment { variables, secret_names: config.labels.remove(label::SECRETS) })
    }

    /// An inspect as the engine says it; `None`: there is no such container.
    fn look(&self, name_or_id: &str) -> Result<Option<wire::Container>, Fault> {
        look(&self.transport, name_or_id)
    }

    /// Inspects a container until `awaits_cleanup` is false for it. The wait is short because it
    /// occupies a worker, and a Podman cleanup process that was killed never finishes.
    fn look_after_cleanup(
        &self,
        name_or_id: &str,
        awaits_cleanup: fn(&wire::Container) -> bool,
    ) -> Result<Option<wire::Container>, Fault> {
        let deadline_ms = clock::boot_ms() + PODMAN_CLEANUP_MS;
        let mut pause_ms = ENGINE_SETTLE_STEP_MS;
        loop {
            let container = self.look(name_or_id)?;
            let is_pending = container.as_ref().is_some_and(awaits_cleanup);
            if !is_pending || clock::boot_ms() >= deadline_ms {
                return Ok(container);
            }
            thread::park_timeout(Duration::from_millis(pause_ms));
            pause_ms += ENGINE_SETTLE_STEP_MS;
        }
    }

    pub(super) fn create(&self, new: &NewContainer) -> Result<ContainerId, Fault> {
        let ensure_network = || match &new.network {
            Some(AppNetwork { name, labels: Some(labels), .. }) => {
                self.networks.ensure(&self.transport, name, labels)
            }
            Some(foreign) => networks::expect(&self.transport, &foreign.name),
            None => Ok(()),
        };
        ensure_network()?;
        let is_podman = self.transport.flavour() == Flavour::Podman;
        if is_podman {
            host_paths::expect(&new.declared.spec)?;
        }
        let name = new.name.as_str();
        let mut target = format!("/containers/create?name={}", url::escape(name));
        if let Some(platform) = &new.declared.spec.platform {
            target.push_str(&format!("&platform={}", url::escape(platform)));
        }
        let create = Create::new(new);
        let create = if is_podman { create.with_check(&podman::CHECK) } else { create };
        let ask = Ask::post("create container", name, target).json(&create)?;
        let mut reply = self.transport.call(&ask)?;
        if is_podman && podman::lacks_network(&reply.body) {
            self.networks.forget();
            ensure_network()?;
            reply = self.transport.call(&ask)?;
        }
        let kind = match reply.status {
            201 => {
                let made: wire::Made = reply.json(&ask)?;
                return Ok(ContainerId::new(made.id));
            }
            400 | 403 => FaultKind::Refused,
            // A network that is not there shows at the start only.
            404 => FaultKind::NoImage,
            409 => FaultKind::NameTaken,
            _ => FaultKind::Trouble,
        };
        Err(reply.fault(kind, &ask))
    }

    pub(super) fn start(&self, id: &ContainerId) -> Result<(), Fault> {
        let target = format!("{}/start", url::container(id.as_str()));
        let ask = Ask::post("start container", id.as_str(), target);
        let reply = self.call_on_network(&ask)?;
        match reply.status {
            404 => self.start_without(&ask, &reply),
            // Whatever goes wrong here, the refusal is what is told.
            400 if self.unite_network(id).is_ok_and(|united| united) => {
                started(&ask, &self.transport.call(&ask)?)
            }
            _ => started(&ask, &reply),
        }
    }

    /// Asks Podman for what needs the network of a container, which is made again if it is gone.
    fn call_on_network(&self, ask: &Ask) -> Result<Reply, Fault> {
        let reply = self.transport.call(ask)?;
        if reply.status != 500 || !podman::lacks_network(&reply.body) {
            return Ok(reply);
        }
        let Some(container) = self.look(ask.object)? else {
            return Err(reply.fault(FaultKind::NoContainer, ask));
        };
        self.networks.make_again(&self.transport, &container)?;
        self.transport.call(ask)
    }

    /// Sees to it that the network of a container is the only one of its name; whether it was not.
    fn unite_network(&self, id: &ContainerId) -> Result<bool, Fault> {
        let Some(container) = self.look(id.as_str())? else { return Ok(false) };
        let mode = container.host_config.network_mode.as_str();
        if is_engines_own(mode) { Ok(false) } else { networks::leave_one(&self.transport, mode) }
    }

    /// Finds out what is missing when a start was answered with 404. A network that was removed
    /// (`docker network prune` takes those whose containers do not run) is made again.
    fn start_without(&self, ask: &Ask, missing: &Reply) -> Result<(), Fault> {
        let Some(container) = self.look(ask.object)? else {
            return Err(missing.fault(FaultKind::NoContainer, ask));
        };
        let mode = container.host_config.network_mode.as_str();
        if is_engines_own(mode) {
            return Err(missing.fault(FaultKind::Trouble, ask));
        }
        self.networks.rejoin(&self.transport, &container)?;
        started(ask, &self.transport.call(ask)?)
    }

    pub(super) fn signal(&self, id: &ContainerId, signal: &str) -> Result<(), Fault> {
        let path = url::container(id.as_str());
        let target = format!("{path}/kill?signal={}", url::escape(signal));
        let ask = Ask::post("signal container", id.as_str(), target);
        // Sent at once. Only after SIGKILL the engine waits for the end, 10 s and then for ever.
        let ask = ask.with(Patience::Read);
        let reply = self.transport.call(&ask)?;
        let kind = match reply.status {
            200 | 204 => return Ok(()),
            400 => FaultKind::Refused,
            404 => FaultKind::NoContainer,
            409 => FaultKind::Conflict,
            _ => FaultKind::Trouble,
        };
        Err(reply.fault(kind, &ask))
    }

    pub(super) fn remove(&self, name_or_id: &str) -> Result<(), Fault> {
        let target = format!("{}?force=1&v=1", url::container(name_or_id));
        let ask = Ask::delete("remove container", name_or_id, target);
        let reply = self.transport.call(&ask)?;
        match reply.status {
            200 | 204 | 404 => Ok(()),
            409 => Err(reply.fault(FaultKind::Conflict, &ask)),
            _ => Err(reply.fault(FaultKind::Trouble, &ask)),
        }
    }

    pub(super) fn remove_network(&self, name: &str) -> Result<(), Fault> {
        self.networks.remove(&self.transport, name)
    }

    pub(super) fn pull<'a>(
        &self,
        image: impl Into<Wanted<'a>>,
        cancel: &Cancel,
        tell: &mut dyn FnMut(PullProgress),
    ) -> Result<bool, Fault> {
        pull::pull(&self.transport, image.into(), cancel, tell)
    }

    pub(super) fn has_image(&self, image: &str) -> Result<bool, Fault> {
        pull::exists(&self.transport, image)
    }

    pub(super) fn image_id(&self, image: &str) -> Result<Option<String>, Fault> {
        pull::id(&self.transport, image)
    }

    pub(super) fn images(&self) -> Result<Vec<StoredImage>, Fault> {
        stock::images(&self.transport)
    }

    pub(super) fn remove_image(&self, image: &StoredImage) -> Result<(), Fault> {
        stock::remove_image(&self.transport, image)
    }

    pub(super) fn load_images(&self, archive: &mut dyn Read) -> Result<Vec<String>, Fault> {
        stock::load_images(&self.transport, archive)
    }

    pub(super) fn volumes(&self) -> Result<Vec<StoredVolume>, Fault> {
        stock::volumes(&self.transport)
    }

    pub(super) fn remove_volume(&self, name: &str) -> Result<(), Fault> {
        stock::remove_volume(&self.transport, name)
    }

    pub(super) fn holders(&self) -> Result<Vec<Holder>, Fault> {
        stock::holders(&self.transport)
    }

    pub(super) fn sync_images(&self) -> Result<(), Fault> {
        pull::sync_images(&self.transport)
    }

    pub(super) fn events(&self) -> Result<Box<dyn EventStream>, Fault> {
        let filter = match self.transport.flavour() {
            Flavour::Docker => events::FILTER,
            Flavour::Podman => podman::EVENTS,
        };
        let target = format!("/events?filters={}", url::escape(filter));
        let ask = Ask::get("open the event stream", "", target).with(Patience::Stream);
        let agent = self.transport.own_agent();
        // Kept before it connects, so that closing reaches a stream that is being opened.
        if !self.keep_events(EventSlot::Open(agent.clone())) {
            return Err(ask.fault(FaultKind::Away, "the agent is stopping"));
        }
        let response = self.transport.open(&agent, &ask)?;
        let body = transport::body(&ask, response, |_| FaultKind::Trouble)?;
        Ok(Box::new(Events::new(body.into_reader())))
    }

    /// Puts `next` in the place of the stream that was open, which ends; `false`: all is shut.
    fn keep_events(&self, next: EventSlot) -> bool {
        let mut slot = self.events.lock();
        if matches!(*slot, EventSlot::Shut) {
            return false;
        }
        if let EventSlot::Open(agent) = std::mem::replace(&mut *slot, next) {
            agent.shutdown();
        }
        true
    }

    pub(super) fn output(
        &self,
        id: &ContainerId,
        ask: LogAsk,
    ) -> Result<Box<dyn Read + Send>, Fault> {
        let fault = |kind, text: String| Fault::new(kind, "read the log of", id.as_str(), text);
        let is_podman = self.transport.flavour() == Flavour::Podman;
        if ask.options.follow || is_podman && ask.is_timed {
            let gone = || fault(FaultKind::NoContainer, "there is no such container".into());
            let found = self.look(id.as_str())?.ok_or_else(gone)?;
            let (transport, id) = (Arc::clone(&self.transport), id.clone());
            let ended = Box::new(move || has_ended(&transport, &id));
            if !is_podman {
                if let Some(log) = json_file::follow(&found, ask, &self.ends, ended) {
                    return Ok(Box::new(log));
                }
            } else if let Some(log) = podman::log(&found.log_path, ask, &self.ends, ended) {
                let why =
                    |error| fault(FaultKind::Trouble, format!("it cannot be followed: {error}"));
                return Ok(Box::new(log.map_err(why)?));
            }
        }
        let mut log = Log::new(Arc::clone(&self.transport), id.clone(), ask, &self.ends);
        if !ask.options.follow {
            log.open()?;
        }
        Ok(Box::new(log))
    }

    pub(super) fn exec(
        &self,
        id: &ContainerId,
        command: &[String],
        attach: Attach,
    ) -> Result<Box<dyn Exec>, Fault> {
        if self.transport.flavour() == Flavour::Podman
            && attach == Attach::default()
            && let Some(container) = self.look(id.as_str())?
            && let Some(exec) =
                conmon::start(id, container.state.pid, command, self.transport.timeouts.read)?
        {
            return Ok(Box::new(exec));
        }
        Ok(Box::new(exec::start(&self.transport, id, command, attach)?))
    }

    pub(super) fn close_events(&self) {
        self.keep_events(EventSlot::Empty);
    }

    pub(super) fn shutdown(&self) {
        self.keep_events(EventSlot::Shut);
        self.ends.shutdown();
        self.transport.shutdown();
    }
}

fn look(transport: &Transport, name_or_id: &str) -> Result<Option<wire::Container>, Fault> {
    let target = format!("{}/json", url::container(name_or_id));
    let ask = Ask::get("inspect container", name_or_id, target);
    let mut reply = transport.call(&ask)?;
    // Podman reads the control group of the process, and fails if that ends just then.
    if reply.status == 500 && transport.flavour() == Flavour::Podman {
        reply = transport.call(&ask)?;
    }
    match reply.status {
        200 => reply.json(&ask).map(Some),
        404 => Ok(None),
        _ => Err(reply.fault(FaultKind::Trouble, &ask)),
    }
}

/// Reads `bytes` as a list, an inspect, an event and a refusal.
#[cfg(feature = "testkit")]
pub(super) fn read_as_any_reply(bytes: &[u8]) {
    let _ = serde_json::from_slice(bytes).map(map::list);
    let _ = serde_json::from_slice(bytes).map(map::reading);
    let _ = serde_json::from_slice(bytes).map(|info: wire::Info| info.identity());
    let _ = serde_json::from_slice(bytes).map(|line: wire::PullLine| line.failure());
    let _ = (events::event(bytes), wire::words(podman::status(500, bytes), bytes));
}

/// The container is gone, or its process is.
fn has_ended(transport: &Transport, id: &ContainerId) -> io::Result<bool> {
    let reading = look(transport, id.as_str()).map_err(io::Error::other)?.map(map::reading);
    let phase = reading.transpose().map_err(io::Error::other)?.map(|reading| reading.phase);
    Ok(!phase.is_some_and(|phase| phase == Phase::Created || phase.is_live()))
}

/// A network mode that names no network that somebody made.
fn is_engines_own(mode: &str) -> bool {
    matches!(mode, "" | "default" | "bridge" | "host" | "none")
}

/// What the answer to a start means.
fn started(ask: &Ask, reply: &Reply) -> Result<(), Fault> {
    let kind = match reply.status {
        204 | 304 => return Ok(()),
        400 | 403 => FaultKind::Refused,
        409 => FaultKind::Conflict,
        _ => FaultKind::Trouble,
    };
    Err(reply.fault(kind, ask))
}
