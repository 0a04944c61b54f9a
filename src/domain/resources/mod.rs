//! Checks that workloads fit the node's CPUs and memory, and assigns CPUs to workloads. Usage is
//! never stored, because it follows from the specs.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use crate::domain::ids::Uid;
use crate::domain::protocol::response::{Rejection, Response};
use crate::domain::record::{Desired, WorkloadRecord};
use crate::domain::spec::workload::WorkloadManifest;
use crate::domain::state::Cx;
use crate::domain::status::condition::ConditionType;
use crate::domain::workload::Workload;
use cpuset::ExclusiveCpuRequest;

pub mod cpuset;

/// The CPUs and memory that the node offers to workloads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// The IDs of the node's CPUs.
    pub cpus: Vec<u32>,
    /// The total memory in bytes that workloads may reserve.
    pub memory_bytes: u64,
}

/// The manifests of a set of workloads.
type Manifests<'a> = BTreeMap<&'a Uid, &'a Arc<WorkloadManifest>>;

/// The node's capacity, and the state of CPU assignment and of resizes.
#[derive(Debug)]
pub(crate) struct ResourceManager {
    capacity: Capacity,
    /// True if some workloads currently have exclusive CPUs.
    has_exclusive_cpus: bool,
    /// The workloads whose new resource limits the engine rejected, and whose previous limits must
    /// be restored.
    rejected_resizes: BTreeSet<Uid>,
}

impl ResourceManager {
    pub fn new(capacity: Capacity) -> Self {
        Self { capacity, has_exclusive_cpus: false, rejected_resizes: BTreeSet::new() }
    }

    /// Checks that the node has enough CPUs and memory for the desired state after `changes`, which
    /// give each changed workload's new manifest, or `None` if it is removed. On a node that is
    /// already overcommitted, changes that ask for nothing more are still accepted.
    pub(crate) fn check_capacity<'a>(
        &self,
        cx: &'a Cx,
        changes: impl Iterator<Item = (&'a Uid, Option<&'a Arc<WorkloadManifest>>)>,
        overcommit: bool,
    ) -> Result<(), Rejection> {
        let before = active_manifests(cx);
        let mut after = before.clone();
        for (uid, manifest) in changes {
            match manifest {
                Some(manifest) => after.insert(uid, manifest),
                None => after.remove(uid),
            };
        }
        if after == before {
            return Ok(());
        }
        let is_new = |(uid, manifest): &(&&Uid, &&Arc<WorkloadManifest>)| {
            before.get(**uid) != Some(manifest)
        };
        after.iter().filter(is_new).try_for_each(|(_, manifest)| self.check_cpus(manifest))?;
        if !overcommit {
            self.check_memory(total_reserved_memory(&before), total_reserved_memory(&after))?;
        }
        self.check_exclusive_cpus(cx, &before, &after)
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

    fn check_memory(&self, before: u64, after: u64) -> Result<(), Rejection> {
        let available = self.capacity.memory_bytes;
        if after <= available || after <= before {
            return Ok(());
        }
        let [after, before, available] =
            [after, before, available].map(|bytes| bytes.div_ceil(1 << 20));
        Err(Rejection::Conflict(format!(
            "the total memoryReservation would be {after}Mi, but only {available}Mi is available \
             to workloads ({before}Mi is reserved now); reserve less, or use `bargee deploy \
             --overcommit`"
        )))
    }

    fn check_exclusive_cpus(
        &self,
        cx: &Cx,
        before: &Manifests,
        after: &Manifests,
    ) -> Result<(), Rejection> {
        let requested = cpu_requests(cx, after);
        if requested.is_empty() || requested == cpu_requests(cx, before) {
            return Ok(());
        }
        if cpuset::assign(&self.capacity.cpus, &[], &requested).is_some() {
            return Ok(());
        }
        let sum = |all: &[ExclusiveCpuRequest<'_, Uid>]| {
            let milli: u64 = all.iter().map(|request| u64::from(request.cpus_milli)).sum();
            milli as f64 / 1_000.0
        };
        let (requested, available) = (sum(&requested), self.capacity.cpus.len());
        let names = after.values().filter(|manifest| exclusive_millicpus(manifest).is_some());
        let names = names.map(|manifest| manifest.key.to_string()).collect::<Vec<_>>().join(", ");
        Err(Rejection::Conflict(format!(
            "workloads with cpuBind ({names}) would take {requested} of {available} CPUs \
             exclusively; a partly bound CPU cannot be shared, and one CPU must remain for other \
             workloads; lower their cpus, or use cpuBind on fewer workloads"
        )))
    }

    /// Assigns CPUs to every workload, and marks as due those whose assignment changed.
    pub(crate) fn assign_cpus(&mut self, cx: &mut Cx) {
        let bound = cx.workloads.iter().filter(|workload| workload.wants_exclusive_cpus());
        let all: Vec<&WorkloadRecord> = bound.map(Workload::record).collect();
        if all.is_empty() && !self.has_exclusive_cpus {
            cx.out.conditions.clear(ConditionType::InsufficientCpu);
            return;
        }
        // A workload that is being removed keeps its exclusive CPUs until it is gone, unless others
        // need them. If there are still too few, for example because CPUs went offline, no workload
        // gets exclusive CPUs.
        let named = explicit_cpus(cx);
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
            cx.set_condition(ConditionType::InsufficientCpu, text.to_owned());
        }
        let pool: Option<Arc<str>> =
            assignment.as_ref().map(|assignment| assignment.pool.as_str().into());
        let exclusive = assignment.map(|assignment| assignment.exclusive).unwrap_or_default();

        let all_cpus: Arc<str> = cpuset::format_cpuset(&self.capacity.cpus).into();
        cx.workloads.mark_if(|workload| {
            let uid = workload.uid();
            let cores = exclusive
                .get(uid)
                .map(|exclusive| exclusive.as_str().into())
                .or_else(|| pool.clone());
            // Without exclusive CPUs, the desired revision may run on any CPU again. A container of
            // an older revision keeps its own recorded limits, including its CPU restriction, so it
            // is given all CPUs explicitly.
            let current = workload.record().current.as_ref();
            let is_older =
                current.is_some_and(|current| current.spec_hash != *workload.desired_hash());
            let cores = cores.or_else(|| is_older.then(|| all_cpus.clone()));
            workload.assign_cpus(cores)
        });
    }

    /// Queues the workload for restoring its previous resource limits if the engine rejected the
    /// new ones.
    pub(crate) fn detect_rejected_resize(&mut self, cx: &mut Cx, uid: &Uid) {
        let Some(workload) = cx.workloads.get(uid) else { return };
        let runs_desired_spec = workload.current_has_desired_spec();
        if workload.record().pre_resize_manifest.is_some()
            && runs_desired_spec
            && workload.update_in_backoff()
            && !workload.has_pending_commit()
        {
            self.rejected_resizes.insert(uid.clone());
        }
    }

    /// Returns the workloads whose resize the engine has rejected since the last call.
    pub fn take_rejected_resizes(&mut self) -> BTreeSet<Uid> {
        mem::take(&mut self.rejected_resizes)
    }
}

