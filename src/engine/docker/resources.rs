//! Converts CPU, memory and PID limits to the Docker and Podman formats, and updates the limits of
//! existing containers.

use serde::Serialize;
use serde_json::{Value, json};

use super::transport::ApiRequest;
use super::{Docker, Flavor, podman, url};
use crate::domain::ids::ContainerId;
use crate::domain::record::ResourceUpdate;
use crate::domain::runtime::EngineErrorKind::{Conflict, ContainerNotFound, InvalidSpec};
use crate::domain::runtime::EngineResult;
use crate::domain::spec::Resources;
use crate::os::capacity;
use crate::os::cgroup::Version;
use crate::os::cgroup::limited::{MIN_RESERVATION_BYTES, NO_CPU_LIMIT_MILLI};

/// The CPU quota period in microseconds. This is the kernel's default.
const PERIOD_US: u64 = 100_000;

/// Values that stand for unlimited memory, in bytes, where the engine accepts only numbers: first
/// the memory limit, then the limit for memory plus swap, which must not be lower. With cgroup v2,
/// their difference becomes the swap limit.
const NO_LIMIT: [u64; 2] = [1 << 62, i64::MAX as u64 & !0xfff];

/// A container's resource limits in Docker's create and update requests. CPU is limited by quota
/// and period, because a limit set with `NanoCpus` cannot be removed later.
#[derive(Serialize, Debug, Default)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Limits<'a> {
    cpu_period: Option<u64>,
    cpu_quota: Option<i64>,
    cpu_shares: Option<u32>,
    memory: Option<u64>,
    memory_reservation: Option<i64>,
    memory_swap: Option<u64>,
    cpuset_cpus: Option<&'a str>,
    pids_limit: Option<i64>,
}

impl<'a> Limits<'a> {
    /// Returns a workload's resource limits in the format of Docker's container create request.
    pub fn new(resources: &'a Resources) -> Self {
        #[rustfmt::skip]
        let Resources {
            cpus_milli, cpu_shares, memory_bytes, memory_reservation_bytes, memory_swap_bytes,
            cpuset, pids,
            // The agent has turned dedicated CPUs into a `cpuset`.
            cpu_bind: _,
        } = resources;
        let quota = cpus_milli.map(quota);
        Self {
            cpu_period: quota.map(|_| PERIOD_US),
            cpu_quota: quota,
            cpu_shares: *cpu_shares,
            memory: *memory_bytes,
            memory_reservation: memory_reservation_bytes.map(u64::cast_signed),
            memory_swap: *memory_swap_bytes,
            cpuset_cpus: cpuset.as_deref(),
            pids_limit: pids.map(i64::from),
        }
    }

    /// Returns the limits for a container update request, in which omitted fields stay unchanged.
    /// `online_cpus` is the cpuset to use if the update removes the container's cpuset.
    fn for_update(
        limits: &'a ResourceUpdate,
        online_cpus: Option<&'a str>,
        host: (Flavor, Version),
    ) -> Self {
        let (no_quota, no_reservation) = match host {
            // crun, Podman's default runtime, passes a quota of -1 to systemd as a number that
            // overflows and throttles the container to 1 % of a CPU.
            (Flavor::Podman, Version::V2) => {
                (quota(NO_CPU_LIMIT_MILLI), Version::V2.no_memory_reservation())
            }
            (Flavor::Docker, Version::V2) => (-1, MIN_RESERVATION_BYTES.cast_signed()),
            (_, Version::V1) => (-1, Version::V1.no_memory_reservation()),
        };
        let to = &limits.to;
        let quota = to.cpus_milli.map_or(no_quota, quota);
        let quota = limits.touches(|item| item.cpus_milli).then_some(quota);
        let memory = limits.touches(|item| item.memory_bytes).then(|| memory(to));
        let updates_reservation = limits.touches(|item| item.memory_reservation_bytes);
        let reservation = to.memory_reservation_bytes.map_or(no_reservation, u64::cast_signed);
        let updates_cpuset = limits.touches(|item| item.cpuset.clone());
        let updates_pids = limits.touches(|item| item.pids);
        Self {
            cpu_period: quota.map(|_| PERIOD_US),
            cpu_quota: quota,
            cpu_shares: limits.cpu_shares(),
            memory: memory.map(|[memory, _]| memory),
            memory_reservation: updates_reservation.then_some(reservation),
            memory_swap: memory.map(|[_, swap]| swap),
            cpuset_cpus: to.cpuset.as_deref().or(online_cpus).filter(|_| updates_cpuset),
            pids_limit: updates_pids.then(|| to.pids.map_or(-1, i64::from)),
        }
    }
}

fn quota(milli: u32) -> i64 {
    i64::from(milli) * (PERIOD_US / 1_000).cast_signed()
}

/// Returns the memory limit and the memory-plus-swap limit in bytes. The latter defaults to twice
/// the memory limit, as it does when the engine creates a container.
fn memory(resources: &Resources) -> [u64; 2] {
    match (resources.memory_bytes, resources.memory_swap_bytes) {
        (Some(memory), swap) => [memory, swap.unwrap_or(memory.saturating_mul(2).min(NO_LIMIT[1]))],
        (None, _) => NO_LIMIT,
    }
}

