//! Dependencies between workloads: the conditions for starting a workload, and which workloads wait
//! for which.
//!
//! Dependencies only delay starts. A running workload keeps running when one of its dependencies
//! fails.

use crate::domain::ids::WorkloadKey;

/// One entry of `spec.dependsOn`: how a workload depends on another one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Dependency {
    /// The condition that the dependency must meet before the dependent workload starts.
    pub condition: Condition,
    /// How the dependent workload is treated while the dependency is updated.
    pub on_update: OnUpdate,
    /// False if the dependent workload starts anyway when the dependency is missing, stopped,
    /// failing or unhealthy.
    pub required: bool,
}

impl Dependency {
    /// Returns a required dependency with the default `onUpdate` of `condition`.
    pub fn new(condition: Condition) -> Self {
        Self { condition, on_update: condition.default_on_update(), required: true }
    }
}

/// The condition that a dependency must meet before a dependent workload starts.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Condition {
    /// The workload that is depended on must be running.
    Running,
    /// The dependency is running and its health check passes.
    Healthy,
    /// The dependency exited with code 0 and will not be restarted.
    Succeeded,
    /// The dependency failed permanently, or currently cannot be started.
    Failed,
    /// The dependency's container has started. It may have exited since.
    Started,
}

/// How the agent treats a workload while one of the workloads that it depends on is being updated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnUpdate {
    /// The agent stops the dependent workload before updating its dependency, and starts the
    /// dependent workload again afterward.
    Restart,
    /// The agent delays a dependency's update until the workload that depends on it has exited.
    Wait,
    /// The dependent workload keeps running while its dependency is updated.
    Ignore,
}

impl Condition {
    /// All dependency conditions, each with its name in manifests.
    pub const NAMES: &'static [(&'static str, Self)] = &[
        ("running", Self::Running),
        ("healthy", Self::Healthy),
        ("succeeded", Self::Succeeded),
        ("failed", Self::Failed),
        ("started", Self::Started),
    ];

    /// Returns the dependency condition's name in manifests and in the API, such as `healthy`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Healthy => "healthy",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Started => "started",
        }
    }

    /// Returns the verb phrase that completes a status message such as `waiting for shop/db to
    /// run`.
    pub fn verb_phrase(self) -> &'static str {
        match self {
            Self::Running => "run",
            Self::Healthy => "be healthy",
            Self::Succeeded => "succeed",
            Self::Failed => "fail",
            Self::Started => "start",
        }
    }

    /// Returns true if this dependency condition requires the dependency to be running.
    pub fn requires_running(self) -> bool {
        matches!(self, Self::Running | Self::Healthy)
    }

    /// Returns true if this dependency condition requires the dependency to have succeeded or
    /// failed.
    pub fn is_outcome(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }

    /// Returns the `onUpdate` behavior for a dependency whose manifest entry does not set one.
    pub fn default_on_update(self) -> OnUpdate {
        if self.requires_running() { OnUpdate::Restart } else { OnUpdate::Ignore }
    }
}

/// A dependency whose condition is not met, and which keeps a workload from starting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnmetDependency {
    /// The workload that is depended on. It may not exist.
    pub key: WorkloadKey,
    /// The state that the dependency has to reach before the dependent may start.
    pub condition: Condition,
    /// True if the dependency meets its condition, but only with a container that an update is
    /// about to replace.
    pub is_being_replaced: bool,
}
