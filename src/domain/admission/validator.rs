//! Turns API requests into changes to the desired state, or rejects them. Nothing here modifies the
//! agent's state.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::change::{PendingChange, classify_change, keeps_generation};
use super::checks::{
    changed_manifests, check_ports, check_projects, check_workloads, find_blocked_removal,
    plan_registry_change, port_claims,
};
use super::{Proposal, Reply, Verdict, control_plane, deploy, group_into_releases, secrets};
use crate::domain::catalog::Catalog;
use crate::domain::ids::{DnsLabel, Origin, Source, Uid, WorkloadKey, format_names};
use crate::domain::mode::NodeMode;
use crate::domain::ports::check_host_processes;
use crate::domain::protocol::{
    Applied, AppliedRegistry, Apply, Change, ImageChoice, Rejection, Response, WorkloadAction,
};
use crate::domain::record::{Desired, OneOffRun, WorkloadRecord};
use crate::domain::resources::ResourceManager;
use crate::domain::runtime::StaleMount;
use crate::domain::spec::{LocalSecrets, Registries, Registry, RestartPolicy, WorkloadManifest};
use crate::domain::state::Cx;
use crate::domain::status::{Blocker, ConditionType};
use crate::domain::tasks::Tasks;
use crate::domain::workload::Workload;

/// A read-only view of everything that decides whether an API request is acceptable.
pub(crate) struct Validator<'a> {
    pub cx: &'a Cx,
    pub tasks: &'a Tasks,
    pub mode: &'a NodeMode,

    pub resources: &'a ResourceManager,
    pub registries: &'a Registries,
    pub catalog: &'a Catalog,

    /// The directory that holds the manifest files, for error messages.
    pub manifests_dir: &'a str,
    /// True if the node is provisioned with an ioFog Controller.
    pub is_provisioned: bool,
}

