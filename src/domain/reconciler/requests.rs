//! Admits requests that change the desired state, such as apply, start and stop. Each is validated,
//! committed to the store, and only then applied in memory and published.
//!
//! Only one such commit is in flight at a time. Other requests wait in a bounded queue, so that
//! each one is validated against the current state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Reconciler;
use crate::domain::ids::{CommitId, DnsLabel, Origin, RequestId, Source, TaskId, Uid, WorkloadKey};
use crate::domain::message::Message;
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::commit::{CommitError, Write};
use crate::domain::protocol::request::{Apply, Request, WorkloadAction};
use crate::domain::protocol::response::{Applied, Change, Rejection, Response};
use crate::domain::record::container::NextStart;
use crate::domain::record::{Backoff, Desired, WorkloadRecord};
use crate::domain::spec::hash::spec_hash;
use crate::domain::spec::registry::Registries;
use crate::domain::spec::workload::WorkloadManifest;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// A change to the desired state whose commit is in flight.
#[derive(Debug)]
pub(super) struct PendingCommit {
    commit: CommitId,
    changes: Vec<PendingChange>,
    reply: Reply,
}

/// The notification to send once a change to the desired state is durable.
#[derive(Debug)]
pub(super) enum Reply {
    /// Send this response to the API request.
    Response(RequestId, Response),
    /// Respond to an action request with a new task for this workload. The string is the task's
    /// message on completion.
    Task(RequestId, Uid, String),
    /// The change did not come from an API request, so log this line instead.
    Log(String),
}

/// One change to the desired state. It is applied in memory only after it has been committed.
#[derive(Debug)]
pub(super) enum PendingChange {
    Insert(Box<WorkloadRecord>),
    UpdateSpec(Uid, Arc<WorkloadManifest>, OldManifests),
    /// Sets new resource limits. The previous manifest is restored if the engine rejects them.
    SetResources(Uid, Arc<WorkloadManifest>),
    /// Restores the given manifest, which was in effect before a resize that the engine rejected.
    UndoResize(Uid, Arc<WorkloadManifest>),
    /// Updates the workload's origin: its manifest moved to another file, or the manifests
    /// directory moved.
    SetOrigin(Uid, Origin),
    Action(Uid, WorkloadAction),
    /// Cancels the workload's removal, which is still waiting for its dependents.
    CancelRemoval(Uid),
    /// Accepts the current engine: the workload stops waiting for the engine that held its
    /// containers.
    AcceptEngine(Uid),
    /// Replaces the full set of configured registries.
    Registries(Arc<Registries>),
}

/// Whether existing containers keep their own copy of the manifest when a workload's spec changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OldManifests {
    /// Each container record keeps its manifest, because the container may have to be recreated
    /// from it.
    Kept,
    /// The old manifests are discarded, because the existing containers are all that is needed.
    Dropped,
}

impl PendingChange {
    /// Returns the existing workload that this change affects, or `None` for a new workload or a
    /// registry change.
    fn uid(&self) -> Option<&Uid> {
        match self {
            Self::Insert(_) | Self::Registries(_) => None,
            Self::UpdateSpec(uid, ..)
            | Self::SetResources(uid, _)
            | Self::UndoResize(uid, _)
            | Self::SetOrigin(uid, _)
            | Self::Action(uid, _)
            | Self::CancelRemoval(uid)
            | Self::AcceptEngine(uid) => Some(uid),
        }
    }

    /// Returns true if this change applies a new manifest for `key`.
    pub(super) fn applies_manifest_for(&self, key: &WorkloadKey) -> bool {
        match self {
            Self::Insert(record) => record.manifest.key == *key,
            Self::UpdateSpec(_, manifest, _) => manifest.key == *key,
            _ => false,
        }
    }
}

impl Reconciler {
    pub(super) fn on_request(&mut self, request_id: RequestId, request: Request) {
        if let Err(rejection) = self.check_not_draining() {
            return self.cx.out.reject(request_id, rejection);
        }
        let is_change = !matches!(
            request,
            Request::Replay(_) | Request::DropEntry(_) | Request::Quiesce(_) | Request::Resume
        );
        if is_change && !self.accepts_changes() {
            let text = "the agent is replaying its journal after a restart; retry in a few seconds";
            return self.cx.out.reject(request_id, Rejection::Busy(text.to_owned()));
        }
        if self.pending_commit.is_none() || !is_change {
            return self.dispatch_request(request_id, request);
        }
        if self.queued_requests.len() >= limits::REQUEST_QUEUE {
            let text =
                "too many changes are waiting for the store; retry in a few seconds".to_owned();
            return self.cx.out.reject(request_id, Rejection::Busy(text));
        }
        self.queued_requests.push_back((request_id, request));
    }

