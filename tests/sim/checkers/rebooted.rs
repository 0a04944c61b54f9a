//! A boot of the device: it counts nothing, a job that Succeeded is done, and runs again where that
//! is declared.

use bargee::domain::declared::Rerun;
use bargee::domain::names::Uid;
use bargee::domain::view::State;

use crate::world::World;

/// Longer than too many restarts before it count.
const PAUSE_MS: u64 = 660_000;

/// What is shown of a workload before a boot, and how often it ran.
struct BeforeReboot {
    uid: Uid,
    runs: u32,
    state: State,
    restarts: u64,
    rerun: Rerun,
}

impl World {
    /// One boot in a world without faults.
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
        // What stands in for a failed update cannot be made again if its network is gone.
        let not_rolled_back = statuses.filter(|status| status.failed_update.is_none());
        let all = not_rolled_back.filter_map(|status| {
            status.container.as_ref()?;
            // The end of a run that no row ever told of is not known to be of an earlier boot.
            self.store.durable.records.get(&status.uid)?.boot.as_ref()?;
            Some(BeforeReboot {
                uid: status.uid.clone(),
                runs: self.total_runs(&status.uid),
                state: status.state,
                restarts: status.restart_count,
                rerun: status.manifest.spec.rerun,
            })
        });
        let is_steady =
            |item: &BeforeReboot| matches!(item.state, State::RunningOk | State::SucceededOk);
        all.filter(is_steady).collect()
    }

    /// In all its containers, those included that are gone.
    fn total_runs(&self, uid: &Uid) -> u32 {
        let runs = self.engine.runs.iter();
        let owned = runs.filter(|(id, _)| self.engine.owners.get(id) == Some(uid));
        owned.map(|(_, run)| run.number).sum()
    }

    fn compare_after_reboot(&self, before: &BeforeReboot) -> Option<String> {
        let BeforeReboot { uid, runs, state, restarts, rerun } = before;
        let status = self.agent.as_ref()?.statuses.get(uid);
        let published = status.map(|status| (status.state, status.restart_count));
        if self.is_blocked_after_restart(uid) {
            return None;
        }
        let should_run_again = *state == State::RunningOk || *rerun == Rerun::Boot;
        // What ended well may have been anything, and goes on running this time.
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
