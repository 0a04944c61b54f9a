//! Describes changes to the desired state, and applies them to workload records.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::ids::{Origin, Source, Uid, WorkloadKey, format_names};
use crate::domain::message::Message;
use crate::domain::protocol::catalog::StoredCatalog;
use crate::domain::protocol::{Change, WorkloadAction, Write};
use crate::domain::record::{
    AppliedAssignment, AppliedChange, Backoff, Desired, DesiredRevision, EngineMigration, Fallback,
    MemberChange, NextStart, OneOffRun, ReleaseMember, ReleaseStage, Retry, WorkloadRecord,
};
use crate::domain::spec::hash::needs_new_container;
use crate::domain::spec::{
    Digest, ItemKey, LocalSecrets, Registries, RestartPolicy, WorkloadManifest,
};
use crate::domain::state::Cx;
use crate::domain::workload::Workload;

/// One change to the desired state. It is applied in memory only after it has been committed.
#[derive(Clone, Debug)]
pub(crate) enum PendingChange {
    Insert(Box<WorkloadRecord>),
    UpdateSpec(Uid, Arc<WorkloadManifest>, DesiredRevision),
    /// Sets new resource limits. The previous manifest is restored if the engine rejects them.
    SetResources(Uid, Arc<WorkloadManifest>),
    /// Restores the manifest that was in effect before the container engine rejected a change of
    /// the workload's resource limits.
    UndoResize(Uid, Arc<WorkloadManifest>),
    /// Updates the workload's origin: its manifest moved to another file, or the manifests
    /// directory moved.
    SetOrigin(Uid, Origin),
    Action(Uid, WorkloadAction),
    /// Retries the workload's failed update now, even if no retry was scheduled.
    RetryUpdate(Uid),
    /// Makes the workload a member of a new release, which also retries its failed update. Must
    /// come before the workload's other changes.
    JoinRelease(Uid, Box<ReleaseMember>),
    /// Sets the digests that polls ignore after a rollback.
    Abandon(Uid, Box<[Digest]>),
    /// Cancels the workload's removal, which is still waiting for its dependents.
    CancelRemoval(Uid),
    /// Resumes a stopped scheduled job. Unlike a start, this does not run it.
    ResumeSchedule(Uid),
    /// The user has confirmed that the container engine was replaced, so the workload stops waiting
    /// for the original engine to return.
    AcceptEngine(Uid),
    /// Replaces the full set of configured registries.
    Registries(Arc<Registries>),
    /// Replaces the full set of the device's own secrets.
    Secrets(Arc<LocalSecrets>),
    /// Replaces the full set of models and knowledge bases.
    Catalog(Arc<StoredCatalog>),
    /// Retries the failed download of a model or knowledge base. Needs no store write of its own.
    RetryItem(ItemKey),
    /// Skips removing the containers left on previously used container engines. Carries the
    /// resulting state of the engine migration.
    SkipCleanup(EngineMigration),
    /// Records the assignment that a cluster workload follows, and its options if it is a job of
    /// `bargee run`. Must come after the workload's other changes, because those also modify the
    /// recorded assignment and job options.
    Assign(Uid, Box<AppliedAssignment>, Option<OneOffRun>),
    /// Turns a cluster workload into a local one.
    MakeLocal(Uid),
    /// Records the ID of the last assignment change that the node applied, or with `None` forgets
    /// it.
    SetAppliedChange(Option<AppliedChange>),
}

impl PendingChange {
    /// Returns the change that gives `workload` a new manifest.
    pub fn update(workload: &Workload, manifest: Arc<WorkloadManifest>) -> Self {
        let current = &workload.record().manifest;
        // A change of `spec.compose` alone must not apply a secret file that has changed meanwhile.
        let kept = manifest.with_secret_digests_from(current).into_owned();
        let is_compose_change =
            kept.spec.compose != current.spec.compose && kept.equals_except_compose(current);
        let manifest = if is_compose_change { Arc::new(kept) } else { manifest };
        let revision = workload.record().revision_for(&manifest);
        Self::UpdateSpec(workload.uid().clone(), manifest, revision)
    }

    /// Returns the change that undoes the stop of a workload, which will have `manifest`.
    pub fn resume(uid: &Uid, manifest: &WorkloadManifest) -> Self {
        match manifest.spec.cron {
            Some(_) => Self::ResumeSchedule(uid.clone()),
            None => Self::Action(uid.clone(), WorkloadAction::Start),
        }
    }

