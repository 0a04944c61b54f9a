//! Decides which container PIDs can no longer be trusted. The caller looks the PIDs up in `/proc`.
//!
//! If no PID at all can be found, the agent may be in another PID namespace than the engine, so a
//! missing PID proves nothing.

use std::collections::BTreeSet;

use crate::domain::ids::ContainerId;
use crate::domain::record::WorkloadRecord;
use crate::limits;

/// Clears the recorded PIDs that no longer belong to their container, at agent startup. Those
/// containers are then inspected again, while the other records are trusted without an engine call.
pub(crate) fn clear_stale_pids(
    records: &mut [WorkloadRecord],
    is_in_container: impl Fn(&ContainerId, u32) -> bool,
) {
    let containers = records.iter_mut().filter_map(|record| record.current.as_mut());
    let (found, stale): (Vec<_>, Vec<_>) = containers
        .filter_map(|container| Some((container.id.as_ref()?, container.run.as_mut()?)))
        .filter(|(_, run)| run.pid != 0)
        .partition(|(id, run)| is_in_container(id, run.pid));
    if !found.is_empty() {
        stale.into_iter().for_each(|(_, run)| run.pid = 0);
    }
}

/// Detects running containers whose process is gone. Engines have been seen to report `running`
/// forever when a container's supervisor process was killed together with the container.
#[derive(Debug, Default)]
pub(crate) struct PidChecker {
    round: u64,
    /// True once at least one container process has been found.
    found_any: bool,
    /// The containers whose PID was not found in the previous process liveness check, each with
    /// that PID.
    missing: BTreeSet<(ContainerId, u32)>,
}

impl PidChecker {
    /// Checks that container processes still exist, and returns those that were missing in two
    /// consecutive calls. Every PID is checked once a minute; the other calls recheck only the PIDs
    /// that were missing last time.
    pub(crate) fn check<'a>(
        &mut self,
        running: impl Iterator<Item = (&'a ContainerId, u32)>,
        mut is_alive: impl FnMut(&ContainerId, u32) -> bool,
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
            if is_alive(id, pid) {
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
mod tests {
    use super::*;

    #[test]
    fn pids_are_not_rechecked_early_while_none_has_been_found() {
        let (mut checker, id, mut lookups) = (PidChecker::default(), ContainerId::new("c"), 0);
        for _ in 0..2 * limits::SAMPLES_PER_PID_CHECK {
            let gone = checker.check([(&id, 10)].into_iter(), |_, _| {
                lookups += 1;
                false
            });
            assert_eq!(gone, []);
        }
        assert_eq!(lookups, 2);
    }
}
