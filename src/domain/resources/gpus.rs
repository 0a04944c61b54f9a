//! Assigns GPUs to containers, and makes sure that no two running containers have the same one.
//!
//! A container's GPUs are chosen when it is created, and stored in its record. An update keeps the
//! workload's GPUs. A GPU that another workload is giving up can be chosen at once, but the
//! container starts only after that workload has released it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::reconcile::decision::{self, Decision};
use crate::domain::spec::WorkloadManifest;
use crate::domain::state::Cx;
use crate::domain::status::{Blocker, GpuWait};
use crate::domain::workload::{Slot, Workload};

/// The device's GPUs, and the workloads that wait for one.
#[derive(Debug)]
pub(crate) struct GpuAllocator {
    /// The CDI names of the GPUs that workloads may reserve.
    devices: Vec<String>,
    /// The postponed decision of each waiting workload, and why it waits.
    waiting: BTreeMap<Uid, (Decision, GpuWait)>,
}

impl GpuAllocator {
    pub fn new(devices: Vec<String>) -> Self {
        Self { devices, waiting: BTreeMap::new() }
    }

    /// If the device has too few GPUs for `changes`, returns a workload that asks for more than
    /// before, and an error message. `changes` gives each changed workload's new manifest, or
    /// `None` if it is removed.
    pub fn find_shortage<'a>(
        &self,
        cx: &'a Cx,
        changes: &[(&'a Uid, Option<&'a Arc<WorkloadManifest>>)],
    ) -> Option<(&'a WorkloadKey, String)> {
        let gpus = |manifest: &Arc<WorkloadManifest>| u64::from(manifest.spec.reservations.gpus);
        if changes.iter().all(|(_, manifest)| manifest.map_or(0, gpus) == 0) {
            return None;
        }
        let (mut before, mut after) = super::manifests_around(cx, changes.iter().copied());
        // A workload that a release prunes leaves its GPUs to the workloads that replace it.
        for pruned in cx.workloads.active().filter(|workload| workload.is_being_pruned()) {
            before.remove(pruned.uid());
            after.remove(pruned.uid());
        }
        let [old, new] = [&before, &after].map(|all| all.values().copied().map(gpus).sum::<u64>());
        let available = self.devices.len() as u64;
        if new <= available.max(old) {
            return None;
        }
        let (_, manifest) = after.into_iter().max_by_key(|(uid, manifest)| {
            gpus(manifest).saturating_sub(before.get(uid).copied().map_or(0, gpus))
        })?;
        let hint = match available {
            0 => "generate a CDI specification, or set `gpus`, and restart the agent",
            _ => "`bargee node resources` shows which workloads have them",
        };
        let text = format!(
            "the total of resources.gpus would be {new}, but this node has {available}; {hint}"
        );
        Some((&manifest.key, text))
    }

    /// Returns the GPUs for the workload's next container, or `None` if too few are unclaimed.
    pub fn choose(&self, cx: &Cx, workload: &Workload) -> Option<Box<[String]>> {
        let count = workload.next_manifest().spec.reservations.gpus as usize;
        if count == 0 {
            return Some(Box::default());
        }
        let is_complete = |gpus: &&[String]| {
            gpus.len() == count && gpus.iter().all(|gpu| self.devices.contains(gpu))
        };
        if let Some(same) = workload.gpus_to_recreate().filter(is_complete) {
            return Some(same.into());
        }
        let (mut claimed, mut shared) = (BTreeSet::new(), BTreeSet::new());
        for other in cx.workloads.iter().filter(|other| other.uid() != workload.uid()) {
            claimed.extend(other.claimed_gpus());
            shared.extend(other.held_gpus());
            shared.extend(&other.record().manifest.spec.security_context.cdi_devices);
        }
        let own = workload.held_gpus();
        let others = self.devices.iter().filter(|gpu| !own.contains(gpu));
        let mut candidates: Vec<&String> =
            own.iter().copied().chain(others).filter(|gpu| !claimed.contains(gpu)).collect();
        // A GPU that the agent did not find is the last resort: after a boot, its CDI specification
        // may be generated only after the agent has started.
        candidates.sort_by_key(|gpu| {
            (!self.devices.contains(gpu), !own.contains(gpu) && shared.contains(gpu))
        });
        Some(candidates.get(..count)?.iter().map(|gpu| (*gpu).clone()).collect())
    }

    /// Forgets what a workload was waiting for, before it is reconciled again.
    pub fn begin_pass(&mut self, uid: &Uid) {
        self.waiting.remove(uid);
    }

    /// Returns true if the GPUs that `decision` needs are free. Otherwise defers the workload.
    pub fn allows(&mut self, cx: &mut Cx, uid: &Uid, decision: &Decision) -> bool {
        let Some(wait) = self.find_wait(cx, uid, decision) else { return true };
        cx.update(uid, |workload, _| workload.defer(Blocker::Gpu(wait.clone())));
        self.waiting.insert(uid.clone(), (decision.clone(), wait));
        false
    }

    /// Queues the waiting workloads whose reason for waiting has changed.
    pub fn wake(&mut self, cx: &mut Cx) {
        for (uid, (decision, wait)) in std::mem::take(&mut self.waiting) {
            if self.find_wait(cx, &uid, &decision).as_ref() == Some(&wait) {
                self.waiting.insert(uid, (decision, wait));
            } else {
                cx.workloads.mark(&uid);
            }
        }
    }

    fn find_wait(&self, cx: &Cx, uid: &Uid, decision: &Decision) -> Option<GpuWait> {
        let workload = cx.workloads.get(uid)?;
        let needed: Box<[String]> = match *decision {
            Decision::Create => {
                return self.choose(cx, workload).is_none().then_some(GpuWait::Free);
            }
            Decision::Start(slot) => workload.gpus_of(slot).into(),
            // An update stops the old container only if the new one can start, unless that stop has
            // already begun or the update of a dependency needs it.
            _ if !decision::leads_to_start(workload, decision)
                || workload.stop_is_recorded(Slot::Current)
                || workload.is_stopped_for_update() =>
            {
                return None;
            }
            _ if workload.container(Slot::Next).is_some() => workload.gpus_of(Slot::Next).into(),
            _ => match self.choose(cx, workload) {
                Some(gpus) => gpus,
                None => return Some(GpuWait::Free),
            },
        };
        needed.iter().find_map(|gpu| {
            // Two old revisions with the same GPU must not wait for each other.
            let yields = !workload.keeps_gpu_for_rollback(gpu);
            let holder = cx.workloads.iter().find(|other| {
                other.uid() != uid
                    && (other.uses_gpu(gpu) || yields && other.keeps_gpu_for_rollback(gpu))
            })?;
            Some(GpuWait::Release { gpu: gpu.clone(), holder: Box::new(holder.key().clone()) })
        })
    }
}
