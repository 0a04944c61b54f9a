//! The full compare: every workload is held against one listing of the engine's containers.

use std::iter::successors;

use super::Reconciler;
use super::commits::CommitKind;
use super::gone::is_reported_alive;
use super::starts::QueueKey;
use crate::domain::effect::{Level, ListId, Write};
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::gather::Gather;
use crate::domain::given::AppliedResources;
use crate::domain::health_check::{Health, HealthResult};
use crate::domain::id_map::IdMap;
use crate::domain::lifecycle::{Context, Slot, Workload};
use crate::domain::names::{BootId, ContainerId, ContainerName, SpecHash, Uid};
use crate::domain::observed::{
    ContainerDetails, ContainerState, ContainerSummary, Observation, OwnerLabels,
};
use crate::domain::record::{ContainerRecord, Desired, Run};
use crate::domain::spec_hash::is_comparable;

/// The lines of a listing, by the workload of this store that each belongs to. Nothing is copied:
/// this is done for every workload once a minute.
struct ContainersByWorkload<'a> {
    items: &'a [ContainerSummary],
    /// The first line of each workload.
    first: IdMap<&'a Uid, usize>,
    /// For each line the next one of the same workload.
    next: Vec<Option<usize>>,
    /// Lines that no record knows.
    unowned: Vec<&'a ContainerSummary>,
}

impl<'a> ContainersByWorkload<'a> {
    /// Assigns each line to its workload; `is_ours` is asked about containers that are not known.
    fn group(
        items: &'a [ContainerSummary],
        by_container: &'a IdMap<ContainerId, Uid>,
        is_ours: impl Fn(&OwnerLabels) -> bool,
    ) -> Self {
        let first = IdMap::with_capacity_and_hasher(items.len(), Default::default());
        let mut grouped = Self { items, first, next: vec![None; items.len()], unowned: Vec::new() };
        // From the end, so that the lines of each workload keep their order.
        for (n, item) in items.iter().enumerate().rev() {
            // Labels count only on a container that has the name they say: images that are taken
            // from containers carry them along.
            let by_label = || is_ours(&item.labels).then_some(&item.labels.uid);
            match by_container.get(&item.id).or_else(|| by_label().filter(|_| !item.misnamed)) {
                Some(uid) => grouped.next[n] = grouped.first.insert(uid, n),
                None if item.misnamed => {}
                None => grouped.unowned.push(item),
            }
        }
        grouped.unowned.reverse();
        grouped
    }

    fn of(&self, uid: &Uid) -> impl Iterator<Item = &'a ContainerSummary> {
        let indexes = successors(self.first.get(uid).copied(), |&n| self.next[n]);
        indexes.map(|n| &self.items[n])
    }
}

/// What holding a workload against its lines came to.
#[derive(PartialEq, Eq)]
enum Comparison {
    Same,
    Changed,
    /// There are lines that its record does not know.
    Untracked,
}

impl Reconciler {
    pub(super) fn on_container_list(
        &mut self,
        list: ListId,
        result: Result<Vec<ContainerSummary>, EngineError>,
    ) {
        let Some((id, sent_at)) = self.engine.list_in_flight else { return };
        if id != list {
            return;
        }
        self.engine.list_in_flight = None;
        let items = match result {
            Ok(items) => items,
            Err(error) => return self.on_container_list_failed(&error),
        };
        self.engine.next_list_at = self.next_list_time(false);
        // A stream that comes and goes is one trouble and one line, until it holds.
        let is_stable = self.now.instant.since(self.engine.stream_since) >= self.timing.stable;
        let trusted = self.engine.stream_up && !self.engine.stream_unreliable;
        if trusted && is_stable && self.conditions.remove("eventStream").is_some() {
            self.log(Level::Info, "the engine's event stream is stable again; polling stopped");
        }
        self.engine.listed = true;
        self.verify_identity(&items);
        let missed_events = std::mem::take(&mut self.engine.missed_events);
        self.compare_all(&items, sent_at, missed_events);
        self.set_engine_connected();
        self.mark_store_complete_if_possible();
    }

    /// A failed listing says nothing about any container.
    fn on_container_list_failed(&mut self, error: &EngineError) {
        self.engine.next_list_at = self.next_list_time(true);
        if !self.engine.stream_up && error.kind == EngineErrorKind::Unreachable {
            self.engine.next_list_at = None;
        }
        self.set_engine_unreachable(error);
    }

