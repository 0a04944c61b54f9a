//! Checks that workloads fit the node's CPUs, memory, GPUs and storage, and assigns CPUs and GPUs
//! to workloads. Usage is never stored, because it follows from the specs.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::protocol::{Rejection, Response};
use crate::domain::record::Desired;
use crate::domain::spec::{Spec, WorkloadManifest};
use crate::domain::state::Cx;
use crate::domain::status::ConditionType;
use crate::domain::workload::Workload;
use crate::util::text::count_of;
use cpuset::ExclusiveCpuRequest;
use gpus::GpuAllocator;

pub mod cpuset;
mod gpus;

/// The resources that the node offers to workloads.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Capacity {
    /// The IDs of the node's CPUs.
    pub cpus: Vec<u32>,
    /// The total memory in bytes that workloads may reserve.
    pub memory_bytes: u64,
    /// The CDI names of the GPUs that workloads may reserve.
    pub gpus: Vec<String>,
    /// The total disk space in bytes that workloads may reserve.
    pub storage_bytes: u64,
}

/// The manifests of a set of workloads.
type Manifests<'a> = BTreeMap<&'a Uid, &'a Arc<WorkloadManifest>>;

/// Tracks the node's CPU and memory capacity, whether exclusive CPUs are assigned, and which
/// resource limit changes the engine rejected.
#[derive(Debug)]
pub(crate) struct ResourceManager {
    capacity: Capacity,
    pub gpus: GpuAllocator,
    /// True if some workloads currently have exclusive CPUs.
    has_exclusive_cpus: bool,
    /// The workloads whose new resource limits the engine rejected, and whose previous limits must
    /// be restored.
    rejected_resizes: BTreeSet<Uid>,
}

impl ResourceManager {
    pub fn new(capacity: Capacity) -> Self {
        let gpus = GpuAllocator::new(capacity.gpus.clone());
        Self { capacity, gpus, has_exclusive_cpus: false, rejected_resizes: BTreeSet::new() }
    }