    fn dispatch_request(&mut self, request_id: RequestId, request: Request) {
        let result = match request {
            Request::Apply(apply) => self.handle_apply(request_id, apply),
            Request::SetResources(uid, expected_generation, manifest) => {
                self.handle_set_resources(request_id, uid, expected_generation, manifest)
            }
            Request::ReapplyResources(uids) => {
                self.handle_reapply_resources(request_id, &uids);
                Ok(())
            }
            Request::Run(manifest, uid, one_off) => {
                self.handle_run(request_id, manifest, uid, one_off)
            }
            Request::Action(action, uid) => self.handle_action(request_id, action, uid),
            Request::Cascade(action, uid) => self.handle_cascade(request_id, action, uid),
            Request::Replay(seq) => self.handle_replay(request_id, seq),
            Request::DropEntry(seq) => self.handle_drop_entry(request_id, seq),
            Request::Adopt(uid) => self.handle_adopt(request_id, uid),
            Request::Confirm(kind) => self.handle_confirm(request_id, kind),
            Request::RemoveRegistry(name) => self.handle_remove_registry(request_id, &name),
            Request::Pull(image) => self.handle_pull(request_id, &image),
            Request::CancelPull(image) => self.handle_cancel_pull(request_id, &image),
            Request::Quiesce(duration) => {
                self.handle_quiesce(request_id, duration);
                Ok(())
            }
            Request::Resume => {
                self.handle_resume(request_id);
                Ok(())
            }
        };
        if let Err(rejection) = result {
            self.cx.out.reject(request_id, rejection);
        }
    }

    // --- apply ---------------------------------------------------------------------------------

    fn handle_apply(&mut self, request_id: RequestId, apply: Apply) -> Result<(), Rejection> {
        let mut changes = Vec::new();
        let mut applied = Vec::new();
        let pruned = if apply.prune { self.workloads_to_prune(&apply) } else { Vec::new() };
        for (manifest, new_uid) in apply.manifests.into_iter().zip(apply.uids) {
            let key = manifest.key.clone();
            let existing = self
                .cx
                .workloads
                .by_key(&key)
                .or_else(|| self.find_blocked_removal(&key, apply.source));
            let Some(workload) = existing else {
                let record =
                    WorkloadRecord::new(new_uid, apply.source, manifest, self.cx.env.now.wall_ms);
                let uid = record.uid.clone();
                applied.push(Applied { key, uid, generation: 1, change: Change::Created });
                changes.push(PendingChange::Insert(Box::new(record)));
                continue;
            };
            let record = workload.record();
            if record.source != apply.source {
                return Err(Rejection::Conflict(self.source_conflict_message(record)));
            }
            let uid = record.uid.clone();
            let (generation, mut change) = match classify_change(workload, &manifest) {
                // Applying a manifest to a one-off run turns it into a regular workload, even if
                // the spec is unchanged.
                (_, Change::Unchanged) if record.one_off.is_some() => {
                    (next_generation(record), Change::UpdatedInPlace)
                }
                other => other,
            };
            if change != Change::Unchanged {
                changes.push(PendingChange::UpdateSpec(
                    uid.clone(),
                    manifest,
                    self.old_manifest_policy(),
                ));
            }
            if record.desired == Desired::Deleted {
                changes.push(PendingChange::CancelRemoval(uid.clone()));
                change = if change == Change::Unchanged { Change::Started } else { change };
            }
            if apply.start && record.desired == Desired::Stopped {
                changes.push(PendingChange::Action(uid.clone(), WorkloadAction::Start));
                change = if change == Change::Unchanged { Change::Started } else { change };
            }
            applied.push(Applied { key, uid, generation, change });
        }
        for Applied { uid, .. } in &pruned {
            changes.push(PendingChange::Action(uid.clone(), WorkloadAction::Remove));
        }
        applied.extend(pruned);
        let (registries, change) = self.merge_registries(apply.registries)?;
        changes.extend(change);
        self.check_workload_limit(&changes)?;
        self.check_cycles(&changes)?;
        self.check_capacity(&changes, apply.overcommit)?;
        if apply.dry_run || changes.is_empty() {
            self.cx.out.respond(request_id, Response::Applied(applied, registries));
            return Ok(());
        }
        self.commit_changes(
            changes,
            Reply::Response(request_id, Response::Applied(applied, registries)),
        );
        Ok(())
    }

