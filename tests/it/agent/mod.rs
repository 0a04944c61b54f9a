//! Tests of the `bargee` binary against a fake, test-controlled container engine, and against
//! hostile input.

mod agent_log;
mod alerts;
mod catalog_download;
mod concurrency;
mod control_plane;
mod deploy_wait;
mod disk;
mod doctor;
mod engine_quirks;
mod engine_unreachable;
mod event_stream;
mod events;
mod hostile_containers;
mod hung_mounts;
mod interrupted_pulls;
mod invalid_manifests;
mod liveness;
mod malformed_requests;
mod manifests_directory;
mod many_workloads;
mod mounts;
mod overload;
mod policy;
mod proxies;
mod read_only_token;
mod recorded;
mod service_manager;
mod slow_stops;
mod store_corruption;
mod telemetry;
mod tls;
mod tokens_and_reload;
mod up_down;