    /// Checks that the node has enough CPUs, memory and storage for the desired state after
    /// `changes`, which give each changed workload's new manifest, or `None` if it is removed. On a
    /// node that is already overcommitted, changes that ask for nothing more are still accepted.
    pub fn check_capacity<'a>(
        &self,
        cx: &'a Cx,
        changes: impl Iterator<Item = (&'a Uid, Option<&'a Arc<WorkloadManifest>>)>,
        overcommit: bool,
    ) -> Result<(), Rejection> {
        let (before, after) = manifests_around(cx, changes);
        if after == before {
            return Ok(());
        }
        let mut changed = after.iter().filter(|(uid, new)| before.get(*uid) != Some(new));
        changed.try_for_each(|(_, manifest)| self.check_cpus(manifest))?;
        if !overcommit && let Some((_, text)) = self.find_exceeded_budget(&before, &after) {
            let hint = "reserve less, or use `bargee deploy --overcommit`";
            return Err(Rejection::Conflict(format!("{text}; {hint}")));
        }
        let requested = cpu_requests(cx, &after);
        let is_unchanged = requested.is_empty() || requested == cpu_requests(cx, &before);
        if is_unchanged || cpuset::assign(&self.capacity.cpus, &[], &requested).is_some() {
            return Ok(());
        }
        let milli: u64 = requested.iter().map(|request| u64::from(request.cpus_milli)).sum();
        let (total, available) = (milli as f64 / 1_000.0, self.capacity.cpus.len());
        let names: Vec<_> =
            requested.iter().map(|request| after[&request.key].key.to_string()).collect();
        Err(Rejection::Conflict(format!(
            "workloads with cpuBind ({}) would take {total} of {available} CPUs exclusively, but \
             one CPU must remain for other workloads; lower their cpus, or use cpuBind on fewer \
             workloads",
            names.join(", ")
        )))
    }

    /// Returns a workload in `changes` for which the node has too few CPUs, and an error message.
    /// `changes` has the same meaning as in [`Self::check_capacity`].
    pub fn find_cpu_shortage<'a>(
        &self,
        cx: &'a Cx,
        changes: &[(&'a Uid, Option<&'a Arc<WorkloadManifest>>)],
    ) -> Option<(&'a WorkloadKey, String)> {
        let Err(Rejection::Conflict(text) | Rejection::Manifest(text)) =
            self.check_capacity(cx, changes.iter().copied(), true)
        else {
            return None;
        };
        let changed = || changes.iter().filter_map(|&(uid, manifest)| Some((uid, manifest?)));
        for (_, manifest) in changed() {
            if let Err(Rejection::Manifest(text)) = self.check_cpus(manifest) {
                return Some((&manifest.key, text));
            }
        }
        let growth = |&(uid, manifest): &(&Uid, &Arc<WorkloadManifest>)| {
            let before = cx.workloads.get(uid).map(|workload| &*workload.record().manifest);
            exclusive_millicpus(manifest)?
                .checked_sub(before.and_then(exclusive_millicpus).unwrap_or(0))
        };
        let (_, manifest) = changed().filter(|one| growth(one) > Some(0)).max_by_key(growth)?;
        Some((&manifest.key, text))
    }

    /// If the node has too little memory or storage for `changes`, returns the workload whose
    /// reservation grows the most, and an error message. `changes` is as in
    /// [`Self::check_capacity`].
    pub fn find_reservation_shortage<'a>(
        &self,
        cx: &'a Cx,
        changes: &[(&'a Uid, Option<&'a Arc<WorkloadManifest>>)],
    ) -> Option<(&'a WorkloadKey, String)> {
        let (before, after) = manifests_around(cx, changes.iter().copied());
        self.find_exceeded_budget(&before, &after)
    }

    fn check_cpus(&self, manifest: &WorkloadManifest) -> Result<(), Rejection> {
        let resources = &manifest.spec.resources;
        let requested = cpuset::parse(resources.cpuset.as_deref().unwrap_or_default());
        if requested.iter().any(|cpu| !self.capacity.cpus.contains(cpu)) {
            let (key, available) = (&manifest.key, cpuset::format_cpuset(&self.capacity.cpus));
            let requested = cpuset::format_cpuset(&requested);
            return Err(Rejection::Manifest(format!(
                "{key}: spec.resources.cpuset is {requested}, but this node only has CPUs \
                 {available}"
            )));
        }
        let (available, requested) = (self.capacity.cpus.len(), resources.cpus_milli);
        if requested.is_none_or(|milli| milli.div_ceil(1_000) as usize <= available) {
            return Ok(());
        }
        let requested = f64::from(requested.unwrap_or_default()) / 1_000.0;
        let key = &manifest.key;
        Err(Rejection::Manifest(format!(
            "{key}: spec.resources.cpus is {requested}, but this node only has {available} CPUs"
        )))
    }

    fn find_exceeded_budget<'a>(
        &self,
        before: &Manifests<'a>,
        after: &Manifests<'a>,
    ) -> Option<(&'a WorkloadKey, String)> {
        let check = |field: &str, available: u64, reserved: fn(&Spec) -> u64| {
            let [old, new] = [before, after].map(|all| {
                all.values().map(|manifest| reserved(&manifest.spec)).fold(0, u64::saturating_add)
            });
            if new <= available.max(old) {
                return None;
            }
            let (_, &manifest) = after.iter().max_by_key(|(uid, manifest)| {
                let old = before.get(*uid).map_or(0, |old| reserved(&old.spec));
                reserved(&manifest.spec).saturating_sub(old)
            })?;
            let [new, old, available] = [new, old, available].map(|bytes| bytes.div_ceil(1 << 20));
            let text = format!(
                "the total {field} would be {new}Mi, but only {available}Mi is available to \
                 workloads ({old}Mi is reserved now)"
            );
            Some((&manifest.key, text))
        };
        let Capacity { memory_bytes, storage_bytes, .. } = self.capacity;
        let memory = |spec: &Spec| spec.resources.memory_reservation_bytes.unwrap_or(0);
        check("memoryReservation", memory_bytes, memory)
            .or_else(|| check("storage", storage_bytes, |spec| spec.reservations.storage_bytes))
    }

    /// Assigns CPUs to every workload, and queues those whose assignment changed for
    /// reconciliation.
    pub fn assign_cpus(&mut self, cx: &mut Cx) {
        let records = || cx.workloads.iter().map(Workload::record);
        let all: Vec<_> =
            records().filter(|record| exclusive_millicpus(&record.manifest).is_some()).collect();
        if all.is_empty() && !self.has_exclusive_cpus {
            cx.out.conditions.clear(ConditionType::InsufficientCpu);
            return;
        }
        // A workload that is being removed keeps its exclusive CPUs until the removal completes,
        // unless other workloads need those CPUs. If the node still has too few CPUs, for example
        // because some went offline, no workload gets exclusive CPUs.
        let cpusets =
            records().filter_map(|record| record.manifest.spec.resources.cpuset.as_deref());
        let named: Vec<u32> = cpusets.flat_map(cpuset::parse).collect();
        let try_assign = |include_deleted| {
            let kept =
                all.iter().filter(|record| include_deleted || record.desired != Desired::Deleted);
            let manifests = kept.map(|record| (&record.uid, &record.manifest)).collect();
            cpuset::assign(&self.capacity.cpus, &named, &cpu_requests(cx, &manifests))
        };
        let assignment = try_assign(true).or_else(|| try_assign(false));
        let assignment = assignment.filter(|_| !all.is_empty());
        self.has_exclusive_cpus = assignment.is_some();
        if self.has_exclusive_cpus || all.is_empty() {
            cx.out.conditions.clear(ConditionType::InsufficientCpu);
        } else {
            let text = "workloads with cpuBind request more exclusive CPUs than are available, so \
                     none of them has exclusive CPUs; `bargee node resources` lists them";
            cx.set_condition(ConditionType::InsufficientCpu, text);
        }
        let pool: Option<Arc<str>> =
            assignment.as_ref().map(|assignment| assignment.pool.as_str().into());
        let exclusive = assignment.map(|assignment| assignment.exclusive).unwrap_or_default();
        let all_cpus: Arc<str> = cpuset::format_cpuset(&self.capacity.cpus).into();
        cx.workloads.mark_if(|workload| {
            let cores =
                exclusive.get(workload.uid()).map(|cpus| cpus.as_str().into()).or(pool.clone());
            // When no workload has exclusive CPUs, every container may use all CPUs again. A
            // container created from an older spec would keep its recorded CPU restriction, so the
            // agent assigns all CPUs to that container explicitly.
            let is_older =
                workload.record().current.is_some() && !workload.current_has_desired_spec();
            let cores = cores.or_else(|| is_older.then(|| all_cpus.clone()));
            workload.assign_cpus(cores)
        });
    }

    /// Queues the workload for restoring its previous resource limits if the engine rejected the
    /// new ones.
    pub fn detect_rejected_resize(&mut self, cx: &Cx, uid: &Uid) {
        let Some(workload) = cx.workloads.get(uid) else { return };
        if workload.record().pre_resize_manifest.is_some()
            && workload.current_has_desired_spec()
            && workload.update_in_backoff()
            && !workload.has_pending_commit()
        {
            self.rejected_resizes.insert(uid.clone());
        }
    }

    /// Returns the workloads whose new resource limits the engine has rejected since this method
    /// was last called.
    pub fn take_rejected_resizes(&mut self) -> BTreeSet<Uid> {
        mem::take(&mut self.rejected_resizes)
    }
}

