//! Decides what the node requests from its ioFog Controller, and when.
//!
//! [`ControllerSync`] polls the Controller for changes, reads the node's desired state, and sends
//! status reports. It is independent of the reconciler. A thread in `agent` performs its HTTP
//! requests, and converts the [`ControllerDefinitions`] that it emits into workloads.

mod definitions;
pub mod local_api;
mod poller;
mod protocol;
mod report;
mod response;
mod schedule;
mod sessions;
mod sync;
#[cfg(test)]
mod tests;

pub use definitions::{
    ControllerDefinitions, ControllerItem, ControllerRegistry, Microservice, REGISTRY_PREFIX,
    VolumeMount,
};
pub use protocol::{
    ControllerRequest, ControllerResponse, HostFacts, InvalidItem, NodeSnapshot, SavedState,
    SyncEffect, SyncEvent, WorkloadSample,
};
pub use sessions::{LogSession, LogSource, Session};
pub use sync::ControllerSync;
