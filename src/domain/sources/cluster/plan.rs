//! Compares a snapshot of the node's assignments with its workloads, and decides which workloads to
//! create, update, adopt or remove, and which assignments to reject.
//!
//! Only a tombstone removes a workload. Planning is idempotent: once the changes are applied, the
//! same snapshot yields no further ones, except for assignments that the changes made room for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::admission::{PendingChange, classify_change, inherited_revision};
use crate::domain::cluster::assignment::{Assignment, AssignmentSnapshot, ParsedAssignment};
use crate::domain::cluster::desired::Deletion;
use crate::domain::ids::{DnsLabel, InstanceId, Source, Uid, WorkloadKey};
use crate::domain::protocol::{Change, WorkloadAction};
use crate::domain::record::{
    AppliedAssignment, ContainerRecord, Desired, DesiredRevision, OneOffRun, WorkloadRecord,
};
use crate::domain::report::AssignmentRejection;
use crate::domain::resources::ResourceManager;
use crate::domain::sources::admit::{Admissible, admit};
use crate::domain::sources::name_conflict;
use crate::domain::spec::WorkloadManifest;
use crate::domain::state::Cx;
use crate::domain::workload::Workload;

/// The result of comparing a snapshot of the assignments with the node's workloads.
pub(super) struct Plan {
    pub changes: Vec<PendingChange>,
    /// The rejected assignments, each with the name of its workload.
    pub rejections: BTreeMap<InstanceId, (WorkloadKey, AssignmentRejection)>,
    /// The tombstones whose instance the node does not have, each with the name of its workload.
    pub gone: BTreeMap<InstanceId, WorkloadKey>,
}

/// An assignment that is being validated, with those of its changes that are not rejected so far.
struct Candidate<'a> {
    instance: &'a InstanceId,
    assignment: &'a Assignment,
    /// The variables with `nodeEnv` values in the manifest that the workload will have.
    node_variables: &'a BTreeSet<String>,
    /// The workload to which the assignment applies, or `None` if it needs a new one.
    existing: Option<&'a Workload>,
    changes: Vec<PendingChange>,
    rejection: Option<String>,
}

/// Plans the changes that bring the node's workloads in line with `snapshot`. Updates
/// `lone_rejections`, the rejected generations that hold back no others.
pub(super) fn plan(
    cx: &Cx,
    resources: &ResourceManager,
    snapshot: &AssignmentSnapshot,
    lone_rejections: &mut BTreeSet<(InstanceId, u64)>,
) -> Plan {
    let instances: BTreeMap<&InstanceId, &Workload> =
        cx.workloads.iter().filter_map(|one| Some((instance_of(one)?, one))).collect();
    let (mut removals, mut gone) = (Vec::new(), BTreeMap::new());
    for (instance, tombstone) in &snapshot.tombstones {
        match instances.get(instance) {
            Some(workload) => removals.extend(plan_removal(workload.record(), tombstone.deletion)),
            None => drop(gone.insert(instance.clone(), tombstone.workload.clone())),
        }
    }
    let assigned = snapshot.assignments.keys().filter_map(|instance| instances.get(instance));
    let mut taken_names: BTreeSet<&WorkloadKey> = assigned.map(|one| one.key()).collect();
    let mut candidates = Vec::new();
    for (instance, parsed) in &snapshot.assignments {
        let assignment = &parsed.stored;
        let existing = match instances.get(instance) {
            Some(known) if known.record().desired != Desired::Deleted => Ok(Some(*known)),
            Some(_) => Err("the instance is still being removed".to_owned()),
            None if !taken_names.insert(&assignment.workload) => {
                Err("another instance of the workload is assigned to this node".to_owned())
            }
            None => find_adoptable(cx, snapshot, instance, &assignment.workload),
        };
        let mut candidate = Candidate {
            instance,
            assignment,
            node_variables: &parsed.node_variables,
            existing: None,
            changes: vec![],
            rejection: None,
        };
        match existing {
            Ok(existing) => candidate.propose(cx, existing, parsed),
            Err(message) => candidate.rejection = Some(message),
        }
        candidates.push(candidate);
    }
    let mut changes = admit(cx, resources, &removals, &mut candidates);
    let mut held = BTreeSet::new();
    while let Some(application) = hold_incomplete_release(&mut candidates, lone_rejections) {
        held.insert(application);
        changes = admit(cx, resources, &removals, &mut candidates);
    }
    let rejected = candidates.iter().filter(|candidate| candidate.rejection.is_some());
    let lone = rejected.filter(|candidate| {
        !held.contains(&candidate.key().application) || lone_rejections.contains(&candidate.id())
    });
    *lone_rejections = lone.map(Candidate::id).collect();
    let rejections = candidates.into_iter().filter_map(|candidate| {
        let Assignment { workload, generation, .. } = candidate.assignment;
        let rejection =
            AssignmentRejection { generation: *generation, message: candidate.rejection? };
        Some((candidate.instance.clone(), (workload.clone(), rejection)))
    });
    Plan { changes, rejections: rejections.collect(), gone }
}

