//! What the kernel limits a container to.

use std::path::Path;

use super::layout;

/// Limits of a container, as its control group has them. What is not limited, or not there to be
/// read, is absent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CgroupLimits {
    /// Memory in bytes.
    pub memory_bytes: Option<u64>,
    /// Memory and swap together in bytes; `None`: the kernel does not count swap.
    pub memory_swap_bytes: Option<Option<u64>>,
    /// Processor time in thousandths of a processor.
    pub cpus_milli: Option<u64>,
    /// The processors it may run on, as `0-1,3`.
    pub cpuset: Option<String>,
    /// Processes and threads.
    pub pids: Option<u64>,
}

/// A limit of memory beyond this is none: version 1 has a number for that.
const NO_MEMORY_LIMIT: u64 = 1 << 62;

/// Reads the limits of the container `id`, whose process is `pid`; `None`: it has ended.
pub fn read_limits(proc: &Path, id: &str, pid: u32) -> Option<CgroupLimits> {
    if !layout::is_in_container(proc, id, pid) {
        return None;
    }
    let mounts = layout::mounts(proc).ok()?;
    // Controller and file of version 1, and the file of version 2.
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
    // Version 1 counts swap with the memory, version 2 apart from it. Neither has the other's file.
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
