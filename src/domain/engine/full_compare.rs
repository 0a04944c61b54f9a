//! The full compare: checks every workload against one list of the engine's containers.

use std::iter::successors;
use std::mem;

use rustc_hash::FxHashMap;

use super::EngineMonitor;
use super::lost_processes::is_reported_alive;
use crate::domain::ids::{BootId, ContainerId, ListId, SpecHash, Uid};
use crate::domain::journal::Journal;
use crate::domain::message::Message;
use crate::domain::record::Desired;
use crate::domain::record::container::{ContainerRecord, Run};
use crate::domain::record::resources::AppliedResources;
use crate::domain::runtime::container::{
    ContainerDetails, ContainerState, ContainerSummary, Observation, OwnerLabels,
};
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::runtime::health::{Health, HealthResult};
use crate::domain::state::Cx;
use crate::domain::status::condition::ConditionType;
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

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

/// The result of comparing a workload with its listed containers.
#[derive(PartialEq, Eq)]
enum Comparison {
    Same,
    Changed,
    /// The list has containers of the workload that its record does not know.
    Untracked,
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
            let comparison = compare(workload, &summaries, sent_at, missed_events, context);
            if workload.observed.needs_relist {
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
    for candidate in workload.observed.untracked.clone() {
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
        && cx.workloads.get(uid).is_some_and(|workload| !workload.observed.untracked.is_empty())
    {
        resolve_untracked(cx, journal, uid);
    }
}

/// Resolves containers that have the workload's labels but are not in its record, which happens
/// after the store was rebuilt or could not write. The best match is adopted if it is better
/// than the current container, and the rest are removed.
fn resolve_untracked(cx: &mut Cx, journal: &Journal, uid: &Uid) {
    let Some(workload) = cx.workloads.get_mut(uid) else { return };
    let mut untracked = mem::take(&mut workload.observed.untracked);
    untracked.retain(|summary| !journal.is_orphan_being_removed(&summary.labels.container_name));
    let Some(workload) = cx.workloads.get_mut(uid) else { return };
    untracked.sort_by_key(|summary| {
        (
            is_desired_spec(workload, &summary.labels.spec_hash),
            summary.state == ContainerState::Running,
            summary.labels.generation,
        )
    });
    // A next container that is only a reserved name does not count, so a running container is
    // not given up for it.
    let is_created = |next: &ContainerRecord| next.id.is_some();
    let usable = !workload.record().next.as_ref().is_some_and(is_created)
        && workload.record().desired != Desired::Deleted;
    if let Some(best) = untracked.pop_if(|best| usable && is_better(workload, best)) {
        if is_successor(workload, &best)
            && workload.observed.current != Observation::Absent
            && !workload.has_no_container()
        {
            // This is the new container of an update that was never recorded. It still has to
            // pass rollout verification.
            workload.retire_slot(Slot::Next);
            workload.committed_record_mut().next = Some(record_from_summary(&best));
            workload.set_observation(Slot::Next, Observation::Unknown);
        } else {
            // If the workload's recorded container was stopped by an engine outage, assume that
            // this one was too.
            let exit = workload.record().runs.last_exit.as_ref();
            workload.observed.missed_events |=
                exit.is_some_and(|exit| exit.forces_restart() && exit.code().is_none());
            workload.adopt_as_current(record_from_summary(&best));
        }
        workload.persist.dirty = true;
    }
    let names: Vec<String> =
        untracked.iter().map(|l| l.labels.container_name.to_string()).collect();
    for duplicate in untracked {
        workload.retire(record_from_summary(&duplicate), Observation::Unknown);
    }
    if !names.is_empty() {
        let key = workload.key().clone();
        let text = format!("{key}: removing duplicate containers: {names:?}");
        cx.out.warn(text);
    }
}

/// Compares a workload with its listed containers, and flags the containers that need to be
/// inspected.
fn compare(
    workload: &mut Workload,
    summaries: &[&ContainerSummary],
    sent_at: u64,
    missed_events: bool,
    context: Context,
) -> Comparison {
    if workload.is_engine_lost() {
        // The workload's containers are on an engine other than the one that was listed.
        return Comparison::Same;
    }
    if workload.observed.last_activity_seq > sent_at || workload.operation.in_flight.is_some() {
        // The list may predate the workload's latest activity, so inspect its containers instead. A
        // container that is not in the record can only be found by another list, and nothing is
        // started until that list arrives.
        let is_created = |instance: &ContainerRecord| instance.id.is_some();
        let has_untracked = summaries.iter().any(|summary| !is_known(workload, summary));
        let needs_relist = has_untracked || !workload.record().containers().any(is_created);
        workload.observed.needs_relist = workload.operation.in_flight.is_none() && needs_relist;
        workload.observed.missed_events |= missed_events;
        for slot in [Slot::Current, Slot::Next, Slot::Previous] {
            if workload.operation.in_flight.is_none() && workload.container(slot).is_some() {
                workload.mark_stale(slot);
            }
        }
        return Comparison::Changed;
    }
    let mut changed = mem::take(&mut workload.observed.needs_relist);
    for slot in [Slot::Current, Slot::Next, Slot::Previous, Slot::Retired] {
        let Some(instance) = workload.container(slot) else { continue };
        let summary = summaries.iter().copied().find(|summary| summary_matches(summary, instance));
        changed |= compare_slot(workload, slot, summary, missed_events, context);
    }
    workload.observed.untracked =
        summaries.iter().filter(|summary| !is_known(workload, summary)).copied().cloned().collect();
    if !workload.observed.untracked.is_empty() {
        Comparison::Untracked
    } else if changed {
        Comparison::Changed
    } else {
        Comparison::Same
    }
}

pub(super) fn summary_matches(summary: &ContainerSummary, instance: &ContainerRecord) -> bool {
    match &instance.id {
        Some(id) => *id == summary.id,
        None => summary.labels.container_name == instance.name,
    }
}

fn is_known(workload: &Workload, summary: &ContainerSummary) -> bool {
    workload.record().containers().any(|instance| summary_matches(summary, instance))
}

/// Returns true if `hash` is the workload's desired spec hash. A spec whose update failed and is
/// backing off does not count.
fn is_desired_spec(workload: &Workload, hash: &SpecHash) -> bool {
    *hash == workload.desired_hash && !workload.update_in_backoff()
}

/// Returns true if the untracked `candidate` should replace the workload's current container.
fn is_better(workload: &Workload, candidate: &ContainerSummary) -> bool {
    let Some(current) = &workload.record().current else { return true };
    if let Some(revision) = workload.revision_to_recreate() {
        // Accept an unrecorded container of the current revision, or the new container of an
        // update.
        let hash = &candidate.labels.spec_hash;
        return revision.spec_hash == *hash || is_desired_spec(workload, hash);
    }
    if workload.observed.current == Observation::Absent {
        return true;
    }
    let runs = workload
        .observed
        .current
        .details()
        .is_some_and(|details| details.state == ContainerState::Running);
    let candidate_rank = (
        is_desired_spec(workload, &candidate.labels.spec_hash),
        candidate.state == ContainerState::Running,
    );
    candidate_rank > (is_desired_spec(workload, &current.spec_hash), runs)
}

/// Returns true if the untracked `candidate` was created by an update or a rebuild, and is not a
/// duplicate of the current revision.
fn is_successor(workload: &Workload, candidate: &ContainerSummary) -> bool {
    let is_other = |current: &ContainerRecord| current.spec_hash != candidate.labels.spec_hash;
    workload.rebuild_pending()
        || workload.needs_update() && workload.record().current.as_ref().is_some_and(is_other)
}

pub(super) fn record_from_summary(summary: &ContainerSummary) -> ContainerRecord {
    ContainerRecord {
        name: summary.labels.container_name.clone(),
        id: Some(summary.id.clone()),
        generation: summary.labels.generation,
        rebuild: 0,
        spec_hash: summary.labels.spec_hash.clone(),
        run: None,
        stable: false,
        manifest: None,
        image: None,
        image_id: None,
        resources: AppliedResources::default(),
    }
}

/// Compares the container in `slot` with its entry in the container list. Returns true if the
/// workload has to be planned again.
fn compare_slot(
    workload: &mut Workload,
    slot: Slot,
    summary: Option<&ContainerSummary>,
    missed_events: bool,
    context: Context,
) -> bool {
    let Some(summary) = summary else {
        if *workload.observation(slot) == Observation::Absent {
            return false;
        }
        // Missing from the list does not prove that the container is gone, because unreadable
        // entries are omitted. Only an inspect is authoritative.
        workload.observed.missed_events |= missed_events && slot.may_run();
        workload.mark_stale(slot);
        return true;
    };
    if workload.is_process_lost(slot) && is_reported_alive(&summary.state) {
        // The engine still reports the lost process as running, which is nothing new. A real
        // restart would show on the event stream.
        return false;
    }
    let seen_running =
        workload.observation(slot).details().map(|r| r.state == ContainerState::Running);
    let run = || workload.container(slot).and_then(|i| i.run.as_ref());
    match (seen_running, summary.state == ContainerState::Running) {
        (Some(true), true) => inspect_if_health_differs(workload, slot, summary),
        (Some(false), false) => {
            let same =
                workload.observation(slot).details().is_some_and(|r| r.state == summary.state);
            if !same {
                workload.mark_stale(slot);
            }
            !same
        }
        // A container under rollout verification is always inspected, because the result decides
        // whether the update succeeds.
        (None, true)
            if slot == Slot::Current
                && is_recorded_as_running(run(), context.boot)
                && !workload.is_verifying_rollout() =>
        {
            // The container is running as recorded. Trust that without an inspect, so that a
            // restarted agent makes no calls for unchanged containers.
            let details = run().map(|run| details_from_record(summary, run));
            if let Some(details) = details {
                workload.observe(slot, details, context);
                inspect_if_health_differs(workload, slot, summary);
            }
            true
        }
        (_, is_running) => {
            workload.observed.missed_events |= missed_events && !is_running && slot.may_run();
            workload.mark_stale(slot);
            true
        }
    }
}

/// Flags the container for inspection if the list shows a different health than was last observed,
/// and returns true if so. The difference means that an event was lost or arrived while the agent
/// was down.
fn inspect_if_health_differs(
    workload: &mut Workload,
    slot: Slot,
    summary: &ContainerSummary,
) -> bool {
    if workload.is_probed(slot) {
        // The agent runs this health check itself, so the engine's list says nothing about it.
        return false;
    }
    let health_result =
        workload.observation(slot).details().and_then(|details| details.health.as_ref());
    // An unhealthy state restored from the record lacks the probe's output, so treat it as unknown
    // to fetch the output again.
    let known =
        health_result.filter(|v| v.health != Health::Unhealthy || !v.last_failure.is_empty());
    let differs =
        known.map(|health_result| health_result.health) != summary.health && slot.may_run();
    if differs {
        workload.mark_stale(slot);
    }
    differs
}

/// Returns true if the recorded run was last seen running during this boot. If it was seen to exit,
/// whatever is running now is a different run about which nothing is known.
fn is_recorded_as_running(run: Option<&Run>, boot: &BootId) -> bool {
    run.is_some_and(|run| run.since.boot == *boot && run.pid != 0)
}

fn details_from_record(summary: &ContainerSummary, run: &Run) -> ContainerDetails {
    let health_result = run.health.as_ref();
    ContainerDetails {
        id: summary.id.clone(),
        state: summary.state.clone(),
        labels: Some(summary.labels.clone()),
        started_at_ns: run.started_at_ns,
        ended_at_ns: 0,
        exit_code: 0,
        oom_killed: false,
        exit_code_unreliable: false,
        error: String::new(),
        pid: run.pid,
        ip: run.ip.clone(),
        ports: run.ports.clone(),
        image_id: run.image_id.clone(),
        stop_signal: run.stop_signal.clone(),
        health: health_result
            .map(|health| HealthResult { health: health.health, last_failure: Message::default() }),
    }
}
