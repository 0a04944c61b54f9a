//! Leftovers come last in a pass: what has ended and is only to be removed holds up nothing that is
//! to run.

use std::collections::BTreeSet;
use std::mem;

use super::Reconciler;
use super::starts::QueueKey;
use crate::domain::lifecycle::{Slot, Workload};
use crate::domain::observed::ContainerSummary;
use crate::domain::plan::Decision;
use crate::domain::record::Desired;

/// What is removed at the end of a pass.
#[derive(Debug, Default)]
pub(super) struct DeferredRemovals {
    /// Workloads with a container that has ended.
    workloads: BTreeSet<QueueKey>,
    /// Containers of this store that no record knows, if a listing was read.
    orphans: Option<Vec<ContainerSummary>>,
    /// It is their turn.
    is_running: bool,
}

impl DeferredRemovals {
    /// Whether `decision` for `w` is put off to the end of the pass.
    pub(super) fn try_defer(&mut self, workload: &Workload, decision: &Decision) -> bool {
        // One that lives keeps its successor waiting.
        let removes = matches!(decision, Decision::ReadOutput | Decision::Remove);
        // On containerd a restart begins with this removal, so it keeps its place in the order.
        let begins_restart = workload.recreate_on_restart
            && workload.has_no_container()
            && workload.record.desired == Desired::Running;
        let defer = removes
            && !workload.may_be_running(Slot::Retired)
            && !begins_restart
            && !self.is_running;
        if defer {
            self.workloads.insert(QueueKey::of(workload));
        }
        defer
    }

    /// What a listing showed.
    pub(super) fn set_orphans(&mut self, orphans: Vec<ContainerSummary>) {
        self.orphans = Some(orphans);
    }
}

impl Reconciler {
    pub(super) fn run_deferred_removals(&mut self) {
        self.deferred_removals.is_running = true;
        for queue_key in mem::take(&mut self.deferred_removals.workloads) {
            self.reconcile_workload(&queue_key.uid);
        }
        self.deferred_removals.is_running = false;
        if let Some(orphans) = self.deferred_removals.orphans.take() {
            self.sweep_orphans(&orphans);
        }
    }
}
