//! JSON types for the status of a workload.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::cluster::ClusterInstance;
use super::common::is_zero;
use super::enums::{
    DependencyCondition, DeployReason, DeployStatus, DesiredState, Health, PollProblem, Reason,
    RolloutPhase, State, Substate,
};
use crate::domain::status::RuntimeState;

/// The status of one workload. Timestamps are in Unix milliseconds.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Workload {
    /// The workload's unique ID. A workload that is removed and applied again gets a new one.
    pub uid: String,
    /// The application that the workload belongs to.
    pub application: String,
    /// The workload's name within its application.
    pub name: String,
    /// Where the manifest came from, such as `local` or `directory`.
    pub source: String,
    /// Whether the workload was created by `bargee run`.
    #[serde(skip_serializing_if = "is_zero")]
    pub one_off: bool,
    /// Name of the device.
    pub node: String,
    /// Name of the container engine.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub engine: String,
    /// The image of the current container. During an update and after a rollback, this is not the
    /// image in the manifest.
    pub image: String,
    /// ID of the image that the container last ran.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image_id: String,
    /// The state that the user requested.
    pub desired_state: DesiredState,
    /// The desired generation, which increases with every change of the manifest.
    pub generation: u64,
    /// The latest generation whose container has started.
    #[serde(skip_serializing_if = "is_zero")]
    pub observed_generation: u64,
    /// The workload's state; see `docs/states.md`.
    pub state: State,
    /// Refines `state`; see `docs/states.md`.
    pub substate: Substate,
    /// Why the workload is in its current state, as one word such as `CrashLoopBackOff`. The
    /// `stateInfo` field explains it in a sentence.
    pub reason: Reason,
    /// Explains the state in a sentence. The wording may change; use `reason` in scripts.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state_info: String,
    /// Whether the workload has pending work that is delayed because reconciliation is paused.
    #[serde(skip_serializing_if = "is_zero")]
    pub quiesced: bool,
    /// Whether the container engine is unreachable, so that the state is only the last known one.
    #[serde(skip_serializing_if = "is_zero")]
    pub engine_unreachable: bool,
    /// The state of the container; see `docs/states.md`.
    pub runtime_state: RuntimeState,
    /// When the engine last confirmed the state, by reporting a change of the container or by
    /// listing its containers, which it does at least once a minute. While the engine is
    /// unreachable, the state is the last known one and this time does not advance. Omitted until
    /// the container has been inspected.
    #[serde(skip_serializing_if = "is_zero")]
    pub observed_at: u64,
    /// The progress of rolling out the desired generation.
    pub rollout: Rollout,
    /// Whether the deploy of the workload's latest generation has succeeded.
    pub result: DeployResult,
    /// Whether the manifest defines a health check. A check in the image does not count.
    #[serde(skip_serializing_if = "is_zero")]
    pub has_health_check: bool,
    /// The result of the workload's health check. Omitted if the workload has no health check or is
    /// not running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<Health>,
    /// The progress of the image pull that the workload is waiting for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull_progress: Option<PullProgress>,
    /// Why the last image pull failed, such as `auth`. Omitted if it did not fail or the reason is
    /// unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[cfg_attr(test, schemars(with = "crate::domain::runtime::PullErrorReason"))]
    pub pull_error: String,
    /// Why a workload with `update.poll` does not follow its tag. `stateInfo` has the details.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub poll_problem: Option<PollProblem>,
    /// ID of the current container.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub container_id: String,
    /// Host PID of the container's main process.
    #[serde(skip_serializing_if = "is_zero")]
    pub pid: u32,
    /// The container's IP address.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub ip_address: String,
    /// Published ports, such as `0.0.0.0:8080->80/tcp`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<String>,
    /// When the workload was first applied.
    #[serde(skip_serializing_if = "is_zero")]
    pub created_at: u64,
    /// When the container last started.
    #[serde(skip_serializing_if = "is_zero")]
    pub started_at: u64,
    /// The workload's CPU usage in percent of one core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_usage: Option<f64>,
    /// The workload's memory usage in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_usage: Option<u64>,
    /// The container's CPU limit in cores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_limit: Option<f64>,
    /// The container's memory limit in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_limit: Option<u64>,
    /// Exit code of the last run. Omitted while the container is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// How the container last exited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_exit: Option<LastExit>,
    /// The schedule and the runs of a scheduled job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cron: Option<Cron>,
    /// The workload's current error. Always present in the JSON, and empty if there is no error.
    pub error_message: String,
    /// The most recent error, kept after the workload has recovered.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub last_error: String,
    /// When `lastError` occurred.
    #[serde(skip_serializing_if = "is_zero")]
    pub last_error_at: u64,
    /// Number of automatic restarts after an exit.
    #[serde(skip_serializing_if = "is_zero")]
    pub restart_count: u64,
    /// Number of consecutive attempts that did not result in a running container.
    #[serde(skip_serializing_if = "is_zero")]
    pub failure_count: u32,
    /// When the next retry, restart or SIGKILL is due.
    #[serde(skip_serializing_if = "is_zero")]
    pub next_attempt_at: u64,
    /// The failed update to the current generation. Kept until a retry succeeds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_update: Option<FailedUpdate>,
    /// The last change of resource limits that the engine rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejected_resize: Option<RejectedResize>,
    /// The workload's dependencies and their current states.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dependencies: Vec<Dependency>,
    /// The labels from the manifest. Only administrators get them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Set in the responses of a coordinator, where the item is one instance of a cluster workload,
    /// and the UID and the generations are those of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterInstance>,
    /// The applied manifest, with defaults filled in. Omitted for read-only tokens. If the source
    /// is `managed` or `controlplane`, each environment value is `***`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "serde_json::Map<String, serde_json::Value>"))]
    pub manifest: Option<Box<RawValue>>,
}

