//! Validates the requests that carry manifests, and exports the manifests of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};

use super::{ClusterApply, Proposal, RequestInputs, RunRequest, actions, nodes, release};
use crate::domain::cluster::coordination::JournalEvent;
use crate::domain::cluster::desired::{
    ClusterDocuments, ClusterRegistry, ClusterWorkload, Controls, NodeSettings, ParsedWorkload,
    Placement, RolloutControls, WorkloadDocument, WorkloadPolicy,
};
use crate::domain::cluster::generation::StagedRequests;
use crate::domain::cluster::image::{PinnedImage, PollState};
use crate::domain::cluster::keys::ObjectKey;
use crate::domain::coordinator::rollout;
use crate::domain::coordinator::view::{ClusterView, NodeState};
use crate::domain::dependencies::cycle;
use crate::domain::dependencies::warnings::missing_health_checks;
use crate::domain::ids::{DnsLabel, NodeName, Uid, WorkloadKey, format_names};
use crate::domain::protocol::{AppliedRegistry, Change, Rejection};
use crate::domain::spec::ambiguity::{host_name_warnings, project_conflict};
use crate::domain::spec::hash::needs_new_container;
use crate::domain::spec::{OnUpdate, RestartPolicy, WorkloadManifest};
use crate::limits;

/// Workloads that are not being removed, each with its manifest.
type Workloads<'a> = BTreeMap<&'a WorkloadKey, (&'a ClusterWorkload, &'a WorkloadManifest)>;

/// Plans an apply of manifests.
pub(super) fn apply(
    view: &ClusterView,
    request: &ClusterApply,
    inputs: RequestInputs,
) -> Result<Proposal, Rejection> {
    let mut proposal = Proposal::default();
    let mut updated = Vec::new();
    for document in &request.documents.workloads {
        let WorkloadDocument { manifest, placement, policy } = document;
        let resolved = request.tags.get(manifest).and_then(|found| found.as_ref().ok());
        let (workload, change) = match view.workloads().get(&manifest.key) {
            Some(existing) => update(view, existing, document, resolved, request.start)?,
            None => {
                let uid = new_uid(inputs, &manifest.key);
                let created = create(uid, manifest, placement.clone(), inputs);
                (
                    ClusterWorkload {
                        policy: policy.clone(),
                        pinned: resolved.cloned(),
                        ..created
                    },
                    Change::Created,
                )
            }
        };
        proposal.set_workload(&manifest.key, &workload, change)?;
        updated.push((workload, manifest));
    }
    let mut all = active_workloads(view);
    let applied: Vec<_> = updated.iter().map(|(_, manifest)| *manifest).collect();
    if let Some((_, text)) = project_conflict(applied.clone(), all.values().map(|one| one.1)) {
        return Err(Rejection::Conflict(text));
    }
    let kept: BTreeMap<_, _> = applied.iter().map(|manifest| (&manifest.key, *manifest)).collect();
    let applications: BTreeSet<_> = kept.keys().map(|key| &key.application).collect();
    for (key, (workload, manifest)) in active_workloads(view) {
        let is_missing = applications.contains(&key.application) && !kept.contains_key(key);
        // Scaling a Compose service gives its first replica another name.
        let successor = manifest.alternate_key().and_then(|key| kept.get(&key).copied());
        let is_renamed = successor.is_some_and(|successor| successor.is_alternate_of(manifest));
        let is_pruned = request.prune && !request.keep.contains(key);
        // A job of `bargee run` has no manifest file, so it is never pruned.
        if (is_pruned || is_renamed) && is_missing && workload.one_off.is_none() {
            check_takeover(view, manifest, &applied)?;
            let removed = release::prune(view, key, workload);
            proposal.set_workload(key, &removed, Change::Removed)?;
            all.remove(key);
        }
    }
    let existing = |key: &WorkloadKey| all.get(key).map(|(_, manifest)| *manifest);
    proposal.response.warnings = placement_warnings(view, &updated);
    proposal.response.warnings.extend(request.tags.warnings(&updated));
    proposal.response.warnings.extend(missing_health_checks(&applied, existing, |_| false));
    proposal.response.warnings.extend(host_name_warnings(&applied, all.values().map(|one| one.1)));
    check_workloads(view, all, &updated)?;
    merge_registries(view, &request.documents.registries, &mut proposal)?;
    for (name, settings) in &request.documents.nodes {
        let NodeSettings { labels, pool, bypass, test, heartbeat, .. } = settings.clone();
        let mut stored = nodes::settings(view, name);
        // A document without `env` keeps the values that `bargee node env` has set.
        if !settings.env.is_empty() {
            stored.env.clone_from(&settings.env);
        }
        let drain = stored.drain && bypass;
        let merged = NodeSettings { labels, pool, bypass, drain, test, heartbeat, ..stored };
        proposal.set_node(view, name, &merged)?;
    }
    Ok(proposal)
}