/// Sends the resource limits of these workloads to the engine again, because they were changed
/// outside the agent.
pub(crate) fn reapply_resources(cx: &mut Cx, uids: &[Uid]) -> Response {
    for uid in uids {
        cx.update_and_mark(uid, |workload, _| {
            workload.invalidate_limits();
        });
    }
    let count = count_of(uids.len(), "workload", "workloads");
    Response::Done(format!("reapplying resource limits to {count}"))
}

/// Returns the manifests of the node's workloads before and after `changes`.
fn manifests_around<'a>(
    cx: &'a Cx,
    changes: impl Iterator<Item = (&'a Uid, Option<&'a Arc<WorkloadManifest>>)>,
) -> (Manifests<'a>, Manifests<'a>) {
    let records = cx.workloads.active().map(Workload::record);
    let before: Manifests = records.map(|record| (&record.uid, &record.manifest)).collect();
    let mut after = before.clone();
    for (uid, manifest) in changes {
        match manifest {
            Some(manifest) => after.insert(uid, manifest),
            None => after.remove(uid),
        };
    }
    (before, after)
}

/// Returns a request for dedicated CPUs for each workload whose manifest sets `cpuBind`.
fn cpu_requests<'a>(cx: &'a Cx, manifests: &Manifests) -> Vec<ExclusiveCpuRequest<'a, Uid>> {
    let requests = manifests.iter().filter_map(|(&uid, manifest)| {
        let cpus_milli = exclusive_millicpus(manifest)?;
        let current_cpuset = cx.workloads.get(uid).and_then(|workload| {
            let record = workload.record();
            exclusive_millicpus(&record.manifest)?;
            let applied = || record.current.as_ref()?.resources.limits.cpuset.as_deref();
            workload.assigned_cpus().or_else(applied)
        });
        Some(ExclusiveCpuRequest { key: uid.clone(), cpus_milli, current_cpuset })
    });
    requests.collect()
}

fn exclusive_millicpus(manifest: &WorkloadManifest) -> Option<u32> {
    let resources = &manifest.spec.resources;
    resources.cpus_milli.filter(|_| resources.cpu_bind)
}
