//! The identity of a container engine and the ways in which engines differ.

use crate::domain::time::BootInstant;

/// The differences between container engines that affect the reconciler's decisions. The default
/// values describe Docker, and the agent uses them until it has connected to an engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Capabilities {
    /// True if containers keep running while the engine restarts. If the agent then finds an exited
    /// container after an engine outage, it applies the restart policy instead of assuming that the
    /// outage stopped the container.
    pub live_restore: bool,
    /// True if the engine cannot start an exited container again, and the container keeps its ports
    /// until it is removed. On such an engine, the agent creates a new container for each restart,
    /// and never creates one while the old container is running.
    pub recreate_on_restart: bool,
    /// True if the agent runs the health checks defined in manifests, because the engine cannot be
    /// relied on to run them.
    pub agent_runs_probes: bool,
    /// True if the engine looks up device numbers and picks free host ports when it creates a
    /// container, and not again when it restarts the container.
    pub binds_host_at_create: bool,
    /// True if the engine may download layers without reporting their sizes. On other engines,
    /// progress without a size does not show that the registry has the image.
    pub pulls_without_sizes: bool,
}

/// The engine's description of itself, obtained when the agent connects.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EngineInfo {
    /// The engine's name, such as `docker`.
    pub name: String,
    /// The engine's release version, as opposed to its API version.
    pub version: String,
    /// The API version negotiated with the engine.
    pub api_version: String,
    /// When the engine's daemon started, if that is known and a restart of it stops containers.
    pub started_at: Option<BootInstant>,
    /// How the engine's behavior differs from Docker's.
    pub capabilities: Capabilities,
}