    /// Returns the workloads that `--prune` removes: those with the same source and applications as
    /// the applied manifests that are missing from them. One-off runs are never pruned, because
    /// they never came from a file.
    fn workloads_to_prune(&self, apply: &Apply) -> Vec<Applied> {
        let kept: BTreeSet<&WorkloadKey> =
            apply.manifests.iter().map(|manifest| &manifest.key).collect();
        let applications: BTreeSet<&DnsLabel> = kept.iter().map(|key| &key.application).collect();
        let is_pruned = |record: &&WorkloadRecord| {
            let key = &record.manifest.key;
            let is_missing = applications.contains(&key.application) && !kept.contains(key);
            is_missing && record.source == apply.source && record.one_off.is_none()
        };
        let pruned = self.cx.workloads.active().map(Workload::record).filter(is_pruned);
        pruned
            .map(|record| Applied {
                key: record.manifest.key.clone(),
                uid: record.uid.clone(),
                generation: record.generation,
                change: Change::Removed,
            })
            .collect()
    }

    /// Rejects `changes` if the new workloads would exceed the node's workload limit.
    pub(super) fn check_workload_limit(&self, changes: &[PendingChange]) -> Result<(), Rejection> {
        let added = changes.iter().filter(|c| matches!(c, PendingChange::Insert(_))).count();
        if self.cx.workloads.len() + added > limits::MAX_WORKLOADS {
            let max = limits::MAX_WORKLOADS;
            return Err(Rejection::Conflict(format!("a node can have at most {max} workloads")));
        }
        Ok(())
    }

    /// Builds the error message for a request to change a workload that another source manages.
    /// Each workload key belongs to exactly one source.
    pub(super) fn source_conflict_message(&self, record: &WorkloadRecord) -> String {
        let (key, source) = (&record.manifest.key, record.source.as_str());
        match &record.origin {
            Some(Origin { file, .. }) => format!(
                "{key} is managed by source {source}, in {}/{file}; change it there, or remove \
                 it from that file first",
                self.directory.path()
            ),
            None => format!("{key} is managed by source {source}"),
        }
    }

    // --- actions ---

    fn handle_action(
        &mut self,
        request_id: RequestId,
        action: WorkloadAction,
        uid: Uid,
    ) -> Result<(), Rejection> {
        self.check_action_allowed(&action, &uid)?;
        self.check_task_limit_for_action(&action, &uid)?;
        if let WorkloadAction::Kill(signal) = &action {
            let signal = signal.clone();
            let task = self.open_action_task(&action, &uid, "");
            if let Some(workload) = self.cx.workloads.get_mut(&uid) {
                workload.stop.pending_kill = Some((task, signal));
                workload.operation.retry_at = None;
            }
            self.cx.workloads.mark(&uid);
            self.cx.out.respond(request_id, Response::Accepted(task));
            return Ok(());
        }
        // A request for this workload alone does not wait for its dependents, even if an earlier
        // cascading stop did.
        self.cx.update(&uid, |workload, _| workload.dependencies.stops_after_dependents = false);
        let reply = Reply::Task(request_id, uid.clone(), String::new());
        self.commit_changes(vec![PendingChange::Action(uid, action)], reply);
        Ok(())
    }

