//! Reads information about processes from the kernel, such as this process's resource usage.

use std::fs;

use nix::time::{ClockId, clock_gettime};

/// The resource usage of this process. A value that the kernel does not report is `None`.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct ProcessUsage {
    /// Total CPU time used by this process, in seconds.
    pub cpu_seconds: Option<f64>,
    /// The resident memory of this process, in bytes.
    pub resident_bytes: Option<u64>,
    pub threads: Option<u64>,
    /// The number of file descriptors that this process has open.
    pub descriptors: Option<u64>,
}

/// Returns the current resource usage of this process.
pub fn usage() -> ProcessUsage {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let time = clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID).ok();
    ProcessUsage {
        cpu_seconds: time.map(|time| std::time::Duration::from(time).as_secs_f64()),
        resident_bytes: status_field(&status, "VmRSS:").map(|kib| kib << 10),
        threads: status_field(&status, "Threads:"),
        // Count one descriptor less, because listing `/proc/self/fd` itself opens one.
        descriptors: fs::read_dir("/proc/self/fd").ok().map(|all| all.skip(1).count() as u64),
    }
}

/// Returns the resident memory of this process that no file backs, in bytes.
pub fn anonymous_bytes() -> Option<u64> {
    status_field(&fs::read_to_string("/proc/self/status").ok()?, "RssAnon:").map(|kib| kib << 10)
}

fn status_field(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// One thread of this process, as reported by `/proc`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Thread {
    /// The kernel's thread ID (TID).
    pub id: i32,
    pub name: String,
    /// The thread's scheduler state: `R` is running or runnable, `S` is sleeping, and `D` is
    /// waiting for disk I/O. See proc(5).
    pub state: char,
    /// Total CPU time used by the thread, in milliseconds.
    pub cpu_ms: u64,
}

/// The unit of CPU times in `/proc`, in milliseconds. Linux always reports hundredths of a second,
/// regardless of its internal tick rate.
const TICK_MS: u64 = 10;

/// Returns when process `pid` started, in milliseconds on the boot clock.
pub fn started_at_ms(pid: u32) -> Option<u64> {
    stat_field(pid, 22).map(|ticks| ticks * TICK_MS)
}

/// Returns the command line of each child process of `parent`, with a space after each argument.
pub fn command_lines_of_children(parent: u32) -> Vec<String> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
        .filter(|pid| stat_field(*pid, 4) == Some(u64::from(parent)))
        .filter_map(|pid| fs::read_to_string(format!("/proc/{pid}/cmdline")).ok())
        .map(|line| line.replace('\0', " "))
        .collect()
}

/// Returns the numeric field of `/proc/PID/stat` that has this number in proc(5).
fn stat_field(pid: u32, number: usize) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // Field 2 is the command name in parentheses, which can contain any character.
    stat.rsplit_once(") ")?.1.split(' ').nth(number - 3)?.parse().ok()
}

/// Returns all threads of this process except the calling thread.
pub fn other_threads() -> Vec<Thread> {
    let own_id = nix::unistd::gettid().as_raw();
    let all = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let all =
        all.filter_map(|entry| parse_thread(&fs::read_to_string(entry.path().join("stat")).ok()?));
    all.filter(|thread| thread.id != own_id).collect()
}

fn parse_thread(stat: &str) -> Option<Thread> {
    let (id, rest) = stat.split_once(" (")?;
    // The thread name in a `stat` line can contain any character, so split at the last closing
    // parenthesis.
    let (name, fields) = rest.rsplit_once(") ")?;
    let mut fields = fields.split(' ');
    let state = fields.next()?.chars().next()?;
    let ticks: u64 = fields.skip(10).take(2).filter_map(|time| time.parse::<u64>().ok()).sum();
    Some(Thread { id: id.parse().ok()?, name: name.to_owned(), state, cpu_ms: ticks * TICK_MS })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_stat_with_parentheses_in_thread_name() {
        let stat = "17 (a) b (c) S 1 17 17 0 -1 4194368 5 0 0 0 12 3 7 7 20 0";
        let read = Thread { id: 17, name: "a) b (c".to_owned(), state: 'S', cpu_ms: 150 };
        assert_eq!((parse_thread(stat), parse_thread("17 (a")), (Some(read), None));
    }
}
