//! Tracks the dependents that block a workload's update, stop or removal.

use std::collections::BTreeMap;

use super::removal::needs_dependencies;
use super::{DependencyGraph, MAX_CHECKED_DEPENDENTS};
use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::record::Desired;
use crate::domain::state::{ChangeCursor, Cx};
use crate::domain::status::BlockingDependents;
use crate::domain::workload::Workload;
use crate::limits;

/// The dependents that blocked a workload at one position in the change log.
#[derive(Debug, Default)]
pub(super) struct Blockers {
    cursor: ChangeCursor,
    /// The blockers whose desired state is running.
    staying: BTreeMap<Uid, WorkloadKey>,
    /// The blockers that are being stopped or removed.
    leaving: BTreeMap<Uid, WorkloadKey>,
}

impl Blockers {
    fn find(cx: &Cx, workload: &Workload, candidates: impl IntoIterator<Item = Uid>) -> Self {
        let mut found = Self::default();
        candidates.into_iter().for_each(|uid| found.recheck(cx, workload, uid));
        found
    }

    fn recheck(&mut self, cx: &Cx, workload: &Workload, uid: Uid) {
        self.staying.remove(&uid);
        self.leaving.remove(&uid);
        if let Some(other) = cx.workloads.get(&uid).filter(|other| blocks(cx, other, workload)) {
            let stays = other.record().desired == Desired::Running;
            let group = if stays { &mut self.staying } else { &mut self.leaving };
            group.insert(uid, other.key().clone());
        }
    }

    fn summarize(&self) -> BlockingDependents {
        let all = self.staying.iter().chain(&self.leaving);
        let mut listed: Vec<_> = all.take(limits::MAX_BLOCKERS_LISTED).collect();
        listed.sort();
        BlockingDependents {
            unlisted: self.staying.len() + self.leaving.len() - listed.len(),
            unlisted_staying: self.staying.len().saturating_sub(listed.len()),
            listed: listed.into_iter().map(|(_, key)| key.clone()).collect(),
        }
    }
}

/// Returns true if `other` blocks the update, stop or removal of `workload`.
fn blocks(cx: &Cx, other: &Workload, workload: &Workload) -> bool {
    let edge = other.record().manifest.spec.depends_on.get(workload.key());
    let requires_running = edge.is_some_and(|edge| edge.condition.requires_running());
    match workload.record().desired {
        Desired::Running => {
            other.dependencies().affected_by.contains(workload.uid())
                && needs_dependencies(cx, other)
        }
        // When a workload is stopped together with its dependents, it waits only for the
        // dependents that are also being stopped.
        Desired::Stopped => {
            requires_running && other.is_alive() && other.record().desired != Desired::Running
        }
        Desired::Deleted => requires_running && needs_dependencies(cx, other),
    }
}

impl DependencyGraph {
    /// Returns true if a dependent blocks the stop or removal of `workload`.
    pub(super) fn has_blockers(&self, cx: &Cx, workload: &Workload) -> bool {
        // Try the last known blockers first, so that the search usually ends at once.
        let known = self.blockers.get(workload.uid()).into_iter();
        let known = known.flat_map(|known| known.staying.keys().chain(known.leaving.keys()));
        let all = self.dependents.get(workload.key()).into_iter().flatten();
        cx.workloads.select(known.chain(all)).any(|other| blocks(cx, other, workload))
    }

    /// Returns the dependents that block the workload's update, stop or removal. Visits only the
    /// workloads that have changed since the previous call.
    pub(super) fn refresh_blockers(&mut self, cx: &Cx, workload: &Workload) -> BlockingDependents {
        let known = self.blockers.remove(workload.uid());
        let candidates = match workload.record().desired {
            Desired::Running => Some(&workload.dependencies().affected_dependents),
            Desired::Stopped | Desired::Deleted => self.dependents.get(workload.key()),
        };
        let Some(candidates) = candidates else { return BlockingDependents::default() };
        let find_all = || Blockers::find(cx, workload, candidates.iter().cloned());
        let replayed = known.and_then(|mut known| {
            for uid in cx.workloads.changes().since(known.cursor, candidates.len())? {
                known.recheck(cx, workload, uid);
            }
            if cfg!(debug_assertions) && candidates.len() <= MAX_CHECKED_DEPENDENTS {
                let all = find_all();
                assert_eq!((&known.staying, &known.leaving), (&all.staying, &all.leaving));
            }
            Some(known)
        });
        let mut blockers = replayed.unwrap_or_else(find_all);
        let summary = blockers.summarize();
        if !summary.is_empty() {
            blockers.cursor = cx.workloads.changes().cursor();
            self.blockers.insert(workload.uid().clone(), blockers);
        }
        summary
    }
}