    /// Checks that `action` is currently allowed for the workload.
    pub(super) fn check_action_allowed(
        &self,
        action: &WorkloadAction,
        uid: &Uid,
    ) -> Result<(), Rejection> {
        let Some(workload) = self.cx.workloads.get(uid) else {
            return Err(Rejection::NotFound(format!("workload {uid} no longer exists")));
        };
        let key = workload.key();
        let removes = matches!(action, WorkloadAction::Remove | WorkloadAction::RemoveNow);
        if workload.record().desired == Desired::Deleted && !removes {
            return Err(Rejection::Conflict(format!("{key} is being removed")));
        }
        if removes && workload.record().source == Source::Directory {
            return Err(Rejection::Conflict(self.source_conflict_message(workload.record())));
        }
        if matches!(action, WorkloadAction::Kill(_)) && workload.stop.pending_kill.is_some() {
            return Err(Rejection::Busy(format!("{key}: another signal is already pending")));
        }
        self.check_signal_not_quiesced(action)
    }

    /// Checks that the task queue has space for `action`. An action that supersedes an open task
    /// needs no extra space, so that a workload waiting for an unreachable engine can always be
    /// stopped or removed.
    pub(super) fn check_task_limit_for_action(
        &self,
        action: &WorkloadAction,
        uid: &Uid,
    ) -> Result<(), Rejection> {
        let replaces = !matches!(action, WorkloadAction::Kill(_)) && self.tasks.has_open(uid);
        if replaces { Ok(()) } else { self.check_task_limit() }
    }

    fn open_action_task(
        &mut self,
        action: &WorkloadAction,
        uid: &Uid,
        done_message: &str,
    ) -> TaskId {
        let (key, failures, count) = match self.cx.workloads.get(uid) {
            Some(workload) => {
                let WorkloadRecord { manifest, requests, .. } = workload.record();
                let count = if *action == WorkloadAction::Rebuild {
                    &requests.rebuild.requested
                } else {
                    &requests.restart.requested
                };
                (manifest.key.to_string(), workload.restart.failures, *count)
            }
            None => (String::new(), 0, 0),
        };
        let task = self.open_task(action, (uid, key, failures, count), done_message);
        if !self.cx.workloads.contains(uid) {
            // The workload was removed while the request was being committed, so nothing else would
            // finish the task.
            self.end_tasks_of_removed(uid);
        }
        task
    }

    // --- committing ---

    /// Commits changes to the desired state. The affected workloads are frozen until the commit
    /// finishes, because an engine operation or a status write in between would be based on the old
    /// state.
    pub(super) fn commit_changes(&mut self, changes: Vec<PendingChange>, reply: Reply) {
        let mut records = Vec::with_capacity(changes.len());
        let mut positions: BTreeMap<&Uid, usize> = BTreeMap::new();
        for change in &changes {
            if let PendingChange::Insert(record) = change {
                records.push((true, (**record).clone()));
            }
            let Some(uid) = change.uid() else { continue };
            let Some(workload) = self.cx.workloads.get_mut(uid) else { continue };
            workload.persist.commit_pending = true;
            let position = *positions.entry(uid).or_insert(records.len());
            if position == records.len() {
                records.push((false, workload.record().clone()));
            }
            change_record(&mut records[position].1, change);
        }
        let write = |(new, record): (bool, WorkloadRecord)| match (new, Arc::new(record)) {
            (true, record) => Write::Insert(record),
            (false, record) => Write::Update(record),
        };
        let registries = changes.iter().filter_map(|change| match change {
            PendingChange::Registries(all) => Some(Write::Registries(all.clone())),
            _ => None,
        });
        let writes = records.into_iter().map(write).chain(registries).collect();
        let commit = self.cx.commit(CommitKind::DesiredState, writes);
        self.pending_commit = Some(PendingCommit { commit, changes, reply });
    }

    /// Handles the result of committing changes to the desired state, which succeed or fail as a
    /// whole. Then processes the queued requests.
    pub(super) fn on_changes_committed(
        &mut self,
        commit: CommitId,
        result: Result<(), CommitError>,
    ) {
        let Some(pending) = self.pending_commit.take_if(|pending| pending.commit == commit) else {
            return;
        };
        for uid in pending.changes.iter().filter_map(PendingChange::uid) {
            if let Some(workload) = self.cx.workloads.get_mut(uid) {
                workload.persist.commit_pending = false;
            }
            self.cx.workloads.mark(uid);
        }
        match (result, pending.reply) {
            (Ok(()), reply) => self.apply_committed(pending.changes, reply),
            (Err(error), Reply::Response(request_id, _) | Reply::Task(request_id, ..)) => {
                let text = format!(
                    "failed to write the change to the store, so it was not applied: {error}"
                );
                self.cx.out.reject(request_id, Rejection::Store(text));
            }
            (Err(_), Reply::Log(_)) => self.retry_directory(),
        }
        while self.pending_commit.is_none() {
            let Some((request_id, request)) = self.queued_requests.pop_front() else { break };
            self.dispatch_request(request_id, request);
        }
    }

