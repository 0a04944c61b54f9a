//! The leader's timers for `update.poll`. They are not stored, so a new leader checks all tags soon.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use crate::domain::coordinator::tags::{self, TagLookup};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// A poll of a workload's tag that is due.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Poll {
    /// The workload's `application/name`.
    pub workload: WorkloadKey,
    /// The workload's UID and generation.
    pub generation: (Uid, u64),
    /// The question to the registry.
    pub lookup: TagLookup,
}

/// When each workload's tag is polled next.
#[derive(Debug, Default)]
pub struct Polls {
    /// The workloads whose record has changed.
    changed: BTreeSet<WorkloadKey>,
    /// The interval and the next poll of each workload that has a timer.
    timers: BTreeMap<WorkloadKey, (Millis, BootInstant)>,
    /// The entries of `timers`, earliest first.
    queue: BTreeSet<(BootInstant, WorkloadKey)>,
}

impl Polls {
    pub(super) fn observe_workload(&mut self, key: &WorkloadKey) {
        self.changed.insert(key.clone());
    }

    /// Returns as many of the polls that are due as can run at once, and restarts their timers.
    /// `jitter` returns a random duration up to the one that it is given.
    pub fn take_due(
        &mut self,
        view: &ClusterView,
        now: BootInstant,
        jitter: &mut dyn FnMut(Millis) -> Millis,
    ) -> Vec<Poll> {
        let due = self.queue.iter().take_while(|(at, _)| *at <= now);
        let due: BTreeSet<_> =
            due.take(limits::CLUSTER_TAG_LOOKUPS).map(|(_, key)| key.clone()).collect();
        let mut polls = Vec::new();
        for key in mem::take(&mut self.changed).union(&due) {
            let old = self.timers.remove(key);
            if let Some((_, at)) = old {
                self.queue.remove(&(at, key.clone()));
            }
            let Some(workload) = view.workloads().get(key) else { continue };
            let Some(mut interval) = tags::poll_interval(workload) else { continue };
            let stored = &workload.stored;
            if stored.poll.error.is_some() {
                interval = interval.min(Millis(limits::CLUSTER_POLL_RETRY_MS));
            }
            let at = match old {
                None => now + jitter(interval.min(Millis(limits::FIRST_POLL_MS))),
                Some((same, at)) if same == interval && !due.contains(key) => at,
                Some(_) => {
                    let tenth = interval.0 / 10;
                    now + Millis(interval.0 - tenth) + jitter(Millis(tenth))
                }
            };
            self.timers.insert(key.clone(), (interval, at));
            self.queue.insert((at, key.clone()));
            if due.contains(key)
                && let Some(lookup) = tags::for_poll(view, workload)
            {
                let generation = (stored.uid.clone(), stored.generation);
                polls.push(Poll { workload: key.clone(), generation, lookup });
            }
        }
        polls
    }

    /// Returns when the next poll is due, as of the last call of [`Self::take_due`].
    pub fn deadline(&self) -> Option<BootInstant> {
        self.queue.first().map(|(at, _)| *at)
    }
}
