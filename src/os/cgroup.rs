//! Reads the CPU time and memory usage of containers directly from the kernel's cgroup files,
//! without calling the container engine.
//!
//! Sampling a container takes two small reads on file descriptors that stay open. Memory is what
//! the kernel charges to the cgroup, including the page cache. Subtracting the inactive cache, as
//! `docker stats` does, would need a third and much larger read.

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::limits::STATS_KEPT_OPEN;

mod layout;
pub mod limited;

use layout::{Mount, UsageFiles};
pub use layout::{container_processes, is_in_container};

/// The resource usage of one container. A value that is unreadable or not yet known is `None`.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Usage {
    /// CPU usage since the previous sample, in percent of one core. `None` in a container's first
    /// sample.
    pub cpu_percent: Option<f64>,
    /// Total CPU time that the container has used, in nanoseconds.
    pub cpu_ns: Option<u64>,
    /// Memory usage in bytes. `None` if the kernel's memory accounting is disabled, which is the
    /// default on some boards.
    pub memory_bytes: Option<u64>,
}

/// Samples the CPU and memory usage of containers, and keeps their cgroup files open between
/// samples.
#[derive(Debug)]
pub struct Sampler {
    proc: PathBuf,
    tracked: HashMap<String, TrackedContainer>,
    round: u64,
}

/// The cgroup files and the previous CPU reading of one sampled container.
#[derive(Debug)]
struct TrackedContainer {
    pid: u32,
    /// The last round of CPU and memory sampling that included this container.
    round: u64,
    cpu: Option<Counter>,
    memory: Option<Counter>,
    /// The container's previous CPU usage sample, as total CPU time in nanoseconds and boot-clock
    /// time in milliseconds.
    last: Option<(u64, u64)>,
}

/// A cgroup file that contains a numeric counter.
#[derive(Debug)]
struct Counter {
    path: PathBuf,
    /// The open cgroup file. `None` if too many files were already open, in which case the file is
    /// reopened for each read.
    file: Option<File>,
    format: Format,
}

/// The text format of a cgroup counter file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Format {
    /// A cgroup file that contains a single number, such as `memory.current`.
    Plain,
    /// A cgroup v2 `cpu.stat` file, whose `usage_usec` value is read and converted to nanoseconds.
    CpuStat,
}

/// The cgroup version that holds the host's resource controllers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Version {
    /// cgroup v1, including the hybrid layout.
    V1,
    /// cgroup v2, the unified hierarchy.
    V2,
}

impl Version {
    /// Returns the cgroup version of this host.
    pub fn of_host() -> Self {
        if Path::new("/sys/fs/cgroup/cgroup.controllers").exists() { Self::V2 } else { Self::V1 }
    }

    /// Returns the value that removes a container's memory reservation in an OCI resource update.
    ///
    /// runc treats 0 as unchanged and -1 as the maximum. The maximum is the default on cgroup v1,
    /// but on v2 it protects all of the container's memory. On v2 the value is therefore 1 byte,
    /// which the kernel rounds down to 0.
    pub fn no_memory_reservation(self) -> i64 {
        match self {
            Self::V1 => -1,
            Self::V2 => 1,
        }
    }
}

/// Returns the names of the cgroup controllers that are mounted on this host, such as `memory`.
pub fn controllers() -> Vec<String> {
    let root = Path::new("/sys/fs/cgroup");
    match std::fs::read_to_string(root.join("cgroup.controllers")) {
        Ok(names) => names.split_whitespace().map(str::to_owned).collect(),
        // On cgroup v1, each controller has a directory, or a symlink to one, under its name.
        Err(_) => {
            let entries = root.read_dir().into_iter().flatten().flatten();
            entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
        }
    }
}

/// Returns whether process `pid` is alive and belongs to container `id`. A zombie (exited but not
/// yet reaped) does not count as alive, although it still has its PID.
pub fn is_alive_in_container(proc: &Path, pid: u32, id: &str) -> bool {
    is_in_container(proc, pid, id) && !layout::has_exited(proc, pid)
}

impl Sampler {
    /// Creates a sampler of container CPU and memory usage that uses the proc file system mounted
    /// at `proc`.
    pub fn new(proc: impl Into<PathBuf>) -> Self {
        Self { proc: proc.into(), tracked: HashMap::new(), round: 0 }
    }

