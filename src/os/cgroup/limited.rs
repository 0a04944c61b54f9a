//! Reads the resource limits that the kernel actually enforces on a container, from its cgroup
//! files.

use std::path::Path;

use super::layout;

/// A container's resource limits as set in its cgroup. A limit that is not set or cannot be read is
/// `None`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CgroupLimits {
    /// The memory limit in bytes.
    pub memory_bytes: Option<u64>,
    /// The combined limit on memory and swap, in bytes. `None` if the kernel has no swap
    /// accounting, and `Some(None)` if there is no limit.
    pub memory_swap_bytes: Option<Option<u64>>,
    /// The memory protected from reclaim, in bytes, or `u64::MAX` for all of it. `None` on cgroup
    /// v1, where some kernels discard the setting.
    pub memory_low_bytes: Option<u64>,
    /// The CPU quota in thousandths of a CPU.
    pub cpus_milli: Option<u64>,
    /// The CPUs that the container may run on, as a list such as `0-1,3`.
    pub cpuset: Option<String>,
    /// The maximum number of processes and threads in the container.
    pub pids: Option<u64>,
}

/// Memory limits at or above this value mean "unlimited", which cgroup v1 reports as a very large
/// number.
const NO_MEMORY_LIMIT: u64 = 1 << 62;

/// A CPU limit, in thousandths of a CPU, that no device can reach, and so means "unlimited".
pub const NO_CPU_LIMIT_MILLI: u32 = 1_024_000;

/// The smallest memory reservation that Docker accepts, in bytes. It stands for "no reservation"
/// on cgroup v2, where Docker cannot remove one from a running container.
pub const MIN_RESERVATION_BYTES: u64 = 6 << 20;

/// Reads the cgroup limits of container `id`, whose process is `pid`. Returns `None` if that
/// process has exited.
pub fn read_limits(proc: &Path, id: &str, pid: u32) -> Option<CgroupLimits> {
    if !layout::is_in_container(proc, pid, id) {
        return None;
    }
    let mounts = layout::mounts(proc).ok()?;
    // Reads one of the container's cgroup files on each level, given the cgroup v1 controller, the
    // v1 file name and the v2 file name.
    let read = |controller, v1_file, v2_file| {
        layout::read(proc, &mounts, id, pid, (controller, v1_file, v2_file))
    };
    let lowest = |texts: &[String]| texts.iter().filter_map(|text| text.parse::<u64>().ok()).min();
    let bytes = |texts: &[String]| lowest(texts).filter(|bytes| *bytes < NO_MEMORY_LIMIT);
    let memory_bytes = bytes(&read("memory", "memory.limit_in_bytes", "memory.max"));
    // cgroup v1 limits memory and swap together, while v2 limits swap separately. Only one of the
    // two files exists.
    let [combined, swap_only, low] =
        ["memory.memsw.limit_in_bytes", "memory.swap.max", "memory.low"]
            .map(|file| Some(read("memory", file, file)).filter(|texts| !texts.is_empty()));
    let sum = |swap: Vec<String>| Some(memory_bytes? + bytes(&swap)?);
    let quotas = read("cpu", "cpu.cfs_quota_us", "cpu.max");
    let periods = read("cpu", "cpu.cfs_period_us", "cpu.max");
    let cpus = quotas.iter().zip(&periods).filter_map(|(quota, period)| cpus_milli(quota, period));
    Some(CgroupLimits {
        memory_bytes,
        memory_swap_bytes: combined.map(|combined| bytes(&combined)).or(swap_only.map(sum)),
        memory_low_bytes: low.map(|low| lowest(&low).unwrap_or(u64::MAX)),
        cpus_milli: cpus.min().filter(|milli| *milli < u64::from(NO_CPU_LIMIT_MILLI)),
        cpuset: read("cpuset", "cpuset.cpus", "cpuset.cpus.effective").pop(),
        pids: lowest(&read("pids", "pids.max", "pids.max")),
    })
}

/// Converts a CPU quota and period to thousandths of a CPU. On cgroup v2, both arguments are the
/// contents of `cpu.max`, which has the quota first and the period last.
fn cpus_milli(quota: &str, period: &str) -> Option<u64> {
    let quota: u64 = quota.split(' ').next()?.parse().ok()?;
    let period: u64 = period.rsplit(' ').next()?.parse().ok()?;
    quota.checked_mul(1_000)?.checked_div(period)
}
