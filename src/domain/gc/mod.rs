//! Schedules cleanup that must never delay a workload: the removal of exited containers, which is
//! deferred to the end of a reconcile pass, and the removal of networks that are no longer used.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use crate::domain::ids::{DnsLabel, OperationId};
use crate::domain::reconcile::decision::Decision;
use crate::domain::record::Desired;
use crate::domain::runtime::capabilities::Capabilities;
use crate::domain::runtime::container::ContainerSummary;
use crate::domain::state::QueueKey;
use crate::domain::workload::{Slot, Workload};

mod networks;

/// The pending and running removals of exited containers and unused networks.
#[derive(Debug, Default)]
pub(crate) struct GarbageCollector {
    /// The workloads that have an exited container to remove at the end of the pass.
    workloads: BTreeSet<QueueKey>,
    /// The containers of this store that no record knows, if a container list was received during
    /// this pass.
    orphans: Option<Vec<ContainerSummary>>,
    /// True while the deferred removals are being executed.
    is_sweeping: bool,
    /// The applications whose network is being removed.
    networks_being_removed: BTreeSet<DnsLabel>,
    /// The applications from which an orphaned container was removed, so that their network may now
    /// be unused.
    network_candidates: BTreeSet<DnsLabel>,
    /// The network removals in flight for applications that have no workloads.
    network_operations: BTreeMap<OperationId, DnsLabel>,
}

impl GarbageCollector {
    /// Defers `decision` to the end of the reconcile pass if it only cleans up an exited container.
    /// Returns true if it was deferred.
    pub fn try_defer(
        &mut self,
        workload: &Workload,
        decision: &Decision,
        engine: Capabilities,
    ) -> bool {
        // The removal of a container that may still be running is not deferred, because it blocks
        // its replacement.
        let removes = matches!(decision, Decision::ReadOutput | Decision::Remove);
        // On containerd a restart begins with this removal, so it keeps its place in the order.
        let begins_restart = engine.recreate_on_restart
            && workload.has_no_container()
            && workload.record().desired == Desired::Running;
        let defer = removes
            && !workload.may_be_running(Slot::Retired)
            && !begins_restart
            && !self.is_sweeping;
        if defer {
            self.workloads.insert(QueueKey::of(workload));
        }
        defer
    }

    /// Remembers the orphaned containers of a container list until the end of the pass.
    pub fn defer_orphans(&mut self, orphans: Vec<ContainerSummary>) {
        self.orphans = Some(orphans);
    }

    /// Returns the workloads with deferred removals. Nothing more is deferred until `end_sweep`.
    pub fn begin_sweep(&mut self) -> BTreeSet<QueueKey> {
        self.is_sweeping = true;
        mem::take(&mut self.workloads)
    }

    /// Returns the orphaned containers, if a container list was received since the last sweep.
    pub fn end_sweep(&mut self) -> Option<Vec<ContainerSummary>> {
        self.is_sweeping = false;
        self.orphans.take()
    }
}