    /// Returns the existing workload that this change affects, or `None` for a new workload or a
    /// change to the node.
    pub fn uid(&self) -> Option<&Uid> {
        match self {
            Self::Insert(_)
            | Self::Registries(_)
            | Self::Secrets(_)
            | Self::Catalog(_)
            | Self::RetryItem(_)
            | Self::SkipCleanup(_)
            | Self::SetAppliedChange(_) => None,
            Self::UpdateSpec(uid, ..)
            | Self::SetResources(uid, _)
            | Self::UndoResize(uid, _)
            | Self::SetOrigin(uid, _)
            | Self::Action(uid, _)
            | Self::RetryUpdate(uid)
            | Self::JoinRelease(uid, _)
            | Self::Abandon(uid, _)
            | Self::CancelRemoval(uid)
            | Self::ResumeSchedule(uid)
            | Self::Assign(uid, ..)
            | Self::MakeLocal(uid)
            | Self::AcceptEngine(uid) => Some(uid),
        }
    }

    /// Returns the new or existing workload that this change affects.
    pub fn target(&self) -> Option<&Uid> {
        if let Self::Insert(record) = self { Some(&record.uid) } else { self.uid() }
    }

    /// Returns the store write for a change that adds a workload or concerns the whole node.
    pub(super) fn own_write(&self) -> Option<Write> {
        match self {
            Self::Insert(record) => Some(Write::Insert(Arc::new((**record).clone()))),
            Self::Registries(all) => Some(Write::Registries(all.clone())),
            Self::Secrets(all) => Some(Write::Secrets(all.clone())),
            Self::Catalog(all) => Some(Write::Catalog(all.clone())),
            Self::SkipCleanup(state) => Some(Write::SetEngineMigration(state.clone())),
            Self::SetAppliedChange(applied) => Some(Write::SetAppliedChange(applied.clone())),
            _ => None,
        }
    }

    /// If this change replaces a failed generation of the workload, returns the store write that
    /// marks that generation as failed in the manifest history. The change clears the failure from
    /// the workload's own record.
    pub(super) fn failure_write(&self, workload: &Workload) -> Option<Write> {
        let has_failed = match self {
            Self::UpdateSpec(_, manifest, revision)
                if keeps_generation(workload.record(), manifest, revision) =>
            {
                false
            }
            Self::UpdateSpec(..) | Self::Action(_, WorkloadAction::Rebuild) => {
                workload.failed_update().is_some()
            }
            Self::UndoResize(..) => true,
            _ => false,
        };
        let WorkloadRecord { uid, generation, .. } = workload.record();
        has_failed.then(|| Write::MarkGenerationFailed(uid.clone(), *generation))
    }

    /// Returns true if this change frees a workload name, a host port or CPUs, or changes a
    /// dependency, registry or secret, so that a manifest rejected earlier may now be acceptable.
    pub fn may_resolve_conflicts(&self) -> bool {
        matches!(self, Self::UpdateSpec(..) | Self::SetResources(..) | Self::Registries(_))
            || matches!(self, Self::Secrets(_) | Self::Action(_, WorkloadAction::Stop))
            || matches!(self, Self::Action(_, action) if action.is_removal())
    }

    /// Returns true if this change applies a new manifest to the workload named `key`.
    pub fn applies_manifest_for(&self, key: &WorkloadKey) -> bool {
        match self {
            Self::Insert(record) => record.manifest.key == *key,
            Self::UpdateSpec(_, manifest, _) => manifest.key == *key,
            _ => false,
        }
    }
}

/// Describes changes to the desired state in one line, for a log message or a response.
pub(crate) fn summarize_changes(cx: &Cx, changes: &[PendingChange]) -> String {
    let key = |uid: &Uid| cx.workloads.get(uid).map(|workload| workload.key().to_string());
    let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for change in changes {
        let (label, key) = match change {
            PendingChange::Insert(record) => ("created", Some(record.manifest.key.to_string())),
            PendingChange::UpdateSpec(uid, ..) | PendingChange::SetResources(uid, _) => {
                ("changed", key(uid))
            }
            PendingChange::UndoResize(uid, _) => ("reverted", key(uid)),
            PendingChange::SetOrigin(uid, _) => ("moved", key(uid)),
            PendingChange::Action(uid, action) => {
                let label = match action {
                    WorkloadAction::Start => "started",
                    WorkloadAction::Stop => "stopped",
                    WorkloadAction::Restart => "restarted",
                    WorkloadAction::Rebuild => "rebuilt",
                    WorkloadAction::Kill(_) => "signaled",
                    WorkloadAction::Remove
                    | WorkloadAction::RemoveNow
                    | WorkloadAction::RemoveWithVolumes { .. } => "removed",
                };
                (label, key(uid))
            }
            PendingChange::Assign(uid, ..) => ("assigned", key(uid)),
            PendingChange::MakeLocal(uid) => ("made local", key(uid)),
            PendingChange::RetryUpdate(uid) => ("retried", key(uid)),
            PendingChange::Abandon(uid, _) => ("rolled back", key(uid)),
            PendingChange::CancelRemoval(uid) => ("kept", key(uid)),
            PendingChange::ResumeSchedule(uid) => ("resumed", key(uid)),
            PendingChange::AcceptEngine(uid) => ("recreated", key(uid)),
            PendingChange::Secrets(_) => ("secrets changed", None),
            PendingChange::Registries(_) => ("registries changed", None),
            PendingChange::Catalog(_) | PendingChange::RetryItem(_) => {
                ("models or knowledge bases changed", None)
            }
            PendingChange::JoinRelease(..)
            | PendingChange::SkipCleanup(_)
            | PendingChange::SetAppliedChange(_) => continue,
        };
        groups.entry(label).or_default().extend(key);
    }
    if groups.is_empty() {
        return "no workload changes".to_owned();
    }
    let groups = groups.iter().map(|(label, keys)| match keys.as_slice() {
        [] => (*label).to_owned(),
        keys => format!("{label} {}", format_names(keys)),
    });
    groups.collect::<Vec<_>>().join("; ")
}

