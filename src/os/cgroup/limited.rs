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

/// Reads the cgroup limits of container `id`, whose process is `pid`. Returns `None` if that
/// process has exited.
pub fn read_limits(proc: &Path, id: &str, pid: u32) -> Option<CgroupLimits> {
    if !layout::is_in_container(proc, pid, id) {
        return None;
    }
    let mounts = layout::mounts(proc).ok()?;
    // Reads one of the container's cgroup files, given the cgroup v1 controller, the v1 file name
    // and the v2 file name.
    let read = |controller, v1_file, v2_file| {
        layout::read(proc, &mounts, id, pid, (controller, v1_file, v2_file))
    };
    let number = |text: Option<String>| text.and_then(|text| text.parse::<u64>().ok());
    let quota = read("cpu", "cpu.cfs_quota_us", "cpu.max");
    let (quota, period) = match quota.as_deref().and_then(|text| text.split_once(' ')) {
        Some((quota, period)) => (quota.parse().ok(), period.parse().ok()),
        None => (number(quota), number(read("cpu", "cpu.cfs_period_us", "cpu.max"))),
    };
    let bytes = |text| number(text).filter(|bytes| *bytes < NO_MEMORY_LIMIT);
    let memory_bytes = bytes(read("memory", "memory.limit_in_bytes", "memory.max"));
    // cgroup v1 limits memory and swap together, while v2 limits swap separately. Only one of the
    // two files exists.
    let [combined, swap_only] =
        ["memory.memsw.limit_in_bytes", "memory.swap.max"].map(|file| read("memory", file, file));
    let sum = |swap| Some(memory_bytes? + bytes(Some(swap))?);
    Some(CgroupLimits {
        memory_bytes,
        memory_swap_bytes: combined.map(|combined| bytes(Some(combined))).or(swap_only.map(sum)),
        cpus_milli: quota
            .zip(period)
            .map(|(quota, period): (u64, u64)| quota * 1_000 / period.max(1)),
        cpuset: read("cpuset", "cpuset.cpus", "cpuset.cpus.effective"),
        pids: number(read("pids", "pids.max", "pids.max")),
    })
}
