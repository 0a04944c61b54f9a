//! The published status of a workload, as read by the API.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::domain::ids::{ContainerId, SnapshotId, Source, Uid, WorkloadKey};
use crate::domain::message::Message;
use crate::domain::record::{Desired, Exit};
use crate::domain::runtime::{Health, PullErrorReason};
use crate::domain::spec::{
    Digest, HealthCheck, Resources, Test, UnmetDependency, WorkloadManifest,
};
use crate::domain::status::blocker::BlockingDependents;
use crate::domain::status::cluster::ClusterInstanceStatus;
use crate::domain::status::reason::StatusReason;
use crate::domain::status::state::{RuntimeState, State};
use crate::domain::time::{BootInstant, Now};
use crate::limits;
use crate::util::human;

/// The published status of one workload. Readers share it through an `Arc` instead of copying it.
#[derive(Clone, PartialEq, Debug)]
pub struct WorkloadStatus {
    /// The workload's unique ID, which stays the same across updates.
    pub uid: Uid,
    /// The workload's desired manifest.
    pub manifest: Arc<WorkloadManifest>,
    /// Where the workload's manifest came from.
    pub source: Source,
    /// The workload's state as an instance in the cluster, if its source is the cluster.
    pub instance: Option<Box<ClusterInstanceStatus>>,
    /// True if the workload was started by `bargee run` and has not been deployed since.
    pub is_one_off: bool,
    /// Whether the user wants the workload running, stopped or deleted.
    pub desired: Desired,
    /// The generation of the desired manifest.
    pub generation: u64,
    /// The generation of the manifest that the running container matches, or 0 if there is none.
    pub observed_generation: u64,
    /// The `State(Substate)` that is shown to users and used to evaluate dependencies.
    pub state: State,
    /// Why the workload is in its current state.
    pub reason: StatusReason,
    /// The time of the next attempt or deadline that the workload's status `reason` refers to.
    pub next_attempt: Option<BootInstant>,
    /// When this agent process first saw the workload in its current state.
    pub state_since: BootInstant,
    /// The state as a single word for the API, such as `STUCK_IN_RESTART`. See `docs/states.md`.
    pub runtime_state: RuntimeState,
    /// The running container's health, whether its check comes from the manifest or the image.
    /// `None` if it has no check.
    pub health: Option<Health>,
    /// When the workload was first accepted, in Unix milliseconds.
    pub created_at_ms: u64,
    /// The last observed state of the workload's current container.
    pub container: ContainerStatus,
    /// The image pull that the workload is waiting for, and why the last one failed.
    pub pull: PullStatus,
    /// The reasons why the workload is waiting: unmet dependencies, dependent workloads that must
    /// stop first, or paused reconciliation.
    pub waits: WaitStatus,
    /// The workload's errors, restarts and failed start attempts.
    pub failures: FailureStatus,
    /// The progress of the latest update, and the data that is kept to roll it back.
    pub rollout: RolloutStatus,
    /// The runs of a scheduled job. `None` for other workloads.
    pub cron: Option<Box<CronStatus>>,
}

/// The last and the next run of a scheduled job.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CronStatus {
    /// True from when a run is due until it has ended.
    pub is_run_due: bool,
    /// How the last run ended, if one has.
    pub last_run: Option<Exit>,
    /// The next scheduled time in Unix milliseconds. `None` if the job is stopped or the clock is
    /// not set.
    pub next_run_ms: Option<u64>,
}

