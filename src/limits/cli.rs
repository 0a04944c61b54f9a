//! Timeouts and polling intervals of the command line client.

use super::{
    DEPLOY_MIN_RUNNING_MS, ENGINE_WRITE_MS, FAILED_OUTPUT_MS, RETRY_AFTER_S, SILENT_PULL_TIMEOUT_MS,
};

/// The CLI's timeout for connecting to the agent's socket.
pub const CLI_CONNECT_TIMEOUT_MS: u64 = 5_000;
/// The CLI's timeout for the agent's complete response to one request.
pub const CLI_RESPONSE_TIMEOUT_MS: u64 = 60_000;
/// How long the CLI waits for the agent's response to a request for which the agent must call the
/// container engine.
pub const CLI_ENGINE_TIMEOUT_MS: u64 = 2 * ENGINE_WRITE_MS + CLI_RESPONSE_TIMEOUT_MS;
/// The CLI's timeout for slow image operations: loading an image archive, including stalls during
/// the upload, and removing many images.
pub const CLI_IMAGE_TIMEOUT_MS: u64 = SILENT_PULL_TIMEOUT_MS + CLI_ENGINE_TIMEOUT_MS;
/// How long the CLI waits for an agent that is replaying its journal of unfinished operations at
/// startup. This matches the longest time that a replay blocks changes.
pub const CLI_RECOVERING_MS: u64 = 60_000;
/// Interval at which the CLI retries a request while the agent replays its journal of unfinished
/// operations. This matches the agent's `Retry-After` header.
pub const CLI_RECOVERING_POLL_MS: u64 = RETRY_AFTER_S * 1_000;
/// Number of bytes at the start of a log that `bargee run` compares to detect whether the log was
/// rotated.
pub const RUN_LOG_PREFIX_BYTES: usize = 1_024;
/// How long `bargee run` keeps trying to reconnect to an agent that has stopped responding.
pub const RUN_RECONNECT_MS: u64 = 60_000;
/// How long `bargee doctor` waits for the agent or a container engine to respond.
pub const DOCTOR_TIMEOUT_MS: u64 = 10_000;
/// `bargee doctor` warns if the data directory has less free space than this.
pub const DOCTOR_DISK_LOW_BYTES: u64 = 256 << 20;
/// `bargee doctor` reports an error if the data directory has less free space than this.
pub const DOCTOR_DISK_FULL_BYTES: u64 = 16 << 20;
/// Maximum size of the user's reply to a prompt on the terminal.
pub const MAX_PROMPT_REPLY_BYTES: u64 = 1 << 10;
/// The CLI's timeout for a join, during which the agent may try each of the token's addresses.
pub const CLI_JOIN_TIMEOUT_MS: u64 = 600_000;
/// How long the CLI waits for the agent to restart and connect after its cluster roles changed.
pub const CLI_SETUP_WAIT_MS: u64 = 90_000;
/// Maximum size of a non-streaming response that the CLI reads from the agent.
pub const MAX_CLI_RESPONSE_BYTES: u64 = 64 << 20;
/// How long `ps --watch` waits after an event before it lists the workloads, so that a burst of
/// events causes few requests.
pub const WATCH_SETTLE_MS: u64 = 300;
/// Interval at which `bargee stats` fetches the agent's latest usage samples.
pub const STATS_REFRESH_MS: u64 = 5_000;
/// Number of a workload's latest events that `bargee describe` shows.
pub const DESCRIBE_EVENTS: usize = 10;
/// Number of failing workloads that `bargee status` lists by name.
pub const STATUS_WORKLOADS_LISTED: usize = 10;
/// Interval at which `deploy --wait` polls the workload's status.
pub const DEPLOY_POLL_MS: u64 = 400;
/// Longest interval at which `deploy --cluster --wait` polls a rollout. The interval grows to this
/// from [`DEPLOY_POLL_MS`].
pub const ROLLOUT_POLL_MS: u64 = 2_000;
/// Number of instances per workload that `deploy --cluster --wait` downloads with each poll.
pub const WATCHED_INSTANCES: usize = 5;
/// How long `deploy --wait` waits for the container output of a failed update before it reports the
/// failure without it.
pub const DEPLOY_OUTPUT_MS: u64 = 2 * FAILED_OUTPUT_MS;
/// Default timeout of `deploy --wait`. Allows 90 s for the image pull, the container start and the
/// first health check, plus the 30 s for which the agent watches an updated container before
/// declaring success.
pub const DEPLOY_WAIT_MS: u64 = 120_000;
/// Default percentage of the device's memory and storage that all workloads together may reserve.
pub const RESERVABLE_PERCENT: u64 = 80;
/// Time for which `bargee node resources --fix` waits until no difference is left.
pub const FIX_WAIT_MS: u64 = 15_000;
/// Interval at which `bargee node resources --fix` checks for the remaining differences.
pub const FIX_POLL_MS: u64 = 250;
/// Interval at which `bargee set` checks whether the container has its new limits.
pub const SET_POLL_MS: u64 = 50;
/// Initial interval at which the CLI polls a task, which is an asynchronous API operation. The
/// interval doubles after each poll.
pub const TASK_POLL_FIRST_MS: u64 = 20;
/// Maximum interval at which the CLI polls a task, which is an asynchronous API operation.
pub const TASK_POLL_MS: u64 = 300;
/// How long the CLI waits for a task (an asynchronous API operation) before it prints what the task
/// is waiting for.
pub const TASK_NOTICE_MS: u64 = 5_000;
/// Interval between progress lines of `image pull` and `image load`. Printing every update would be
/// too much on a slow connection.
pub const PROGRESS_LINE_INTERVAL_MS: u64 = 5_000;
/// How long a CLI command such as `stop` waits for the agent to finish the requested operation.
pub const TASK_WAIT_MS: u64 = 120_000;
/// Maximum number of nodes that `graph --cluster` names for each state of a workload.
pub const GRAPH_LISTED_NODES: usize = 3;

const _: () =
    assert!(DEPLOY_MIN_RUNNING_MS < DEPLOY_WAIT_MS && DEPLOY_POLL_MS < DEPLOY_MIN_RUNNING_MS);
const _: () = assert!(TASK_POLL_FIRST_MS < TASK_POLL_MS && TASK_POLL_MS < TASK_WAIT_MS);
