//! Compares a snapshot of the ioFog Controller's definitions with the node's workloads and
//! registries, and decides what to create, update or remove, and which microservices to reject.
//!
//! A workload's UID is its microservice's UUID, and a workload cannot change its name. A renamed
//! microservice is therefore removed first, and created again by a later plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::admission::{PendingChange, classify_change};
use crate::domain::ids::{Source, Uid, WorkloadKey};
use crate::domain::protocol::{Change, ManagedSnapshot, WorkloadAction};
use crate::domain::record::{Desired, WorkloadRecord};
use crate::domain::resources::ResourceManager;
use crate::domain::sources::admit::{Admissible, admit};
use crate::domain::sources::name_conflict;
use crate::domain::spec::{Registries, Registry, WorkloadManifest};
use crate::domain::state::Cx;
use crate::domain::status::ManagedRejection;
use crate::domain::workload::Workload;
use crate::limits;

/// The result of comparing the Controller's microservices with the node's workloads.
pub(super) struct Plan {
    pub changes: Vec<PendingChange>,
    pub rejections: BTreeMap<Uid, ManagedRejection>,
    /// True if a microservice cannot be created until the workload with its UUID is gone.
    pub awaits_removal: bool,
}

/// A valid microservice, with its changes unless they have been rejected.
struct Candidate<'a> {
    uid: &'a Uid,
    key: &'a WorkloadKey,
    changes: Result<Vec<PendingChange>, String>,
}

impl Admissible for Candidate<'_> {
    fn key(&self) -> &WorkloadKey {
        self.key
    }

    fn changes(&self) -> &[PendingChange] {
        self.changes.as_deref().unwrap_or_default()
    }

    fn reject(&mut self, message: String) {
        self.changes = Err(message);
    }
}

/// Plans the changes that bring the node's Controller-managed workloads in line with `snapshot`,
/// and that rebuild the microservices in `rebuilds`.
pub(super) fn workloads(
    cx: &Cx,
    resources: &ResourceManager,
    snapshot: &ManagedSnapshot,
    rebuilds: &BTreeSet<Uid>,
) -> Plan {
    let is_absent =
        |one: &&Workload| is_managed(one) && !snapshot.workloads.contains_key(one.uid());
    let removals: Vec<_> =
        cx.workloads.active().filter(is_absent).map(|one| removal(one.uid())).collect();
    let (mut candidates, mut errors, mut awaits_removal) = (Vec::new(), Vec::new(), false);
    let mut new_names = BTreeSet::new();
    for (uid, microservice) in &snapshot.workloads {
        match (&microservice.manifest, cx.workloads.get(uid)) {
            (Err(message), _) => errors.push((uid, message.clone())),
            (_, Some(other)) if !is_managed(other) => {
                let (key, source) = (other.key(), other.record().source.as_str());
                let message = format!("workload {key} from source {source} has the same UUID");
                errors.push((uid, message));
            }
            (_, Some(old)) if old.record().desired == Desired::Deleted => awaits_removal = true,
            (Ok(manifest), existing) => {
                let rebuild = rebuilds.contains(uid) && existing.is_some_and(can_rebuild);
                let is_stored = |plain: &&Arc<WorkloadManifest>| {
                    existing.is_some_and(|old| plain.is_equivalent_to(&old.record().manifest))
                };
                let kept = microservice.plain_manifest.as_ref().filter(|_| !rebuild);
                let manifest = kept.filter(is_stored).unwrap_or(manifest);
                let changes = claim_name(cx, snapshot, &mut new_names, &manifest.key, existing)
                    .map(|()| propose(cx, uid, manifest, rebuild));
                candidates.push(Candidate { uid, key: &manifest.key, changes });
            }
        }
    }
    let changes = admit(cx, resources, &removals, &mut candidates);
    errors.extend(candidates.into_iter().filter_map(|one| Some((one.uid, one.changes.err()?))));
    let rejections = errors.into_iter().map(|(uid, message)| {
        let display_name = snapshot.workloads[uid].display_name.clone();
        (uid.clone(), ManagedRejection { display_name, message })
    });
    let changes = changes.into_iter().map(|change| remove_if_renamed(cx, change));
    Plan { changes: changes.collect(), rejections: rejections.collect(), awaits_removal }
}

fn is_managed(workload: &Workload) -> bool {
    workload.record().source == Source::Managed
}

/// Returns false if there is no container to rebuild, or if a rebuild would start a workload that
/// the device's user has stopped.
fn can_rebuild(workload: &Workload) -> bool {
    workload.record().current.is_some() && workload.record().desired == Desired::Running
}

