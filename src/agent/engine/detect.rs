//! Connects the agent to its container engine: the configured one or, with `engine: auto`, the one
//! found by probing sockets. The domain layer chooses among the candidates.

use std::env;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use crate::config::{Config, Origin, SYSTEM_SOCKETS};
use crate::domain::ids::{EngineKind, StoreId};
use crate::domain::runtime::detect::select_engine;
use crate::domain::runtime::{
    Candidate, ContainerSummary, Detection, DetectionContext, EngineError, EngineErrorKind,
    EngineResult, Ownership,
};
use crate::domain::time::Millis;
use crate::engine::{Engine, Timeouts};
use crate::limits;
use crate::os::clock;
use crate::store::OpenedStore;

/// A handle to the container engine. Empty until the engine has been detected.
#[derive(Debug, Default)]
pub struct EngineHandle {
    engine: OnceLock<Engine>,
    /// Set when the event stream is being closed deliberately, in order to reopen it.
    pub reopen_requested: AtomicBool,
    /// Set when the engine's ID must be queried before the next container list call.
    pub identity_requested: AtomicBool,
    /// Set when a container may have been given a restart policy that was not reset yet.
    pub policy_check_requested: AtomicBool,
}

impl EngineHandle {
    /// Returns a handle to the `active` engine if the configuration names that engine and exactly
    /// one socket. Otherwise returns an empty handle, which is filled once the engine has been
    /// detected. Fails if the socket cannot be used.
    pub fn from_config(config: &Config, active: Option<EngineKind>) -> Result<Self, String> {
        let [socket] = config.engine_sockets.value.as_slice() else { return Ok(Self::default()) };
        let Some(kind) = configured_engine(config).filter(|kind| Some(*kind) == active) else {
            return Ok(Self::default());
        };
        let engine = Engine::new(kind, socket, &config.data_dir.value, Timeouts::default())?;
        Ok(Self { engine: engine.into(), ..Self::default() })
    }

    /// Returns the engine, or an `Unreachable` error while detection is still in progress.
    pub fn get(&self) -> EngineResult<&Engine> {
        self.engine.get().ok_or_else(|| unreachable_error("engine detection is still in progress"))
    }

    /// Closes the engine's event stream, if one is open.
    pub fn close_events(&self) {
        self.engine.get().inspect(|engine| engine.close_events());
    }

    /// Closes all connections to the engine. Called when the agent shuts down.
    pub fn shutdown(&self) {
        self.engine.get().inspect(|engine| engine.shutdown());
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
    configured_kind: Option<EngineKind>,
    /// The kind of container engine that was selected earlier. If set, engine detection accepts
    /// only that kind.
    known_kind: Option<EngineKind>,
    has_workloads: bool,
    /// When container engine detection started, in milliseconds on the boot clock.
    started_at_ms: u64,
}

impl EngineDetector {
    /// Creates a container engine detector for the workloads in the opened store. If `known_kind`
    /// is set, only that kind of engine is accepted.
    pub fn new(config: &Config, opened: &OpenedStore, known_kind: Option<EngineKind>) -> Self {
        Self {
            sockets: candidate_sockets(config, known_kind),
            data_dir: config.data_dir.value.clone(),
            node: config.node.value.clone(),
            store: opened.store_id.clone(),
            configured_kind: configured_engine(config),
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
    pub fn detect<'a>(&self, handle: &'a EngineHandle) -> EngineResult<&'a Engine> {
        if let Some(engine) = handle.engine.get() {
            return Ok(engine);
        }
        let probe = |(socket, kind): &(PathBuf, _)| self.probe_candidate(socket, *kind);
        let candidates: Vec<Candidate> = self.sockets.iter().map(probe).collect();
        let search = DetectionContext {
            configured: self.configured_kind,
            known: self.known_kind,
            has_workloads: self.has_workloads,
            waited: Millis(clock::boot_ms().saturating_sub(self.started_at_ms)),
        };
        let candidate = match select_engine(&candidates, search) {
            Detection::Selected(n) => &candidates[n],
            Detection::Searching(text) => return Err(unreachable_error(text)),
        };
        let kind = candidate.found.as_ref().map_err(unreachable_error)?.0;
        let socket = Path::new(&candidate.socket);
        let engine = Engine::new(kind, socket, &self.data_dir, Timeouts::default())
            .map_err(unreachable_error)?;
        log::info!("using container engine {} at {}", kind.as_str(), candidate.socket);
        Ok(handle.engine.get_or_init(|| engine))
    }