    /// Applies committed changes to the in-memory state and sends the reply.
    fn apply_committed(&mut self, changes: Vec<PendingChange>, reply: Reply) {
        let mut task = None;
        for change in changes {
            match change {
                PendingChange::Insert(record) => self.insert(Workload::new(*record)),
                PendingChange::SetResources(ref uid, _) | PendingChange::UndoResize(ref uid, _) => {
                    let uid = uid.clone();
                    self.apply_change_to_workload(&uid, &change);
                }
                PendingChange::UpdateSpec(ref uid, ..) => {
                    let uid = uid.clone();
                    self.apply_change_to_workload(&uid, &change);
                    self.directory.request_rescan();
                }
                PendingChange::SetOrigin(ref uid, _) => {
                    if let Some(workload) = self.cx.workloads.get_mut(uid) {
                        change_record(workload.committed_record_mut(), &change);
                    }
                }
                PendingChange::CancelRemoval(ref uid) => {
                    let uid = uid.clone();
                    self.supersede_tasks(&uid, "apply");
                    self.apply_change_to_workload(&uid, &change);
                }
                PendingChange::AcceptEngine(uid) => self.on_engine_accepted(&uid),
                PendingChange::Registries(all) => self.apply_registries(all),
                PendingChange::Action(ref uid, ref action) => {
                    let (uid, action) = (uid.clone(), action.clone());
                    self.apply_change_to_workload(&uid, &change);
                    if matches!(action, WorkloadAction::Remove | WorkloadAction::RemoveNow) {
                        self.directory.request_rescan();
                    }
                    match &reply {
                        Reply::Task(_, requested_uid, done_message) if *requested_uid == uid => {
                            task = Some(self.open_action_task(&action, &uid, done_message));
                        }
                        Reply::Task(..) => self.supersede_tasks(&uid, action.as_str()),
                        _ => self.supersede_tasks(&uid, "apply"),
                    }
                }
            }
        }
        self.assign_cpus();
        if self.drain.is_some() {
            // This change was already in flight when the drain began, and it may alter the order in
            // which workloads are stopped.
            self.reorder_drain();
        }
        match (reply, task) {
            (Reply::Response(request_id, response), _) => self.cx.out.respond(request_id, response),
            (Reply::Task(request_id, ..), Some(task)) => {
                self.cx.out.respond(request_id, Response::Accepted(task))
            }
            (Reply::Task(..), None) => {}
            (Reply::Log(text), _) => self.cx.out.info(text),
        }
    }

    /// Applies a committed change to a workload. The new desired state takes priority, so pending
    /// waits and retries are cleared and the workload is planned again.
    fn apply_change_to_workload(&mut self, uid: &Uid, change: &PendingChange) {
        self.unindex_dependencies(uid);
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        change_record(workload.committed_record_mut(), change);
        match change {
            PendingChange::Action(_, WorkloadAction::Rebuild) => {
                workload.rollout.stopped_until_rebuilt = !workload.may_be_running(Slot::Current);
            }
            // The user wants the workload running now, so do not wait for the rebuild's image pull,
            // which may take hours.
            PendingChange::Action(_, WorkloadAction::Start | WorkloadAction::Restart) => {
                workload.rollout.stopped_until_rebuilt = false
            }
            _ => {}
        }
        let starts = matches!(change, PendingChange::Action(_, WorkloadAction::Start))
            && !workload.is_alive();
        if starts || workload.record().desired != Desired::Running {
            workload.dependencies.revoke_admission();
        }
        workload.desired_hash = spec_hash(&workload.record().manifest);
        workload.update_observed_generation();
        workload.blocked_on = None;
        workload.operation.retry_at = None;
        workload.rollout.preflight_generation = None;
        workload.operation.unknown_results = 0;
        workload.restart.recent_exits.clear();
        self.engine_identity.on_spec_changed(uid);
        self.index_dependencies(uid);
        self.cx.workloads.index_key(uid);
        self.cx.workloads.mark(uid);
    }
}

