//! The inputs and outputs of the state machine that synchronizes the node with an ioFog Controller.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::definitions::{ControllerDefinitions, ControllerItem};
use super::sessions::Session;
use crate::domain::ids::Uid;
use crate::domain::spec::ItemKind;
use crate::domain::status::{ControllerError, ControllerState, NodeStatus, WorkloadStatus};
use crate::domain::time::Now;

/// An input of [`ControllerSync::step`](super::ControllerSync::step).
#[derive(Clone, Debug)]
pub enum SyncEvent {
    /// Time has passed. Send this first, and whenever the state machine's next deadline is reached.
    Tick,
    /// The outcome of a [`SyncEffect::Send`]. An error means that no HTTP response arrived.
    Response(Result<ControllerResponse, ControllerError>),
    /// The answer to [`SyncEffect::CollectStatus`].
    Status(Box<NodeSnapshot>),
    /// The definitions of the latest [`SyncEffect::Apply`] are durable, and the node's published
    /// status reflects them.
    Stored,
    /// The session of a [`SyncEffect::OpenSession`] has ended. Send this only while no request is
    /// in flight, because an older response would still ask for the session.
    SessionEnded(Session),
}

/// An output of [`ControllerSync::step`](super::ControllerSync::step). Execute effects in order.
#[derive(Clone, PartialEq, Debug)]
pub enum SyncEffect {
    /// Send a request to the ioFog Controller, and answer with [`SyncEvent::Response`].
    Send(ControllerRequest),
    /// Gather the data for a status report, and answer with [`SyncEvent::Status`].
    CollectStatus,
    /// Make these definitions the node's desired state. Answer with [`SyncEvent::Stored`], and
    /// keep executing other effects in the meantime.
    Apply(Box<ControllerDefinitions>),
    /// Write the synchronization state to disk, for the next agent process. Only emitted when the
    /// state changes.
    Save(SavedState),
    /// The state of the connection to the ioFog Controller changed. It starts as `Connecting`.
    Connection(ControllerState),
    /// The ioFog Controller asked the node to remove unused images, models and knowledge bases.
    Prune,
    /// The ioFog Controller asked the node to reboot. The request is already acknowledged, so the
    /// node does not receive it again after the reboot.
    Reboot,
    /// Serve this session in the background, and answer with [`SyncEvent::SessionEnded`].
    OpenSession(Session),
    /// End this session, because the ioFog Controller no longer asks for it.
    CloseSession(Session),
}

/// An HTTP request to the ioFog Controller, without the node's credential.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ControllerRequest {
    /// `GET`, `PATCH` or `PUT`.
    pub method: &'static str,
    /// The path relative to the Controller's `/api/v3/`, such as `agent/config/changes`.
    pub path: &'static str,
    /// The request's JSON body, if it has one.
    pub body: Option<String>,
}

/// An HTTP response from the ioFog Controller, or from a proxy in front of it.
#[derive(Clone, PartialEq, Eq)]
pub struct ControllerResponse {
    /// The HTTP status code.
    pub status: u16,
    /// The complete response body.
    pub body: Vec<u8>,
}

// Leaves out the body, which can hold secrets.
impl fmt::Debug for ControllerResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControllerResponse").field("status", &self.status).finish_non_exhaustive()
    }
}

/// The part of the synchronization with an ioFog Controller that must survive an agent restart.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedState {
    /// The microservices that were assigned to the node and have not been reported as `DELETED`.
    /// The Controller shows a microservice as running until it gets that report.
    pub microservices: BTreeSet<Uid>,
    /// The microservices with a rebuild request that is not yet in the node's database. The
    /// Controller sends each rebuild request only once.
    pub rebuilds: BTreeSet<Uid>,
}

/// The data from which a status report for the ioFog Controller is built.
#[derive(Clone, Debug, Default)]
pub struct NodeSnapshot {
    /// The device's clocks when the data was gathered.
    pub now: Now,
    /// The Controller's clock at the same moment, in Unix milliseconds.
    pub controller_time_ms: u64,
    /// The published status of the node.
    pub node: Arc<NodeStatus>,
    /// The node's workloads. Only those that the ioFog Controller manages appear in its status
    /// report.
    pub workloads: Vec<WorkloadSample>,
    /// Facts about the device and the agent process.
    pub host: HostFacts,
    /// The invalid models and knowledge bases in the ioFog Controller's latest definitions.
    pub invalid_items: Vec<InvalidItem>,
}

/// A model or knowledge base that the node cannot download as the ioFog Controller defines it.
#[derive(Clone, Debug)]
pub struct InvalidItem {
    /// Whether the definition is a model or a knowledge base.
    pub kind: ItemKind,
    /// The ioFog Controller's definition of the model or knowledge base.
    pub definition: ControllerItem,
    /// The invalid fields of the definition, and what is wrong with each.
    pub error: String,
}

/// A workload's published status and its latest resource usage.
#[derive(Clone, Debug)]
pub struct WorkloadSample {
    /// The workload's published status.
    pub status: Arc<WorkloadStatus>,
    /// The container's CPU usage in percent of one core, if known.
    pub cpu_percent: Option<f64>,
    /// The container's memory usage, if known.
    pub memory_bytes: Option<u64>,
}

/// Facts about the device and the agent process for a status report to the ioFog Controller. A
/// value of `None` is left out of the report.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct HostFacts {
    /// The version of bargee.
    pub version: String,
    /// How long the agent process has been running.
    pub agent_uptime_ms: u64,
    /// The agent process's resident memory.
    pub agent_memory_bytes: Option<u64>,
    /// The agent process's CPU usage since the previous status report, in percent of one core.
    pub agent_cpu_percent: Option<f64>,
    /// The device's CPU usage since the previous status report, from 0 to 100.
    pub cpu_percent: Option<f64>,
    /// The number of CPUs in the device.
    pub cpus: Option<u64>,
    /// The size of the device's memory.
    pub total_memory_bytes: Option<u64>,
    /// The memory that the device can give to new processes.
    pub available_memory_bytes: Option<u64>,
    /// The size of the file system that holds the agent's data directory.
    pub total_disk_bytes: Option<u64>,
    /// The free space on the file system that holds the agent's data directory.
    pub available_disk_bytes: Option<u64>,
    /// The device's IP address on the route to the Controller.
    pub ip_address: Option<String>,
    /// The release of the device's kernel, as printed by `uname -r`.
    pub kernel_version: Option<String>,
}
