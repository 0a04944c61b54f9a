//! The persisted record of one container: its name, its running process and its last exit.

use std::num::NonZeroU64;
use std::sync::Arc;

use crate::domain::ids::{ContainerId, ContainerName, SpecHash, Uid};
use crate::domain::message::Message;
use crate::domain::record::BootScopedInstant;
use crate::domain::record::resources::AppliedResources;
use crate::domain::runtime::{
    ContainerDetails, ContainerState, ContainerSummary, Health, PublishedPort,
};
use crate::domain::spec::{Digest, WorkloadManifest};
use crate::domain::time::{BootInstant, Millis};

/// One container of a workload, either created or about to be. Its name is reserved before it is
/// created.
#[derive(Clone, PartialEq, Debug)]
pub struct ContainerRecord {
    /// The container's name on the engine.
    pub name: ContainerName,
    /// The container's ID, once the engine has reported it.
    pub id: Option<ContainerId>,
    /// The manifest generation that the container is created from.
    pub generation: u64,
    /// The rebuild of an earlier version of bargee that created the container. Only kept so that a
    /// stored row stays the same.
    pub legacy_rebuild: u64,
    /// Hash of the spec that the container is created from.
    pub spec_hash: SpecHash,
    /// The container's last observed execution (start time, PID, health and so on), stored so that
    /// a restarted agent need not inspect containers that are still running.
    pub run: Option<Run>,
    /// True once the container has run for 30 s without exiting, or has completed as a job.
    pub stable: bool,
    /// The manifest that the container was created from. Only set if the desired manifest has
    /// changed since.
    pub manifest: Option<Arc<WorkloadManifest>>,
    /// The digest that the image's tag was resolved to, if it was. Only set along with `manifest`.
    pub digest: Option<Digest>,
    /// The image reference that the container was created from. Only kept if the desired manifest
    /// now names a different image.
    pub image: Option<String>,
    /// ID of the image to recreate the container from, even if its tag has moved since. With
    /// `None`, the image reference is used.
    pub image_id: Option<String>,
    /// The image reference by digest from which a rollback recreates this container. Set before an
    /// update with the strategy `remove-first` removes the container's image.
    pub repo_digest: Option<String>,
    /// The UID that the workload had when this container was created, if the container was adopted
    /// from an earlier state database. Only kept if the workload mounts models or knowledge bases,
    /// whose directories are named after that UID.
    pub adopted_from: Option<Uid>,
    /// The resource limits that have been applied to the container.
    pub resources: AppliedResources,
    /// The CDI names of the GPUs that the agent assigned to the container.
    pub gpus: Box<[String]>,
}

impl ContainerRecord {
    /// Returns the record of a container that has no ID yet.
    pub fn new(name: ContainerName, generation: u64, spec_hash: SpecHash) -> Self {
        Self {
            name,
            id: None,
            generation,
            legacy_rebuild: 0,
            spec_hash,
            run: None,
            stable: false,
            manifest: None,
            digest: None,
            image: None,
            image_id: None,
            repo_digest: None,
            adopted_from: None,
            resources: AppliedResources::default(),
            gpus: Box::default(),
        }
    }

    /// Returns the container's image ID, which is known once this container or another one created
    /// from the same spec has run.
    pub fn known_image_id(&self) -> Option<&str> {
        let observed = self.run.as_ref().map(|run| &*run.image_id).filter(|id| !id.is_empty());
        observed.or(self.image_id.as_deref())
    }

    /// Builds a container record from an entry of the engine's container list, using the
    /// information in its labels.
    pub fn from_summary(summary: &ContainerSummary) -> Self {
        let labels = &summary.labels;
        let record =
            Self::new(labels.container_name.clone(), labels.generation, labels.spec_hash.clone());
        Self { id: Some(summary.id.clone()), gpus: labels.gpus.clone(), ..record }
    }

    /// Returns true if `summary`, an entry of the engine's container list, describes this
    /// container. Compares IDs, or names if the container has no ID yet.
    pub fn matches(&self, summary: &ContainerSummary) -> bool {
        self.id.as_ref().map_or(summary.labels.container_name == self.name, |id| *id == summary.id)
    }
}

/// The stopped container that an update replaced, kept for rollback until the new container is
/// stable. On engines that cannot restart containers, only the manifest and image needed to
/// recreate the container are kept.
#[derive(Clone, PartialEq, Debug)]
pub struct RollbackTarget {
    /// The old container that an update replaced. Its ID is unset if it must be recreated for a
    /// rollback.
    pub container: ContainerRecord,
    /// The last exit that the agent handled for the old container, which is kept for rollback.
    pub last_exit: Option<Exit>,
    /// The manifest generation that the old container, which is kept for rollback, was running.
    pub observed_generation: u64,
}

