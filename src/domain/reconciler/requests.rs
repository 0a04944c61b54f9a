//! Routes API requests to the reconciler's components, and commits changes to the desired state on
//! behalf of API clients, the workload sources and the agent itself.

use super::Reconciler;
use crate::domain::admission::secrets::remove_secret;
use crate::domain::admission::{
    PendingChange, Proposal, Reply, Requester, Validator, Verdict, change_record, summarize_changes,
};
use crate::domain::ids::{RequestId, Uid};
use crate::domain::mode::draining_rejection;
use crate::domain::ports::retry_related_updates;
use crate::domain::protocol::{CommitError, Rejection, Request, Response, WorkloadAction};
use crate::domain::resources::reapply_resources;
use crate::domain::status::ConditionType;
use crate::domain::workload::Workload;
use crate::limits;

impl Reconciler {
    pub(super) fn on_request(&mut self, request_id: RequestId, request: Request) {
        let is_change = !matches!(
            request,
            Request::Replay(_) | Request::DropEntry(_) | Request::Quiesce(_) | Request::Resume
        );
        if self.mode.is_draining() {
            self.cx.out.reject(request_id, draining_rejection());
        } else if is_change && !self.journal.accepts_changes() {
            let text = "the agent is replaying its journal after a restart; retry in a few seconds";
            self.cx.out.reject(request_id, Rejection::Busy(text.to_owned()));
        } else if is_change && !self.admission.is_idle() {
            self.admission.enqueue(&mut self.cx, request_id, request);
        } else {
            self.dispatch_request(request_id, request);
        }
    }

    fn dispatch_request(&mut self, request_id: RequestId, request: Request) {
        let Self { cx, images, journal, mode, tasks, .. } = self;
        let result = match request {
            Request::Apply(apply) => self.validator().apply(apply),
            Request::SetResources(uid, generation, manifest) => {
                self.validator().set_resources(uid, generation, &manifest)
            }
            Request::Run(manifest, uid, one_off) => self.validator().run(manifest, uid, one_off),
            Request::RemoveRegistry(name) => self.validator().remove_registry(&name),
            Request::RemoveSecret { key, force } => {
                remove_secret(cx, images.registries(), &key, force)
            }
            Request::Catalog(request) => self.validator().catalog_request(request),
            Request::LeaveCluster => self.sources.cluster.leave(cx, images.registries()),
            Request::Action(action, uid) => self.handle_action(&action, &uid),
            Request::Cascade(action, uid) => self.handle_cascade(&action, &uid),
            Request::ControlPlane(action, uid) => self.handle_control_plane_action(&action, &uid),
            Request::Confirm(kind) => self.handle_confirm(kind),
            Request::ReapplyResources(uids) => Ok(reapply_resources(cx, &uids).into()),
            Request::Replay(seq) => journal.handle_replay(cx, seq).map(Into::into),
            Request::Adopt(uid) => self.engine.handle_adopt(cx, uid).map(Into::into),
            Request::Pull(image) => images.handle_pull(cx, tasks, &image).map(Into::into),
            Request::CancelPull(name) => {
                images.handle_cancel_pull(cx, tasks, &name).map(Into::into)
            }
            // Requests to drop a journal entry, or to pause or resume reconciliation, make their
            // own store commits and are answered when those have finished.
            Request::DropEntry(seq) => return journal.handle_drop_entry(cx, request_id, seq),
            Request::Quiesce(duration) => {
                return mode.handle_quiesce(cx, request_id, duration);
            }
            Request::Resume => return mode.handle_resume(cx, request_id),
        };
        match result {
            Ok(proposal) => self.admission.submit(&mut self.cx, request_id, proposal),
            Err(rejection) => self.cx.out.reject(request_id, rejection),
        }
    }