    /// Samples the CPU and memory usage of each of `containers`, given as container ID and PID, and
    /// passes it to `report`. `tick_ms` is the current boot-clock time in milliseconds.
    ///
    /// A container is skipped if its process is gone or its PID has been reused. State kept for
    /// containers that are no longer in `containers` is dropped.
    pub fn sample<'a>(
        &mut self,
        containers: impl IntoIterator<Item = (&'a str, u32)>,
        tick_ms: u64,
        report: &mut dyn FnMut(&'a str, Usage),
    ) {
        self.round += 1;
        // The mount table, needed to find a container's cgroup, is read at most once per round of
        // usage sampling, and only if there is a new container.
        let mut mounts = None;
        for (id, pid) in containers {
            match self.sample_container(id, pid, tick_ms, &mut mounts) {
                Some(usage) => report(id, usage),
                None => drop(self.tracked.remove(id)),
            }
        }
        self.tracked.retain(|_, tracked| tracked.round == self.round);
    }

    fn sample_container(
        &mut self,
        id: &str,
        pid: u32,
        tick_ms: u64,
        mounts: &mut Option<Vec<Mount>>,
    ) -> Option<Usage> {
        if let Some(tracked) = self.tracked.get_mut(id).filter(|tracked| tracked.pid == pid) {
            tracked.round = self.round;
            return tracked.sample(tick_ms);
        }
        // PID 0 is not a process, and an empty container ID would match every cgroup path.
        if pid == 0 || id.is_empty() {
            return None;
        }
        let mounts = mounts.get_or_insert_with(|| layout::mounts(&self.proc).unwrap_or_default());
        let files = layout::find(&self.proc, mounts, id, pid)?;
        let keep_open = self.tracked.len() < STATS_KEPT_OPEN;
        let mut tracked = TrackedContainer::open(files, pid, self.round, keep_open);
        let usage = tracked.sample(tick_ms);
        self.tracked.insert(id.to_owned(), tracked);
        usage
    }
}

impl TrackedContainer {
    fn open(files: UsageFiles, pid: u32, round: u64, keep_open: bool) -> Self {
        let counter = |(path, format)| Counter::open(path, format, keep_open);
        let (cpu, memory) = (files.cpu.and_then(counter), files.memory.and_then(counter));
        Self { pid, round, cpu, memory, last: None }
    }

    /// Reads the container's current CPU and memory usage. Returns `None` if none of its cgroup
    /// files is readable, which means that the cgroup is gone.
    fn sample(&mut self, tick_ms: u64) -> Option<Usage> {
        let cpu_ns = self.cpu.as_ref().and_then(Counter::read);
        let memory_bytes = self.memory.as_ref().and_then(Counter::read);
        if cpu_ns.is_none() && memory_bytes.is_none() {
            return None;
        }
        let now = cpu_ns.map(|ns| (ns, tick_ms));
        let cpu_percent = self.last.zip(now).and_then(|(last, now)| percent(last, now));
        self.last = now;
        Some(Usage { cpu_percent, cpu_ns, memory_bytes })
    }
}

impl Counter {
    /// Opens a cgroup counter file. Returns `None` if the file is missing or cannot be opened.
    fn open(path: PathBuf, format: Format, keep_open: bool) -> Option<Self> {
        let file = File::open(&path).ok()?;
        Some(Self { path, file: keep_open.then_some(file), format })
    }

    fn read(&self) -> Option<u64> {
        // 128 bytes are enough for a cgroup file that holds a single number, or for the first lines
        // of `cpu.stat`.
        let mut buffer = [0; 128];
        let length = match &self.file {
            Some(file) => file.read_at(&mut buffer, 0),
            None => File::open(&self.path).ok()?.read_at(&mut buffer, 0),
        };
        let text = std::str::from_utf8(&buffer[..length.ok()?]).ok()?;
        self.format.parse(text)
    }
}

impl Format {
    fn parse(self, text: &str) -> Option<u64> {
        match self {
            Self::Plain => text.trim_end().parse().ok(),
            Self::CpuStat => {
                let value = text.lines().find_map(|line| line.strip_prefix("usage_usec "))?;
                value.parse::<u64>().ok()?.checked_mul(1_000)
            }
        }
    }
}

/// Returns the CPU usage between two samples, in percent of one core. Each sample is `(CPU time in
/// ns, boot-clock time in ms)`.
///
/// Returns `None` if no time has passed, or if the CPU counter decreased, which means that it was
/// reset.
fn percent(last: (u64, u64), now: (u64, u64)) -> Option<f64> {
    let used_ns = now.0.checked_sub(last.0)?;
    let elapsed_ms = now.1.checked_sub(last.1).filter(|ms| *ms > 0)?;
    // Converting the CPU time used between two samples to `f64` is exact below 2^53 ns, which is
    // 104 days of one core's time.
    Some(used_ns as f64 / (elapsed_ms as f64 * 1e6) * 100.0)
}

#[cfg(test)]
mod tests;