/// Rejects the removal of `old` if a new workload in `applied` would take over its data and bypass
/// `update.snapshot`.
fn check_takeover(
    view: &ClusterView,
    old: &WorkloadManifest,
    applied: &[&WorkloadManifest],
) -> Result<(), Rejection> {
    let successor = applied.iter().find(|new| {
        new.alternate_key().as_ref() == Some(&old.key)
            && (old.spec.compose.is_none() || new.is_alternate_of(old))
            && !view.workloads().contains_key(&new.key)
    });
    let Some(new) = successor else { return Ok(()) };
    // Until a rollout is complete, some nodes run the stable generation.
    let stable = view.rollout(&old.key).and_then(|rollout| rollout.stable.as_ref());
    let running = stable.map_or(old, |stable| &*stable.manifest);
    new.check_takeover(running, false).map_err(Rejection::Conflict)
}

/// Returns warnings about workloads that will not run because they have no placement, or because
/// their node has never connected.
fn placement_warnings(
    view: &ClusterView,
    workloads: &[(ClusterWorkload, &WorkloadManifest)],
) -> Vec<String> {
    let is_known = |name: &NodeName| {
        view.nodes().get(name).is_some_and(|node| node.state() != NodeState::NeverConnected)
    };
    let (mut unplaced, mut unknown) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for (workload, manifest) in workloads {
        match &workload.placement {
            None => unplaced.push(manifest.key.to_string()),
            Some(Placement::Node(name)) if !is_known(name) => {
                unknown.entry(name).or_default().push(manifest.key.to_string());
            }
            Some(_) => {}
        }
    }
    let unplaced = (!unplaced.is_empty()).then(|| {
        let keys = format_names(&unplaced);
        format!("{keys} will not run without a placement; set spec.placement, --node or --selector")
    });
    let unknown = unknown.iter().map(|(name, keys)| {
        let problem = if view.is_removed(name) { "was removed" } else { "has never connected" };
        format!("{} will wait for node {name}, which {problem}", format_names(keys))
    });
    unplaced.into_iter().chain(unknown).collect()
}

fn new_uid(inputs: RequestInputs, key: &WorkloadKey) -> Uid {
    let hash = Sha256::new().chain_update(inputs.seed).chain_update(key.to_string()).finalize();
    Uid::from_random(std::array::from_fn(|index| hash[index]))
}

fn create(
    uid: Uid,
    manifest: &WorkloadManifest,
    placement: Option<Placement>,
    inputs: RequestInputs,
) -> ClusterWorkload {
    ClusterWorkload {
        uid,
        generation: 1,
        manifest: manifest.json.to_string(),
        pinned: None,
        poll: PollState::default(),
        placement,
        earlier_placements: Vec::new(),
        staged: StagedRequests::default(),
        policy: WorkloadPolicy::default(),
        rollout: RolloutControls::default(),
        controls: Controls::default(),
        node_controls: BTreeMap::new(),
        one_off: None,
        deletion: None,
        created_at_ms: inputs.now_ms,
    }
}

