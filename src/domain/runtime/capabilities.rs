//! The identity of a container engine and the ways in which engines differ.

/// The differences between engines that affect the reconciler's decisions. The defaults describe
/// Docker and apply until an engine has identified itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Capabilities {
    /// True if containers keep running while the engine restarts. A container exit discovered after
    /// an engine outage then follows the restart policy and is not blamed on the outage.
    pub live_restore: bool,
    /// True if an exited container cannot be started again and keeps its ports until it is removed.
    /// Each restart then creates a new container, and a new one is never created while the old one
    /// runs.
    pub recreate_on_restart: bool,
    /// True if the agent runs the health checks defined in manifests, because the engine cannot be
    /// relied on to run them.
    pub agent_runs_probes: bool,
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
    /// How the engine's behavior differs from Docker's.
    pub capabilities: Capabilities,
}
