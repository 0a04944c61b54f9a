//! Whether the processes of running workloads live. Engines have been seen to go on saying
//! `running` for ever when what supervises a container was killed together with it.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::domain::names::ContainerId;
use crate::limits;
use crate::os::cgroup;

/// Looks for processes, all of them once a minute.
#[derive(Debug)]
pub struct PidChecker {
    proc: PathBuf,
    round: u64,
    /// One of them was found. Until then the agent may look at another `/proc` than the engine, and
    /// nothing follows from what it does not find.
    found_any: bool,
    /// Those that were not found the last time.
    missing: BTreeSet<(ContainerId, u32)>,
}

impl PidChecker {
    /// Looks through the `/proc` that is mounted at `proc`.
    pub fn new(proc: impl Into<PathBuf>) -> Self {
        Self { proc: proc.into(), round: 0, found_any: false, missing: BTreeSet::new() }
    }

    /// Looks for all processes when that is due, and else for those that were not found the last
    /// time. What was not found twice in a row is gone.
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