/// Sends the resource limits of these workloads to the engine again, because they were changed
/// outside the agent.
pub(crate) fn reapply_resources(cx: &mut Cx, uids: &[Uid]) -> Response {
    for uid in uids {
        cx.update(uid, |workload, _| {
            workload.invalidate_limits();
            // Rewrite the record too, because the stored row may be what differs.
            workload.mark_dirty();
        });
        cx.workloads.mark(uid);
    }
    let noun = if uids.len() == 1 { "workload" } else { "workloads" };
    Response::Done(format!("reapplying resource limits to {} {noun}", uids.len()))
}

/// Returns a request for each of the workloads that has `cpuBind`.
fn cpu_requests<'a>(cx: &'a Cx, manifests: &Manifests) -> Vec<ExclusiveCpuRequest<'a, Uid>> {
    let requests = manifests.iter().filter_map(|(&uid, manifest)| {
        let (cpus_milli, current_cpuset) =
            (exclusive_millicpus(manifest)?, exclusive_cpuset(cx, uid));
        Some(ExclusiveCpuRequest { key: uid.clone(), cpus_milli, current_cpuset })
    });
    requests.collect()
}

/// Returns the manifests of all workloads that are not being removed.
fn active_manifests(cx: &Cx) -> Manifests<'_> {
    let records = cx.workloads.active().map(Workload::record);
    records.map(|record| (&record.uid, &record.manifest)).collect()
}

/// Returns the CPUs currently assigned to a workload with `cpuBind`.
fn exclusive_cpuset<'a>(cx: &'a Cx, uid: &Uid) -> Option<&'a str> {
    let workload = cx.workloads.get(uid).filter(|workload| workload.wants_exclusive_cpus())?;
    let applied = workload
        .record()
        .current
        .as_ref()
        .and_then(|current| current.resources.limits.cpuset.as_deref());
    workload.assigned_cpus().or(applied)
}

/// Returns the CPUs that manifests list explicitly in `cpuset`.
fn explicit_cpus(cx: &Cx) -> Vec<u32> {
    let all = cx.workloads.iter().map(|workload| &workload.record().manifest.spec.resources);
    all.filter_map(|resources| resources.cpuset.as_deref()).flat_map(cpuset::parse).collect()
}

impl Workload {
    /// Returns true if the workload requests exclusive CPUs with `cpuBind`.
    pub fn wants_exclusive_cpus(&self) -> bool {
        exclusive_millicpus(&self.record().manifest).is_some()
    }
}

fn exclusive_millicpus(manifest: &WorkloadManifest) -> Option<u32> {
    let resources = &manifest.spec.resources;
    resources.cpus_milli.filter(|_| resources.cpu_bind)
}

fn total_reserved_memory(all: &Manifests) -> u64 {
    let each = all.values().filter_map(|manifest| manifest.spec.resources.memory_reservation_bytes);
    each.fold(0, u64::saturating_add)
}
