//! Checks that the processes of running workloads still exist. Engines have been seen to report
//! `running` forever when a container's supervisor process was killed together with the container.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::domain::ids::ContainerId;
use crate::limits;
use crate::os::cgroup;

/// Detects containers whose process is gone by checking their PIDs in `/proc`. Every PID is checked
/// once a minute.
#[derive(Debug)]
pub struct PidChecker {
    proc: PathBuf,
    round: u64,
    /// True once at least one container process has been found. Until then the agent may be seeing
    /// a different `/proc` than the engine (another PID namespace), so a missing PID proves
    /// nothing.
    found_any: bool,
    /// The containers and PIDs that were not found in the previous round.
    missing: BTreeSet<(ContainerId, u32)>,
}

impl PidChecker {
    /// Creates a checker that reads the procfs mounted at `proc`.
    pub fn new(proc: impl Into<PathBuf>) -> Self {
        Self { proc: proc.into(), round: 0, found_any: false, missing: BTreeSet::new() }
    }

    /// Runs one round of checks and returns the processes that were missing in two consecutive
    /// rounds. Once a minute a round checks every PID; the other rounds recheck only the PIDs that
    /// were missing last time.
    pub fn check<'a>(
        &mut self,
        running: impl Iterator<Item = (&'a ContainerId, u32)>,
    ) -> Vec<(ContainerId, u32)> {
        let check_all = self.round.is_multiple_of(limits::SAMPLES_PER_PID_CHECK);
        self.round += 1;
        let previously_missing = std::mem::take(&mut self.missing);
        if !check_all && previously_missing.is_empty() {
            return Vec::new();
        }
        let mut gone = Vec::new();
        for (id, pid) in running {
            let process = (id.clone(), pid);
            let was_missing = previously_missing.contains(&process);
            if !check_all && !was_missing {
                continue;
            }
            if cgroup::is_alive_in_container(&self.proc, pid, id.as_str()) {
                self.found_any = true;
            } else if was_missing {
                gone.push(process);
            } else {
                self.missing.insert(process);
            }
        }
        if !self.found_any {
            self.missing.clear();
        }
        gone
    }
}

#[cfg(test)]
mod tests;
