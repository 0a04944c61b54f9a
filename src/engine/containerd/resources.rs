//! Converts CPU, memory and PID limits to their CRI form, and updates the limits of running
//! containerd containers.

use serde_json::{Map, json};

use super::client::Rpc;
use super::grpc::Code;
use super::wire::cri::{LinuxContainerResources, UpdateContainerResourcesRequest};
use super::{Containerd, runtime_spec};
use crate::domain::ids::ContainerId;
use crate::domain::record::ResourceUpdate;
use crate::domain::runtime::EngineErrorKind::{ContainerNotFound, InvalidSpec, Transient};
use crate::domain::runtime::EngineResult;
use crate::domain::spec::Resources;
use crate::os::{capacity, cgroup};

/// The CPU quota period in microseconds. This is the kernel's default.
const PERIOD_US: i64 = 100_000;

/// Values that stand for unlimited memory, in bytes: first the memory limit, then the limit for
/// memory plus swap, which must not be lower.
const NO_LIMIT: [i64; 2] = [1 << 62, i64::MAX & !0xfff];

/// Returns the CRI resources for creating a container. In a create request, 0 and the empty string
/// mean unlimited.
pub(super) fn for_create(resources: &Resources) -> LinuxContainerResources {
    #[rustfmt::skip]
    let Resources {
        cpus_milli, cpu_shares, memory_bytes, memory_swap_bytes, cpuset,
        // The CRI has no field for these. See `runtime_spec::build_patch`.
        memory_reservation_bytes: _, pids: _,
        // The agent has turned dedicated CPUs into a `cpuset`.
        cpu_bind: _,
    } = resources;
    let bytes = |bytes: Option<u64>| bytes.map_or(0, |n| i64::try_from(n).unwrap_or(i64::MAX));
    let quota = cpus_milli.map(|milli| i64::from(milli) * PERIOD_US / 1_000);
    LinuxContainerResources {
        cpu_period: if quota.is_some() { PERIOD_US } else { 0 },
        cpu_quota: quota.unwrap_or_default(),
        cpu_shares: cpu_shares.unwrap_or_default().into(),
        oom_score_adj: 0,
        memory_limit_in_bytes: bytes(*memory_bytes),
        cpuset_cpus: cpuset.clone().unwrap_or_default(),
        memory_swap_limit_in_bytes: bytes(*memory_swap_bytes),
    }
}

/// Returns the CRI resources for updating an existing container. In an update request, 0 and the
/// empty string mean unchanged, so removing a limit needs an explicit value.
fn for_update(limits: &ResourceUpdate) -> LinuxContainerResources {
    let mut resources = for_create(&limits.to);
    resources.cpu_shares = limits.cpu_shares().unwrap_or_default().into();
    if limits.touches(|item| item.cpus_milli) && limits.to.cpus_milli.is_none() {
        (resources.cpu_period, resources.cpu_quota) = (PERIOD_US, -1);
    }
    if limits.touches(|item| item.memory_bytes) {
        if limits.to.memory_bytes.is_none() {
            [resources.memory_limit_in_bytes, resources.memory_swap_limit_in_bytes] = NO_LIMIT;
        } else if limits.to.memory_swap_bytes.is_none() {
            // Set the memory-plus-swap limit equal to the memory limit, as containerd does when it
            // creates a container.
            resources.memory_swap_limit_in_bytes = resources.memory_limit_in_bytes;
        }
    }
    if limits.touches(|item| item.cpuset.clone()) && limits.to.cpuset.is_none() {
        resources.cpuset_cpus = capacity::cpus_online().unwrap_or_default();
    }
    resources
}

/// Returns an OCI spec patch for the limits that the CRI has no field for: the PID limit and the
/// memory reservation.
fn oci_spec_patch(limits: &ResourceUpdate) -> Option<String> {
    let Resources { pids, memory_reservation_bytes: reserved, .. } = limits.to;
    let mut resources = Map::new();
    if limits.touches(|item| item.pids) {
        resources.insert("pids".into(), json!({"limit": pids.map_or(-1, i64::from)}));
    }
    if limits.touches(|item| item.memory_reservation_bytes) {
        let none = cgroup::Version::of_host().no_memory_reservation();
        let reservation = reserved.map_or(none, u64::cast_signed);
        resources.insert("memory".into(), json!({"reservation": reservation}));
    }
    (!resources.is_empty()).then(|| json!({"linux": {"resources": resources}}).to_string())
}

impl Containerd {
    /// Updates the resource limits of a running containerd container. See
    /// [`Engine::update_resources`](crate::engine::Engine::update_resources) for the errors.
    pub(crate) fn update_resources(
        &self,
        id: &ContainerId,
        limits: &ResourceUpdate,
    ) -> EngineResult<()> {
        let method = "/runtime.v1.RuntimeService/UpdateContainerResources";
        let rpc = Rpc::write("limit container", id.as_str(), method);
        // Patch the container's OCI spec before the CRI resource update. That update preserves the
        // fields that the CRI does not know, and passes the whole spec to the runtime.
        if let Some(patch) = oci_spec_patch(limits) {
            runtime_spec::apply_patch(&self.client, &rpc, &patch)?;
        }
        let linux = Some(for_update(limits));
        let request = UpdateContainerResourcesRequest { container_id: id.to_string(), linux };
        self.client.call(&rpc, &request)?.map_err(|status| {
            let kind = match status.code {
                Code::InvalidArgument => InvalidSpec,
                Code::NotFound => ContainerNotFound,
                _ => Transient,
            };
            rpc.status_error(kind, status)
        })
    }
}