    fn compare_all(&mut self, items: &[ContainerSummary], sent_at: u64, missed_events: bool) {
        let is_ours =
            |t: &OwnerLabels| t.store == self.store && self.workloads.contains_key(&t.uid);
        let grouped = ContainersByWorkload::group(items, &self.by_container, is_ours);
        // What another living agent keeps is no business of this one.
        let peer_agents = &self.engine.peer_agents;
        let is_unmanaged = |t: &OwnerLabels| t.node == self.node && !peer_agents.contains(&t.store);
        let unclaimed = grouped.unowned.iter().filter(|summary| is_unmanaged(&summary.labels));
        let unclaimed =
            unclaimed.map(|&summary| (summary.labels.key.clone(), summary.clone())).gather();
        let context = Context { now: self.now, boot: &self.boot, timing: &self.timing };
        let mut summaries = Vec::new();
        let mut with_untracked: Vec<Uid> = Vec::new();
        for (uid, workload) in &mut self.workloads {
            summaries.clear();
            summaries.extend(grouped.of(uid));
            let comparison = compare(workload, &summaries, sent_at, missed_events, context);
            if workload.needs_relist {
                self.engine.next_list_at = Some(self.now.instant);
            }
            if comparison != Comparison::Same {
                self.due.insert(QueueKey::of(workload));
            }
            if comparison == Comparison::Untracked {
                with_untracked.push(uid.clone());
            }
        }
        // One of another node is that of an agent with a copy of this store.
        let is_own = |t: &OwnerLabels| t.store == self.store && t.node == self.node;
        let orphans = grouped.unowned.iter().filter(|summary| is_own(&summary.labels));
        let orphans: Vec<ContainerSummary> = orphans.map(|&summary| summary.clone()).collect();
        // In an order of their own, since each may be a line of the log.
        with_untracked.sort();
        for uid in with_untracked {
            self.on_untracked_found(&uid);
        }
        let before = std::mem::replace(&mut self.engine.unclaimed, unclaimed);
        for key in before.keys() {
            // A workload may wait for it to be out of the way.
            if let Some(uid) = self.by_key.get(key).cloned() {
                self.mark(&uid);
            }
        }
        self.deferred_removals.set_orphans(orphans);
    }

    /// A new store is whole once no container of another store is left for its node.
    fn mark_store_complete_if_possible(&mut self) {
        if self.store_state.complete || !self.engine.unclaimed.is_empty() {
            return;
        }
        self.store_state.complete = true;
        self.persist(CommitKind::MarkComplete, false, vec![Write::MarkComplete]);
    }

    /// Containers of a workload that its record does not know were listed. While the current one is
    /// in doubt, they may be its twins or all there is.
    fn on_untracked_found(&mut self, uid: &Uid) {
        let Some(workload) = self.workloads.get(uid) else { return };
        for candidate in &workload.untracked {
            self.by_container.insert(candidate.id.clone(), uid.clone());
        }
        if !workload.needs_inspect(Slot::Current) {
            self.resolve_untracked(uid);
        }
    }

    /// The current container is in doubt no longer.
    pub(super) fn resolve_untracked_after_inspect(&mut self, uid: &Uid, slot: Slot) {
        if slot == Slot::Current
            && self.workloads.get(uid).is_some_and(|workload| !workload.untracked.is_empty())
        {
            self.resolve_untracked(uid);
        }
    }

