//! The stats sampler thread. Reads the CPU and memory usage of running workloads from their cgroups
//! every 10 s. Also checks that their processes still exist, that their mounts are not stale, that
//! the device's policy allows them, and that the agent's other threads make progress.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use parking_lot::RwLock;

use super::stale_mounts;
use crate::agent::AgentContext;
use crate::api::backend::Usage;
use crate::api::backend::usage_history::UsageHistory;
use crate::domain::engine::pid_check::PidChecker;
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::protocol::Event;
use crate::domain::status::WorkloadStatus;
use crate::domain::time::BootInstant;
use crate::limits::SAMPLES_PER_PID_CHECK;
use crate::os::cgroup::{self, Sampler};
use crate::os::clock;

/// The CPU and memory samples, shared between the stats sampler and their readers.
pub type UsageSamples = Arc<RwLock<UsageTable>>;

/// The CPU and memory usage of the workloads.
#[derive(Default)]
pub struct UsageTable {
    /// The latest sample of each running workload.
    pub latest: HashMap<Uid, Usage>,
    /// The last hour of each workload that has run. Boxed, so that the map's spare capacity is
    /// small.
    pub history: HashMap<Uid, Box<UsageHistory>>,
}

impl UsageTable {
    /// Stores the samples taken at `now`, and drops the history of workloads that no longer exist.
    fn record(&mut self, latest: HashMap<Uid, Usage>, existing: &HashSet<&Uid>, now: BootInstant) {
        self.history.retain(|uid, _| existing.contains(uid));
        for uid in latest.keys() {
            self.history.entry(uid.clone()).or_default();
        }
        for (uid, history) in &mut self.history {
            let usage = latest.get(uid);
            let cpu_percent = usage.and_then(|usage| usage.cpu_percent);
            history.record(now, cpu_percent, usage.and_then(|usage| usage.memory_bytes));
        }
        self.latest = latest;
    }
}

/// Starts the stats sampler thread, which exits when `stopped` disconnects.
pub fn start(
    context: &AgentContext,
    usage_samples: UsageSamples,
    stopped: Receiver<()>,
) -> io::Result<JoinHandle<()>> {
    let period = Duration::from(context.timing.stats);
    context.spawn("stats", move |context| {
        let mut sampler = Sampler::new("/proc");
        let mut pid_checker = PidChecker::default();
        let (mut round, mut stalled, mut violations) = (0_u64, Vec::new(), Vec::new());
        while stopped.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
            let statuses = context.status_cache.workloads();
            let latest = sample(&mut sampler, &statuses);
            let existing = statuses.iter().map(|status| &status.uid).collect();
            usage_samples.write().record(latest, &existing, BootInstant(clock::boot_ms()));
            let running = statuses.iter().flat_map(|status| status.processes());
            for (id, pid) in pid_checker.check(running, is_process_alive) {
                // Drop the report of a vanished container process if the reconciler's inbox is
                // full. A later check detects it again.
                context.try_send(Event::ProcessGone(id, pid));
            }
            let found = context.pools.stalled(context.timing.monitor_stall);
            if found != stalled {
                stalled.clone_from(&found);
                context.send(Event::PoolsStalled(found));
            }
            if round.is_multiple_of(SAMPLES_PER_PID_CHECK)
                && let Some(event) = stale_mounts::check(statuses.iter())
            {
                context.try_send(event);
            }
            if round.is_multiple_of(SAMPLES_PER_PID_CHECK) {
                let found = context.policy.violations(&statuses);
                if found != violations {
                    violations.clone_from(&found);
                    context.send(Event::PolicyViolations(found));
                }
            }
            round += 1;
        }
    })
}

/// Returns true if process `pid` is alive and belongs to the container.
pub fn is_process_alive(container: &ContainerId, pid: u32) -> bool {
    cgroup::is_alive_in_container(Path::new("/proc"), pid, container.as_str())
}

/// Samples the CPU and memory usage of every running workload.
fn sample(sampler: &mut Sampler, statuses: &[Arc<WorkloadStatus>]) -> HashMap<Uid, Usage> {
    let running = statuses.iter().filter(|status| status.container.pid != 0);
    let running = running.filter_map(|status| Some((status.container.id.as_ref()?, status)));
    let by_container: HashMap<&str, &Uid> =
        running.clone().map(|(id, status)| (id.as_str(), &status.uid)).collect();
    let targets = running.map(|(id, status)| (id.as_str(), status.container.pid));
    let mut sampled = HashMap::new();
    sampler.sample(targets, clock::boot_ms(), &mut |id, usage| {
        if let Some(uid) = by_container.get(id) {
            let cgroup::Usage { cpu_percent, cpu_ns, memory_bytes } = usage;
            let cpu_seconds = cpu_ns.map(|ns| Duration::from_nanos(ns).as_secs_f64());
            let usage = Usage { cpu_percent, cpu_seconds, memory_bytes };
            sampled.insert((*uid).clone(), usage);
        }
    });
    sampled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_kept_for_a_stopped_workload_and_dropped_for_a_removed_one() {
        let (stopped, removed) = (Uid::new("stopped"), Uid::new("removed"));
        let usage = Usage { cpu_percent: None, cpu_seconds: None, memory_bytes: Some(1) };
        let latest = HashMap::from([(stopped.clone(), usage), (removed.clone(), usage)]);
        let mut table = UsageTable::default();
        table.record(latest, &HashSet::from([&stopped, &removed]), BootInstant(0));
        assert_eq!(table.history.len(), 2);
        table.record(HashMap::new(), &HashSet::from([&stopped]), BootInstant(10_000));
        assert_eq!(table.history.keys().collect::<Vec<_>>(), [&stopped]);
    }
}