/// Returns the body of Podman's update request, which has its own endpoint and field names.
fn podman_limits(limits: &Limits) -> Value {
    let Limits { memory, memory_swap, memory_reservation, .. } = limits;
    // To remove the PID limit, restore the default that Podman gives to a new container.
    let pids =
        limits.pids_limit.map(|pids| if pids < 0 { podman::DEFAULT_PIDS_LIMIT } else { pids });
    json!({
        "memory": {"limit": memory, "swap": memory_swap, "reservation": memory_reservation},
        "cpu": {
            "period": limits.cpu_period,
            "quota": limits.cpu_quota,
            "shares": limits.cpu_shares,
            "cpus": limits.cpuset_cpus,
        },
        // Podman 5 stores an empty `pids` object as "no limit".
        "pids": pids.map(|pids| json!({"limit": pids})),
    })
}

/// Returns the bodies of the update requests that apply `limits`, in order.
fn update_bodies(limits: &ResourceUpdate, flavor: Flavor, cgroups: Version) -> Vec<Value> {
    let cpus = capacity::cpus_online();
    let limits = Limits::for_update(limits, cpus.as_deref(), (flavor, cgroups));
    if flavor == Flavor::Docker {
        return vec![json!(limits)];
    }
    let mut bodies = vec![podman_limits(&limits)];
    if limits.cpu_quota == Some(quota(NO_CPU_LIMIT_MILLI)) {
        // Send a second update with a CPU quota of 0, which makes crun remove the limit from the
        // cgroup. The first update, with a huge quota, is still needed: runc ignores 0, and systemd
        // would restore the old quota on its next reload.
        bodies.push(json!({"cpu": {"period": PERIOD_US, "quota": 0}}));
    }
    bodies
}

impl Docker {
    pub(crate) fn update_resources(
        &self,
        id: &ContainerId,
        limits: &ResourceUpdate,
    ) -> EngineResult<()> {
        self.check_limits(&limits.to, "limit container", id.as_str())?;
        let prefix = if self.is_podman() { "/libpod" } else { "" };
        let target = format!("{prefix}{}/update", url::container(id.as_str()));
        // For a resource limit update, Podman returns 409 if the container is not running. Docker
        // can update a stopped container, and returns 409 for limits that conflict with each other.
        let conflict = if self.is_podman() { Conflict } else { InvalidSpec };
        let errors = [(400, InvalidSpec), (404, ContainerNotFound), (409, conflict)];
        for body in update_bodies(limits, self.transport.flavor, Version::of_host()) {
            let request = ApiRequest::post("limit container", id.as_str(), &target).json(body);
            self.transport.call(&request)?.check(&request, &[200, 201], &errors)?;
        }
        Ok(())
    }

    /// Sets the resource limits for a stopped container's next start. Podman can only update an
    /// initialized container, and forgets the update when the container exits. On Podman this
    /// therefore first initializes the container, which the start would otherwise do.
    pub(crate) fn update_resources_for_next_start(
        &self,
        id: &ContainerId,
        limits: &ResourceUpdate,
    ) -> EngineResult<()> {
        if self.is_podman() {
            // Wait until Podman has cleaned up after the container's last exit. A late cleanup
            // would undo the container's initialization and its new resource limits.
            self.inspect_after_cleanup(id.as_str(), |_| true)?;
            let target = format!("/libpod{}/init", url::container(id.as_str()));
            let request = ApiRequest::post("initialize container", id.as_str(), target);
            let reply = self.call_restoring_network(&request)?;
            // HTTP 304 from Podman means that the container is already initialized. This happens if
            // a previous agent process crashed between initializing and starting the container.
            reply.check(&request, &[204, 304], &[(404, ContainerNotFound)])?;
        }
        self.update_resources(id, limits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::docker::tests::request_body;

    #[test]
    fn removes_limits_with_values_that_suit_the_engine_and_cgroup_version() {
        let from = Resources {
            cpus_milli: Some(250),
            memory_reservation_bytes: Some(32 << 20),
            ..Resources::default()
        };
        let update = ResourceUpdate { from, to: Resources::default() };
        let docker =
            |low: i64| json!({"CpuPeriod": 100_000, "CpuQuota": -1, "MemoryReservation": low});
        let cpu = |quota: i64| json!({"period": 100_000, "quota": quota});
        let podman = |quota, low: i64| json!({"cpu": cpu(quota), "memory": {"reservation": low}});
        for (flavor, cgroups, expected) in [
            (Flavor::Docker, Version::V1, vec![docker(-1)]),
            (Flavor::Docker, Version::V2, vec![docker(6 << 20)]),
            (Flavor::Podman, Version::V1, vec![podman(-1, -1)]),
            (Flavor::Podman, Version::V2, vec![podman(102_400_000, 1), json!({"cpu": cpu(0)})]),
        ] {
            let bodies = update_bodies(&update, flavor, cgroups);
            let bodies: Vec<_> = bodies.iter().map(request_body).collect();
            assert_eq!(bodies, expected, "{flavor:?} {cgroups:?}");
        }
    }
}