    /// Of twins the one that matches is kept: the best of them stands for the workload if nothing
    /// better does (a rebuilt store, or one that could not write). The rest goes.
    fn resolve_untracked(&mut self, uid: &Uid) {
        let Some(workload) = self.workloads.get_mut(uid) else { return };
        let mut untracked = std::mem::take(&mut workload.untracked);
        untracked.retain(|summary| !self.is_orphan_being_removed(&summary.labels.container_name));
        let Some(workload) = self.workloads.get_mut(uid) else { return };
        untracked.sort_by_key(|summary| {
            (
                is_desired_spec(workload, &summary.labels.spec_hash),
                summary.state == ContainerState::Running,
                summary.labels.generation,
            )
        });
        // A name that was only reserved stands for nothing: what runs is not given up for it.
        let is_created = |next: &ContainerRecord| next.id.is_some();
        let usable = !workload.record.next.as_ref().is_some_and(is_created)
            && workload.record.desired != Desired::Deleted;
        if let Some(best) = untracked.pop_if(|best| usable && is_better(workload, best)) {
            if is_successor(workload, &best)
                && workload.observed != Observation::Absent
                && !workload.has_no_container()
            {
                // The successor in an update that was not recorded: it has to prove itself first.
                workload.retire_slot(Slot::Next);
                workload.record.next = Some(record_from_summary(&best));
                workload.set_observation(Slot::Next, Observation::Unknown);
            } else {
                // Where the one it had ended with its engine, this one did so too.
                let exit = workload.record.last_exit.as_ref();
                workload.missed_events |=
                    exit.is_some_and(|exit| exit.interrupted && exit.code.is_none());
                workload.adopt_as_current(record_from_summary(&best));
            }
            workload.dirty = true;
        }
        let names: Vec<String> =
            untracked.iter().map(|l| l.labels.container_name.to_string()).collect();
        for duplicate in untracked {
            workload.retire(record_from_summary(&duplicate), Observation::Unknown);
        }
        if !names.is_empty() {
            let key = workload.record.manifest.key.clone();
            let text = format!("{key}: removing duplicate containers: {names:?}");
            self.log(Level::Warn, text);
        }
    }

    /// How many containers of another store wait for the workload that takes them over.
    pub(super) fn unadopted_count(&self) -> usize {
        if self.store_state.complete { 0 } else { self.engine.unclaimed.len() }
    }

    /// With a new store, a workload of the same key and content takes over what another store made;
    /// of `any` content when an operator says so. What it took over.
    pub(super) fn adopt(&mut self, uid: &Uid, force: bool) -> Option<ContainerName> {
        if self.store_state.complete || self.engine.unclaimed.is_empty() {
            return None;
        }
        let workload = self.workloads.get_mut(uid)?;
        let has_no_container = workload.record.current.is_none() && workload.record.next.is_none();
        if !has_no_container
            || workload.record.desired == Desired::Deleted
            || workload.commit_pending
        {
            return None;
        }
        let key = &workload.record.manifest.key;
        let found = self.engine.unclaimed.get(key)?;
        let hash = &found.labels.spec_hash;
        if !force && (*hash != workload.desired_hash || !is_comparable(hash)) {
            return None;
        }
        let (key, mut instance) = (key.clone(), record_from_summary(found));
        if force {
            // Whoever says so wants what is declared here, whatever the other store counted.
            instance.generation = instance.generation.min(workload.record.generation);
        }
        let name = instance.name.clone();
        self.by_container.insert(found.id.clone(), uid.clone());
        self.engine.unclaimed.remove(&key);
        let text = format!("{key}: adopting container {} from another store", instance.name);
        workload.record.current = Some(instance);
        workload.set_observation(Slot::Current, Observation::Unknown);
        workload.blocked_on = None;
        workload.dirty = true;
        self.log(Level::Info, text);
        Some(name)
    }
}