/// One execution of a container, from start to exit, as the agent last observed it.
#[derive(Clone, PartialEq, Debug)]
pub struct Run {
    /// When the container started, in Unix nanoseconds on the engine's clock.
    pub started_at_ns: u64,
    /// When the agent first observed the container after its latest start.
    pub since: BootScopedInstant,
    /// When the agent first observed the container after its latest start, in Unix milliseconds, or
    /// 0 if unknown.
    pub since_ms: u64,
    /// Host PID of the container's main process, or 0 if it is unknown or no longer valid.
    pub pid: u32,
    /// The container's IP address, if it has one.
    pub ip: Option<String>,
    /// The container's published ports.
    pub ports: Vec<PublishedPort>,
    /// The engine's ID of the image that the container runs, as opposed to its tag.
    pub image_id: String,
    /// The stop signal that the image defines, if any.
    pub stop_signal: Option<String>,
    /// The container's health since its latest start, if it has a health check.
    pub health: Option<RunHealth>,
    /// The result of the `postStart` hooks, once they have ended.
    pub post_start: Option<Box<PostStartResult>>,
}

/// The result of the `postStart` hooks for one execution of a container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PostStartResult {
    /// The last hook succeeded at this time, in the boot of [`Run::since`].
    Succeeded(BootInstant),
    /// A hook failed with this error.
    Failed(Message),
}

/// A container stop that the agent initiated. It is persisted before the signal is sent, so that
/// the exit is not mistaken for a crash.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StopRequest {
    /// The container that the stop signal is sent to.
    pub container: ContainerId,
    /// When the container being stopped was started, in Unix nanoseconds.
    pub started_at_ns: u64,
    /// True if the container is stopped because it is unhealthy. The following start then counts as
    /// a restart, as after a crash.
    pub unhealthy: bool,
}

/// Whether a workload's next start increments its `restartCount`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum NextStart {
    /// The next start does not increment `restartCount`: it is the first start, an update, a start
    /// requested by a user, or follows a reboot or engine restart.
    #[default]
    Fresh,
    /// The next start is an automatic restart after an exit, and increments `restartCount`.
    Restart,
}

/// A container exit, with the agent's conclusions about its cause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Exit {
    /// The container that exited. `None` if a `bargee run` job failed before it had a container.
    pub container: Option<ContainerId>,
    /// When the container that exited had started, in Unix nanoseconds. `None` if it never ran.
    pub started_at_ns: Option<NonZeroU64>,
    /// Whether the process exited with a code, or the container or its process disappeared.
    pub reason: ExitReason,
    /// True if the kernel's OOM killer killed the container. Engines may report this without an
    /// exit code.
    pub oom_killed: bool,
    /// True if the container was stopped by something like a reboot or a requested stop.
    pub interrupted: bool,
    /// True if the agent stopped the container because its health check or a `postStart` hook had
    /// failed.
    pub unhealthy: bool,
    /// True if the exit is `unhealthy` because of a `postStart` hook.
    pub post_start_failed: bool,
    /// True if the container exited so shortly before the agent was stopped that a system shutdown
    /// may have caused it. If the next agent finds that the device rebooted, the exit does not
    /// count as a failure and the workload runs again.
    pub maybe_shutdown: bool,
    /// True if the user, or the manifest's `rerun: boot` setting, has requested a start since the
    /// container exited.
    pub start_requested: bool,
}

/// How a container's process ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ExitReason {
    /// The container exited with an exit code. The agent also assigns a code to a `bargee run` job
    /// that timed out or failed to start.
    Exited {
        /// The exit code, where 0 means success.
        code: i32,
        /// The error message that the engine or the agent gave for the container's exit. Empty if
        /// there is none.
        error: String,
    },
    /// The container no longer exists, although the agent did not remove it.
    Vanished,
    /// The container's process is gone, although the engine reports it as running.
    ProcessLost,
}

impl Exit {
    /// Describes the exit in words, such as `exited with code 1`.
    pub fn description(&self) -> String {
        let summary = match self.reason {
            _ if self.post_start_failed => {
                return "stopped because a postStart hook failed".to_owned();
            }
            _ if self.unhealthy => return "stopped because it was unhealthy".to_owned(),
            ExitReason::Exited { code, .. } if self.oom_killed => {
                format!("ran out of memory (exit code {code})")
            }
            ExitReason::Exited { code, .. } => format!("exited with code {code}"),
            ExitReason::Vanished | ExitReason::ProcessLost => {
                return self.failure_message().unwrap_or_default();
            }
        };
        if self.error().is_empty() { summary } else { format!("{summary}: {}", self.error()) }
    }