/// Applies a manifest to an existing workload. A manifest without a placement keeps the stored
/// placement, including its `stopAfterDisconnect`, so that a forgotten `--node` removes no
/// instance. `resolved` is the image that the manifest's tag names, if that is known.
fn update(
    view: &ClusterView,
    existing: &ParsedWorkload,
    document: &WorkloadDocument,
    resolved: Option<&PinnedImage>,
    start: bool,
) -> Result<(ClusterWorkload, Change), Rejection> {
    let WorkloadDocument { manifest, placement, policy } = document;
    if existing.stored.one_off.is_some() {
        return Err(Rejection::Conflict(format!(
            "{} is a `bargee run` job; remove it first or choose another name",
            manifest.key
        )));
    }
    // A generation's manifest never changes, and a new generation would restart a paused or failed
    // rollout. A manifest from an older agent therefore gets `spec.compose` with its next change.
    let current = &*existing.manifest;
    let is_same = manifest.is_equivalent_to(current)
        || current.spec.compose.is_none() && manifest.equals_except_compose(current);
    let (mut workload, mut change) = if is_same {
        // Without a stored digest it is unknown whether the tag has moved, so nothing changes.
        let pinned = existing.stored.pinned.as_ref().map(|old| resolved.unwrap_or(old));
        replace_manifest(existing, current, pinned.cloned())
    } else {
        replace_manifest(existing, manifest, resolved.cloned())
    };
    workload.policy.rollout = policy.rollout.clone();
    workload.rollout.rolled_back = None;
    if let Some(placement) = placement {
        if change == Change::Unchanged && workload.placement.as_ref() != Some(placement) {
            // The manifest is still the one whose rollout an operator has paused.
            let paused = workload.rollout.paused && view.rollout(&manifest.key).is_some();
            workload.generation += 1;
            workload.rollout = RolloutControls { paused, ..RolloutControls::default() };
        }
        workload.set_placement(placement.clone(), policy.stop_after_disconnect);
    }
    if existing.stored.is_pruned() && workload.generation == existing.stored.generation {
        workload.generation += 1;
        workload.rollout = RolloutControls::default();
    }
    if workload.generation != existing.stored.generation {
        workload.retain_placements_of(rollout::revisions(view, existing, None).into_keys());
    }
    if change == Change::Unchanged && workload != existing.stored {
        change = Change::UpdatedInPlace;
    }
    if workload.deletion.is_some() {
        workload.rollout.release = None;
    }
    if workload.deletion.take().is_some() || start {
        let stopped = actions::all_controls(&mut workload).filter(|controls| controls.stopped);
        // A start would also run a scheduled job.
        match manifest.spec.cron {
            Some(_) => stopped.for_each(|controls| controls.stopped = false),
            None => stopped.for_each(actions::start),
        }
    }
    if change == Change::Unchanged && workload != existing.stored {
        change = Change::Started;
    }
    Ok((workload, change))
}

/// Returns the workload with `manifest` and `pinned` as a new generation, unless it has both.
pub(super) fn replace_manifest(
    existing: &ParsedWorkload,
    manifest: &WorkloadManifest,
    pinned: Option<PinnedImage>,
) -> (ClusterWorkload, Change) {
    let (mut workload, current) = (existing.stored.clone(), &*existing.manifest);
    let has_same_digest = pinned.as_ref().map(|pinned| &pinned.digest) == workload.digest();
    if manifest.is_equivalent_to(current) && has_same_digest {
        return (workload, Change::Unchanged);
    }
    workload.generation += 1;
    workload.rollout = RolloutControls::default();
    workload.manifest = manifest.json.to_string();
    let replaces = needs_new_container(current, manifest) || pinned.is_some() && !has_same_digest;
    if !has_same_digest {
        workload.poll = PollState::default();
    }
    workload.pinned = pinned;
    (workload, if replaces { Change::Replaced } else { Change::UpdatedInPlace })
}

/// Keeps a rollout paused after a request that edits its manifest instead of replacing it. The new
/// generation still has the version that the operator is holding back.
pub(super) fn keep_pause(
    view: &ClusterView,
    existing: &ParsedWorkload,
    new: &mut ClusterWorkload,
    proposal: &mut Proposal,
) {
    let key = &existing.manifest.key;
    if existing.stored.rollout.paused && view.rollout(key).is_some() {
        new.rollout.paused = true;
        let warning = format!("the rollout of {key} is paused, so no node gets this change yet");
        proposal.response.warnings.push(warning);
    }
}