/// Returns the changes that stop a pruned workload when its release switches, and start it again if
/// that fails. They need no snapshot, because the update may have cut the node off.
pub(super) fn follow_releases(cx: &Cx) -> Vec<PendingChange> {
    let mut changes = Vec::new();
    for workload in cx.workloads.iter() {
        let record = workload.record();
        // After `bargee cluster leave`, the release goes on without an assignment.
        let applied = record.assignment.as_ref();
        if !workload.is_being_pruned() {
            continue;
        }
        let stopped_locally = applied.is_some_and(|it| it.stopped_locally);
        let has_failed = workload.release_failure().is_some();
        changes.push(match (record.desired, workload.stays_until_release()) {
            (Desired::Running, false) => {
                PendingChange::Action(record.uid.clone(), WorkloadAction::Stop)
            }
            (Desired::Stopped, true) if has_failed && !stopped_locally => {
                PendingChange::resume(&record.uid, &record.manifest)
            }
            _ => continue,
        });
        // The action would otherwise count as a local request.
        let assign = |it| PendingChange::Assign(record.uid.clone(), it, record.one_off);
        changes.extend(applied.cloned().map(assign));
    }
    changes
}

/// Finds an application that has both rejected and accepted new generations, and rejects those too,
/// so that the node does not run half of a release. Returns the application.
fn hold_incomplete_release(
    candidates: &mut [Candidate],
    lone_rejections: &BTreeSet<(InstanceId, u64)>,
) -> Option<DnsLabel> {
    let rejected = candidates.iter().filter(|one| one.rejection.is_some() && one.is_new());
    let cause = rejected.filter(|one| !lone_rejections.contains(&one.id())).find(|cause| {
        let application = &cause.key().application;
        let mut others = candidates.iter().filter(|other| other.is_accepted_part_of(application));
        // An application that only gets new workloads has no old release to stay on.
        others.any(|other| other.existing.is_some() || cause.existing.is_some())
    })?;
    let application = cause.key().application.clone();
    let message = format!(
        "{}, which is part of the same release, was rejected: {}",
        cause.key(),
        cause.rejection.as_deref().unwrap_or_default()
    );
    for other in candidates.iter_mut().filter(|other| other.is_accepted_part_of(&application)) {
        other.reject_manifest(message.clone());
        if other.assignment.pruned {
            other.changes.clear();
        }
    }
    Some(application)
}

/// Returns the change after which `container`, running `manifest`, is the desired revision.
fn return_to(
    record: &WorkloadRecord,
    container: &ContainerRecord,
    manifest: &Arc<WorkloadManifest>,
) -> PendingChange {
    let revision = DesiredRevision::of(container, manifest);
    PendingChange::UpdateSpec(record.uid.clone(), Arc::clone(manifest), revision)
}

fn instance_of(workload: &Workload) -> Option<&InstanceId> {
    Some(&workload.record().assignment.as_ref()?.instance)
}

/// Returns the change that carries out a tombstone, unless the removal is already under way with
/// the tombstone's options.
fn plan_removal(record: &WorkloadRecord, deletion: Deletion) -> Option<PendingChange> {
    let Deletion { force, volumes } = deletion;
    let is_new = record.desired != Desired::Deleted
        || force && !record.removal_unblocked
        || volumes && !record.remove_volumes;
    let action = match (volumes, force) {
        (true, force) => WorkloadAction::RemoveWithVolumes { force },
        (false, true) => WorkloadAction::RemoveNow,
        (false, false) => WorkloadAction::Remove,
    };
    is_new.then(|| PendingChange::Action(record.uid.clone(), action))
}

/// Returns the existing cluster workload named `key` that a newly assigned `instance` adopts, or
/// `None` if a workload must be created. Fails if another workload has the name or the UID.
fn find_adoptable<'a>(
    cx: &'a Cx,
    snapshot: &AssignmentSnapshot,
    instance: &InstanceId,
    key: &WorkloadKey,
) -> Result<Option<&'a Workload>, String> {
    if let Some(owner) = cx.workloads.by_key(key) {
        let Some(previous) = instance_of(owner) else {
            return Err(name_conflict(owner));
        };
        if !snapshot.tombstones.contains_key(previous) {
            return Ok(Some(owner));
        }
    }
    match cx.workloads.contains(&Uid::new(instance.as_str())) {
        true => Err("an earlier workload with the instance's ID still exists".to_owned()),
        false => Ok(None),
    }
}

