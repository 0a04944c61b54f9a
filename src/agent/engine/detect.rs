//! Connects the agent to its container engine: the configured one or, with `engine: auto`, the one
//! found by probing sockets. The domain layer chooses among the candidates.

use std::env;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use crate::config::{Config, DEFAULT_SOCKETS, Origin};
use crate::domain::ids::{EngineKind, StoreId};
use crate::domain::runtime::container::ContainerSummary;
use crate::domain::runtime::detect::{
    Candidate, Detection, DetectionContext, Ownership, select_engine,
};
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::time::Millis;
use crate::engine::{Engine, Timeouts};
use crate::limits;
use crate::os::clock;
use crate::store::OpenedStore;

/// A handle to the container engine. Empty until the engine has been detected.
#[derive(Debug, Default)]
pub struct EngineHandle(OnceLock<Engine>);

impl EngineHandle {
    /// Returns a handle to the `active` engine if the configuration names that engine and exactly
    /// one socket. Otherwise returns an empty handle for detection to fill. Fails with a message if
    /// the socket cannot be used.
    pub fn from_config(config: &Config, active: Option<EngineKind>) -> Result<Self, String> {
        let [socket] = config.engine_sockets.value.as_slice() else { return Ok(Self::default()) };
        let Some(name) = configured_engine(config).filter(|name| Some(*name) == active) else {
            return Ok(Self::default());
        };
        let engine = Engine::new(name, socket, &config.data_dir.value, Timeouts::default())?;
        Ok(Self(OnceLock::from(engine)))
    }

    /// Returns the engine, or an `Unreachable` error while detection is still in progress.
    pub fn get(&self) -> Result<&Engine, EngineError> {
        self.0
            .get()
            .ok_or_else(|| unreachable_error("engine detection is still in progress".to_owned()))
    }

    /// Closes the engine's event stream, if one is open.
    pub fn close_events(&self) {
        self.0.get().inspect(|engine| engine.close_events());
    }

    /// Closes all connections to the engine. Called when the agent shuts down.
    pub fn shutdown(&self) {
        self.0.get().inspect(|engine| engine.shutdown());
    }
}

/// Detects the container engine by probing candidate sockets.
#[derive(Debug)]
pub struct EngineDetector {
    /// The sockets to probe, each with the engine kind whose default socket it is, if any.
    sockets: Vec<(PathBuf, Option<EngineKind>)>,
    data_dir: PathBuf,
    node: String,
    store: StoreId,
    /// The engine kind that was selected earlier. If set, only that kind is accepted.
    known_kind: Option<EngineKind>,
    has_workloads: bool,
    /// When detection started, in milliseconds on the boot clock.
    started_at_ms: u64,
}

impl EngineDetector {
    /// Creates a detector for the opened store. If `known_kind` is set, only that kind of engine is
    /// accepted.
    pub fn new(config: &Config, opened: &OpenedStore, known_kind: Option<EngineKind>) -> Self {
        Self {
            sockets: candidate_sockets(config, known_kind),
            data_dir: config.data_dir.value.clone(),
            node: config.node.value.clone(),
            store: opened.store_id.clone(),
            known_kind,
            has_workloads: !opened.records.is_empty(),
            started_at_ms: clock::boot_ms(),
        }
    }

