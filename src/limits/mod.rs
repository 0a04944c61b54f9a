//! Limits, intervals and timeouts, with compile-time checks of the relations between them. A
//! constant that only one module uses, and that relates to no other, may live in that module.
//!
//! Names end in their unit: `_MS` for milliseconds and `_BYTES` for bytes. A name without a unit is
//! a count.
//!
//! Some periods here are only the defaults of `domain::timing::Timing`, which tests can change.
//! Product code must use the `Timing` field instead of such a constant.

mod agent;
mod alerts;
mod api;
mod catalog;
mod cli;
mod cluster;
mod dashboard;
mod download;
mod engine;
mod images;
mod iofog;
mod iofog_client;
mod manifest;
mod reconciler;
mod store;
mod telemetry;

pub use self::{
    agent::*, alerts::*, api::*, catalog::*, cli::*, cluster::*, dashboard::*, download::*,
    engine::*, images::*, iofog::*, iofog_client::*, manifest::*, reconciler::*, store::*,
    telemetry::*,
};

// Compile-time checks between limits that are defined in different modules.
const _: () =
    assert!(REQUEST_TIMEOUT_MS < PROXY_TIMEOUT_MS && PROXY_TIMEOUT_MS < CLI_RESPONSE_TIMEOUT_MS);
const _: () = assert!(CLIENT_POLL_INTERVAL_MS < API_STOP_MS && EXEC_POLL_INTERVAL_MS < API_STOP_MS);
const _: () = assert!(TRANSITION_BLOCK > 4 * MAX_WORKLOADS as u64);
const _: () = assert!(RESTART_DELAY_MIN_MS <= RESTART_DELAY_MS);
const _: () = assert!(
    RESTART_MAX_DELAY_MS <= MAX_MANIFEST_DURATION_MS && STOP_GRACE_MS <= MAX_MANIFEST_DURATION_MS
);
const _: () = assert!(HEALTH_INTERVAL_MS >= MIN_HEALTH_PERIOD_MS);
const _: () = assert!(HEALTH_RETRIES <= HEALTH_RETRIES_MAX);
const _: () = assert!(MAX_HEALTH_MESSAGE_BYTES <= MAX_ENGINE_MESSAGE_BYTES);
const _: () = assert!(STORED_MANIFEST_BYTES > 7 * BODY_BYTES);
const _: () = assert!(
    INBOX_CAPACITY > TASK_QUEUE + REQUEST_QUEUE + API_THREADS + MAX_STREAMS + MAX_WAITING_CLIENTS
);
const _: () =
    assert!(API_STOP_MS + SHUTDOWN_OPERATIONS_TIMEOUT_MS + PROBES_STOP_MS <= SHUTDOWN_TIMEOUT_MS);
const _: () = assert!(
    SINGLE_PROBE_WAIT_MS < PROBES_STOP_MS && CONCURRENT_PROBE_WAIT_MS < SINGLE_PROBE_WAIT_MS
);
const _: () = assert!(
    CLI_RESPONSE_TIMEOUT_MS > REQUEST_TIMEOUT_MS,
    "the agent's 504 must arrive before the client times out"
);
const _: () = assert!(
    SHUTDOWN_TIMEOUT_MS + AGENT_LOG_STOP_MS < 5_000,
    "the agent promises to stop within 5 s"
);