impl Admissible for Candidate<'_> {
    fn key(&self) -> &WorkloadKey {
        &self.assignment.workload
    }

    fn changes(&self) -> &[PendingChange] {
        &self.changes
    }

    /// Rejects the assignment's manifest update if there is one, and otherwise all of its changes.
    fn reject(&mut self, message: String) {
        if matches!(self.changes.first(), Some(PendingChange::UpdateSpec(..))) {
            return self.reject_manifest(message);
        }
        self.changes.clear();
        self.rejection.get_or_insert(message);
    }
}

impl<'a> Candidate<'a> {
    fn id(&self) -> (InstanceId, u64) {
        (self.instance.clone(), self.assignment.generation)
    }

    /// Returns true if the node has not applied the assigned generation or pruning. A `bargee run`
    /// job is never part of a release, and does not count.
    fn is_new(&self) -> bool {
        let applied = self.existing.and_then(|workload| workload.record().assignment.as_ref());
        self.assignment.one_off.is_none()
            && applied.map_or(!self.assignment.pruned, |applied| {
                applied.generation != self.assignment.generation
                    || self.assignment.pruned && !applied.pruned
            })
    }

    fn is_accepted_part_of(&self, application: &DnsLabel) -> bool {
        self.rejection.is_none() && self.is_new() && self.key().application == *application
    }

    /// Plans the changes that apply the assignment, or rejects it if the node cannot use its
    /// manifest.
    fn propose(&mut self, cx: &Cx, existing: Option<&'a Workload>, parsed: &ParsedAssignment) {
        self.existing = existing;
        let key = existing.map_or(&self.assignment.workload, Workload::key);
        match (&parsed.manifest, existing) {
            // A pruned workload is neither created nor updated, so its manifest cannot be rejected.
            (_, None) if self.assignment.pruned => {}
            (_, Some(workload)) if self.assignment.pruned => {
                self.plan_controls(workload, self.assignment.generation, self.one_off());
            }
            (Ok(manifest), _) if manifest.key != *key => {
                self.reject_manifest(format!(
                    "the assigned manifest is for {}, not {key}",
                    manifest.key
                ));
            }
            (Ok(manifest), None) => self.changes.push(self.insert(cx, manifest)),
            (Ok(manifest), Some(workload)) => self.update(workload, manifest),
            // A secret file that is unreadable now does not matter if the node has already applied
            // this manifest.
            (Err(_), Some(workload))
                if *workload.record().manifest.json == *self.assignment.manifest =>
            {
                self.plan_controls(workload, self.assignment.generation, self.one_off());
            }
            (Err(message), _) => self.reject_manifest(message.clone()),
        }
    }

    /// Plans the changes that apply the assignment of `manifest` to an existing workload.
    fn update(&mut self, workload: &Workload, manifest: &Arc<WorkloadManifest>) {
        // As in the manifests directory, a changed secret file takes effect only with the next
        // change to the manifest.
        let record = workload.record();
        let comparable = manifest.with_secret_digests_from(&record.manifest);
        let is_changed = classify_change(workload, &comparable).1 != Change::Unchanged;
        let manifest = Arc::clone(if is_changed { manifest } else { &record.manifest });
        let update = match record.revision_for_digest(&manifest, self.assignment.digest.as_ref()) {
            Some(revision) => {
                Some(PendingChange::UpdateSpec(record.uid.clone(), manifest, revision))
            }
            None => is_changed.then(|| PendingChange::update(workload, manifest)),
        };
        let has_started =
            update.is_none() && (workload.current_has_desired_spec() || record.next.is_some());
        if let Some(old) =
            record.current.as_ref().filter(|_| self.assignment.canceled && !has_started)
        {
            self.changes.extend(old.manifest.as_ref().map(|own| return_to(record, old, own)));
            return self.plan_controls(workload, 0, record.one_off);
        }
        // A new generation with the same manifest is part of a new release.
        let retry = (self.is_new() && workload.update_in_backoff())
            .then(|| PendingChange::RetryUpdate(record.uid.clone()));
        self.changes.extend(update.or_else(|| self.cancel_rebuild(record)).or(retry));
        self.plan_controls(workload, self.assignment.generation, self.one_off());
    }

    /// Returns the change that gives up an unfinished rebuild, if an undo has lowered its counter.
    fn cancel_rebuild(&self, record: &WorkloadRecord) -> Option<PendingChange> {
        let applied = record.assignment.as_ref().filter(|it| it.instance == *self.instance)?;
        let previous = record.previous.iter().map(|previous| &previous.container);
        let old =
            record.current.iter().chain(previous).find(|old| {
                old.can_run(&record.manifest) && old.digest == self.assignment.digest
            })?;
        (self.assignment.controls.rebuilds < applied.controls.rebuilds)
            .then(|| return_to(record, old, &record.manifest))
    }