impl Workload {
    /// Returns the workload's key, `application/name`.
    pub fn key(&self) -> String {
        format!("{}/{}", self.application, self.name)
    }

    /// Returns the workload's state formatted as `State(Substate)`, or as just the state if it has
    /// no substate.
    pub fn full_state(&self) -> String {
        match self.state {
            State::AgentDisconnected | State::NotScheduled | State::Unassigned => {
                self.state.to_string()
            }
            _ => format!("{}({})", self.state, self.substate),
        }
    }

    /// Returns the state as `State(Substate)`, followed by the health if the workload has a health
    /// check.
    pub fn state_and_health(&self) -> String {
        let state = self.full_state();
        // `Unassigned` replaces the container's state, which the health would qualify.
        match self.health.filter(|_| self.state != State::Unassigned) {
            Some(health) => format!("{state} {health}"),
            None => state,
        }
    }
}

/// The schedule and the runs of a scheduled job.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Cron {
    /// The cron expression, such as `30 2 * * *`.
    pub schedule: String,
    /// The IANA name of the schedule's time zone.
    pub time_zone: String,
    /// The next scheduled time. Omitted while the job is stopped or the device's clock is not set.
    #[serde(skip_serializing_if = "is_zero")]
    pub next_run_at: u64,
    /// When the last run that has ended started.
    #[serde(skip_serializing_if = "is_zero")]
    pub last_run_at: u64,
    /// Whether that run succeeded. Omitted until a run has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_run_succeeded: Option<bool>,
}

/// How a workload's container last exited. Kept while the workload runs again.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct LastExit {
    /// The exit code. Omitted if the container or its process disappeared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<i32>,
    /// Whether the kernel killed the container because it ran out of memory.
    #[serde(skip_serializing_if = "is_zero")]
    pub oom_killed: bool,
    /// Whether the container was stopped on request, or by a reboot or an engine restart.
    #[serde(skip_serializing_if = "is_zero")]
    pub interrupted: bool,
    /// Whether the workload's `lastError` and `lastErrorAt` refer to this exit.
    #[serde(skip_serializing_if = "is_zero")]
    pub is_last_error: bool,
    /// The exit in words, such as `exited with code 1`.
    pub message: String,
}

