//! Routes API requests to the components, and commits changes to the desired state on behalf of
//! clients, sources and the agent itself.

use super::Reconciler;
use crate::domain::admission::{
    ChangeSet, PendingChange, Proposal, Reply, Requester, Validator, change_record,
    summarize_changes,
};
use crate::domain::ids::{RequestId, Uid};
use crate::domain::mode::draining_rejection;
use crate::domain::protocol::commit::CommitError;
use crate::domain::protocol::request::{Request, WorkloadAction};
use crate::domain::protocol::response::{Rejection, Response};
use crate::domain::resources::reapply_resources;
use crate::domain::status::condition::ConditionType;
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
        let Self { cx, tasks, images, journal, .. } = self;
        let result = match request {
            Request::Apply(apply) => self.validator().apply(apply),
            Request::SetResources(uid, generation, manifest) => {
                self.validator().set_resources(uid, generation, manifest)
            }
            Request::Run(manifest, uid, one_off) => self.validator().run(manifest, uid, one_off),
            Request::RemoveRegistry(name) => self.validator().remove_registry(&name),
            Request::Action(action, uid) => self.handle_action(&action, &uid, false),
            Request::Cascade(action, uid) => self.handle_action(&action, &uid, true),
            Request::Confirm(kind) => self.handle_confirm(kind),
            Request::ReapplyResources(uids) => Ok(reapply_resources(cx, &uids).into()),
            Request::Replay(seq) => journal.handle_replay(cx, seq).map(Proposal::from),
            Request::Adopt(uid) => self.engine.handle_adopt(cx, uid).map(Proposal::from),
            Request::Pull(image) => images.handle_pull(cx, tasks, &image).map(Proposal::from),
            Request::CancelPull(image) => {
                images.handle_cancel_pull(cx, tasks, &image).map(Proposal::from)
            }
            // These requests have commits of their own, and are answered when those have finished.
            Request::DropEntry(seq) => return journal.handle_drop_entry(cx, request_id, seq),
            Request::Quiesce(duration) => {
                return self.mode.handle_quiesce(cx, request_id, duration);
            }
            Request::Resume => return self.mode.handle_resume(cx, request_id),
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
            dependencies: &self.dependencies,
            resources: &self.resources,
            registries: self.images.registries(),
            manifests_dir: self.sources.directory.path(),
        }
    }

    fn handle_action(
        &mut self,
        action: &WorkloadAction,
        uid: &Uid,
        cascade: bool,
    ) -> Result<Proposal, Rejection> {
        let proposal = self.validator().action(action, uid, cascade)?;
        if let WorkloadAction::Kill(signal) = action {
            // A signal is not desired state, so there is nothing to commit.
            let task = self.tasks.open_for_action(&mut self.cx, action, uid, "");
            self.cx.update_and_mark(uid, |workload, _| {
                workload.on_signal_requested(task, signal.clone())
            });
            return Ok(Response::Accepted(task).into());
        }
        // In a cascading stop, each workload waits for its dependents. A later request for one
        // workload alone ends that wait.
        if !cascade || *action == WorkloadAction::Stop {
            for uid in proposal.changes.iter().filter_map(PendingChange::uid) {
                self.cx.update(uid, |workload, _| workload.on_action_requested(cascade));
            }
        }
        Ok(proposal)
    }

    /// Handles `bargee confirm`, which acknowledges a condition that blocks reconciliation. If
    /// several conditions are waiting, the request must name one of them.
    fn handle_confirm(&mut self, kind: Option<ConditionType>) -> Result<Proposal, Rejection> {
        let conditions = self.cx.out.conditions.iter().map(|condition| condition.kind);
        let waiting = conditions.filter(|&other| self.awaits_confirmation(other));
        let waiting: Vec<_> =
            waiting.filter(|&other| kind.is_none_or(|kind| kind == other)).collect();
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
            (None, None) => Ok(Response::Done("nothing is waiting for confirmation".into()).into()),
            (None, Some(kind)) => {
                Err(Rejection::NotFound(format!("no {kind} condition is waiting for confirmation")))
            }
        }
    }

    /// Returns true if a node condition of this type, while it holds, can be confirmed.
    fn awaits_confirmation(&self, kind: ConditionType) -> bool {
        use ConditionType::*;
        matches!(kind, ManifestSyncSuspended | EngineReplaced | OldEngineCleanupPending)
            || kind == EngineMigrationPending && self.engine.awaits_migration_confirmation()
    }

    /// Returns the changes that follow from confirming a condition, or `None` if it no longer
    /// holds.
    fn confirm(&mut self, kind: ConditionType) -> Option<Proposal> {
        let Self { cx, engine, images, sources, .. } = self;
        match kind {
            ConditionType::ManifestSyncSuspended => {
                sources.directory.confirm(cx, images.registries())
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

    /// Returns true if a source or the agent itself may commit a change to the desired state now.
    pub(super) fn can_commit_changes(&self) -> bool {
        self.admission.is_idle() && !self.mode.is_draining() && self.journal.accepts_changes()
    }

    /// Commits the changes of a workload source that is out of sync.
    pub(super) fn sync_sources(&mut self) {
        if self.can_commit_changes()
            && let Some(change_set) = self.sources.sync(&mut self.cx, self.images.registries())
        {
            self.admission.commit(&mut self.cx, change_set);
        }
    }

    /// Restores the previous manifests of the workloads whose resize the engine rejected.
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
            self.commit_internal(
                changes,
                format!("the engine rejected new resource limits: {summary}"),
            );
        }
    }

    /// Removes a finished one-off run with auto-remove set, if the client has not removed it in
    /// time.
    pub(super) fn auto_remove_one_off(&mut self, uid: &Uid) {
        let now = self.cx.now();
        let (soon, later) =
            (self.cx.deadline_in(limits::ONE_OFF_REMOVAL_POLL_INTERVAL_MS), self.cx.retry_at());
        let can_commit = self.can_commit_changes();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some(at) = workload.auto_remove_at() else { return };
        if at <= now && !workload.must_wait(now) {
            // Set a retry time first, so that a failed commit is not retried immediately.
            workload.postpone_until(if can_commit { later } else { soon });
            if can_commit {
                let text =
                    format!("removing finished one-off run {}", workload.record().manifest.key);
                let removal = PendingChange::Action(uid.clone(), WorkloadAction::Remove);
                self.commit_internal(vec![removal], text);
            }
        }
        // The removal time depends on the workload's status, which was just published, so update
        // its timer.
        self.schedule_requeue(uid);
    }

    fn commit_internal(&mut self, changes: Vec<PendingChange>, summary: String) {
        let requester = Requester::Internal { summary };
        self.admission.commit(&mut self.cx, ChangeSet { changes, requester });
    }

    /// Handles the result of committing changes to the desired state, which succeed or fail as a
    /// whole. Then processes the queued requests.
    pub(super) fn on_changes_committed(&mut self, result: Result<(), CommitError>) {
        let Some(ChangeSet { changes, requester }) = self.admission.on_committed(&mut self.cx)
        else {
            return;
        };
        match (result, requester) {
            (Ok(()), requester) => self.apply_committed(changes, requester),
            (Err(error), Requester::Api(request_id, _)) => {
                let text = format!(
                    "failed to write the change to the store, so it was not applied: {error}"
                );
                self.cx.out.reject(request_id, Rejection::Store(text));
            }
            (Err(_), Requester::Source { source, .. }) => {
                self.sources.on_commit_failed(&self.cx, source)
            }
            (Err(_), Requester::Internal { .. }) => {}
        }
        while let Some((request_id, request)) = self.admission.next_request() {
            self.dispatch_request(request_id, request);
        }
    }

    /// Applies committed changes to the in-memory state and notifies the requester.
    fn apply_committed(&mut self, changes: Vec<PendingChange>, requester: Requester) {
        for change in changes {
            self.apply_change(&change, &requester);
        }
        self.resources.assign_cpus(&mut self.cx);
        // A change that was already in flight when a drain began may alter the stop order.
        self.mode.reorder_drain(&mut self.cx);
        match requester {
            Requester::Api(request_id, Reply::Response(response)) => {
                self.cx.out.respond(request_id, response)
            }
            // The response was sent when the task was opened.
            Requester::Api(_, Reply::Task { .. }) => {}
            Requester::Source { summary, .. } | Requester::Internal { summary } => {
                self.cx.out.info(summary)
            }
        }
    }

    fn apply_change(&mut self, change: &PendingChange, requester: &Requester) {
        match change {
            PendingChange::Insert(record) => self.insert(Workload::new((**record).clone())),
            PendingChange::SetResources(uid, _) | PendingChange::UndoResize(uid, _) => {
                self.apply_change_to_workload(uid, change)
            }
            PendingChange::UpdateSpec(uid, ..) => {
                self.apply_change_to_workload(uid, change);
                self.sources.reconsider_rejected();
            }
            PendingChange::SetOrigin(uid, _) => self
                .cx
                .update(uid, |workload, _| change_record(workload.committed_record_mut(), change)),
            PendingChange::CancelRemoval(uid) => {
                self.tasks.supersede(&mut self.cx, uid, "apply");
                self.apply_change_to_workload(uid, change);
            }
            PendingChange::AcceptEngine(uid) => self.engine.accept_replacement(&mut self.cx, uid),
            PendingChange::SkipCleanup(_) => self.engine.on_cleanup_skipped(&mut self.cx),
            PendingChange::Registries(all) => {
                self.images.set_registries(&mut self.cx, all.clone());
                self.sources.reconsider_rejected();
            }
            PendingChange::Action(uid, action) => {
                self.apply_change_to_workload(uid, change);
                if action.is_removal() {
                    self.sources.reconsider_rejected();
                }
                let Self { cx, tasks, .. } = self;
                match requester {
                    Requester::Api(request_id, Reply::Task { uid: target, done_message })
                        if target == uid =>
                    {
                        let task = tasks.open_for_action(cx, action, uid, done_message);
                        cx.out.respond(*request_id, Response::Accepted(task));
                    }
                    Requester::Api(_, Reply::Task { .. }) => {
                        tasks.supersede(cx, uid, action.task_action())
                    }
                    _ => tasks.supersede(cx, uid, "apply"),
                }
            }
        }
    }

    /// Applies a committed change to a workload. The new desired state takes priority, so pending
    /// waits and retries are cleared and the workload is planned again.
    fn apply_change_to_workload(&mut self, uid: &Uid, change: &PendingChange) {
        self.dependencies.unindex(&mut self.cx, uid);
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        change_record(workload.committed_record_mut(), change);
        let action =
            if let PendingChange::Action(_, action) = change { Some(action) } else { None };
        workload.reset_for_new_spec(action);
        self.engine.on_spec_changed(uid);
        self.dependencies.index(&mut self.cx, uid);
        self.cx.workloads.index_key(uid);
        self.cx.workloads.mark(uid);
    }
}