/// The state of a workload's current container.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ContainerStatus {
    /// ID of the current container.
    pub id: Option<ContainerId>,
    /// Name of the current container on the engine.
    pub name: Option<String>,
    /// The generation that the current container was created for, or 0 if there is none.
    pub generation: u64,
    /// True if the manifest that the current container was created from is unknown, as after
    /// `bargee adopt`.
    pub lacks_manifest: bool,
    /// The resource limits that the container should have.
    pub limits: Resources,
    /// The CDI names of the GPUs that the agent assigned to the container.
    pub gpus: Box<[String]>,
    /// When the engine reported the last change of the container. `None` until it is inspected.
    pub observed_at: Option<BootInstant>,
    /// True if engine calls for this container time out. The agent then does not treat the
    /// container's appearance in the engine's container list as confirmation of its state.
    pub is_unresponsive: bool,
    /// PID of the container's main process, or 0 if it is not running.
    pub pid: u32,
    /// True if the container has started, even if it has exited since. False while the workload is
    /// stopped, and until it is started again after a reboot or another interruption.
    pub has_started: bool,
    /// When the container last started, in Unix milliseconds on the engine's clock, or 0 if it
    /// never did.
    pub started_at_ms: u64,
    /// The boot-clock and wall-clock times at which the agent first saw the container running since
    /// the device booted. The agent uses them to correct the container's start time if the wall
    /// clock has been changed since.
    pub run_observed_at: Option<Now>,
    /// The container's IP address, if it has one.
    pub ip: Option<String>,
    /// The published ports, in the form `0.0.0.0:8080->80/tcp`.
    pub ports: Vec<String>,
    /// The container's image reference, if it differs from the one in the desired manifest.
    pub image: Option<String>,
    /// The engine's ID of the image that the container runs. Empty if unknown.
    pub image_id: String,
    /// The paths at which the workload's containers have had anonymous volumes.
    pub anonymous_volumes: Vec<String>,
    /// The exit code with which the container last exited.
    pub exit_code: Option<i32>,
    /// The error message of the container's last exit, if any.
    pub exit_error: String,
    /// How the workload's container last exited. Kept after the container has been restarted.
    pub last_exit: Option<Box<Exit>>,
    /// The workload's last run that has ended, if the container of that run still exists.
    pub previous_run: Option<Box<PreviousRun>>,
    /// The last lines of that run, if `restart.recreate` has replaced its container.
    pub replaced_output: Option<Arc<str>>,
}

/// The part of a container's log that one run wrote. Docker and Podman append the output of every
/// run of a container to the same log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PreviousRun {
    /// The container whose log has the output of the run.
    pub container: ContainerId,
    /// A time just before the run wrote its first log line, in Unix nanoseconds.
    pub from_ns: u64,
    /// A time just before the container's next run wrote its first log line, or `None` if the
    /// container has not been restarted. Less than `from_ns` if the clock was set back in between.
    pub until_ns: Option<u64>,
}

impl PreviousRun {
    /// Returns true if a log line with this timestamp belongs to the run.
    pub fn contains(&self, at_ns: u64) -> bool {
        at_ns >= self.from_ns
            && self.until_ns.is_none_or(|until_ns| at_ns < until_ns || until_ns < self.from_ns)
    }
}

impl ContainerStatus {
    /// Returns the container's start time, corrected for later changes to the wall clock. A device
    /// may boot in 1970 and learn the time afterwards, and that jump must not count as uptime.
    pub fn corrected_start_ms(&self, now: Now) -> u64 {
        let clock_jump_ms = self.run_observed_at.map_or(0, |seen| now.clock_jump_since(seen));
        if clock_jump_ms.unsigned_abs() < limits::CLOCK_JUMP_MS {
            return self.started_at_ms;
        }
        self.started_at_ms.saturating_add_signed(clock_jump_ms)
    }
}

/// The image pull that a workload is waiting for, and why the last one failed.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct PullStatus {
    /// Progress of the image pull that the workload is waiting for.
    pub progress: Option<PullProgress>,
    /// How fast the image is being downloaded. `None` in the other phases of a pull.
    pub pace: Option<PullPace>,
    /// True while the workload's current error is a failed image pull.
    pub failed: bool,
    /// Why the last image pull failed, for as long as that is the workload's current error.
    pub error_reason: Option<PullErrorReason>,
    /// Why a workload with `update.poll` does not follow its tag at the moment.
    pub poll_problem: Option<Box<PollProblem>>,
}

/// Why a workload with `update.poll` does not follow its tag.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PollProblem {
    /// The last poll failed with this error.
    Failed(String),
    /// The tag has this digest, whose image was built before the running one.
    OlderImage(Digest),
}

