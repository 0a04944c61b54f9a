//! The full compare: checks every workload against one list of the engine's containers.

use std::iter::successors;
use std::mem;

use rustc_hash::FxHashMap;

use super::EngineMonitor;
use crate::domain::ids::{ContainerId, ListId, Uid};
use crate::domain::journal::Journal;
use crate::domain::runtime::container::{ContainerSummary, OwnerLabels};
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::state::Cx;
use crate::domain::status::condition::ConditionType;
use crate::domain::workload::{Comparison, Slot};

/// A container list grouped by the workload of this store that each container belongs to. Borrows
/// instead of copying, because the grouping is built for all workloads once a minute.
struct ContainersByWorkload<'a> {
    items: &'a [ContainerSummary],
    /// The index in `items` of each workload's first container.
    first: FxHashMap<Uid, usize>,
    /// For each container in `items`, the index of the same workload's next container.
    next: Vec<Option<usize>>,
    /// The listed containers that belong to no workload of this store.
    unowned: Vec<&'a ContainerSummary>,
}

impl<'a> ContainersByWorkload<'a> {
    /// Groups the listed containers by workload. For a container whose ID is not in `by_container`,
    /// `is_ours` decides from its labels.
    fn group(
        items: &'a [ContainerSummary],
        by_container: &FxHashMap<ContainerId, Uid>,
        is_ours: impl Fn(&OwnerLabels) -> bool,
    ) -> Self {
        let first = FxHashMap::with_capacity_and_hasher(items.len(), Default::default());
        let mut grouped = Self { items, first, next: vec![None; items.len()], unowned: Vec::new() };
        // Iterate in reverse, so that each workload's linked list keeps the original order.
        for (n, item) in items.iter().enumerate().rev() {
            // Trust labels only if the container's name matches them. An image committed from a
            // container inherits its labels, and passes them on to unrelated containers.
            let by_label = || is_ours(&item.labels).then_some(&item.labels.uid);
            match by_container.get(&item.id).or_else(|| by_label().filter(|_| !item.misnamed)) {
                Some(uid) => grouped.next[n] = grouped.first.insert(uid.clone(), n),
                None if item.misnamed => {}
                None => grouped.unowned.push(item),
            }
        }
        grouped.unowned.reverse();
        grouped
    }

    pub(crate) fn of(&self, uid: &Uid) -> impl Iterator<Item = &'a ContainerSummary> {
        let indexes = successors(self.first.get(uid).copied(), |&n| self.next[n]);
        indexes.map(|n| &self.items[n])
    }
}

impl EngineMonitor {
    /// Compares all workloads with a container list. Returns the containers of this store that
    /// belong to no workload, or `None` if the list failed or is outdated.
    pub(crate) fn on_container_list(
        &mut self,
        cx: &mut Cx,
        journal: &Journal,
        list: ListId,
        result: Result<Vec<ContainerSummary>, EngineError>,
    ) -> Option<Vec<ContainerSummary>> {
        let (_, sent_at) = self.list_in_flight.take_if(|(id, _)| *id == list)?;
        let items = result.map_err(|error| self.on_container_list_failed(cx, &error)).ok()?;
        self.next_list_at = self.next_list_time(cx, false);
        // Clear the condition only after the event stream has been up for a while, so that a
        // flapping stream is logged once.
        let is_stable = cx.now().since(self.stream_since) >= cx.env.timing.stable;
        let trusted = self.stream_up && !self.stream_unreliable;
        if trusted && is_stable && cx.out.conditions.clear(ConditionType::EventStreamDegraded) {
            cx.out.info("the engine's event stream is stable again; polling stopped");
        }
        self.listed = true;
        self.verify_identity(cx, &items);
        let missed_events = mem::take(&mut self.missed_events);
        let orphans = self.compare_all(cx, journal, &items, sent_at, missed_events);
        self.set_connected(cx);
        self.mark_store_complete_if_possible(cx);
        Some(orphans)
    }

