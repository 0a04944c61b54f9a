//! Defers the removal of exited containers to the end of a reconcile pass, so that cleanup never
//! delays a workload that should start.

use std::collections::BTreeSet;
use std::mem;

use super::Reconciler;
use crate::domain::reconcile::plan::Decision;
use crate::domain::record::Desired;
use crate::domain::runtime::container::ContainerSummary;
use crate::domain::state::QueueKey;
use crate::domain::workload::{Slot, Workload};

/// The container removals that are deferred to the end of a reconcile pass.
#[derive(Debug, Default)]
pub(super) struct DeferredRemovals {
    /// The workloads that have an exited container to remove.
    workloads: BTreeSet<QueueKey>,
    /// The containers of this store that no record knows, if a container list was received during
    /// this pass.
    orphans: Option<Vec<ContainerSummary>>,
    /// True while the deferred removals are being executed.
    is_running: bool,
}

impl DeferredRemovals {
    /// Defers `decision` to the end of the reconcile pass if it only cleans up an exited container.
    /// Returns true if it was deferred.
    pub(super) fn try_defer(&mut self, workload: &Workload, decision: &Decision) -> bool {
        // The removal of a container that may still be running is not deferred, because it blocks
        // its replacement.
        let removes = matches!(decision, Decision::ReadOutput | Decision::Remove);
        // On containerd a restart begins with this removal, so it keeps its place in the order.
        let begins_restart = workload.recreate_on_restart
            && workload.has_no_container()
            && workload.record().desired == Desired::Running;
        let defer = removes
            && !workload.may_be_running(Slot::Retired)
            && !begins_restart
            && !self.is_running;
        if defer {
            self.workloads.insert(QueueKey::of(workload));
        }
        defer
    }

    /// Sets the orphaned containers found in the latest container list.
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