    /// Rejects the assigned manifest and keeps the current one. Start and stop requests still
    /// apply, so that an operator can stop the old version.
    fn reject_manifest(&mut self, message: String) {
        self.changes.clear();
        self.rejection = Some(message);
        let Some(workload) = self.existing else { return };
        let record = workload.record();
        if let Some(old) = &record.assignment {
            self.node_variables = &old.node_variables;
        }
        let applied = record.assignment.as_ref().filter(|old| old.instance == *self.instance);
        self.plan_controls(workload, applied.map_or(0, |old| old.generation), record.one_off);
    }

    fn insert(&self, cx: &Cx, manifest: &Arc<WorkloadManifest>) -> PendingChange {
        let (uid, now_ms) = (Uid::new(self.instance.as_str()), cx.env.now.wall_ms);
        let is_stopped = self.assignment.controls.stopped;
        let digest = self.assignment.digest.clone();
        PendingChange::Insert(Box::new(WorkloadRecord {
            assignment: Some(Box::new(self.applied(self.assignment.generation))),
            one_off: self.one_off(),
            revision: DesiredRevision { digest, ..inherited_revision(cx, manifest) },
            desired: if is_stopped { Desired::Stopped } else { Desired::Running },
            ..WorkloadRecord::new(uid, Source::Cluster, manifest.clone(), now_ms)
        }))
    }

    /// Adds the changes that carry out new start, stop, restart and rebuild requests, and that
    /// record the assignment as applied. `generation` is the cluster's generation of the manifest
    /// that the workload will have.
    fn plan_controls(&mut self, workload: &Workload, generation: u64, one_off: Option<OneOffRun>) {
        let record = workload.record();
        let Some(old) = record.assignment.as_deref() else { return };
        let wanted = self.assignment.controls;
        // An adopted workload's request counters belong to its previous instance and cannot be
        // compared, so treat all assigned requests as done.
        let done = if old.instance == *self.instance { old.controls } else { wanted };
        let has_start = wanted.starts > done.starts;
        let stopped_locally = old.stopped_locally && !has_start;
        let is_stopped = record.desired == Desired::Stopped;
        // `follow_releases` stops and starts a pruned member of a release.
        let stays = workload.stays_until_release() && old.pruned && !is_stopped;
        let should_run = (!wanted.stopped || stays) && !stopped_locally;
        if should_run && is_stopped && !has_start {
            self.changes.push(PendingChange::resume(&record.uid, &record.manifest));
        }
        let actions = [
            (!should_run && !is_stopped, WorkloadAction::Stop),
            (should_run && has_start, WorkloadAction::Start),
            (should_run && wanted.restarts > done.restarts, WorkloadAction::Restart),
            (should_run && wanted.rebuilds > done.rebuilds, WorkloadAction::Rebuild),
        ];
        for (_, action) in actions.into_iter().filter(|(is_due, _)| *is_due) {
            self.changes.push(PendingChange::Action(record.uid.clone(), action));
        }
        // A local start overrides only the stops that were in effect when the user requested it.
        let stopped_for = &self.assignment.stopped_for;
        let started_locally = old.started_locally
            && !stopped_for.is_empty()
            && stopped_for.is_subset(&old.stopped_for);
        let applied =
            AppliedAssignment { stopped_locally, started_locally, ..self.applied(generation) };
        let options = |job: Option<OneOffRun>| job.map(|job| (job.auto_remove, job.timeout));
        let has_changed = applied != *old || options(one_off) != options(record.one_off);
        if has_changed || !self.changes.is_empty() {
            self.changes.push(PendingChange::Assign(record.uid.clone(), applied.into(), one_off));
        }
    }

    fn applied(&self, generation: u64) -> AppliedAssignment {
        AppliedAssignment {
            instance: self.instance.clone(),
            generation,
            controls: self.assignment.controls,
            stopped_for: self.assignment.stopped_for.clone(),
            stopped_locally: false,
            started_locally: false,
            stop_after_disconnect: self.assignment.stop_after_disconnect,
            soak: self.assignment.soak,
            keep_snapshot: self.assignment.keep_snapshot,
            last_completed: self.assignment.last_completed,
            node_variables: self.node_variables.clone(),
            pruned: self.assignment.pruned,
        }
    }

    fn one_off(&self) -> Option<OneOffRun> {
        let job = self.assignment.one_off?;
        Some(OneOffRun { auto_remove: job.auto_remove, timeout: job.timeout, timed_out: false })
    }
}
