//! Reads the CPU and memory capacity of the host.

use std::fs;

/// Returns the host's online CPUs as a list such as `0-3`, or `None` if the kernel does not report
/// them.
pub fn cpus_online() -> Option<String> {
    let text = fs::read_to_string("/sys/devices/system/cpu/online").ok()?;
    Some(text.trim().to_owned()).filter(|cpus| !cpus.is_empty())
}

/// Returns the host's total memory in bytes, or `None` if the kernel does not report it.
pub fn memory_bytes() -> Option<u64> {
    meminfo_bytes("MemTotal:")
}

/// Returns the kernel's estimate of the memory that new processes can use, in bytes.
pub fn available_memory_bytes() -> Option<u64> {
    meminfo_bytes("MemAvailable:")
}

fn meminfo_bytes(label: &str) -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1 << 10)
}

#[cfg(test)]
mod tests {
    #[test]
    fn reads_cpus_and_memory_of_this_host() {
        assert!(super::cpus_online().is_some_and(|cpus| cpus.starts_with(char::is_numeric)));
        assert!(super::memory_bytes().is_some_and(|bytes| bytes > 64 << 20));
    }
}