/// Returns the change that removes a Controller-managed workload and keeps its volumes. The removal
/// does not wait for dependents, because the Controller can neither see nor remove a local
/// workload.
fn removal(uid: &Uid) -> PendingChange {
    PendingChange::Action(uid.clone(), WorkloadAction::RemoveNow)
}

/// Returns true if `change` removes a workload.
pub(super) fn is_removal(change: &PendingChange) -> bool {
    matches!(change, PendingChange::Action(_, action) if action.is_removal())
}

/// Reserves the name `key` for a microservice whose workload is `existing`, or fails if the name is
/// taken. `new_names` holds the names that this plan has given to other microservices.
fn claim_name<'a>(
    cx: &Cx,
    snapshot: &ManagedSnapshot,
    new_names: &mut BTreeSet<&'a WorkloadKey>,
    key: &'a WorkloadKey,
    existing: Option<&Workload>,
) -> Result<(), String> {
    let is_free = match cx.workloads.by_key(key) {
        None => true,
        Some(owner) if existing.map(Workload::uid) == Some(owner.uid()) => return Ok(()),
        Some(owner) if !is_managed(owner) => return Err(name_conflict(owner)),
        // Two microservices may swap names, because both are removed before either is created.
        Some(owner) => snapshot.workloads.get(owner.uid()).is_none_or(|other| {
            existing.is_some() && other.manifest.as_ref().is_ok_and(|new| new.key != *key)
        }),
    };
    match is_free && new_names.insert(key) {
        true => Ok(()),
        false => Err(format!("another microservice already has the name {key}")),
    }
}

/// Returns the changes that give the workload `uid` this manifest. A new name is proposed as an
/// update, so that the old container is kept if the node cannot admit the new manifest.
fn propose(
    cx: &Cx,
    uid: &Uid,
    manifest: &Arc<WorkloadManifest>,
    rebuild: bool,
) -> Vec<PendingChange> {
    let Some(workload) = cx.workloads.get(uid) else {
        let now_ms = cx.env.now.wall_ms;
        let record = WorkloadRecord::new(uid.clone(), Source::Managed, manifest.clone(), now_ms);
        return vec![PendingChange::Insert(Box::new(record))];
    };
    let is_renamed = *workload.key() != manifest.key;
    let mut changes = Vec::new();
    if is_renamed || classify_change(workload, manifest).1 != Change::Unchanged {
        // The old manifest shows which secrets the old container needs until the update is done.
        changes.push(PendingChange::update(workload, manifest.clone()));
    }
    if rebuild && !is_renamed {
        changes.push(PendingChange::Action(uid.clone(), WorkloadAction::Rebuild));
    }
    changes
}

/// Turns an update into a removal if the ioFog Controller renamed the workload. Names cannot change
/// in place, so the workload is created under its new name once the removal has finished.
fn remove_if_renamed(cx: &Cx, change: PendingChange) -> PendingChange {
    match &change {
        PendingChange::UpdateSpec(uid, manifest, _)
            if cx.workloads.get(uid).is_some_and(|old| *old.key() != manifest.key) =>
        {
            removal(uid)
        }
        _ => change,
    }
}

/// Returns the change that replaces the node's Registry resources from the ioFog Controller with
/// the ones in `snapshot`. A Registry from another source wins a name conflict. If the node's limit
/// leaves too little room, the ones used by a microservice, model or knowledge base are added
/// first.
pub(super) fn registries(
    current: &Registries,
    snapshot: &ManagedSnapshot,
) -> Option<PendingChange> {
    let manifests = snapshot.workloads.values().filter_map(|one| one.manifest.as_ref().ok());
    let mut used: BTreeSet<_> = manifests.filter_map(|one| one.spec.registry.as_ref()).collect();
    used.extend(snapshot.items.iter().map(|item| &item.spec.registry));
    let mut wanted: Vec<&Registry> = snapshot.registries.iter().collect();
    wanted.sort_by_key(|registry| !used.contains(&registry.name));

    let mut all = current.clone();
    all.retain(|_, registry| registry.source != Source::Managed);
    for registry in wanted {
        if all.len() < limits::MAX_REGISTRIES && !all.contains_key(&registry.name) {
            let registry = Registry { source: Source::Managed, ..registry.clone() };
            all.insert(registry.name.clone(), registry);
        }
    }
    (all != *current).then(|| PendingChange::Registries(Arc::new(all)))
}
