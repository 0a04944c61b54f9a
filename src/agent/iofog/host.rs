//! Gathers the facts about the device that go into status reports for the ioFog Controller.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::path::Path;

use crate::domain::iofog::HostFacts;
use crate::domain::resources::cpuset;
use crate::domain::time::BootInstant;
use crate::os::http::remote::RemoteUrl;
use crate::os::{capacity, clock, disk, process};

/// An address that is reserved for documentation, and therefore reached by the default route.
const DEFAULT_ROUTE_PROBE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// Reads the device's CPU, memory, disk and IP address for status reports to the ioFog Controller.
/// CPU usage is measured since the previous sample.
pub struct HostSampler {
    /// The device's IP address is its source address on the route to this destination.
    destination: IpAddr,
    /// The agent's CPU time and the elapsed time at the previous sample, in seconds.
    agent_cpu: Option<(f64, f64)>,
    /// The device's busy and total CPU time at the previous sample, in clock ticks.
    device_cpu: Option<(f64, f64)>,
}

impl HostSampler {
    pub fn new(controller_url: &str) -> Self {
        let url = RemoteUrl::parse(controller_url).ok().filter(|url| !url.is_loopback());
        let destination = url.and_then(|url| url.host().parse().ok());
        let destination = destination.unwrap_or(DEFAULT_ROUTE_PROBE);
        Self { destination, agent_cpu: None, device_cpu: None }
    }

    /// Returns the device's current resource usage and IP address. Disk space is that of the file
    /// system that contains `dir`.
    pub fn sample(&mut self, dir: &Path, agent_started_at: BootInstant) -> HostFacts {
        let (agent, now_ms) = (process::usage(), clock::boot_ms());
        let agent_cpu = agent.cpu_seconds.map(|used| (used, now_ms as f64 / 1_000.0));
        let kernel_version = fs::read_to_string("/proc/sys/kernel/osrelease").ok();
        HostFacts {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            agent_uptime_ms: BootInstant(now_ms).since(agent_started_at).0,
            agent_memory_bytes: agent.resident_bytes,
            agent_cpu_percent: percent_since(&mut self.agent_cpu, agent_cpu),
            cpu_percent: percent_since(&mut self.device_cpu, device_cpu_ticks()),
            cpus: capacity::cpus_online().map(|online| cpuset::parse(&online).len() as u64),
            total_memory_bytes: capacity::memory_bytes(),
            available_memory_bytes: capacity::available_memory_bytes(),
            total_disk_bytes: disk::total_bytes(dir).ok(),
            available_disk_bytes: disk::free_bytes(dir).ok(),
            ip_address: source_address(self.destination).map(|ip| ip.to_string()),
            kernel_version: kernel_version.map(|text| text.trim().to_owned()),
        }
    }
}

/// Replaces the `previous` pair of used and total time, and returns the usage between the two.
fn percent_since(previous: &mut Option<(f64, f64)>, current: Option<(f64, f64)>) -> Option<f64> {
    let (before, after) = std::mem::replace(previous, current).zip(current)?;
    (after.1 > before.1).then(|| (after.0 - before.0).max(0.0) * 100.0 / (after.1 - before.1))
}

/// Returns the busy and the total time of all CPUs since boot. See proc_stat(5).
fn device_cpu_ticks() -> Option<(f64, f64)> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    let fields = stat.lines().next()?.split_whitespace().skip(1).take(8);
    let ticks: Vec<f64> = fields.filter_map(|field| field.parse().ok()).collect();
    let (total, idle) = (ticks.iter().sum::<f64>(), ticks.get(3..5)?.iter().sum::<f64>());
    Some((total - idle, total))
}

/// Asks the kernel which source address it would use. Connecting a UDP socket sends no packet.
fn source_address(destination: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = match destination {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((destination, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_usage_needs_two_samples_at_different_times() {
        let mut previous = None;
        let samples = [(1.0, 10.0), (2.0, 14.0), (2.0, 14.0), (1.0, 15.0)];
        let usage = samples.map(|sample| percent_since(&mut previous, Some(sample)));
        assert_eq!(usage, [None, Some(25.0), None, Some(0.0)]);
    }
}