/// Holds a workload against its lines.
fn compare(
    workload: &mut Workload,
    summaries: &[&ContainerSummary],
    sent_at: u64,
    missed_events: bool,
    context: Context,
) -> Comparison {
    if workload.is_engine_lost() {
        // Its containers are on another engine.
        return Comparison::Same;
    }
    if workload.last_activity_seq > sent_at || workload.in_flight.is_some() {
        // The listing may be older than what happened since; a look will be younger. Of what is not
        // recorded to be looked at, only another listing is: until then nothing starts beside it.
        let is_created = |instance: &ContainerRecord| instance.id.is_some();
        let has_untracked = summaries.iter().any(|summary| !is_known(workload, summary));
        let needs_relist = has_untracked || !workload.record.containers().any(is_created);
        workload.needs_relist = workload.in_flight.is_none() && needs_relist;
        workload.missed_events |= missed_events;
        for slot in [Slot::Current, Slot::Next, Slot::Previous] {
            if workload.in_flight.is_none() && workload.container(slot).is_some() {
                workload.mark_stale(slot);
            }
        }
        return Comparison::Changed;
    }
    let mut changed = std::mem::take(&mut workload.needs_relist);
    for slot in [Slot::Current, Slot::Next, Slot::Previous, Slot::Retired] {
        let Some(instance) = workload.container(slot) else { continue };
        let summary = summaries.iter().copied().find(|summary| summary_matches(summary, instance));
        changed |= compare_slot(workload, slot, summary, missed_events, context);
    }
    workload.untracked =
        summaries.iter().filter(|summary| !is_known(workload, summary)).copied().cloned().collect();
    if !workload.untracked.is_empty() {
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
    workload.record.containers().any(|instance| summary_matches(summary, instance))
}

/// Made from what is declared. What an update failed with is not wanted, declared or not.
fn is_desired_spec(workload: &Workload, hash: &SpecHash) -> bool {
    *hash == workload.desired_hash && !workload.update_in_backoff()
}

/// Whether `stray` rather than the current container should stand for the workload.
fn is_better(workload: &Workload, candidate: &ContainerSummary) -> bool {
    let Some(current) = &workload.record.current else { return true };
    if let Some(revision) = workload.revision_to_recreate() {
        // One of it that was not recorded, or the successor in an update.
        let hash = &candidate.labels.spec_hash;
        return revision.spec_hash == *hash || is_desired_spec(workload, hash);
    }
    if workload.observed == Observation::Absent {
        return true;
    }
    let runs =
        workload.observed.details().is_some_and(|details| details.state == ContainerState::Running);
    let candidate_rank = (
        is_desired_spec(workload, &candidate.labels.spec_hash),
        candidate.state == ContainerState::Running,
    );
    candidate_rank > (is_desired_spec(workload, &current.spec_hash), runs)
}

/// `stray` was made in an update or a rebuild, and not as another one of what there was.
fn is_successor(workload: &Workload, candidate: &ContainerSummary) -> bool {
    let is_other = |current: &ContainerRecord| current.spec_hash != candidate.labels.spec_hash;
    workload.rebuild_pending()
        || workload.needs_update() && workload.record.current.as_ref().is_some_and(is_other)
}

fn record_from_summary(summary: &ContainerSummary) -> ContainerRecord {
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

/// Holds one container against its line. Whether something has to be decided.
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
        // Not in the listing is not absent yet: an entry that cannot be read is left out of it. A
        // look is the engine's word for it.
        workload.missed_events |= missed_events && slot.may_run();
        workload.mark_stale(slot);
        return true;
    };
    if workload.is_process_lost(slot) && is_reported_alive(&summary.state) {
        // The engine says of it what it said before. That it was started again shows on the stream.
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
        // What it would prove by that is worth a look.
        (None, true)
            if slot == Slot::Current
                && is_recorded_as_running(run(), context.boot)
                && !workload.is_verifying_rollout() =>
        {
            // It runs as recorded: believed without a look, so that a restarted agent asks nothing
            // about what did not change.
            let details = run().map(|run| details_from_record(summary, run));
            if let Some(details) = details {
                workload.observe(slot, details, context);
                inspect_if_health_differs(workload, slot, summary);
            }
            true
        }
        (_, is_running) => {
            workload.missed_events |= missed_events && !is_running && slot.may_run();
            workload.mark_stale(slot);
            true
        }
    }
}

/// A listing that hints at another health than was seen last is reason to look: an event was lost,
/// or came while no agent was there. Whether it is.
fn inspect_if_health_differs(
    workload: &mut Workload,
    slot: Slot,
    summary: &ContainerSummary,
) -> bool {
    if workload.is_probed(slot) {
        // The engine knows nothing of that.
        return false;
    }
    let health_result =
        workload.observation(slot).details().and_then(|details| details.health.as_ref());
    // One that is unhealthy by its row has said more than the row keeps.
    let known =
        health_result.filter(|v| v.health != Health::Unhealthy || !v.last_failure.is_empty());
    let differs =
        known.map(|health_result| health_result.health) != summary.health && slot.may_run();
    if differs {
        workload.mark_stale(slot);
    }
    differs
}

/// A run that was last seen running, in this boot. One that was seen ended is over: what runs now
/// is another one, of which nothing is known.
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
            .map(|health| HealthResult { health: health.health, last_failure: String::new() }),
    }
}
