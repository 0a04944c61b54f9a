//! Locates the output of a workload's previous run, for `bargee logs --previous`.

use crate::domain::status::PreviousRun;
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

const NS_PER_MS: u64 = 1_000_000;

impl Workload {
    /// Returns the workload's last run that has ended. Returns `None` if there is none, if its
    /// container is gone, or if the container of a failed update has run since.
    pub fn previous_run(&self, context: Context) -> Option<PreviousRun> {
        let before_update = || self.record.previous.as_ref()?.last_exit.as_ref();
        let exit = self.record.runs.last_exit.as_ref().or_else(before_update)?;
        let (container, started_at_ns) = (exit.container.clone()?, exit.started_at_ns?.get());
        let slot = self.slot_of(&container).filter(|slot| *slot != Slot::Retired)?;
        let failed_since =
            self.failed_update().filter(|failed| failed.at_ms >= started_at_ns / NS_PER_MS);
        if failed_since.is_some_and(|failed| exit.interrupted || !failed.output.text().is_empty()) {
            return None;
        }
        if context.engine.recreate_on_restart {
            return Some(PreviousRun { container, from_ns: 0, until_ns: None });
        }
        let from_ns = self.before_first_line_ns(started_at_ns, 0);
        let next_start_ns = self.container(slot)?.run.as_ref().map(|run| run.started_at_ns);
        let until_ns = next_start_ns
            .filter(|next_ns| *next_ns != started_at_ns)
            .map(|next_ns| self.before_first_line_ns(next_ns, started_at_ns));
        Some(PreviousRun { container, from_ns, until_ns })
    }

    /// Estimates a time just before the first log line of the container run that started at
    /// `started_at_ns`. Podman and older versions of Docker record the start time only once the
    /// process is running, so this prefers the time of the agent's start request, if that is known
    /// and later than `after_ns`.
    fn before_first_line_ns(&self, started_at_ns: u64, after_ns: u64) -> u64 {
        let earliest_ns = started_at_ns.saturating_sub(limits::ENGINE_WRITE_MS * NS_PER_MS);
        let calls_ns = self.observed.start_calls_ms.map(|ms| ms.saturating_mul(NS_PER_MS));
        let is_of_run = |ns: &u64| *ns > after_ns.max(earliest_ns) && *ns <= started_at_ns;
        let estimate_ns = started_at_ns.saturating_sub(limits::START_TIME_LAG_MS * NS_PER_MS);
        calls_ns.into_iter().find(is_of_run).unwrap_or(estimate_ns)
    }
}