pub(super) fn active_workloads(view: &ClusterView) -> Workloads<'_> {
    let active = view.workloads().iter().filter(|(_, workload)| workload.stored.deletion.is_none());
    active.map(|(key, workload)| (key, (&workload.stored, &*workload.manifest))).collect()
}

/// Adds `updated` to `all`, and rejects the result if it has too many workloads, a dependency
/// cycle, an unsupported `onUpdate`, or a `rescheduleAfter` that is too short.
pub(super) fn check_workloads<'a>(
    view: &ClusterView,
    mut all: Workloads<'a>,
    updated: &'a [(ClusterWorkload, &'a WorkloadManifest)],
) -> Result<(), Rejection> {
    all.extend(updated.iter().map(|(workload, manifest)| (&manifest.key, (workload, *manifest))));
    let keys = || updated.iter().map(|(_, manifest)| &manifest.key);
    // Workloads that are being removed count toward the limit, so that no node is assigned more
    // workloads than it accepts.
    let created = keys().filter(|key| !view.workloads().contains_key(*key)).count();
    if created > 0 && view.workloads().len() + created > limits::MAX_WORKLOADS {
        let max = limits::MAX_WORKLOADS;
        return Err(Rejection::Conflict(format!("a cluster can have at most {max} workloads")));
    }
    // An undo, or a manifest without a placement, combines a manifest with the stored placement.
    for (workload, manifest) in updated {
        let (key, grace) = (&manifest.key, manifest.spec.stop.grace);
        if let Err(rule) = workload.policy.check_reschedule_after(workload.replicas(), grace) {
            return Err(Rejection::Conflict(format!(
                "the rescheduleAfter of {key} {rule}; deploy a longer rescheduleAfter first"
            )));
        }
    }
    let depends_on = |key: &WorkloadKey| Some(&all.get(key).copied()?.1.spec.depends_on);
    if let Some(keys) = cycle::find(keys(), depends_on) {
        return Err(Rejection::Manifest(cycle::describe(&keys)));
    }
    for (key, (_, manifest)) in &all {
        for (other, edge) in &manifest.spec.depends_on {
            // The default `onUpdate` is allowed too, because a parsed manifest does not show
            // whether the user wrote it or omitted the field.
            let is_allowed =
                [OnUpdate::Ignore, edge.condition.default_on_update()].contains(&edge.on_update);
            let placement = all.get(other).and_then(|(workload, _)| workload.placement.as_ref());
            if !is_allowed && matches!(placement, Some(Placement::Selector { .. })) {
                return Err(Rejection::Manifest(format!(
                    "{key} sets onUpdate for its dependency {other}, which is placed by a selector \
                     and can have several instances; only `ignore` is allowed"
                )));
            }
        }
    }
    Ok(())
}

fn merge_registries(
    view: &ClusterView,
    registries: &[ClusterRegistry],
    proposal: &mut Proposal,
) -> Result<(), Rejection> {
    let mut all: BTreeMap<_, _> = view.registries().iter().collect();
    for registry in registries {
        let change = match all.insert(&registry.name, registry) {
            None => Change::Created,
            Some(existing) if existing == registry => Change::Unchanged,
            Some(_) => Change::UpdatedInPlace,
        };
        if change != Change::Unchanged {
            proposal.put(ObjectKey::Registry(registry.name.clone()), registry)?;
        }
        proposal.response.registries.push(AppliedRegistry { name: registry.name.clone(), change });
    }
    if all.len() > limits::MAX_REGISTRIES {
        let text = format!("a cluster can have at most {} registries", limits::MAX_REGISTRIES);
        return Err(Rejection::Conflict(text));
    }
    let mut names = BTreeMap::new();
    for ClusterRegistry { name, host, .. } in all.into_values() {
        if let Some(first) = names.insert(host, name) {
            return Err(Rejection::Conflict(format!(
                "{host} would be configured twice, by registries {first} and {name}; remove one \
                 with `bargee registry rm --cluster {first}`"
            )));
        }
    }
    Ok(())
}

