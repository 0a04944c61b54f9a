//! Limits, of what is made and of what runs.

use serde_json::{Map, json};

use super::calls::Client;
use super::grpc::{Code, Status};
use super::runtime_spec;
use super::transport::Rpc;
use super::wire::cri::{Empty, LinuxContainerResources, UpdateContainerResourcesRequest};
use crate::domain::declared::Resources;
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::given::ResourceUpdate;
use crate::domain::names::ContainerId;
use crate::os::capacity;

/// Microseconds over which processor time is counted: the kernel's default.
const PERIOD_US: i64 = 100_000;

/// Stands for no limit of memory. The second one is for memory and swap together, which may not be
/// less.
const NO_LIMIT: [i64; 2] = [1 << 62, i64::MAX & !0xfff];

/// For a container that is made: 0 and an empty text mean no limit.
pub(super) fn for_create(resources: &Resources) -> LinuxContainerResources {
    let bytes = |bytes: Option<u64>| bytes.map_or(0, |n| i64::try_from(n).unwrap_or(i64::MAX));
    let quota = resources.cpus_milli.map(|milli| i64::from(milli) * PERIOD_US / 1_000);
    LinuxContainerResources {
        cpu_period: if quota.is_some() { PERIOD_US } else { 0 },
        cpu_quota: quota.unwrap_or_default(),
        memory_limit_in_bytes: bytes(resources.memory_bytes),
        cpuset_cpus: resources.cpuset.clone().unwrap_or_default(),
        memory_swap_limit_in_bytes: bytes(resources.memory_swap_bytes),
    }
}

/// For one that is there: 0 and an empty text mean that it stays as it is.
fn for_update(limits: &ResourceUpdate) -> LinuxContainerResources {
    let mut resources = for_create(&limits.to);
    if limits.touches(|item| item.cpus_milli) && limits.to.cpus_milli.is_none() {
        (resources.cpu_period, resources.cpu_quota) = (PERIOD_US, -1);
    }
    if limits.touches(|item| item.memory_bytes) {
        if limits.to.memory_bytes.is_none() {
            [resources.memory_limit_in_bytes, resources.memory_swap_limit_in_bytes] = NO_LIMIT;
        } else if limits.to.memory_swap_bytes.is_none() {
            // As containerd has it for a container that it makes.
            resources.memory_swap_limit_in_bytes = resources.memory_limit_in_bytes;
        }
    }
    if limits.touches(|item| item.cpuset.clone()) && limits.to.cpuset.is_none() {
        resources.cpuset_cpus = capacity::cpus_online().unwrap_or_default();
    }
    resources
}

/// What the CRI has no field for, as a part of the specification; -1 lifts a limit.
fn oci_spec_patch(limits: &ResourceUpdate) -> Option<String> {
    let Resources { pids, memory_reservation_bytes: reserved, .. } = limits.to;
    let mut resources = Map::new();
    if limits.touches(|item| item.pids) {
        resources.insert("pids".into(), json!({"limit": pids.map_or(-1, i64::from)}));
    }
    if limits.touches(|item| item.memory_reservation_bytes) {
        let reservation = reserved.map_or(-1, u64::cast_signed);
        resources.insert("memory".into(), json!({"reservation": reservation}));
    }
    (!resources.is_empty()).then(|| json!({"linux": {"resources": resources}}).to_string())
}

/// Changes the limits of a container that runs.
///
/// # Errors
/// As for [`Engine::limit`](crate::engine::Engine::limit).
pub(super) fn update_resources(
    client: &Client,
    id: &ContainerId,
    limits: &ResourceUpdate,
) -> Result<(), EngineError> {
    let method = "/runtime.v1.RuntimeService/UpdateContainerResources";
    let rpc = Rpc::write("limit container", id.as_str(), method);
    // The CRI leaves the rest of the specification as it is, and gives the runtime all of it.
    if let Some(patch) = oci_spec_patch(limits) {
        runtime_spec::apply_patch(client, &rpc, &patch)?;
    }
    let linux = Some(for_update(limits));
    let request = UpdateContainerResourcesRequest { container_id: id.to_string(), linux };
    let response: Result<Empty, Status> = client.transport.call(&rpc, &request)?;
    response.map(drop).map_err(|status| {
        let kind = match status.code {
            Code::InvalidArgument => EngineErrorKind::InvalidSpec,
            Code::NotFound => EngineErrorKind::ContainerNotFound,
            _ => EngineErrorKind::Transient,
        };
        rpc.status_error(kind, status)
    })
}
