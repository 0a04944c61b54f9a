//! Periodically compares every workload with a list of the engine's containers, to catch changes
//! whose events were missed. This resync is called the full compare.

use std::collections::BTreeMap;
use std::mem;

use rustc_hash::FxHashMap;

use super::EngineMonitor;
use crate::domain::ids::{ListId, Uid, WorkloadKey};
use crate::domain::journal::Journal;
use crate::domain::runtime::{ContainerSummary, EngineError, EngineErrorKind};
use crate::domain::state::Cx;
use crate::domain::status::ConditionType;
use crate::domain::workload::{Comparison, Slot, Workload};

impl EngineMonitor {
    /// Compares all workloads with the engine's container list. Returns this agent's containers
    /// that belong to no workload, or `None` if the list call failed or is outdated.
    pub fn on_container_list(
        &mut self,
        cx: &mut Cx,
        journal: &Journal,
        list: ListId,
        result: Result<Vec<ContainerSummary>, EngineError>,
    ) -> Option<Vec<ContainerSummary>> {
        let (_, sent_at) = self.list_in_flight.take_if(|(id, _)| *id == list)?;
        let trusted = self.stream_up && !self.stream_unreliable;
        let timing = &cx.env.timing;
        let interval = if trusted && result.is_ok() { timing.full_compare } else { timing.retry };
        self.next_list_at = Some(cx.now() + interval);
        let items = match result {
            Ok(items) => items,
            // A failed container list call says nothing about any container, so only the engine's
            // connection state changes.
            Err(error) => {
                if !self.stream_up && error.kind == EngineErrorKind::Unreachable {
                    self.next_list_at = None;
                }
                self.set_unreachable(cx, &error);
                return None;
            }
        };
        // Clear the `EventStreamDegraded` node condition only after the event stream has been up
        // for a while, so that a flapping stream is logged once.
        let is_stable = cx.now().since(self.stream_since) >= cx.env.timing.stable;
        if trusted && is_stable && cx.out.conditions.clear(ConditionType::EventStreamDegraded) {
            cx.out.info("the engine's event stream is stable again; polling stopped");
        }
        if !self.verify_identity(cx, &items) {
            self.schedule_relist(cx);
            return None;
        }
        self.listed = true;
        let orphans = self.compare_all(cx, journal, &items, sent_at);
        self.set_connected(cx);
        self.mark_store_complete_if_possible(cx);
        self.record_running_orphans(cx, &orphans);
        Some(orphans)
    }

    /// Returns true if a container that belongs to no workload still runs under the workload name
    /// `key`. A new container would use the same volumes and ports, so it must wait for the removal.
    pub fn has_running_orphan(&self, key: &WorkloadKey) -> bool {
        self.running_orphans.contains(key)
    }

    fn record_running_orphans(&mut self, cx: &Cx, orphans: &[ContainerSummary]) {
        // With an incomplete state database, such containers are adopted instead of removed.
        let running = orphans.iter().filter(|it| it.state.is_live() && cx.store.is_complete());
        let keys = running.map(|orphan| orphan.labels.key.clone()).collect();
        let before = mem::replace(&mut self.running_orphans, keys);
        // Only a container list shows that an orphan is gone. List again soon if a workload may wait
        // for that, or if the orphan is new: the list may predate the removal of its workload.
        let is_urgent = |key| !before.contains(key) || cx.workloads.by_key(key).is_some();
        if !cx.env.suspended && self.running_orphans.iter().any(is_urgent) {
            let soon = cx.now() + cx.env.timing.retry;
            self.next_list_at = self.next_list_at.map(|at| at.min(soon));
        }
    }

    fn compare_all(
        &mut self,
        cx: &mut Cx,
        journal: &Journal,
        items: &[ContainerSummary],
        sent_at: u64,
    ) -> Vec<ContainerSummary> {
        let mut by_workload: FxHashMap<Uid, Vec<&ContainerSummary>> = FxHashMap::default();
        let (mut orphans, mut unclaimed) = (Vec::new(), BTreeMap::new());
        for summary in items {
            let labels = &summary.labels;
            if let Some(workload) = owner_of(cx, summary) {
                by_workload.entry(workload.uid().clone()).or_default().push(summary);
            } else if !summary.misnamed && labels.node == cx.env.node {
                // Ignore a container labeled with another node name, even if it carries the ID of
                // this agent's state database. Such a container belongs to an agent that runs with
                // a copy of the database.

                if !self.peer_agents.contains(&labels.store) {
                    unclaimed.insert(labels.key.clone(), summary.clone());
                }
                if labels.store == cx.env.store {
                    orphans.push(summary.clone());
                }
            }
        }
        let (context, missed_events) = (cx.env.context(), mem::take(&mut self.missed_events));
        let restarted_at = self.restarted_at.take();
        let mut with_untracked: Vec<Uid> = Vec::new();
        cx.workloads.mark_if(|workload| {
            let summaries = by_workload.remove(workload.uid()).unwrap_or_default();
            let missed_events = missed_events
                || restarted_at.is_some_and(|at| workload.was_running_before(at, context));
            let comparison = workload.compare(&summaries, sent_at, missed_events, context);
            if workload.needs_relist() {
                self.next_list_at = Some(context.now.instant);
            }
            if comparison == Comparison::Untracked {
                with_untracked.push(workload.uid().clone());
            }
            comparison != Comparison::Same
        });
        // Sort for a deterministic order, because each workload may produce a log line.
        with_untracked.sort();
        for uid in with_untracked {
            let Some(workload) = cx.workloads.get(&uid) else { continue };
            let is_inspected = !workload.needs_inspect(Slot::Current);
            for candidate in workload.untracked().to_vec() {
                cx.workloads.index_container(&candidate.id, &uid);
            }
            // Inspect the container in the workload's record before handling other containers with
            // the workload's labels. Those are duplicates only if the recorded container still
            // exists.
            if is_inspected {
                resolve_untracked(cx, journal, &uid);
            }
        }
        let before = mem::replace(&mut self.unclaimed, unclaimed);
        for key in before.keys() {
            // Reconcile the workloads that were blocked by a container with their name from another
            // state database, because that container may be gone now.
            cx.workloads.mark_key(key);
        }
        orphans
    }
}

/// Returns the workload that a listed container belongs to.
pub(super) fn owner_of<'a>(cx: &'a Cx, summary: &ContainerSummary) -> Option<&'a Workload> {
    // Trust labels only if the container's name matches them. An image committed from a container
    // inherits its labels, and passes them on to unrelated containers.
    let is_ours = summary.labels.store == cx.env.store && !summary.misnamed;
    let known = cx.workloads.container_owners().get(&summary.id);
    cx.workloads.get(known.or(is_ours.then_some(&summary.labels.uid))?)
}

/// Handles containers that have the workload's labels but are missing from its record, which
/// happens after the state database was rebuilt or could not be written. The workload keeps the
/// best match among these and its current container. The duplicates are removed.
pub(crate) fn resolve_untracked(cx: &mut Cx, journal: &Journal, uid: &Uid) {
    let workload = cx.workloads.get_mut(uid).filter(|workload| !workload.untracked().is_empty());
    let Some(workload) = workload else { return };
    workload.ignore_untracked(|name| journal.is_orphan_being_removed(name));
    let duplicates = workload.resolve_untracked(cx.env.context());
    if !duplicates.is_empty() {
        cx.out.warn(format!("{}: removing duplicate containers: {duplicates:?}", workload.key()));
    }
}