/// Plans the removal of a registry.
pub(super) fn remove_registry(view: &ClusterView, name: &DnsLabel) -> Result<Proposal, Rejection> {
    let Some(ClusterRegistry { host, .. }) = view.registries().get(name) else {
        return Err(Rejection::NotFound(format!("registry {name} not found")));
    };
    let text = format!("removed registry {name}; pulls from {host} no longer use credentials");
    let mut proposal = Proposal::with_message(text);
    proposal.objects.insert(ObjectKey::Registry(name.clone()), None);
    Ok(proposal)
}

/// Plans a change of a workload's resource limits. Fails if the workload is no longer at
/// `generation`.
pub(super) fn set_resources(
    view: &ClusterView,
    generation: u64,
    manifest: &WorkloadManifest,
) -> Result<Proposal, Rejection> {
    let key = &manifest.key;
    let existing = actions::find_active(view, key)?;
    if existing.stored.generation != generation {
        return Err(Rejection::Conflict(format!("{key} was modified concurrently; try again")));
    }
    let intent = Some(JournalEvent::ReallocWorkload { workload: key.clone() });
    let mut proposal = Proposal { intent, ..Proposal::default() };
    let (mut workload, change) =
        replace_manifest(existing, manifest, existing.stored.pinned.clone());
    keep_pause(view, existing, &mut workload, &mut proposal);
    proposal.set_workload(key, &workload, change)?;
    Ok(proposal)
}

/// Plans the creation of a `bargee run` job. A retry with the same UID changes nothing.
pub(super) fn run(
    view: &ClusterView,
    request: &RunRequest,
    inputs: RequestInputs,
) -> Result<Proposal, Rejection> {
    let RunRequest { manifest, placement, uid, one_off } = request;
    let key = &manifest.key;
    if manifest.spec.restart.policy != RestartPolicy::Never || manifest.spec.cron.is_some() {
        let text = format!("{key}: a one-off run requires restart.policy: never, and no cron");
        return Err(Rejection::Manifest(text));
    }
    let intent = Some(JournalEvent::CreateLambda { workload: key.clone(), uid: uid.clone() });
    let mut proposal = Proposal { intent, ..Proposal::default() };
    match view.workloads().get(key) {
        Some(job) if job.stored.uid == *uid => {
            proposal.set_workload(key, &job.stored, Change::Unchanged)?;
        }
        None if view.workloads().values().all(|other| other.stored.uid != *uid) => {
            let job = create(uid.clone(), manifest, Some(placement.clone()), inputs);
            let job = ClusterWorkload { one_off: Some(*one_off), ..job };
            proposal.set_workload(key, &job, Change::Created)?;
            check_workloads(view, active_workloads(view), &[(job, manifest)])?;
        }
        _ => {
            let text = format!("{key} already exists; remove it first or choose another name");
            return Err(Rejection::Conflict(text));
        }
    }
    Ok(proposal)
}

/// Returns the manifests that recreate the cluster's desired state in an empty store. Jobs of
/// `bargee run` and workloads that are being removed are left out.
pub fn export(view: &ClusterView) -> ClusterDocuments {
    let workloads = view.workloads().values();
    let workloads =
        workloads.filter(|it| it.stored.deletion.is_none() && it.stored.one_off.is_none());
    let nodes = view.nodes().iter().filter_map(|(name, node)| {
        let NodeSettings { labels, pool, bypass, test, heartbeat, env, .. } =
            node.settings.clone()?;
        let settings =
            NodeSettings { labels, pool, bypass, test, heartbeat, env, ..Default::default() };
        Some((name.clone(), settings))
    });
    ClusterDocuments {
        workloads: workloads
            .map(|workload| {
                let manifest = (*rollout::exported_manifest(view, workload)).clone();
                let placement = workload.stored.placement_for_grace(manifest.spec.stop.grace);
                WorkloadDocument { manifest, placement, policy: workload.stored.policy.clone() }
            })
            .collect(),
        registries: view.registries().values().cloned().collect(),
        nodes: nodes.collect(),
        secrets: Vec::new(),
    }
}
