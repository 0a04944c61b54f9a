//! Schedules cleanup that must never delay a workload: the removal of exited containers, which is
//! deferred to the end of a reconcile pass, and the removal of networks that are no longer used.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use crate::domain::ids::{DnsLabel, OperationId};
use crate::domain::protocol::OperationKind;
use crate::domain::reconcile::decision::Decision;
use crate::domain::record::Desired;
use crate::domain::runtime::container::app_network_name;
use crate::domain::runtime::{Capabilities, ContainerSummary, EngineError};
use crate::domain::state::{Cx, QueueKey};
use crate::domain::workload::{Slot, Workload};

/// The pending and running removals of exited containers and unused networks.
#[derive(Debug, Default)]
pub(crate) struct GarbageCollector {
    /// The workloads that have an exited container to remove at the end of the reconcile pass.
    workloads: BTreeSet<QueueKey>,
    /// This agent's containers that appear in no workload record, if a container list was received
    /// during this reconcile pass.
    orphans: Option<Vec<ContainerSummary>>,
    /// True while the container removals that were deferred to the end of the reconcile pass are
    /// being executed.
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
        // On containerd a restart begins with removing the exited container, so deferring that
        // removal would change the order in which workloads start.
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

    /// Remembers the listed containers that belong to no workload, so that they are handled at the
    /// end of the reconcile pass.
    pub fn defer_orphans(&mut self, orphans: Vec<ContainerSummary>) {
        self.orphans = Some(orphans);
    }

    /// Returns the workloads whose container removals were deferred to the end of the reconcile
    /// pass. No further removal is deferred until `end_sweep` is called.
    pub fn begin_sweep(&mut self) -> BTreeSet<QueueKey> {
        self.is_sweeping = true;
        mem::take(&mut self.workloads)
    }

    /// Finishes the container cleanup at the end of a reconcile pass. If the engine's containers
    /// were listed since the previous cleanup, returns those that belong to no workload.
    pub fn end_sweep(&mut self) -> Option<Vec<ContainerSummary>> {
        self.is_sweeping = false;
        self.orphans.take()
    }

    /// Returns true while the application's network is being removed, so that no container may join
    /// it.
    pub fn is_removing_network(&self, application: &DnsLabel) -> bool {
        self.networks_being_removed.contains(application)
    }

    /// Records that an application's network is being removed, and returns the operation to send.
    pub fn begin_network_removal(&mut self, cx: &Cx, application: &DnsLabel) -> OperationKind {
        self.networks_being_removed.insert(application.clone());
        OperationKind::RemoveNetwork(app_network_name(&cx.env.store, application))
    }

    /// Removes the network of each application that has no workloads and whose leftover container
    /// was just removed.
    pub fn remove_unused_networks(&mut self, cx: &mut Cx) {
        for application in mem::take(&mut self.network_candidates) {
            if cx.workloads.of_application(&application).next().is_none() {
                let removal = self.begin_network_removal(cx, &application);
                self.network_operations.insert(cx.out.run(removal), application);
            }
        }
    }

    /// Records that an orphaned container of `application` was removed, so that its network may now
    /// be unused.
    pub fn note_possibly_unused_network(&mut self, application: DnsLabel) {
        self.network_candidates.insert(application);
    }

    /// Handles the result of removing an unused network. Ignores the results of other operations.
    pub fn on_operation_done(&mut self, cx: &mut Cx, id: OperationId, error: Option<&EngineError>) {
        let Some(application) = self.network_operations.remove(&id) else { return };
        if let Some(error) = error {
            cx.out.warn(format!("failed to remove an unused network: {error}"));
        }
        self.finish_network_removal(cx, &application);
    }

    /// Records that the removal of an application's network has finished or failed, and queues the
    /// workloads that were waiting for it for reconciliation.
    pub fn finish_network_removal(&mut self, cx: &mut Cx, application: &DnsLabel) {
        self.networks_being_removed.remove(application);
        cx.workloads.mark_if(|workload| {
            workload.key().application == *application
                && workload.record().desired != Desired::Deleted
        });
    }
}