    fn probe_candidate(&self, socket: &Path, default_engine: Option<EngineKind>) -> Candidate {
        let found = self.identify_engine(socket, default_engine).map_err(|error| error.message);
        // That an engine is installed does not mean that this user has set it up rootless.
        let is_system = SYSTEM_SOCKETS.map(Path::new).contains(&socket);
        let expected =
            default_engine.is_none_or(|kind| socket.exists() || is_system && is_installed(kind));
        Candidate { socket: socket.display().to_string(), default_engine, expected, found }
    }

    /// Returns which kind of engine responds on `socket`, and whether it has containers labeled
    /// with this agent's node name or store ID.
    fn identify_engine(
        &self,
        socket: &Path,
        default_kind: Option<EngineKind>,
    ) -> EngineResult<(EngineKind, Ownership)> {
        let mut kinds = EngineKind::ALL;
        // Try the most likely engine kind first, because its error is the most useful one to report
        // if no kind responds.
        let likely = |kind: EngineKind| {
            let is_named = || socket.to_string_lossy().contains(kind.as_str());
            default_kind.map_or_else(is_named, |default_kind| default_kind == kind)
        };
        if let Some(first) = kinds.iter().position(|kind| likely(*kind)) {
            kinds[..=first].rotate_right(1);
        }
        let mut first_error = None;
        for kind in kinds {
            let engine = Engine::new(kind, socket, &self.data_dir, DETECTION_TIMEOUTS)
                .map_err(unreachable_error)?;
            match engine.ping() {
                // Engine detection lists an engine's containers only to choose between kinds of
                // engine. Skip the list call, because the kind is already known.
                Ok(_) if self.known_kind.is_some() => return Ok((kind, Ownership::NoContainers)),
                Ok(_) => {
                    return Ok((kind, Ownership::of(&engine.list()?, &self.node, &self.store)));
                }
                Err(error) => first_error.get_or_insert(error),
            };
        }
        Err(first_error.unwrap_or_else(|| {
            unreachable_error("failed to detect a container engine: no engine kind was probed")
        }))
    }

    /// Lists the containers on `engine` that are labeled with this agent's node name and store ID.
    pub fn list_own(&self, engine: &Engine) -> EngineResult<Vec<ContainerSummary>> {
        let mut containers = engine.list()?;
        containers.retain(|item| item.labels.store == self.store && item.labels.node == self.node);
        Ok(containers)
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
    let defaults = config.paths.engine_sockets().into_iter().zip(EngineKind::ALL.map(Some));
    let (sockets, configured_kind) = (&config.engine_sockets, configured_engine(config));
    let is_default = sockets.origin == Origin::Default;
    // If the engine in use differs from the configured engine, the agent is migrating between them.
    // The configuration describes only the new engine, so look for the old engine at its default
    // socket.
    let previous_kind =
        known_kind.filter(|_| configured_kind.is_some() && configured_kind != known_kind);
    let should_probe = |socket: &PathBuf, kind: Option<EngineKind>| match previous_kind {
        Some(_) => kind == previous_kind && sockets.value.len() == 1,
        None => is_default && sockets.value.contains(socket),
    };
    let defaults = defaults.filter(|(socket, kind)| should_probe(socket, *kind));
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

fn unreachable_error(message: impl Into<String>) -> EngineError {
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
