//! End-to-end tests of the `bargee` binary on real container engines, with one test for each
//! guaranteed behavior.

pub mod adoption;
mod agent_shutdown;
mod containerd;
pub mod convergence;
mod create;
mod dependencies;
mod drain;
mod engine_detection;
pub mod engine_down;
mod engine_migration;
mod engine_replaced;
mod exec;
mod health;
mod health_parity;
mod host_resources;
mod image_pull;
mod images_and_volumes;
mod lifecycle;
mod logs;
mod lost_processes;
mod manifests_directory;
mod orphans;
mod parity;
mod podman;
mod quiesce;
mod reboot;
mod rebuild;
mod registries;
mod resize;
mod resource_recovery;
mod restart_policy;
mod rollback;
mod run;
mod store_corruption;
mod store_identity;
mod update;