/// Returns the generation that the workload would have after applying `manifest`, and the kind of
/// change that this makes.
pub(super) fn classify_change(workload: &Workload, manifest: &WorkloadManifest) -> (u64, Change) {
    if same_manifest(&workload.record().manifest, manifest) {
        return (workload.record().generation, Change::Unchanged);
    }
    let same_hash = spec_hash(manifest) == workload.desired_hash;
    let change = if same_hash { Change::UpdatedInPlace } else { Change::Replaced };
    (next_generation(workload.record()), change)
}

fn same_manifest(a: &WorkloadManifest, b: &WorkloadManifest) -> bool {
    a.labels == b.labels && a.spec == b.spec
}

/// Returns a generation higher than both the record's and the current container's, so that the new
/// spec always counts as newer.
fn next_generation(record: &WorkloadRecord) -> u64 {
    let container_generation = record.current.as_ref().map_or(0, |current| current.generation);
    record.generation.max(container_generation) + 1
}

fn change_record(record: &mut WorkloadRecord, change: &PendingChange) {
    match change {
        PendingChange::Insert(_) | PendingChange::Registries(_) => {}
        PendingChange::SetOrigin(_, origin) => record.origin = Some(origin.clone()),
        PendingChange::AcceptEngine(_) => record.engine_lost_since = None,
        PendingChange::CancelRemoval(_) => set_desired_running(record),
        PendingChange::UpdateSpec(_, manifest, versions) => {
            record.preserve_revisions(manifest, *versions == OldManifests::Kept);
            set_manifest(record, manifest);
            record.one_off = None;
        }
        PendingChange::SetResources(_, manifest) => {
            // After several resizes in a row that the engine has not applied yet, keep the manifest
            // from before the first one.
            let before =
                record.pre_resize_manifest.take().unwrap_or_else(|| record.manifest.clone());
            set_manifest(record, manifest);
            record.pre_resize_manifest = Some(before);
        }
        PendingChange::UndoResize(_, manifest) => set_manifest(record, manifest),
        PendingChange::Action(_, action) => match action {
            WorkloadAction::Start => set_desired_running(record),
            WorkloadAction::Restart => {
                set_desired_running(record);
                record.requests.restart.requested += 1;
            }
            WorkloadAction::Rebuild => {
                // A rebuild is not a start request: a workload that has exited stays that way if
                // the rebuild fails.
                record.desired = Desired::Running;
                record.runs.next_start = NextStart::Fresh;
                reset_backoff(record);
                reset_one_off_timeout(record);
                record.requests.rebuild.requested += 1;
                record.runs.restart_count = 0;
                record.errors.failed_update = None;
            }
            WorkloadAction::Stop => {
                record.desired = Desired::Stopped;
                record.requests.rebuild.complete();
                reset_backoff(record);
            }
            WorkloadAction::Remove => record.desired = Desired::Deleted,
            WorkloadAction::RemoveNow => {
                record.desired = Desired::Deleted;
                record.removal_unblocked = true;
            }
            WorkloadAction::Kill(_) => {}
        },
    }
}

fn set_manifest(record: &mut WorkloadRecord, manifest: &Arc<WorkloadManifest>) {
    record.generation = next_generation(record);
    record.manifest = manifest.clone();
    record.pre_resize_manifest = None;
    if let Some(current) = &mut record.current {
        // The resize backoff applied to the old limits, so clear it for the new spec.
        current.resources.retry_at = None;
    }
    record.errors.failed_update = None;
    record.errors.current = Message::default();
    reset_backoff(record);
}

fn set_desired_running(record: &mut WorkloadRecord) {
    record.desired = Desired::Running;
    record.runs.next_start = NextStart::Fresh;
    reset_backoff(record);
    reset_one_off_timeout(record);
    if let Some(exit) = &mut record.runs.last_exit {
        exit.start_requested = true;
    }
}

/// Clears a one-off run's timed-out flag, so that its next run gets the full timeout again.
fn reset_one_off_timeout(record: &mut WorkloadRecord) {
    if let Some(one_off) = &mut record.one_off {
        one_off.timed_out = false;
    }
}

fn reset_backoff(record: &mut WorkloadRecord) {
    record.backoff = Backoff::default();
    record.runs.clear_crash_loop();
}
