//! Invariants for a reboot: it does not increase restart counts, and a job that has succeeded runs
//! again only if its manifest asks for a rerun at boot.

use bargee::domain::ids::Uid;
use bargee::domain::spec::Rerun;
use bargee::domain::status::State;

use crate::world::World;

/// How long the simulator waits after a reboot. It exceeds the crash-loop detection window, so that
/// restarts from before the reboot no longer count.
const PAUSE_MS: u64 = 660_000;

/// A workload's reported status before a simulated reboot, and how often its containers had been
/// started.
struct BeforeReboot {
    uid: Uid,
    runs: u32,
    state: State,
    restarts: u64,
    rerun: Rerun,
}

impl World {
    /// Reboots the device without other faults, and checks each workload's state, its restart count
    /// and how often its containers were started.
    pub fn check_reboot(&mut self) {
        self.trace_line(|| "=== rebooting the device".to_owned());
        let before = self.snapshot_before_reboot();
        self.cut_power(true, 1_000, 20);
        self.advance(PAUSE_MS);
        let mismatch = before.iter().find_map(|item| self.compare_after_reboot(item));
        if let Some(text) = mismatch {
            self.report_violation("boot", text);
        }
    }

    fn snapshot_before_reboot(&self) -> Vec<BeforeReboot> {
        let statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        // Leave rolled-back workloads out of the reboot check, because their old container cannot
        // be recreated if its network is gone.
        let not_rolled_back = statuses.filter(|status| status.rollout.failed_update.is_none());
        let all = not_rolled_back.filter_map(|status| {
            status.container.id.as_ref()?;
            // Skip workloads whose stored record has no boot ID: the agent cannot tell that their
            // container exited in an earlier boot.
            self.store.durable.records.get(&status.uid)?.runs.boot.as_ref()?;
            Some(BeforeReboot {
                uid: status.uid.clone(),
                runs: self.total_runs(&status.uid),
                state: status.state,
                restarts: status.failures.restart_count,
                rerun: status.manifest.spec.rerun,
            })
        });
        let is_steady =
            |item: &BeforeReboot| matches!(item.state, State::RunningOk | State::SucceededOk);
        all.filter(is_steady).collect()
    }

    /// Returns how often the workload's containers have been started, including removed containers.
    fn total_runs(&self, uid: &Uid) -> u32 {
        let runs = self.engine.runs.iter();
        let owned = runs.filter(|(id, _)| self.engine.owners.get(id) == Some(uid));
        owned.map(|(_, run)| run.number).sum()
    }

    fn compare_after_reboot(&self, before: &BeforeReboot) -> Option<String> {
        let BeforeReboot { uid, runs, state, restarts, rerun } = before;
        let status = self.agent.as_ref()?.statuses.get(uid);
        let published = status.map(|status| (status.state, status.failures.restart_count));
        if self.is_blocked_after_restart(uid) {
            return None;
        }
        let should_run_again = *state == State::RunningOk || *rerun == Rerun::Boot;
        // A workload that had succeeded before the reboot is not necessarily a job, so it may keep
        // running once it is started again.
        let is_running = should_run_again && published == Some((State::RunningOk, *restarts));
        if !is_running && published != Some((*state, *restarts)) {
            return Some(format!(
                "{uid} was {state:?} with {restarts} restarts before the reboot, but is now \
                 {published:?}"
            ));
        }
        let (ran, expected) = (self.total_runs(uid), runs + u32::from(should_run_again));
        (ran != expected).then(|| {
            format!("{uid} with rerun policy {rerun:?} ran {ran} times instead of {expected}")
        })
    }
}