/// Returns the generation that the workload would have after applying `manifest`, and the kind of
/// change that this makes.
pub(crate) fn classify_change(workload: &Workload, manifest: &WorkloadManifest) -> (u64, Change) {
    let record = workload.record();
    if manifest.is_equivalent_to(&record.manifest) {
        return (record.generation, Change::Unchanged);
    }
    let replaces = needs_new_container(&record.manifest, manifest);
    (record.next_generation(), if replaces { Change::Replaced } else { Change::UpdatedInPlace })
}

/// Returns true if an update to `manifest` and `revision` changes only `spec.compose`. That is no
/// new version of the workload, so it keeps the generation, a failed update and the backoff.
pub(super) fn keeps_generation(
    record: &WorkloadRecord,
    manifest: &WorkloadManifest,
    revision: &DesiredRevision,
) -> bool {
    manifest.spec.compose != record.manifest.spec.compose
        && record.one_off.is_none()
        && manifest.equals_except_compose(&record.manifest)
        && revision.hash_for(manifest) == record.desired_hash()
}

/// Applies a change of the desired state to the stored record of the affected workload.
pub(crate) fn change_record(record: &mut WorkloadRecord, change: &PendingChange) {
    match change {
        PendingChange::Insert(_)
        | PendingChange::Registries(_)
        | PendingChange::Secrets(_)
        | PendingChange::Catalog(_)
        | PendingChange::RetryItem(_)
        | PendingChange::SkipCleanup(_)
        | PendingChange::SetAppliedChange(_) => {}
        PendingChange::Assign(_, assignment, one_off) => {
            let timed_out = record.one_off.is_some_and(|job| job.timed_out);
            record.one_off = one_off.map(|job| OneOffRun { timed_out, ..job });
            let old = record.assignment.replace(assignment.clone());
            let is_same_rollout = old.is_some_and(|old| {
                old.instance == assignment.instance
                    && old.last_completed >= assignment.last_completed
            });
            if !is_same_rollout {
                record.undo_targets.clear();
            }
            // Once the cluster runs a pruned workload again, a later stop is an operator's.
            if let Some(member) = record.release.as_mut().filter(|_| !assignment.controls.stopped)
                && member.change == MemberChange::Pruned
            {
                member.change = MemberChange::Updated;
            }
        }
        PendingChange::MakeLocal(_) => (record.source, record.assignment) = (Source::Local, None),
        PendingChange::SetOrigin(_, origin) => record.origin = Some(origin.clone()),
        PendingChange::AcceptEngine(_) => record.engine_lost_since = None,
        PendingChange::RetryUpdate(_) => retry_update(record),
        PendingChange::JoinRelease(_, member) => {
            record.release = Some(member.clone());
            (record.errors.failed_update, record.errors.current) = (None, Message::default());
            reset_backoff(record);
        }
        PendingChange::Abandon(_, digests) => record.errors.abandoned_digests.clone_from(digests),
        PendingChange::CancelRemoval(_) | PendingChange::ResumeSchedule(_) => {
            set_desired_running(record)
        }
        PendingChange::UpdateSpec(_, manifest, revision)
            if keeps_generation(record, manifest, revision) =>
        {
            record.manifest = manifest.clone();
        }
        PendingChange::UpdateSpec(_, manifest, revision) => {
            record.set_revision(manifest, revision.clone());
            set_manifest(record, manifest);
            record.one_off = None;
        }
        PendingChange::SetResources(_, manifest) => {
            // If the resource limits change several times before the engine applies them, keep the
            // manifest from before the first change as the one to restore.
            let before =
                record.pre_resize_manifest.take().unwrap_or_else(|| record.manifest.clone());
            set_manifest(record, manifest);
            record.pre_resize_manifest = Some(before);
        }
        PendingChange::UndoResize(_, manifest) => set_manifest(record, manifest),
        PendingChange::Action(_, action) => match action {
            WorkloadAction::Start => request_start(record),
            WorkloadAction::Restart => {
                request_start(record);
                record.requests.restart.requested += 1;
            }
            WorkloadAction::Rebuild => {
                let manifest = record.manifest.clone();
                record.set_revision(&manifest, record.rebuilt_revision());
                set_manifest(record, &manifest);
                // Request no start of the old container, so that a job stays done if the update fails.
                allow_fresh_start(record);
                record.runs.restart_count = 0;
            }
            WorkloadAction::Stop => {
                record.desired = Desired::Stopped;
                set_stopped_locally(record, true);
                // The times that pass while a scheduled job is stopped are not made up.
                if let Some(cron) = &mut record.runs.cron {
                    (cron.covered_until_ms, cron.is_run_due) = (None, false);
                }
                // Unless the release itself stops a pruned member, its failure must not start it.
                if let Some(member) =
                    record.release.as_mut().filter(|_| record.assignment.is_none())
                    && member.change == MemberChange::Pruned
                    && member.stage != ReleaseStage::Switching
                {
                    member.change = MemberChange::Updated;
                }
                reset_backoff(record);
            }
            WorkloadAction::Remove => record.desired = Desired::Deleted,
            WorkloadAction::RemoveNow => {
                record.desired = Desired::Deleted;
                record.removal_unblocked = true;
            }
            WorkloadAction::RemoveWithVolumes { force } => {
                record.desired = Desired::Deleted;
                record.removal_unblocked |= *force;
                record.remove_volumes = true;
            }
            WorkloadAction::Kill(_) => {}
        },
    }
}

