//! This process as the kernel sees it: what it uses, and its threads.

use std::fs;

use nix::time::{ClockId, clock_gettime};

/// What it uses. What `/proc` does not tell is absent.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct ProcessUsage {
    /// Processor time in seconds.
    pub cpu_seconds: Option<f64>,
    /// Resident memory in bytes.
    pub resident_bytes: Option<u64>,
    /// Threads.
    pub threads: Option<u64>,
    /// Open files.
    pub descriptors: Option<u64>,
}

/// What it uses now.
pub fn usage() -> ProcessUsage {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let time = clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID).ok();
    ProcessUsage {
        cpu_seconds: time.map(|time| std::time::Duration::from(time).as_secs_f64()),
        resident_bytes: status_field(&status, "VmRSS:").map(|kib| kib << 10),
        threads: status_field(&status, "Threads:"),
        // One of them is the folder itself.
        descriptors: fs::read_dir("/proc/self/fd").ok().map(|all| all.skip(1).count() as u64),
    }
}

fn status_field(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// One of its threads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Thread {
    /// Its number with the kernel.
    pub id: i32,
    /// Its name.
    pub name: String,
    /// `R`: it runs or could, `S`: it sleeps, `D`: it waits for a disk; see proc(5).
    pub state: char,
    /// Processor time so far, in milliseconds.
    pub cpu_ms: u64,
}

/// Linux tells times in hundredths of a second, whatever its own tick is.
const TICK_MS: u64 = 10;

/// All its threads but the one that asks.
pub fn other_threads() -> Vec<Thread> {
    let own_id = nix::unistd::gettid().as_raw();
    let all = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let all =
        all.filter_map(|entry| parse_thread(&fs::read_to_string(entry.path().join("stat")).ok()?));
    all.filter(|thread| thread.id != own_id).collect()
}

fn parse_thread(stat: &str) -> Option<Thread> {
    let (id, rest) = stat.split_once(" (")?;
    // The name may have anything in it.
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
