//! Health probes that the agent runs itself, on engines that do not run them.

use std::sync::Arc;

use crate::domain::ids::{ContainerId, Uid};
use crate::domain::runtime::health::HealthResult;
use crate::domain::spec::{Check, WorkloadManifest};
use crate::domain::time::{BootInstant, Millis};

/// A running container on which the agent runs health probes, identified by its ID and start time.
#[derive(Clone, PartialEq, Debug)]
pub struct ProbeTarget {
    /// The container in which the probe command runs.
    pub container: ContainerId,
    /// When the container started, in Unix nanoseconds on the engine's clock.
    pub started_at_ns: u64,
    /// When the agent first saw the container running after its latest start.
    pub since: BootInstant,
    /// The manifest that the container was created from, which contains the health check.
    pub manifest: Arc<WorkloadManifest>,
}

impl ProbeTarget {
    pub(crate) fn check(&self) -> Option<&Check> {
        self.manifest.spec.check()
    }

    /// Returns true if both health probe targets have the same container ID and start time.
    pub fn is_same_run(&self, other: &Self) -> bool {
        (&self.container, self.started_at_ns) == (&other.container, other.started_at_ns)
    }
}

/// The health of a container since it was started, as determined by the agent's own probes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProbeResult {
    /// The container in which the health probes ran.
    pub container: ContainerId,
    /// When the probed container started, in Unix nanoseconds. Distinguishes these probe results
    /// from results obtained before the container was restarted.
    pub started_at_ns: u64,
    /// The container's health according to the probes so far, with the last probe failure.
    pub health: HealthResult,
}

/// One execution of a health check command in a container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Probe {
    /// Sequential ID of this health probe execution.
    pub number: u64,
    /// The workload whose health check this probe belongs to.
    pub uid: Uid,
    /// The container in which the health check command runs.
    pub container: ContainerId,
    /// The health check's program and its arguments.
    pub command: Vec<String>,
    /// The health probe fails if it runs longer than this.
    pub timeout: Millis,
    /// When the health probe was started.
    pub started_at: BootInstant,
}

/// How one health probe ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProbeOutcome {
    /// The health probe exited with this code. The string is the beginning of its output.
    Exited(i32, String),
    /// The probe exceeded its timeout and was killed.
    TimedOut,
    /// The probe could not be started because of a problem in the container.
    Failed(String),
    /// The health probe had no result, because the engine did not respond or the container is not
    /// running. This does not affect the container's health.
    Unknown,
}
