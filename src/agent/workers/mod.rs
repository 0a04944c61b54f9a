//! Worker threads that run the effects of the reconciler: engine operations, pulls, probes and
//! store commits.

pub(crate) mod catalog;
pub(crate) mod devices;
mod failure_output;
mod file_owners;
pub(crate) mod hooks;
mod image_swap;
pub(crate) mod inline_configs;
pub(crate) mod operation;
mod path_watch;
pub(crate) mod preflight;
pub(crate) mod prober;
pub(crate) mod puller;
pub(crate) mod queue;
mod restart_policy;
pub(crate) mod store_writer;
mod undo_update;
mod volume_cleanup;
