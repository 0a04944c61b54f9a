//! The desired state that an ioFog Controller defines for the node.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::ids::Uid;
use crate::domain::spec::{CatalogItem, Registry, WorkloadManifest};

/// Everything that the ioFog Controller wants on this node. Controller-managed workloads,
/// registries, models and knowledge bases that are not listed here are removed.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ManagedSnapshot {
    /// A number that increases with each snapshot of the ioFog Controller's definitions that this
    /// agent process sends, starting at 1.
    pub sequence: u64,
    /// The microservices to run, by the Controller's UUID, which becomes the workload's UID.
    pub workloads: BTreeMap<Uid, ManagedWorkload>,
    /// The Controller's registries.
    pub registries: Vec<Registry>,
    /// The Controller's models and knowledge bases.
    pub items: Vec<CatalogItem>,
}

/// One of the ioFog Controller's microservices, converted to a workload.
#[derive(Clone, PartialEq, Debug)]
pub struct ManagedWorkload {
    /// The microservice's name in the Controller, for messages.
    pub display_name: String,
    /// The workload's manifest, or why the microservice is invalid. An invalid microservice keeps
    /// the container that it already has.
    pub manifest: Result<Arc<WorkloadManifest>, String>,
    /// The manifest without ioFog's shared network, host names, variables and labels, as older
    /// agents stored it. A workload that has it keeps it until the microservice changes or is
    /// rebuilt, so that upgrading the agent restarts no container.
    pub plain_manifest: Option<Arc<WorkloadManifest>>,
    /// True if the Controller asked for a new container since the previous snapshot of its
    /// definitions.
    pub rebuild: bool,
}
