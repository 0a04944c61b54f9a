//! Reads the memory, CPU and I/O usage of a running process from `/proc`.

use std::collections::BTreeMap;
use std::fs;

use crate::Result;
use crate::report::Report;

/// Memory of a process in KiB.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// Resident set size, including pages shared with other processes.
    pub rss: u64,
    /// Proportional set size: resident memory, with each shared page divided among the processes
    /// that use it.
    pub pss: u64,
    /// Resident memory that no file backs, so that the kernel cannot evict it without swap.
    pub anonymous: u64,
    /// Peak resident set size.
    pub peak: u64,
    /// The process's private writable memory (heap and stacks), whether used or not. The kernel
    /// counts all of it when overcommit is disabled.
    pub data: u64,
}

/// Resource usage of a process since it started. The per-thread values omit threads that have
/// exited.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    /// CPU time in nanoseconds, by thread name.
    pub cpu_ns: BTreeMap<String, u64>,
    /// Number of wakeups (voluntary context switches), by thread name.
    pub wakeups: BTreeMap<String, u64>,
    /// The number of bytes that the process has written to storage.
    pub bytes_written: u64,
}

/// The benchmark goals for the memory usage of a process, in MiB. `None` means no goal.
#[derive(Clone, Copy, Default)]
pub struct MemoryGoals {
    pub rss: Option<f64>,
    pub anonymous: Option<f64>,
}

/// Prints the memory usage of process `pid` next to `goals`. Each line includes `label`, such as
/// "100 workloads".
pub fn report_memory(report: &mut Report, label: &str, pid: u32, goals: MemoryGoals) -> Result<()> {
    let Memory { rss, pss, anonymous, peak, data } = memory(pid)?;
    for (name, kib, goal) in [
        ("RSS", rss, goals.rss),
        ("anonymous", anonymous, goals.anonymous),
        ("PSS", pss, None),
        ("peak", peak, None),
        ("reserved", data, None),
    ] {
        report.figure(&format!("memory, {label}: {name}"), kib as f64 / 1_024.0, "MiB", goal);
    }
    Ok(())
}

/// Reads the memory usage of process `pid`.
pub fn memory(pid: u32) -> Result<Memory> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let rollup = fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
    Ok(Memory {
        rss: field(&status, "VmRSS:")?,
        anonymous: field(&status, "RssAnon:")?,
        pss: field(&rollup, "Pss:")?,
        peak: field(&status, "VmHWM:")?,
        data: field(&status, "VmData:")?,
    })
}

/// Reads the CPU time, wakeups and written bytes of process `pid`.
pub fn usage(pid: u32) -> Result<Usage> {
    let mut total = Usage::default();
    for entry in fs::read_dir(format!("/proc/{pid}/task"))? {
        let thread = entry?.path();
        let name = fs::read_to_string(thread.join("comm"))?.trim().to_owned();
        let status = fs::read_to_string(thread.join("status"))?;
        // Read CPU time from `schedstat`. `utime` and `stime` count in steps of 10 ms, which is too
        // coarse: one step is a third of the benchmark's goal for idle CPU time.
        let schedule = fs::read_to_string(thread.join("schedstat"))?;
        let cpu: u64 = schedule.split(' ').next().unwrap_or_default().parse()?;
        *total.cpu_ns.entry(name.clone()).or_default() += cpu;
        *total.wakeups.entry(name).or_default() += field(&status, "voluntary_ctxt_switches:")?;
    }
    total.bytes_written = field(&fs::read_to_string(format!("/proc/{pid}/io"))?, "write_bytes:")?;
    Ok(total)
}

impl Usage {
    /// Returns the CPU time, wakeups and written bytes accumulated since the earlier sample
    /// `before`.
    pub fn since(&self, before: &Self) -> Self {
        Self {
            cpu_ns: subtract(&self.cpu_ns, &before.cpu_ns),
            wakeups: subtract(&self.wakeups, &before.wakeups),
            bytes_written: self.bytes_written.saturating_sub(before.bytes_written),
        }
    }
}

fn subtract(now: &BTreeMap<String, u64>, before: &BTreeMap<String, u64>) -> BTreeMap<String, u64> {
    let before = |name| before.get(name).copied().unwrap_or(0);
    now.iter().map(|(name, n)| (name.clone(), n.saturating_sub(before(name)))).collect()
}

/// Returns the number that follows `name` at the start of a line in a `/proc` file.
fn field(text: &str, name: &str) -> Result<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let word = line.and_then(|line| line.split_whitespace().next());
    Ok(word.ok_or_else(|| format!("field {name} not found in /proc"))?.parse()?)
}
