//! Builds the summary log line enabled by `log.reconcileEvery`: what triggered the reconcile
//! passes, how many workloads were due, what was done for them, and how long it took.

use std::fmt::Write;

use crate::domain::protocol::effect::Effect;
use crate::domain::protocol::event::Event;
use crate::domain::reconciler::PassStats;

/// Accumulates statistics of reconcile passes until there are enough for one summary log line.
#[derive(Debug, Default)]
pub struct ReconcileLog {
    /// The number of reconcile passes per log line. 0 disables the summary.
    every: u64,
    passes: u64,
    /// The number of passes per trigger, in order of first occurrence.
    causes: Vec<(&'static str, u64)>,
    due: u64,
    actions: u64,
    calls: u64,
    micros: u64,
}

impl ReconcileLog {
    /// Creates a log that produces one line per `every` reconcile passes, or none if `every` is 0.
    pub fn new(every: u64) -> Self {
        Self { every, ..Self::default() }
    }

    /// Records one reconciler step and returns the summary line if one is due. A step in which no
    /// workload was due does not count as a pass.
    pub fn record(
        &mut self,
        cause: &'static str,
        pass_stats: PassStats,
        effects: &[Effect],
        micros: u64,
    ) -> Option<String> {
        if self.every == 0 || pass_stats.due == 0 {
            return None;
        }
        self.passes += 1;
        match self.causes.iter_mut().find(|(name, _)| *name == cause) {
            Some((_, count)) => *count += 1,
            None => self.causes.push((cause, 1)),
        }
        self.due += pass_stats.due;
        self.actions += pass_stats.actions;
        self.calls +=
            u64::try_from(effects.iter().filter(|e| is_engine_call(e)).count()).unwrap_or(0);
        self.micros += micros;
        (self.passes == self.every).then(|| self.line())
    }

    fn line(&mut self) -> String {
        let done = std::mem::replace(self, Self::new(self.every));
        let mut causes = String::new();
        for (cause, count) in done.causes {
            let comma = if causes.is_empty() { "" } else { ", " };
            // Writing to a `String` cannot fail.
            let _ = write!(causes, "{comma}{cause} {count}");
        }
        let (whole, tenths) = (done.micros / 1_000, done.micros / 100 % 10);
        format!(
            "reconcile: passes={} cause=[{causes}] due={} actions={} calls={} ms={whole}.{tenths}",
            done.passes, done.due, done.actions, done.calls
        )
    }
}

/// Returns the name under which `event` appears as a trigger in the summary line.
pub fn cause(event: &Event) -> &'static str {
    match event {
        Event::Deadline => "deadline",
        Event::Stopping | Event::Drain(_) => "stop",
        Event::Request(..) => "request",
        Event::Committed(..) => "store",
        Event::StreamUp(_) | Event::StreamDown(_) | Event::StreamLost => "stream",
        Event::Container(_) => "event",
        Event::PeerAgents(_) | Event::ListDone(..) => "listing",
        Event::OperationDone(..) => "call",
        Event::PullProgress(..)
        | Event::PullSyncing(_)
        | Event::ImagePulled(..)
        | Event::PullDone(..) => "pull",
        Event::ImageRemoved(_) => "request",
        Event::SourceSnapshot(..) | Event::DirectoryMoved(_) => "directory",
        Event::Identity(_) | Event::Migration(_) => "engine",
        Event::ProcessGone(..) => "process",
        Event::ProbeResult(..) => "health",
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
        let mut record = |cause, due, actions, micros| {
            log.record(cause, PassStats { due, actions }, &list, micros)
        };
        assert_eq!(record("listing", 10, 2, 1_500), None);
        assert_eq!(record("deadline", 0, 0, 90_000), None);
        assert_eq!(record("event", 1, 1, 100), None);
        let line = record("listing", 10, 0, 850).unwrap();
        let expected =
            "reconcile: passes=3 cause=[listing 2, event 1] due=21 actions=3 calls=3 ms=2.4";
        assert_eq!(line, expected);
        assert_eq!(record("event", 1, 1, 100), None, "the counts should reset after each line");
    }

    #[test]
    fn summary_is_disabled_by_default() {
        let mut log = ReconcileLog::default();
        assert_eq!(log.record("event", PassStats { due: 1, actions: 1 }, &[], 1), None);
        assert_eq!(log.passes, 0);
    }
}