fn set_manifest(record: &mut WorkloadRecord, manifest: &Arc<WorkloadManifest>) {
    record.generation = record.next_generation();
    record.runs.cron.take_if(|_| manifest.spec.cron.is_none());
    // A new schedule begins now, and has missed nothing.
    if let Some(cron) = &mut record.runs.cron
        && manifest.spec.cron != record.manifest.spec.cron
    {
        cron.covered_until_ms = None;
    }
    record.manifest = manifest.clone();
    record.pre_resize_manifest = None;
    if let Some(current) = &mut record.current {
        // The delay before retrying a failed resource limit change belongs to the old limits, so
        // clear it for the new spec.
        current.resources.retry_at = None;
    }
    record.errors.failed_update = None;
    record.errors.current = Message::default();
    reset_backoff(record);
}

/// Applies `bargee start` or `restart`. A succeeded job with the restart policy `never` retries its
/// failed update instead of running the spec from before that update again.
fn request_start(record: &mut WorkloadRecord) {
    // The new version of a failed update that was kept gets a fresh start too.
    record.errors.failed_update.take_if(|failed| failed.fallback == Fallback::Kept);
    let exit = record.runs.last_exit.as_ref();
    let has_succeeded = exit.is_some_and(|exit| exit.succeeded() && !exit.forces_restart());
    let spec = &record.manifest.spec;
    // A scheduled job runs its old version, as it does at its scheduled times.
    if has_succeeded && spec.restart.policy == RestartPolicy::Never && spec.cron.is_none() {
        retry_update(record);
    }
    set_desired_running(record);
    record.request_cron_run();
}

fn retry_update(record: &mut WorkloadRecord) {
    if let Some(failed) = &mut record.errors.failed_update {
        failed.retry = Retry::Now;
        reset_backoff(record);
    }
}

fn set_desired_running(record: &mut WorkloadRecord) {
    allow_fresh_start(record);
    if let Some(assignment) = &mut record.assignment {
        assignment.started_locally = !assignment.stopped_for.is_empty();
    }
    if let Some(exit) = &mut record.runs.last_exit {
        exit.start_requested = true;
    }
}

/// Sets the workload's desired state to running, and forgets its earlier failures and any timeout
/// of a `bargee run` job.
fn allow_fresh_start(record: &mut WorkloadRecord) {
    record.desired = Desired::Running;
    set_stopped_locally(record, false);
    record.remove_volumes = false;
    record.runs.next_start = NextStart::Fresh;
    reset_backoff(record);
    if let Some(one_off) = &mut record.one_off {
        one_off.timed_out = false;
    }
}

fn set_stopped_locally(record: &mut WorkloadRecord, is_stopped: bool) {
    if let Some(assignment) = &mut record.assignment {
        assignment.stopped_locally = is_stopped;
    }
}

fn reset_backoff(record: &mut WorkloadRecord) {
    record.backoff = Backoff::default();
    record.runs.failed_runs = 0;
    record.runs.clear_crash_loop();
}
