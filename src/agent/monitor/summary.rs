//! Builds the summary log line enabled by `log.reconcileEvery`: what triggered the reconcile
//! passes, how many workloads needed reconciling, what was done for them, and how long it took.

use crate::domain::protocol::{Effect, Event};
use crate::domain::reconciler::PassStats;

/// Accumulates statistics of reconcile passes until there are enough for one summary log line.
#[derive(Debug, Default)]
pub struct ReconcileLog {
    /// The number of reconcile passes per log line. 0 disables the summary.
    every: u64,
    passes: u64,
    /// The number of reconcile passes per kind of triggering event, in order of first occurrence.
    triggers: Vec<(&'static str, u64)>,
    due: u64,
    actions: u64,
    calls: usize,
    micros: u64,
}

impl ReconcileLog {
    /// Creates a log that produces one line per `every` reconcile passes, or none if `every` is 0.
    pub fn new(every: u64) -> Self {
        Self { every, ..Self::default() }
    }

    /// Records one reconciler step, and returns a summary log line once enough reconcile passes
    /// have accumulated. A step in which no workload needed reconciling does not count as a pass.
    pub fn record(
        &mut self,
        trigger: &'static str,
        pass_stats: PassStats,
        effects: &[Effect],
        micros: u64,
    ) -> Option<String> {
        if self.every == 0 || pass_stats.due == 0 {
            return None;
        }
        self.passes += 1;
        match self.triggers.iter_mut().find(|(name, _)| *name == trigger) {
            Some((_, count)) => *count += 1,
            None => self.triggers.push((trigger, 1)),
        }
        self.due += pass_stats.due;
        self.actions += pass_stats.actions;
        self.calls += effects.iter().filter(|effect| is_engine_call(effect)).count();
        self.micros += micros;
        (self.passes == self.every).then(|| self.line())
    }

    fn line(&mut self) -> String {
        let done = std::mem::replace(self, Self::new(self.every));
        let triggers = done.triggers.iter().map(|(trigger, count)| format!("{trigger} {count}"));
        let triggers = triggers.collect::<Vec<_>>().join(", ");
        let (ms, tenths) = (done.micros / 1_000, done.micros / 100 % 10);
        let Self { passes, due, actions, calls, .. } = done;
        format!(
            "reconcile: passes={passes} triggers=[{triggers}] due={due} actions={actions} \
             calls={calls} ms={ms}.{tenths}"
        )
    }
}

/// Returns the name under which the reconcile summary log line lists `event` as the trigger of a
/// reconcile pass.
pub fn trigger(event: &Event) -> &'static str {
    match event {
        Event::Deadline | Event::ClockSet => "timer",
        Event::Stopping | Event::Drain(_) => "shutdown",
        Event::Request(..)
        | Event::ImageLoaded(_)
        | Event::ImageReplaced(_)
        | Event::TagLoaded(_) => "request",
        Event::ImageRemoved(_) | Event::ImageDiskUsage(_) | Event::ImageGcStepDone(_) => "images",
        Event::Committed(..) => "commit",
        Event::StreamUp(_) | Event::StreamDown(_) | Event::StreamLost => "engine-connection",
        Event::Container(_) => "container-event",
        Event::PeerAgents(_) | Event::MissedContainerEvent(_) | Event::ListDone(..) => {
            "container-list"
        }
        Event::OperationDone(..) => "operation",
        Event::PullProgress(..)
        | Event::PullPhase(..)
        | Event::PullTraffic(..)
        | Event::ImagePulled(..)
        | Event::ImageUpToDate(..)
        | Event::PullDone(..) => "pull",
        Event::TagPolled(_) => "poll",
        Event::Catalog(_) => "catalog",
        Event::SourceSnapshot(..) | Event::DirectoryMoved(_) => "manifests",
        Event::Assignments(_)
        | Event::HeartbeatRenewed(_)
        | Event::ClusterConnection(_)
        | Event::ClusterJoin(_) => "cluster",
        Event::Managed(_) | Event::ControllerConnection(_) | Event::LocalApiProblem(_) => "iofog",
        Event::Identity { .. } | Event::Migration(_) | Event::EngineRecoveryDone(..) => "engine",
        Event::ProcessGone(..) => "lost-process",
        Event::MountsChecked(_) => "mounts",
        Event::PoolsStalled(_) => "threads",
        Event::PolicyViolations(_) => "policy",
        Event::ProbeResult(..) => "health-check",
        Event::HooksDone(..) => "hook",
    }
}

/// Returns true if the effect is a call to the container engine.
fn is_engine_call(effect: &Effect) -> bool {
    matches!(effect, Effect::Run(_) | Effect::List(_) | Effect::Pull(..))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::ids::ListId;

    #[test]
    fn sums_passes_and_skips_steps_with_nothing_due() {
        let mut log = ReconcileLog::new(3);
        let list = [Effect::List(ListId(1)), Effect::ReopenStream];
        let mut record = |trigger, due, actions, micros| {
            log.record(trigger, PassStats { due, actions }, &list, micros)
        };
        assert_eq!(record("container-list", 10, 2, 1_500), None);
        assert_eq!(record("timer", 0, 0, 90_000), None);
        assert_eq!(record("container-event", 1, 1, 100), None);
        let line = record("container-list", 10, 0, 850).unwrap();
        let expected = "reconcile: passes=3 triggers=[container-list 2, container-event 1] \
                        due=21 actions=3 calls=3 ms=2.4";
        assert_eq!(line, expected);
        assert_eq!(
            record("container-event", 1, 1, 100),
            None,
            "the counts should reset after each line"
        );
    }

    #[test]
    fn summary_is_disabled_by_default() {
        let mut log = ReconcileLog::default();
        assert_eq!(log.record("container-event", PassStats { due: 1, actions: 1 }, &[], 1), None);
        assert_eq!(log.passes, 0);
    }
}