impl fmt::Display for PollProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(error) => write!(f, "failed to check for a new image: {error}"),
            Self::OlderImage(digest) => write!(
                f,
                "not updating to {digest}, which is older than the running image; run `bargee \
                 rebuild` to accept it"
            ),
        }
    }
}

/// The reasons why a workload is waiting: unmet dependencies, dependent workloads that must stop
/// first, or paused reconciliation.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct WaitStatus {
    /// True if the workload has pending work that is deferred because reconciliation is paused.
    pub awaits_resume: bool,
    /// The unmet dependencies that keep the workload from starting.
    pub unmet_dependencies: Vec<UnmetDependency>,
    /// The dependents that keep the workload from being removed.
    pub blocking_dependents: BlockingDependents,
}

/// A workload's errors, restarts and failed start attempts.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct FailureStatus {
    /// The workload's current error, empty if there is none.
    pub message: Message,
    /// The workload's most recent error, kept after it has recovered.
    pub last_error: Message,
    /// When `last_error` occurred, in Unix milliseconds, or 0 if there was no error.
    pub last_error_at_ms: u64,
    /// Number of automatic restarts after an exit.
    pub restart_count: u64,
    /// Number of consecutive start attempts that did not result in a running container.
    pub attempts: u32,
}

/// The state of a workload's latest update, and what is kept to roll it back.
#[derive(Clone, PartialEq, Debug)]
pub struct RolloutStatus {
    /// How far the rollout of the desired generation has come.
    pub phase: RolloutPhase,
    /// True if an update's new container has not run long enough to complete the update, so the
    /// agent can still roll the update back.
    pub is_verifying: bool,
    /// True if the workload's container and its last exit are still those of an earlier generation.
    pub is_outdated: bool,
    /// Since when the container has been running with the observed generation, without a restart.
    pub running_since: Option<BootInstant>,
    /// The workload's older manifests that may still be needed to recreate a container, on engines
    /// that cannot restart containers.
    pub rollback_manifests: Vec<Arc<WorkloadManifest>>,
    /// IDs of images that must not be pruned because the agent needs them to recreate a container,
    /// even if no existing container uses them.
    pub kept_images: Vec<String>,
    /// The digest that the desired revision is pinned to, if any.
    pub digest: Option<Digest>,
    /// The ID of the image with that digest, which must not be pruned even if its tag has moved.
    pub pinned_image_id: Option<String>,
    /// The snapshot of the workload's data that must not be removed, because a rollback needs it.
    pub snapshot: Option<SnapshotId>,
    /// The ID and PID of the old container that is kept for rolling back an update, if the engine
    /// reports that container as running although it should be stopped.
    pub previous_process: Option<(ContainerId, u32)>,
    /// The last change of the container's resource limits that the engine rejected since the agent
    /// started.
    pub rejected_resize: Option<RejectedResize>,
    /// The generation and error message of a failed update.
    pub failed_update: Option<(u64, Message)>,
    /// The workload that failed first, if the failed update was part of a release.
    pub failure_cause: Option<Box<WorkloadKey>>,
    /// The last lines of output from the failed update's container.
    pub failed_output: Arc<str>,
    /// True if the output of the failed update's container has not been read yet.
    pub output_pending: bool,
    /// True if the failed update will be retried automatically.
    pub will_retry: bool,
}

impl WorkloadStatus {
    /// Returns the container ID and PID of each process that the engine reports as running for this
    /// workload.
    pub fn processes(&self) -> impl Iterator<Item = (&ContainerId, u32)> {
        let current = self.container.id.as_ref().map(|id| (id, self.container.pid));
        let previous = self.rollout.previous_process.as_ref().map(|(id, pid)| (id, *pid));
        current.into_iter().chain(previous).filter(|(_, pid)| *pid != 0)
    }

    /// Returns true if the manifest defines a health check. A check that relies on the image's
    /// `HEALTHCHECK` counts only once the container reports its health, because the image may not
    /// define one.
    pub fn has_health_check(&self) -> bool {
        match &self.manifest.spec.health_check {
            Some(HealthCheck::On(check)) => check.test != Test::Image || self.health.is_some(),
            Some(HealthCheck::Off) | None => false,
        }
    }