    /// Handles a failed container list call. The failure says nothing about any container, so only
    /// the engine's connection state changes.
    fn on_container_list_failed(&mut self, cx: &mut Cx, error: &EngineError) {
        self.next_list_at = self.next_list_time(cx, true);
        if !self.stream_up && error.kind == EngineErrorKind::Unreachable {
            self.next_list_at = None;
        }
        self.set_unreachable(cx, error);
    }

    fn compare_all(
        &mut self,
        cx: &mut Cx,
        journal: &Journal,
        items: &[ContainerSummary],
        sent_at: u64,
        missed_events: bool,
    ) -> Vec<ContainerSummary> {
        let is_ours = |t: &OwnerLabels| t.store == cx.env.store && cx.workloads.contains(&t.uid);
        let grouped = ContainersByWorkload::group(items, cx.workloads.container_owners(), is_ours);
        // Ignore the containers that another live agent on this host manages.
        let peer_agents = &self.peer_agents;
        let is_unmanaged =
            |t: &OwnerLabels| t.node == cx.env.node && !peer_agents.contains(&t.store);
        let unclaimed = grouped.unowned.iter().filter(|summary| is_unmanaged(&summary.labels));
        let unclaimed =
            unclaimed.map(|&summary| (summary.labels.key.clone(), summary.clone())).collect();
        let context = cx.env.context();
        let mut summaries = Vec::new();
        let mut with_untracked: Vec<Uid> = Vec::new();
        cx.workloads.mark_if(|workload| {
            summaries.clear();
            summaries.extend(grouped.of(workload.uid()));
            let comparison = workload.compare(&summaries, sent_at, missed_events, context);
            if workload.needs_relist() {
                self.next_list_at = Some(context.now.instant);
            }
            if comparison == Comparison::Untracked {
                with_untracked.push(workload.uid().clone());
            }
            comparison != Comparison::Same
        });
        // A container with this store's ID but another node name belongs to an agent that runs with
        // a copy of this store.
        let is_own = |t: &OwnerLabels| t.store == cx.env.store && t.node == cx.env.node;
        let orphans = grouped.unowned.iter().filter(|summary| is_own(&summary.labels));
        let orphans: Vec<ContainerSummary> = orphans.map(|&summary| summary.clone()).collect();
        // Sort for a deterministic order, because each workload may produce a log line.
        with_untracked.sort();
        for uid in with_untracked {
            on_untracked_found(cx, journal, &uid);
        }
        let before = mem::replace(&mut self.unclaimed, unclaimed);
        for key in before.keys() {
            // A workload may be waiting for the foreign container with its key to disappear.
            cx.workloads.mark_key(key);
        }
        orphans
    }
}

/// Handles listed containers that have a workload's labels but are not in its record. If the
/// current container still has to be inspected, the decision waits, because they may be either
/// duplicates or the workload's only containers.
fn on_untracked_found(cx: &mut Cx, journal: &Journal, uid: &Uid) {
    let Some(workload) = cx.workloads.get(uid) else { return };
    let is_inspected = !workload.needs_inspect(Slot::Current);
    for candidate in workload.untracked().to_vec() {
        cx.workloads.index_container(&candidate.id, uid);
    }
    if is_inspected {
        resolve_untracked(cx, journal, uid);
    }
}

/// Resolves the workload's untracked containers once its current container has been inspected.
pub(crate) fn resolve_untracked_after_inspect(
    cx: &mut Cx,
    journal: &Journal,
    uid: &Uid,
    slot: Slot,
) {
    if slot == Slot::Current
        && cx.workloads.get(uid).is_some_and(|workload| !workload.untracked().is_empty())
    {
        resolve_untracked(cx, journal, uid);
    }
}

/// Resolves containers that have the workload's labels but are not in its record, which happens
/// after the store was rebuilt or could not write. The best match is adopted if it is better
/// than the current container, and the rest are removed.
fn resolve_untracked(cx: &mut Cx, journal: &Journal, uid: &Uid) {
    let Some(workload) = cx.workloads.get_mut(uid) else { return };
    workload.ignore_untracked(|name| journal.is_orphan_being_removed(name));
    let duplicates = workload.resolve_untracked(cx.env.context());
    if !duplicates.is_empty() {
        cx.out.warn(format!("{}: removing duplicate containers: {duplicates:?}", workload.key()));
    }
}