/// The progress of rolling out a workload's desired generation.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Rollout {
    /// The phase of the workload's rollout.
    pub phase: RolloutPhase,
    /// The workload generation that is being, or was, rolled out.
    pub generation: u64,
}

/// The result of deploying a generation of a workload. It describes the present, so it changes
/// again if the workload crashes later, or if a failed update is retried.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DeployResult {
    /// The generation that the result is about. If it is higher than the one that a client has
    /// deployed, that deploy was superseded.
    pub generation: u64,
    /// `Progressing` while a client should keep waiting, then `Succeeded` or `Failed`.
    pub status: DeployStatus,
    /// Why the deploy has this status. Later versions may add reasons.
    pub reason: DeployReason,
    /// The cause of a failure, or what the deploy waits for. Omitted after a success.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// The last change of resource limits that the engine rejected since the agent started.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RejectedResize {
    /// The workload generation whose resource limits the engine rejected.
    pub generation: u64,
    /// The error with which the engine rejected the new resource limits.
    pub message: String,
}

/// One dependency of a workload, with its current state.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Dependency {
    /// The `application/name` of the workload that is depended on.
    pub name: String,
    /// The state that the dependency must reach, such as `running` or `healthy`.
    pub condition: DependencyCondition,
    /// Whether the dependency is currently in the required state, such as `running` or `healthy`.
    pub met: bool,
    /// Whether the workload's start or update is waiting for this dependency.
    #[serde(skip_serializing_if = "is_zero")]
    pub awaited: bool,
    /// The dependency's current state, such as `Running(Ok)`. Omitted if that workload does not
    /// exist.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// When the agent saw the dependency enter its current state, in Unix milliseconds.
    #[serde(skip_serializing_if = "is_zero")]
    pub since: u64,
    /// Explains why the workload will keep waiting for this dependency until a user intervenes, and
    /// what the user can do. Omitted if no intervention is needed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub blocked_reason: String,
    /// Whether only a manifest change can end the wait for this dependency.
    #[serde(skip_serializing_if = "is_zero")]
    pub unsatisfiable: bool,
    /// Whether the dependency is on another node of the cluster, and that node is down.
    #[serde(skip_serializing_if = "is_zero")]
    pub node_down: bool,
    /// Whether the dependency has `required: false`.
    #[serde(skip_serializing_if = "is_zero")]
    pub optional: bool,
}

/// The progress of an image pull.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct PullProgress {
    /// Bytes of the image downloaded so far.
    pub done_bytes: u64,
    /// Total bytes that the image pull has to download, or 0 if not known yet.
    pub total_bytes: u64,
    /// The download rate in the last 10 to 20 seconds. Omitted if it is not known yet, if the pull
    /// is stalled, and after the download.
    #[serde(skip_serializing_if = "is_zero")]
    pub bytes_per_second: u64,
    /// Milliseconds until `totalBytes` is reached at that rate. Omitted without a rate or a total.
    #[serde(skip_serializing_if = "is_zero")]
    pub remaining_ms: u64,
    /// Milliseconds since the image pull last made progress. Omitted unless the pull appears to be
    /// stalled.
    #[serde(skip_serializing_if = "is_zero")]
    pub stalled_ms: u64,
}

/// An update of a workload that failed.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FailedUpdate {
    /// The generation that failed to roll out.
    pub generation: u64,
    /// Why the workload's update failed.
    pub message: String,
    /// Whether the agent retries the failed update automatically. If not, only a rebuild, a deploy
    /// with `start` or a newer generation causes another attempt.
    #[serde(default)]
    pub will_retry: bool,
    /// Whether the new version stays instead of being rolled back.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub kept: bool,
    /// The `application/name` of the workload that failed first, if the update was part of a
    /// release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caused_by: Option<String>,
    /// The last lines of output from the failed container. Omitted for read-only tokens.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
    /// Whether the failed container's output has yet to be read from the engine.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub output_pending: bool,
}