    /// Returns true if the workload's process has exited or was stopped, and is not restarted.
    pub fn has_ended(&self) -> bool {
        self.state.has_ended()
    }

    /// Returns true if no container has run with the workload's latest manifest yet, and the update
    /// to that manifest has not failed.
    pub fn is_updating(&self) -> bool {
        self.desired == Desired::Running
            && self.observed_generation < self.generation
            && self.rollout.failed_update.is_none()
    }

    /// Returns true if the workload's desired generation is still being started, or if the workload
    /// is an unfinished `bargee run` job.
    pub fn is_deploying(&self) -> bool {
        if self.is_one_off {
            // Just after the agent starts, a finished `bargee run` job is still `Pending(Initial)`
            // because its container has not been inspected yet.
            let had_ended =
                self.state == State::PendingInitial && self.container.exit_code.is_some();
            return self.desired == Desired::Running && !had_ended && !self.has_ended();
        }
        self.is_updating() && self.state != State::PendingStartingFailed
    }
}

/// How far the rollout of a workload's desired generation has come.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub enum RolloutPhase {
    /// No container of the workload's desired generation has started yet.
    Progressing,
    /// The update's new container has started. The agent rolls the update back if that container
    /// fails before it has run long enough to complete the update.
    Verifying,
    /// The container for the workload's latest manifest has started, and the update can no longer
    /// be rolled back.
    Complete,
    /// The update failed, and is not being retried at the moment.
    RolledBack,
    /// The update failed, and its new version stays.
    Failed,
}

/// A change of resource limits that the engine rejected.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct RejectedResize {
    /// The workload generation whose resource limits the engine rejected.
    pub generation: u64,
    /// The engine's error message for the rejected change of resource limits.
    pub message: String,
}

/// The stage of an image pull.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PullPhase {
    /// The image pull is queued, because the maximum number of concurrent pulls is running.
    #[default]
    Queued,
    /// The agent is cleaning up after an earlier pull that was interrupted.
    Repairing,
    /// The engine or the agent is downloading the image.
    Downloading,
    /// Layers are being exported, rebuilt from deltas, loaded or extracted, without the network.
    Unpacking,
    /// The download has ended, and its layers are being synced to disk.
    Syncing,
}

/// Progress of an image pull. `total_bytes` is 0 while the size is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PullProgress {
    /// Bytes of image layers downloaded so far.
    pub done_bytes: u64,
    /// Total size in bytes of the image layers known so far.
    pub total_bytes: u64,
}

impl PullProgress {
    /// Returns true if there are known layers, and all of them have been downloaded.
    pub fn is_complete(self) -> bool {
        self.total_bytes > 0 && self.done_bytes >= self.total_bytes
    }
}

/// How fast a download is going.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PullPace {
    /// When the download started or last made progress.
    pub progress_at: BootInstant,
    /// The recent download rate, or 0 if it is not known yet.
    pub bytes_per_second: u64,
}

impl PullPace {
    /// Returns the milliseconds since the last progress, or 0 if that is too short for a stall.
    pub fn stalled_ms(self, now: BootInstant) -> u64 {
        let silent_ms = now.0.saturating_sub(self.progress_at.0);
        if silent_ms < limits::PULL_STALL_NOTICE_MS { 0 } else { silent_ms }
    }
}

/// The network traffic of image pulls.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PullTraffic {
    /// Bytes received from registries.
    pub downloaded_bytes: u64,
    /// Bytes that were not downloaded, because of deltas and of layers copied from other images.
    pub saved_bytes: u64,
}

impl PullTraffic {
    /// Adds `other` to this traffic.
    pub fn add(&mut self, other: Self) {
        self.downloaded_bytes = self.downloaded_bytes.saturating_add(other.downloaded_bytes);
        self.saved_bytes = self.saved_bytes.saturating_add(other.saved_bytes);
    }
}

impl fmt::Display for PullTraffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} downloaded", human::bytes(self.downloaded_bytes))?;
        match self.saved_bytes {
            0 => Ok(()),
            saved => write!(f, ", {} saved", human::bytes(saved)),
        }
    }
}