    fn validator(&self) -> Validator<'_> {
        Validator {
            cx: &self.cx,
            tasks: &self.tasks,
            mode: &self.mode,
            resources: &self.resources,
            registries: self.images.registries(),
            catalog: &self.catalog,
            manifests_dir: self.sources.directory.path(),
            is_provisioned: self.sources.managed.status().connection.is_some(),
        }
    }

    fn handle_action(&mut self, action: &WorkloadAction, uid: &Uid) -> Verdict {
        let proposal = self.validator().action(action, uid, Vec::new())?;
        let Self { cx, tasks, .. } = self;
        if let WorkloadAction::Kill(signal) = action {
            // A signal is not desired state, so there is nothing to commit.
            let task = tasks.open_for_action(cx, action.task_action(), uid, "");
            cx.update_and_mark(uid, |target, _| target.on_signal_requested(task, signal.clone()));
            return Ok(Response::Accepted(task).into());
        }
        // A stop or removal requested for a single workload does not wait for the workloads that
        // depend on it, even if an earlier cascading stop was waiting for them.
        cx.update(uid, |workload, _| workload.on_action_requested(false));
        Ok(proposal)
    }

    fn handle_control_plane_action(&mut self, action: &WorkloadAction, uid: &Uid) -> Verdict {
        let proposal = self.validator().control_plane_action(action, uid)?;
        self.cx.update(uid, |workload, _| workload.on_action_requested(false));
        Ok(proposal)
    }

    /// Stops or removes a workload together with its running dependents. The dependents go first.
    fn handle_cascade(&mut self, action: &WorkloadAction, uid: &Uid) -> Verdict {
        let dependents = self.dependencies.all_dependents(&self.cx, uid);
        let proposal = self.validator().action(action, uid, dependents)?;
        let uids = proposal.changes.iter().filter_map(PendingChange::uid);
        for uid in uids.filter(|_| *action == WorkloadAction::Stop) {
            self.cx.update(uid, |workload, _| workload.on_action_requested(true));
        }
        Ok(proposal)
    }

    /// Handles `bargee confirm`, which acknowledges a condition that blocks reconciliation. If
    /// several conditions are waiting, the request must name one of them.
    fn handle_confirm(&mut self, kind: Option<ConditionType>) -> Verdict {
        let mut waiting = ConditionType::CONFIRMABLE.to_vec();
        waiting.retain(|&other| {
            self.cx.out.conditions.contains(other)
                && kind.is_none_or(|kind| kind == other)
                && (other != ConditionType::EngineMigrationPending
                    || self.engine.awaits_migration_confirmation())
        });
        if let [first, _, ..] = waiting[..] {
            let names: Vec<String> = waiting.iter().map(ToString::to_string).collect();
            return Err(Rejection::Conflict(format!(
                "several conditions are waiting for confirmation: {}; run `bargee status` for \
                 details, then confirm one by name, for example `bargee confirm {first}`",
                names.join(", ")
            )));
        }
        match (waiting.first().and_then(|&kind| self.confirm(kind)), kind) {
            (Some(proposal), _) => Ok(proposal),
            (None, None) if self.cx.out.conditions.contains(ConditionType::ClusterStoreChanged) => {
                let text = "the cluster store has lost data, which cannot be confirmed on a node; \
                            run `bargee cluster confirm` on a coordinator";
                Err(Rejection::Conflict(text.to_owned()))
            }
            (None, None) => Ok(Response::Done("nothing is waiting for confirmation".into()).into()),
            (None, Some(kind)) => {
                Err(Rejection::NotFound(format!("no {kind} condition is waiting for confirmation")))
            }
        }
    }

    /// Returns the desired-state changes to make when the user acknowledges a node condition with
    /// `bargee confirm`, or `None` if the condition is no longer active.
    fn confirm(&mut self, kind: ConditionType) -> Option<Proposal> {
        let (cx, engine, registries) = (&mut self.cx, &mut self.engine, self.images.registries());
        match kind {
            ConditionType::ManifestSyncSuspended => {
                self.sources.directory.confirm(cx, registries, &self.resources, &self.catalog)
            }
            ConditionType::EngineReplaced => {
                let lost = engine.lost_workloads(cx);
                let keys = cx.workloads.format_keys(lost.iter().copied());
                let text = format!(
                    "accepted the new container engine; recreating with empty volumes: {keys}"
                );
                let changes =
                    lost.iter().map(|&uid| PendingChange::AcceptEngine(uid.clone())).collect();
                (!lost.is_empty()).then(|| Proposal::new(changes, Response::Done(text)))
            }
            ConditionType::EngineMigrationPending => {
                Some(Response::Done(engine.confirm_migration()?).into())
            }
            ConditionType::OldEngineCleanupPending => {
                let (after, text) = engine.plan_cleanup_skip();
                Some(Proposal::new(vec![PendingChange::SkipCleanup(after)], Response::Done(text)))
            }
            _ => None,
        }
    }

    /// Returns true if a workload source or the agent itself may commit a change to the desired
    /// state now.
    pub(super) fn can_commit_changes(&self) -> bool {
        self.admission.is_idle() && !self.mode.is_draining() && self.journal.accepts_changes()
    }

    /// Writes to the local store the changes that bring the desired state in line with the
    /// workload sources, such as the manifests directory, if one of them has changed.
    pub(super) fn sync_sources(&mut self) {
        if self.can_commit_changes()
            && let Some(change_set) = self.sources.sync(
                &mut self.cx,
                self.images.registries(),
                &self.resources,
                &self.catalog,
            )
        {
            self.admission.commit(&mut self.cx, change_set);
        }
    }

    /// Records finished downloads in the store, which makes their models and knowledge bases
    /// `Ready`.
    pub(super) fn record_finished_downloads(&mut self) {
        if self.can_commit_changes()
            && let Some(all) = self.catalog.plan_finished(&self.cx)
        {
            let changes = vec![PendingChange::Catalog(all)];
            self.admission.commit_internal(&mut self.cx, changes, String::new());
        }
    }

    /// Commits the update that a poll has found, and starts the next poll.
    pub(super) fn advance_polls(&mut self) {
        if self.can_commit_changes()
            && let Some((uid, revision)) = self.polls.take_update(&self.cx)
            && let Some(workload) = self.cx.workloads.get(&uid)
            && let Some(digest) = &revision.digest
        {
            let manifest = workload.record().manifest.clone();
            let moved = format!("{} has moved to {digest}", manifest.spec.image);
            self.cx.emit_event(&uid, &moved, None);
            let summary = format!("{}: {moved}", manifest.key);
            let changes = vec![PendingChange::UpdateSpec(uid, manifest, revision)];
            self.admission.commit_internal(&mut self.cx, changes, summary);
        }
        if self.engine.is_ready() && !self.cx.env.suspended {
            self.polls.start_next(&mut self.cx);
        }
    }

    /// Restores the previous manifests of the workloads whose new resource limits the engine
    /// rejected.
    pub(super) fn undo_rejected_resizes(&mut self) {
        if !self.can_commit_changes() || self.cx.store.is_failing() {
            return;
        }
        let undo = |uid: Uid| {
            let before = self.cx.workloads.get(&uid)?.record().pre_resize_manifest.clone()?;
            Some(PendingChange::UndoResize(uid, before))
        };
        let changes: Vec<_> =
            self.resources.take_rejected_resizes().into_iter().filter_map(undo).collect();
        if !changes.is_empty() {
            let summary = summarize_changes(&self.cx, &changes);
            let summary = format!("the engine rejected new resource limits: {summary}");
            self.admission.commit_internal(&mut self.cx, changes, summary);
        }
    }

    /// Removes a finished `bargee run` job that has auto-remove set, if the CLI has not removed it
    /// in time. Also stops or removes an interactive job whose CLI connection was lost in an agent
    /// restart.
    pub(super) fn auto_remove_one_off(&mut self, uid: &Uid) {
        let now = self.cx.now();
        let can_commit = self.can_commit_changes();
        let poll_at = self.cx.deadline_in(limits::ONE_OFF_REMOVAL_POLL_INTERVAL_MS);
        let retry_at = if can_commit { self.cx.retry_at() } else { poll_at };
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some((at, action)) = workload.one_off_cleanup() else { return };
        if at <= now && !workload.must_wait(now) {
            // Set a retry time first, so that the job's removal is not retried immediately if its
            // commit fails.
            workload.postpone_until(retry_at);
            if can_commit {
                let verb = if action.is_removal() { "removing" } else { "stopping" };
                let text = format!("{verb} one-off run {}, which has no client", workload.key());
                let change = PendingChange::Action(uid.clone(), action);
                self.admission.commit_internal(&mut self.cx, vec![change], text);
            }
        }
        // The time of a finished job's automatic removal depends on its status, which was just
        // published, so update its timer.
        self.schedule_requeue(uid);
    }

    /// Handles the result of committing changes to the desired state, which succeed or fail as a
    /// whole. Then notifies the requester and processes the queued requests.
    pub(super) fn on_changes_committed(&mut self, result: Result<(), CommitError>) {
        let Some(set) = self.admission.on_committed(&mut self.cx) else { return };
        if result.is_ok() {
            set.changes.iter().for_each(|change| self.apply_change(change, &set.requester));
            self.sources.request_sync();
            self.resources.assign_cpus(&mut self.cx);
            retry_related_updates(
                &mut self.cx,
                set.changes.iter().filter_map(PendingChange::target),
            );
            // Recompute the order in which workloads are stopped at shutdown, because a change that
            // was still being committed when the shutdown began may affect that order.
            self.mode.reorder_drain(&mut self.cx);
        }
        let Self { cx, catalog, sources, tasks, .. } = self;
        match (set.requester, result) {
            (Requester::Api(id, Reply::Response(response)), Ok(())) => cx.out.respond(id, response),
            // The API client already got its response when the background task for its action was
            // created.
            (Requester::Api(_, Reply::Task { .. }), Ok(())) => {}
            (Requester::Api(id, Reply::ItemPull(key)), Ok(())) => {
                let task = catalog.follow_pull(cx, tasks, &key);
                cx.out.respond(id, Response::Accepted(task));
            }
            (Requester::Api(id, _), Err(error)) => {
                let text = "failed to write the change to the store, so it was not applied";
                cx.out.reject(id, Rejection::Store(format!("{text}: {error}")));
            }
            // A commit that only records the ID of the last applied assignment change is not worth
            // a log line.
            (_, Ok(())) if matches!(set.changes[..], [PendingChange::SetAppliedChange(_)]) => {}
            (Requester::Internal { summary }, Ok(())) if summary.is_empty() => {}
            (Requester::Source { summary, .. } | Requester::Internal { summary }, Ok(())) => {
                cx.out.info(summary)
            }
            (Requester::Source { source, .. }, Err(_)) => sources.on_commit_failed(cx, source),
            (Requester::Internal { .. }, Err(_)) => {}
        }
        while let Some((request_id, request)) = self.admission.next_request() {
            self.dispatch_request(request_id, request);
        }
    }

    /// Applies a committed change of the desired state to the agent's in-memory state.
    fn apply_change(&mut self, change: &PendingChange, requester: &Requester) {
        let Self { cx, dependencies, engine, tasks, .. } = self;
        if change.may_resolve_conflicts() {
            self.sources.reconsider_rejected();
        }
        let (uid, action) = match change {
            PendingChange::Insert(record) => return self.insert(Workload::new((**record).clone())),
            PendingChange::AcceptEngine(uid) => return engine.accept_replacement(cx, uid),
            PendingChange::SkipCleanup(_) => return engine.on_cleanup_skipped(cx),
            PendingChange::Registries(all) => {
                self.catalog.on_registries_changed(cx, self.images.registries(), all);
                return self.images.set_registries(cx, all.clone());
            }
            PendingChange::Secrets(all) => {
                cx.env.secrets = all.clone();
                return cx
                    .workloads
                    .mark_if(|it| it.record().manifest.secret_refs().next().is_some());
            }
            PendingChange::Catalog(all) => {
                self.sources.directory.on_catalog_changed();
                return self.catalog.set_items(cx, tasks, all.clone());
            }
            PendingChange::RetryItem(key) => return self.catalog.retry(cx, key),
            PendingChange::Action(uid, action) => (uid, Some(action)),
            PendingChange::UpdateSpec(uid, ..)
            | PendingChange::SetResources(uid, _)
            | PendingChange::UndoResize(uid, _)
            | PendingChange::RetryUpdate(uid)
            | PendingChange::JoinRelease(uid, _)
            | PendingChange::ResumeSchedule(uid)
            | PendingChange::CancelRemoval(uid) => (uid, None),
            PendingChange::SetAppliedChange(applied) => {
                return self.sources.cluster.on_change_applied(applied.clone());
            }
            PendingChange::Assign(uid, ..) | PendingChange::MakeLocal(uid) => {
                return cx.update_and_mark(uid, |workload, _| {
                    workload.before_reassignment();
                    change_record(workload.committed_record_mut(), change);
                });
            }
            PendingChange::SetOrigin(uid, _) | PendingChange::Abandon(uid, _) => {
                return cx
                    .update(uid, |moved, _| change_record(moved.committed_record_mut(), change));
            }
        };
        // The workload's desired state has changed, so clear its pending waits and retries and plan
        // its next step again.
        dependencies.unindex(cx, uid);
        let is_user_start = matches!(requester, Requester::Api(..))
            && matches!(action, Some(WorkloadAction::Start | WorkloadAction::Restart));
        cx.update_and_mark(uid, |workload, _| {
            let overrides_cluster = is_user_start && workload.is_held_by_cluster_update();
            change_record(workload.committed_record_mut(), change);
            workload.reset_for_new_spec(action);
            if overrides_cluster {
                workload.skip_dependency_wait();
            }
        });
        engine.on_spec_changed(uid);
        dependencies.index(cx, uid);
        cx.workloads.index_key(uid);
        match (change, requester) {
            (
                PendingChange::Action(_, action),
                Requester::Api(id, Reply::Task { uid: target, done_message }),
            ) => {
                if target != uid {
                    return tasks.supersede(cx, uid, action.task_action());
                }
                let task = tasks.open_for_action(cx, action.task_action(), uid, done_message);
                cx.out.respond(*id, Response::Accepted(task));
            }
            (
                PendingChange::Action(..)
                | PendingChange::CancelRemoval(_)
                | PendingChange::ResumeSchedule(_),
                _,
            ) => tasks.supersede(cx, uid, "apply"),
            _ => {}
        }
    }
}