impl Validator<'_> {
    /// Plans an apply of workload and registry manifests. A dry run has a response but no changes.
    pub fn apply(&self, mut apply: Apply) -> Verdict {
        if let Some(key) = &apply.control_plane {
            control_plane::check_singleton(self.cx, key)?;
        }
        let mut changes = Vec::new();
        let mut applied = Vec::new();
        let all_secrets = self.bind_secrets(&mut apply)?;
        check_projects(self.cx, &apply.manifests)?;
        let pruned = self.records_to_prune(&apply);
        check_atomic_removals(apply.atomic, &pruned)?;
        for (manifest, new_uid) in apply.manifests.into_iter().zip(apply.uids) {
            let key = manifest.key.clone();
            let is_control_plane = apply.control_plane.as_ref() == Some(&key);
            let source = if is_control_plane { Source::ControlPlane } else { apply.source };
            let blocked_removal = || find_blocked_removal(self.cx, &key, source);
            let Some(workload) = self.cx.workloads.by_key(&key).or_else(blocked_removal) else {
                let revision = deploy::first_revision(&manifest, &apply.image_choice, &apply.found);
                let record =
                    WorkloadRecord::new(new_uid, source, manifest, self.cx.env.now.wall_ms);
                let record = WorkloadRecord { revision, ..record };
                let uid = record.uid.clone();
                applied.push(Applied { key, uid, generation: 1, change: Change::Created });
                changes.push(PendingChange::Insert(Box::new(record)));
                continue;
            };
            let record = workload.record();
            if record.source != source {
                return Err(self.source_conflict(record));
            }
            // A regular workload's anonymous volumes have other names than those of a job that is
            // removed automatically, so its next container would start without the data.
            if workload.may_have_temporary_volumes() {
                return Err(Rejection::Conflict(format!(
                    "{key} is a `bargee run --rm` job, whose anonymous volumes cannot be made \
                     permanent; remove it first or choose another name"
                )));
            }
            let (uid, rerun) = (record.uid.clone(), apply.rerun && manifest.spec.cron.is_none());
            let (revision, mut change) = match &apply.image_choice {
                ImageChoice::Earlier(image) => {
                    changes.push(PendingChange::Abandon(uid.clone(), image.abandoned.clone()));
                    deploy::plan_rollback(workload, &manifest, image, &apply.found)?
                }
                choice if apply.recreate.contains(&key) => {
                    deploy::plan_recreate(workload, &manifest, choice, &apply.found)
                }
                choice => deploy::plan(workload, &manifest, choice, &apply.found),
            };
            // Applying a manifest to a job created by `bargee run` turns it into a regular
            // workload, even if the spec is unchanged.
            if change == Change::Unchanged && record.one_off.is_some() {
                change = Change::UpdatedInPlace;
            }
            let mut generation = record.generation;
            let resume = PendingChange::resume(&uid, &manifest);
            if change != Change::Unchanged {
                match keeps_generation(record, &manifest, &revision) {
                    true => change = Change::Unchanged,
                    false => generation = record.next_generation(),
                }
                changes.push(PendingChange::UpdateSpec(uid.clone(), manifest, revision));
            }
            if record.desired == Desired::Deleted {
                changes.push(PendingChange::CancelRemoval(uid.clone()));
                change = if change == Change::Unchanged { Change::Started } else { change };
            }
            let starts = if apply.start {
                self.plan_start(workload, change, resume, rerun)
            } else {
                Vec::new()
            };
            if !starts.is_empty() {
                changes.extend(starts);
                change = if change == Change::Unchanged { Change::Started } else { change };
            }
            if change != Change::Replaced && needs_restart(workload) {
                changes.push(PendingChange::Action(uid.clone(), WorkloadAction::Restart));
                change = if change == Change::Unchanged { Change::Restarted } else { change };
            }
            applied.push(Applied { key, uid, generation, change });
        }
        for WorkloadRecord { uid, manifest, generation, .. } in pruned {
            let (key, uid, generation) = (manifest.key.clone(), uid.clone(), *generation);
            changes.push(PendingChange::Action(uid.clone(), WorkloadAction::Remove));
            applied.push(Applied { key, uid, generation, change: Change::Removed });
        }
        let keys = apply.secrets.into_iter().map(|(key, _)| key).collect();
        let (registries, mut all) = self.merge_registries(apply.registries)?;
        secrets::bind_registries(all.values_mut(), &all_secrets);
        applied.extend(secrets::plan_secret_change(self.cx, all_secrets, &keys, &mut changes)?);
        let items = self.apply_items(apply.items, &all, &mut changes)?;
        changes.extend(plan_registry_change(self.registries, all)?);
        check_workloads(self.cx, &changes)?;
        check_host_processes(self.cx, &port_claims(self.cx, &changes), &apply.host_listeners)?;
        self.check_capacity(&changes, apply.overcommit)?;
        if apply.atomic {
            group_into_releases(self.cx, apply.source, &mut changes);
        }
        if apply.dry_run {
            changes.clear();
        }
        Ok(Proposal::new(changes, Response::Applied(applied, registries, items)))
    }

    /// Binds the manifests and registries in `apply` to the secrets as they will be after it, and
    /// returns those secrets.
    fn bind_secrets(&self, apply: &mut Apply) -> Result<LocalSecrets, Rejection> {
        let env = &self.cx.env;
        let all = secrets::merge_secrets(&env.secrets, &apply.secrets, env.now.wall_ms)?;
        let is_rollback =
            matches!(apply.image_choice, ImageChoice::Running | ImageChoice::Earlier(_));
        for manifest in &mut apply.manifests {
            *manifest = match self.cx.workloads.by_key(&manifest.key).map(Workload::record) {
                Some(record) if is_rollback => secrets::bind_for_rollback(manifest, record, &all),
                record => secrets::bind_secrets(manifest, record.map(|it| &*it.manifest), &all),
            };
        }
        secrets::bind_registries(&mut apply.registries, &all);
        Ok(all)
    }

    /// Plans `deploy --start` for an existing workload whose manifest has the given `change`:
    /// retries a failed update, and starts the workload if it is stopped or has failed,
    /// with `resume`. With `rerun`, also starts a job that has succeeded.
    fn plan_start(
        &self,
        workload: &Workload,
        change: Change,
        resume: PendingChange,
        rerun: bool,
    ) -> Vec<PendingChange> {
        let (record, uid) = (workload.record(), workload.uid());
        let retries = change == Change::Unchanged && workload.update_in_backoff();
        let starts = match record.desired {
            Desired::Stopped => true,
            // An update starts a new container anyway.
            Desired::Running if retries || change == Change::Replaced => false,
            Desired::Running if rerun && workload.has_finished() && !workload.is_alive() => true,
            Desired::Running => workload.has_failed(self.cx.env.context()),
            Desired::Deleted => false,
        };
        let retry = retries.then(|| PendingChange::RetryUpdate(uid.clone()));
        retry.into_iter().chain(starts.then_some(resume)).collect()
    }

    /// Returns the workloads that `deploy --prune` removes: those that have the same source and
    /// application as an applied manifest, but no manifest in the request. Jobs created by `bargee
    /// run` are never pruned, because they never came from a file. Any deploy removes the first
    /// replica of a Compose service that it scales, because the replica gets another name.
    fn records_to_prune(&self, apply: &Apply) -> Vec<&WorkloadRecord> {
        let kept: BTreeSet<&WorkloadKey> =
            apply.manifests.iter().map(|manifest| &manifest.key).collect();
        let alternates = apply.manifests.iter().filter_map(|manifest| {
            let record = self.cx.workloads.by_key(&manifest.alternate_key()?)?.record();
            manifest.is_alternate_of(&record.manifest).then_some(record)
        });
        let workloads = kept.iter().filter(|key| apply.control_plane.as_ref() != Some(**key));
        let applications: BTreeSet<&DnsLabel> = workloads.map(|key| &key.application).collect();
        let is_pruned = |record: &&WorkloadRecord| {
            let key = &record.manifest.key;
            let is_missing = applications.contains(&key.application) && !kept.contains(key);
            is_missing && record.source == apply.source && record.one_off.is_none()
        };
        if !apply.prune {
            return alternates.filter(is_pruned).collect();
        }
        let records = self.cx.workloads.active().map(Workload::record).filter(is_pruned);
        records.filter(|record| !apply.keep.contains(&record.manifest.key)).collect()
    }

    /// Creates the run-once workload for `bargee run`. The request is idempotent, because a client
    /// that missed the response retries with the same `uid`.
    pub fn run(&self, manifest: Arc<WorkloadManifest>, uid: Uid, one_off: OneOffRun) -> Verdict {
        let key = manifest.key.clone();
        if manifest.spec.restart.policy != RestartPolicy::Never || manifest.spec.cron.is_some() {
            let text = format!("{key}: a one-off run requires restart.policy: never, and no cron");
            return Err(Rejection::Manifest(text));
        }
        let owner = self.cx.workloads.by_key(&key).map(Workload::uid);
        let is_retry = owner == Some(&uid);
        if !is_retry && (owner.is_some() || self.cx.workloads.contains(&uid)) {
            let text = format!("{key} already exists; remove it first or choose another name");
            return Err(Rejection::Conflict(text));
        }
        let change = if is_retry { Change::Unchanged } else { Change::Created };
        let applied = Applied { key, uid: uid.clone(), generation: 1, change };
        let response = Response::Applied(vec![applied], Vec::new(), Vec::new());
        if is_retry {
            return Ok(response.into());
        }
        let manifest = secrets::bind_secrets(&manifest, None, &self.cx.env.secrets);
        if let Some(secret) = manifest.missing_secret() {
            return Err(Rejection::Manifest(Blocker::Secret(secret).to_string()));
        }
        let record = WorkloadRecord::new(uid, Source::Local, manifest, self.cx.env.now.wall_ms);
        let record = WorkloadRecord { one_off: Some(one_off), ..record };
        let mut changes = vec![PendingChange::Insert(Box::new(record))];
        self.apply_items(Vec::new(), self.registries, &mut changes)?;
        check_workloads(self.cx, &changes)?;
        self.check_capacity(&changes, false)?;
        Ok(Proposal::new(changes, response))
    }

    /// Plans a change of only a workload's resource limits. Rejects it if the workload is no longer
    /// at `generation`.
    pub fn set_resources(&self, uid: Uid, generation: u64, manifest: &WorkloadManifest) -> Verdict {
        let (workload, key) = (self.active_workload(&uid)?, manifest.key.clone());
        if !workload.record().source.is_editable() {
            return Err(self.source_conflict(workload.record()));
        }
        if workload.record().generation != generation {
            let text = format!("{key} was modified concurrently; try again");
            return Err(Rejection::Conflict(text));
        }
        if workload.record().current.is_some() && !workload.current_has_desired_spec() {
            let text = format!(
                "{key} is not running its desired spec, because an update is in progress or has \
                 failed; set its limits after the update, or deploy them in its manifest"
            );
            return Err(Rejection::Conflict(text));
        }
        // Keep the stored hashes of the workload's secret files. A secret file may have changed,
        // but this request must change only the resource limits.
        let manifest =
            Arc::new(manifest.with_secret_digests_from(&workload.record().manifest).into_owned());
        let (generation, change) = classify_change(workload, &manifest);
        let applied = Applied { key, uid: uid.clone(), generation, change };
        let response = Response::Applied(vec![applied], Vec::new(), Vec::new());
        if change == Change::Unchanged {
            return Ok(response.into());
        }
        let changes = vec![PendingChange::SetResources(uid, manifest)];
        self.check_capacity(&changes, false)?;
        Ok(Proposal::new(changes, response))
    }

    /// Plans an action, such as stop or remove, on a workload. The action is applied first to
    /// `dependents`, the workloads that depend on it.
    pub fn action(&self, action: &WorkloadAction, uid: &Uid, dependents: Vec<Uid>) -> Verdict {
        let mut all = dependents;
        let keys = self.cx.workloads.format_keys(&all);
        let done_message =
            if all.is_empty() { keys } else { format!("including dependents {keys}") };
        all.push(uid.clone());
        all.iter().try_for_each(|uid| self.check_action_allowed(action, uid))?;
        self.plan_task(action, uid, all, done_message)
    }

    /// Plans `bargee controlplane restart` or `delete` for the control plane, which has `uid`.
    pub fn control_plane_action(&self, action: &WorkloadAction, uid: &Uid) -> Verdict {
        let key = self.action_target(action, uid)?.key();
        control_plane::check_own_action(key, action, self.is_provisioned)?;
        self.plan_task(action, uid, vec![uid.clone()], String::new())
    }

    /// Plans an `action` that has passed validation on each workload in `all`, with a background
    /// task that tracks its progress on the workload `uid`.
    fn plan_task(
        &self,
        action: &WorkloadAction,
        uid: &Uid,
        all: Vec<Uid>,
        done_message: String,
    ) -> Verdict {
        // Skip the limit on background tasks if this action replaces an unfinished task of the
        // workload. The user can then always stop or remove a workload that is waiting for an
        // unreachable engine.
        if matches!(action, WorkloadAction::Kill(_)) || self.tasks.of(uid).is_empty() {
            self.tasks.check_limit()?;
        }
        let changes: Vec<_> =
            all.into_iter().map(|uid| PendingChange::Action(uid, action.clone())).collect();
        check_ports(self.cx, &changes)?;
        Ok(Proposal { changes, reply: Reply::Task { uid: uid.clone(), done_message } })
    }

    /// Checks that `action` is currently allowed for the workload.
    fn check_action_allowed(&self, action: &WorkloadAction, uid: &Uid) -> Result<(), Rejection> {
        let workload = self.action_target(action, uid)?;
        if workload.record().source == Source::ControlPlane {
            control_plane::check_workload_action(workload.key(), action, self.is_provisioned)?;
        }
        if !workload.record().source.allows(action) {
            return Err(self.source_conflict(workload.record()));
        }
        let starts = matches!(
            action,
            WorkloadAction::Start | WorkloadAction::Restart | WorkloadAction::Rebuild
        );
        let assignment = workload.record().assignment.as_ref();
        if starts && assignment.is_some_and(|assignment| assignment.controls.stopped) {
            let key = workload.key();
            let advice = cluster_advice(self.cx);
            return Err(Rejection::Conflict(format!("{key} is stopped in the cluster; {advice}")));
        }
        if let WorkloadAction::Kill(_) = action {
            if workload.stop_state().pending_kill.is_some() {
                let text = format!("{}: another signal is already pending", workload.key());
                return Err(Rejection::Busy(text));
            }
            self.mode.check_signal_not_quiesced(self.cx)?;
        }
        Ok(())
    }

    /// Returns the workload that `action` targets. Only a removal may target one that is already
    /// being removed.
    fn action_target(&self, action: &WorkloadAction, uid: &Uid) -> Result<&Workload, Rejection> {
        if action.is_removal() { self.workload(uid) } else { self.active_workload(uid) }
    }

    fn workload(&self, uid: &Uid) -> Result<&Workload, Rejection> {
        let not_found = || Rejection::NotFound(format!("workload {uid} no longer exists"));
        self.cx.workloads.get(uid).ok_or_else(not_found)
    }

    /// Returns a workload, or a rejection if it does not exist or is being removed.
    fn active_workload(&self, uid: &Uid) -> Result<&Workload, Rejection> {
        let workload = self.workload(uid)?;
        match workload.record().desired {
            Desired::Deleted => {
                Err(Rejection::Conflict(format!("{} is being removed", workload.key())))
            }
            _ => Ok(workload),
        }
    }

    /// Builds the rejection of a request to change a workload that another source, such as the
    /// manifests directory, manages. Each workload belongs to exactly one source.
    fn source_conflict(&self, record: &WorkloadRecord) -> Rejection {
        let (key, source) = (&record.manifest.key, record.source.as_str());
        Rejection::Conflict(match &record.origin {
            Some(Origin { file, .. }) => format!(
                "{key} is managed by source {source}, in {}/{file}; change it there, or remove \
                 it from that file first",
                self.manifests_dir
            ),
            None if record.source == Source::ControlPlane => format!(
                "{key} is the control plane; change it by deploying its ControlPlane manifest"
            ),
            None if record.source == Source::Cluster => {
                format!("{key} is managed by the cluster; {}", cluster_advice(self.cx))
            }
            None if record.source == Source::Managed => {
                format!("{key} is managed by the ioFog Controller; change or remove it there")
            }
            None => format!("{key} is managed by source {source}"),
        })
    }

    /// Handles a user's request to remove a registry.
    pub fn remove_registry(&self, name: &DnsLabel) -> Verdict {
        let mut all = self.registries.clone();
        let Some(registry) = all.remove(name) else {
            return Err(Rejection::NotFound(format!("registry {name} not found")));
        };
        if !registry.source.is_editable() {
            return Err(registry_conflict(self.cx, &registry));
        }
        // The ioFog Controller's workloads do not count: if they refer to this name, they are meant
        // to use the Controller's registry, which takes the name once it is free.
        let records = self.cx.workloads.iter().map(Workload::record).filter(|record| {
            record.manifest.spec.registry.as_ref() == Some(name)
                && record.source != Source::Managed
                && record.desired != Desired::Deleted
        });
        let mut users = self.catalog.users_of_missing_registry(&all, name);
        users.extend(records.map(|record| record.manifest.key.to_string()));
        if !users.is_empty() {
            return Err(Rejection::Conflict(format!(
                "registry {name} is used by {}; remove those or change their spec.registry first",
                format_names(&users)
            )));
        }
        let host = &registry.host;
        let text = format!("removed registry {name}; pulls from {host} no longer use credentials");
        let change = PendingChange::Registries(Arc::new(all));
        Ok(Proposal::new(vec![change], Response::Done(text)))
    }

    /// Merges applied registry manifests into the configured registries. Returns the outcome for
    /// each, and the resulting set of registries.
    fn merge_registries(
        &self,
        manifests: Vec<Registry>,
    ) -> Result<(Vec<AppliedRegistry>, Registries), Rejection> {
        let mut all = self.registries.clone();
        let mut applied = Vec::new();
        for registry in manifests {
            let change = match all.get(&registry.name) {
                None => Change::Created,
                Some(existing) if *existing == registry => Change::Unchanged,
                Some(existing) if existing.source != registry.source => {
                    return Err(registry_conflict(self.cx, existing));
                }
                Some(_) => Change::UpdatedInPlace,
            };
            applied.push(AppliedRegistry { name: registry.name.clone(), change });
            all.insert(registry.name.clone(), registry);
        }
        Ok((applied, all))
    }

    /// Checks that the node has enough resources for the desired state after `changes`.
    fn check_capacity(&self, changes: &[PendingChange], overcommit: bool) -> Result<(), Rejection> {
        let manifests = changed_manifests(self.cx, changes);
        if let Some((key, text)) = self.resources.gpus.find_shortage(self.cx, &manifests) {
            return Err(Rejection::Conflict(format!("{key}: {text}")));
        }
        self.resources.check_capacity(self.cx, manifests.into_iter(), overcommit)
    }
}