    /// Returns the text for the API's `errorMessage`, such as `exitCode=1 oomKilled=false`, or
    /// `None` for a clean exit. ioFog clients expect this format.
    pub(crate) fn failure_message(&self) -> Option<String> {
        let oom_killed = self.oom_killed;
        match &self.reason {
            ExitReason::Exited { code: 0, .. } if !oom_killed => None,
            ExitReason::Exited { code, error } => {
                let separator = if error.is_empty() { "" } else { " error=" };
                Some(format!("exitCode={code} oomKilled={oom_killed}{separator}{error}"))
            }
            ExitReason::Vanished => Some("the container vanished".to_owned()),
            ExitReason::ProcessLost => Some(self.error().to_owned()),
        }
    }

    /// Creates an ordinary container exit, after which the restart policy decides whether the
    /// workload runs again.
    pub fn new(
        container: Option<ContainerId>,
        started_at_ns: Option<NonZeroU64>,
        reason: ExitReason,
    ) -> Self {
        Self {
            container,
            started_at_ns,
            reason,
            oom_killed: false,
            interrupted: false,
            unhealthy: false,
            post_start_failed: false,
            maybe_shutdown: false,
            start_requested: false,
        }
    }

    /// Returns true if this is the exit of the process that `container` started at `started_at_ns`.
    pub fn is_of(&self, container: &ContainerId, started_at_ns: u64) -> bool {
        self.container.as_ref() == Some(container)
            && self.started_at_ns == NonZeroU64::new(started_at_ns)
    }

    /// Returns true if the workload must start again regardless of its restart policy, because
    /// something like a reboot caused the exit or a start has been requested since.
    pub fn forces_restart(&self) -> bool {
        self.interrupted || self.start_requested
    }

    /// Returns true if the container exited with code 0 and was not stopped for being unhealthy.
    pub fn succeeded(&self) -> bool {
        self.code() == Some(0) && !self.unhealthy
    }

    /// Returns the exit code, unless the container vanished or lost its process.
    pub fn code(&self) -> Option<i32> {
        match self.reason {
            ExitReason::Exited { code, .. } => Some(code),
            ExitReason::Vanished | ExitReason::ProcessLost => None,
        }
    }

    /// Returns the error message of the container exit, or an empty string if there is none.
    pub fn error(&self) -> &str {
        match &self.reason {
            ExitReason::Exited { error, .. } => error,
            ExitReason::Vanished => "",
            ExitReason::ProcessLost => {
                "the container's process is gone, although the engine reports it as running"
            }
        }
    }
}

/// The health of a container during one execution, from start to exit. Times are measured from the
/// device boot during which the agent first observed that execution.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunHealth {
    /// The container's latest health status.
    pub health: Health,
    /// When the container's current health status was first observed.
    pub since: BootInstant,
    /// True if the container had already been healthy for long enough to count as stable (30 s by
    /// default) before its health status last changed.
    pub was_stable: bool,
    /// True if the container had been healthy before its health status last changed.
    pub was_healthy: bool,
}

impl RunHealth {
    /// Returns a container's health after an inspect call, given the health previously `known`
    /// since the container's latest start. Ignores the health reported for a container that is not
    /// running, because engines either repeat the last value or report unhealthy.
    pub fn after_inspect(
        known: Option<&Self>,
        details: &ContainerDetails,
        now: BootInstant,
        stable: Millis,
    ) -> Option<Self> {
        let result = details.health.as_ref().filter(|_| details.state == ContainerState::Running);
        let Some(result) = result else { return known.cloned() };
        if let Some(same) = known.filter(|known| known.health == result.health) {
            return Some(same.clone());
        }
        let stable_reached = known.is_some_and(|known| known.is_stable(now, stable));
        let was_healthy = known.is_some_and(Self::has_been_healthy);
        Some(Self { health: result.health, since: now, was_stable: stable_reached, was_healthy })
    }

    /// Returns true if the container has been healthy at any point since it started.
    pub(crate) fn has_been_healthy(&self) -> bool {
        self.was_healthy || self.health == Health::Healthy
    }

    /// Returns true if the container has been continuously healthy for the duration `stable` at any
    /// point since it started.
    pub(crate) fn is_stable(&self, now: BootInstant, stable: Millis) -> bool {
        let lasted = now.since(self.since) >= stable;
        self.was_stable || self.health == Health::Healthy && lasted
    }
}