    /// Returns the engine in `handle`, running detection first if the handle is empty.
    ///
    /// # Errors
    /// `Unreachable` if no engine can be selected yet. The message lists the sockets that were
    /// tried and why each was not chosen.
    pub fn detect<'a>(&self, handle: &'a EngineHandle) -> Result<&'a Engine, EngineError> {
        if let Some(engine) = handle.0.get() {
            return Ok(engine);
        }
        let probe = |(socket, default_kind): &(PathBuf, Option<EngineKind>)| {
            self.probe_candidate(socket, *default_kind)
        };
        let candidates: Vec<Candidate> = self.sockets.iter().map(probe).collect();
        let search = DetectionContext {
            known: self.known_kind,
            has_workloads: self.has_workloads,
            waited: Millis(clock::boot_ms().saturating_sub(self.started_at_ms)),
        };
        let candidate = match select_engine(&candidates, search) {
            Detection::Selected(n) => &candidates[n],
            Detection::Searching(text) => return Err(unreachable_error(text)),
        };
        let name = candidate.found.as_ref().map_err(|reason| unreachable_error(reason.clone()))?.0;
        let socket = Path::new(&candidate.socket);
        let engine = Engine::new(name, socket, &self.data_dir, Timeouts::default())
            .map_err(unreachable_error)?;
        log::info!("using container engine {} at {}", name.as_str(), candidate.socket);
        Ok(handle.0.get_or_init(|| engine))
    }

    fn probe_candidate(&self, socket: &Path, default_kind: Option<EngineKind>) -> Candidate {
        let result = self.identify_engine(socket, default_kind).map_err(|error| error.message);
        let expected =
            default_kind.is_none_or(|default_kind| socket.exists() || is_installed(default_kind));
        Candidate {
            socket: socket.display().to_string(),
            default_engine: default_kind,
            expected,
            found: result,
        }
    }

    /// Returns which kind of engine responds on `socket`, and whether it has containers of this
    /// node or this store.
    fn identify_engine(
        &self,
        socket: &Path,
        default_kind: Option<EngineKind>,
    ) -> Result<(EngineKind, Ownership), EngineError> {
        let mut names = EngineKind::ALL;
        // Try the most likely engine kind first, because its error is the most useful one to report
        // if no kind responds.
        let likely = |name: EngineKind| {
            let is_named = || socket.to_string_lossy().contains(name.as_str());
            default_kind.map_or_else(is_named, |default_kind| default_kind == name)
        };
        if let Some(first) = names.iter().position(|name| likely(*name)) {
            names[..=first].rotate_right(1);
        }
        let mut first_error = None;
        for name in names {
            let engine = Engine::new(name, socket, &self.data_dir, DETECTION_TIMEOUTS)
                .map_err(unreachable_error)?;
            match engine.ping() {
                // The engine kind is already known, so the choice does not depend on its
                // containers.
                Ok(_) if self.known_kind.is_some() => return Ok((name, Ownership::NoContainers)),
                Ok(_) => return Ok((name, self.ownership(&engine.list()?))),
                Err(error) => first_error.get_or_insert(error),
            };
        }
        Err(first_error
            .unwrap_or_else(|| unreachable_error("no engine kind was probed".to_owned())))
    }

    fn ownership(&self, items: &[ContainerSummary]) -> Ownership {
        let ownership_of = |summary: &ContainerSummary| match &summary.labels {
            tags if tags.node != self.node => Ownership::NoContainers,
            tags if tags.store != self.store => Ownership::SameNode,
            _ => Ownership::SameStore,
        };
        items.iter().map(ownership_of).max().unwrap_or(Ownership::NoContainers)
    }
}

/// Returns the engine kind named in the configuration, or `None` for `engine: auto`.
pub fn configured_engine(config: &Config) -> Option<EngineKind> {
    EngineKind::parse(config.engine.value.as_str())
}

/// Returns the sockets to probe, each with the engine kind whose default socket it is, if any.
fn candidate_sockets(
    config: &Config,
    known_kind: Option<EngineKind>,
) -> Vec<(PathBuf, Option<EngineKind>)> {
    let defaults = DEFAULT_SOCKETS.map(PathBuf::from).into_iter().zip(EngineKind::ALL.map(Some));
    let (sockets, configured_kind) = (&config.engine_sockets, configured_engine(config));
    let is_default = sockets.origin == Origin::Default;
    // If the known engine differs from the configured one, the agent is migrating away from it. The
    // configuration no longer describes it, so look for it at its default socket.
    let previous_kind =
        known_kind.filter(|_| configured_kind.is_some() && configured_kind != known_kind);
    let should_probe = |name: Option<EngineKind>| match previous_kind {
        Some(_) => name == previous_kind && sockets.value.len() == 1,
        None => is_default && (configured_kind.is_none() || name == configured_kind),
    };
    let defaults = defaults.filter(|(_, name)| should_probe(*name));
    let named = sockets.value.iter().filter(|_| !is_default).map(|socket| (socket.clone(), None));
    named.chain(defaults).collect()
}

/// Short timeouts for engine detection, so that one hanging engine does not delay probing the
/// others.
const DETECTION_TIMEOUTS: Timeouts = Timeouts {
    connect: Duration::from_millis(limits::ENGINE_SEARCH_CONNECT_MS),
    read: Duration::from_millis(limits::ENGINE_SEARCH_READ_MS),
    write: Duration::from_millis(limits::ENGINE_SEARCH_READ_MS),
    stall: Duration::from_millis(limits::ENGINE_SEARCH_READ_MS),
};

fn unreachable_error(message: String) -> EngineError {
    EngineError::new(EngineErrorKind::Unreachable, "detect engine", "", message)
}

/// Returns true if the engine's executable is installed. On a device that boots slowly, its socket
/// may then still appear later.
fn is_installed(engine: EngineKind) -> bool {
    let program = match engine {
        EngineKind::Docker => "dockerd",
        EngineKind::Podman => "podman",
        EngineKind::Containerd => "containerd",
    };
    let standard_dirs = ["/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin", "/snap/bin"];
    let path = env::var_os("PATH").unwrap_or_default();
    let mut directories = env::split_paths(&path).chain(standard_dirs.map(PathBuf::from));
    directories.any(|directory| directory.join(program).is_file())
}