/// Rejects an atomic deploy that removes workloads, because a rollback cannot bring them back.
fn check_atomic_removals(atomic: bool, pruned: &[&WorkloadRecord]) -> Result<(), Rejection> {
    if !atomic || pruned.is_empty() {
        return Ok(());
    }
    let keys: Vec<_> = pruned.iter().map(|record| record.manifest.key.to_string()).collect();
    Err(Rejection::Conflict(format!(
        "an atomic deploy cannot remove {}, because a rollback could not undo that; prune or scale \
         in a separate deploy, without --atomic",
        format_names(&keys)
    )))
}

/// Returns true if only a restart gives the workload's container what its manifest mounts.
fn needs_restart(workload: &Workload) -> bool {
    workload.record().desired == Desired::Running
        && matches!(workload.stale_mount(), Some(StaleMount::Replaced(_)))
}

/// Returns the advice for a local request to change an object that belongs to the cluster.
fn cluster_advice(cx: &Cx) -> &'static str {
    match cx.env.cluster_identifier {
        Some(_) if cx.out.conditions.contains(ConditionType::NodeRefused) => {
            "the cluster refuses this node, so join again, or run `bargee cluster leave` to manage \
             it locally"
        }
        Some(_) => "run the command on a coordinator, with `--cluster`",
        None => {
            "this device is not in a cluster, so run `bargee cluster leave` to manage it locally"
        }
    }
}

fn registry_conflict(cx: &Cx, existing: &Registry) -> Rejection {
    let (name, source) = (existing.name.as_str(), existing.source.as_str());
    let file = existing.origin.as_ref().map(|origin| format!(", in {}", origin.file));
    let file = file.unwrap_or_default();
    let advice = match existing.source {
        Source::Cluster => cluster_advice(cx),
        Source::Managed => "change or remove it in the ioFog Controller",
        _ => "change it there",
    };
    Rejection::Conflict(format!("registry {name} is managed by source {source}{file}; {advice}"))
}
