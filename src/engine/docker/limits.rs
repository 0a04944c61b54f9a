//! Limits, of what is made and of what is there.

use serde::Serialize;

use super::transport::Ask;
use super::{Docker, Flavour, podman, url};
use crate::domain::declared::Resources;
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::given::Relimit;
use crate::domain::names::ContainerId;
use crate::os::capacity;

/// Microseconds over which processor time is counted: the kernel's default.
const PERIOD_US: u64 = 100_000;

/// Stands for no limit where an engine takes numbers alone. The second one is for memory and swap
/// together, which may not be less. As of cgroup v2 their difference is the limit of swap.
const NO_LIMIT: [u64; 2] = [1 << 62, i64::MAX as u64 & !0xfff];

/// The limits of a container, within the body of its create and as that of its update. Processor
/// time goes by quota and period: what was given as `NanoCpus` cannot be lifted.
#[derive(Serialize, Debug, Default)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Limits<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu_period: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu_quota: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_reservation: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_swap: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cpuset_cpus: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pids_limit: Option<i64>,
}

impl<'a> Limits<'a> {
    /// For a container that is made.
    pub fn new(resources: &'a Resources) -> Self {
        let quota = resources.cpus_milli.map(quota);
        Self {
            cpu_period: quota.map(|_| PERIOD_US),
            cpu_quota: quota,
            memory: resources.memory_bytes,
            memory_reservation: resources.memory_reservation_bytes.map(u64::cast_signed),
            memory_swap: resources.memory_swap_bytes,
            cpuset_cpus: resources.cpuset.as_deref(),
            pids_limit: resources.pids.map(i64::from),
        }
    }

    /// For a container that is there: what is left out of an update stays as it is.
    fn changed(limits: &'a Relimit, cpus: Option<&'a str>) -> Self {
        let to = &limits.to;
        let quota = limits.touches(|one| one.cpus_milli).then(|| to.cpus_milli.map_or(-1, quota));
        let memory = limits.touches(|one| one.memory_bytes).then(|| memory(to));
        let reserves = limits.touches(|one| one.memory_reservation_bytes);
        let cpuset = limits.touches(|one| one.cpuset.clone());
        let pids = limits.touches(|one| one.pids);
        Self {
            cpu_period: quota.map(|_| PERIOD_US),
            cpu_quota: quota,
            memory: memory.map(|[memory, _]| memory),
            memory_reservation: reserves.then(|| reservation(to)),
            memory_swap: memory.map(|[_, swap]| swap),
            cpuset_cpus: to.cpuset.as_deref().or(cpus).filter(|_| cpuset),
            pids_limit: pids.then(|| to.pids.map_or(-1, i64::from)),
        }
    }
}

fn quota(milli: u32) -> i64 {
    i64::from(milli) * (PERIOD_US / 1_000).cast_signed()
}

fn reservation(resources: &Resources) -> i64 {
    resources.memory_reservation_bytes.map_or(-1, u64::cast_signed)
}

/// Memory, and memory and swap together: twice as much where that is not declared, as engines have
/// it for a container that they make.
fn memory(resources: &Resources) -> [u64; 2] {
    match (resources.memory_bytes, resources.memory_swap_bytes) {
        (Some(memory), swap) => [memory, swap.unwrap_or(memory.saturating_mul(2).min(NO_LIMIT[1]))],
        (None, _) => NO_LIMIT,
    }
}

/// The same for Podman, whose update has a path and words of its own.
#[derive(Serialize)]
struct PodmanLimits<'a> {
    memory: PodmanMemory,
    cpu: PodmanCpu<'a>,
    pids: PodmanPids,
}

#[derive(Serialize)]
struct PodmanMemory {
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    swap: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reservation: Option<i64>,
}

#[derive(Serialize)]
struct PodmanCpu<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    period: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quota: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cpus: Option<&'a str>,
}

#[derive(Serialize)]
struct PodmanPids {
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<i64>,
}

impl<'a> PodmanLimits<'a> {
    fn new(limits: Limits<'a>) -> Self {
        let Limits { memory, memory_swap, memory_reservation: reservation, .. } = limits;
        // No limit is, for one that Podman makes, one of its own.
        let pids = limits.pids_limit.map(|pids| if pids < 0 { podman::PIDS } else { pids });
        Self {
            memory: PodmanMemory { limit: memory, swap: memory_swap, reservation },
            cpu: PodmanCpu {
                period: limits.cpu_period,
                quota: limits.cpu_quota,
                cpus: limits.cpuset_cpus,
            },
            pids: PodmanPids { limit: pids },
        }
    }
}

impl Docker {
    pub(in crate::engine) fn limit(&self, id: &ContainerId, limits: &Relimit) -> Result<(), Fault> {
        let cpus = capacity::cpus_online();
        let path = url::container(id.as_str());
        let limits = Limits::changed(limits, cpus.as_deref());
        let post = |target| Ask::post("limit container", id.as_str(), target);
        let flavour = self.transport.flavour();
        let ask = match flavour {
            Flavour::Docker => post(format!("{path}/update")).json(&limits),
            Flavour::Podman => {
                post(format!("/libpod{path}/update")).json(&PodmanLimits::new(limits))
            }
        }?;
        let reply = self.transport.call(&ask)?;
        let kind = match reply.status {
            200 | 201 => return Ok(()),
            400 => FaultKind::Refused,
            404 => FaultKind::NoContainer,
            // Docker changes those of what does not run, and says so of limits that exclude others.
            409 if flavour == Flavour::Podman => FaultKind::Conflict,
            409 => FaultKind::Refused,
            _ => FaultKind::Trouble,
        };
        Err(reply.fault(kind, &ask))
    }

    /// Podman changes the limits of what is set up alone, and forgets them when that ends: so it is
    /// set up first, which its start would do else.
    pub(in crate::engine) fn limit_next_run(
        &self,
        id: &ContainerId,
        limits: &Relimit,
    ) -> Result<(), Fault> {
        if self.transport.flavour() == Flavour::Podman {
            // A late cleanup of the previous run would undo the init, and the new limits with it.
            self.look_after_cleanup(id.as_str(), podman::awaits_cleanup)?;
            let target = format!("/libpod{}/init", url::container(id.as_str()));
            let ask = Ask::post("set up container", id.as_str(), target);
            let reply = self.call_on_network(&ask)?;
            // 304: an agent that died did it.
            if !matches!(reply.status, 204 | 304) {
                let kind =
                    if reply.status == 404 { FaultKind::NoContainer } else { FaultKind::Trouble };
                return Err(reply.fault(kind, &ask));
            }
        }
        self.limit(id, limits)
    }
}
